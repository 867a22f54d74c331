//! Services and checks defined in configuration files: at the start, after a reload, after a restart.

use anyhow::{Result, ensure};
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use nix::fcntl::{OFlag, open};
use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use serde_json::Value;
use std::path::PathBuf;

const WEB: &str = r#"
service {
  name = "web"
  id = "web-1"
  port = 80
  tags = ["v1"]
  check {
    id = "alive"
    ttl = "1h"
    status = "passing"
  }
}
"#;

const DB: &str = r#"{"services": [{"Name": "db", "Port": 5432, "Connect": {"SidecarService": {}}}],
    "check": {"name": "disk", "ttl": "1h", "status": "passing"}}"#;

/// An agent with a directory of configuration files.
struct Files {
    launch: Launch,
    directory: PathBuf,
}

impl Files {
    fn of(launch: Launch) -> Files {
        let directory = launch.dir().join("conf.d");
        std::fs::create_dir_all(&directory).expect("the private directory can be written");
        let launch = launch.args(&["-config-dir"]).args(&[&directory]);
        Files { launch, directory }
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.join(name), text).expect("the directory can be written");
    }

    fn remove(&self, name: &str) {
        std::fs::remove_file(self.directory.join(name)).expect("the file is there");
    }
}

/// The ids registered with the agent, and its checks with their statuses.
fn registered(server: &Server) -> Result<(Vec<String>, Vec<String>)> {
    let keys = |rows: &Value| rows.as_object().map(|all| all.keys().cloned().collect::<Vec<_>>());
    let services = server.client().get_json("/v1/agent/services")?;
    let checks = server.client().get_json("/v1/agent/checks")?;
    let status = |(id, check): (&String, &Value)| {
        format!("{id} {}", check["Status"].as_str().unwrap_or_default())
    };
    let checks = checks.as_object().into_iter().flatten().map(status).collect();
    Ok((keys(&services).unwrap_or_default(), checks))
}

