//! Clients of nodes that have no leader, and clients that are refused.

use super::*;

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_version_from_another_history_is_served_once_the_leader_has_confirmed_the_catalog() -> Result<()>
{
    let server = Launch::dev().args(&[XDS]).start()?;
    register(&server, "web", 1, json!({}))?;

    let mut stream = Stream::open(server.address_of("xds")?, "client", &[])?;
    stream.version = "1000000".to_owned();
    stream.follow(&["web"])?;

    gets(&mut stream, "web: 10.0.0.1:80")
}

#[test]
#[ignore = "full tier: slow"]
fn an_agent_without_a_leader_sends_nothing_older_and_then_sends_its_clients_elsewhere() -> Result<()>
{
    let server = Launch::durable().start()?;
    register(&server, "web", 1, json!({}))?;
    let agent =
        Launch::client().args(&[XDS, "-node=a1", "-join", &server.gossip.to_string()]).start()?;
    let mut connected = open(&agent, "connected", &["web"])?;
    gets(&mut connected, "web: 10.0.0.1:80")?;
    let why = || Cli::of(agent.http).run(&["why", "-stale", "web"]);
    eventually("the rows for `why`", || contains(&why()?.out, &["connected"]))?;
    server.kill()?;

    let mut ahead = Stream::open(agent.address_of("xds")?, "ahead", &[])?;
    ahead.version = "1000000".to_owned();
    ahead.follow(&["web"])?;
    // Without endpoints there is no listener either, so that gRPC takes the end of the stream for an error.
    let mut unroutable = Stream::open(agent.address_of("xds")?, "unroutable", &[])?;
    unroutable.subscribe::<Listener>(&["web.service.dc9.consul"])?;
    ahead.end()?;
    unroutable.end()?;

    agent.process.wait_for_output(&["xds clients are sent to other nodes"])?;
    connected.end()?;
    contains(&why()?.out, &["connected", "it was sent away"])?;
    eventually("the last known endpoints", || {
        let mut returned = open(&agent, "returned", &["web"])?;
        ensure!(returned.endpoints()? == "web: 10.0.0.1:80");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_drain_waits_for_a_refused_client_and_one_without_permission_is_named() -> Result<()> {
    let server = Launch::dev().args(&[ACL, XDS]).listen()?;
    let cli = Cli::of(server.http).env("CONSUL_HTTP_TOKEN", "root");
    (1..3).try_for_each(|number| register(&server, "web", number, json!({})))?;
    let secret = "11111111-2222-4333-8444-555555555555";
    let token = json!({ "SecretID": secret, "Policies": [{ "Name": "builtin/global-read-only" }] });
    let accessor = put(&server, "acl/token", &token)?["AccessorID"].take();
    let connect = || -> Result<Stream> {
        let mut stream =
            Stream::open(server.address_of("xds")?, "shop", &[("x-consul-token", secret)])?;
        stream.follow(&["web"]).map(|()| stream)
    };

    let mut anonymous = open(&server, "anonymous", &["web"])?;
    gets(&mut anonymous, "web:")?;
    server.process.wait_for_output(&["xds client gets no endpoints"])?;

    let mut stream = connect()?;
    gets(&mut stream, "web: 10.0.0.1:80 10.0.0.2:80")?;
    cli.output(&["converge"])?;
    cli.output(&["acl", "token", "delete", "-accessor-id", accessor.as_str().unwrap_or_default()])?;
    ensure!(stream.end()? == Code::Unauthenticated);
    server.process.wait_for_output(&["xds client is refused", "shop"])?;

    // A real client connects again and again, and so stays known.
    let after_an_attempt = |command: &[&str]| {
        ensure!(connect()?.end()? == Code::Unauthenticated);
        cli.run(command)
    };
    eventually("a drain that names the client", || {
        let drained = after_an_attempt(&["drain", "-wait", "-timeout=300ms", "web-1@m1"])?;
        ensure!(drained.code != 0, "{drained:?}");
        contains(&drained.err, &["shop at", "the token does not exist"])
    })?;
    eventually("an explanation that names both clients", || {
        let why = after_an_attempt(&["why", "web"])?.out;
        contains(&why, &["shop at", "anonymous at", "needs service:read"])
    })?;

    put(&server, "acl/token", &token)?;
    let mut returned = connect()?;
    gets(&mut returned, "web: 10.0.0.2:80")?;
    cli.output(&["drain", "-wait", "web-1@m1"]).map(drop)
}
