//! The rules that every sink keeps. A new one needs a target in `targets`, and a test here.
//!
//! The sinks run on client agents. The server has no block for them.

mod targets;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::relay::Relay;
use blackbox::server::{Launch, Server};
use nix::sys::signal::Signal;
use serde_json::json;
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use targets::{Endpoints, FRONT_PORT, File, Namespace, Proxy, Target, VirtualIp};

/// The kinds of sinks that the program has. It lists them when it refuses another kind.
pub fn sink_kinds() -> Result<Vec<String>> {
    let process = Launch::dev().hcl(r#"sink "?" "a" {}"#).spawn()?;
    let output = process.wait_for_output(&["there are"])?;

    let known = output.lines().find_map(|line| line.split_once("there are ")).unwrap_or_default().1;
    let words = known.split(|letter: char| !letter.is_ascii_lowercase());
    Ok(words.filter(|word| !["", "and"].contains(word)).map(str::to_owned).collect())
}

#[test]
fn every_sink_is_under_the_contract() -> Result<()> {
    let kinds = sink_kinds()?;

    // A webhook has no endpoints that could be compared. `service_alerts` breaks and interrupts it.
    ensure!(kinds == ["haproxy", "kubernetes", "template", "vip", "webhook"], "{kinds:?}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_keeps_the_contract() -> Result<()> {
    on_own_machine(&["haproxy"], || interruptions_change_nothing(&Proxy::default()))
}

#[test]
#[ignore = "full tier: other programs"]
fn kubernetes_keeps_the_contract() -> Result<()> {
    fakes::kubernetes::programs();
    on_own_machine(&[], || interruptions_change_nothing(&Namespace::start()?))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_template_keeps_the_contract() -> Result<()> {
    on_own_machine(&[], || interruptions_change_nothing(&File::start()?))
}

#[test]
#[ignore = "full tier: other programs"]
fn virtual_ips_keep_the_contract() -> Result<()> {
    on_own_machine(&["dig"], || interruptions_change_nothing(&VirtualIp))
}

/// The sink fails at first, which the server must report until the repair.
///
/// After each change, the sink's agent is restarted. At the end it is restarted without a server.
fn interruptions_change_nothing(target: &dyn Target) -> Result<()> {
    let server = Launch::durable().start()?;

    // HAProxy's file has the address of the agent's API, so that must not change with a restart.
    let launch = writer(&server, "w1", &target.block()?).args(&["-http-port=8500"]);
    let repair = target.obstruct()?;
    let mut agent = launch.start()?;
    let mut expected = Endpoints::new();

    Change::Add(1).apply(&server, &mut expected)?;
    Finding::wait_for(&server.cli(), "failing", &["w1", "/out"])?
        .ends_by("rutter sinks", repair)?;

    for change in [Change::Add(3), Change::Add(2), Change::Remove(1)] {
        change.apply(&server, &mut expected)?;
        converges_to(&agent, target, &expected)?;
        let revision = target.revision(&agent)?;

        agent.kill()?;
        agent = launch.start()?;
        converges_to(&agent, target, &expected)?;
        ensure!(
            target.revision(&agent)? == revision,
            "a restart after {change:?} has written: {}",
            agent.process.output()
        );
    }

    // An orderly stop saves the agent's rows.
    let revision = target.revision(&agent)?;
    server.kill()?;
    agent.stop()?;

    let agent = launch.listen()?;
    eventually("the last answer, without a server", || {
        ensure!(target.endpoints(&agent)? == expected && target.revision(&agent)? == revision);
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_sink_with_one_writer_keeps_the_rules_of_leases() -> Result<()> {
    fakes::kubernetes::programs();

    on_own_machine(&[], || {
        let target = Namespace::start()?;
        let server = Launch::durable().start()?;
        let mut expected = Endpoints::new();

        // A node without the block waits for the writer too.
        let relay = Relay::start(target.address())?;
        let block = target
            .block_of("first")?
            .replace(&target.address().to_string(), &relay.addr.to_string());
        let first = writer(&server, "w1", &block).start()?;
        is_reported(&server, "w1", "working")?;
        Change::Add(1).apply(&server, &mut expected)?;
        converges_to(&server, &target, &expected)?;

        // Every node reports a writer that is refused.
        target.forbid_writes("first")?;
        Change::Add(2).apply(&server, &mut expected)?;
        eventually("the finding", || {
            contains(&server.cli().run(&["doctor"])?.out, &["kubernetes/out", "w1", "403"])
        })?;
        ensure!(server.cli().output(&["converge", "-timeout=1s"]).is_err());

        // A writer that is cut off from its target hands over when another node is ready.
        relay.fall_silent();
        is_reported(&server, "w1", "failing")?;

        let second = writer(&server, "w2", &target.block_of("second")?).start()?;
        [&server, &first, &second]
            .iter()
            .try_for_each(|node| is_reported(node, "w2", "working"))?;
        converges_to(&first, &target, &expected)?;
        first.stop()?;

        // A writer that reaches no leader stops by itself.
        server.process.signal(Signal::SIGSTOP)?;
        eventually("the end of the lease", || {
            contains(&second.process.output(), &["lease cannot be renewed, its job is stopped"])
        })?;
        server.process.signal(Signal::SIGCONT)?;
        is_reported(&server, "w2", "working")?;

        // A takeover writes nothing.
        let revision = target.revision(&server)?;
        let third = writer(&server, "w3", &target.block_of("third")?).start()?;
        second.stop()?;
        is_reported(&server, "w3", "working")?;
        converges_to(&server, &target, &expected)?;
        ensure!(target.revision(&server)? == revision, "a takeover has written");

        // Without a writer nothing converges, until the sink is declared gone.
        third.stop()?;
        is_reported(&server, "w3", "vacant")?;
        ensure!(server.cli().output(&["converge", "-timeout=1s"]).is_err());
        server.cli().output(&["sinks", "remove", "kubernetes/out"])?;
        server.cli().output(&["converge"]).map(drop)
    })
}

fn writer(server: &Server, name: &str, block: &str) -> Launch {
    Launch::client_of(server, name).hcl(block).env("NO_PROXY", "*")
}

/// `converge` is true: when it returns, the target has the endpoints.
fn converges_to(node: &Server, target: &dyn Target, expected: &Endpoints) -> Result<()> {
    node.cli().output(&["converge"])?;

    let found = target.endpoints(node)?;
    ensure!(found == *expected, "{found:?} instead of {expected:?}: {}", node.process.output());
    Ok(())
}

/// Waits until a node says that the sink has this holder, in this state.
fn is_reported(node: &Server, holder: &str, state: &str) -> Result<()> {
    eventually("the report", || {
        let report = &node.client().get_json("/v1/rutter/sinks")?[0];
        ensure!(report["Holder"] == holder && report["HolderState"] == state, "{report}");
        Ok(())
    })
}

/// A change of the instance of `web` that has this number.
#[derive(Debug, Clone, Copy)]
enum Change {
    Add(u8),
    Remove(u8),
}

impl Change {
    fn apply(self, server: &Server, expected: &mut Endpoints) -> Result<()> {
        let (Change::Add(number) | Change::Remove(number)) = self;
        let endpoint = SocketAddr::from(([192, 168, 59, 10 + number], 8080));
        let id = format!("web-{number}");

        if let Change::Remove(_) = self {
            expected.remove(&endpoint);
            let body = json!({ "Node": "m1", "ServiceID": id });
            return server.client().deregister_from_catalog(&body);
        }

        expected.insert(endpoint);
        say_address(endpoint)?;

        let labels = json!({
            "HAPROXY_GROUP": "external",
            "HAPROXY_0_PORT": FRONT_PORT.to_string(),
            "VIP": format!("web:{FRONT_PORT}"),
        });
        let instance = json!({
            "ID": id, "Service": "web", "Address": endpoint.ip(), "Port": endpoint.port(), "Meta": labels,
        });
        let body = json!({ "Node": "m1", "Address": "192.168.59.2", "Service": instance });
        server.client().register_in_catalog(&body)
    }
}

/// Listens at an endpoint, and sends it to every client.
fn say_address(endpoint: SocketAddr) -> Result<()> {
    let listener = TcpListener::bind(endpoint)?;

    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            // A health check closes its connection at once.
            let _ = client.write_all(endpoint.to_string().as_bytes());
        }
    });
    Ok(())
}
