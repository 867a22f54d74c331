//! A live Marathon and Mesos whose tasks are real processes: Consul's API and all DNS names return their addresses.
//!
//! The definitions are those of `examples/mesos`, posted with `curl`.

use std::net::SocketAddr;
use std::ops::Deref;
use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::addresses::own_loopback;
use blackbox::expect::{equals, lacks};
use blackbox::server::{Launch, Server};
use blackbox::tasks::{Apps, by_http, endpoints, found_everywhere};
use blackbox::tools::{curl, require};
use blackbox::wait::{SOON, until};
use fakes::marathon::frame;
use fakes::{Agent, Mesos};
use serde_json::json;

const TOOLS: &[&str] = &["curl", "dig", "nginx", "redis-server", "setpriv"];

/// Which sources an agent has.
#[derive(Clone, Copy, Debug, PartialEq)]
enum From {
    Marathon,
    Mesos,
    Both,
}

/// A cluster and the agent that follows it.
struct Live {
    server: Server,
    mesos: Mesos,
    apps: Apps,
}

impl Deref for Live {
    type Target = Apps;

    fn deref(&self) -> &Apps {
        &self.apps
    }
}

impl Live {
    /// Starts a cluster with this number of agents. Nothing is polled, so only events can report changes.
    fn start(agents: usize, from: From) -> Result<Live> {
        let agents = (0..agents).map(|_| Agent::at(own_loopback())).collect();
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let apps = Apps::start(any, agents)?;
        let mesos = Mesos::live(any, 2, &apps.cluster)?;
        let mut blocks = "mesos_dns { domain = \"mesos\" http_port = 0 }\n".to_owned();
        if from != From::Mesos {
            let url = apps.marathon.url();
            blocks +=
                &format!("source \"marathon\" \"main\" {{ urls = [{url:?}] resync = \"1h\" }}\n");
        }
        if from != From::Marathon {
            let url = mesos.url();
            blocks +=
                &format!("source \"mesos\" \"main\" {{ masters = [{url:?}] resync = \"1h\" }}\n");
        }
        let server = Launch::dev().hcl(&blocks).start()?;
        Ok(Live { server, mesos, apps })
    }

    /// Waits until Consul's API and all DNS names return the app's running tasks, and nothing else.
    fn is_found(&self, service: &str) -> Result<()> {
        found_everywhere(
            &self.server,
            service,
            &endpoints(&self.cluster.running(&format!("/{service}"))),
        )
    }
}

/// The page that a task serves. It contains the task's id.
fn page(at: SocketAddr) -> Result<String> {
    Ok(curl(at, "/", &[])?.0)
}

