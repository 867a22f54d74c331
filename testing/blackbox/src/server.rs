//! Starts the binary in a private directory on free ports, and ends it by its process id.
//!
//! The binary prints `ports: http=… dns=… server=…` on stdout once it listens; the ports are read from that line.

use std::ffi::OsString;
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::TempDir;
pub use testkit::process::{Died, Process, is_running};

use crate::addresses::keep_from_dig;
use crate::binary::rutter;
use crate::cluster::eventually;
use crate::commands::Cli;
use crate::http::Http;
use crate::several_servers;
use crate::tools::{self, Dug};
use crate::trio::Company;
use crate::wait::SOON;

/// The longest time that a start may take: with a full log, on a busy machine.
pub(crate) const START: Duration = Duration::from_secs(60);

/// How to start a server.
#[derive(Debug, Clone)]
pub struct Launch {
    before: Vec<OsString>,
    program: PathBuf,
    args: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    dir: Arc<TempDir>,
    company: Option<Company>,
}

impl Launch {
    /// The binary with exactly these arguments and a private directory.
    pub fn bare(args: &[&str]) -> Launch {
        let dir = TempDir::with_prefix("rutter-").expect("the temporary directory can be written");
        let args = args.iter().map(OsString::from).collect();
        Launch {
            before: vec![],
            program: rutter().into(),
            args,
            env: vec![],
            dir: Arc::new(dir),
            company: None,
        }
    }

    /// An agent in memory, on free ports.
    pub fn dev() -> Launch {
        Launch::bare(&["agent", "-dev"]).on_free_ports()
    }

    /// A durable server with its own data directory.
    pub fn durable() -> Launch {
        let launch = Launch::bare(&[]);
        let data = launch.dir().join("data");
        launch.with_data(&data)
    }

    /// A client agent with its own data directory.
    pub fn client() -> Launch {
        let launch = Launch::bare(&["agent", "-data-dir"]);
        let data = launch.dir().join("data");
        launch.args(&[data]).on_free_ports()
    }

    /// A client agent with this node name that [joins](Self::retry_join) the cluster of `member`.
    pub fn client_of(member: &Server, name: &str) -> Launch {
        Launch::client().args(&["-node", name]).retry_join(member)
    }

    pub(crate) fn with_company(self, company: Company) -> Launch {
        Launch { company: Some(company), ..self }
    }

    /// A durable server with this data directory.
    pub fn durable_at(data: &Path) -> Launch {
        Launch::bare(&[]).with_data(data)
    }

    fn with_data(self, data: &Path) -> Launch {
        self.args(&["agent", "-server", "-bootstrap-expect=1", "-data-dir"])
            .args(&[data])
            .on_free_ports()
    }

    fn on_free_ports(self) -> Launch {
        self.args(&[
            "-node",
            "n1",
            "-bind",
            "127.0.0.1",
            "-http-port",
            "0",
            "-dns-port",
            "0",
            "-server-port",
            "0",
        ])
    }

    /// Adds arguments.
    pub fn args<S: AsRef<std::ffi::OsStr>>(mut self, args: &[S]) -> Launch {
        self.args.extend(args.iter().map(|a| a.as_ref().to_owned()));
        self
    }

    /// Adds `-retry-join` with the gossip address of a running server or client agent.
    pub fn retry_join(self, member: &Server) -> Launch {
        self.args(&["-retry-join", &member.gossip.to_string()])
    }

    /// Adds configuration with `-hcl`, after any that was added before.
    pub fn hcl(self, configuration: &str) -> Launch {
        self.args(&["-hcl", configuration])
    }

    /// Writes a configuration file and adds `-config-file`.
    pub fn config(self, config: &Value) -> Launch {
        let file = self.dir().join("config.json");
        std::fs::write(&file, config.to_string()).expect("the private directory can be written");
        self.args(&["-config-file"]).args(&[file])
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: &str, value: impl Into<OsString>) -> Launch {
        self.env.push((name.into(), value.into()));
        self
    }

    /// Arguments that precede the program, such as `nsenter … --`; they must end in an exec of it.
    pub fn under(mut self, words: &[String]) -> Launch {
        self.before = words.iter().map(OsString::from).collect();
        self
    }

    /// Another path of the program, such as a link named `consul`.
    pub fn program(mut self, path: &Path) -> Launch {
        self.program = path.to_owned();
        self
    }

    /// The private directory; it exists as long as this launch or its server.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Starts the process without waiting for anything.
    pub fn spawn(&self) -> Result<Process> {
        let words: Vec<&OsString> = self.before.iter().collect();
        let program = self.program.clone().into_os_string();
        let mut words = words.into_iter().chain([&program]).chain(&self.args);
        let mut command = Command::new(words.next().expect("the program is among the words"));
        // Most tests set their clusters up by hand, without secrets, in networks of their own.
        command.env("RUTTER_INSECURE", "1");
        command.args(words).envs(self.env.iter().map(|(n, v)| (n, v))).current_dir(self.dir());

        let mut process = Process::capture(&mut command)?;
        process.keep(self.dir.clone());
        process.keep(self.company.clone());

        several_servers::note_launch(&self.args, process.pid());
        Ok(process)
    }

    /// Runs the program until it ends, which must be soon. Returns its status and all output.
    pub fn run(&self) -> Result<(ExitStatus, String)> {
        let mut process = self.spawn()?;
        let status = process.wait_end(SOON)?;
        Ok((status, process.output()))
    }

    /// Starts a server and waits until it responds.
    pub fn start(&self) -> Result<Server> {
        let server = self.listen()?;
        self.company.iter().try_for_each(|company| company.join(&server))?;
        server.ready()
    }

