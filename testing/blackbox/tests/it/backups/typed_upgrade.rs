//! Drains, minimums, silences and crashed programs throughout an upgrade from version 0.3, and its reversal.
//!
//! `cargo xtask soak upgrade` names that release in `RUTTER_OLDER_BIN`. Without it, this program stands in for it.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use blackbox::binary::{self, rutter};
use blackbox::cluster::{Cluster, Node, TOOLS, eventually, on_hosts};
use blackbox::expect::equals;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Process};
use flate2::read::GzDecoder;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::upgrade::make_leader;
use super::{has, put};

/// The host of the client agent.
const AGENT: usize = 3;

#[test]
#[ignore = "full tier: other programs"]
fn three_servers_and_an_agent_keep_drains_minimums_silences_and_crashes() -> Result<()> {
    on_own_machine(TOOLS, || {
        let older = binary::older().unwrap_or_else(|| rutter().into());

        Cluster::with_hosts(4, |cluster| {
            cluster.nodes[AGENT].use_client_agent();
            for server in &mut cluster.nodes[..AGENT] {
                // A cluster with a route would go on to a format that closes the way back.
                server.flags.push("-hcl=max_format = 21".to_owned());
            }
            for node in &mut cluster.nodes {
                node.flags.push("-hcl=leave_on_terminate = false".to_owned());
                node.start_by(&node.launch()?.program(&older))?;
            }
            cluster.settled()?;

            // With such a route, 0.3 writes its snapshots in format 21 too, so that their bytes can be compared.
            let ran = cluster.nodes[0].cli().run(&["route", "set", ":5432", "db", "-port=sql"])?;
            ensure!(ran.code == 0, "{ran:?}");

            let mut services = Services::default();
            services.add(cluster, AGENT, &older)?;
            let survivor = start_wrapper(&cluster.nodes[AGENT], &older)?;

            // A new leader writes for a follower of 0.3, and a leader of 0.3 for new followers.
            for (nth, leader) in [(0, 0), (1, 2), (2, 1)] {
                restart(cluster, nth, rutter())?;
                make_leader(&cluster.nodes[leader])?;
                services.add(cluster, nth, &older)?;
            }
            services.add(cluster, AGENT, rutter())?;

            restart(cluster, AGENT, rutter())?;
            services.add(cluster, AGENT, rutter())?;
            is_lost_when_killed(&cluster.nodes[AGENT], &survivor)?;

            // On the way back, the new agent meets only servers of 0.3.
            for nth in 0..AGENT {
                restart(cluster, nth, &older)?;
            }
            services.add(cluster, AGENT, rutter())?;
            imitations_are_no_facts(cluster)?;

            let survivor = start_wrapper(&cluster.nodes[AGENT], rutter())?;
            restart(cluster, AGENT, &older)?;
            is_lost_when_killed(&cluster.nodes[AGENT], &survivor)?;
            services.verify(cluster)?;
            services.undo(cluster)
        })
    })
}

/// This program refuses such a `max_format`, so only the real 0.3 can play that server.
#[test]
#[ignore = "full tier: other programs"]
fn three_servers_give_the_lead_to_one_of_0_3_with_a_lower_max_format() -> Result<()> {
    let Some(older) = binary::older() else {
        blackbox::tools::skip("RUTTER_OLDER_BIN is not set; `cargo xtask soak upgrade` sets it");
    };

    on_hosts(3, |cluster| {
        for node in &mut cluster.nodes {
            node.start_by(&node.launch()?.program(&older).hcl("max_format = 17"))?;
        }
        cluster.settled()?;
        let mut services = Services::default();
        services.register(&cluster.nodes[0], &older)?;

        restart(cluster, 0, rutter())?;
        restart(cluster, 1, rutter())?;
        make_leader(&cluster.nodes[0])?;

        cluster.nodes[0].http().put_ok("/v1/kv/colour", "red")?;
        ensure!(cluster.settled()? == 2, "a new server leads");
        has(cluster.nodes[2].server(), "colour", Some("red"))?;

        restart(cluster, 2, rutter())?;
        put(cluster.nodes[2].server(), "colour", "blue")?;
        services.verify(cluster)
    })
}

