//! Restarts that no client notices, and ends that clients must notice at once.
//!
//! These agents replace themselves. `cargo xtask soak system` restarts the packaged service under the real systemd.

mod command;
mod next_start;
mod rolling;
mod service_manager;

use std::fs;
use std::io::{BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::os::unix::net::UnixStream;
use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::binary::rutter;
use blackbox::cluster::{Cluster, eventually, on_hosts};
use blackbox::http::{Http, read_response};
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Process};
use blackbox::tools::printed;
use blackbox::wait::{SOON, until_true};
use serde_json::json;

const REGISTER: &str = "/v1/agent/service/register";

pub fn send_restart_signal(process: &Process) -> Result<()> {
    let mut kill = Command::new("sh");
    kill.args(["-c", &format!("kill -40 {}", process.pid())]);
    printed(kill).map(drop)
}

/// Restarts an agent, and waits until the next program serves.
fn restart(process: &Process) -> Result<()> {
    process.wait_for_output(&["agent running"])?;
    let starts = || process.output().matches("agent running").count();
    let before = starts();

    send_restart_signal(process)?;
    eventually("the next start", || {
        ensure!(starts() > before, "{}", process.output());
        Ok(())
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_restart_applies_changed_addresses_and_refuses_a_broken_configuration() -> Result<()> {
    on_own_machine(&[], || {
        let launch = Launch::bare(&["agent", "-server", "-bootstrap", "-bind=127.0.0.1"]);
        let file = launch.dir().join("agent.hcl");
        let socket = launch.dir().join("http.sock");
        let data = launch.dir().join("data");
        let configure = |ip: &str, ports: &str| {
            let http = format!("{ip} unix://{}", socket.display());
            fs::write(
                &file,
                format!("data_dir = {data:?} addresses {{ http = {http:?} }} ports {{ {ports} }}"),
            )
        };
        configure("127.0.0.1", "")?;
        let server = launch.args(&["-config-file"]).args(&[&file]).start()?;
        let created = fs::metadata(&socket)?.mtime_nsec();

        configure("127.0.0.1", "dns = ")?;
        send_restart_signal(&server.process)?;
        server.process.wait_for_output(&["not restarted"])?;
        server.still_responds()?;

        configure("0.0.0.0", "dns = 8601")?;
        restart(&server.process)?;
        Http::new("127.0.0.2:8500".parse()?).get_json("/v1/catalog/nodes")?;
        TcpStream::connect("127.0.0.1:8601")?;
        ensure!(TcpStream::connect("127.0.0.1:8600").is_err(), "the old port is still open");

        ensure!(fs::metadata(&socket)?.mtime_nsec() == created, "the Unix socket was replaced");
        let mut stream = UnixStream::connect(&socket)?;
        stream.write_all(b"GET /v1/catalog/nodes HTTP/1.1\r\nHost: h\r\n\r\n")?;
        read_response(&mut BufReader::new(stream))?.expect_status(200)?;
        server.stop()
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_upgrade_that_outlasts_failure_detection_ends_no_session() -> Result<()> {
    on_hosts(2, |cluster| {
        cluster.nodes[0].start_with(&["-bootstrap"])?;
        let directory = tempfile::tempdir()?;
        let program = directory.path().join("rutter");
        symlink(rutter(), &program)?;

        let agent = &mut cluster.nodes[1];
        agent.use_client_agent();
        agent.start_by(&agent.launch()?.program(&program))?;
        let session = eventually("a session", || agent.http().create_session(&json!({})))?;

        // Of two members, one is declared failed within 6 s.
        let slow = format!(
            "#!/bin/sh\n[ $1 = version ] || sleep 10\necho upgraded\nexec {:?} \"$@\"\n",
            rutter()
        );
        fs::remove_file(&program)?;
        fs::write(&program, slow)?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
        restart(&agent.server().process)?;

        agent.server().process.wait_for_output(&["upgraded"])?;
        agent.http().put_ok(&format!("/v1/session/renew/{session}"), "").map(drop)
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_agent_that_has_left_runs_its_checks_at_once_and_keeps_its_maintenance() -> Result<()> {
    on_own_machine(&[], || {
        let server = Launch::durable().start()?;
        let launch = Launch::client_of(&server, "a1").args(&["-bind=127.0.0.2"]);
        let agent = launch.start_until_leader()?;
        let has_checks = |state: &str, text: &str| {
            let found = server.client().get(&format!("/v1/health/state/{state}"));
            found.is_ok_and(|found| found.text().contains(text))
        };

        let web = TcpListener::bind("127.0.0.1:0")?;
        let check = json!({ "TCP": web.local_addr()?, "Interval": "24h" });
        agent.client().put_ok(REGISTER, json!({ "Name": "web", "Check": check }).to_string())?;
        agent.client().put_ok("/v1/agent/maintenance?enable=true", "")?;
        until_true("the registration", SOON, || has_checks("any", "service:web"))?;

        agent.stop()?;
        until_true("the leave", SOON, || !has_checks("any", "service:web"))?;

        let _agent = launch.listen()?;
        until_true("the first probe", SOON, || has_checks("passing", "service:web"))?;
        ensure!(has_checks("critical", "_node_maintenance"));
        Ok(())
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_leader_whose_machine_shuts_down_is_withdrawn_and_keeps_its_vote() -> Result<()> {
    on_hosts(3, |cluster| {
        let directory = tempfile::tempdir()?;
        let marker = directory.path().join("shutdown");
        for node in &mut cluster.nodes {
            // Failure detection would take longer than the test waits.
            node.flags.push("-hcl=gossip_lan { suspicion_mult = 100 }".to_owned());
            node.env.push(("RUTTER_SHUTDOWN_MARKER", marker.display().to_string()));
        }
        let leader = cluster.start_all()?;
        let other = cluster.others(leader)[0];
        cluster.nodes[leader].http().put_ok(REGISTER, r#"{"Name":"web"}"#)?;
        let serves = |cluster: &Cluster, count: usize| {
            cluster.nodes[other].passing("web").is_ok_and(|nodes| nodes.len() == count)
        };
        until_true("the registration", SOON, || serves(cluster, 1))?;

        fs::create_dir(&marker)?;
        cluster.nodes[leader].take().stop()?;
        until_true("the withdrawal", SOON, || serves(cluster, 0))?;
        ensure!(cluster.nodes[other].voters()?.len() == 3);

        cluster.nodes[leader].start()?;
        until_true("the return", SOON, || serves(cluster, 1))
    })
}
