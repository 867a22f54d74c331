//! `rutter marathon-lb`, which replaces `marathon_lb.py` and the entry point of its image.

use super::log::{self, Log};
use super::updates::{self, RESYNC, Updates};
use super::values::{self, OwnFlags};
use super::{Destination, Driver, Reload, Retries, Setup, Validation};
use super::{Invocation, container, ports};
use crate::{Dialect, Options};
use clap::{ArgAction, Parser, ValueEnum};
use client::failure::Outcome;
use client::flags::variable;
use client::output;
use mesos::AppsConfigured;
use sources::Account;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tracing_subscriber::filter::LevelFilter;

/// The certificate of port 443 unless a flag names others.
pub const CERTIFICATE: &str = "/etc/ssl/cert.pem";

/// Write HAProxy's configuration from Marathon and reload it, as Marathon-LB
#[derive(Parser)]
#[command(
    allow_negative_numbers = true,
    after_help = "Examples:\n  $ rutter marathon-lb --marathon http://localhost:8080 --group external --dry\n  \
                  $ rutter marathon-lb -m http://m1:8080 http://m2:8080 --group external --health-check --sse"
)]
pub struct Flags {
    /// Run as Marathon-LB's image does: with HAProxy, and with the image's variables
    #[arg(value_enum)]
    mode: Option<Mode>,
    /// Print the labels and templates too
    #[arg(long)]
    longhelp: bool,
    /// The servers of Marathon, which are tried in order
    #[arg(long, short, value_name = "URL", num_args = 1.., action = ArgAction::Set, default_value = "http://master.mesos:8080")]
    marathon: Vec<String>,
    /// The file that is written [default: /etc/haproxy/haproxy.cfg]
    #[arg(long, value_name = "FILE")]
    haproxy_config: Option<PathBuf>,
    /// Publish the apps of this group; required, may be repeated, '*' is all apps
    #[arg(long)]
    group: Vec<String>,
    /// The command that reloads HAProxy [default: that of upstart, systemd or init]
    #[arg(long, short)]
    command: Option<String>,
    /// How often the command is run until HAProxy has a new process; 0 for no waiting, -1 for ever
    #[arg(long, value_name = "N", default_value_t = 10)]
    max_reload_retries: i64,
    /// The time between these runs
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    reload_interval: u32,
    /// Publish only ports with a label such as HAPROXY_0_ENABLED=true
    #[arg(long)]
    strict_mode: bool,
    /// Keep running, and follow Marathon's events
    #[arg(long, short)]
    sse: bool,
    /// How many configurations are kept as /tmp/hap_cfg.N
    #[arg(long, value_name = "N", default_value_t = 5)]
    archive_versions: usize,
    /// Use only tasks with a successful health check
    #[arg(long, short = 'H')]
    health_check: bool,
    /// No effect: results of health checks are kept for all tasks
    #[arg(long = "lru-cache-capacity", value_name = "N", default_value_t = 1000)]
    _lru_cache_capacity: i64,
    /// Look hosts up in map files instead of rules
    #[arg(long)]
    haproxy_map: bool,
    /// Do not open ports 80 and 443
    #[arg(long)]
    dont_bind_http_https: bool,
    /// Give each host its own certificate and options on port 443
    #[arg(long)]
    group_https_by_vhost: bool,
    /// The certificates of port 443, separated by commas [default: /etc/ssl/cert.pem]
    #[arg(long, value_name = "FILES")]
    ssl_certs: Option<String>,
    /// Do not let HAProxy validate the configuration
    #[arg(long)]
    skip_validation: bool,
    /// If HAProxy rejects an app, change nothing instead of leaving it out
    #[arg(long)]
    skip_config_cleanup: bool,
    /// Print the configuration, unless the file has it already, and exit
    #[arg(long, short)]
    dry: bool,
    /// The first service port for apps whose tasks have their own addresses; 0 for none
    #[arg(long, value_name = "PORT", default_value_t = 10_050)]
    min_serv_port_ip_per_task: u16,
    /// The last of them
    #[arg(long, value_name = "PORT", default_value_t = 10_100)]
    max_serv_port_ip_per_task: u16,
    /// The longest wait before events are requested again
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    max_backoff: u32,
    /// The socket of the system's log; /dev/null for none [default: /dev/log]
    #[arg(long, value_name = "FILE")]
    syslog_socket: Option<PathBuf>,
    /// The format of log lines, as in Python
    #[arg(long, value_name = "FORMAT", default_value = "%(asctime)-15s %(name)s: %(message)s")]
    log_format: String,
    /// CRITICAL, ERROR, WARNING, INFO or DEBUG
    #[arg(long, value_name = "LEVEL", default_value = "DEBUG", value_parser = log::level)]
    log_level: LevelFilter,
    /// A file with USER:PASSWORD for Marathon
    #[arg(long, value_name = "FILE")]
    marathon_auth_credential_file: Option<PathBuf>,
    /// The credentials for Marathon
    #[arg(long, value_name = "USER:PASSWORD")]
    auth_credentials: Option<String>,
    /// A service account of DC/OS [default: $DCOS_SERVICE_ACCOUNT_CREDENTIAL]
    #[arg(long, value_name = "JSON")]
    dcos_auth_credentials: Option<String>,
    /// The authorities of Marathon's certificate; without them it is not checked
    #[arg(long, value_name = "FILE")]
    marathon_ca_cert: Option<PathBuf>,
    /// Leave the passwords and their hashes in the configuration that port 9090 shows to everyone
    #[arg(long)]
    show_passwords: bool,
    #[command(flatten)]
    own: OwnFlags,
}

