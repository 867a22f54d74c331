//! Sinks, watches and sources on a joined machine, whose blocks name no token.

use std::fs;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, equals};
use blackbox::setup::{Machine, Site};

use super::has_services;

const ANONYMOUS: &str = "-id=00000000-0000-0000-0000-000000000002";

fn configure(machine: &Machine, name: &str, block: &str) -> Result<()> {
    fs::write(machine.dir().join(format!("config/{name}.hcl")), block)?;
    machine.rutter(&["reload"]).map(drop)
}

/// Adds a sink that renders a Go template into the file `NAME.txt`.
fn render(machine: &Machine, name: &str, template: &str, keys: &str) -> Result<()> {
    let source = machine.home().join(format!("{name}.ctmpl"));
    let destination = machine.home().join(format!("{name}.txt"));
    fs::write(&source, template)?;

    let files =
        format!("source = \"{}\" destination = \"{}\"", source.display(), destination.display());
    configure(machine, name, &format!("sink \"template\" {name:?} {{ {files} {keys} }}"))
}

fn is_rendered(machine: &Machine, name: &str, expected: &str) -> Result<()> {
    eventually(&format!("{expected:?} in {name}.txt"), || {
        equals(fs::read_to_string(machine.home().join(format!("{name}.txt")))?, expected)
    })
}

/// Waits until a command says how to grant a permission, and runs those commands in the operator's shell.
fn follow_advice(server: &Machine, agent: &Machine, command: &[&str]) -> Result<()> {
    let advice = eventually("the advice", || {
        let output = agent.command(command).output()?;
        let said = String::from_utf8([output.stdout, output.stderr].concat())?;

        let line = said.lines().find_map(|line| line.split_once("an operator can run "));
        Ok(line.with_context(|| said.clone())?.1.to_owned())
    })?;

    for quoted in advice.split('`').skip(1).step_by(2) {
        let arguments = quoted.strip_prefix("rutter ").context("another program")?;
        let words = server.host.run(&["sh", "-c", &format!("printf '%s\\n' {arguments}")])?;
        server.rutter(&Vec::from_iter(words.lines()))?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn each_refusal_prints_the_grant_that_ends_it() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    server.rutter(&["kv", "put", "app/it's", "live"])?;
    agent.join(&server.rutter(&["invite"])?, &[])?;

    render(&agent, "services", "{{range services}}{{.Name}} {{end}}", "")?;
    is_rendered(&agent, "services", "consul ")?;

    render(&agent, "mode", r#"{{key "app/it's"}} {{range service "consul"}}{{.Node}}{{end}}"#, "")?;
    follow_advice(&server, &agent, &["sinks"])?;
    is_rendered(&agent, "mode", "live s1")?;

    let list = agent.home().join("list.txt");
    fs::write(&list, "db :5432\n")?;
    configure(
        &agent,
        "list",
        &format!("source \"file\" \"list\" {{ path = \"{}\" }}", list.display()),
    )?;
    follow_advice(&server, &agent, &["sources"])?;
    has_services(&server, "a1", "db")?;
    is_rendered(&agent, "services", "consul db ")?;

    for command in
        [&["services", "register", "-name=web", "-port=80"][..], &["kv", "put", "b/c", "1"]]
    {
        follow_advice(&server, &agent, command)?;
        eventually("the permission", || agent.rutter(command))?;
    }
    eventually("a content status", || server.rutter(&["status"]))?;

    server.rutter(&["nodes", "revoke", "a1", "-service=db"])?;
    has_services(&server, "a1", "web")?;

    // The machine's tokens are lent to its blocks, and never to a request without a token.
    let listed =
        agent.host.run(&["curl", "-s", "--noproxy", "*", "127.0.0.1:8500/v1/catalog/services"])?;
    ensure!(listed.trim() == "{}", "{listed}");
    Ok(())
}

/// Adds a watch that appends each result to the file `NAME.json`.
fn watch(machine: &Machine, name: &str, keys: &str) -> Result<()> {
    let script = format!("/bin/cat >> {}/{name}.json", machine.home().display());
    let block = format!(r#"watches = [{{ {keys}, args = ["/bin/sh", "-c", {script:?}] }}]"#);

    configure(machine, name, &block)
}

/// Waits until the handler of a watch has run, and requires this text in every result that it has got.
fn has_always_seen(machine: &Machine, name: &str, text: &str) -> Result<()> {
    eventually(&format!("{text:?} in {name}.json"), || {
        let results = fs::read_to_string(machine.home().join(format!("{name}.json")))?;
        ensure!(results.ends_with('\n'), "no whole result yet");

        results.lines().try_for_each(|result| contains(result, &[text]))
    })
}

fn create_policy(server: &Machine, name: &str, rules: &str) -> Result<()> {
    server.rutter(&["acl", "policy", "create", &format!("-name={name}"), "-rules", rules]).map(drop)
}

#[test]
#[ignore = "full tier: namespaces"]
fn no_permission_of_others_and_no_grant_hides_a_service_from_a_machine() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    server.rutter(&["services", "register", "-name=db", "-port=5432"])?;
    server.rutter(&["kv", "put", "app/mode", "live"])?;

    let rules = r#"service "docs" { policy = "read" } node_prefix "" { policy = "read" }"#;
    create_policy(&server, "docs", rules)?;
    server.rutter(&["acl", "token", "update", ANONYMOUS, "-policy-name=docs"])?;
    let rules = r#"key_prefix "app/" { policy = "read" } service "db" { policy = "deny" }"#;
    create_policy(&server, "app", rules)?;

    agent.join(&server.rutter(&["invite", "-policy=app"])?, &[])?;
    let token = server.rutter(&["acl", "token", "create", "-policy-name=docs", "-secret-only"])?;
    contains(&agent.rutter(&["acl", "set-agent-token", "default", &token])?, &["successfully"])?;

    let template = r#"{{range services}}{{.Name}} {{end}}{{range service "db"}}{{.Port}}{{end}} {{key "app/mode"}}"#;
    render(&agent, "all", template, "")?;
    watch(&agent, "db", r#"type = "service", service = "db""#)?;
    watch(&agent, "mode", r#"type = "key", key = "app/mode""#)?;
    is_rendered(&agent, "all", "consul db 5432 live")?;
    has_always_seen(&agent, "db", "5432")?;
    has_always_seen(&agent, "mode", "app/mode")?;

    // Only the token of its own block narrows a sink.
    render(&agent, "own", "[{{range services}}{{.Name}}{{end}}]", &format!("token = {token:?}"))?;
    is_rendered(&agent, "own", "[]")
}

#[test]
#[ignore = "full tier: namespaces"]
fn the_readers_of_a_server_get_its_grants_and_not_its_rights() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    server.rutter(&["kv", "put", "app/mode", "live"])?;

    watch(&server, "servers", r#"type = "service", service = "consul""#)?;
    watch(&server, "app", r#"type = "keyprefix", prefix = "app/""#)?;
    render(&server, "mode", r#"{{key "app/mode"}}"#, "")?;
    has_always_seen(&server, "servers", "s1")?;

    // The sink lacks the key. The watch must not have been told that the prefix is empty, either.
    follow_advice(&server, &server, &["sinks"])?;
    is_rendered(&server, "mode", "live")?;
    has_always_seen(&server, "app", "app/mode")
}
