//! `rutter drain` takes instances out of use, and `rutter converge` waits until a change is in effect.

use anyhow::{Result, ensure};
use blackbox::commands::Cli;
use blackbox::expect::{contains, lacks};
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use std::path::PathBuf;

/// An agent with the service `web` three times: its own, one of a source, and one that a client wrote to the catalog.
/// Returns also the directory of the source.
fn start(ttl: &str) -> Result<(Server, Cli, PathBuf)> {
    let launch = Launch::dev();
    let directory = launch.dir().join("services.d");
    std::fs::create_dir_all(&directory)?;
    std::fs::write(directory.join("web.txt"), "web 10.0.0.5:80\n")?;
    let source = format!("source \"file\" \"static\" {{ path = {directory:?} interval = \"1s\" }}");
    let dns = format!("dns_config {{ service_ttl {{ \"*\" = {ttl:?} }} }}");
    let server = launch.args(&["-node", "n1", "-hcl", &source, "-hcl", &dns]).start()?;
    let mut client = server.client();
    client.register_service(OWN)?;
    let written = r#"{"Node":"n2","Address":"10.0.0.6","Service":{"Service":"web","Port":80}}"#;
    client.register_in_catalog(written)?;
    serves(&server, 3)?;
    let cli = server.cli();
    Ok((server, cli, directory))
}

const OWN: &str = r#"{"Name":"web","Port":80}"#;

/// Waits until DNS and HTTP serve so many instances.
#[track_caller]
fn serves(server: &Server, expected: usize) -> Result<()> {
    until(&format!("{expected} served"), SOON, || {
        let healthy = server.client().get_json("/v1/health/service/web?passing")?;
        let dug = server.dig("+tcp web.service.consul A")?;
        let found = (healthy.as_array().map(Vec::len), dug.answer.len());
        ensure!(found == (Some(expected), expected), "{found:?}");
        Ok(())
    })
}

#[test]
fn the_last_served_instance_is_drained_after_a_warning() -> Result<()> {
    let (server, cli) = blackbox::commands::dev_agent()?;
    for (id, status) in [("a", "passing"), ("b", "warning"), ("c", "critical")] {
        let body =
            serde_json::json!({"ID": id, "Name": "web", "Check": {"TTL": "1h", "Status": status}});
        server.client().register_service(&body)?;
    }
    for (words, warns) in [
        (&["a@n1"][..], false),
        (&["b@n1"], true),
        (&["b@n1"], false),
        (&["web@n1", "-undo"], false),
        (&["web@n1"], true),
        (&["web@n1", "-undo"], false),
        (&["web@n1", "-force"], false),
    ] {
        let ran = cli.run(&[&["drain"], words].concat())?;
        let warning = "Warning: no other instance of web is served; clients will find none\n";
        ensure!(ran.code == 0 && ran.err == if warns { warning } else { "" }, "{words:?}: {ran:?}");
        ensure!(ran.out.contains("is draining") != words.contains(&"-undo"), "{ran:?}");
    }
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn a_drained_instance_is_withheld_until_its_draining_ends() -> Result<()> {
    let (server, cli, directory) = start("0s")?;
    for (served, node) in [(2, "n1"), (1, "ip-10-0-0-5"), (0, "n2")] {
        let name = format!("web@{node}");
        let output = cli.output(&["drain", &name, "-wait", "-force", "-reason=new kernel"])?;
        let first = output.lines().next();
        let last = output.lines().last();
        ensure!(first.is_some_and(|line| line.ends_with("is draining: new kernel")), "{output}");
        ensure!(last == Some("Nothing uses them any more"), "{output}");
        serves(&server, served)?;
        let why = cli.run(&["why", &name])?;
        ensure!(why.out.contains("it is draining") && why.out.contains("drain -undo"), "{why:?}");
    }
    // Neither the agent nor the source puts its instance back into use.
    server.client().register_service(OWN)?;
    std::fs::write(directory.join("db.txt"), "db 10.0.0.5:5432")?;
    until("the source is applied again", SOON, || {
        let rows = server.client().get_json("/v1/catalog/service/db")?;
        ensure!(rows.as_array().is_some_and(|rows| !rows.is_empty()));
        Ok(())
    })?;
    serves(&server, 0)?;
    cli.prints(&["drain", "web@n1", "-undo"], "web on n1 is in use\n")?;
    serves(&server, 1)?;

    // A drain also outlasts a deregistration.
    let gone = r#"{"Node":"n2","ServiceID":"web"}"#;
    server.client().deregister_from_catalog(gone)?;
    let written = r#"{"Node":"n2","Address":"10.0.0.6","Service":{"Service":"web","Port":80}}"#;
    server.client().register_in_catalog(written)?;
    serves(&server, 1)?;

    cli.prints(&["drain", "web@n2", "-undo"], "web on n2 is in use\n")?;
    serves(&server, 2)?;
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn draining_waits_for_clients_that_keep_dns_responses() -> Result<()> {
    let (server, cli, _) = start("1h")?;
    let ran = cli.run(&["drain", "web@n1", "-wait", "-timeout=100ms"])?;
    let waits = "clients may use an earlier DNS response with web for 3";
    ensure!(ran.code == 2 && ran.out.contains(waits) && ran.err.contains(waits), "{ran:?}");
    server.stop()?;
    let (server, cli, _) = start("2s")?;
    contains(&cli.output(&["drain", "web@n1", "-wait"])?, &["Waiting:", "for 2 more seconds"])?;
    // When it is repeated, the time has passed already.
    lacks(&cli.output(&["drain", "web@n1", "-wait"])?, "Waiting:")?;
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn an_unknown_name_is_reported_with_the_most_similar_one() -> Result<()> {
    let (server, cli, _) = start("0s")?;
    cli.fails(
        &["drain", "wbe@n1"],
        1,
        "node \"n1\" has no service or instance \"wbe\"; did you mean \"web\"?\n",
    )?;
    cli.fails(&["drain", "web@n11"], 1, "there is no node \"n11\"; did you mean \"n1\"?\n")?;
    cli.fails(&["drain", "web"], 1, "\"web\" has no node; use SERVICE@NODE\n")?;
    cli.fails(&["drain", "@n1"], 1, "\"@n1\" has no service; use SERVICE@NODE\n")?;
    cli.fails(&["haproxy", "status"], 1, "No sink \"haproxy\" is configured\n")?;
    let missing = server.client().get("/v1/rutter/sinks/haproxy/edge/status")?;
    ensure!(
        missing.status == 404 && missing.text().contains("no sink is configured"),
        "{missing:?}"
    );
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn convergence_is_reported_for_an_index_that_exists() -> Result<()> {
    let (server, cli, _) = start("0s")?;
    let output = cli.output(&["converge"])?;
    ensure!(output.starts_with("Index ") && output.ends_with(" is applied by dns\n"), "{output}");
    cli.prints(&["converge", "-index=1"], "Index 1 is applied by dns\n")?;
    let ran = cli.run(&["converge", "-index=99999"])?;
    ensure!(
        ran.code == 1 && ran.err.starts_with("Error: index 99999 is not in the catalog yet"),
        "{ran:?}"
    );
    server.stop()
}