/// The first argument of Marathon-LB's image.
#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Sse,
    Poll,
}

/// Runs the command.
pub fn run(invocation: Invocation) -> Outcome {
    let flags: Flags = invocation.parse()?;
    if flags.longhelp {
        output::print(&format!("{}\n\n{}", invocation.help::<Flags>(), crate::manual::reference()));
        return Ok(());
    }
    let reload = flags.check().and_then(|()| flags.reload());
    let reload = reload.map_err(|why| invocation.misuse::<Flags>(&why))?;
    let syslog = match (&flags.syslog_socket, flags.mode) {
        (Some(socket), _) => Some(socket.clone()),
        (None, Some(_)) => variable("SYSLOG_SOCKET").map(PathBuf::from),
        (None, None) => Some(flags.own.path("/dev/log")),
    };
    let format = flags.log_format.clone();
    Log { name: "marathon_lb", format, syslog, is_echoed: true }.start(flags.log_level);
    let runs_haproxy = reload == Reload::Own && !flags.dry;
    let mut has_begun = false;
    let outcome = updates::run(flags.execute(&invocation.driver, reload, &mut has_begun));
    if runs_haproxy && has_begun {
        invocation.driver.stop(&flags.config());
    }
    outcome
}

impl Flags {
    /// What is wrong with flags that depend on each other.
    fn check(&self) -> Result<(), String> {
        let first = self.min_serv_port_ip_per_task;
        let last = self.max_serv_port_ip_per_task;
        let why = if (first == 0) != (last == 0) {
            "--min-serv-port-ip-per-task and --max-serv-port-ip-per-task must both be 0, or neither"
        } else if first > last {
            "--min-serv-port-ip-per-task must not be higher than --max-serv-port-ip-per-task"
        } else if self.group.is_empty() {
            "argument --group is required: name at least one group, or '*' for all apps"
        } else {
            return self.marathon.iter().try_for_each(|server| values::server(server).map(drop));
        };
        Err(why.to_owned())
    }

    fn config(&self) -> PathBuf {
        let default =
            if self.mode.is_some() { container::CONFIG } else { "/etc/haproxy/haproxy.cfg" };
        let config = self.haproxy_config.clone().unwrap_or_else(|| self.own.path(default));
        std::path::absolute(&config).unwrap_or(config)
    }

    fn reload(&self) -> Result<Reload, String> {
        let retries = Retries {
            attempts: u64::try_from(self.max_reload_retries).unwrap_or(u64::MAX),
            interval: Duration::from_secs(self.reload_interval.max(1).into()),
            ..self.own.once()
        };
        let words = values::words(self.command.as_deref().unwrap_or_default())?;
        Ok(match (words.is_empty(), self.mode) {
            (false, _) => Reload::Command(words, retries),
            (true, Some(_)) => Reload::Own,
            (true, None) => Reload::of_system(&self.own.path("/"), retries).unwrap_or(Reload::None),
        })
    }

