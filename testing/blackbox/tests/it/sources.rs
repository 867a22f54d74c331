//! `source "file"`: the catalog follows a directory of files.

use anyhow::{Result, ensure};
use blackbox::expect::{contains, equals, has_field, has_length};
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use serde_json::Value;
use std::path::PathBuf;

/// An agent with a directory that is its source.
struct Listed {
    launch: Launch,
    directory: PathBuf,
}

impl Listed {
    fn of(launch: Launch) -> Listed {
        let directory = launch.dir().join("services.d");
        std::fs::create_dir_all(&directory).expect("the private directory can be written");
        Listed { launch, directory }
    }

    /// Starts the agent; the source reads the directory every second.
    fn start(&self) -> Result<Server> {
        let block = format!(
            "source \"file\" \"static\" {{ path = {:?} interval = \"1s\" }}",
            self.directory.display().to_string()
        );
        self.launch.clone().args(&["-node", "n1", "-hcl", &block]).start()
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.join(name), text).expect("the directory can be written");
    }

    fn remove(&self, name: &str) {
        std::fs::remove_file(self.directory.join(name)).expect("the file is there");
    }
}

/// The instances of a service as `ID on NODE at ADDRESS:PORT`.
fn instances(server: &Server, service: &str) -> Result<Vec<String>> {
    let rows = server.client().get_json(&format!("/v1/catalog/service/{service}"))?;
    let shown = |row: &Value| {
        let text = |key: &str| row[key].as_str().unwrap_or_default().to_owned();
        let id = text("ServiceID");
        let node = text("Node");
        let address = text("ServiceAddress");
        format!("{id} on {node} at {address}:{}", row["ServicePort"])
    };
    let mut shown: Vec<String> = rows.as_array().into_iter().flatten().map(shown).collect();
    shown.sort();
    Ok(shown)
}

#[track_caller]
fn becomes(server: &Server, service: &str, expected: &[&str]) -> Result<()> {
    until(&format!("{service}: {expected:?}"), SOON, || {
        equals(instances(server, service)?, expected)
    })
}

