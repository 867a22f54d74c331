//! Makes each named task of the program panic, and requires an exit or a finding.
//!
//! The names come from the sources. A new task that none of these nodes starts fails the test, until the configuration
//! below starts it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::findings::{Finding, entries};
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Process, Server};
use blackbox::setup::Site;
use blackbox::tools::printed;
use blackbox::wait::{SOON, until};

const PANIC: &str = "RUTTER_PANIC_IN_TASK";

/// The tasks that run only on a machine that has joined by an invitation.
const OF_JOINED_MACHINES: [&str; 2] = ["admission", "last-servers"];

const ACLS: &str = r#"acl { enabled = true default_policy = "allow" down_policy = "allow" }"#;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    Fatal,
    Reported,
}

/// Adds the tasks that the sources in this directory, or below it, name.
fn collect_tasks(directory: &Path, tasks: &mut BTreeMap<String, Rule>) -> Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();

        // The tests of the supervisor have tasks of their own.
        if path.is_dir() && !path.ends_with("base/supervisor") {
            collect_tasks(&path, tasks)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = std::fs::read_to_string(&path)?;
            for (call, rule) in [("Task::fatal(", Rule::Fatal), ("Task::reported(", Rule::Reported)]
            {
                let names = source.split(call).skip(1).filter_map(|rest| rest.split('"').nth(1));
                tasks.extend(names.map(|name| (name.to_owned(), rule)));
            }
        }
    }

    Ok(())
}

