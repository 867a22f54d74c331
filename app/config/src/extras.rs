//! The keys of syslog, metrics, rate limits and Unix sockets, and a few single keys that no other module reads.
//!
//! Source: Consul, "Agents configuration file reference".

use crate::config::Config;
use crate::http_api::SocketAccess;
use crate::socket_mode;
use crate::values::{Setting, Values, duration};
use rutter_http::exposition::Telemetry;
use rutter_http::rates::{Mode, RateLimits};

/// The facilities of syslog by their numbers. Source: RFC 5424, 6.2.1.
const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "ntp", "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4",
    "local5", "local6", "local7",
];
const LOCAL0: usize = 16;

/// Adds them to a configuration. Returns the errors, and adds the warnings.
pub(super) fn read(
    keys: &[Setting],
    config: &mut Config,
    warnings: &mut Vec<String>,
) -> Vec<String> {
    let mut values = Values::new(keys);
    config.log.syslog = syslog(&mut values);
    config.telemetry = telemetry(&mut values);

    let name = values.text("server_name").or_else(|| values.text("tls.defaults.server_name"));
    if values.truth("enable_agent_tls_for_checks") == Some(true) {
        config.tls.name_for_checks = Some(name.unwrap_or_default());
    }
    config.dns.translates_wan = values.truth("translate_wan_addrs").unwrap_or(false);

    let timeout = values
        .read("advertise_reconnect_timeout", "a duration", duration)
        .filter(|it| !it.is_zero());
    if config.server && timeout.is_some() {
        values.warn(
            "advertise_reconnect_timeout",
            "has no effect, because it is for client agents only",
        );
    } else {
        config.members.advertised_timeout = timeout;
    }

    config.http_api.socket_access = SocketAccess {
        user: values.text("unix_sockets.user"),
        group: values.text("unix_sockets.group"),
        mode: socket_mode::read(&mut values, warnings),
    };

    let rates = rates(&mut values);
    if config.server {
        config.http_api.rates = rates;
    } else if rates.mode != Mode::Disabled {
        // Servers and client agents often share a file.
        values.warn("limits.request_limits.mode", "has no effect, because it is for servers only");
    }

    warnings.append(&mut values.warnings);
    values.diagnostics
}

/// The number of the facility, if syslog gets the log.
fn syslog(values: &mut Values<'_>) -> Option<usize> {
    let name = values.text("syslog_facility");
    if values.truth("enable_syslog") != Some(true) {
        return None;
    }
    let Some(name) = name else { return Some(LOCAL0) };

    let facility = FACILITIES.iter().position(|it| it.eq_ignore_ascii_case(&name));
    if facility.is_none() {
        values.report("syslog_facility", "must be a facility such as LOCAL0");
    }
    facility
}

fn rates(values: &mut Values<'_>) -> RateLimits {
    let mut rate = |key| {
        values
            .read(key, "a number", |text| text.parse::<f64>().ok())
            .filter(|it| it.is_finite() && *it >= 0.0)
    };
    let reads = rate("limits.request_limits.read_rate");
    let writes = rate("limits.request_limits.write_rate");
    let mode =
        values.read("limits.request_limits.mode", "disabled, permissive or enforcing", |text| {
            match &*text.to_ascii_lowercase() {
                "disabled" => Some(Mode::Disabled),
                "permissive" => Some(Mode::Permissive),
                "enforcing" => Some(Mode::Enforcing),
                _ => None,
            }
        });

    if values.find("limits.request_limits.mode").is_none() {
        for (name, rate) in [("read_rate", reads), ("write_rate", writes)] {
            if rate.is_some() {
                let path = format!("limits.request_limits.{name}");
                values.report(&path, "limits nothing without mode = \"enforcing\"");
            }
        }
    }
    RateLimits { mode: mode.unwrap_or_default(), reads, writes }
}

fn telemetry(values: &mut Values<'_>) -> Telemetry {
    let rules = values.appended_texts("telemetry.prefix_filter");
    if rules.iter().any(|rule| !rule.starts_with(['+', '-'])) {
        values.warn("telemetry.prefix_filter", "has a rule that begins with neither + nor -");
    }
    let signed =
        |sign| rules.iter().filter_map(|rule| Some(rule.strip_prefix(sign)?.to_owned())).collect();
    Telemetry {
        prefix: values.text("telemetry.metrics_prefix"),
        omits_host: values.truth("telemetry.disable_hostname").unwrap_or(false),
        statsd: values.text("telemetry.statsd_address"),
        dogstatsd: values.text("telemetry.dogstatsd_addr"),
        tags: values.appended_texts("telemetry.dogstatsd_tags"),
        allowed: signed('+'),
        blocked: signed('-'),
        blocks_by_default: values.truth("telemetry.filter_default") == Some(false),
    }
}
