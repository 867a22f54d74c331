//! The beginning of the file: our own `global` section, the head, and the statistics of port 9090.

use super::frontend::{ALL_ADDRESSES, ipv6_bind};
use super::health;
use super::shared::write;
use crate::configuration::Section;
use crate::process::user;
use crate::settings::{Options, Traffic};
use marathon_lb::templates::{Templates, Values, lines, quote};
use std::time::Duration;

/// At a reload HAProxy closes idle connections, possibly while their clients send the next request. With this option it
/// still responds, and announces the end of the connection. It warns about the option in mode tcp.
const DEFAULTS_FOR_HTTP: &str = "
defaults http from all
  option idle-close-on-response
";

/// It limits the headers of a request. HAProxy's 16 KiB are too few for the cookies of some login services.
pub const BUFFER_BYTES: usize = 32 << 10;

/// How much a client of HTTP/2 may send in one round trip. HAProxy allows 64 KiB before 3.1, and then adapts by itself.
const UPLOAD_WINDOW_BYTES: usize = 2 << 20;

/// Without a log format, HAProxy logs each request when it begins, and so cannot tell whether it will fail.
const LOG_ONLY_FAILURES: &str = "  option httplog\n  option dontlog-normal\n";

/// The line of `global` which says that no label in the file can read another file.
///
/// Keep its words: after an upgrade, the sink must recognise the file of release 0.3, or it would wait for its keys.
const NO_SYNTAX: &str = "  # Hardened: no label carries HAProxy's syntax.\n";

/// Whether a sink that trusts no service has written a configuration. Only our own section counts, since a label can
/// write any comment.
pub fn has_only_plain_labels(text: &str) -> bool {
    text.split_once("\n  description rutter ").is_some_and(|(global, _)| global.contains(NO_SYNTAX))
}

/// The sections before those of apps. The first is `global`, to which the configuration adds its own description.
pub fn sections(options: &Options, templates: &Templates) -> Vec<Section> {
    let head = templates.replacement("HEAD");
    if options.router.is_standalone() {
        return vec![Section { text: head.unwrap_or_default().to_owned(), backend: None }];
    }
    let has_user = head.is_some_and(defines_user);
    let mut text = match head {
        Some(head) => without_own_keys(head),
        None => built_in_head(&options.traffic, templates),
    };
    let has_stats = text.lines().any(|line| line.split_whitespace().eq(["listen", "stats"]));
    if !has_stats {
        text.push_str(&statistics(options));
    }
    [global(options, options.has_own_user && !has_user), text]
        .map(|text| Section { text, backend: None })
        .into()
}

/// The built-in template `HEAD` with the values of the sink's keys, and the defaults that follow it.
fn built_in_head(traffic: &Traffic, templates: &Templates) -> String {
    let mut head = String::new();

    for line in write(templates, "HEAD", &Values::default()).split_inclusive('\n') {
        let (directive, arguments) = lines::first_word(line);
        let (name, _) = lines::first_word(arguments);

        match (directive, traffic.timeouts.get(name).copied()) {
            // Without this line, each port accepts as many connections as the key `maxconn` allows.
            ("maxconn", _) => {}
            ("timeout", Some(time)) => head += &format!("  timeout {name} {}\n", duration(time)),
            _ => head += line,
        }
    }

    let mut options = default_options(templates);
    if traffic.reuses_connections && templates.replacement("GLOBAL_DEFAULT_OPTIONS").is_none() {
        options = options.replace("  option http-server-close\n", "");
    }
    head += &options;

    head += DEFAULTS_FOR_HTTP;
    if traffic.logs_only_failures {
        head += LOG_ONLY_FAILURES;
    }
    head
}

/// A duration in HAProxy's notation, with the largest unit that keeps it exact.
fn duration(time: Duration) -> String {
    match time.as_millis() {
        millis if millis % 3_600_000 == 0 => format!("{}h", millis / 3_600_000),
        millis if millis % 1000 == 0 => format!("{}s", millis / 1000),
        millis => format!("{millis}ms"),
    }
}

/// Makes a frontend in mode tcp use the defaults without options for HTTP.
pub fn use_defaults_for_tcp(frontend: &mut String, templates: &Templates) {
    let Some(begin) = frontend.find("frontend ") else { return };
    let end = frontend[begin..].find('\n').map_or(frontend.len(), |length| begin + length);
    if templates.replacement("HEAD").is_none() && !frontend[begin..end].contains(" from ") {
        frontend.insert_str(end, " from all");
    }
}

