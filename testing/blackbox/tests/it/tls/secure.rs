//! `operator secure` with the commands of the manual, on three servers and an agent under load.

use super::curl;
use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::{Node, eventually, on_hosts};
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::manual::{Example, Page};
use blackbox::server::Launch;
use blackbox::tools::{dig, printed};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

/// Starts a client agent on a host.
fn start_agent(node: &mut Node) -> Result<()> {
    let launch = Launch::bare(&[
        "agent",
        "-client=0.0.0.0",
        "-retry-join=10.0.77.1",
        "-retry-interval=200ms",
        "-data-dir",
    ]);
    node.start_by(&launch.args(&[node.data()]).under(&node.host.enter()))
}

/// What a program without a token does; each request is sent once.
fn use_once(http: &mut Http, dns: SocketAddr, round: usize) -> Result<()> {
    let key = format!("/v1/kv/{}", dns.ip());
    let value = round.to_string();
    http.put_ok(&key, &*value)?;
    ensure!(http.get(&format!("{key}?raw"))?.expect_status(200)?.text() == value, "an old value");
    http.register_service(format!(r#"{{"Name":"web","Port":{}}}"#, round % 1000 + 1))?;
    ensure!(http.get_json("/v1/catalog/service/consul")?[0].is_object(), "servers are missing");
    if round.is_multiple_of(8) {
        dig(dns, "n1.node.consul")?.has_data(&["10.0.77.1"])?;
    }
    Ok(())
}

/// Runs something while each node is used, and fails if any request does.
fn under_load(nodes: &[Node], work: impl FnOnce() -> Result<()>) -> Result<()> {
    let is_over = AtomicBool::new(false);
    let rounds = AtomicUsize::new(0);
    let load = |mut http: Http, dns| {
        while !is_over.load(SeqCst) {
            use_once(&mut http, dns, rounds.fetch_add(1, SeqCst))
                .with_context(|| format!("at {dns}"))?;
        }
        anyhow::Ok(())
    };
    std::thread::scope(|scope| {
        let start = |node: &Node| {
            let http = node.http();
            let dns = node.server().dns;
            scope.spawn(move || load(http, dns))
        };
        let loads: Vec<_> = nodes.iter().map(start).collect();
        let done = work().and_then(|()| {
            let later = rounds.load(SeqCst) + 10 * nodes.len();
            eventually("more requests", || {
                ensure!(rounds.load(SeqCst) >= later || loads.iter().any(|it| it.is_finished()));
                Ok(())
            })
        });
        is_over.store(true, SeqCst);
        loads.into_iter().try_for_each(|it| it.join().expect("a client does not panic")).and(done)
    })
}

/// The commands with which the manual secures a running cluster, each with its output.
fn examples() -> Result<Vec<Example>> {
    let page = std::fs::read_to_string(workspace().join("docs/manual/tls.md"))?;
    let section = page.split("\n## ").find(|it| it.starts_with("Secure a running cluster"));

    Ok(Page::read(section.context("tls.md has no section for a running cluster")?).examples)
}

fn run_in(directory: &Path, cli: &Cli, words: &str) -> Result<String> {
    let mut command = cli.command(&words.split_whitespace().collect::<Vec<_>>());
    command.current_dir(directory);
    printed(command)
}

fn play(directory: &Path, cli: &Cli, example: &Example) -> Result<()> {
    let words = example.command.strip_prefix("rutter ").context("it runs another program")?;
    let output = run_in(directory, cli, words)?;

    ensure!(example.fits(&output), "{words}:\n{output}");
    Ok(())
}

fn works(node: &Node) -> Result<()> {
    eventually("requests", || use_once(&mut node.http(), node.server().dns, 0))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_manual_protects_a_cluster_under_load_without_a_failed_request() -> Result<()> {
    on_hosts(5, |cluster| {
        let directory = tempfile::tempdir()?;
        let here = directory.path();
        let examples = examples()?;
        let [secure, end_of_transition] = &examples[..] else { anyhow::bail!("{examples:?}") };
        cluster.nodes[..3].iter_mut().try_for_each(Node::start)?;
        cluster.settled()?;
        start_agent(&mut cluster.nodes[3])?;
        cluster.nodes[..4].iter().try_for_each(works)?;
        let cli = cluster.nodes[0].cli();
        under_load(&cluster.nodes[..4], || play(here, &cli, secure))?;

        let newcomer = &mut cluster.nodes[4];
        start_agent(newcomer)?;
        newcomer.server().process.wait_for_output(&["join", "gossip keys"])?;
        newcomer.wipe()?;
        run_in(here, &cli, &format!("operator secure -prepare={}", newcomer.data().display()))?;
        start_agent(newcomer)?;
        works(newcomer)?;

        cluster.nodes[..3].iter_mut().try_for_each(|node| node.take().kill())?;
        cluster.nodes[..3].iter_mut().try_for_each(Node::start)?;
        cluster.nodes[..4].iter().try_for_each(works)?;
        play(here, &cli, end_of_transition)?;
        cluster.nodes[..4].iter().try_for_each(|node| is_protected(node, here))
    })
}

fn is_protected(node: &Node, directory: &Path) -> Result<()> {
    eventually("the refusal", || node.http().get("/v1/kv/a")?.expect_status(403))?;
    ensure!(node.server().dig("n1.node.consul")?.data() == ["10.0.77.1"]);
    let roots = directory.join("roots.pem");
    let token = std::fs::read_to_string(directory.join("management.token"))?;
    std::fs::write(&roots, node.http().get("/v1/connect/ca/roots?pem=true")?.text())?;
    let args =
        ["--fail", "--cacert", &roots.display().to_string(), "--oauth2-bearer", token.trim()];
    let own = curl(&format!("https://{}/v1/agent/self", node.server().http), &args)?;
    contains(&own, &[r#""encrypted":"true""#])
}

#[test]
#[ignore = "full tier: other programs"]
fn a_run_goes_on_after_each_step_also_if_nodes_restart() -> Result<()> {
    on_hosts(3, |cluster| {
        let directory = tempfile::tempdir()?;
        let here = directory.path();
        let [server, agent, newcomer] = &mut cluster.nodes[..] else { unreachable!("three hosts") };
        server.start_with(&["-bootstrap"])?;
        start_agent(agent)?;
        works(agent)?;
        ensure!(
            run_in(here, &agent.cli(), "operator secure -dry-run")?.contains("left:\n  authority:")
        );
        for step in ["certificates", "use-tls", "accept-key", "use-key", "open-acls"] {
            let output = run_in(here, &agent.cli(), &format!("operator secure -until={step}"))?;
            ensure!(
                output.contains(&format!("\n{step}: ")) || output.starts_with(step),
                "{output}"
            );
            agent.take().kill()?;
            start_agent(agent)?;
            works(agent)?;
        }
        agent.take().kill()?;
        let refused = server.cli().run(&[
            "operator",
            "secure",
            "-token-out",
            &here.join("management.token").display().to_string(),
        ])?;
        ensure!(refused.code == 1 && refused.err.contains("n2: "), "{refused:?}");
        start_agent(agent)?;
        works(agent)?;
        let output =
            eventually("the last step", || run_in(here, &server.cli(), "operator secure"))?;
        ensure!(output.starts_with("deny-by-default: "), "{output}");
        ensure!(
            run_in(here, &agent.cli(), "operator secure")?.trim()
                == "The cluster has TLS, a gossip key and ACLs."
        );

        let prepare = format!("operator secure -server -prepare={}", newcomer.data().display());
        ensure!(
            run_in(here, &agent.cli(), &prepare)
                .is_err_and(|error| error.to_string().contains("only a server has"))
        );
        run_in(here, &server.cli(), &prepare)?;
        newcomer.start_with(&["-retry-join=10.0.77.1"])?;
        eventually("a write at the new server", || newcomer.http().put_ok("/v1/kv/new", "server"))
            .map(drop)
    })
}
