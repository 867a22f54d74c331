//! `rutter doctor` with each kind of wrong registration, and with a host whose clock is wrong.

use anyhow::{Result, ensure};
use blackbox::clock::WallClock;
use blackbox::cluster::eventually;
use blackbox::expect::equals;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

fn findings(at: &Server, query: &str) -> Result<Vec<String>> {
    let found = at.client().get_json(&format!("/v1/rutter/doctor{query}"))?;
    let line = |it: &Value| {
        let words =
            ["Severity", "Kind", "Service", "Node"].map(|name| it[name].as_str().unwrap_or("?"));
        words.join(" ").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    Ok(found["Findings"].as_array().into_iter().flatten().map(line).collect())
}

#[test]
fn each_kind_of_wrong_registration_is_found_and_none_in_a_sound_catalog() -> Result<()> {
    let server = Launch::dev().hcl("dns_config { enable_truncate = false }").start()?;
    let cli = server.cli();
    let mut http = server.client();
    http.register_service(r#"{"Name": "sound", "Port": 80}"#)?;
    cli.prints(&["doctor"], "0 problems, 0 notes\n")?;
    http.deregister_service("sound")?;
    let mut register = |service: &str, id: &str, address: &str, port: u16| {
        let service = json!({ "ID": id, "Service": service, "Address": address, "Port": port });
        http.register_in_catalog(json!({ "Node": "n2", "Address": "10.0.0.2", "Service": service }))
    };
    register("local", "local", "127.0.0.1", 80)?;
    register("portless", "portless", "", 0)?;
    register("api.v2", "dotted", "", 81)?;
    register("my_app", "underscore", "", 82)?;
    register("twice", "one", "", 83)?;
    register("twice", "two", "10.0.0.2", 83)?;
    for number in 1..=60 {
        register("large", &format!("large-{number}"), &format!("10.1.0.{number}"), 80)?;
        register("fits", &format!("fits-{}", number % 5), &format!("10.2.0.{}", number % 5), 80)?;
    }
    http.register_check(r#"{"Name": "cron", "TTL": "1h"}"#)?;
    let check =
        json!({ "Name": "ssh", "Status": "passing", "Definition": { "TCP": "10.0.0.2:22" } });
    let body = json!({ "Node": "n2", "SkipNodeUpdate": true, "Check": check });
    http.register_in_catalog(&body)?;
    let expected = [
        "problem answer-size large",
        "problem check n2",
        "problem dns-name api.v2",
        "problem duplicate twice n2",
        "problem loopback local n2",
        "note check n1",
        "note dns-name my_app",
        "note port portless n2",
    ];
    eventually("all findings", || equals(&findings(&server, "")?, &expected))?;
    let ran = cli.run(&["doctor"])?;
    let lines = "note: port\n  portless of portless on n2: it has port 0, to which no client can connect\n  remedy: ";
    ensure!(
        ran.code == 2 && ran.out.contains(lines) && ran.out.ends_with("5 problems, 3 notes\n"),
        "{ran:?}"
    );

    cli.run(&["status", "-all"])?.has_output(2, &[lines, "Disk free"])
}

#[test]
fn a_host_whose_clock_differs_is_named() -> Result<()> {
    let server = Launch::durable().start()?;
    let clock = WallClock::new()?;
    let launch = Launch::client_of(&server, "late");
    let agent =
        clock.env()?.into_iter().fold(launch, |it, (name, value)| it.env(name, value)).listen()?;
    eventually("agreement", || {
        ensure!(
            agent.client().get_json("/v1/catalog/nodes")?[1].is_object()
                && findings(&agent, "")?.is_empty()
        );
        Ok(())
    })?;
    clock.set(-90)?;
    eventually("the difference", || {
        let ran = server.cli().run(&["doctor"])?;
        ensure!(
            ran.code == 2 && ran.out.contains("node late: its clock is 90 s behind"),
            "{ran:?}"
        );
        Ok(())
    })
}

#[test]
fn a_token_gets_only_the_findings_about_what_it_may_read() -> Result<()> {
    let acl = json!({ "enabled": true, "default_policy": "deny", "tokens": { "initial_management": "root" } });
    let server = Launch::dev().config(&json!({ "acl": acl })).listen()?;
    let body = r#"{"Node": "n 2", "Address": "127.0.0.2", "Service": {"Service": "a.b"}}"#;
    eventually("the token", || server.client().put_ok("/v1/catalog/register?token=root", body))?;
    ensure!(findings(&server, "?token=root")?.len() == 3 && findings(&server, "")?.is_empty());

    let ran = server.cli().run(&["doctor"])?;
    ensure!(ran.code == 2 && ran.out.contains("Clocks were not compared"), "{ran:?}");
    ensure!(ran.out.ends_with("there may be more in what was not examined\n"), "{ran:?}");
    Ok(())
}

#[test]
fn names_that_fail_behind_some_resolvers_are_noted() -> Result<()> {
    let server = Launch::dev().start()?;
    let mut http = server.client();
    let mut register = |service: &str, address: &str| {
        let service = json!({ "ID": address, "Service": service, "Address": address, "Port": 80 });
        let body = json!({ "Node": "n2", "Address": "10.0.0.2", "Service": service });
        http.register_in_catalog(&body)
    };

    register("foreign", "db.example.test")?;
    register("ours", "n2.node.consul")?;
    for number in 1..=100 {
        register("most", &format!("10.1.0.{number}"))?;
        register("too-many", &format!("10.2.0.{number}"))?;
    }
    register("too-many", "10.2.0.101")?;

    let mut notes = findings(&server, "")?;
    notes.retain(|finding| finding.starts_with("note"));
    ensure!(notes == ["note host-name foreign n2", "note record-set too-many"], "{notes:?}");
    Ok(())
}
