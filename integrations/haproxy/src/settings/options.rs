//! The options of the configuration: the keys of the block, with what the machine provides.

use super::*;
use crate::templates::{self, Texts};
use clap::ValueEnum;
use gocompat::settings::Settings;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// Something that the default settings need, and that many machines lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    /// The limit of open files is too low for `maxconn`.
    OpenFiles,
    /// The default certificate does not exist.
    Certificate,
    /// A shared port is not opened, because the default certificate cannot be used.
    HttpsPort,
}

/// How the servers of a backend change without a reload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Runtime {
    /// They are added and deleted.
    #[default]
    Dynamic,
    /// Spare ones are given new addresses.
    Slots,
    /// Not at all: every change is a reload.
    None,
}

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

/// What decides about the text of the configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Options {
    pub dialect: Dialect,
    /// The name of the sink.
    pub name: String,
    pub groups: Vec<String>,
    /// The directory of the configuration file, which also has the map files.
    pub directory: PathBuf,
    /// The directory of the delivered certificates and challenges.
    pub sites: PathBuf,
    pub health_check: bool,
    pub any_alive: bool,
    pub strict: bool,
    pub haproxy_map: bool,
    pub bind_http_https: bool,
    pub group_https_by_vhost: bool,
    pub ssl_certs: Vec<String>,
    pub keep_empty: bool,
    pub checks: bool,
    pub check_host: bool,
    pub traffic: Traffic,
    pub admin_allow: Vec<String>,
    pub http_bind: String,
    pub https_bind: String,
    pub appid_bind: String,
    pub admin_bind: String,
    /// Where the ports open that no group publishes; `None` if Marathon-LB's rule applies, which publishes every port.
    pub service_port_address: Option<IpAddr>,
    pub runtime: Runtime,
    pub maxconn: usize,
    /// Whether `maxconn` is not the default.
    pub is_maxconn_set: bool,
    /// How many files HAProxy may open; `None` if there is no limit.
    pub open_files: Option<usize>,
    /// Whether HAProxy's workers have its own user instead of root.
    pub has_own_user: bool,
    /// The first and the last service port of apps without one; none if the first is 0.
    pub ip_per_task_ports: (u16, u16),
    /// The templates that replace built-in ones, by name without `HAPROXY_`.
    pub templates: Texts,
    /// The file or variable of each of those templates, for messages.
    pub template_origins: BTreeMap<String, String>,
    /// The path of HAProxy's runtime socket.
    pub socket: PathBuf,
    pub hard_stop_after: Duration,
    /// Whether `ssl_certs` is not the default.
    pub has_own_certificates: bool,
    /// Where the agent's HTTP API is reached; `None` if it is disabled.
    pub http: Option<SocketAddr>,
    /// The value of `FRAMEWORK_NAME`: the app of this id is the router itself.
    pub own_app: Option<String>,
}

/// What the machine provides.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Surroundings {
    /// Where the agent's HTTP API is reached; `None` if it is disabled.
    pub http: Option<SocketAddr>,
    /// The variables of the environment.
    pub environment: BTreeMap<String, String>,
    /// The files of the directory `templates`, by name.
    pub template_files: BTreeMap<String, String>,
    /// The path of HAProxy's runtime socket.
    pub socket: PathBuf,
    /// How many files HAProxy may open; `None` if there is no limit.
    pub open_files: Option<usize>,
    /// Whether HAProxy's workers can have its own user instead of root.
    pub has_own_user: bool,
    /// Whether the kernel can open IPv6 sockets.
    pub has_ipv6: bool,
    /// Whether the machine has the address `::1`.
    pub has_ipv6_loopback: bool,
}

