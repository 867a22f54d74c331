//! `rutter dev -servers=3`: a cluster in one terminal, to see what happens when a server dies.
//!
//! Each server is a process with a loopback address of its own and the usual ports. All of them, and their data, are
//! gone when this process ends.

use super::DevFlags;
use crate::output::eprint;
use crate::setup::client_at;
use algorithms::sync::lock;
use anyhow::{Context, anyhow, bail, ensure};
use client::Query;
use client::signals;
use os::child::{Guarded, Message, OURSELVES};
use serde_json::{Value, json};
use server::banner::say;
use server::sample;
use std::fs::{self, DirBuilder};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The most servers.
pub const MOST: i64 = 7;

/// How long the servers may take to start and to elect a leader.
const START_LIMIT: Duration = Duration::from_secs(60);

/// The pause between two looks at a server that is not ready.
const PAUSE: Duration = Duration::from_millis(50);

/// The most lines that are kept of the servers' output until the cluster is ready.
const KEPT_LINES: usize = 100;

/// A shorter timing than the default, so that a dead server is soon reported as failed.
const TIMING: &str = r#"gossip_lan { gossip_interval = "100ms" probe_interval = "300ms" probe_timeout = "100ms" }
performance { raft_multiplier = 1 }"#;

/// Runs the servers until a signal arrives or all of them have ended.
pub fn run(flags: DevFlags) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut signals = signals::Stop::listen()?;
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let directory = Directory::new()?;
        let ended = tokio::select! {
            ended = run_cluster(&flags, &directory.0, &stop, &tasks) => ended,
            _ = signals.next() => Ok(()),
        };
        stop.cancel();
        tasks.close();
        tasks.wait().await;
        ended
    })
}

/// A temporary directory, which is removed when this value is dropped.
struct Directory(PathBuf);

impl Directory {
    fn new() -> anyhow::Result<Directory> {
        let path = std::env::temp_dir().join(format!("rutter-dev-{}", uuid::Uuid::new_v4()));
        let made = DirBuilder::new().mode(0o700).create(&path);
        made.with_context(|| format!("cannot make {}", path.display()))?;
        Ok(Directory(path))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprint(&format!("cannot remove {}: {error}", self.0.display()));
        }
    }
}

/// A running server.
struct Server {
    name: String,
    pid: String,
    http: SocketAddr,
    dns: SocketAddr,
    /// The address for other servers, as `status/leader` returns it.
    server: String,
    gossip: String,
    /// The address for gossip between datacenters.
    wan: String,
}

/// The end of a server, with its name.
type Ended = (String, Option<Message>);

async fn run_cluster(
    flags: &DevFlags,
    directory: &Path,
    stop: &CancellationToken,
    tasks: &TaskTracker,
) -> anyhow::Result<()> {
    let lines = Lines::default();
    let started = start_cluster(flags, directory, stop, tasks, &lines).await;
    let (servers, leader, mut endings) = started.map_err(|error| lines.explain(error))?;
    lines.print_from_now_on();
    let size = usize::from(flags.servers);
    say(&match flags.datacenters {
        1 => instructions(&servers, leader, !flags.no_sample),
        _ => for_datacenters(&servers, size, !flags.no_sample),
    });
    let mut left = vec![size; flags.datacenters.into()];
    while let Some((name, how)) = endings.recv().await {
        let datacenter = servers.iter().position(|server| server.name == name).unwrap_or(0) / size;
        left[datacenter] -= 1;
        let place = if left.len() > 1 { format!("dc{}: ", datacenter + 1) } else { String::new() };
        eprint(&(place + &describe_end(&name, how.as_ref(), left[datacenter], size)));
        if left.iter().all(|left| *left == 0) {
            return Ok(());
        }
    }
    Ok(())
}

