//! Drains, minimums, silences and crashed programs throughout an upgrade from version 0.2, and its reversal.
//!
//! `cargo xtask soak upgrade` names that release in `RUTTER_OLDER_BIN`. Without it, the older version is this program with
//! `max_format`. Each restart ends with a comparison of the servers' digests, so both versions must compute the same bytes.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use blackbox::binary::{self, rutter};
use blackbox::cluster::{Cluster, Node, TOOLS, eventually};
use blackbox::commands::Cli;
use blackbox::own_machine::on_own_machine;
use serde_json::{Value, json};

use super::upgrade::make_leader;

/// The host of the client agent.
const AGENT: usize = 3;

/// The newest format of version 0.2.
const PINNED: &str = "max_format = 17";

#[test]
#[ignore = "full tier: other programs"]
fn three_servers_and_an_agent_keep_drains_minimums_silences_and_crashes() -> Result<()> {
    on_own_machine(TOOLS, || {
        let older = version_0_2()?;

        Cluster::with_hosts(4, |cluster| {
            cluster.nodes[AGENT].use_client_agent();
            for node in &mut cluster.nodes {
                node.flags.push("-hcl=leave_on_terminate = false".to_owned());
                node.start_by(&node.launch()?.program(&older).hcl(PINNED))?;
            }
            cluster.settled()?;

            let mut services = Services::default();
            services.add(cluster, AGENT, &older)?;

            // A new leader writes for older followers, and an older leader for new followers.
            for nth in 0..AGENT {
                restart(cluster, nth, rutter(), PINNED)?;
                make_leader(&cluster.nodes[(nth * 2) % AGENT])?;
                services.add(cluster, nth, rutter())?;
            }

            restart(cluster, 0, &older, PINNED)?;
            services.verify(cluster)?;

            for nth in 0..AGENT {
                restart(cluster, nth, rutter(), "")?;
            }
            services.add(cluster, AGENT, &older)?;
            for node in &cluster.nodes[..AGENT] {
                let identity = fs::read_to_string(node.data().join("identity"))?;
                ensure!(identity.contains("\nformat 18\n"), "{}: {identity}", node.name);
            }

            restart(cluster, AGENT, rutter(), "")?;
            services.verify(cluster)?;
            services.undo(cluster)
        })
    })
}

/// Version 0.1 has none of these features, so this program stands in for it too.
fn version_0_2() -> Result<PathBuf> {
    let Some(older) = binary::older() else { return Ok(rutter().into()) };

    let version = Cli::new().program(&older).output(&["version"])?;
    Ok(if version.starts_with("rutter v0.1.") { rutter().into() } else { older })
}

fn restart(cluster: &mut Cluster, nth: usize, program: &Path, configuration: &str) -> Result<()> {
    let node = &mut cluster.nodes[nth];
    node.take().stop()?;
    node.start_by(&node.launch()?.program(program).hcl(configuration))?;

    cluster.settled().map(drop)
}

/// Services that each have all kinds of typed state.
#[derive(Default)]
struct Services {
    names: Vec<String>,
}

impl Services {
    /// Adds a service through one node, and verifies all services at all nodes.
    fn add(&mut self, cluster: &Cluster, nth: usize, wrapper: &Path) -> Result<()> {
        let name = format!("web{}", self.names.len());
        let node = &cluster.nodes[nth];
        let mut http = node.http();

        for tag in ["blue", "green", "red"] {
            register(node, &name, tag, tag)?;
        }
        eventually("the instances", || {
            ensure!(node.passing(&name)?.len() == 3, "some are missing");
            Ok(())
        })?;

        http.put_ok(&format!("/v1/rutter/drain-tag/{name}?tag=blue&reason=old"), "")?;
        http.put_ok(&format!("/v1/rutter/drain/{name}-red@outside?reason=disk"), "")?;
        http.put_ok(&format!("/v1/rutter/min-healthy/{name}?count=2"), "")?;
        http.put_ok(&format!("/v1/rutter/silences/failing?service={name}&reason=known"), "")?;

        let crash = ["run", "-name", &name, "-id", "crasher", "--", "sh", "-c", "exit 7"];
        let ran = node.cli().program(wrapper).run(&crash)?;
        ensure!(ran.code == 7, "{ran:?}");

        // The drain of the tag must reach an instance that registers later.
        register(node, &name, "late", "blue")?;

        self.names.push(name);
        self.verify(cluster)
    }

    fn verify(&self, cluster: &Cluster) -> Result<()> {
        let expected = json!({
            "drains": ["disk", "old"],
            "minimum": 2,
            "silences": ["known"],
            "endings": ["exited with status 7"],
            "served": 1,
        });

        self.all_nodes_show(cluster, &expected)
    }

    fn undo(&self, cluster: &Cluster) -> Result<()> {
        let mut http = cluster.nodes[AGENT].http();

        for name in &self.names {
            http.delete(&format!("/v1/rutter/drain-tag/{name}?tag=blue"))?.expect_status(200)?;
            http.delete(&format!("/v1/rutter/drain/{name}-red@outside"))?.expect_status(200)?;
            http.put_ok(&format!("/v1/rutter/min-healthy/{name}?count=0"), "")?;
            http.delete(&format!("/v1/rutter/silences/failing?service={name}"))?
                .expect_status(200)?;
        }

        let expected = json!({
            "drains": [],
            "minimum": 0,
            "silences": [],
            "endings": ["exited with status 7"],
            "served": 4,
        });
        self.all_nodes_show(cluster, &expected)
    }

    fn all_nodes_show(&self, cluster: &Cluster, expected: &Value) -> Result<()> {
        for node in &cluster.nodes {
            for name in &self.names {
                eventually(&format!("the state of {name} at {}", node.name), || {
                    let state = state(node, name)?;
                    ensure!(state == *expected, "{state}");
                    Ok(())
                })?;
            }
        }

        cluster.settled().map(drop)
    }
}

fn register(node: &Node, service: &str, id: &str, tag: &str) -> Result<()> {
    let instance = json!({ "Service": service, "ID": format!("{service}-{id}"), "Tags": [tag] });
    let registration = json!({ "Node": "outside", "Address": "10.1.0.1", "Service": instance });

    node.http().put_ok("/v1/catalog/register", registration.to_string()).map(drop)
}

/// What a client of this node sees of a service.
fn state(node: &Node, service: &str) -> Result<Value> {
    let mut http = node.http();
    let drains = http.get_json(&format!("/v1/rutter/drains/{service}"))?;
    let why = http.get_json(&format!("/v1/rutter/why/{service}"))?;

    let mut silences = items(&http.get_json("/v1/rutter/health")?["Silences"]);
    silences.retain(|silence| silence["Service"] == service);

    Ok(json!({
        "drains": sorted(&items(&drains), "Reason"),
        "minimum": http.get_json(&format!("/v1/rutter/min-healthy/{service}"))?,
        "silences": sorted(&silences, "Reason"),
        "endings": sorted(&items(&why["Endings"]), "Text"),
        "served": node.passing(service)?.len(),
    }))
}

fn items(list: &Value) -> Vec<Value> {
    list.as_array().cloned().unwrap_or_default()
}

fn sorted(items: &[Value], field: &str) -> Vec<String> {
    let texts = items.iter().filter_map(|item| item[field].as_str());

    let mut texts = Vec::from_iter(texts.map(str::to_owned));
    texts.sort();
    texts
}