#[track_caller]
fn becomes(server: &Server, services: &[&str], checks: &[&str]) -> Result<()> {
    until(&format!("{services:?} {checks:?}"), SOON, || {
        let found = registered(server)?;
        ensure!(found.0 == services && found.1 == checks, "{found:?}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn services_defined_in_files_are_registered_at_the_start() -> Result<()> {
    let files = Files::of(Launch::dev());
    files.write("web.hcl", WEB);
    files.write("db.json", DB);
    let server = files.launch.clone().hcl("service { name = \"inline\" }").start()?;
    let (services, checks) = registered(&server)?;
    ensure!(services == ["db", "db-sidecar-proxy", "inline", "web-1"], "{services:?}");
    ensure!(checks[0] == "alive passing" && checks[1] == "disk passing", "{checks:?}");
    until("web by DNS", SOON, || {
        let dug = server.dig("v1.web.service.consul SRV")?;
        ensure!(dug.answer.len() == 1, "{dug:?}");
        Ok(())
    })
}

#[test]
fn a_reload_applies_only_the_differences() -> Result<()> {
    for launch in [Launch::dev(), Launch::durable()] {
        let files = Files::of(launch);
        files.write("web.hcl", WEB);
        let server = files.launch.start()?;
        let mut http = server.client();
        http.register_service(r#"{"Name":"mine","Check":{"TTL":"1h"}}"#)?;
        http.put_ok("/v1/agent/check/warn/alive?note=slow", "")?;

        files.write("web.hcl", &WEB.replace("port = 80", "port = 81"));
        files.write("db.json", DB);
        http.put_ok("/v1/agent/reload", "")?;
        let changed = http.get_json("/v1/agent/service/web-1")?;
        ensure!(changed["Port"] == 81, "{changed}");
        let kept = http.get_json("/v1/agent/checks")?;
        ensure!(kept["alive"]["Status"] == "warning", "{kept}");
        ensure!(kept["alive"]["Output"] == "slow", "{kept}");

        // An error in one file prevents the whole reload.
        files.write("new.hcl", "service { name = \"new\" }");
        files.write("bad.hcl", "service { name = \"bad\"\n prot = 1 }");
        let refused = http.put("/v1/agent/reload", "")?;
        ensure!(refused.status == 500, "{refused:?}");
        ensure!(
            refused.text().contains("bad.hcl:2: invalid config key service.prot"),
            "{refused:?}"
        );
        let (services, _) = registered(&server)?;
        ensure!(services == ["db", "db-sidecar-proxy", "mine", "web-1"], "{services:?}");
        files.write("bad.hcl", "check { name = \"lost\" ttl = \"1s\" service_id = \"nobody\" }");
        let refused = http.put("/v1/agent/reload", "")?;
        ensure!(refused.status == 500, "{refused:?}");
        ensure!(registered(&server)?.0 == services, "{:?}", registered(&server)?);

        files.remove("bad.hcl");
        files.remove("db.json");
        files.remove("web.hcl");
        server.process.signal(Signal::SIGHUP)?;
        becomes(&server, &["mine", "new"], &["service:mine critical"])?;
        until("web is gone from the catalog", SOON, || {
            let rows = server.client().get_json("/v1/catalog/service/web")?;
            ensure!(rows.as_array().is_some_and(Vec::is_empty), "{rows}");
            Ok(())
        })?;
        server.stop()?;
    }
    Ok(())
}

#[test]
fn definitions_removed_while_the_agent_was_down_are_deregistered() -> Result<()> {
    let files = Files::of(Launch::durable());
    files.write("web.hcl", WEB);
    files.write("old.hcl", "service { name = \"old\" check { ttl = \"1h\" } }");
    let server = files.launch.start()?;
    server.client().register_service(r#"{"Name":"mine"}"#)?;
    server
        .client()
        .register_check(r#"{"Name":"put","TTL":"1h","ServiceID":"web-1","Status":"passing"}"#)?;
    server.client().put_ok("/v1/agent/check/warn/alive?note=slow", "")?;
    server.stop()?;
    files.remove("old.hcl");
    let server = files.launch.start()?;
    // A reported status survives the restart; the initial status of a request does not.
    becomes(&server, &["mine", "web-1"], &["alive warning", "put critical"])?;
    until("old is gone from the catalog", SOON, || {
        let rows = server.client().get_json("/v1/catalog/service/old")?;
        ensure!(rows.as_array().is_some_and(Vec::is_empty), "{rows}");
        Ok(())
    })
}

#[test]
fn a_reload_restores_what_a_client_deregistered() -> Result<()> {
    let files = Files::of(Launch::dev());
    files.write("web.hcl", WEB);
    let server = files.launch.start()?;
    server.client().deregister_service("web-1")?;
    becomes(&server, &[], &[])?;
    server.client().put_ok("/v1/agent/reload", "")?;
    becomes(&server, &["web-1"], &["alive passing"])
}

#[test]
fn changed_files_are_reloaded_automatically() -> Result<()> {
    let files = Files::of(Launch::dev().args(&["-auto-reload-config"]));
    files.write("web.hcl", WEB);
    let server = files.launch.start()?;
    files.write("new.hcl", "service { name = \"new\" }");
    becomes(&server, &["new", "web-1"], &["alive passing"])?;
    files.remove("web.hcl");
    becomes(&server, &["new"], &[])
}

#[test]
fn a_file_that_is_written_during_the_start_is_loaded_automatically() -> Result<()> {
    let files = Files::of(Launch::dev().args(&["-auto-reload-config"]));
    // The agent waits at the pipe, after it has listed the directory.
    let pipe = files.directory.join("web.hcl");
    nix::unistd::mkfifo(&pipe, Mode::S_IRWXU)?;
    std::thread::scope(|scope| {
        let starting = scope.spawn(|| files.launch.start());
        let flags = OFlag::O_WRONLY | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
        let writer = until("a reader", SOON, || Ok(open(&pipe, flags, Mode::empty())?))?;
        files.remove("web.hcl");
        files.write("web.hcl", WEB);
        drop(writer);
        let server = starting.join().expect("the start does not panic")?;
        becomes(&server, &["web-1"], &["alive passing"])
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_reload_changes_dns_settings() -> Result<()> {
    let files = Files::of(Launch::dev());
    files.write("web.hcl", WEB);
    let server = files.launch.start()?;
    let ttl = |expected: &str| {
        until(&format!("TTL {expected}"), SOON, || {
            let dug = server.dig("web.service.consul A")?;
            let ttl = dug.answer.first().and_then(|line| line.split(' ').nth(1));
            ensure!(ttl == Some(expected), "{dug:?}");
            Ok(())
        })
    };
    ttl("0")?;
    files.write("dns.hcl", "dns_config { service_ttl { web = \"77s\" } only_passing = true }");
    server.client().put_ok("/v1/agent/reload", "")?;
    ttl("77")?;
    ensure!(!server.process.output().contains("needs a restart"), "{}", server.process.output());
    server.client().put_ok("/v1/agent/check/warn/alive", "")?;
    until("web is withheld", SOON, || {
        let dug = server.dig("web.service.consul A")?;
        ensure!(dug.answer.is_empty(), "{dug:?}");
        Ok(())
    })
}

#[test]
fn scripts_can_be_enabled_for_files_only() -> Result<()> {
    let script = "check { id = \"s\" args = [\"sh\", \"-c\", \"echo ran\"] interval = \"1s\" }";
    let files = Files::of(Launch::dev());
    files.write("script.hcl", script);
    let (status, output) = files.launch.run()?;
    ensure!(!status.success(), "{output}");
    ensure!(
        output.contains("script.hcl:1: check \"s\": Scripts are disabled on this agent"),
        "{output}"
    );
    let server = files.launch.clone().args(&["-enable-local-script-checks"]).start()?;
    becomes(&server, &[], &["s passing"])?;
    let body = r#"{"Name":"r","Args":["true"],"Interval":"1s"}"#;
    let refused = server.client().put("/v1/agent/check/register", body)?;
    ensure!(refused.status != 200, "{refused:?}");
    Ok(())
}

#[test]
fn an_unsupported_check_is_reported_with_its_line() -> Result<()> {
    let files = Files::of(Launch::dev());
    files.write("a.hcl", "check { name = \"d\" os_service = \"sshd\" interval = \"10s\" }");
    let (status, output) = files.launch.run()?;
    ensure!(!status.success(), "{output}");
    ensure!(
        output.contains("a.hcl:1: check \"d\": OSService checks are not supported"),
        "{output}"
    );
    Ok(())
}

#[test]
fn a_check_may_name_a_service_of_another_file_and_a_reload_is_atomic() -> Result<()> {
    let check = "check { id = \"c\" ttl = \"1h\" service_id = \"w1\" }";
    let service = "service { id = \"w1\" name = \"web\" }";
    let files = Files::of(Launch::durable());
    files.write("a.hcl", check);
    files.write("b.hcl", service);
    let server = files.launch.start()?;
    becomes(&server, &["w1"], &["c critical"])?;
    let both = format!("{check}\n{service}").replace("w1", "w2").replace("\"c\"", "\"d\"");
    files.write("c.hcl", &both);
    server.client().put_ok("/v1/agent/reload", "")?;
    becomes(&server, &["w1", "w2"], &["c critical", "d critical"])?;
    files.write("c.hcl", &format!("{both}\n{}", check.replace("w1", "nobody")));
    files.write("d.hcl", "service { name = \"new\" }");
    let refused = server.client().put("/v1/agent/reload", "")?;
    ensure!(refused.status == 500, "{refused:?}");
    becomes(&server, &["w1", "w2"], &["c critical", "d critical"])?;
    files.remove("c.hcl");
    files.remove("b.hcl");
    let refused = server.client().put("/v1/agent/reload", "")?;
    ensure!(refused.text().contains("a.hcl:1: check \"c\": unknown service id"), "{refused:?}");
    becomes(&server, &["w1", "w2"], &["c critical", "d critical"])
}

#[test]
fn a_check_of_an_unknown_service_is_reported_with_its_line() -> Result<()> {
    let files = Files::of(Launch::dev());
    let check = "\ncheck { id = \"c\" name = \"c\" ttl = \"1h\" service_id = \"zz\" }";
    let message = "a.hcl:2: check \"c\": unknown service id \"zz\"";
    files.write("a.hcl", check);
    let (status, output) = files.launch.run()?;
    ensure!(!status.success() && output.contains(message), "{output}");
    files.remove("a.hcl");
    let server = files.launch.start()?;
    files.write("a.hcl", check);
    let refused = server.client().put("/v1/agent/reload", "")?;
    ensure!(refused.status == 500 && refused.text().contains(message), "{refused:?}");
    server.client().register_service(r#"{"Name":"zz"}"#)?;
    server.client().put_ok("/v1/agent/reload", "")?;
    Ok(())
}
