//! The options and heads with which the renderer writes the files of Marathon-LB and servicerouter.

use super::handover::{self, Channel};
use crate::configuration::Configuration;
use crate::process::bind_lines::bind_lines;
use crate::process::running;
use crate::render::head::default_options;
use crate::settings::{Options, Runtime};
use marathon_lb::Dialect;
use marathon_lb::commands::Setup;
use marathon_lb::commands::bridge::proxies;
use marathon_lb::templates::{self, Directory, Templates, quote};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{AccessFlags, access};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// Marathon-LB's limit of connections.
const MAXCONN: usize = 50_000;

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

/// The options for this file, with the templates as they are now, and whether the head is Marathon-LB's default.
pub fn options(setup: &Setup, config: &Path) -> (Options, bool) {
    let mut templates = own_templates(setup);
    let template_origins =
        templates::origins(&templates, &variables(setup), &setup.template_directories);

    let is_servicerouter = setup.flags.dialect == Dialect::Servicerouter;
    let has_default_head = !is_servicerouter && !templates.contains_key("HEAD");
    let (head, appid_bind) = match is_servicerouter {
        true => (proxies::head("5s", "50s"), "*:81"),
        false => (head(setup, &templates), "*:9091"),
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
    let binds =
        |name, default: &str| templates.get(name).map_or(default.to_owned(), |text| binds(text));
    let https = match setup.flags.group_https_by_vhost {
        true => "HTTPS_GROUPED_FRONTEND_HEAD",
        false => "HTTPS_FRONTEND_HEAD",
    };
    let router = marathon_lb::Options {
        checks: true,
        always_reloads: true,
        http_bind: binds("HTTP_FRONTEND_HEAD", "*:80"),
        https_bind: binds(https, "*:443"),
        appid_bind: binds("HTTP_FRONTEND_APPID_HEAD", appid_bind),
        admin_bind: binds("HEAD", ""),
        own_app: setup.environment.get("FRAMEWORK_NAME").cloned(),
        templates,
        template_origins,
        ..setup.flags.clone()
    };
    let options = Options {
        router,
        directory: config.parent().map(Path::to_owned).unwrap_or_default(),
        runtime: Runtime::None,
        maxconn: MAXCONN,
        open_files: has_default_head.then(|| open_files(config)),
        ..Options::default()
    };
    (options, has_default_head)
}

/// The options as they would be if the operator had no templates.
pub fn built_in_options(setup: &Setup, config: &Path) -> Options {
    let mut environment = setup.environment.clone();
    environment.retain(|name, _| !name.starts_with(model::HAPROXY_PREFIX));

    options(&Setup { environment, template_directories: Vec::new(), ..setup.clone() }, config).0
}

/// The variables of the environment. As in Marathon-LB, an empty one counts as missing.
fn variables(setup: &Setup) -> BTreeMap<String, String> {
    let mut environment = setup.environment.clone();
    environment.retain(|_, value| !value.is_empty());
    environment
}

/// The operator's templates. Other files are ignored, and the last line end may be missing.
fn own_templates(setup: &Setup) -> BTreeMap<String, String> {
    let directories = setup.template_directories.iter();
    let files = directories.flat_map(|path| Directory::read(path).files).collect();
    let mut templates = templates::replacements(&variables(setup), &files);
    templates.retain(|name, _| templates::find(name).is_some());
    for text in templates.values_mut() {
        *text = templates::with_line_end(text);
    }
    templates
}

/// The sink's head, without what needs the agent or a recent HAProxy.
fn head(setup: &Setup, replacements: &BTreeMap<String, String>) -> String {
    let mut global = format!("global\n  maxconn {MAXCONN}\n");
    // HAProxy does not start if it cannot create the socket.
    if access(SOCKET_DIRECTORY, AccessFlags::W_OK).is_ok() {
        global += &format!("  stats socket {SOCKET_DIRECTORY}/socket expose-fd listeners\n");
    }
    if let Some(time) = &setup.hard_stop_after {
        global += &format!("  hard-stop-after {time}\n");
    }
    let built_in = templates::find("HEAD").expect("it is in the table").text;
    let head = built_in.replacen("global\n", &global, 1).replacen("defaults all", "defaults", 1);
    let own = setup.admin.map(|address| format!("  server rutter {address}\n"));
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

/// Fits the default head to the limit of open files, and adds what its worker needs to lose no request when it is replaced.
pub fn adapt_head(configuration: &mut Configuration, channel: Option<&Channel>) {
    let maxconn = format!("maxconn {}", configuration.maxconn);
    let head = &mut Arc::make_mut(&mut configuration.sections[0]).text;
    *head = head.replacen(&format!("maxconn {MAXCONN}"), &maxconn, 1);

    if let Some(Channel::Socket(path)) = channel {
        let path = quote::join([&*path.to_string_lossy()]);
        let global =
            format!("global\n  stats socket {path} mode 600 level admin expose-fd listeners\n");
        *head = head.replacen("global\n", &global, 1);
    }

    if channel.is_some() {
        for section in configuration.sections.iter_mut().filter(|it| it.text.contains("frontend "))
        {
            Arc::make_mut(section).text = handover::with_graceful_frontends(&section.text);
        }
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
