//! The health checks of Marathon as HAProxy's.
//!
//! | check | backend | server |
//! |---|---|---|
//! | HTTP or HTTPS, and the port's mode is `http` or the check is another port's | `option httpchk GET PATH`, `http-check send`, `timeout check` | `check inter … fall …` |
//! | any other | | the same: a TCP connection |
//!
//! Source: Marathon, `HealthCheckWorker.scala`; Mesos, `checker_process.cpp`.

use crate::plan::Backend;
use marathon_lb::route::Server;
use marathon_lb::templates::{Placeholder, Value, Values};
use model::AppCheck;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// What is escaped in the path of a check, besides all that is not ASCII.
const NOT_GRAPHIC: &AsciiSet = &CONTROLS.add(b' ');

/// The values of a check for templates.
pub struct Check<'a> {
    definition: &'a AppCheck,
    path: String,
    is_http: bool,
}

impl<'a> Check<'a> {
    /// The check of a port.
    pub fn new(backend: &Backend<'a>) -> Option<Check<'a>> {
        let definition = backend.check?;
        let mut path = String::from(if definition.path.starts_with('/') { "" } else { "/" });
        let without_fragment = definition.path.split('#').next().unwrap_or_default();
        path.extend(utf8_percent_encode(without_fragment, NOT_GRAPHIC));

        let is_http = backend.labels.is_some_and(|labels| labels.checks_by_request());
        Some(Check { definition, path, is_http })
    }

    /// The header `Host` as a log format: Marathon sends the address of the task, and Mesos that of loopback.
    pub fn host(&self, servers: &[Server]) -> &'static str {
        let ipv6 = servers.iter().filter(|server| server.address.is_ipv6()).count();
        match (self.definition.protocol.starts_with("MESOS_"), ipv6) {
            (false, 0) => "%si:%sp",
            (false, _) if ipv6 == servers.len() => "[%si]:%sp",
            _ => "127.0.0.1:%sp",
        }
    }

    /// Whether it is an HTTP request.
    pub fn is_http(&self) -> bool {
        self.is_http
    }

    /// Sets the placeholders that begin with `healthCheck`, for servers that are checked at their own port.
    pub fn set<'v>(&'v self, values: &mut Values<'v>) {
        use Placeholder::*;
        let check = self.definition;
        let number = |number: u32| Value::Number(u64::from(number));
        let optional =
            |number: Option<u16>| number.map_or(Value::Text(""), |n| Value::Number(u64::from(n)));
        values.set(HealthCheckPortIndex, optional(check.port_index));
        values.set(HealthCheckPort, optional(check.port));
        values.set(HealthCheckProtocol, Value::Word(check.protocol.as_str()));
        values.set(HealthCheckPath, Value::Word(&self.path));
        // HAProxy refuses 0.
        values.set(HealthCheckTimeoutSeconds, number(check.timeout_s.max(1)));
        values.set(HealthCheckIntervalSeconds, number(check.interval_s.max(1)));
        values.set(HealthCheckGracePeriodSeconds, number(check.grace_period_s));
        values.set(HealthCheckMaxConsecutiveFailures, number(check.max_failures));
        values.set(HealthCheckFalls, number(check.max_failures.saturating_add(1)));
        values.set(HealthCheckPortOptions, Value::Text(self.encryption()));
    }

    /// The words after the port: Marathon accepts any certificate, too.
    pub fn encryption(&self) -> &'static str {
        let is_encrypted = matches!(self.definition.protocol.as_str(), "HTTPS" | "MESOS_HTTPS");
        if self.is_http && is_encrypted { " check-ssl verify none" } else { "" }
    }
}