impl Options {
    /// The options of a block whose values [`check()`] accepts.
    pub fn new(name: &str, settings: &Settings, surroundings: Surroundings) -> Options {
        let text = |key| settings.text(key).to_owned();
        let texts = |key| settings.texts(key).to_vec();
        let port = |key| u16::try_from(settings.whole(key)).unwrap_or_default();

        let traffic = Traffic::new(settings, &surroundings);
        let Surroundings {
            http,
            environment,
            template_files,
            socket,
            open_files,
            has_own_user,
            ..
        } = surroundings;

        let texts_of_templates = templates::replacements(&environment, &template_files);
        let directories = [settings.text(&TEMPLATES)];

        Options {
            dialect: Dialect::Sink,
            name: name.to_owned(),
            groups: texts(&GROUPS),
            directory: Path::new(settings.text(&CONFIG))
                .parent()
                .map(Path::to_owned)
                .unwrap_or_default(),
            sites: crate::sites::store::directory_for(Path::new(settings.text(&CONFIG))),
            health_check: settings.truth(&HEALTH_CHECK),
            any_alive: settings.truth(&ANY_ALIVE),
            strict: settings.truth(&STRICT),
            haproxy_map: settings.truth(&HAPROXY_MAP),
            bind_http_https: settings.truth(&BIND_HTTP_HTTPS),
            group_https_by_vhost: settings.truth(&GROUP_HTTPS_BY_VHOST),
            ssl_certs: texts(&SSL_CERTS),
            keep_empty: settings.truth(&KEEP_EMPTY),
            checks: settings.truth(&CHECKS),
            check_host: settings.truth(&CHECK_HOST),
            traffic,
            admin_allow: texts(&ADMIN_ALLOW),
            http_bind: text(&HTTP_BIND),
            https_bind: text(&HTTPS_BIND),
            appid_bind: text(&APPID_BIND),
            admin_bind: text(&ADMIN_BIND),
            service_port_address: Some(
                settings.text(&SERVICE_PORT_ADDRESS).parse().unwrap_or(Ipv4Addr::LOCALHOST.into()),
            ),
            runtime: Runtime::from_str(settings.text(&RUNTIME), false).unwrap_or_default(),
            maxconn: usize::try_from(settings.whole(&MAXCONN)).unwrap_or_default(),
            is_maxconn_set: settings.whole(&MAXCONN) != DEFAULT_MAXCONN,
            has_own_certificates: settings.texts(&SSL_CERTS) != [DEFAULT_CERTIFICATE],
            open_files,
            has_own_user,
            ip_per_task_ports: (port(&MIN_SERV_PORT_IP_PER_TASK), port(&MAX_SERV_PORT_IP_PER_TASK)),
            template_origins: templates::origins(&texts_of_templates, &environment, &directories),
            templates: texts_of_templates,
            socket,
            hard_stop_after: settings.duration(&HARD_STOP_AFTER),
            http,
            own_app: environment.get("FRAMEWORK_NAME").filter(|name| !name.is_empty()).cloned(),
        }
    }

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
        !self.is_standalone() && !self.keep_empty && self.runtime != Runtime::None
    }

    /// Whether the operator's template has port 443 in mode tcp, so that apps in that mode can have hosts.
    pub fn passes_tls_on(&self) -> bool {
        let mut lines =
            self.templates.get("HTTPS_FRONTEND_HEAD").into_iter().flat_map(|it| it.lines());
        lines.any(|line| line.split_whitespace().eq(["mode", "tcp"]))
    }

    /// Whether only a default causes the shortage. Then no one has to act, unless an app redirects its clients to port 443.
    pub fn has_expected(&self, shortage: Shortage, redirects_to_https: bool) -> bool {
        match shortage {
            Shortage::OpenFiles => !self.is_maxconn_set,
            Shortage::Certificate => !self.has_own_certificates,
            Shortage::HttpsPort => !self.has_own_certificates && !redirects_to_https,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_are_those_of_the_block_and_the_machine() {
        let block = gocompat::hcl::parse(
            r#"groups = ["external"] config = "/srv/lb/haproxy.cfg" runtime = "slots""#,
        );
        let settings = Settings::read("sink", block.unwrap(), KEYS).unwrap();
        let environment = BTreeMap::from(
            [
                ("FRAMEWORK_NAME", "lb"),
                ("HAPROXY_FRONTEND_BACKEND_GLUE", "  default_backend {backend}\\n"),
            ]
            .map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        let surroundings =
            Surroundings { environment, open_files: Some(1000), ..Surroundings::default() };
        let options = Options::new("edge", &settings, surroundings);
        assert_eq!(options.directory, Path::new("/srv/lb"));
        assert_eq!(
            (options.runtime, options.maxconn, options.open_files),
            (Runtime::Slots, 50_000, Some(1000))
        );
        assert_eq!(options.ip_per_task_ports, (10_050, 10_100));
        assert!(!options.has_own_certificates && !options.is_maxconn_set);
        assert_eq!(options.own_app.as_deref(), Some("lb"));
        assert_eq!(options.templates["FRONTEND_BACKEND_GLUE"], "  default_backend {backend}\n");
    }

    #[test]
    fn a_block_with_only_its_groups_trusts_nobody_and_opens_only_the_web_ports_to_the_network() {
        let block = gocompat::hcl::parse(r#"groups = ["external"]"#).unwrap();
        let settings = Settings::read("sink", block, KEYS).unwrap();

        let options = Options::new("edge", &settings, Surroundings::default());

        assert!(options.traffic.trusts_no_service() && options.traffic.guards_backends);
        assert_eq!(options.traffic.trusted_proxies, Trusted::Only(Vec::new()));
        assert_eq!([options.admin_bind, options.appid_bind], ["127.0.0.1:9090", "127.0.0.1:9091"]);
        assert_eq!(options.service_port_address, Some(Ipv4Addr::LOCALHOST.into()));
    }

    #[test]
    fn what_a_default_lacks_is_no_diagnostic() {
        let default = Options::default();
        let own =
            Options { is_maxconn_set: true, has_own_certificates: true, ..Options::default() };

        for shortage in [Shortage::OpenFiles, Shortage::Certificate, Shortage::HttpsPort] {
            assert!(default.has_expected(shortage, false), "{shortage:?}");
            assert!(!own.has_expected(shortage, false), "{shortage:?}");
            assert_eq!(default.has_expected(shortage, true), shortage != Shortage::HttpsPort);
        }
    }
}