fn restart(cluster: &mut Cluster, nth: usize, program: &Path) -> Result<()> {
    let node = &mut cluster.nodes[nth];
    node.take().stop()?;
    node.start_by(&node.launch()?.program(program))?;

    cluster.settled().map(drop)
}

/// Starts a `rutter run` that outlives the next restart of its agent.
fn start_wrapper(agent: &Node, program: &Path) -> Result<Process> {
    let launch = Launch::bare(&["run", "-name=survivor", "-id=survivor", "--", "sleep", "600"]);
    let address = agent.server().http.to_string();
    let process = launch.program(program).env("CONSUL_HTTP_ADDR", address).spawn()?;

    eventually("the instance", || agent.passing("survivor")?.pop().context("it does not pass"))?;
    Ok(process)
}

/// Only the fact of its heartbeat tells that an instance has lost its wrapper.
fn is_lost_when_killed(agent: &Node, wrapper: &Process) -> Result<()> {
    eventually("a heartbeat", || agent.passing("survivor")?.pop().context("it does not pass"))?;
    wrapper.signal(Signal::SIGKILL)?;

    eventually("the loss", || {
        let why = agent.http().get_json("/v1/rutter/why/survivor")?;
        ensure!(why["Instances"].to_string().contains("lost its `rutter run`"), "{why}");
        Ok(())
    })
}

/// A user's check with the name of a report is no crash, even for servers of 0.3.
fn imitations_are_no_facts(cluster: &Cluster) -> Result<()> {
    let name = name_of_a_crash(&cluster.nodes[AGENT])?;
    let mut http = cluster.nodes[AGENT].http();

    http.register_service(json!({ "Name": "own", "Check": { "Name": name, "TTL": "1h" } }))?;
    let checks = http.get_json("/v1/health/checks/own")?;
    ensure!(checks[0]["Name"] == name, "{checks}");

    http.put_ok("/v1/agent/service/deregister/own", "")?;
    for node in &cluster.nodes {
        let why = node.http().get_json("/v1/rutter/why/own")?;
        ensure!(items(&why["Endings"]).is_empty(), "{}: {why}", node.name);
    }
    Ok(())
}

/// The name that clients see in the report of a crash.
fn name_of_a_crash(node: &Node) -> Result<Value> {
    let mut http = node.http();
    let report = json!({ "ID": "report", "Name": "any", "ServiceID": "sample", "TTL": "1h" });

    http.register_service(json!({ "Name": "sample" }))?;
    http.put_ok("/v1/agent/check/register?ending=crashed", report.to_string())?;
    Ok(http.get_json("/v1/agent/checks")?["report"]["Name"].take())
}

/// Waits until the backups of all servers have the same state, byte for byte.
fn servers_agree(cluster: &Cluster) -> Result<()> {
    eventually("the same state", || {
        let sums = cluster.nodes[..AGENT].iter().map(sum_of_state);
        let sums = sums.collect::<Result<BTreeSet<_>>>()?;

        ensure!(sums.len() == 1, "{sums:?}");
        Ok(())
    })
}

fn sum_of_state(server: &Node) -> Result<String> {
    let archive = server.http().get("/v1/snapshot?stale")?.expect_status(200)?.body;
    let mut files = Vec::new();
    GzDecoder::new(&archive[..]).read_to_end(&mut files)?;

    let files = String::from_utf8_lossy(&files);
    let sum = files.lines().find_map(|line| line.strip_suffix("  state.bin"));
    Ok(sum.context("the archive has no sum")?.to_owned())
}

/// Services that each have all kinds of typed state.
#[derive(Default)]
struct Services {
    names: Vec<String>,
}

impl Services {
    /// Adds a service through one node, and verifies all services at all nodes.
    fn add(&mut self, cluster: &Cluster, nth: usize, wrapper: &Path) -> Result<()> {
        self.register(&cluster.nodes[nth], wrapper)?;
        self.verify(cluster)?;
        servers_agree(cluster)
    }

    fn register(&mut self, node: &Node, wrapper: &Path) -> Result<()> {
        let name = format!("web{}", self.names.len());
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
        Ok(())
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
                    equals(&state(node, name)?, expected)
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
