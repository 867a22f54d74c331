//! `rutter haproxy-marathon-bridge`, which replaces Marathon's script of that name and installs itself as it does.

mod corrections;
pub mod proxies;

use super::container::create_directory_of;
use super::log::Log;
use super::values::{self, OwnFlags};
use super::{Destination, Driver, Invocation, Reload, Validation, replace_file, updates};
use clap::Parser;
use client::failure::Outcome;
use client::output;
use mesos::AppsConfigured;
use os::child::find_program;
use sources::Account;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use tracing::{info, warn};
use tracing_subscriber::filter::LevelFilter;

/// The name of the command, and of its files.
pub(super) const NAME: &str = "haproxy-marathon-bridge";

const MARATHONS: &str = "/etc/haproxy-marathon-bridge/marathons";
const PROGRAM: &str = "/usr/local/bin/haproxy-marathon-bridge";
const CRON_JOB: &str = "/etc/cron.d/haproxy-marathon-bridge";
const CONFIG: &str = "/etc/haproxy/haproxy.cfg";

/// How long reading the apps may take. Cron starts the next run after a minute.
const APPS_LIMIT: Duration = Duration::from_secs(20);

const MANUAL: &str = "\
Without a function, the configuration is printed. The functions are:
  refresh_system_haproxy  write /etc/haproxy/haproxy.cfg and reload HAProxy if anything has changed
  install_cronjob         as root: install this program as /usr/local/bin/haproxy-marathon-bridge, the servers in
                          /etc/haproxy-marathon-bridge/marathons, one on each line, and /etc/cron.d/haproxy-marathon-bridge,
                          which refreshes HAProxy every minute
  install_haproxy_system  the same, and install HAProxy
  logged FUNCTION         run a function with its messages in the system's log
  header, apps, cronjob   print the first part of the configuration, the rest, or the cron job

Examples:
  $ rutter haproxy-marathon-bridge localhost:8080 > haproxy.cfg
  $ rutter haproxy-marathon-bridge install_haproxy_system m1:8080 m2:8080";

/// Print a TCP proxy for each service port of Marathon, as haproxy-marathon-bridge
#[derive(Parser)]
#[command(after_help = MANUAL)]
pub(super) struct Flags {
    /// A function, if any; then the servers of Marathon, which are tried in order
    #[arg(value_name = "HOST:PORT")]
    words: Vec<String>,
    #[command(flatten)]
    own: OwnFlags,
}

/// Runs the command.
pub(super) fn run(invocation: Invocation) -> Outcome {
    let Flags { words, own } = invocation.parse()?;
    let is_logged = words.first().is_some_and(|first| first == "logged");
    let words = &words[usize::from(is_logged)..];
    let Some((function, servers)) = words.split_first() else {
        output::print(&invocation.help::<Flags>());
        return Err("".into());
    };
    let (format, syslog) = match is_logged {
        true => ("%(name)s[%(process)d]: %(message)s", Some(own.path("/dev/log"))),
        false => ("%(message)s", None),
    };
    Log { name: NAME, format: format.to_owned(), syslog, is_echoed: false }
        .start(LevelFilter::INFO);
    let print = |text: String| output::print_bytes(text.trim_end_matches('\n').as_bytes());
    updates::run(async {
        match function.as_str() {
            "refresh_system_haproxy" => refresh(&own, servers, &*invocation.driver).await?,
            "install_haproxy_system" => install(&own, servers, true)?,
            "install_cronjob" => install(&own, servers, false)?,
            "cronjob" => print(cron_job(&own)?),
            "header" => print(proxies::header()),
            "apps" => print(sections(servers).await?),
            "config" | "main" => print(proxies::header() + &sections(servers).await?),
            _ => print(proxies::header() + &sections(words).await?),
        }
        Ok(())
    })
}

/// The sections for all apps, from the first server that answers.
async fn sections(servers: &[String]) -> Result<String, String> {
    if servers.is_empty() {
        return Err("name at least one server of Marathon, such as localhost:8080".to_owned());
    }

    let mut marathon = values::client(servers, Account::None, None)?;
    let read = marathon.tasks(|text| proxies::sections(text).map(|_| text.to_owned())).await;
    let mut tasks = read.map_err(|why| format!("Marathon cannot be read: {why}"))?;

    // The original script needs only /v2/tasks, so a proxy may allow nothing else.
    match tokio::time::timeout(APPS_LIMIT, marathon.apps(AppsConfigured::ByLabels)).await {
        Ok(Ok((apps, _))) => tasks = corrections::corrected(&tasks, &apps),
        Ok(Err(error)) => {
            warn!(%error, "the apps cannot be read, so ports are matched by position")
        }
        Err(_) => warn!("reading the apps timed out, so ports are matched by position"),
    }

    let (text, diagnostics) = proxies::sections(&tasks)?;
    let (text, unresolved) = proxies::with_unresolved(&text).await;
    diagnostics.iter().chain(&unresolved).for_each(|it| warn!("{}: {}", it.cause, it.detail));
    Ok(text)
}

