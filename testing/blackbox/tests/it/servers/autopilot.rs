//! The leader gives new servers their votes and removes failed ones, as autopilot is configured.

use anyhow::{Result, ensure};
use blackbox::cluster::{eventually, three_on_loopback_with};
use blackbox::commands::Cli;
use blackbox::expect::has_field;
use blackbox::findings::Finding;
use blackbox::server::{Launch, Server};
use serde_json::json;

/// Notices a failure within about a second.
const FAST: &str = r#"-hcl=gossip_lan { probe_interval = "250ms" probe_timeout = "150ms" }"#;

/// Waits until `operator health` exits with 2 and has this text.
fn reports(cli: &Cli, text: &str) -> Result<()> {
    eventually(text, || cli.run(&["operator", "health"])?.has_output(2, &[text]))
}

/// Waits until the log has so many servers with a vote and without one.
fn votes(at: &Server, voters: usize, non_voters: usize) -> Result<()> {
    eventually("the servers of the log", || {
        let listed = at.client().get_json("/v1/operator/raft/configuration")?["Servers"].take();
        let with = |vote: bool| {
            listed.as_array().into_iter().flatten().filter(|it| it["Voter"] == vote).count()
        };
        ensure!(with(true) == voters && with(false) == non_voters, "{listed}");
        Ok(())
    })
}

#[test]
fn a_failed_server_is_replaced_and_no_removal_loses_the_majority() -> Result<()> {
    let slow = r#"-hcl=autopilot { server_stabilization_time = "1h" }"#;
    let [first, second, third] = three_on_loopback_with(|launch| launch.args(&[FAST, slow]))?;
    let cli = second.cli();
    let name = first.client().get_json("/v1/agent/self")?["Config"]["NodeName"].take();
    let name = name.as_str().unwrap_or_default();
    let address = first.server.to_string();
    third.kill()?;
    reports(&cli, "Remedy: start it")?;
    for words in [
        &["leave"][..],
        &["force-leave", name],
        &["operator", "raft", "remove-peer", "-address", &address],
    ] {
        eventually("the refusal", || {
            ensure!(
                cli.output(&["members", "-status=alive"])?.lines().count() == 3,
                "two are alive"
            );
            cli.output(&["members", "-status=failed"])
        })?;
        cli.run(words)?.has_error(1, &["would not be a majority"])?;
    }
    votes(&second, 3, 0)?;

    let join = ["-bootstrap-expect=3", "-node=n4", FAST, "-retry-join", &first.gossip.to_string()];
    let _new = Launch::durable().args(&join).listen()?;
    reports(&cli, "Server n4 has no vote yet")?;
    votes(&second, 3, 1)?;
    let changed = ["operator", "autopilot", "set-config", "-server-stabilization-time=500ms"];
    cli.prints(&changed, "Configuration updated!\n")?;
    votes(&second, 3, 0)?;
    eventually("a healthy cluster", || {
        let health = second.client().get_json("/v1/operator/autopilot/health")?;
        has_field(&health, "/FailureTolerance", 1)
    })
}

#[test]
#[ignore = "full tier: slow"]
fn five_servers_that_have_shrunk_are_reported_with_min_quorum() -> Result<()> {
    let launch = |name| Launch::durable().args(&["-bootstrap-expect=5", "-node", name]);
    let first = launch("n1").listen()?;
    let mut others = Vec::new();
    for name in ["n2", "n3", "n4"] {
        others.push(launch(name).retry_join(&first).listen()?);
    }
    let last = launch("n5").retry_join(&first).listen()?;
    votes(&first, 5, 0)?;

    last.kill()?;
    let cli = first.cli();
    Finding::wait_for(&cli, "voters-removed", &["4 of 5 servers"])?
        .ends_by("-min-quorum=5", || cli.output(&["force-leave", "n5"]).map(drop))
}

/// The leader needs it if the agent is gone, and Consul's API does not show it.
#[test]
fn the_limit_of_an_agents_check_is_not_shown_in_the_catalog() -> Result<()> {
    let server = Launch::dev().start()?;
    let check = json!({ "TTL": "1m", "DeregisterCriticalServiceAfter": "5m" });
    let mut http = server.client();
    http.register_service(json!({ "Name": "db", "Check": check }))?;
    eventually("the check", || {
        has_field(&http.get_json("/v1/health/checks/db")?, "/0/Definition", json!({}))
    })
}