#[test]
#[ignore = "full tier: other programs"]
fn the_definitions_of_the_example_run_and_move() -> Result<()> {
    require(TOOLS);
    let live = Live::start(3, From::Both)?;
    let nginx1 = live.example("nginx1.json")?;
    let check = &nginx1["healthChecks"][0];
    let seconds = (&check["intervalSeconds"], &check["timeoutSeconds"]);
    ensure!(check["protocol"] == "HTTP" && seconds == (&json!(60), &json!(20)), "{check}");
    ensure!(check["maxConsecutiveFailures"] == 3 && nginx1["instances"] == 1, "{nginx1}");
    let nginx2 = live.example("nginx2.json")?;
    ensure!(nginx2["container"]["portMappings"][0]["servicePort"] == 10000, "{nginx2}");
    for service in ["nginx1", "nginx2"] {
        let first = live.new_tasks(&format!("/{service}"), 1, &[])?;
        live.is_found(service)?;
        ensure!(page(endpoints(&first)[0])?.contains(&first[0].id), "{first:?}");
        live.cluster.kill(&first[0].id)?;
        let second = live.new_tasks(&format!("/{service}"), 1, &first)?;
        ensure!(second[0].address != first[0].address, "{second:?} did not move");
        live.is_found(service)?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn each_of_three_instances_is_found_at_its_own_address() -> Result<()> {
    require(TOOLS);
    let live = Live::start(2, From::Both)?;
    live.example("nginx1.json")?;
    live.put("nginx1", &json!({ "instances": 3 }))?;
    let tasks = live.new_tasks("/nginx1", 3, &[])?;
    ensure!(tasks.iter().any(|one| {
        tasks.iter().any(|other| other.id != one.id && other.address == one.address)
    }));
    live.is_found("nginx1")?;
    for (task, at) in tasks.iter().map(|task| (task, (task.address, task.ports[0]).into())) {
        ensure!(page(at)?.contains(&task.id), "{task:?} is not at {at}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_new_deployment_has_new_addresses_everywhere() -> Result<()> {
    require(TOOLS);
    let live = Live::start(2, From::Both)?;
    live.example("nginx1.json")?;
    live.put("nginx1", &json!({ "instances": 2 }))?;
    let old = live.new_tasks("/nginx1", 2, &[])?;
    live.is_found("nginx1")?;
    live.put("nginx1", &json!({ "env": { "RELEASE": "2" } }))?;
    live.new_tasks("/nginx1", 2, &old)?;
    live.is_found("nginx1")
}

/// Crashes a task three times. It is found at each new address, also after the event streams were cut.
fn moves_with_events(from: From) -> Result<()> {
    require(TOOLS);
    let live = Live::start(3, from)?;
    live.example("nginx1.json")?;
    let mut before = live.new_tasks("/nginx1", 1, &[])?;
    live.is_found("nginx1")?;
    for round in 0..3 {
        if round == 1 {
            // The streams end in the middle of a record, and the change happens before they are opened again.
            let record = frame(json!({ "eventType": "deployment_info", "plan": {} }));
            live.marathon.events().cut_inside(&record);
            live.mesos.events().cut_inside(b"21\n{\"type\":\"HEARTBEAT\"}");
        }
        live.cluster.crash(&before[0].id)?;
        before = live.new_tasks("/nginx1", 1, &before)?;
        live.is_found("nginx1")?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn marathons_events_bring_the_address_and_a_cut_stream_misses_nothing() -> Result<()> {
    moves_with_events(From::Marathon)
}

#[test]
#[ignore = "full tier: other programs"]
fn the_masters_events_bring_the_address_and_a_cut_stream_misses_nothing() -> Result<()> {
    moves_with_events(From::Mesos)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_silent_stream_is_opened_again_and_misses_nothing() -> Result<()> {
    require(TOOLS);
    let live = Live::start(3, From::Both)?;
    live.example("nginx1.json")?;
    let first = live.new_tasks("/nginx1", 1, &[])?;
    live.is_found("nginx1")?;
    // As when a host disappears: the connections stay open, and nothing arrives on them.
    live.marathon.events().fall_silent();
    live.mesos.events().fall_silent();
    live.cluster.crash(&first[0].id)?;
    let second = live.new_tasks("/nginx1", 1, &first)?;
    // Streams without heartbeats are given up after 30 and 45 seconds.
    until("the new task", 6 * SOON, || {
        let found = by_http(&live.server, "nginx1")?;
        ensure!(found == endpoints(&second), "{found:?}");
        Ok(())
    })?;
    live.is_found("nginx1")
}

#[test]
#[ignore = "full tier: other programs"]
fn when_an_agent_is_lost_its_tasks_appear_elsewhere() -> Result<()> {
    require(TOOLS);
    let live = Live::start(3, From::Both)?;
    live.example("redis.json")?;
    let serve = "exec python3 -m http.server --bind $HOST $PORT";
    live.post(&json!({ "id": "/dcos-101/app1", "cmd": serve }).to_string())?;
    let first = live.new_tasks("/redis", 1, &[])?;
    live.new_tasks("/dcos-101/app1", 1, &[])?;
    live.is_found("redis")?;
    let app1 = endpoints(&live.cluster.running("/dcos-101/app1"));
    found_everywhere(&live.server, "app1-dcos-101", &app1)?;
    live.cluster.lose(&first[0].address.to_string())?;
    live.new_tasks("/redis", 1, &first)?;
    live.is_found("redis")?;
    // The unreachable task is still listed, and critical.
    let rows = live.server.client().get_json("/v1/health/service/redis")?;
    ensure!(rows.as_array().is_some_and(|rows| rows.len() == 2), "{rows}");
    ensure!(by_http(&live.server, "redis")?.len() == 1, "{rows}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_task_that_fails_is_found_on_the_agent_where_it_restarts() -> Result<()> {
    require(TOOLS);
    let live = Live::start(2, From::Both)?;
    live.example("redis-tutorial.json")?;
    let first = live.new_tasks("/redis-tutorial", 1, &[])?;
    live.is_found("redis-tutorial")?;
    live.cluster.crash(&first[0].id)?;
    let second = live.new_tasks("/redis-tutorial", 1, &first)?;
    ensure!(second[0].address != first[0].address, "{second:?} did not move");
    live.is_found("redis-tutorial")
}

#[test]
#[ignore = "full tier: other programs"]
fn tasks_of_scaled_and_deleted_apps_are_removed_at_once() -> Result<()> {
    require(TOOLS);
    let live = Live::start(2, From::Both)?;
    live.example("nginx1.json")?;
    live.example("redis.json")?;
    live.put("nginx1", &json!({ "instances": 8 }))?;
    live.new_tasks("/nginx1", 8, &[])?;
    live.is_found("nginx1")?;
    // The loss guard would hold this number of instances if they had disappeared without a reason.
    live.put("nginx1", &json!({ "instances": 1 }))?;
    live.new_tasks("/nginx1", 1, &[])?;
    live.is_found("nginx1")?;
    curl(live.marathon.http.addr, "/v2/apps/nginx1", &["-X", "DELETE"])?;
    until("no instance of nginx1", SOON, || {
        equals(live.server.client().get_json("/v1/catalog/service/nginx1")?, json!([]))
    })?;
    live.is_found("redis")
}

#[test]
#[ignore = "full tier: other programs"]
fn a_task_whose_checks_fail_is_left_out_while_another_is_healthy() -> Result<()> {
    require(TOOLS);
    let live = Live::start(2, From::Both)?;
    live.example("nginx1.json")?;
    live.put("nginx1", &json!({ "instances": 2 }))?;
    let tasks = live.new_tasks("/nginx1", 2, &[])?;
    live.is_found("nginx1")?;
    live.cluster.spoil(&tasks[0].id)?;
    found_everywhere(&live.server, "nginx1", &endpoints(&tasks[1..]))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_replacement_is_withheld_until_its_own_check_passes_without_an_event() -> Result<()> {
    require(TOOLS);
    let live = Live::start(2, From::Marathon)?;
    live.example("nginx1.json")?;
    let first = live.new_tasks("/nginx1", 1, &[])?;
    live.is_found("nginx1")?;

    live.cluster.pause_checks();
    live.cluster.crash(&first[0].id)?;
    let second = live.new_tasks("/nginx1", 1, &first)?;
    let (listed, _) = curl(live.marathon.http.addr, "/v2/apps/nginx1", &[])?;
    ensure!(listed.contains("._app.2") && listed.contains("\"alive\":true"), "{listed}");

    // The second read begins only after the first has been applied.
    let reads = live.marathon.http.requests("/v2/apps/nginx1");
    until(&format!("polls while {second:?} is withheld"), SOON, || {
        ensure!(live.marathon.http.requests("/v2/apps/nginx1") >= reads + 2);
        ensure!(by_http(&live.server, "nginx1")?.is_empty());
        Ok(())
    })?;

    live.cluster.resume_checks();
    live.is_found("nginx1")
}

#[test]
#[ignore = "full tier: other programs"]
fn task_killing_is_advised_while_it_is_off_without_failing_a_script() -> Result<()> {
    require(TOOLS);
    let live = Live::start(1, From::Marathon)?;
    let cli = live.server.cli();

    until("the advice", SOON, || {
        ensure!(cli.output(&["doctor"])?.contains("task_killing"));
        ensure!(cli.output(&["sources"])?.contains("current"));
        ensure!(live.marathon.events().subscribers() > 0);
        Ok(())
    })?;

    live.cluster.enable_task_killing();
    live.marathon.hold_election(Duration::from_millis(100));
    until("the end of the advice", SOON, || lacks(&cli.output(&["doctor"])?, "task_killing"))
}
