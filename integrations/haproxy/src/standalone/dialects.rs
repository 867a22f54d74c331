//! The options and heads with which the renderer writes the files of Marathon-LB and servicerouter.

use super::bridge;
use crate::process::bind_lines::bind_lines;
use crate::process::running;
use crate::render::head::default_options;
use crate::settings::{Dialect, Options, Runtime};
use crate::sink::templates::Directory;
use crate::templates::{self, Templates};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{AccessFlags, access};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Marathon-LB's limit of connections.
pub const MAXCONN: usize = 50_000;

/// More open files than [`MAXCONN`] connections and the checks of a large cluster need.
const ENOUGH_FILES: u64 = 1 << 18;

/// Where Marathon-LB has HAProxy's socket, from which a new HAProxy takes over the ports.
const SOCKET_DIRECTORY: &str = "/var/run/haproxy";

const REDIRECT: &str = "HTTP_BACKEND_REDIR";

/// The templates that are empty in servicerouter.
const HEALTH_CHECKS: [&str; 4] = [
    "BACKEND_HTTP_HEALTHCHECK_OPTIONS",
    "BACKEND_TCP_HEALTHCHECK_OPTIONS",
    "BACKEND_SERVER_HTTP_HEALTHCHECK_OPTIONS",
    "BACKEND_SERVER_TCP_HEALTHCHECK_OPTIONS",
];

/// What decides about the text of the configuration.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    /// The dialect, and the options that the command's flags set. [`Setup::options`] adds the others.
    pub flags: Options,
    /// The variables of the environment, with templates and `FRAMEWORK_NAME`.
    pub environment: BTreeMap<String, String>,
    /// The directories with templates; a later one overrides the others.
    pub template_directories: Vec<PathBuf>,
    /// Where this process serves the paths of port 9090 that HAProxy cannot.
    pub admin: Option<SocketAddr>,
    /// How long old processes of HAProxy may finish their connections, in its format.
    pub hard_stop_after: Option<String>,
}

impl Setup {
    /// The options for this file, with the templates as they are now, and whether the head is Marathon-LB's default.
    pub(super) fn options(&self, config: &Path) -> (Options, bool) {
        let mut templates = self.templates();
        let template_origins =
            templates::origins(&templates, &self.variables(), &self.template_directories);

        let is_servicerouter = self.flags.dialect == Dialect::Servicerouter;
        let has_default_head = !is_servicerouter && !templates.contains_key("HEAD");
        let (head, appid_bind) = match is_servicerouter {
            true => (bridge::head("5s", "50s"), "*:81"),
            false => (self.head(&templates), "*:9091"),
        };
        templates.entry("HEAD".to_owned()).or_insert(head);
        // In Marathon-LB, `/` is not redirected at the app's own port, where the header `Host` has a port.
        let redirect = templates::find(REDIRECT).expect("it is in the table").text;
        templates
            .entry(REDIRECT.to_owned())
            .or_insert(redirect.replace("req.hdr(host),field(1,:)", "hdr(host)"));
        if is_servicerouter {
            for name in HEALTH_CHECKS {
                templates.entry(name.to_owned()).or_default();
            }
        }
        let binds = |name, default: &str| {
            templates.get(name).map_or(default.to_owned(), |text| binds(text))
        };
        let https = match self.flags.group_https_by_vhost {
            true => "HTTPS_GROUPED_FRONTEND_HEAD",
            false => "HTTPS_FRONTEND_HEAD",
        };
        let options = Options {
            directory: config.parent().map(Path::to_owned).unwrap_or_default(),
            checks: true,
            http_bind: binds("HTTP_FRONTEND_HEAD", "*:80"),
            https_bind: binds(https, "*:443"),
            appid_bind: binds("HTTP_FRONTEND_APPID_HEAD", appid_bind),
            admin_bind: binds("HEAD", ""),
            runtime: Runtime::None,
            maxconn: MAXCONN,
            open_files: has_default_head.then(|| open_files(config)),
            own_app: self.environment.get("FRAMEWORK_NAME").cloned(),
            templates,
            template_origins,
            ..self.flags.clone()
        };
        (options, has_default_head)
    }

    /// The options as they would be if the operator had no templates.
    pub(super) fn built_in_options(&self, config: &Path) -> Options {
        let mut environment = self.environment.clone();
        environment.retain(|name, _| !name.starts_with(model::HAPROXY_PREFIX));

        Setup { environment, template_directories: Vec::new(), ..self.clone() }.options(config).0
    }

    /// The variables of the environment. As in Marathon-LB, an empty one counts as missing.
    fn variables(&self) -> BTreeMap<String, String> {
        let mut environment = self.environment.clone();
        environment.retain(|_, value| !value.is_empty());
        environment
    }

    /// The operator's templates. Other files are ignored, and the last line end may be missing.
    fn templates(&self) -> BTreeMap<String, String> {
        let directories = self.template_directories.iter();
        let files = directories.flat_map(|path| Directory::read(path).files).collect();
        let mut templates = templates::replacements(&self.variables(), &files);
        templates.retain(|name, _| templates::find(name).is_some());
        for text in templates.values_mut() {
            *text = templates::with_line_end(text);
        }
        templates
    }

    /// The sink's head, without what needs the agent or a recent HAProxy.
    fn head(&self, replacements: &BTreeMap<String, String>) -> String {
        let mut global = format!("global\n  maxconn {MAXCONN}\n");
        // HAProxy does not start if it cannot create the socket.
        if access(SOCKET_DIRECTORY, AccessFlags::W_OK).is_ok() {
            global += &format!("  stats socket {SOCKET_DIRECTORY}/socket expose-fd listeners\n");
        }
        if let Some(time) = &self.hard_stop_after {
            global += &format!("  hard-stop-after {time}\n");
        }
        let built_in = templates::find("HEAD").expect("it is in the table").text;
        let head =
            built_in.replacen("global\n", &global, 1).replacen("defaults all", "defaults", 1);
        let own = self.admin.map(|address| format!("  server rutter {address}\n"));
        format!(
            "{head}{}
listen stats
  bind 0.0.0.0:9090
  mode http
  stats enable
  monitor-uri /_haproxy_health_check
  http-request use-service prometheus-exporter if {{ path /metrics }}
{}",
            default_options(&Templates::new(replacements).0),
            own.unwrap_or_default()
        )
    }
}

/// The addresses that a template opens, which no app can have.
fn binds(template: &str) -> String {
    let lines = bind_lines(template);
    let addresses: Vec<&str> = lines.iter().map(|line| line.address()).collect();
    addresses.join(",")
}

/// The most open files that HAProxy can have: the limit of the one that runs, or of one that this user starts.
fn open_files(config: &Path) -> usize {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((u64::MAX, u64::MAX));
    // HAProxy raises the hard limit if its user may.
    let may_raise = || setrlimit(Resource::RLIMIT_NOFILE, soft, ENOUGH_FILES).is_ok();
    let limit = if hard < ENOUGH_FILES && may_raise() {
        ENOUGH_FILES
    } else {
        running::find(config).and_then(|running| running::open_files(running.pid)).unwrap_or(hard)
    };
    usize::try_from(limit).unwrap_or(usize::MAX)
}
