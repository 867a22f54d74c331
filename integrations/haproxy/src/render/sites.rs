//! What the configuration needs for delivered certificates, ACME challenges and redirects to HTTPS (decision 0098).
//!
//! It names only files, whose contents change while HAProxy runs. So no host, token or certificate needs a reload.

use super::shared::certificates;
use crate::process::bind_lines::bind_lines;
use crate::settings::Options;
use crate::sites::store;
use marathon_lb::templates::{quote, section};
use model::site::Challenge;

/// The port that a URL with `https` need not name.
const DEFAULT_HTTPS_PORT: &str = "443";

/// The most entries of `ssl_certs` that leave room for the list among the 64 words of a line.
const MAX_BESIDE_LIST: usize = 29;

/// The form of a challenge's path (RFC 8555, section 8.3).
const TOKEN_AFTER_TWO_SEGMENTS: &str = "^/[^/]+/[^/]+/[A-Za-z0-9_-]+$";

/// The host of a request, as routes write it.
pub const HOST: &str = "req.hdr(host),field(1,:/),lower,rtrim(.)";

/// The key that has found the route of a request.
pub const ROUTE_KEY: &str = "var(txn.route_key)";

/// Port 80 or 443, as the keys or the operator's template define it.
pub struct SharedPort {
    /// As the configuration writes it, such as `*:443`.
    pub address: String,
    /// The certificates that the template itself names.
    pub certificates: Vec<String>,
}

impl SharedPort {
    pub fn http(options: &marathon_lb::Options) -> SharedPort {
        SharedPort::new("HTTP_FRONTEND_HEAD", &options.http_bind, options)
    }

    pub fn https(options: &marathon_lb::Options) -> SharedPort {
        let is_grouped = options.group_https_by_vhost;
        let head = if is_grouped { "HTTPS_GROUPED_FRONTEND_HEAD" } else { "HTTPS_FRONTEND_HEAD" };

        SharedPort::new(head, &options.https_bind, options)
    }

    fn new(head: &str, configured: &str, options: &marathon_lb::Options) -> SharedPort {
        let binds = options.templates.get(head).map(|text| bind_lines(text)).unwrap_or_default();

        match binds.first() {
            Some(bind) => SharedPort {
                address: bind.address().to_owned(),
                certificates: bind.certificates().map(str::to_owned).collect(),
            },
            None => SharedPort { address: configured.to_owned(), certificates: Vec::new() },
        }
    }

    /// What follows the host in a URL for this port.
    pub fn in_https_url(&self) -> String {
        let addresses = self.address.split(',');
        let ports = Vec::from_iter(addresses.filter_map(|it| Some(it.rsplit_once(':')?.1)));

        match ports.iter().find_map(|port| port.parse::<u16>().ok()) {
            Some(port) if !ports.contains(&DEFAULT_HTTPS_PORT) => format!(":{port}"),
            _ => String::new(),
        }
    }
}

/// The value of `{sslCerts}` for the hosts of routes. The operator's certificates come first, so one stays the default.
pub fn all_certificates(options: &Options) -> String {
    let own = certificates(&options.router.ssl_certs);
    if !options.router.trusts_no_service() || options.router.ssl_certs.len() > MAX_BESIDE_LIST {
        return own;
    }

    format!("{own} crt-list {}", quote::join([path(store::LIST, options).as_str()]))
}

/// Why the HTTPS port has no place for delivered certificates, as the rest of a sentence about the load balancer.
pub fn lack_of_place(options: &Options) -> Option<&'static str> {
    let is_grouped = options.router.group_https_by_vhost;
    let head = if is_grouped { "HTTPS_GROUPED_VHOST_FRONTEND_HEAD" } else { "HTTPS_FRONTEND_HEAD" };

    if options.router.templates.get(head).is_some_and(|text| !text.contains("{sslCerts}")) {
        Some("has a template for its HTTPS port without `{sslCerts}`; add that to the `bind` line")
    } else if options.router.ssl_certs.len() > MAX_BESIDE_LIST {
        Some("has too many entries in `ssl_certs`; put the files into a directory, and name that")
    } else {
        None
    }
}

