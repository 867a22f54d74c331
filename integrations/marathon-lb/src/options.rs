//! What decides which labels a router publishes, and how. A sink has it from its keys, and a command from its flags.

use crate::templates::Texts;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// Whose configuration is written. The commands that replace other programs keep more of their behaviour than the sink.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Dialect {
    /// That of the sink.
    #[default]
    Sink,
    /// That of `marathon_lb.py`.
    MarathonLb,
    /// That of `servicerouter.py`.
    Servicerouter,
}

/// The options of one router.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[expect(missing_docs, reason = "a field without a comment is the sink's key of that name")]
pub struct Options {
    pub dialect: Dialect,
    pub groups: Vec<String>,
    pub health_check: bool,
    pub any_alive: bool,
    pub strict: bool,
    pub haproxy_map: bool,
    pub bind_http_https: bool,
    pub group_https_by_vhost: bool,
    pub ssl_certs: Vec<String>,
    pub keep_empty: bool,
    pub checks: bool,
    pub trusted_services: Trusted,
    pub http_bind: String,
    pub https_bind: String,
    pub appid_bind: String,
    pub admin_bind: String,
    /// Where the ports open that no group publishes; `None` if Marathon-LB's rule applies, which publishes every port.
    pub service_port_address: Option<IpAddr>,
    /// Whether the backend asks for an app's password, which protects every way to the app. Otherwise only the rules for
    /// its hosts do.
    pub guards_backends: bool,
    /// Whether every change of a task is a reload.
    pub always_reloads: bool,
    /// The first and the last service port of apps without one; none if the first is 0.
    pub ip_per_task_ports: (u16, u16),
    /// The templates that replace built-in ones, by name without `HAPROXY_`.
    pub templates: Texts,
    /// The file or variable of each of those templates, for messages.
    pub template_origins: BTreeMap<String, String>,
    /// Where the agent's HTTP API is reached; `None` if it is disabled.
    pub http: Option<SocketAddr>,
    /// The value of `FRAMEWORK_NAME`: the app of this id is the router itself.
    pub own_app: Option<String>,
}

/// Who is trusted with something.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Trusted {
    /// As in Marathon-LB.
    #[default]
    Everyone,
    /// These services or networks.
    Only(Vec<String>),
}

impl Options {
    /// Whether a command writes the file, and something else runs HAProxy.
    pub fn is_standalone(&self) -> bool {
        self.dialect != Dialect::Sink
    }

    /// Whether this router belongs to a group.
    pub fn is_in_group(&self, group: &str) -> bool {
        has_group(&self.groups, group)
    }

    /// Whether a route stays in the configuration when it loses its last task, and is closed at run time instead.
    pub fn keeps_vacant_routes(&self) -> bool {
        !self.keep_empty && !self.always_reloads && !self.is_standalone()
    }

    /// Whether the operator's template has port 443 in mode tcp, so that apps in that mode can have hosts.
    pub fn passes_tls_on(&self) -> bool {
        let mut lines =
            self.templates.get("HTTPS_FRONTEND_HEAD").into_iter().flat_map(|it| it.lines());
        lines.any(|line| line.split_whitespace().eq(["mode", "tcp"]))
    }

    /// Whether no label can make HAProxy read a file, so that the sink may have private keys.
    pub fn trusts_no_service(&self) -> bool {
        self.trusted_services == Trusted::Only(Vec::new())
    }
}

impl Trusted {
    /// The entry of a list that stands for everyone.
    pub const EVERYONE: &str = "*";

    /// Reads the value of a key.
    pub fn new(list: &[String]) -> Trusted {
        if list.iter().any(|entry| entry == Trusted::EVERYONE) {
            Trusted::Everyone
        } else {
            Trusted::Only(list.to_vec())
        }
    }

    /// Whether the list has this name. Case does not count, as in the names of services.
    pub fn includes(&self, name: &str) -> bool {
        match self {
            Trusted::Everyone => true,
            Trusted::Only(names) => names.iter().any(|listed| listed.eq_ignore_ascii_case(name)),
        }
    }
}

/// Whether a value of the key `groups` includes a group.
pub fn has_group(groups: &[String], group: &str) -> bool {
    groups.iter().any(|own| own == "*" || own == group)
}

/// The variables of this process's environment that are text.
pub fn environment() -> BTreeMap<String, String> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}
