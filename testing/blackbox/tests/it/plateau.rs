//! A server's memory reaches a plateau while instances come and go, and no id or name is ever used again.
//!
//! The history, the outcomes of requests, the log and the caches each fill up to a limit first. So the peak of the last
//! quarter of the run is compared with the peak of the quarter before the middle.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::http::Http;
use blackbox::packet;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

const INSTANCES: u32 = 500_000;

/// The instances that exist together. Each node has ten instances of one service.
const ROUND: u32 = 1_000;
const ON_A_NODE: u32 = 10;

/// The allocator and the snapshots make the memory rise and fall by some megabytes. A leak of 40 bytes for each instance
/// exceeds this.
const TOLERANCE_KIB: u64 = 8 << 10;

const TYPE_A: u16 = 1;
const TYPE_PTR: u16 = 12;
const TYPE_SRV: u16 = 33;

struct Clients {
    server: Http,
    /// At a client agent, so that the server's feeds see the names too.
    agent: Http,
    dns: UdpSocket,
}

fn octets(number: u32) -> [u8; 4] {
    (number | (10 << 24)).to_be_bytes()
}

fn put_node(group: u32) -> Value {
    let node = json!({"Node": format!("node-{group}"), "Address": "10.255.0.1", "Meta": {"rack": group.to_string()}});

    json!({"Node": {"Verb": "set", "Node": node}})
}

fn put_instance(number: u32) -> Value {
    let group = number / ON_A_NODE;
    let service = json!({
        "ID": format!("instance-{number}"),
        "Service": format!("service-{group}"),
        "Address": std::net::Ipv4Addr::from(octets(number)).to_string(),
        "Port": 80,
        "Tags": [format!("tag-{number}")],
    });

    json!({"Service": {"Verb": "set", "Node": format!("node-{group}"), "Service": service}})
}

impl Clients {
    /// Registers the instances of a round, reads them in all ways, and removes them.
    fn round(&mut self, first: u32) -> Result<()> {
        let groups = first / ON_A_NODE..(first + ROUND) / ON_A_NODE;
        self.server.transact(groups.clone().map(put_node))?;
        self.server.transact((first..first + ROUND).map(put_instance))?;

        for group in groups.clone().step_by(2) {
            self.read(group)?;
        }
        for group in groups.clone().step_by(20) {
            self.run_briefly(group)?;
        }
        self.agent.get_json(&format!("/v1/health/service/service-{}", groups.start))?;
        self.server.get("/metrics")?;

        let remove =
            |group| json!({"Node": {"Verb": "delete", "Node": {"Node": format!("node-{group}")}}});
        self.server.transact(groups.map(remove))
    }

    fn read(&mut self, group: u32) -> Result<()> {
        let number = group * ON_A_NODE;
        let [a, b, c, d] = octets(number);
        for (name, kind) in [
            (format!("tag-{number}.service-{group}.service.consul"), TYPE_SRV),
            (format!("node-{group}.node.consul"), TYPE_A),
            (format!("absent-{group}.service.consul"), TYPE_A),
            (format!("{d}.{c}.{b}.{a}.in-addr.arpa"), TYPE_PTR),
        ] {
            packet::query(&self.dns, &packet::question(1, &name, kind))?.context(name)?;
        }

        let path = format!("/v1/health/service/service-{group}");
        let index = self.server.get(&path)?.index()?;
        self.server.get(&format!("{path}?index={index}&wait=1us"))?;
        self.server.get(&format!("/v1/no-such-endpoint-{group}")).map(drop)
    }

    /// What `rutter run` does for a short program.
    fn run_briefly(&mut self, group: u32) -> Result<()> {
        let id = format!("job-{group}");

        self.server.register_service(json!({"Name": id, "Check": {"TTL": "10s"}}))?;
        self.server.put_ok(&format!("/v1/agent/check/pass/service:{id}"), "")?;
        self.server.deregister_service(&id)
    }
}

fn memory_kib(server: &Server) -> Result<u64> {
    server.process.memory_kib("RssAnon")
}

#[test]
#[ignore = "full tier: slow"]
fn a_servers_memory_stays_flat_over_half_a_million_short_lived_instances() -> Result<()> {
    let server = blackbox::memory::returned_at_once(Launch::durable()).start()?;
    let agent = Launch::client_of(&server, "c1").hcl(r#"replica_idle_time = "5s""#).start()?;
    let mut clients = Clients {
        server: server.client(),
        agent: agent.client(),
        dns: packet::udp(server.dns, Duration::from_secs(30))?,
    };

    let mut samples = Vec::new();
    for first in (0..INSTANCES).step_by(ROUND as usize) {
        clients.round(first)?;
        samples.push(memory_kib(&server)?);
    }

    let peaks = |parts: usize| {
        let chunks = samples.chunks(samples.len() / parts);
        Vec::from_iter(chunks.map(|part| part.iter().copied().max().unwrap_or_default()))
    };
    println!("peaks of each twentieth, in KiB: {:?}", peaks(20));

    let quarters = peaks(4);
    ensure!(quarters[3] <= quarters[1] + TOLERANCE_KIB, "peaks in KiB: {quarters:?}");
    Ok(())
}
