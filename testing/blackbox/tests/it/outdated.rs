//! Nodes before 0.3 are refused. A member of gossip with a forged version stands for them.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::server::{Launch, Server};
use gossip::{Gossip, Sockets, Tags};
use std::fs;
use std::net::{TcpListener, UdpSocket};
use tokio::runtime::{Builder, Runtime};

/// A member named `other`. It starts without a version, so that it refuses nobody itself.
struct Member {
    gossip: Gossip,
    runtime: Runtime,
}

impl Member {
    fn start(version: &str) -> Result<Member> {
        let sockets = eventually("a free port", || {
            let tcp = TcpListener::bind("127.0.0.1:0")?;
            Ok(Sockets { udp: UdpSocket::bind(tcp.local_addr()?)?, tcp })
        })?;
        let options = gossip::Options {
            name: "other".to_owned(),
            id: 7,
            datacenter: "dc1".to_owned(),
            advertise: sockets.tcp.local_addr()?,
            tags: Tags::new(),
            keys: gossip::Keys::default(),
            tls: Default::default(),
            is_open: true,
            is_wan: false,
            timing: gossip::Timing::default(),
        };

        let runtime = Builder::new_current_thread().enable_all().build()?;
        let member = Member { gossip: gossip::start(options, sockets)?, runtime };
        member.run_version(version)?;
        Ok(member)
    }

    fn run_version(&self, version: &str) -> Result<()> {
        let tags = Tags::from([(gossip::VERSION_TAG.to_owned(), version.to_owned())]);
        Ok(self.gossip.set_tags(tags)?)
    }

    fn join(&self, server: &Server) -> Result<()> {
        Ok(self.runtime.block_on(self.gossip.join(server.gossip))?)
    }
}

#[test]
fn an_outdated_node_is_refused_and_reported_until_it_is_upgraded() -> Result<()> {
    let server = Launch::durable().start()?;
    let member = Member::start("0.2.0")?;

    let refusal = member.join(&server).err().map(|it| it.to_string()).unwrap_or_default();
    contains(&refusal, &["upgrade other to 0.3 first"])?;
    server.process.wait_for_output(&["refused for its version", "runs rutter 0.2.0"])?;

    Finding::wait_for(&server.cli(), "version-too-old", &["other", "0.2.0"])?.ends_by(
        "upgrade that node to 0.3 first",
        || {
            member.run_version("0.3.0")?;
            member.join(&server)
        },
    )
}

#[test]
fn an_upgraded_node_does_not_open_its_data_while_its_cluster_is_outdated() -> Result<()> {
    let launch = Launch::durable();
    let data = launch.dir().join("data");
    let server = launch.start()?;
    let member = Member::start("0.3.0")?;
    member.join(&server)?;
    eventually("a remembered member", || {
        ensure!(!fs::read(data.join("members"))?.is_empty());
        Ok(())
    })?;
    server.stop()?;

    // That is how the earlier releases leave a data directory.
    fs::remove_file(data.join("defaults.json"))?;
    member.run_version("0.2.0")?;

    // A supervisor starts the node again.
    for _ in 0..2 {
        let (status, output) = launch.run()?;
        ensure!(!status.success(), "{output}");
        contains(&output, &["upgrade other to 0.3 first", "has not opened its data"])?;
    }

    member.runtime.block_on(member.gossip.shutdown());
    launch.start()?.stop()
}