    /// Starts a server or client agent and waits until `probe` succeeds. An error names `what` and includes the output
    /// of the process.
    ///
    /// [`start`](Self::start) reads the catalog without a token, so it cannot be used where ACLs deny that.
    pub fn start_until<T>(
        &self,
        what: &str,
        mut probe: impl FnMut(&Server) -> Result<T>,
    ) -> Result<Server> {
        let server = self.listen()?;
        eventually(what, || probe(&server)).with_context(|| server.process.output())?;
        Ok(server)
    }

    /// Starts a server or client agent and waits until it knows a leader. This needs no token.
    pub fn start_until_leader(&self) -> Result<Server> {
        self.start_until("a leader", |server| {
            let leader = server.client().get_json("/v1/status/leader")?;
            ensure!(leader != "", "it knows no leader");
            Ok(())
        })
    }

    /// Starts a server and waits until it has printed its ports.
    pub fn listen(&self) -> Result<Server> {
        let process = self.spawn()?;
        let ports = process
            .wait_until("the line with its ports", START, || Listening::read(&process.output()))?;

        let Listening { http, dns, server, gossip } = ports;
        Ok(Server { http, dns, server, gossip, process, _dns_port: keep_from_dig(dns) })
    }
}

/// The addresses at which a process listens, as it printed them.
#[derive(Debug, Clone, Copy)]
pub struct Listening {
    /// For HTTP.
    pub http: SocketAddr,
    /// For DNS.
    pub dns: SocketAddr,
    /// For other servers; unspecified on a client agent.
    pub server: SocketAddr,
    /// For gossip.
    pub gossip: SocketAddr,
}

impl Listening {
    /// Finds the line with the ports in the output of a process.
    pub fn read(output: &str) -> Result<Listening> {
        let line = ports(output)?;
        Ok(Listening {
            http: address(line, "http=")?,
            dns: address(line, "dns=")?,
            server: match line.contains("server=off") {
                true => SocketAddr::from(([0; 4], 0)),
                false => address(line, "server=")?,
            },
            gossip: address(line, "gossip=")?,
        })
    }
}

fn ports(output: &str) -> Result<&str> {
    output
        .lines()
        .find(|line| line.trim_start().starts_with("ports:"))
        .context("no line with ports")
}

fn address(line: &str, name: &str) -> Result<SocketAddr> {
    let word = line.split_whitespace().find_map(|w| w.strip_prefix(name));
    let word = word.with_context(|| format!("no {name} in {line:?}"))?;
    word.trim_end_matches(',').parse().with_context(|| format!("{name}{word}"))
}

/// A server that listens.
#[derive(Debug)]
pub struct Server {
    /// Its HTTP address.
    pub http: SocketAddr,
    /// Its DNS address.
    pub dns: SocketAddr,
    /// Its address for other servers.
    pub server: SocketAddr,
    /// Its address for gossip.
    pub gossip: SocketAddr,
    /// The process.
    pub process: Process,
    _dns_port: Option<UdpSocket>,
}

impl Server {
    /// A client with a connection of its own.
    pub fn client(&self) -> Http {
        Http::new(self.http)
    }

    /// The command line, connected to it.
    pub fn cli(&self) -> Cli {
        Cli::of(self.http)
    }

    /// Queries it with `dig`.
    pub fn dig(&self, words: &str) -> Result<Dug> {
        tools::dig(self.dns, words)
    }

    /// Queries it with `curl` and returns the body; the status must be 200.
    pub fn curl(&self, path: &str, args: &[&str]) -> Result<String> {
        let (body, status) = tools::curl(self.http, path, args)?;
        ensure!(status == 200, "curl {args:?} {path}: {status} {body}");
        Ok(body)
    }

    /// The address that its line of ports has for this name, such as `https`.
    pub fn address_of(&self, name: &str) -> Result<SocketAddr> {
        address(ports(&self.process.output())?, &format!("{name}="))
    }

    /// The value of a metric, whose name includes its labels.
    pub fn metric(&self, name: &str) -> Result<u64> {
        let text = self.client().get("/metrics")?.expect_status(200)?.text();
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(value.with_context(|| format!("no {name} in\n{text}"))?.parse()?)
    }

    /// Requires a response to a request on a new connection.
    pub fn still_responds(&self) -> Result<()> {
        self.client().timeout(SOON).get("/v1/status/leader")?.expect_status(200).map(drop)
    }

    /// Waits until it leads and shows itself as alive. Other checks of its node may be critical.
    pub fn ready(self) -> Result<Server> {
        self.process.wait_until("a server that answers", START, || {
            let rows = Http::new(self.http).get_json("/v1/health/service/consul")?;
            let checks =
                rows.as_array().into_iter().flatten().filter_map(|row| row["Checks"].as_array());
            let is_alive =
                |check: &Value| check["CheckID"] == "serfHealth" && check["Status"] == "passing";
            ensure!(checks.flatten().any(is_alive), "no living server: {rows}");
            Ok(())
        })?;
        Ok(self)
    }

    /// Kills it with SIGKILL and waits until it is gone.
    pub fn kill(mut self) -> Result<()> {
        self.process.kill();
        self.process.wait_end(SOON).map(drop)
    }

    /// Ends it with TERM; it must go at once, with status 0.
    pub fn stop(mut self) -> Result<()> {
        self.process.signal(Signal::SIGTERM)?;
        let status = self.process.wait_end(SOON)?;
        if !status.success() {
            bail!("{status}; its output:\n{}", self.process.output());
        }
        Ok(())
    }
}