/// Starts all servers and waits until they have a leader; returns them with its position.
async fn start_cluster(
    flags: &DevFlags,
    directory: &Path,
    stop: &CancellationToken,
    tasks: &TaskTracker,
    lines: &Lines,
) -> anyhow::Result<(Vec<Server>, usize, mpsc::Receiver<Ended>)> {
    let (ended, endings) = mpsc::channel(MOST as usize);
    let mut servers: Vec<Server> = Vec::new();
    let size = usize::from(flags.servers);
    for n in 1..=flags.servers * flags.datacenters {
        let join = servers.get(servers.len() / size * size).map(|first| first.gossip.as_str());
        let (name, mut words) = command(flags, directory, n, join);
        // The first server of each further datacenter joins the first datacenter.
        if join.is_none()
            && let Some(first) = servers.first()
        {
            words.push(format!("-retry-join-wan={}", first.wan));
        }

        let child = Guarded::start(words, None).context("cannot start a server")?;
        let (ready, ports) = oneshot::channel();
        let lines = lines.clone();
        let line = Vec::new();
        let output = Output { name: name.clone(), ready: Some(ready), lines, line };
        tasks.spawn(watch(child, output, ended.clone(), stop.clone()));
        let Ok(Ok(line)) = timeout(START_LIMIT, ports).await else {
            bail!("{name} did not start");
        };
        let pid = fs::read_to_string(directory.join(&name).join("pid"));
        let server = Server::read(name, pid.unwrap_or_default(), &line);
        servers.push(server.context("a server printed no ports")?);
    }
    let mut leader = 0;
    for datacenter in servers.chunks(size).rev() {
        let elected = timeout(START_LIMIT, wait_for_leader(datacenter)).await;
        leader = elected.context("the servers have elected no leader")??;
        if !flags.no_sample {
            register_sample(datacenter).await?;
        }
    }
    let joined =
        timeout(START_LIMIT, wait_for_datacenters(&servers, flags.datacenters.into())).await;
    joined.context("the datacenters have not found each other")?;
    Ok((servers, leader, endings))
}

/// The name and the command line of the server with this number.
fn command(flags: &DevFlags, directory: &Path, n: u8, join: Option<&str>) -> (String, Vec<String>) {
    let name = flags.node.as_ref().map_or(format!("n{n}"), |prefix| format!("{prefix}{n}"));
    let ip = Ipv4Addr::new(127, 0, 0, n);
    let own = directory.join(&name);
    let program = std::env::current_exe().ok().filter(|program| program.exists());
    let program = program.map_or(OURSELVES.to_owned(), |program| program.display().to_string());
    let mut words = vec![
        program,
        "agent".to_owned(),
        "-server".to_owned(),
        "-ui".to_owned(),
        format!("-bootstrap-expect={}", flags.servers),
        format!("-node={name}"),
        format!("-datacenter=dc{}", (n - 1) / flags.servers + 1),
        format!("-data-dir={}", own.display()),
        format!("-pid-file={}", own.join("pid").display()),
        format!("-bind={ip}"),
        format!("-client={ip}"),
        format!("-http-port={}", flags.http_port.unwrap_or(8500)),
        format!("-dns-port={}", flags.dns_port.unwrap_or(8600)),
        "-server-port=0".to_owned(),
        format!("-log-level={}", flags.log_level),
        "-retry-interval=1s".to_owned(),
        format!("-hcl={TIMING}"),
    ];
    words.extend(join.map(|address| format!("-retry-join={address}")));
    (name, words)
}

impl Server {
    /// Reads the line with the ports that an agent prints when it listens.
    fn read(name: String, pid: String, line: &str) -> Option<Server> {
        let word = |key: &str| line.split_whitespace().find_map(|word| word.strip_prefix(key));
        Some(Server {
            name,
            pid,
            http: word("http=")?.parse().ok()?,
            dns: word("dns=")?.parse().ok()?,
            server: word("server=")?.to_owned(),
            gossip: word("gossip=")?.to_owned(),
            wan: word("wan=")?.to_owned(),
        })
    }

    async fn get(&self, path: &str) -> anyhow::Result<Value> {
        Ok(client_at(&self.http.to_string(), None)?.get_json(path, &Query::new()).await?)
    }
}

/// The output of all servers. It is kept until the cluster is ready, to explain why it is not, and then printed.
#[derive(Clone)]
struct Lines(Arc<Mutex<Option<Vec<String>>>>);

impl Default for Lines {
    fn default() -> Lines {
        Lines(Arc::new(Mutex::new(Some(Vec::new()))))
    }
}

impl Lines {
    fn push(&self, line: String) {
        match &mut *lock(&self.0) {
            Some(kept) if kept.len() < KEPT_LINES => kept.push(line),
            Some(_) => {}
            None => eprint(&line),
        }
    }

    fn print_from_now_on(&self) {
        *lock(&self.0) = None;
    }

    fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        let kept = lock(&self.0).take();
        let kept = kept.unwrap_or_default().join("\n");
        anyhow!("{error:#}; the output of the servers:\n{kept}")
    }
}

/// The output of a server: its ports, and then its log.
struct Output {
    name: String,
    /// Where to send the line with its ports.
    ready: Option<oneshot::Sender<String>>,
    lines: Lines,
    line: Vec<u8>,
}

impl Output {
    fn feed(&mut self, bytes: &[u8]) {
        for byte in bytes {
            match byte {
                b'\n' => self.end_line(),
                byte => self.line.push(*byte),
            }
        }
    }

    fn end_line(&mut self) {
        let line = String::from_utf8_lossy(&std::mem::take(&mut self.line)).into_owned();
        if line.starts_with("ports: ")
            && let Some(ready) = self.ready.take()
        {
            // It fails only if nothing waits for it, because this process ends.
            drop(ready.send(line));
        } else {
            self.lines.push(format!("{}: {line}", self.name));
        }
    }
}

/// Passes the output of a server on until it ends or is stopped.
async fn watch(
    mut child: Guarded,
    mut output: Output,
    ended: mpsc::Sender<Ended>,
    stop: CancellationToken,
) {
    let message = tokio::select! {
        message = child.ended(|bytes| output.feed(bytes)) => Some(message),
        () = stop.cancelled() => None,
    };
    let Some(message) = message else { return child.finish(|_| {}).await };
    child.finish(|bytes| output.feed(bytes)).await;
    // Ends the wait for its ports.
    drop(output.ready);
    // It fails only if nothing waits for it, because this process ends.
    let _ = ended.send((output.name, message)).await;
}

/// Waits until every server knows the leader and all others, and returns the leader's position.
async fn wait_for_leader(servers: &[Server]) -> anyhow::Result<usize> {
    let mut leader = None;
    for server in servers {
        loop {
            let rows = server.get("/v1/health/service/consul?passing").await;
            let known = rows
                .is_ok_and(|rows| rows.as_array().is_some_and(|rows| rows.len() == servers.len()));
            let address = server.get("/v1/status/leader").await.unwrap_or_default();
            leader = servers.iter().position(|other| address == other.server.as_str());
            if known && leader.is_some() {
                break;
            }
            sleep(PAUSE).await;
        }
    }
    leader.context("there are no servers")
}

/// Waits until every server knows so many datacenters.
async fn wait_for_datacenters(servers: &[Server], count: usize) {
    for server in servers {
        while !server
            .get("/v1/catalog/datacenters")
            .await
            .is_ok_and(|names| names[count - 1].is_string())
        {
            sleep(PAUSE).await;
        }
    }
}

/// Registers an instance of the sample service with each server.
async fn register_sample(servers: &[Server]) -> anyhow::Result<()> {
    for server in servers {
        let address = sample::listen(server.http.ip()).await?;
        let body = json!({
            "Name": sample::NAME,
            "Tags": ["sample"],
            "Port": address.port(),
            "Check": {
                "HTTP": format!("http://{address}/"), "Interval": "1s", "Timeout": "1s", "Status": "passing",
            },
        });
        let client = client_at(&server.http.to_string(), None)?;
        let path = "/v1/agent/service/register";
        let registered = client.put(path, &Query::new(), body.to_string()).await;
        registered.with_context(|| format!("cannot register {}", sample::NAME))?;
    }
    let first = servers.first().context("there are no servers")?;
    let found = async {
        let path = format!("/v1/health/service/{}?passing", sample::NAME);
        while !first
            .get(&path)
            .await
            .is_ok_and(|rows| rows.as_array().map(Vec::len) == Some(servers.len()))
        {
            sleep(PAUSE).await;
        }
    };
    let found = timeout(START_LIMIT, found).await;
    ensure!(found.is_ok(), "the sample service is not healthy");
    Ok(())
}

