//! The rules that give a request the options of its route, from the route's value in the map (`routes/destination`).
//!
//! The frontends do the work and leave the results in variables, because there can be thousands of backends. These only
//! apply the results, after the operator's own rules have seen the request as it came.

use crate::configuration::{Map, Section};
use crate::settings::Options;
use marathon_lb::app::Condition;
use marathon_lb::route::cleaned;
use marathon_lb::templates::quote;
use std::sync::Arc;

/// Spares a request without options the backend's further rules.
pub const BACKEND_SHORTCUT: &str = "  http-request allow unless { var(txn.options) -m len gt 0 }\n";

/// The rules of each backend for routes in mode http.
pub const BACKEND_RULES: &str =
    "  http-request set-timeout server var(txn.timeout) if { var(txn.timeout) -m found }
  http-request set-header X-Forwarded-Prefix %[var(txn.prefix)] if { var(txn.prefix) -m found }
  http-request set-path %[var(txn.rest)] if { var(txn.rest) -m found }
  use-server %[var(txn.server)] if { var(txn.server) -m found }
";

/// Matches some marks, and then as many segments of a path. The map has compared the segments, so counting is enough.
const MARKED_PREFIX: &str = "^(x(?1)?/[^/]*)";

/// The rules of a frontend, which follow those that set `txn.route`.
pub fn frontend_rules(options: &Options) -> String {
    let word = |text: String| quote::join([text.as_str()]);
    let rest = word(format!("var(txn.marked),regsub('{MARKED_PREFIX}/?',/)"));
    let prefix = word(format!(r"var(txn.marked),regsub('{MARKED_PREFIX}.*','\1'),ltrim(x)"));

    // The name of a cookie cannot come from a variable. So the condition tries the values of all cookies, and stops at the
    // first that stands for a server of this backend. Without the default, it would stop at the first that does not.
    let map = options.directory.join(file_name(options));
    let find_server = word(format!(
        "req.cook(),concat(.,txn.selector),map({},-),set-var(txn.candidate)",
        map.display()
    ));
    let cookie = word(
        "%[var(txn.cookie)]=%[srv_name,sha1,bytes(0,5),hex,lower]; Path=/; HttpOnly%[ssl_fc,iif('; Secure','')]".to_owned(),
    );

    format!(
        "  http-request set-var(txn.options) var(txn.route),field(4,:,0)
  acl has_options var(txn.options) -m len gt 0
  http-request set-var-fmt(txn.marked) %[var(txn.options),field(1,:)]%[path] if has_options {{ var(txn.options) -m beg x }}
  http-request set-var(txn.rest) {rest} if {{ var(txn.marked) -m found }}
  http-request set-var(txn.prefix) {prefix} if {{ var(txn.marked) -m found }}
  http-request set-var(txn.timeout) var(txn.options),field(2,:),add(0) if has_options {{ var(txn.options),field(2,:) -m int gt 0 }}
  http-request set-var(txn.cookie) var(txn.options),field(3,:) if has_options {{ var(txn.options),field(3,:) -m beg rutter_ }}
  acl is_sticky var(txn.cookie) -m found
  http-request set-var(txn.selector) var(txn.route),field(2,:) if is_sticky
  http-request set-var(txn.server) var(txn.candidate) if is_sticky {{ {find_server} -m len gt 1 }}
  acl has_kept_server srv_name,strcmp(txn.server) -m int eq 0
  http-response add-header Set-Cookie {cookie} if is_sticky !has_kept_server
  http-response add-header Cache-Control private if is_sticky !has_kept_server
"
    )
}

/// The map from the values of cookies to servers. One that drains is missing, so its clients move.
pub fn cookies(sections: &[Arc<Section>], options: &Options) -> Map {
    let mut entries = Vec::new();

    for backend in sections.iter().filter_map(|section| section.backend.as_ref()) {
        let Some(scope) = &backend.cookie_scope else { continue };

        let ready = backend.servers.iter().filter(|server| server.condition == Condition::Ready);
        entries.extend(ready.map(|server| {
            (format!("{}.{scope}", super::servers::cookie_value(&server.name)), server.name.clone())
        }));
    }

    Map { name: file_name(options), entries, has_other_values: true }
}

/// The name of the map's file. It has the name of the sink, because two sinks can share a directory.
pub fn file_name(options: &Options) -> String {
    format!("cookies-{}.map", cleaned(&options.name))
}
