//! Commands and explanations agree with what is really served.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::dev_agent;
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};
use std::net::TcpListener;

fn register_with_check(server: &Server, name: &str, check: Value) -> Result<()> {
    let service = json!({ "Name": name, "Port": 80, "Check": check });
    server.client().register_service(&service)
}

fn is_served(server: &Server) -> Result<bool> {
    Ok(server.client().get_json("/v1/health/service/web?passing")? != json!([]))
}

#[test]
fn a_result_from_before_a_deployment_does_not_count_after_it() -> Result<()> {
    let (server, cli) = dev_agent()?;

    // No other test uses this address, so the port stays free while nothing listens.
    let address = TcpListener::bind("127.68.0.6:0")?.local_addr()?;
    register_with_check(
        &server,
        "web",
        json!({ "TCP": address, "Interval": "1000h", "Status": "passing" }),
    )?;
    ensure!(is_served(&server)?);

    cli.output(&["drain", "-force", "web@n1"])?;
    cli.output(&["drain", "-undo", "web@n1"])?;
    ensure!(!is_served(&server)?);

    cli.output(&["drain", "-force", "web@n1"])?;
    let ran = cli.run(&["drain", "-undo", "-wait", "-timeout=1ms", "web@n1"])?;
    ensure!(ran.code == 2 && ran.err.contains("still draining"), "{ran:?}");

    let _new_version = TcpListener::bind(address)?;
    cli.prints(&["drain", "-undo", "-wait", "web@n1"], "web on n1 is in use\n")?;
    ensure!(is_served(&server)?);
    Ok(())
}

#[test]
fn maintenance_from_the_catalog_is_listed_and_ended_by_the_agent() -> Result<()> {
    let (server, cli) = dev_agent()?;
    register_with_check(&server, "web", Value::Null)?;

    for (id, instance) in [("_node_maintenance", ""), ("_service_maintenance:web", "web")] {
        let check = json!({ "CheckID": id, "Name": "m", "Status": "critical", "ServiceID": instance, "Notes": "new disk" });
        let row = json!({ "Node": "n1", "SkipNodeUpdate": true, "Check": check });
        server.client().register_in_catalog(&row)?;
        ensure!(!is_served(&server)?);
        contains(&cli.output(&["maint"])?, &["new disk"])?;

        let selector: &[&str] = if instance.is_empty() { &[] } else { &["-service", instance] };
        let ran = cli.run(&[&["maint", "-disable"], selector].concat())?;
        ensure!(ran.code == 0, "{ran:?}");
        ensure!(is_served(&server)?);
    }
    Ok(())
}

#[test]
fn an_agent_without_a_token_for_dns_does_not_call_a_healthy_instance_withheld() -> Result<()> {
    let config =
        r#"acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }"#;
    let server = Launch::dev().hcl(config).listen()?;
    let cli = server.cli().env("CONSUL_HTTP_TOKEN", "root");
    eventually("the token", || cli.output(&["services", "register", "-name=web", "-port=80"]))?;

    let table = server.client().get_json("/v1/rutter/instances?service=web&token=root")?;
    ensure!(table["Rows"][0]["ID"] == "web" && table["Rows"][0]["Withheld"].is_null(), "{table}");
    contains(&cli.output(&["why", "web"])?, &["other agents may serve it"])
}

#[test]
fn the_doctor_reports_each_check_with_a_malformed_target() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let targets = [
        ("HTTP", "/health"),
        ("HTTP", "localhost:8081/health"),
        ("HTTP", "127.0.0.1:8081"),
        ("HTTP", "http://127.0.0.1:99999/"),
        ("TCP", "127.0.0.1"),
        ("TCP", "127.0.0.1:99999"),
        ("TCP", "http://127.0.0.1:80"),
    ];
    for (number, (kind, target)) in targets.into_iter().enumerate() {
        register_with_check(
            &server,
            &format!("slip{number}"),
            json!({ kind: target, "Interval": "1s" }),
        )?;
    }

    eventually("all findings", || {
        let found = cli.run(&["doctor"])?.out.matches("can never pass").count();
        ensure!(found == targets.len(), "{}", server.client().get_json("/v1/agent/checks")?);
        Ok(())
    })?;
    contains(&cli.run(&["why", "slip0"])?.out, &["remedy: register the check again"])
}

#[test]
fn the_doctor_accepts_a_large_service_whose_clients_are_sent_to_tcp() -> Result<()> {
    let server = Launch::dev().start()?;
    for number in 1..=30 {
        let service =
            json!({ "Service": "web", "Address": format!("10.1.0.{number}"), "Port": 80 });
        let row =
            json!({ "Node": format!("app-{number}"), "Address": "10.0.0.1", "Service": service });
        server.client().register_in_catalog(&row)?;
    }

    contains(&server.cli().output(&["doctor"])?, &["0 problems"])
}

#[test]
fn a_lock_fails_if_its_program_never_runs() -> Result<()> {
    let (_server, cli) = dev_agent()?;
    cli.prints(&["lock", "job", "--", "echo", "ran"], "ran\n")?;

    for shell in ["-shell=true", "-shell=false"] {
        let ran = cli.run(&["lock", shell, "job", "/no/such/program"])?;
        ensure!(ran.code == 1, "{ran:?}");
    }
    Ok(())
}
