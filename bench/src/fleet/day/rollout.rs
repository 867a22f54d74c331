//! A rollout: all instances of one service get another port, while a client of each agent and further readers watch it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::wait::poll;

use super::Cluster;
use super::rows::{self, Instance, ROLLED_OUT};
use crate::fleet::servers::secret;

/// The rollout replaces the instances in this many steps. Each begins when all watchers have the previous one, so that a
/// slow system cannot save work by skipping states.
const STEPS: u64 = 10;

/// How long a step may take.
const LIMIT: Duration = Duration::from_secs(180);

/// A client that waits for changes of the service, and the index of its last response. It ends when it is dropped.
struct Watcher(Arc<AtomicU64>);

/// Reads the service with gzip and a token, and returns the index of the response.
fn read(port: u16, parameters: &str, token: &str) -> Result<u64> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(LIMIT))?;
    let request = format!(
        "GET /v1/health/service/{ROLLED_OUT}?{parameters} HTTP/1.0\r\n\
         Accept-Encoding: gzip\r\nX-Consul-Token: {token}\r\n\r\n"
    );
    stream.write_all(request.as_bytes())?;

    let mut response = BufReader::new(stream);
    let head = response.by_ref().lines().take_while(|line| !matches!(line.as_deref(), Ok("")));
    let head = head.collect::<Result<Vec<_>, _>>()?.join("\n").to_ascii_lowercase();
    std::io::copy(&mut response, &mut std::io::sink())?;

    ensure!(head.get(9..12) == Some("200"), "{head}");
    let index = head.lines().find_map(|line| line.strip_prefix("x-consul-index:"));
    Ok(index.context("no index")?.trim().parse()?)
}

impl Watcher {
    fn start(port: u16, parameters: &'static str, token: String) -> Watcher {
        let index = Arc::new(AtomicU64::new(0));
        let weak = Arc::downgrade(&index);

        std::thread::spawn(move || {
            let mut last = 0;
            while weak.strong_count() > 0 {
                match read(port, &format!("{parameters}&wait=150s&index={last}"), &token) {
                    Ok(index) => last = index,
                    Err(_) => sleep(Duration::from_millis(100)),
                }
                weak.upgrade().inspect(|index| index.store(last, Relaxed));
            }
        });
        Watcher(index)
    }
}

/// Waits until all watchers have the present state of the service.
fn until_current(cluster: &Cluster, watchers: &[Watcher]) -> Result<()> {
    let index = read(cluster.leader, "consistent", &secret(0))?;

    poll(&format!("the index {index} at all watchers"), LIMIT, Duration::from_millis(20), || {
        Ok(watchers.iter().all(|watcher| watcher.0.load(Relaxed) >= index))
    })
}

/// The CPU seconds of all servers and agents.
pub fn measure(cluster: &Cluster) -> Result<f64> {
    // With `cached`, the agents of both systems answer by themselves.
    let of_agents = (0..).zip(&cluster.agents);
    let of_agents = of_agents
        .map(|(number, agent)| Watcher::start(agent.http_port, "stale&cached", secret(number)));
    let servers = cluster.servers.ports().into_iter().cycle();
    let of_servers = (0..cluster.size.readers).zip(servers);
    let of_servers = of_servers.map(|(number, port)| Watcher::start(port, "stale", secret(number)));
    let watchers: Vec<Watcher> = of_agents.chain(of_servers).collect();
    until_current(cluster, &watchers)?;

    let before = cluster.cpu_seconds()?;
    let per_step = cluster.size.rolled_out / STEPS;
    for step in 0..STEPS {
        let numbers = step * per_step..(step + 1) * per_step;
        let instances = numbers.map(|number| Instance { service: ROLLED_OUT.to_owned(), number });
        rows::write(
            cluster.leader,
            &Vec::from_iter(instances.map(|instance| instance.with_port(8001))),
        )?;
        until_current(cluster, &watchers)?;
    }

    Ok(cluster.cpu_seconds()? - before)
}