    /// The credentials: of the flags in Marathon-LB's order, else of the variables of its image.
    async fn account(&self) -> Result<Account, String> {
        let of_file = |path: &PathBuf| {
            let text = std::fs::File::open(path).and_then(algorithms::text::read);
            let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
            Ok::<_, String>(text.lines().next().unwrap_or_default().to_owned())
        };
        let of_file = self.marathon_auth_credential_file.as_ref().map(of_file).transpose()?;
        let basic = match of_file.or_else(|| self.auth_credentials.clone()) {
            None => container::credentials().await?,
            given => given,
        };
        let dcos = self.dcos_auth_credentials.clone();
        match basic.filter(|both| !both.is_empty()) {
            Some(both) if both.contains(':') => Ok(Account::Basic(both)),
            Some(_) => {
                Err("the credentials for Marathon must have the form USER:PASSWORD".to_owned())
            }
            None => Ok(dcos
                .or_else(|| variable("DCOS_SERVICE_ACCOUNT_CREDENTIAL"))
                .map_or(Account::None, Account::Dcos)),
        }
    }

    /// The setup. In the image's modes, this prepares the machine.
    fn setup(&self) -> Result<Setup, String> {
        let given = self.ssl_certs.iter().flat_map(|files| files.split(','));
        let mut ssl_certs: Vec<String> =
            given.filter(|file| !file.is_empty()).map(str::to_owned).collect();
        let mut template_directories = vec![PathBuf::from("templates")];
        let needs_default = ssl_certs.is_empty();
        if self.mode.is_some() {
            template_directories.extend(container::templates());
            let certificates = container::certificates(&self.own);
            ssl_certs.extend(certificates.iter().map(|(path, _)| path.display().to_string()));
            if !self.dry {
                let needs_own = needs_default && !self.dont_bind_http_https;
                container::prepare(&self.own, &self.config(), &certificates, needs_own)?;
            }
        }
        if ssl_certs.is_empty() {
            ssl_certs.push(self.own.path(CERTIFICATE).display().to_string());
        }
        let flags = Options {
            dialect: Dialect::MarathonLb,
            groups: self.group.clone(),
            health_check: self.health_check,
            strict: self.strict_mode,
            haproxy_map: self.haproxy_map,
            bind_http_https: !self.dont_bind_http_https,
            group_https_by_vhost: self.group_https_by_vhost,
            ssl_certs,
            ip_per_task_ports: (self.min_serv_port_ip_per_task, self.max_serv_port_ip_per_task),
            ..Options::default()
        };
        Ok(Setup {
            flags,
            environment: crate::environment(),
            template_directories,
            hard_stop_after: container::hard_stop_after()?,
            ..Setup::default()
        })
    }

    /// `has_begun` is set when the command keeps running, and HAProxy may have been started.
    async fn execute(
        &self,
        driver: &Arc<dyn Driver>,
        reload: Reload,
        has_begun: &mut bool,
    ) -> Result<(), String> {
        let account = self.account().await?;
        let marathon = values::client(&self.marathon, account, self.marathon_ca_cert.clone())?;
        let is_polling = self.mode == Some(Mode::Poll) && !self.sse;
        let period = if is_polling { container::poll_interval()? } else { RESYNC };
        let config = self.config();
        let mut setup = self.setup()?;
        let validation = match (self.skip_validation, self.skip_config_cleanup) {
            (true, _) => Validation::None,
            (false, true) => Validation::Whole,
            (false, false) => Validation::ByApp,
        };
        let archived = Some(self.archive_versions);
        let destination = Destination { config: config.clone(), validation, reload, archived };
        if self.dry || !self.sse && self.mode.is_none() {
            let router = driver.router(setup, destination);
            let mut updates = Updates::new(marathon, AppsConfigured::ByLabels, router);
            return if self.dry { updates.print().await } else { updates.update().await };
        }
        let port = ports::admin_port(&config).map_err(|error| format!("cannot listen: {error}"))?;
        setup.admin = port.local_addr().ok();
        let events = marathon.events();
        let router = driver.router(Setup { hands_over: true, ..setup }, destination);
        let mut updates = Updates::new(marathon, AppsConfigured::ByLabels, router);
        let shared = updates.shared.clone();
        ports::serve(
            port,
            ports::Admin {
                driver: Arc::clone(driver),
                config,
                shared: shared.clone(),
                shows_passwords: self.show_passwords,
            },
        )?;
        let following = async {
            if !is_polling {
                shared.follow(events, Duration::from_secs(self.max_backoff.max(1).into())).await;
            }
        };
        *has_begun = true;
        updates.keep(period, following).await
    }
}
