//! `rutter servicerouter`, which replaces Marathon's `servicerouter.py`.

use super::log::Log;
use super::updates::{self, RESYNC, Updates};
use super::values::{self, OwnFlags};
use super::{Destination, Driver, Reload, Router, Setup, Validation};
use super::{Invocation, ports};
use crate::{Dialect, Options};
use clap::Parser;
use client::failure::Outcome;
use client::output;
use mesos::AppsConfigured;
use sources::Account;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use tracing::{info, warn};
use tracing_subscriber::filter::LevelFilter;
use url::{Host, Url};

/// The port for events if the URL has none.
const DEFAULT_PORT: u16 = 8000;

const MANUAL: &str = "\
Apps are configured by their environment variables; <n> is the index of a service port, from 0:
  HAPROXY_GROUP                  the groups of routers that publish the app, separated by commas
  HAPROXY_<n>_VHOST              the host whose requests on ports 80 and 443 go to the app
  HAPROXY_<n>_STICKY             true: a cookie keeps a client on its task
  HAPROXY_<n>_REDIRECT_TO_HTTPS  true: HTTP is redirected to HTTPS
  HAPROXY_<n>_SSL_CERT           the certificate with which the port serves TLS
  HAPROXY_<n>_BIND_ADDR          the address at which the port is opened
  HAPROXY_<n>_PORT               the port that is opened instead of the service port
  HAPROXY_<n>_MODE               tcp, which is the default without a host, or http

Files such as templates/HAPROXY_HEAD replace the built-in templates. --longhelp lists all variables and templates.

Examples:
  $ rutter servicerouter --marathon http://localhost:8080 --haproxy-config /etc/haproxy/haproxy.cfg
  $ rutter servicerouter -m http://m1:8080 http://m2:8080 --listening http://lb1:8000";

/// Write HAProxy's configuration from Marathon and reload it, as servicerouter.py
#[derive(Parser)]
#[command(after_help = MANUAL)]
pub struct Flags {
    /// Print all variables and templates too
    #[arg(long)]
    longhelp: bool,
    /// The servers of Marathon, which are tried in order; required
    #[arg(long, short, value_name = "URL", num_args = 1..)]
    marathon: Vec<String>,
    /// Keep running, and have Marathon post its events to this URL of this machine
    #[arg(long, short, value_name = "URL")]
    listening: Option<String>,
    /// The socket of the system's log; /dev/null for none [default: /dev/log]
    #[arg(long, value_name = "FILE")]
    syslog_socket: Option<PathBuf>,
    /// The format of log lines, as in Python
    #[arg(long, value_name = "FORMAT", default_value = "%(name)s: %(message)s")]
    log_format: String,
    /// The file that is written [default: /etc/haproxy/haproxy.cfg]
    #[arg(long, value_name = "FILE")]
    haproxy_config: Option<PathBuf>,
    /// Publish the apps of this group; may be repeated, '*' is all apps [default: apps without a group]
    #[arg(long)]
    group: Vec<String>,
    #[command(flatten)]
    own: OwnFlags,
    /// The command that reloads HAProxy [default: that of upstart, systemd or init]
    #[arg(long, short)]
    command: Option<String>,
    /// Do not let HAProxy validate the configuration
    #[arg(long)]
    skip_validation: bool,
    /// Print the configuration, unless the file has it already, and exit
    #[arg(long, short)]
    dry: bool,
}

/// Runs the command.
pub fn run(invocation: Invocation) -> Outcome {
    let flags: Flags = invocation.parse()?;
    if flags.longhelp {
        output::print(&format!("{}\n\n{}", invocation.help::<Flags>(), crate::manual::reference()));
        return Ok(());
    }
    let misuse = |why: String| invocation.misuse::<Flags>(&why);
    if flags.marathon.is_empty() {
        return Err(misuse("argument --marathon/-m is required".to_owned()));
    }
    let marathon = values::client(&flags.marathon, Account::None, None).map_err(misuse)?;
    let router = flags.router(&*invocation.driver).map_err(misuse)?;
    let callback = flags.listening.as_deref().map(|url| Ok((url, address(url)?)));
    let callback = callback.transpose().map_err(misuse)?;
    let syslog = Some(flags.syslog_socket.clone().unwrap_or_else(|| flags.own.path("/dev/log")));
    let format = flags.log_format.clone();
    Log { name: "servicerouter", format, syslog, is_echoed: true }.start(LevelFilter::DEBUG);
    let mut updates = Updates::new(marathon, AppsConfigured::ByEnvironment, router);
    updates::run(async {
        match callback {
            _ if flags.dry => updates.print().await,
            Some((url, address)) => listen(updates, url, address).await,
            None => updates.update().await,
        }
    })
}

