//! Starts rutter and its peers as child processes: private directories, free ports, killed when dropped.

use std::cell::RefCell;
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use tempfile::TempDir;
use testkit::process::Process;

use crate::http::Connection;
use crate::measure::CpuClock;
use crate::peers;

/// How long a server may take to become ready.
const READY_LIMIT: Duration = Duration::from_secs(30);

/// How long an instrumented server may take to end and to write its profile.
const EXIT_LIMIT: Duration = Duration::from_secs(300);

/// A measured server, with its directory.
pub struct Server {
    process: Process,
    directory: TempDir,
    /// Its HTTP or gRPC port (0 for a DNS server).
    pub http_port: u16,
    /// Its DNS port (0 for etcd).
    pub dns_port: u16,
}

impl Server {
    /// A durable rutter server, on the disk of the build directory.
    pub fn rutter() -> Result<Self> {
        Self::rutter_in(private_directory()?, &[])
    }

    /// The same with arguments that depend on its directory.
    pub fn rutter_with(arguments: impl Fn(&Path) -> Result<Vec<String>>) -> Result<Self> {
        let directory = private_directory()?;
        let arguments = arguments(directory.path())?;
        Self::rutter_in(directory, &arguments)
    }

    /// Kills the server and starts it again with the same data, and these arguments.
    pub fn again(mut self, arguments: &[String]) -> Result<Self> {
        self.end();
        let empty = private_directory()?;
        Self::rutter_in(std::mem::replace(&mut self.directory, empty), arguments)
    }

    fn rutter_in(directory: TempDir, arguments: &[String]) -> Result<Self> {
        let http_port = free_port()?;
        let dns_port = free_port()?;
        let mut command = program()?;
        command
            .args(["agent", "-server", "-bootstrap-expect=1", "-node=bench", "-server-port=0"])
            .arg(format!("-data-dir={}", directory.path().join("data").display()))
            .arg(format!("-http-port={http_port}"))
            .arg(format!("-dns-port={dns_port}"))
            .args(arguments);
        let process = start(&mut command, directory.path())?;
        let server = Self { process, directory, http_port, dns_port };
        server.wait(|server| has_leader(server.http_port))?;
        Ok(server)
    }

    /// Knot with one zone and these settings.
    pub fn knot(domain: &str, zone: &str, settings: &str) -> Result<Self> {
        let directory = private_directory()?;
        let dns_port = free_port()?;
        let zone_file = directory.path().join("zone");
        std::fs::write(&zone_file, zone).context("write the zone")?;
        let text = include_str!("../peers/knot.conf")
            .replace("{directory}", &directory.path().display().to_string())
            .replace("{domain}", domain)
            .replace("{settings}", settings)
            .replace("{port}", &dns_port.to_string());
        let configuration = directory.path().join("knot.conf");
        std::fs::write(&configuration, text).context("write knot.conf")?;
        let mut command = Command::new(found_in_sbin("knotd"));
        command.arg("-c").arg(&configuration);
        let process = start(&mut command, directory.path())?;
        Ok(Self { process, directory, http_port: 0, dns_port })
    }

    /// nginx with these files, given by path and content, this number of workers, and more directives for its server.
    pub fn nginx(files: &[(String, Vec<u8>)], workers: &str, directives: &str) -> Result<Self> {
        let directory = private_directory()?;
        let http_port = free_port()?;
        for (path, content) in files {
            let file = directory.path().join(format!("files{path}"));
            std::fs::create_dir_all(file.parent().context("a file has a parent directory")?)?;
            std::fs::write(&file, content).context("write an answer")?;
        }
        let text = include_str!("../peers/nginx.conf").replace("{port}", &http_port.to_string());
        let text = text.replace("{workers}", workers).replace("{directives}", directives);
        Self::nginx_with(directory, http_port, &text)
    }

    /// nginx on so many free ports, which it returns with them. Each response is the port of its request.
    pub fn backends(count: usize) -> Result<(Self, Vec<u16>)> {
        let ports = (0..count).map(|_| free_port()).collect::<Result<Vec<u16>>>()?;
        let listen = ports.iter().map(|port| format!("listen 127.0.0.1:{port} backlog=4096;"));
        let listen = listen.collect::<Vec<_>>().join("\n        ");
        let text = include_str!("../peers/backends.conf").replace("{listen}", &listen);
        let first = *ports.first().context("no port")?;
        Ok((Self::nginx_with(private_directory()?, first, &text)?, ports))
    }

    fn nginx_with(directory: TempDir, http_port: u16, text: &str) -> Result<Self> {
        let text = text
            .replace("{directory}", &directory.path().display().to_string())
            .replace("{user}", &own_name()?);
        let configuration = directory.path().join("nginx.conf");
        std::fs::write(&configuration, text).context("write nginx.conf")?;
        let mut command = Command::new(found_in_sbin("nginx"));
        command.arg("-p").arg(directory.path()).arg("-c").arg(&configuration);
        let process = start(&mut command, directory.path())?;
        let server = Self { process, directory, http_port, dns_port: 0 };
        server.wait(|server| Ok(Connection::open(server.http_port)?.get("/").is_ok()))?;
        Ok(server)
    }

    /// etcd with one member and its default durability, on the same disk.
    pub fn etcd(settings: peers::Etcd) -> Result<Self> {
        let directory = private_directory()?;
        let http_port = free_port()?;
        let peer_port = free_port()?;
        let client = format!("http://127.0.0.1:{http_port}");
        let peer = format!("http://127.0.0.1:{peer_port}");
        let mut command = Command::new(found_in_sbin("etcd"));
        command
            .envs(settings.iter().copied())
            .args(["--name=bench", "--logger=zap", "--log-level=error"])
            .arg(format!("--data-dir={}", directory.path().join("data").display()))
            .arg(format!("--listen-client-urls={client}"))
            .arg(format!("--advertise-client-urls={client}"))
            .arg(format!("--listen-peer-urls={peer}"))
            .arg(format!("--initial-advertise-peer-urls={peer}"))
            .arg(format!("--initial-cluster=bench={peer}"));
        let process = start(&mut command, directory.path())?;
        let server = Self { process, directory, http_port, dns_port: 0 };
        server.wait(|server| is_healthy(server.http_port))?;
        Ok(server)
    }

