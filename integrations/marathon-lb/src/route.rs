//! A published port of an app, with the meaning of its labels.

use super::app::Condition;
use catalog::InstanceKey;
use model::{AppCheck, Text};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// A published port of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LabelRoute {
    /// The id of the app.
    pub app: Text,
    /// See [`App::variant_of`](crate::app::App::variant_of).
    pub variant_of: Option<Text>,
    /// Whether it has no task, and only stays in the configuration to save two reloads.
    pub is_vacant: bool,
    /// The index of the port, `{n}` in the names of labels.
    pub index: usize,
    /// The port that is opened for it; 0 if it is reached only by host, path or app id.
    pub port: u16,
    /// Whether it has no port because this machine cannot give it the one that it asks for.
    pub is_port_denied: bool,
    /// The name of its backend, and of its own frontend: `shop_web_10110`.
    pub backend: String,
    /// Whether the requests are HTTP.
    pub is_http: bool,
    /// `HAPROXY_{n}_BALANCE`.
    pub balance: String,
    /// The entries of `HAPROXY_{n}_VHOST`, lower case. One can have several words.
    pub hosts: Vec<String>,
    /// `HAPROXY_{n}_PATH`: prefixes separated by spaces, and flags such as `-i`.
    pub path: Option<String>,
    /// `HAPROXY_{n}_BACKEND_WEIGHT`: the order of its rules in shared frontends, high first.
    pub weight: i64,
    /// `HAPROXY_{n}_STICKY`.
    pub is_sticky: bool,
    /// `HAPROXY_{n}_REDIRECT_TO_HTTPS`.
    pub redirects_to_https: bool,
    /// `HAPROXY_{n}_USE_HSTS`.
    pub uses_hsts: bool,
    /// `HAPROXY_{n}_SSL_CERT`.
    pub certificate: Option<String>,
    /// `HAPROXY_{n}_BIND_OPTIONS`.
    pub bind_options: Option<String>,
    /// `HAPROXY_{n}_BIND_ADDR`, or the sink's `service_port_address`.
    pub bind_address: String,
    /// Whether no group publishes its port here, so that the port opens at `service_port_address`.
    pub is_unpublished: bool,
    /// `HAPROXY_{n}_AUTH`.
    pub auth: Option<Auth>,
    /// `HAPROXY_{n}_HTTP_BACKEND_PROXYPASS_PATH`.
    pub proxypass_path: Option<String>,
    /// `HAPROXY_{n}_HTTP_BACKEND_REVPROXY_PATH`.
    pub revproxy_path: Option<String>,
    /// `HAPROXY_{n}_HTTP_BACKEND_REDIR`.
    pub redirect_path: Option<String>,
    /// `HAPROXY_{n}_BACKEND_NETWORK_ALLOWED_ACL`.
    pub allowed_networks: Vec<String>,
    /// The index of the port that is checked instead.
    pub check_index: Option<usize>,
    /// The health check that HAProxy runs; `None` if there is none for this port.
    pub check: Option<AppCheck>,
    /// The templates that its labels replace, by name without `HAPROXY_{n}_`.
    pub templates: BTreeMap<&'static str, String>,
    /// Its servers: those of the configuration by host and port, and those that leave.
    pub servers: Vec<Server>,
}

/// A host of a label as routes write it: without a port and a final dot.
pub fn label_host(name: &str) -> &str {
    name.split(':').next().unwrap_or(name).trim_end_matches('.')
}

/// Basic authentication.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Auth {
    /// What browsers show when they ask.
    pub realm: String,
    /// The only user.
    pub user: String,
    /// The encrypted password.
    pub password: String,
}

/// A server of a backend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// `192_168_59_2_31270`, or `agent1_9_0_3_5_6379` if the host's name differs from the address. Unique in the
    /// backend.
    pub name: String,
    /// Where it is reached.
    pub address: SocketAddr,
    /// Another port that is checked instead.
    pub check_port: Option<u16>,
    /// The host that it runs on.
    pub host: Text,
    /// Its row in the catalog.
    pub instance: InstanceKey,
    /// Its condition.
    pub condition: Condition,
    /// See [`Task::weight`](crate::app::Task::weight).
    pub weight: Option<u16>,
}

/// The text as a part of a name: other characters than letters, digits and `-` become `_`.
pub fn cleaned(text: &str) -> String {
    text.chars()
        .map(|char| if char.is_ascii_alphanumeric() || char == '-' { char } else { '_' })
        .collect()
}

impl LabelRoute {
    /// The id by which users know its app.
    pub fn app_name(&self) -> &Text {
        self.variant_of.as_ref().unwrap_or(&self.app)
    }

    /// The words of all hosts, without those of entries whose flags make them patterns.
    pub fn host_names(&self) -> impl Iterator<Item = &str> {
        let entries =
            self.hosts.iter().map(|it| it.trim_start_matches("-i ").trim_start_matches("-m str "));
        entries.filter(|entry| !entry.starts_with('-')).flat_map(|entry| entry.split(' '))
    }

    /// Removes these of its [`LabelRoute::host_names`].
    pub fn remove_hosts(&mut self, is_lost: impl Fn(&str) -> bool) {
        let rest_of = |entry: &String| {
            let words = Vec::from_iter(entry.split(' ').filter(|word| !is_lost(word)));
            let has_host = words.iter().any(|word| !matches!(*word, "-i" | "-m" | "str"));
            has_host.then(|| words.join(" "))
        };

        self.hosts = self.hosts.iter().filter_map(rest_of).collect();
    }

    /// Moves its port to the sink's `service_port_address`, because no group publishes the port here.
    pub fn unpublish(&mut self, address: IpAddr) {
        self.is_unpublished = true;
        self.bind_address = bind_address(address);
    }

    /// Whether only this machine reaches its port.
    pub(crate) fn is_on_loopback(&self) -> bool {
        sinks::outside::hosts::address(&self.bind_address).is_some_and(|ip| ip.is_loopback())
    }

    /// The address at which nobody else may have its port.
    ///
    /// An unpublished port claims all addresses. So it can be published at any time, and it never takes loopback from a
    /// local instance that listens on all addresses.
    pub fn claimed_address(&self) -> &str {
        if self.is_unpublished { "*" } else { &self.bind_address }
    }

    /// Whether HAProxy checks its servers by an HTTP request, and not only by a connection.
    pub fn checks_by_request(&self) -> bool {
        let Some(check) = &self.check else { return false };
        let checked = check.port_index.map(usize::from);

        // The mode describes the published port, and says nothing about another port that a label has chosen for checks.
        let is_of_other_port =
            self.check_index.is_some_and(|it| it != self.index && checked == Some(it));
        !matches!(check.protocol.as_str(), "TCP" | "MESOS_TCP")
            && (self.is_http || is_of_other_port)
    }

    /// Removes its own frontend. The backend keeps its name, and is still reached by host, path or app id.
    pub fn close_port(&mut self) {
        self.port = 0;
        self.templates.remove("FRONTEND_HEAD");
    }

    /// The name of one of its labels.
    pub fn label(&self, key: &str) -> String {
        format!("HAPROXY_{}_{key}", self.index)
    }
}

/// Whether a text is one host name, without a port.
pub fn is_host_name(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=253).contains(&text.len()) && !text.starts_with('-') && text.bytes().all(is_letter)
}

/// An address as a `bind` line has it before the port.
pub fn bind_address(address: IpAddr) -> String {
    match address {
        IpAddr::V4(ip) if ip.is_unspecified() => "*".to_owned(),
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    }
}
