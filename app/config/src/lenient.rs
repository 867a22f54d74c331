//! Keys for which released versions accept any value. A wrong one is a warning, and the default applies.
//!
//! Source: Consul, "Agents configuration file reference".

use crate::Config;
use crate::http_api::SocketAccess;
use crate::last_values::{Reader, duration};
use crate::protection::{Guard, is_off_or_empty};
use rutter_http::exposition::Telemetry;
use rutter_http::rates::{Mode, RateLimits};

/// The facilities of syslog by their numbers. Source: RFC 5424, 6.2.1.
const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "ntp", "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4",
    "local5", "local6", "local7",
];
const LOCAL0: usize = 16;

/// Adds them to a configuration. Returns those that need a restart, to compare them after a reload.
pub(super) fn read(
    keys: &[Guard],
    config: &mut Config,
    warnings: &mut Vec<String>,
) -> [(String, serde_json::Value); 5] {
    let mut reader =
        Reader::new(keys, &[("telemetry.statsite_prefix", "telemetry.metrics_prefix")]);
    if reader.truth("enable_syslog") == Some(true) {
        let number = |name: &str| FACILITIES.iter().position(|it| it.eq_ignore_ascii_case(name));
        config.log.syslog =
            reader.read("syslog_facility", "a facility such as LOCAL0", number).or(Some(LOCAL0));
    }
    if reader.truth("enable_agent_tls_for_checks") == Some(true) {
        let name = reader.text("server_name").or_else(|| reader.text("tls.defaults.server_name"));
        config.tls.name_for_checks = Some(name.unwrap_or_default());
    }
    config.dns.translates_wan = reader.truth("translate_wan_addrs").unwrap_or(false);
    let timeout = reader
        .read("advertise_reconnect_timeout", "a duration", duration)
        .filter(|it| !it.is_zero());
    if config.server && timeout.is_some() {
        reader.complain("advertise_reconnect_timeout", "is for client agents only");
    } else {
        config.members.advertised_timeout = timeout;
    }
    let mode = |text: &str| u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777);
    config.http_api.socket_access = SocketAccess {
        user: reader.text("unix_sockets.user"),
        group: reader.text("unix_sockets.group"),
        mode: reader.read("unix_sockets.mode", "an octal number", mode),
    };
    if config.server {
        config.http_api.rates = rates(&mut reader);
    }
    config.telemetry = telemetry(&mut reader);
    let enabled =
        keys.iter().filter(|it| it.key.starts_with("telemetry.") && !is_off_or_empty(&it.tree));
    warnings.extend(
        enabled
            .filter_map(|it| Some(format!("{}: {}", it.place, crate::unused::warning(&it.key)?))),
    );
    warnings.extend(reader.complaints.iter().map(|it| format!("{it}; the default applies")));
    [
        ("advertise_reconnect_timeout", format!("{timeout:?}")),
        ("enable_syslog", format!("{:?}", config.log.syslog)),
        ("telemetry", format!("{:?}", config.telemetry)),
        ("translate_wan_addrs", config.dns.translates_wan.to_string()),
        ("unix_sockets", format!("{:?}", config.http_api.socket_access)),
    ]
    .map(|(key, value)| (key.to_owned(), value.into()))
}

fn rates(reader: &mut Reader<'_>) -> RateLimits {
    let mut rate = |key| {
        reader
            .read(key, "a number", |text| text.parse::<f64>().ok())
            .filter(|it| it.is_finite() && *it >= 0.0)
    };
    let reads = rate("limits.request_limits.read_rate");
    let writes = rate("limits.request_limits.write_rate");
    let mode =
        reader.read("limits.request_limits.mode", "disabled, permissive or enforcing", |text| {
            match &*text.to_ascii_lowercase() {
                "disabled" => Some(Mode::Disabled),
                "permissive" => Some(Mode::Permissive),
                "enforcing" => Some(Mode::Enforcing),
                _ => None,
            }
        });
    RateLimits { mode: mode.unwrap_or_default(), reads, writes }
}

fn telemetry(reader: &mut Reader<'_>) -> Telemetry {
    let rules = reader.texts("telemetry.prefix_filter");
    if rules.iter().any(|rule| !rule.starts_with(['+', '-'])) {
        reader.complain("telemetry.prefix_filter", "has a rule that begins with neither + nor -");
    }
    let signed =
        |sign| rules.iter().filter_map(|rule| Some(rule.strip_prefix(sign)?.to_owned())).collect();
    Telemetry {
        prefix: reader.text("telemetry.metrics_prefix"),
        omits_host: reader.truth("telemetry.disable_hostname").unwrap_or(false),
        statsd: reader.text("telemetry.statsd_address"),
        dogstatsd: reader.text("telemetry.dogstatsd_addr"),
        tags: reader.texts("telemetry.dogstatsd_tags"),
        allowed: signed('+'),
        blocked: signed('-'),
        blocks_by_default: reader.truth("telemetry.filter_default") == Some(false),
    }
}
