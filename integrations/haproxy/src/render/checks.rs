//! The health checks of Marathon as HAProxy's.
//!
//! | check | backend | server |
//! |---|---|---|
//! | HTTP or HTTPS, and the port's mode is `http` or the check is another port's | `option httpchk GET PATH`, `http-check send`, `timeout check` | `check inter … fall …` |
//! | any other | | the same: a TCP connection |
//!
//! Source: Marathon, `HealthCheckWorker.scala`; Mesos, `checker_process.cpp`.

use crate::route::Route;
use crate::templates::{Placeholder, Value, Values};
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
    pub fn new(route: &'a Route) -> Option<Check<'a>> {
        let definition = route.check.as_ref()?;
        let protocol = definition.protocol.as_str();
        let is_request = !matches!(protocol, "TCP" | "MESOS_TCP");
        let mut path = String::from(if definition.path.starts_with('/') { "" } else { "/" });
        let without_fragment = definition.path.split('#').next().unwrap_or_default();
        path.extend(utf8_percent_encode(without_fragment, NOT_GRAPHIC));

        // The mode describes the published port, and says nothing about another port that a label has chosen for checks.
        let checked = definition.port_index.map(usize::from);
        let is_of_other_port =
            route.check_index.is_some_and(|other| other != route.index && checked == Some(other));

        Some(Check { definition, path, is_http: is_request && (route.is_http || is_of_other_port) })
    }

    /// The header `Host` as a log format: Marathon sends the address of the task, and Mesos that of loopback.
    pub fn host(&self, route: &Route) -> &'static str {
        let ipv6 = route.servers.iter().filter(|server| server.address.is_ipv6()).count();
        match (self.definition.protocol.starts_with("MESOS_"), ipv6) {
            (false, 0) => "%si:%sp",
            (false, _) if ipv6 == route.servers.len() => "[%si]:%sp",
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
