//! The options of the configuration: the keys of the block, with what the machine provides.

use super::*;
use clap::ValueEnum;
use gocompat::settings::Settings;
use marathon_lb::templates::{self, Texts};
use marathon_lb::{Dialect, Shortage, Trusted};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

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

/// What decides about the text of the configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Options {
    pub router: marathon_lb::Options,
    /// The name of the sink.
    pub name: String,
    /// The directory of the configuration file, which also has the map files.
    pub directory: PathBuf,
    /// The directory of the delivered certificates and challenges.
    pub sites: PathBuf,
    pub check_host: bool,
    pub traffic: Traffic,
    pub admin_allow: Vec<String>,
    pub runtime: Runtime,
    pub maxconn: usize,
    /// Whether `maxconn` is not the default.
    pub is_maxconn_set: bool,
    /// How many files HAProxy may open; `None` if there is no limit.
    pub open_files: Option<usize>,
    /// Whether HAProxy's workers have its own user instead of root.
    pub has_own_user: bool,
    /// The path of HAProxy's runtime socket.
    pub socket: PathBuf,
    pub hard_stop_after: Duration,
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
    /// The version of HAProxy's program; `None` if it cannot be run.
    pub haproxy: Option<crate::version::Version>,
    /// Whether the kernel can open IPv6 sockets.
    pub has_ipv6: bool,
    /// Whether the machine has the address `::1`.
    pub has_ipv6_loopback: bool,
}

impl Options {
    /// The options of a block whose values [`check()`] accepts.
    pub fn new(name: &str, settings: &Settings, machine: Surroundings) -> Options {
        let config = Path::new(settings.text(&CONFIG));

        Options {
            router: router_options(settings, &machine),
            name: name.to_owned(),
            directory: config.parent().map(Path::to_owned).unwrap_or_default(),
            sites: crate::sites::store::directory_for(config),
            check_host: settings.truth(&CHECK_HOST),
            traffic: Traffic::new(settings, &machine),
            admin_allow: settings.texts(&ADMIN_ALLOW).to_vec(),
            runtime: runtime(settings),
            maxconn: usize::try_from(settings.whole(&MAXCONN)).unwrap_or_default(),
            is_maxconn_set: settings.whole(&MAXCONN) != DEFAULT_MAXCONN,
            open_files: machine.open_files,
            has_own_user: machine.has_own_user,
            socket: machine.socket,
            hard_stop_after: settings.duration(&HARD_STOP_AFTER),
        }
    }

    /// The same options with other templates.
    pub fn with_templates(&self, templates: Texts) -> Options {
        let mut options = self.clone();

        options.router.templates = templates;
        options
    }

    /// Whether only a default causes the shortage. Then no one has to act, unless an app redirects its clients to port 443.
    pub fn has_expected(&self, shortage: Shortage, redirects_to_https: bool) -> bool {
        let has_default_certificate =
            self.router.ssl_certs.iter().all(|it| it == DEFAULT_CERTIFICATE);

        match shortage {
            Shortage::OpenFiles => !self.is_maxconn_set,
            Shortage::Certificate => has_default_certificate,
            Shortage::HttpsPort => has_default_certificate && !redirects_to_https,
        }
    }
}

fn runtime(settings: &Settings) -> Runtime {
    Runtime::from_str(settings.text(&RUNTIME), false).unwrap_or_default()
}

pub fn router_options(settings: &Settings, machine: &Surroundings) -> marathon_lb::Options {
    let text = |key| settings.text(key).to_owned();
    let port = |key| u16::try_from(settings.whole(key)).unwrap_or_default();
    let environment = &machine.environment;
    let templates = templates::replacements(environment, &machine.template_files);

    marathon_lb::Options {
        dialect: Dialect::Sink,
        groups: settings.texts(&GROUPS).to_vec(),
        health_check: settings.truth(&HEALTH_CHECK),
        any_alive: settings.truth(&ANY_ALIVE),
        strict: settings.truth(&STRICT),
        haproxy_map: settings.truth(&HAPROXY_MAP),
        bind_http_https: settings.truth(&BIND_HTTP_HTTPS),
        group_https_by_vhost: settings.truth(&GROUP_HTTPS_BY_VHOST),
        ssl_certs: settings.texts(&SSL_CERTS).to_vec(),
        keep_empty: settings.truth(&KEEP_EMPTY),
        checks: settings.truth(&CHECKS),
        trusted_services: Trusted::new(settings.texts(&traffic::TRUSTED_SERVICES)),
        http_bind: text(&HTTP_BIND),
        https_bind: text(&HTTPS_BIND),
        appid_bind: text(&APPID_BIND),
        admin_bind: text(&ADMIN_BIND),
        service_port_address: Some(
            settings.text(&SERVICE_PORT_ADDRESS).parse().unwrap_or(Ipv4Addr::LOCALHOST.into()),
        ),
        guards_backends: true,
        always_reloads: runtime(settings) == Runtime::None,
        ip_per_task_ports: (port(&MIN_SERV_PORT_IP_PER_TASK), port(&MAX_SERV_PORT_IP_PER_TASK)),
        template_origins: templates::origins(&templates, environment, &[settings.text(&TEMPLATES)]),
        templates,
        http: machine.http,
        own_app: environment.get("FRAMEWORK_NAME").filter(|name| !name.is_empty()).cloned(),
    }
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
        assert_eq!(options.router.ip_per_task_ports, (10_050, 10_100));
        assert!(options.has_expected(Shortage::Certificate, false) && !options.is_maxconn_set);
        assert_eq!(options.router.own_app.as_deref(), Some("lb"));
        assert_eq!(
            options.router.templates["FRONTEND_BACKEND_GLUE"],
            "  default_backend {backend}\n"
        );
    }

    #[test]
    fn a_block_with_only_its_groups_trusts_nobody_and_opens_only_the_web_ports_to_the_network() {
        let block = gocompat::hcl::parse(r#"groups = ["external"]"#).unwrap();
        let settings = Settings::read("sink", block, KEYS).unwrap();

        let options = Options::new("edge", &settings, Surroundings::default());

        assert!(options.router.trusts_no_service() && options.router.guards_backends);
        assert_eq!(options.traffic.trusted_proxies, Trusted::Only(Vec::new()));
        assert_eq!(
            [options.router.admin_bind, options.router.appid_bind],
            ["127.0.0.1:9090", "127.0.0.1:9091"]
        );
        assert_eq!(options.router.service_port_address, Some(Ipv4Addr::LOCALHOST.into()));
    }

    #[test]
    fn what_a_default_lacks_is_no_diagnostic() {
        let default = Options::default();
        let mut own = Options { is_maxconn_set: true, ..Options::default() };
        own.router.ssl_certs.push("/own.pem".to_owned());

        for shortage in [Shortage::OpenFiles, Shortage::Certificate, Shortage::HttpsPort] {
            assert!(default.has_expected(shortage, false), "{shortage:?}");
            assert!(!own.has_expected(shortage, false), "{shortage:?}");
            assert_eq!(default.has_expected(shortage, true), shortage != Shortage::HttpsPort);
        }
    }
}
