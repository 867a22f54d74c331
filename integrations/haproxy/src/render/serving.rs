//! The rules by which HAProxy answers for a site: its pause, its page, HSTS and the redirect of an alias.
//!
//! All but the page are in the last fields of the route's value in the map (`routes/destination`), and so need no reload.

use super::head::BUFFER_BYTES;
use super::sites::{self, SharedPort};
use crate::settings::Options;
use marathon_lb::templates::{lines, quote};
use std::fmt::Write;

/// The rule of each backend for hosts. It follows the protection and the page.
pub const BACKEND_RULE: &str =
    "  http-request deny deny_status 503 if { var(txn.is_paused) -m found }\n";

/// The part of a buffer that HAProxy keeps for the head of a response, with some to spare.
const RESERVED_BYTES: usize = 4 << 10;

/// A year, as browsers' lists of sites with HSTS demand.
const HSTS_SECONDS: u32 = 365 * 86_400;

/// The rules of a shared frontend, which follow those that set `txn.options`.
pub fn frontend_rules(options: &Options) -> String {
    // Only a trusted proxy can say that its client has used HTTPS, since the headers of all others are removed before.
    // A redirect keeps the scheme and the port of its request, unless the host itself would redirect to HTTPS next.
    let to_same_port = |scheme: &str| {
        let port = r"%[req.hdr(host),regsub('^[^:]*(:[0-9]+$)?.*','\1')]";
        quote::join([format!("{scheme}://%[var(txn.main)]{port}%[pathq]").as_str()])
    };
    let https_port = SharedPort::https(&options.router).in_https_url();

    format!(
        "  acl has_serving var(txn.options),field(4,:) -m len gt 0
  http-request set-var(txn.serving) var(txn.options),field(4,:) if has_options has_serving
  acl is_served_here var(txn.serving) -m found
  http-request set-var(txn.is_paused) bool(1) if {{ var(txn.serving) -m sub p }}
  http-request set-var(txn.is_secure) bool(1) if is_served_here {{ ssl_fc }} || is_served_here {{ req.hdr(x-forwarded-proto) -i -m str https }}
  http-request set-var(txn.main) var(txn.options),field(5,:) if {{ var(txn.serving) -m sub r }}
  acl is_alias var(txn.main) -m found
  http-request set-var(txn.route_path) path if is_alias
  http-request redirect code 308 location {} if is_alias {{ var(txn.is_secure) -m found }}
  http-request redirect code 308 location https://%[var(txn.main)]{https_port}%[pathq] if is_alias {}
  http-request redirect code 308 location {} if is_alias
  http-after-response set-header Strict-Transport-Security max-age={HSTS_SECONDS} if {{ var(txn.is_secure) -m found }} {{ var(txn.serving) -m sub h }} !{{ res.hdr(strict-transport-security) -m found }}
",
        to_same_port("https"),
        sites::is_redirected("var(txn.main),concat(,txn.route_path,/)", options),
        to_same_port("http"),
    )
}

/// The rule that shows a page. It follows the protection, so that only its visitors see the page of a private site.
///
/// The page cannot come from a map, because HAProxy would escape its line breaks. HAProxy also refuses a whole file for a
/// page that exceeds its buffers, so such a page is left out if the operator's template has made them small.
pub fn page_rule(page: &str, options: &Options) -> Option<String> {
    if page.len() + RESERVED_BYTES > buffer_bytes(options) {
        return None;
    }

    // What remains is one word, in which nothing means anything to HAProxy.
    let mut escaped = String::with_capacity(2 * page.len());
    for byte in page.bytes() {
        if byte.is_ascii_alphanumeric() || b"<>/=.,:;-_".contains(&byte) {
            escaped.push(byte.into());
        } else {
            let _ = write!(escaped, "\\x{byte:02x}");
        }
    }

    Some(format!(
        "  http-request return status 503 content-type \"text/html; charset=utf-8\" string \"{escaped}\" hdr Cache-Control no-store \
         if {{ var(txn.is_paused) -m found }} || {{ nbsrv eq 0 }}\n"
    ))
}

fn buffer_bytes(options: &Options) -> usize {
    let head = options.router.templates.get("HEAD").map_or("", String::as_str);
    let own = lines::arguments(head, "tune.bufsize").last();

    // A size with a unit counts as HAProxy's default, which is the least that anyone chooses.
    own.map_or(BUFFER_BYTES, |size| size.trim().parse().unwrap_or(BUFFER_BYTES / 2))
}
