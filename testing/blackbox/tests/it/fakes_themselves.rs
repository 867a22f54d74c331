//! The fakes of Marathon and Mesos behave as the other tests need it, when `curl` queries them.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::addresses::own_loopback;
use blackbox::tools::{curl, printed, require};
use blackbox::wait::{SOON, until};
use fakes::{Agent, Cluster, Fault, Marathon, Mesos, fixtures};
use serde_json::{Value, json};

/// How `curl` ends when it waits half a second for a body: its exit code, and what it got. On a busy machine it needs
/// several attempts to get the `least` number of bytes in this time.
fn cut_short(server: SocketAddr, path: &str, least: usize) -> Result<(i32, Vec<u8>)> {
    until("the beginning of the body", SOON, || {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--max-time", "0.5", &format!("http://{server}{path}")]);
        let output = curl.output()?;
        ensure!(output.stdout.len() >= least, "{} bytes", output.stdout.len());
        Ok((output.status.code().context("no signal ended it")?, output.stdout))
    })
}

/// A cluster of so many agents, on loopback addresses of this test's own, and its Marathon.
fn live(agents: usize) -> Result<(Cluster, Marathon)> {
    let agents = (0..agents).map(|_| Agent::at(own_loopback())).collect();
    let cluster = Cluster::new([127, 0, 0, 1].into(), agents, Duration::from_millis(100));
    let marathon = Marathon::live(([127, 0, 0, 1], 0).into(), 1, &cluster)?;
    Ok((cluster, marathon))
}

#[test]
#[ignore = "full tier: other programs"]
fn bodies_arrive_whole_in_chunks_or_go_wrong_on_command() -> Result<()> {
    require(&["curl"]);
    let expected = fixtures::bytes("marathon/apps.json");
    for seed in 0..3 {
        let marathon = Marathon::recorded(seed)?;
        let server = marathon.http.addr;
        let path = "/v2/apps?embed=apps.tasks";
        let (body, status) = curl(server, path, &[])?;
        ensure!(status == 200 && body.as_bytes() == expected, "seed {seed}: {body}");
        marathon.http.fault("/v2/apps", Fault::Cut { after: 1000 });
        // 18 is a transfer that ended early, 28 the time that ran out.
        ensure!(cut_short(server, path, 1000)? == (18, expected[..1000].to_vec()), "seed {seed}");
        marathon.http.fault("/v2/apps", Fault::Stall { after: 1000 });
        ensure!(cut_short(server, path, 1000)? == (28, expected[..1000].to_vec()), "seed {seed}");
        marathon.http.fault("/v2/apps", Fault::Endless);
        let (code, endless) = cut_short(server, path, expected.len() + 1)?;
        ensure!(code == 28 && endless.starts_with(&expected), "seed {seed}: {code}");
        marathon.http.fault("/v2/apps", Fault::Status(503));
        ensure!(curl(server, path, &[])?.1 == 503, "seed {seed}");
        ensure!(curl(server, "/ping", &[])?.0 == "pong", "another path is as it was");
        marathon.http.heal();
        ensure!(curl(server, path, &[])?.1 == 200, "seed {seed}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn tasks_and_their_ports_are_read_as_json_and_as_text() -> Result<()> {
    require(&["curl"]);
    let marathon = Marathon::recorded(7)?;
    let (json, _) = curl(marathon.http.addr, "/v2/tasks", &["-H", "Accept: application/json"])?;
    ensure!(
        serde_json::from_str::<Value>(&json)? == fixtures::json("marathon/tasks.json"),
        "{json}"
    );
    let (text, _) = curl(marathon.http.addr, "/v2/tasks", &["-H", "Accept: text/plain"])?;
    ensure!(text.as_bytes() == fixtures::bytes("marathon/tasks.txt"), "{text}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn each_task_has_its_own_port_in_its_environment() -> Result<()> {
    let tools = ["curl", "python3", "setpriv"];
    require(&tools);
    let (cluster, marathon) = live(1)?;
    let app = json!({
        "id": "/shop/web", "instances": 2, "labels": { "tier": "front" },
        "portDefinitions": [{ "port": 0, "name": "http-api" }, { "port": 10050 }],
        "cmd": "env > environment; exec python3 -m http.server --bind $HOST $PORT",
    });
    let (body, status) = curl(marathon.http.addr, "/v2/apps", &["--data", &app.to_string()])?;
    ensure!(status == 201, "{status} {body}");
    let running = until("both tasks run", SOON, || {
        let running = cluster.running("/shop/web");
        ensure!(running.len() == 2, "{running:?}");
        Ok(running)
    })?;
    for task in running {
        let [first, second] = task.ports[..] else { panic!("{task:?} has two ports") };
        let (environment, _) = curl((task.address, first).into(), "/environment", &[])?;
        for expected in [
            format!("PORT={first}"),
            format!("PORT0={first}"),
            format!("PORT1={second}"),
            format!("PORTS={first},{second}"),
            format!("PORT_10000={first}"),
            format!("PORT_10050={second}"),
            format!("PORT_HTTP_API={first}"),
            format!("HOST={}", task.address),
            format!("MESOS_TASK_ID={}", task.id),
            "MARATHON_APP_ID=/shop/web".to_owned(),
            "MARATHON_APP_LABEL_TIER=front".to_owned(),
        ] {
            ensure!(
                environment.lines().any(|line| line == expected),
                "{expected} in {environment}"
            );
        }
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn tasks_end_with_their_cluster() -> Result<()> {
    require(&["curl", "redis-server", "setpriv"]);
    let (cluster, marathon) = live(1)?;
    let app =
        json!({ "id": "/r", "container": { "docker": { "image": "redis" } }, "instances": 2 });
    curl(marathon.http.addr, "/v2/apps", &["--data", &app.to_string()])?;
    let running = until("both tasks run", SOON, || {
        let running = cluster.running("/r");
        ensure!(running.len() == 2, "{running:?}");
        Ok(running)
    })?;
    let answers = |task: &fakes::cluster::Running| {
        std::net::TcpStream::connect((task.address, task.ports[0])).is_ok()
    };
    ensure!(running.iter().all(answers), "{running:?}");
    drop(cluster);
    until("their ports are closed", SOON, || {
        ensure!(!running.iter().any(answers), "{running:?}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_master_that_does_not_lead_sends_its_clients_on() -> Result<()> {
    require(&["curl"]);
    let first = Mesos::recorded(1)?;
    let second = Mesos::recorded(2)?;
    first.follow(&second);
    let url = format!("{}/master/state", first.url());
    let mut command = Command::new("curl");
    command.args(["--silent", "--location", "--write-out", "\n%{url_effective}", &url]);
    let text = printed(command)?;
    let (body, from) = text.rsplit_once('\n').context("curl wrote no address")?;
    ensure!(from == format!("{}/master/state", second.url()), "{from}");
    let state: Value = serde_json::from_str(body)?;
    ensure!(state["leader"] == format!("master@{}", second.http.addr), "{}", state["leader"]);
    first.lose_its_leader();
    ensure!(curl(first.http.addr, "/master/state", &[])?.1 == 503, "no leader is no state");
    Ok(())
}