/// What a server needs in its configuration to start this task. Nothing listens on port 9.
fn configuration(task: &str, directory: &Path) -> String {
    let text = match task {
        "acl-replication" => &format!(r#"{ACLS} primary_datacenter = "main""#),
        "auto-reload" => "auto_reload_config = true",
        "initial-config-entries" => {
            r#"config_entries { bootstrap = [{ kind = "service-defaults" name = "web" }] }"#
        }
        "initial-tokens" => {
            r#"acl { enabled = true initial_token "a" { secret = "11111111-1111-4111-8111-111111111111" rules = "operator = \"read\"" } }"#
        }
        "integration" => r#"external_checks { allowed_networks = ["127.0.0.0/8"] }"#,
        "integration-listener" => "xds { port = 8502 }",
        "kubernetes-watch" => r#"source "kubernetes" "a" { url = "http://127.0.0.1:9" }"#,
        "lease" | "leased-job" | "source" | "source-writer" | "source-withdrawal"
        | "zookeeper-watch" => r#"source "mesos" "a" { zk = "zk://127.0.0.1:9/mesos" }"#,
        "scheduled-backups" => r#"snapshot { path = "HERE/backups" }"#,
        "sink" | "sink-input" => {
            r#"sink "template" "a" { contents = "{{ datacenters }}" destination = "HERE/out" }"#
        }
        "sink-certificates" => {
            r#"sink "haproxy" "a" { groups = ["*"] config = "HERE/lb.cfg" run_dir = "HERE/run" start = false }"#
        }
        "syslog" => "enable_syslog = true",
        "vip-listener" => {
            r#"sink "vip" "a" { datapath = "user" range = "127.11.0.0/16" }
               service { name = "web" port = 9 meta { VIP = "/web:8080" } }"#
        }
        "watch" => r#"watches = [{ type = "nodes" args = ["true"] }]"#,
        _ => "",
    };

    text.replace("HERE", &directory.to_string_lossy())
}

/// Creates a CA, which the node trusts, and a server's certificate in the node's directory.
fn with_certificates(launch: Launch) -> Result<Launch> {
    for words in [&["tls", "ca", "create"][..], &["tls", "cert", "create", "-server"]] {
        let mut command = Cli::new().command(words);
        command.current_dir(launch.dir());
        printed(command)?;
    }

    Ok(launch.hcl(r#"ca_file = "consul-agent-ca.pem""#))
}

/// A node that starts this task. `peer` is the server of the datacenter `main`.
fn node_with(task: &str, peer: &Server) -> Result<Launch> {
    let client = Launch::client_of(peer, task).args(&["-datacenter=main"]);
    if task.starts_with("client-") || ["server-connection", "server-zones"].contains(&task) {
        return Ok(client);
    }

    let server = Launch::durable().args(&["-node", task, "-serf-wan-port=0"]);
    let file = server.dir().join("task.hcl");
    std::fs::write(&file, configuration(task, server.dir()))?;
    let server = server.args(&["-config-file"]).args(&[file]);

    Ok(match task {
        "certificate-renewal" => with_certificates(client)?.hcl("auto_encrypt { tls = true }"),
        "certificate-roots" => with_certificates(server)?.hcl(
            r#"auto_encrypt { allow_tls = true }
               cert_file = "dc1-server-consul-0.pem"
               key_file = "dc1-server-consul-0-key.pem""#,
        ),
        "datacenter-replicator" => server.args(&["-retry-join-wan=127.0.0.1:18302"]),
        "sample-service" => Launch::bare(&["dev"]),
        _ => server,
    })
}

fn exits(task: &str, launch: &Launch) -> Result<()> {
    let (status, output) = launch.run()?;

    ensure!(status.code() == Some(1), "{status}: {output}");
    contains(&output, &["task failed", &format!("task={task} ")])
}

fn reports(task: &str, launch: &Launch) -> Result<()> {
    let node = launch.listen()?;

    let reported = until("the finding", SOON, || {
        // These two tasks start only on demand.
        if task == "datacenter-replicator" {
            let _it_cannot_succeed = node.client().get("/v1/catalog/nodes?dc=main");
        } else if task == "source-withdrawal" {
            std::fs::write(launch.dir().join("task.hcl"), "")?;
            node.client().put_ok("/v1/agent/reload", "")?;
        }

        let findings = entries(&node.cli())?;
        let failed = findings.iter().find(|finding| finding["Kind"] == "task-failed");
        contains(&failed.context("no task has failed")?.to_string(), &[&format!("({task})")])
    });

    reported.with_context(|| node.process.output())
}

#[test]
#[ignore = "full tier: namespaces"]
fn the_tasks_of_a_joined_machine_are_reported_when_they_panic() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;

    for (number, task) in (2..).zip(OF_JOINED_MACHINES) {
        let machine = site.machine(task, number)?;
        let mut join = machine.command(&["join", "-dir=node", &server.rutter(&["invite"])?]);
        let _agent = Process::log_to(join.env(PANIC, task), &machine.home().join("rutter.log"))?;

        let _reported = Finding::wait_for(&server.cli(), "task-failed", &[&format!("({task})")])?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn each_task_that_panics_ends_the_process_or_is_reported() -> Result<()> {
    on_own_machine(&[], || {
        let mut tasks = BTreeMap::new();
        for layer in ["base", "runtime", "integrations", "app"] {
            collect_tasks(&workspace().join(layer), &mut tasks)?;
        }
        ensure!(tasks.get("client-replicator") == Some(&Rule::Fatal), "{tasks:?}");

        tasks.retain(|task, _| !OF_JOINED_MACHINES.contains(&task.as_str()));

        let peer = Launch::durable().args(&["-datacenter=main", "-serf-wan-port=18302"]).start()?;
        let mut failures = Vec::new();

        for (task, rule) in testkit::scheduled::sample(4, &tasks) {
            let launch = node_with(task, &peer)?.env(PANIC, task);
            let result = match rule {
                Rule::Fatal => exits(task, &launch),
                Rule::Reported => reports(task, &launch),
            };
            failures.extend(result.err().map(|error| format!("==== {task}: {error:#}")));
        }

        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    })
}

#[test]
fn the_servers_report_the_failed_task_of_a_client_agent_until_it_restarts() -> Result<()> {
    let server = Launch::durable().start()?;
    let launch = Launch::client_of(&server, "c1");
    let agent = launch.clone().env(PANIC, "certificate-files").start()?;

    let finding = Finding::wait_for(&server.cli(), "task-failed", &["c1", "certificate-files"])?;

    let _restarted = finding.ends_by("restart that node", || {
        agent.stop()?;
        launch.start()
    })?;
    Ok(())
}
