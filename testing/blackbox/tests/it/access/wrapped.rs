//! The token that an agent stores with the registration of `rutter run`.

use super::{Caller, ROOT, agent_of, protected, start};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::server::{Launch, Process, Server};
use serde_json::{Value, json};
use std::process::Command;

/// A server, and a client agent whose own token cannot register services.
struct Site {
    server: Server,
    agent: Server,
    agent_launch: Launch,
    root: Caller,
}

impl Site {
    fn start() -> Result<Site> {
        let server = start(&protected(Launch::durable(), ""))?;
        let root = Caller::new(&server, ROOT);

        let own = root.issue("a1", r#"node "a1" { policy = "write" }"#)?;
        let tokens = format!("acl {{ tokens {{ agent = {:?} }} }}", own.secret);
        let agent_launch = agent_of(&server, "a1", &tokens);

        Ok(Site { agent: start(&agent_launch)?, server, agent_launch, root })
    }

    /// Runs a program that prints its environment.
    fn run(&self, flags: &[&str]) -> Result<Process> {
        let process = Launch::bare(&["run", &format!("-http-addr={}", self.agent.http)])
            .args(flags)
            .args(&["sh", "-c", "env; echo program runs; exec sleep 300"])
            .spawn()?;

        process.wait_for_output(&["program runs"])?;
        Ok(process)
    }

    fn agent_stores(&self, secret: &str) -> Result<bool> {
        let data = self.agent_launch.dir().join("data");
        Ok(Command::new("grep").args(["-rqF", secret]).arg(data).status()?.success())
    }

    fn serves(&self, service: &str, id: &str) -> Result<()> {
        self.root.sees(&format!("/v1/health/service/{service}?passing"), &format!("run:{id}"))
    }

    /// The only token with the identity of `web`.
    fn token_of_web(&self) -> Result<Value> {
        let tokens = self.root.ok("GET", "/v1/acl/tokens?servicename=web", &Value::Null)?;
        ensure!(tokens.as_array().map(Vec::len) == Some(1), "{tokens}");
        Ok(tokens[0].clone())
    }
}

#[test]
fn the_stored_token_follows_the_token_file() -> Result<()> {
    let site = Site::start()?;
    let rules = r#"service "web" { policy = "write" }"#;
    let old = site.root.issue("old", rules)?;
    let new = site.root.issue("new", rules)?;
    let file = site.agent_launch.dir().join("web.token");

    std::fs::write(&file, &old.secret)?;
    let process =
        site.run(&["-name=web", "-id=one", &format!("-token-file={}", file.display())])?;
    site.serves("web", "one")?;

    site.root.revoke(&old)?;
    process.wait_for_output(&["is refused; the program goes on"])?;

    // The first rotation mends a refusal, and the second comes while the earlier token is still valid.
    for token in [new, site.root.issue("newer", rules)?] {
        std::fs::write(&file, &token.secret)?;
        eventually("the new token", || {
            ensure!(site.agent_stores(&token.secret)?);
            Ok(())
        })?;
    }
    site.serves("web", "one")
}

#[test]
fn the_earlier_token_serves_while_the_file_has_an_invalid_token() -> Result<()> {
    let site = Site::start()?;
    let valid = site.root.issue("web", r#"service "web" { policy = "write" }"#)?;
    let file = site.agent_launch.dir().join("web.token");

    std::fs::write(&file, &valid.secret)?;
    let process =
        site.run(&["-name=web", "-id=one", &format!("-token-file={}", file.display())])?;
    site.serves("web", "one")?;

    std::fs::write(&file, "mistyped")?;
    process.wait_for_output(&["is refused; the program goes on"])?;

    // Only a heartbeat can make the check pass again.
    let at_agent = valid.at(&site.agent);
    at_agent.put("/v1/agent/check/fail/run:one", &Value::Null)?;
    at_agent.sees("/v1/agent/checks", "passing")
}

#[test]
fn an_operators_token_is_replaced_by_one_token_for_each_service() -> Result<()> {
    let site = Site::start()?;
    let token = format!("-token={ROOT}");

    let mut processes = Vec::new();
    // The last name is not valid for a service identity.
    for (service, id) in [("web", "one"), ("web", "two"), ("Shop.v2", "three")] {
        processes.push(site.run(&["-name", service, "-id", id, &token])?);
        site.serves(service, id)?;
    }
    ensure!(processes.iter().all(|process| !process.output().contains(ROOT)));

    let narrow = site.token_of_web()?;
    let accessor = narrow["AccessorID"].as_str().context("no accessor")?;
    site.root.ok("DELETE", &format!("/v1/acl/token/{accessor}"), &Value::Null)?;
    eventually("a new token in place of the deleted one", || {
        let renewed = site.token_of_web()?;
        ensure!(site.agent_stores(renewed["SecretID"].as_str().context("no secret")?)?);
        Ok(())
    })?;

    let admin = site.root.issue("admin", r#"acl = "write" node_prefix "" { policy = "read" }"#)?;
    let refused = admin.cli().run(&["run", "-name=db", "true"])?;
    ensure!(refused.code == 1 && refused.err.contains("service:write"), "{refused:?}");
    ensure!(refused.err.contains("acl token create -service-identity="), "{refused:?}");
    ensure!(site.root.get("/v1/catalog/service/db")?.json()? == json!([]));

    site.server.process.signal(nix::sys::signal::Signal::SIGSTOP)?;
    let _late = site.run(&["-name=late", "-id=four", &token])?;
    site.server.process.signal(nix::sys::signal::Signal::SIGCONT)?;
    site.serves("late", "four")?;

    ensure!(!site.agent_stores(ROOT)?);
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn saved_credentials_stay_out_of_registrations() -> Result<()> {
    let site = blackbox::setup::Site::new()?;
    let server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    agent.join(&server.rutter(&["invite"])?, &[])?;

    let secret = server.rutter(&["credentials", "-token"])?;
    let as_operator = |words: &[&str]| {
        let mut command = agent.command(words);
        command.env("HOME", server.home());
        blackbox::tools::printed(command)
    };

    let definition =
        r#"service { name = "db" port = 1 connect { sidecar_service { name = "gate" } } }"#;
    std::fs::write(agent.home().join("db.hcl"), definition)?;
    as_operator(&["services", "register", "db.hcl"])?;
    server.rutter(&["services", "find", "db", "-wait=30s"])?;

    let script = "env; /proc/$PPID/exe services find web -wait=30s";
    ensure!(!as_operator(&["run", "-name=web", "sh", "-c", script])?.contains(&secret));

    let search = Command::new("grep").args(["-rlF", &secret]).arg(agent.dir()).output()?;
    ensure!(search.status.code() == Some(1), "{search:?}");
    Ok(())
}
