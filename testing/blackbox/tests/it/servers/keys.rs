//! The gossip key is replaced while the cluster serves.

use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::{eventually, three_on_loopback_with};
use blackbox::expect::replicates;
use blackbox::golang;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, printed};

const OLD: &str = "i0P+gFTkLPg0h53eNYjydg==";
const NEW: &str = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=";

/// Notices a failure within about a second.
const FAST: &str = r#"-hcl=gossip_lan { probe_interval = "250ms" probe_timeout = "150ms" }"#;

/// A client agent with the old key.
fn agent(name: &str, server: &Server) -> Launch {
    Launch::client().args(&[
        "-node",
        name,
        "-encrypt",
        OLD,
        "-retry-join",
        &server.gossip.to_string(),
    ])
}

/// Waits until so many members are alive and have exactly these keys.
fn have(at: &Server, members: usize, keys: &[&str]) -> Result<()> {
    eventually("the keys of all members", || {
        let pool = at.client().get_json("/v1/operator/keyring?local-only=true")?[0].take();
        let expected = keys.iter().map(|key| (*key, members)).collect::<serde_json::Value>();
        ensure!(pool["NumNodes"] == members && pool["Keys"] == expected, "{pool}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn consuls_clients_replace_the_key_of_servers_and_agents() -> Result<()> {
    let go = golang::program("api")?;
    let packages = installed("python");
    let [leader, follower, _other] =
        three_on_loopback_with(|launch| launch.args(&["-encrypt", OLD]))?;
    let client = agent("c1", &leader).start()?;
    let [mut go, mut python] = [go, "python3".into()].map(Command::new);
    go.arg("operate");
    python.arg("-B").arg(workspace().join("testing/clients/python/operate.py"));
    python.env("PYTHONPATH", packages);
    for (mut program, at, old, new) in [(go, &client, OLD, NEW), (python, &follower, NEW, OLD)] {
        have(at, 4, &[old])?;
        program.args([&at.http.to_string(), old, new]);
        program.env_remove("CONSUL_HTTP_ADDR").env_remove("CONSUL_HTTP_TOKEN");
        let output = printed(program)?;
        ensure!(output.ends_with("walked through\n"), "it ended early:\n{output}");
        replicates(&client, &follower, new)?;
    }
    Ok(())
}

#[test]
fn an_agent_that_was_down_catches_up_and_keeps_the_new_key() -> Result<()> {
    let server = Launch::durable().args(&["-encrypt", OLD, FAST]).start()?;
    let launch = agent("c1", &server);
    let cli = server.cli();
    let kill = |agent: Server| {
        agent.kill()?;
        eventually("its failure", || cli.output(&["members", "-status=failed"]))
    };
    kill(launch.start()?)?;
    for change in ["-install", "-use"] {
        let ran = cli.run(&["keyring", change, NEW])?;
        ensure!(
            ran.code == 0 && ran.err.contains("failed members were not changed: c1"),
            "{ran:?}"
        );
    }
    let client = launch.listen()?;
    have(&server, 2, &[OLD, NEW])?;
    replicates(&client, &server, "caught up")?;
    let file = std::fs::read_to_string(launch.dir().join("data/serf/local.keyring"))?;
    ensure!(file == format!(r#"["{NEW}","{OLD}"]"#), "{file}");

    eventually("the removal", || cli.output(&["keyring", "-remove", OLD]))?;
    kill(client)?;
    let client = launch.listen()?;
    have(&client, 2, &[NEW])?;
    replicates(&client, &server, "restarted with the old flag")?;

    let late = agent("c2", &server).listen()?;
    late.process.wait_for_output(&["gossip keys (-encrypt) of both nodes differ"]).map(drop)
}
