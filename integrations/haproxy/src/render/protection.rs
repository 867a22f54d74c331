//! The rules that keep a private route private.
//!
//! They are in its backends. So they apply to every request that reaches an instance, however its host and path are spelt,
//! and port 80 has answered a CA's challenge before.

use super::frontend::NETWORKS_PER_LINE;
use crate::routes::Guard;
use crate::settings::Traffic;
use marathon_lb::Trusted;
use marathon_lb::templates::quote;
use model::route::Users;

/// The most trusted proxies in a row that a request can have passed. HAProxy has no loops, so each costs a rule.
const MAX_PROXIES: usize = 3;

/// How many logins from one address may fail in a minute. Each costs a hash.
const MAX_FAILED_LOGINS: u32 = 20;

/// Ends each line with a hash of a route, so that [`without_hashes`] finds it.
const HASH_MARK: &str = " # of a route";

/// The lines for each backend of a pool.
pub fn rules(pool: &str, guard: &Guard, traffic: &Traffic) -> String {
    let mut text = String::new();

    for (number, networks) in guard.networks.iter().enumerate() {
        text += &acl(&format!("admitted{number} src"), networks);
        text += &format!("  http-request deny unless admitted{number}\n");
    }

    if guard.users.is_some() || !guard.admitted.is_empty() {
        text += &client_rules(&traffic.trusted_proxies);
    }
    for (number, networks) in guard.admitted.iter().enumerate() {
        text += &acl(&format!("allowed{number} var(txn.client) -m ip"), networks);
        text += &format!("  http-request deny unless allowed{number}\n");
    }

    if let Some(users) = guard.users {
        // Browsers keep one password for each realm, and two paths of a host can have different ones.
        text += &login_rules(pool, &format!("private-{:.8}", users.to_string()));
    }
    text
}

/// Sets `txn.client` to the last address in `X-Forwarded-For` that is no trusted proxy.
///
/// An entry that is no address matches no network. `*` counts as no proxy here, or every client could choose its address.
fn client_rules(trusted: &Trusted) -> String {
    let mut text = "  http-request set-var(txn.client) src\n".to_owned();

    if let Trusted::Only(networks) = trusted
        && !networks.is_empty()
    {
        text += &acl("is_proxy var(txn.client) -m ip", networks);
        for hop in 1..=MAX_PROXIES {
            // Some proxies write `[2001:db8::1]:4711`.
            let entry = format!(r"req.hdr(x-forwarded-for,-{hop}),regsub('^\[(.*)\].*','\1')");
            text += &format!(
                "  http-request set-var(txn.client) {} if is_proxy\n",
                quote::join([entry.as_str()])
            );
        }
    }
    text
}

/// Asks for a password, and counts the wrong ones. One customer can use all addresses of a /64, so those count together.
///
/// The instance learns only the user. Otherwise the team behind one path would collect the passwords of the whole site.
fn login_rules(pool: &str, realm: &str) -> String {
    format!(
        "  acl has_login req.hdr(authorization) -m found
  http-request track-sc2 var(txn.client),ipmask(32,64) table {pool}.logins if has_login
  http-request track-sc2 src table {pool}.logins if has_login
  http-request deny deny_status 429 if {{ sc2_gpc0_rate ge {MAX_FAILED_LOGINS} }}
  http-request set-var(txn.is_user) bool(1) if {{ http_auth({pool}.users) }}
  http-request sc-inc-gpc0(2) if has_login !{{ var(txn.is_user) -m found }}
  http-request auth realm {realm} unless {{ var(txn.is_user) -m found }}
  http-request set-header X-Forwarded-User %[http_auth_user]
  http-request del-header Authorization
"
    )
}

/// The sections that [`rules`] needs for a password: the users, and the table of failed logins.
pub fn logins(pool: &str, users: &Users) -> String {
    format!(
        "{}
backend {pool}.logins
  stick-table type ipv6 size 100k expire 2m store gpc0,gpc0_rate(1m)
",
        userlist(pool, users)
    )
}

pub fn userlist(pool: &str, users: &Users) -> String {
    let mut text = format!("\nuserlist {pool}.users\n");

    for (name, hash) in users.iter() {
        text += &format!("  user {}{HASH_MARK}\n", quote::join([name, "password", hash]));
    }
    text
}

/// Whether a configuration has the passwords of routes.
pub fn has_hashes(configuration: &str) -> bool {
    memchr::memmem::find(configuration.as_bytes(), HASH_MARK.as_bytes()).is_some()
}

/// A configuration as an API may show it.
pub fn without_hashes(configuration: &str) -> String {
    let is_secret = |line: &&str| line.trim_end().ends_with(HASH_MARK);

    configuration.split_inclusive('\n').filter(|line| !is_secret(line)).collect()
}

/// The lines of an `acl` that matches any of these networks.
fn acl(name_and_fetch: &str, networks: &[String]) -> String {
    let lines = networks.chunks(NETWORKS_PER_LINE);

    lines.map(|part| format!("  acl {name_and_fetch} {}\n", part.join(" "))).collect()
}
