//! The machines of an autoscaling group come and go without needing attention.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::setup::{Machine, Site};

/// Waits until `rutter status` counts one failed member and exits with `code`, and returns its output.
fn status(machine: &Machine, code: i32) -> Result<String> {
    eventually("the status", || {
        let output = machine.command(&["status"]).output()?;
        let text = String::from_utf8(output.stdout)?;

        ensure!(text.contains("1 failed") && !text.contains("0 degraded"), "{text}");
        ensure!(output.status.code() == Some(code), "{text}");
        Ok(text)
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_vanished_machine_of_a_group_needs_attention_only_below_the_minimum() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let mut agents = [site.machine("a1", 2)?, site.machine("a2", 3)?];
    server.init(&[])?;

    let invitation = server.rutter(&["invite", "-service=web", "-uses=2"])?;
    for agent in &mut agents {
        agent.join(&invitation, &[])?;
        agent.rutter(&["services", "register", "-name=web", "-port=80"])?;
    }
    server.rutter(&["services", "find", "web", "-wait", "-min=2"])?;

    let [vanished, survivor] = &mut agents;
    vanished.kill();

    let token = server.rutter(&["credentials", "-token"])?;
    status(&server, 0)?;
    status(survivor, 0)?;
    survivor.rutter(&["status", "-wait=30s", &format!("-token={token}")])?;

    let url = format!("http://127.0.0.1:8500/v1/rutter/service-metrics?token={token}");
    let metrics = server.host.curl(&[&url])?;
    ensure!(metrics.contains(r#"rutter_service_departed_instances{service="web"} 1"#), "{metrics}");

    server.rutter(&["services", "min-healthy", "web", "2"])?;
    ensure!(status(&server, 2)?.contains("members-failed: Member a1 has failed"));
    status(survivor, 2)?;
    Ok(())
}
