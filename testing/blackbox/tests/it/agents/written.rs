//! Budgets for the bytes that an agent writes to its disk.
//!
//! The kernel counts whole blocks when a process makes them dirty, so the figures include the cost of small writes.

use std::fs;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::edge::{Edge, Haproxy};
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Process, Server};
use serde_json::{Value, json};
use testkit::wait::until;

use super::{client, is_on, server, started};

/// Longer than the periods in which an agent syncs its journal and the kernel writes dirty blocks.
const MEASURED: Duration = Duration::from_secs(60);

/// Until the writes of a start have ended, which includes one sync of the journal.
const SETTLING: Duration = Duration::from_secs(20);

const INSTANCES: u32 = 10_000;
const LOAD_BALANCER_MB_A_DAY: u64 = 500;
const IDLE_MB_A_DAY: u64 = 10;

fn written(process: &Process) -> Result<u64> {
    let counters = fs::read_to_string(format!("/proc/{}/io", process.pid()))?;
    let bytes = counters.lines().find_map(|line| line.strip_prefix("write_bytes: "));

    Ok(bytes.context("the kernel counts no writes")?.parse()?)
}

/// Calls `change` once a second, and returns the megabytes that the agent would write in a day.
fn mb_a_day(agent: &Server, mut change: impl FnMut() -> Result<()>) -> Result<u64> {
    let mut change_for = |time: Duration| {
        for _ in 0..time.as_secs() {
            change()?;
            // The rate of the changes is the subject of the test.
            std::thread::sleep(Duration::from_secs(1));
        }
        anyhow::Ok(())
    };

    change_for(SETTLING)?;
    let before = written(&agent.process)?;
    ensure!(before > 0, "writes are not counted on this file system; set TMPDIR to a disk");

    let began = Instant::now();
    change_for(MEASURED)?;
    let bytes = written(&agent.process)? - before;

    let megabytes = bytes * 86_400 / began.elapsed().as_secs() / 1_000_000;
    println!("{bytes} bytes, or {megabytes} MB a day");
    Ok(megabytes)
}

/// An instance that HAProxy publishes.
fn put_instance(number: u32, port: u16) -> Value {
    let service = json!({
        "ID": format!("app-{number}"),
        "Service": format!("app-{}", number % 100),
        "Address": format!("127.1.{}.{}", number / 250, number % 250 + 1),
        "Port": port,
        "Meta": {"HAPROXY_GROUP": "external", "HAPROXY_0_VHOST": format!("app-{}.example", number % 100)},
    });

    json!({"Service": {"Verb": "set", "Node": "host", "Service": service}})
}

#[test]
#[ignore = "full tier: slow"]
fn a_load_balancer_writes_within_its_budget_at_one_change_a_second() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let (_, server) = server()?;
        let mut http = server.client();
        http.register_in_catalog(json!({"Node": "host", "Address": "127.0.0.1"}))?;
        http.transact((0..INSTANCES).map(|number| put_instance(number, 8080)))?;

        let haproxy = Haproxy::default();
        let sink = format!(
            "sink \"haproxy\" \"edge\" {{ groups = [\"external\"] checks = false run_dir = {:?} }}",
            haproxy.directory
        );
        let launch = client("lb", &server).hcl(&sink);
        let edge = Edge { agent: started(&launch)?, launch, haproxy };
        until("HAProxy with all instances", MEASURED * 3, || edge.is_current())?;

        // A moved instance must accept connections, or the sink would wait for it.
        let mut listeners = Vec::new();
        let megabytes = mb_a_day(&edge.agent, || {
            let listener = TcpListener::bind("127.1.0.1:0")?;
            http.transact([put_instance(0, listener.local_addr()?.port())])?;
            listeners.push(listener);
            Ok(())
        })?;
        ensure!(megabytes <= LOAD_BALANCER_MB_A_DAY, "{megabytes} MB a day");
        edge.is_current()
    })
}

#[test]
#[ignore = "full tier: slow"]
fn an_agent_with_an_idle_wrapper_writes_within_its_budget() -> Result<()> {
    let (_, server) = server()?;
    let agent = started(&client("c1", &server))?;
    let mut run = agent.cli().command(&["run", "-name=web", "--", "sleep", "600"]);
    let _wrapper = Process::capture(&mut run)?;
    is_on(&server, "web", &["c1"])?;

    let megabytes = mb_a_day(&agent, || Ok(()))?;
    ensure!(megabytes <= IDLE_MB_A_DAY, "{megabytes} MB a day");

    eventually("a passing heartbeat", || {
        let passing = server.client().get_json("/v1/health/service/web?passing")?;
        ensure!(passing[0].is_object(), "{passing}");
        Ok(())
    })
}
