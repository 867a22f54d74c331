//! The lines by which HAProxy tells the agent how the requests of routes end (decision 0106).
//!
//! A table counts the responses by route and server. Only a failed request is logged, to a ring in HAProxy's memory. So a
//! request that succeeds costs the agent nothing, and no key depends on what visitors send.

use crate::settings::Options;
use marathon_lb::templates::lines;

/// The table, whose keys are the id of a server and the route's value in the map.
pub const TABLE: &str = "routes.traffic";

/// The ring.
pub const RING: &str = "routes.failures";

/// Precedes the fields of a failed request, which `traffic/failures` reads.
pub const MARK: &str = "[rutter ";

/// The sections of the table and the ring.
pub fn sections() -> String {
    format!(
        "
ring {RING}
  format rfc5424
  maxlen 700
  size 1048576

backend {TABLE}
  stick-table type string len 160 size 100k expire 60s store http_req_cnt
"
    )
}

/// The lines of a frontend that sets `txn.route`.
///
/// The fields are structured data, which only the ring's format has. So the operator's own log keeps its lines.
pub fn frontend_lines(options: &Options) -> String {
    let templates = &options.router.templates;
    let logs_only_failures = options.traffic.logs_only_failures && !templates.contains_key("HEAD");
    let has_format = |text: &String| {
        lines::has(text, &["log-format"])
            || lines::arguments(text, "option").any(|it| it.starts_with("httplog"))
    };

    let mut text = String::new();
    let mut level = "";
    if !logs_only_failures {
        // Without a format, HAProxy logs a request when it begins.
        if !templates.values().any(has_format) {
            text += "  option httplog\n";
        }
        text += "  option log-separate-errors\n";
        level = " err";
    }

    // What visitors have sent comes last, because it can have spaces.
    text + &format!(
        "  http-response track-sc1 srv_id,concat(:,txn.route) table {TABLE}
  log ring@{RING} len 700 format rfc5424 local0{level}
  log-format-sd \"{MARK}%ST %ts %Td %[srv_id] %[var(txn.route)] %[var(txn.server),length] %[var(txn.is_paused)] \
%[var(txn.host)] %[var(txn.route_key),field(1,/)] %HPO ]\"
"
    )
}