    /// A program with these ports and a directory of its own. Does not wait until it is ready.
    pub fn run(
        command: &mut Command,
        directory: TempDir,
        http_port: u16,
        dns_port: u16,
    ) -> Result<Self> {
        let process = start(command, directory.path())?;
        Ok(Self { process, directory, http_port, dns_port })
    }

    /// Starts the program again after [`end`](Self::end), with the same directory.
    pub fn run_again(&mut self, command: &mut Command) -> Result<()> {
        self.process = start(command, self.directory.path())?;
        Ok(())
    }

    /// Its directory, which is removed with it.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// What it has logged.
    pub fn log(&self) -> String {
        self.process.output()
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// The clock that shows its CPU time, with that of its workers.
    pub fn cpu_clock(&self) -> Result<CpuClock> {
        CpuClock::with_workers(&[self.pid()])
    }

    /// Kills it and its workers, and waits until they are gone.
    pub fn end(&mut self) {
        let path = format!("/proc/{0}/task/{0}/children", self.pid());
        let workers = std::fs::read_to_string(path).unwrap_or_default();
        // First the master, which would replace a worker.
        self.process.kill();
        // Workers notice only at the next request that their master was killed.
        if !workers.trim().is_empty() {
            drop(Command::new("kill").arg("-KILL").args(workers.split_whitespace()).status());
        }
    }

    /// Waits until `ready` returns true. A server that ends meanwhile is an error with its log.
    pub fn wait(&self, ready: impl Fn(&Self) -> Result<bool>) -> Result<()> {
        self.process.wait_until("a ready server", READY_LIMIT, || {
            ensure!(ready(self)?, "not yet");
            Ok(())
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An instrumented program writes its profile when it exits.
        if std::env::var_os("LLVM_PROFILE_FILE").is_some()
            && matches!(self.process.ended(), Ok(None))
            && self.process.signal(Signal::SIGTERM).is_ok()
        {
            drop(self.process.wait_end(EXIT_LIMIT));
        }
        self.end();
    }
}

thread_local! {
    /// The program that [`with_program`] has put in the place of the measured one.
    static OTHER_PROGRAM: RefCell<Option<PathBuf>> = const { RefCell::new(None) };
}

/// Runs the set-up of a benchmark so that each rutter it starts is this program.
pub fn with_program<T>(program: PathBuf, start: impl FnOnce() -> T) -> T {
    OTHER_PROGRAM.set(Some(program));
    let started = start();
    OTHER_PROGRAM.set(None);
    started
}

/// A command that runs the measured program.
pub fn program() -> Result<Command> {
    let mut command = match OTHER_PROGRAM.with_borrow(Clone::clone) {
        Some(other) => Command::new(other),
        None => Command::new(std::env::var_os("RUTTER_BIN").context("RUTTER_BIN names no binary")?),
    };

    // The peers run without secrets too.
    command.env("RUTTER_INSECURE", "1");
    Ok(command)
}

/// Repeats `probe` until it succeeds, for as long as an election may take.
pub fn until<T>(what: &str, probe: impl FnMut() -> Result<T>) -> Result<T> {
    testkit::wait::until_every(what, Duration::from_secs(60), Duration::from_millis(5), probe)
}

fn has_leader(port: u16) -> Result<bool> {
    let (status, body) = Connection::open(port)?.get("/v1/status/leader")?;
    Ok(status == 200 && body.len() > 2)
}

fn is_healthy(port: u16) -> Result<bool> {
    let (status, body) = Connection::open(port)?.get("/health")?;
    Ok(status == 200 && body.windows(4).any(|part| part == b"true"))
}

fn start(command: &mut Command, directory: &Path) -> Result<Process> {
    Process::log_to(command, &directory.join("log"))
}

/// A directory next to rutter's binary, so that all servers write to the same disk.
pub fn private_directory() -> Result<TempDir> {
    let here = std::env::current_exe().context("where are we?")?;
    let here = here.parent().context("the executable has a parent directory")?;
    tempfile::Builder::new().prefix("bench-").tempdir_in(here).context("make a directory")
}

/// A port that is free now for both TCP and UDP.
pub fn free_port() -> Result<u16> {
    // A port is free until its server has started, so the kernel may offer it again.
    static GIVEN: std::sync::Mutex<Vec<u16>> = std::sync::Mutex::new(Vec::new());
    let mut given = GIVEN.lock().expect("nothing panics while it holds this lock");
    for _ in 0..100 {
        let tcp = TcpListener::bind("127.0.0.1:0")?;
        let port = tcp.local_addr()?.port();
        if !given.contains(&port) && UdpSocket::bind(("127.0.0.1", port)).is_ok() {
            given.push(port);
            return Ok(port);
        }
    }
    bail!("no free port")
}

/// The name of this user, as whom nginx's workers must run to read the files.
fn own_name() -> Result<String> {
    let own = Command::new("id").arg("-un").output().context("run id")?;
    Ok(String::from_utf8(own.stdout)?.trim().to_owned())
}

/// Debian installs servers in directories that an ordinary user's `PATH` lacks.
pub fn found_in_sbin(name: &str) -> PathBuf {
    let there = Path::new("/usr/sbin").join(name);
    if there.is_file() { there } else { PathBuf::from(name) }
}