/// The source's status in the agent's report.
fn report(server: &Server) -> Result<Value> {
    let found = server.client().get_json("/v1/rutter/sources")?;
    ensure!(found.as_array().is_some_and(|all| all.len() == 1), "{found}");
    Ok(found[0].clone())
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_http_and_why_return_the_same_address() -> Result<()> {
    let listed = Listed::of(Launch::dev());
    listed.write("db.txt", "db 10.0.0.5:5432 primary\ndb [fd00::6]:5432\nweb :80\n");
    let server = listed.start()?;
    let expected =
        ["db-5432 on ip-10-0-0-5 at 10.0.0.5:5432", "db-5432 on ip-fd00--6 at fd00::6:5432"];
    becomes(&server, "db", &expected)?;
    becomes(&server, "web", &["web-80 on n1 at :80"])?;
    let dug = server.dig("primary.db.service.consul A")?;
    ensure!(dug.answer.len() == 1 && dug.answer[0].ends_with("10.0.0.5"), "{dug:?}");
    let healthy = server.client().get_json("/v1/health/service/db?passing&tag=primary")?;
    ensure!(healthy[0]["Node"]["Address"] == "10.0.0.5", "{healthy}");
    let why = server.client().get_json("/v1/rutter/why/db")?;
    ensure!(why["Instances"].as_array().is_some_and(|all| all.len() == 2), "{why}");
    // A node that was created for an address is removed with its last instance.
    listed.write("db.txt", "db 10.0.0.5:5432 primary\n");
    becomes(&server, "db", &expected[..1])?;
    until("the other node is removed", SOON, || {
        has_length(&server.client().get_json("/v1/catalog/nodes")?, 2)
    })
}

#[test]
fn an_error_in_one_file_affects_no_other_and_is_reported_by_cause() -> Result<()> {
    let listed = Listed::of(Launch::dev());
    listed.write("a.txt", "db 10.0.0.5:1\ndb 10.0.0.6:1\n");
    let server = listed.start()?;
    let both = ["db-1 on ip-10-0-0-5 at 10.0.0.5:1", "db-1 on ip-10-0-0-6 at 10.0.0.6:1"];
    becomes(&server, "db", &both)?;
    let cli = server.cli();
    cli.output(&["sources"])?;
    listed.write("a.txt", "db 10.0.0.5:1\ndb 10.0.0.6:x\ncache 10.0.0.7:1\n");
    becomes(&server, "cache", &["cache-1 on ip-10-0-0-7 at 10.0.0.7:1"])?;
    becomes(&server, "db", &both)?;
    let wrong = report(&server)?["Complaints"].clone();
    let causes = wrong.as_array().into_iter().flatten().map(|one| (&one["Cause"], &one["Count"]));
    let causes: Vec<String> = causes.map(|(cause, count)| format!("{cause} {count}")).collect();
    ensure!(causes == ["\"instances are kept\" 1", "\"line cannot be read\" 1"], "{wrong}");
    cli.run(&["sources"])?.has_output(2, &["a.txt:2:"])?;
    // A missing directory changes nothing.
    let away = listed.directory.with_extension("away");
    std::fs::rename(&listed.directory, &away)?;
    until("the failure is reported", SOON, || {
        has_field(&report(&server)?, "/Complaints/0/Cause", "directory cannot be read")
    })?;
    becomes(&server, "db", &both)?;
    std::fs::rename(&away, &listed.directory)?;
    listed.remove("a.txt");
    becomes(&server, "db", &[])
}

#[test]
fn checks_in_definitions_are_run() -> Result<()> {
    let listed = Listed::of(Launch::dev());
    let server = listed.start()?;
    let port = server.http.port();
    let service = |port: u16| {
        format!(
            "{{\"service\": {{\"name\": \"api\", \"port\": {port}, \"check\": {{\"tcp\": \
             \"127.0.0.1:{port}\", \"interval\": \"1s\"}}}}}}"
        )
    };
    let passing = |expected: usize| {
        until(&format!("{expected} passing"), SOON, || {
            has_length(&server.client().get_json("/v1/health/service/api?passing")?, expected)
        })
    };
    listed.write("api.json", &service(port));
    passing(1)?;
    // Nothing listens on port 1.
    listed.write("api.json", &service(1));
    passing(0)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_mass_loss_is_held_and_a_withdrawal_is_not() -> Result<()> {
    let listed = Listed::of(Launch::durable());
    let lines: String = (1..=20).map(|n| format!("db 10.0.0.{n}:1\n")).collect();
    listed.write("db.txt", &lines);
    let server = listed.start()?;
    let holds = |expected: usize| {
        until(&format!("{expected} of 20 are held"), SOON, || {
            let report = report(&server)?;
            ensure!(report["Held"] == expected && report["InCatalog"] == 20, "{report}");
            Ok(())
        })
    };
    holds(0)?;
    listed.remove("db.txt");
    holds(20)?;
    contains(&server.cli().output(&["why", "db"])?, &["held"])?;
    ensure!(server.dig("db.service.consul SRV")?.answer.len() > 2, "held instances are returned");
    listed.write("db.txt", &lines);
    holds(0)?;
    listed.remove("db.txt");
    holds(20)?;
    server.stop()?;
    let server = listed.launch.clone().args(&["-node", "n1"]).start()?;
    becomes(&server, "db", &[])
}

#[test]
fn a_source_removed_from_the_configuration_is_removed_with_its_instances() -> Result<()> {
    let listed = Listed::of(Launch::durable());
    listed.write("db.txt", "db 10.0.0.5:1\nweb :80\n");
    let server = listed.start()?;
    becomes(&server, "db", &["db-1 on ip-10-0-0-5 at 10.0.0.5:1"])?;
    server.stop()?;
    let server = listed.launch.clone().args(&["-node", "n1"]).start()?;
    becomes(&server, "db", &[])?;
    becomes(&server, "web", &[])
}

#[test]
fn a_source_that_is_renamed_keeps_its_instances() -> Result<()> {
    let listed = Listed::of(Launch::dev());
    listed.write("db.txt", "db 10.0.0.5:1\n");
    let block = |name: &str| {
        let path = listed.directory.display().to_string();
        std::fs::write(
            listed.launch.dir().join("sources.hcl"),
            format!("source \"file\" \"{name}\" {{ path = {path:?} }}\n"),
        )
    };
    block("old")?;
    let file = listed.launch.dir().join("sources.hcl").display().to_string();
    let server = listed.launch.clone().args(&["-node", "n1", "-config-file", &file]).start()?;
    let rows = ["db-1 on ip-10-0-0-5 at 10.0.0.5:1"];
    becomes(&server, "db", &rows)?;
    block("new")?;
    server.cli().output(&["reload"])?;
    until("the source has its new name", SOON, || {
        let report = report(&server)?;
        ensure!(report["Name"] == "new" && report["InCatalog"] == 1, "{report}");
        Ok(())
    })?;
    becomes(&server, "db", &rows)
}