/// Commands to try, all with a server that survives when the leader is killed.
fn instructions(servers: &[Server], leader: usize, has_sample: bool) -> String {
    let leader = &servers[leader];
    let program = sample::program();
    let other = servers.iter().find(|server| server.name != leader.name).unwrap_or(leader);
    let http = other.http;
    let dns = other.dns;
    let list = servers.iter().map(|server| {
        let role = if server.name == leader.name { ", the leader" } else { "" };
        format!("  {} at http://{}, process {}{role}\n", server.name, server.http, server.pid)
    });
    let list: String = list.collect();
    let mut lines = vec![
        format!("curl -X PUT -d 'is safe' http://{http}/v1/kv/rutter"),
        format!("curl 'http://{http}/v1/kv/rutter?raw'"),
        format!("{program} members -http-addr={http}"),
        format!("{program} operator raft list-peers -http-addr={http}"),
    ];
    if has_sample {
        let name = sample::NAME;
        lines.push(format!("dig @{} -p {} {name}.service.consul SRV", dns.ip(), dns.port()));
    }
    let lines: String = lines.iter().map(|line| format!("  {line}\n")).collect();
    format!(
        "\n{} servers are one cluster:\n\n{list}\nThe web UI is at http://{http}/ui/\n\nTry:\n\n{lines}\n\
         Then kill the leader, and try them again:\n\n  kill -9 {}\n\n",
        servers.len(),
        leader.pid
    )
}

/// Commands to try with several datacenters of this size, all at the first server.
fn for_datacenters(servers: &[Server], size: usize, has_sample: bool) -> String {
    let program = sample::program();
    let Server { http, dns, .. } = &servers[0];
    let row = |(nth, it): (usize, &Server)| {
        format!("  {} in dc{} at http://{}, process {}\n", it.name, nth / size + 1, it.http, it.pid)
    };
    let mut lines = vec![
        format!("{program} members -wan -http-addr={http}"),
        format!("curl -X PUT -d 'is far' 'http://{http}/v1/kv/rutter?dc=dc2'"),
        format!("curl 'http://{http}/v1/kv/rutter?dc=dc2&raw&stale'"),
    ];
    lines.extend(has_sample.then(|| {
        format!("dig @{} -p {} {}.service.dc2.consul SRV", dns.ip(), dns.port(), sample::NAME)
    }));
    let second: Vec<&str> =
        servers[size..][..size].iter().map(|server| server.pid.as_str()).collect();
    format!(
        "\n{} datacenters are joined:\n\n{}\nThe web UI is at http://{http}/ui/\n\nTry:\n\n  {}\n\n\
         Then end dc2, and try them again:\n\n  kill -9 {}\n\n",
        servers.len() / size,
        servers.iter().enumerate().map(row).collect::<String>(),
        lines.join("\n  "),
        second.join(" ")
    )
}

fn describe_end(name: &str, how: Option<&Message>, left: usize, all: usize) -> String {
    let how = match how {
        Some(Message::Signalled(signal)) => format!("was killed by signal {signal}"),
        Some(Message::Exited(code)) => format!("ended with status {code}"),
        Some(Message::NotStarted(_)) | None => "ended".to_owned(),
    };
    let rest = match left {
        0 => "no server is left".to_owned(),
        left if left > all / 2 => format!("{left} of {all} go on"),
        left => format!("{left} of {all} are no majority: only stale reads and DNS work"),
    };
    format!("{name} {how}; {rest}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_a_server_are_read_from_its_output() {
        let (ready, mut ports) = oneshot::channel();
        let name = "n2".to_owned();
        let lines = Lines::default();
        let mut output = Output { name, ready: Some(ready), lines, line: Vec::new() };
        output.feed(b"==> rutter agent running!\nports: http=127.0.0.2:8500 dns=127.0.0.2:8600 ");
        assert!(ports.try_recv().is_err());
        output.feed(b"server=127.0.0.2:41 gossip=127.0.0.2:42 wan=127.0.0.2:43\n");
        let line = ports.try_recv().expect("complete");
        let server = Server::read("n2".into(), "7".into(), &line).expect("all ports");
        assert_eq!((server.http.port(), server.dns.port()), (8500, 8600));
        assert_eq!((&*server.server, &*server.gossip), ("127.0.0.2:41", "127.0.0.2:42"));
    }

    #[test]
    fn a_dead_server_is_reported_with_what_still_works() {
        let killed = Message::Signalled(9);
        for (left, expected) in [
            (2, "n1 was killed by signal 9; 2 of 3 go on"),
            (1, "n1 was killed by signal 9; 1 of 3 are no majority: only stale reads and DNS work"),
            (0, "n1 was killed by signal 9; no server is left"),
        ] {
            assert_eq!(describe_end("n1", Some(&killed), left, 3), expected);
        }
    }
}