fn global(options: &Options, has_own_user: bool) -> String {
    let socket = quote::join([options.socket.to_str().unwrap_or_default()]);
    let name = options.name.escape_debug();
    let maxconn = options.maxconn;
    let hard_stop_after = options.hard_stop_after.as_secs();
    // No `chroot`: the socket of the system's log would be missing in it.
    let user =
        if has_own_user { format!("  user {0}\n  group {0}\n", user::NAME) } else { String::new() };
    let marker = if options.router.trusts_no_service() { NO_SYNTAX } else { "" };
    format!(
        "\
# Written by rutter for its sink \"haproxy\" \"{name}\". It replaces this file when the catalog changes.
global
{marker}  stats socket {socket} mode 600 level admin expose-fd listeners
  stats timeout 60s
  hard-stop-after {hard_stop_after}s
  mworker-max-reloads 100000
  tune.bufsize {BUFFER_BYTES}
  .if version_atleast(3.0) && !version_atleast(3.1)
  tune.h2.fe.initial-window-size {UPLOAD_WINDOW_BYTES}
  .endif
{user}\
  # maxconn is {maxconn}, or less if the limit of open files is too low.
"
    )
}

/// The text without what our own section defines: HAProxy uses the first `maxconn` and the last `description`.
fn without_own_keys(head: &str) -> String {
    let mut is_global = false;
    let mut text = String::with_capacity(head.len());
    for line in head.split_inclusive('\n') {
        let first = line.split_whitespace().next().unwrap_or_default();
        if marathon_lb::templates::section(line).is_some() {
            is_global = first == "global";
        }
        if !is_global || !matches!(first, "maxconn" | "description") {
            text.push_str(line);
        }
    }
    text
}

/// Whether a head defines the user of HAProxy's workers. The first definition would count.
fn defines_user(head: &str) -> bool {
    let mut words = head.lines().filter_map(|line| line.split_whitespace().next());
    words.any(|word| matches!(word, "user" | "uid" | "group" | "gid"))
}

/// The options of `HAPROXY_GLOBAL_DEFAULT_OPTIONS`, sorted and without duplicates.
pub fn default_options(templates: &Templates) -> String {
    let options = write(templates, "GLOBAL_DEFAULT_OPTIONS", &Values::default());
    let mut options: Vec<&str> =
        options.split(',').map(str::trim).filter(|option| !option.is_empty()).collect();
    options.sort_unstable();
    options.dedup();
    options.iter().map(|option| format!("  option {option}\n")).collect()
}

/// HAProxy answers for itself on port 9090; only the paths of Marathon-LB's own functions go to the agent.
fn statistics(options: &Options) -> String {
    let mut binds = format!("  bind {}\n", quote::join([options.router.admin_bind.as_str()]));
    if options.traffic.is_dual_stack {
        binds += &ipv6_bind(&binds, ALL_ADDRESSES).unwrap_or_default();
    }

    // The name is one segment of a path. That is a log format, in which `%` is written twice.
    let name = gocompat::url::query_escape(&options.name).replace('+', "%20").replace('%', "%%");
    let allowed = quote::join(options.admin_allow.iter().map(String::as_str));
    let denied = if allowed.is_empty() { String::new() } else { format!(" !{{ src {allowed} }}") };
    let server = options.router.http.map(|address| format!("  server rutter {address}\n"));
    let server = server.unwrap_or_default();
    let health = health::rules(options);
    format!(
        "
listen stats
{binds}  mode http
  stats enable
  stats uri /haproxy?stats
{health}  acl rutter path_beg /_mlb_signal/ /_haproxy_get
  http-request deny deny_status 404 unless rutter || {{ path /haproxy /metrics }}
  http-request deny if rutter{denied}
  http-request set-path /v1/rutter/sinks/haproxy/{name}/%[path,regsub(^.*/,)] if rutter
  http-request use-service prometheus-exporter if {{ path /metrics }}
{server}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_release_0_3_is_known_to_have_only_plain_labels() {
        let marker = "  # Hardened: no label carries HAProxy's syntax.\n";

        assert!(has_only_plain_labels(&format!("global\n{marker}\n  description rutter a\n")));
        assert!(!has_only_plain_labels(&format!("global\n  description rutter a\n{marker}")));
    }
}
