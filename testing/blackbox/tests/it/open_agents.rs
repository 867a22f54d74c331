//! An agent that strangers could use starts only by choice, or because it was open before its upgrade.

use anyhow::{Result, ensure};
use blackbox::binary::rutter;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use std::fs;

const VARIABLE: &str = "RUTTER_INSECURE";

/// A server whose API every machine reaches, and for which nobody has chosen that.
fn open_server() -> Launch {
    Launch::durable().args(&["-client=0.0.0.0"]).env(VARIABLE, "")
}

/// Starts an open server with a data directory as 0.3 leaves it. `agent.hcl` is its empty configuration file.
fn start_upgraded(launch: Launch) -> Result<(Launch, Server)> {
    let file = launch.dir().join("agent.hcl");
    fs::write(&file, "")?;
    let launch = launch.args(&["-config-file"]).args(&[file]);

    launch.clone().args(&["-insecure"]).start()?.stop()?;
    fs::remove_file(launch.dir().join("data/defaults.json"))?;

    let server = launch.start()?;
    Ok((launch, server))
}

#[test]
fn an_open_agent_does_not_start_and_leaves_nothing_that_would_let_it() -> Result<()> {
    let launch = open_server();

    for _ in 0..2 {
        let (status, output) = launch.run()?;
        ensure!(status.code() == Some(1), "{output}");
        contains(&output, &["use the API without a token", "`rutter init`", "-insecure"])?;
    }

    let (status, output) = launch.env(VARIABLE, "maybe").run()?;
    ensure!(status.code() == Some(1) && output.contains("must be 1 or 0"), "{output}");
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn each_way_to_choose_an_open_agent_starts_it_without_a_finding() -> Result<()> {
    on_own_machine(&[], || {
        let directory = tempfile::tempdir()?;
        let consul = directory.path().join("consul");
        std::os::unix::fs::symlink(rutter(), &consul)?;

        for launch in [
            open_server().args(&["-insecure"]),
            open_server().hcl("insecure = true"),
            open_server().env(VARIABLE, "1"),
            open_server().program(&consul),
            Launch::dev().args(&["-client=0.0.0.0"]).env(VARIABLE, ""),
        ] {
            let server = launch.start()?;
            server.cli().output(&["status", "-wait"])?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_upgraded_open_server_runs_and_is_reported_until_the_choice_is_written_down() -> Result<()> {
    on_own_machine(&[], || {
        let (launch, server) = start_upgraded(open_server())?;
        server.stop()?;
        let server = launch.start()?;

        let cli = server.cli();
        let finding = Finding::wait_for(&cli, "insecure", &["use the API without a token"])?;
        ensure!(cli.run(&["status"])?.code == 2);

        finding.ends_by("set insecure = true", || {
            fs::write(launch.dir().join("agent.hcl"), "insecure = true")?;
            cli.output(&["reload"]).map(drop)
        })
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_upgraded_open_server_is_reported_until_it_is_secured() -> Result<()> {
    on_own_machine(&[], || {
        let (launch, server) = start_upgraded(open_server())?;
        let finding = Finding::wait_for(&server.cli(), "insecure", &[])?;
        ensure!(finding.text.contains("rutter operator secure"), "{finding:?}");

        let token = launch.dir().join("management.token");
        let output = format!("-token-out={}", token.display());
        server.cli().output(&["operator", "secure", "-no-transition", &output])?;

        let token = fs::read_to_string(token)?;
        let operator = server.cli().env("CONSUL_HTTP_TOKEN", token.trim());
        blackbox::cluster::eventually("the end of the finding", || {
            let status = operator.run(&["status"])?.out;
            ensure!(status.contains("Leader") && !status.contains("insecure"), "{status}");
            Ok(())
        })
    })
}