/// The frontend of port 80 or 443 with the rules that answer challenges. They precede even the rules of the operator's template.
pub fn answering_challenges(frontend: &str, options: &Options) -> String {
    let map = path(store::CHALLENGES, options);
    let lookup = quote::join([format!("{HOST},concat(,txn.acme_path),map({map})").as_str()]);
    // Such a request is not redirected to HTTPS, so it must have nothing but a token, and above all no `..`.
    let is_challenge =
        format!("{{ path_beg {} }} {{ path_reg '{TOKEN_AFTER_TWO_SEGMENTS}' }}", Challenge::PATH);
    let mut rules = Some(format!(
        "  http-request set-var(txn.acme_path) path if {is_challenge}
  http-request set-var(txn.acme) {lookup} if {{ var(txn.acme_path) -m found }}
  http-request return status 200 content-type text/plain lf-string %[var(txn.acme)] if {{ var(txn.acme) -m found }}
"
    ));

    let mut text = String::new();
    for line in frontend.split_inclusive('\n') {
        text.push_str(line);
        if section(line) == Some("frontend") {
            text.extend(rules.take());
        }
    }
    text
}

/// The rule of port 80 that redirects to HTTPS. It follows the rules that find the route.
///
/// Only a trusted proxy can say that its client has used HTTPS, since the headers of all others are removed before.
pub fn redirect_rule(options: &Options) -> String {
    let port = SharedPort::https(&options.router).in_https_url();

    let conditions = [
        is_redirected(ROUTE_KEY, options),
        "!{ var(txn.acme_path) -m found }".to_owned(),
        "!{ ssl_fc }".to_owned(),
        "!{ req.hdr(x-forwarded-proto) -i -m str https }".to_owned(),
        r#"!{ req.hdr(forwarded) -i -m sub proto=https 'proto="https"' }"#.to_owned(),
    ];

    // Unlike 301, this status makes clients keep the method and the body.
    format!(
        "  http-request redirect code 308 location https://%[{HOST}]{port}%[pathq] if {}\n",
        conditions.join(" ")
    )
}

/// The condition that the route asks for HTTPS whose key the expression `key` gives.
pub fn is_redirected(key: &str, options: &Options) -> String {
    let map = path(store::REDIRECTS, options);
    let lookup = quote::join([format!("{key},map_beg({map})").as_str()]);

    format!("{{ {lookup} -m str {} }}", store::REDIRECTED)
}

/// The rule that fails the health check of a new load balancer until it has all certificates.
pub fn readiness_rule(options: &Options) -> String {
    if !options.router.trusts_no_service() || !options.router.bind_http_https {
        return String::new();
    }

    let lookup = format!("str({}),map({})", store::WAITING_KEY, path(store::WAITING, options));
    format!("  monitor fail if {{ {} -m found }}\n", quote::join([lookup.as_str()]))
}

fn path(name: &str, options: &Options) -> String {
    options.sites.join(name).display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_names_the_port_unless_it_is_443() {
        for (https_bind, template, expected) in [
            ("*:443", None, ""),
            ("[::1]:8443", None, ":8443"),
            ("10.0.0.1:8443,*:443", None, ""),
            ("*:443", Some("frontend a\n  bind *:4443 ssl {sslCerts}\n"), ":4443"),
        ] {
            let mut options =
                marathon_lb::Options { https_bind: https_bind.to_owned(), ..Default::default() };
            if let Some(text) = template {
                options.templates.insert("HTTPS_FRONTEND_HEAD".into(), text.to_owned());
            }

            assert_eq!(SharedPort::https(&options).in_https_url(), expected, "{https_bind}");
        }
    }
}