async fn refresh(own: &OwnFlags, servers: &[String], driver: &dyn Driver) -> Result<(), String> {
    let sections = sections(servers).await.map_err(|why| format!("{why}; nothing has changed"))?;
    let text = proxies::header() + &sections;
    let config = own.path(CONFIG);
    create_directory_of(&config)?;
    let reload = Reload::of_system(&own.path("/"), own.once()).unwrap_or(Reload::IfRunning);
    let validation = find_program("haproxy").map_or(Validation::None, |_| Validation::ByApp);
    if !std::fs::read(&config).is_ok_and(|present| present == text.as_bytes()) {
        // The script's words, which operators search their logs for.
        info!("Found changes. Sending reload request to HAProxy...");
    }
    let destination = Destination { config: config.clone(), validation, reload, archived: None };
    let installed = driver.install(&sections, destination);
    let (outcome, diagnostics) = installed.map_err(|error| error.to_string())?;
    diagnostics.iter().for_each(|it| warn!("{}: {}", it.cause, it.detail));
    if outcome == super::Outcome::Written {
        warn!("{} is written, but there is no HAProxy to reload", config.display());
    }
    Ok(())
}

fn install(own: &OwnFlags, servers: &[String], with_haproxy: bool) -> Result<(), String> {
    if own.root.is_none() && !nix::unistd::geteuid().is_root() {
        return Err(format!(
            "only root can install {PROGRAM} and {CRON_JOB}; use sudo, or --root DIR; nothing has changed"
        ));
    }
    servers.iter().try_for_each(|server| values::server(server).map(drop))?;
    let job = cron_job(own)?;
    if with_haproxy && own.root.is_none() {
        install_haproxy()?;
    }
    let write = |path: &str, content: &[u8], mode| {
        create_directory_of(&own.path(path))?;
        replace_file(&own.path(path), content, mode)
    };
    if !servers.is_empty() || !own.path(MARATHONS).exists() {
        let lines: String = servers.iter().map(|server| format!("{server}\n")).collect();
        let has_password = servers.iter().any(|server| server.contains('@'));
        write(MARATHONS, lines.as_bytes(), has_password.then_some(0o600))?;
    }
    // A link is one to this program, which its package updates.
    let is_installed = own.path(PROGRAM).canonicalize().ok() == std::env::current_exe().ok();
    if !is_installed {
        let ourselves = std::fs::read(os::child::OURSELVES);
        let ourselves =
            ourselves.map_err(|error| format!("this program cannot be read: {error}"))?;
        if own.path(PROGRAM).is_symlink() {
            // Otherwise the file that it leads to would be replaced.
            std::fs::remove_file(own.path(PROGRAM))
                .map_err(|error| format!("{PROGRAM}: {error}"))?;
        }
        write(PROGRAM, &ourselves, Some(0o755))?;
    }
    // The script replaces a present file too, which closes all ports if HAProxy restarts within the minute.
    if !own.path(CONFIG).exists() {
        write(CONFIG, proxies::header().as_bytes(), None)?;
    }
    // cron ignores a file that others can write.
    write(CRON_JOB, job.as_bytes(), Some(0o644))?;
    info!("{} refreshes HAProxy every minute", own.path(CRON_JOB).display());
    Ok(())
}

/// The line for cron. Below another root it has the paths there, so that it can be run as it is.
fn cron_job(own: &OwnFlags) -> Result<String, String> {
    let program = word(&own.path(PROGRAM))?;
    let marathons = word(&own.path(MARATHONS))?;
    let root = own.root.as_ref().map(|_| word(&own.path("/"))).transpose()?;
    let root = root.map(|root| format!(" --root {root}")).unwrap_or_default();
    Ok(format!("* * * * * root {program} logged refresh_system_haproxy $(cat {marathons}){root}\n"))
}

/// A path as one word of a cron job's shell.
fn word(path: &Path) -> Result<String, String> {
    let text = path.to_str().filter(|text| !text.contains(['%', '\n', '\'']));
    let text = text.ok_or("--root: the path of a cron job cannot have %, ' or a line end")?;
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte));
    Ok(if is_plain { text.to_owned() } else { format!("'{text}'") })
}

/// Installs HAProxy with the system's package manager unless it is there, and enables its service.
fn install_haproxy() -> Result<(), String> {
    if find_program("haproxy").is_none() {
        let manager = ["apt-get", "dnf", "yum"].into_iter().find_map(find_program);
        let manager = manager.ok_or("there is no apt-get, dnf or yum; install HAProxy first")?;
        execute(&manager, &["install", "-y", "haproxy"])?;
        if let Some(chkconfig) = find_program("chkconfig") {
            execute(&chkconfig, &["haproxy", "on"])?;
        }
    }
    // Old packages of Debian install the service disabled.
    let defaults = Path::new("/etc/default/haproxy");
    let text = format!("\n{}", std::fs::read_to_string(defaults).unwrap_or_default());
    let enabled = text.replace("\nENABLED=0", "\nENABLED=1");
    if enabled == text { Ok(()) } else { replace_file(defaults, &enabled.as_bytes()[1..], None) }
}

fn execute(program: &Path, arguments: &[&str]) -> Result<(), String> {
    let mut command = Command::new(program);
    command.args(arguments).env("DEBIAN_FRONTEND", "noninteractive").stdin(Stdio::null());
    let shown = format!("`{} {}`", program.display(), arguments.join(" "));
    match command.status().map_err(|error| format!("{shown}: {error}"))? {
        status if status.success() => Ok(()),
        status => Err(format!("{shown} failed with {status}; the cron job is not installed")),
    }
}