impl Flags {
    fn router(&self, driver: &dyn Driver) -> Result<Box<dyn Router>, String> {
        let words = values::words(self.command.as_deref().unwrap_or_default())?;
        let reload = match words.is_empty() {
            true => {
                Reload::of_system(&self.own.path("/"), self.own.once()).unwrap_or(Reload::IfRunning)
            }
            false => Reload::Command(words, self.own.once()),
        };
        // servicerouter.py does not need HAProxy's program.
        let can_validate = !self.skip_validation && os::child::find_program("haproxy").is_some();
        let validation = if can_validate { Validation::ByApp } else { Validation::None };
        let default = || self.own.path("/etc/haproxy/haproxy.cfg");
        let config = self.haproxy_config.clone().unwrap_or_else(default);
        let flags = Options {
            dialect: Dialect::Servicerouter,
            groups: self.group.clone(),
            bind_http_https: true,
            ssl_certs: vec![self.own.path("/etc/ssl/mesosphere.com.pem").display().to_string()],
            ..Options::default()
        };
        let template_directories = vec!["templates".into()];
        let setup = Setup { flags, template_directories, ..Setup::default() };
        Ok(driver.router(setup, Destination { config, validation, reload, archived: None }))
    }
}

/// Where the events for a URL are received: at all addresses, unless the URL is one of loopback.
fn address(text: &str) -> Result<SocketAddr, String> {
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "http");
    let url = url.ok_or_else(|| format!("--listening: {text:?} is no URL like http://lb1:8000"))?;
    let ip: IpAddr = match url.host() {
        Some(Host::Ipv4(ip)) if ip.is_loopback() => ip.into(),
        Some(Host::Ipv6(ip)) => if ip.is_loopback() { ip } else { Ipv6Addr::UNSPECIFIED }.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    };
    // The parser drops the default port of HTTP.
    let has_80 = text.trim_end_matches('/').ends_with(":80") || text.contains(":80/");
    Ok(SocketAddr::new(ip, url.port().unwrap_or(if has_80 { 80 } else { DEFAULT_PORT })))
}

/// Updates HAProxy after each event that Marathon posts. If it refuses to, its stream of events is followed.
async fn listen(mut updates: Updates, url: &str, address: SocketAddr) -> Result<(), String> {
    let port = TcpListener::bind(address);
    let port = port.map_err(|error| format!("cannot listen at {address}: {error}"))?;
    let shared = updates.shared.clone();
    let events = updates.marathon.events();
    ports::serve(port, ports::Callback(shared.clone()))?;
    let subscribed = updates.marathon.subscribe(url, true).await;
    match &subscribed {
        Ok(()) => info!(%address, "receiving events"),
        Err(error) => warn!(%error, "no subscription; Marathon's stream of events is used instead"),
    }
    let following = async {
        if subscribed.is_err() {
            shared.follow(events, RESYNC).await;
        }
    };
    updates.keep(RESYNC, following).await?;
    if subscribed.is_err() {
        return Ok(());
    }
    let ended = updates.marathon.subscribe(url, false).await;
    ended.map_err(|why| format!("Marathon still has the subscription of {url}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_received_at_the_port_of_the_url() {
        let check = |url, expected| assert_eq!(address(url).unwrap().to_string(), expected);
        check("http://lb1:8080", "0.0.0.0:8080");
        check("http://lb1", "0.0.0.0:8000");
        check("http://lb1:80/events", "0.0.0.0:80");
        check("http://127.0.0.2:81/", "127.0.0.2:81");
        check("http://[2001:db8::1]:81", "[::]:81");
        assert!(address("lb1:8080").is_err());
    }
}
