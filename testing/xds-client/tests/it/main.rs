//! xDS, with a client that does what each test says. `clients` has the real ones.

mod clients;
mod outages;
mod targets;
mod weights;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until_at_ease};
use envoy_types::pb::envoy::config::cluster::v3::Cluster;
use envoy_types::pb::envoy::config::core::v3::Locality;
use envoy_types::pb::envoy::config::endpoint::v3::ClusterLoadAssignment;
use envoy_types::pb::envoy::config::listener::v3::Listener;
use envoy_types::pb::google::protobuf::{Struct, Value as Field, value::Kind};
use serde_json::{Value, json};
use testkit::message;
use tonic::Code;
use xds_client::Stream;

const XDS: &str = "-hcl=xds { port = 0 }";
const ACL: &str = r#"-hcl=acl { enabled = true default_policy = "deny" tokens { initial_management = "root" agent = "root" } }"#;

fn open(server: &Server, id: &str, names: &[&str]) -> Result<Stream> {
    let mut stream = Stream::open(server.address_of("xds")?, id, &[])?;
    stream.follow(names).map(|()| stream)
}

/// Starts the server of `dc2`, which joins this one.
fn second_datacenter(server: &Server) -> Result<Server> {
    let wan = server.address_of("wan")?.to_string();
    Launch::durable()
        .args(&["-datacenter=dc2", "-serf-wan-port=0", "-retry-join-wan", &wan])
        .start()
}

/// Registers `SERVICE-N` at 10.0.0.N:80 on the node `m1`, with these further fields.
fn register(server: &Server, service: &str, number: u8, mut instance: Value) -> Result<()> {
    let usual = json!({ "ID": format!("{service}-{number}"), "Service": service, "Address": format!("10.0.0.{number}"), "Port": 80 });
    for (key, value) in usual
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(key, _)| *key != "Port" || instance["Ports"].is_null())
        .collect::<Vec<_>>()
    {
        if instance[key].is_null() {
            instance[key] = value.clone();
        }
    }
    put(
        server,
        "catalog/register",
        &json!({ "Node": "m1", "Address": "10.9.0.1", "Service": instance }),
    )
    .map(drop)
}

fn put(server: &Server, path: &str, body: &Value) -> Result<Value> {
    let send = || {
        server.client().send_with(
            "PUT",
            &format!("/v1/{path}"),
            &[("X-Consul-Token", "root")],
            body.to_string().as_bytes(),
        )
    };
    eventually(path, || send()?.expect_status(200)?.json())
}

fn set_check(server: &Server, instance: &str, status: &str, output: &str) -> Result<()> {
    let check = json!({ "CheckID": instance, "Name": "up", "ServiceID": instance, "Status": status, "Output": output });
    put(
        server,
        "catalog/register",
        &json!({ "Node": "m1", "SkipNodeUpdate": true, "Check": check }),
    )
    .map(drop)
}

#[track_caller]
fn gets(stream: &mut Stream, expected: &str) -> Result<()> {
    assert_eq!(stream.endpoints()?, expected);
    Ok(())
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_name_has_the_instances_of_dns_and_only_a_change_of_them_is_sent() -> Result<()> {
    let server = Launch::dev().args(&[XDS]).start()?;
    let ports =
        json!([{ "Name": "grpc", "Port": 81, "Default": true }, { "Name": "Admin", "Port": 82 }]);
    let others = [
        json!({ "Address": "db.example" }),
        json!({ "Port": 0 }),
        json!({ "Port": 65_616 }),
        json!({ "Address": "10.0.0.1" }),
    ];
    for (number, fields) in (1..).zip(
        [json!({ "Tags": ["V1"] }), json!({ "Ports": ports }), json!({ "Address": "" })]
            .into_iter()
            .chain(others),
    ) {
        register(&server, "web", number, fields)?;
    }
    let all = "10.0.0.1:80 10.0.0.2:81 10.9.0.1:80";
    for (name, expected) in [
        ("Web:443", all),
        ("web.service.dc1.consul.", all),
        ("_web._tcp.service.consul", all),
        ("v1.web.service.consul:80", "10.0.0.1:80"),
        ("admin.port.web.service.consul", "10.0.0.2:82"),
        ("other.port.web.service.consul", ""),
        ("unknown", ""),
        ("..ü/ \u{1b}", ""),
    ] {
        gets(&mut open(&server, "one", &[name])?, format!("{name}: {expected}").trim_end())?;
    }
    for command in [&["why", "web"][..], &["doctor"]] {
        contains(
            &Cli::of(server.http).run(command)?.out,
            &["web-4", "no IP address", "web-6", "no port from 1"],
        )?;
    }

    let mut streams =
        (0..3).map(|_| open(&server, "many", &["web", "unknown"])).collect::<Result<Vec<_>>>()?;
    streams.iter_mut().try_for_each(|it| gets(it, &format!("unknown:; web: {all}")))?;
    register(&server, "other", 9, json!({}))?;
    ["first", "second"]
        .iter()
        .try_for_each(|output| set_check(&server, "web-2", "passing", output))?;
    Cli::of(server.http).output(&["converge"])?;
    let encodings = server.metric("rutter_xds_encodings_total")?;
    set_check(&server, "web-2", "critical", "")?;
    streams.iter_mut().try_for_each(|it| gets(it, "web: 10.0.0.1:80 10.9.0.1:80"))?;
    ensure!(server.metric("rutter_xds_encodings_total")? == encodings + 1);
    Ok(())
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn envoy_gets_a_cluster_for_each_service_and_no_listener() -> Result<()> {
    let server = Launch::dev().args(&[XDS]).start()?;
    let mut envoy = Stream::open(server.address_of("xds")?, "envoy", &[])?;
    envoy.subscribe::<Cluster>(&[])?;
    ensure!(envoy.clusters()? == "consul");
    envoy.subscribe::<Listener>(&[])?;
    ensure!(envoy.receive::<Listener>()?.is_empty());
    (1..3).try_for_each(|number| register(&server, "web", number, json!({})))?;
    ensure!(envoy.clusters()? == "consul web");
    envoy.follow(&["web"])?;
    gets(&mut envoy, "web: 10.0.0.1:80 10.0.0.2:80")?;
    ensure!(envoy.delta() == Some(Code::Unimplemented));

    let long = "x".repeat(1000);
    let numbers = Vec::from_iter((0..20_001).map(|it| it.to_string()));
    for names in [
        Vec::from_iter(numbers.iter().map(String::as_str)),
        vec![&long; 2200],
        vec![&long.repeat(2)],
    ] {
        ensure!(open(&server, "greedy", &names)?.end()? == Code::ResourceExhausted);
    }
    drop(envoy);
    eventually("no streams", || {
        ensure!(server.metric("rutter_xds_streams")? + server.metric("rutter_xds_names")? == 0);
        Ok(())
    })
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_client_that_rejects_or_is_silent_delays_nobody_and_is_named() -> Result<()> {
    let server = Launch::dev().args(&[XDS]).start()?;
    let cli = Cli::of(server.http);
    (1..3).try_for_each(|number| register(&server, "web", number, json!({})))?;
    let [mut good, mut picky, mut silent] =
        ["good", "picky", "silent"].map(|id| open(&server, id, &["web"]).expect("it opens"));
    [&mut good, &mut picky, &mut silent]
        .into_iter()
        .try_for_each(|it| gets(it, "web: 10.0.0.1:80 10.0.0.2:80"))?;
    contains(&cli.output(&["converge"])?, &["xds"])?;
    cli.output(&["drain", "web-1@m1"])?;
    gets(&mut good, "web: 10.0.0.2:80")?;
    picky
        .receive::<ClusterLoadAssignment>()
        .and_then(|_| picky.answer(Some("not \u{1b} today")))?;
    server.process.wait_for_output(&["has rejected", "picky"])?;
    for command in
        [&["converge", "-timeout=300ms"][..], &["drain", "-wait", "-timeout=300ms", "web-1@m1"]]
    {
        eventually(command[0], || {
            let ran = cli.run(command)?;
            let last = if command[0] == "drain" { ran.err } else { ran.out + &ran.err };
            ensure!(ran.code != 0 && !last.contains("good") && !last.contains('\u{1b}'), "{last}");
            contains(&last, &["picky at 127.0.0.1", "today", "silent at", "not acknowledged"])
        })?;
    }
    contains(&cli.run(&["why", "web"])?.out, &["good at", "has version", "rejected version"])?;
    until_at_ease("the finding", 6 * SOON, std::time::Duration::from_millis(500), || {
        contains(&cli.run(&["operator", "health"])?.out, &["xDS reject a response (1 in all"])
    })?;

    for number in 3..5 {
        register(&server, "web", number, json!({}))?;
        ensure!(good.endpoints()? == picky.endpoints()?);
    }
    gets(&mut silent, "web: 10.0.0.2:80")?;
    gets(&mut silent, "web: 10.0.0.2:80 10.0.0.3:80 10.0.0.4:80")?;
    cli.output(&["drain", "-wait", "web-1@m1"])?;
    ensure!(server.metric("rutter_xds_rejections_total")? == 1);
    Ok(())
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_rollout_waits_for_the_clients_of_another_agent() -> Result<()> {
    let server = Launch::durable().start()?;
    let cli = Cli::of(server.http);
    let agent = Launch::client_of(&server, "a1").args(&[XDS]).start()?;
    register(&server, "web", 1, json!({}))?;
    let mut client = open(&agent, "far", &["web"])?;
    gets(&mut client, "web: 10.0.0.1:80")?;

    register(&server, "web", 2, json!({}))?;
    let find = |wait| cli.run(&["services", "find", "web", "-id=web-2", wait]);
    eventually("the wait for the new instance", || {
        contains(&find("-wait=300ms")?.err, &["xds on a1", "not acknowledged"])
    })?;
    gets(&mut client, "web: 10.0.0.1:80 10.0.0.2:80")?;
    ensure!(find("-wait=1m")?.code == 0);

    eventually("the wait for the old instance", || {
        let ran = cli.run(&["drain", "-wait", "-timeout=300ms", "web-1@m1"])?;
        contains(&ran.err, &["xds on a1 has not applied"])
    })?;
    gets(&mut client, "web: 10.0.0.2:80")?;
    cli.output(&["drain", "-wait", "web-1@m1"]).map(drop)
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_stream_at_a_client_agent_has_the_permissions_of_its_token_now() -> Result<()> {
    let server = Launch::durable().args(&[ACL]).listen()?;
    register(&server, "web", 1, json!({}))?;
    let agent = Launch::client()
        .args(&[ACL, XDS, "-node=a1", "-join", &server.gossip.to_string()])
        .listen()?;
    let rules = |node| {
        format!(r#"service "web" {{ policy = "read" }} node "{node}" {{ policy = "read" }}"#)
    };
    let policy = put(&server, "acl/policy", &json!({ "Name": "web", "Rules": rules("m1") }))?;
    let token = put(&server, "acl/token", &json!({ "Policies": [{ "Name": "web" }] }))?;
    let [id, accessor, secret] = [&policy["ID"], &token["AccessorID"], &token["SecretID"]]
        .map(|it| it.as_str().unwrap_or_default());
    let with = |headers: &[(&'static str, &str)], in_node: &str| {
        let mut stream = Stream::open(agent.address_of("xds")?, "client", headers)?;
        let field = message!(Field { kind: Some(Kind::StringValue(in_node.to_owned())) });
        stream.node.metadata =
            Some(message!(Struct { fields: [("token".to_owned(), field)].into() }));
        stream.follow(&["web"]).map(|()| stream)
    };
    let mut streams = [
        with(&[("x-consul-token", secret)], "wrong")?,
        with(&[("authorization", &format!("bearer {secret}"))], "")?,
        with(&[], secret)?,
    ];
    streams.iter_mut().try_for_each(|it| gets(it, "web: 10.0.0.1:80"))?;
    gets(&mut with(&[], "")?, "web:")?;
    ensure!(with(&[], "wrong")?.end()? == Code::Unauthenticated);
    Cli::of(agent.http).env("CONSUL_HTTP_TOKEN", "root").output(&[
        "acl",
        "set-agent-token",
        "default",
        secret,
    ])?;
    gets(&mut with(&[], "")?, "web: 10.0.0.1:80")?;
    streams[0].subscribe::<Cluster>(&[])?;
    ensure!(streams[0].clusters()? == "web");

    for (node, expected) in [("other", "web:"), ("m1", "web: 10.0.0.1:80")] {
        put(&server, &format!("acl/policy/{id}"), &json!({ "Name": "web", "Rules": rules(node) }))?;
        streams.iter_mut().try_for_each(|it| gets(it, expected))?;
    }
    Cli::of(server.http).env("CONSUL_HTTP_TOKEN", "root").output(&[
        "acl",
        "token",
        "delete",
        "-accessor-id",
        accessor,
    ])?;
    streams.iter_mut().try_for_each(|it| {
        ensure!(it.end()? == Code::Unauthenticated);
        Ok(())
    })?;
    ensure!(!agent.process.output().contains(secret));
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn an_agent_without_the_rows_sends_no_empty_set_and_one_with_them_serves_them() -> Result<()> {
    let server = Launch::durable().start()?;
    ["web", "db"].iter().try_for_each(|it| register(&server, it, 1, json!({})))?;
    let agent =
        Launch::client().args(&[XDS, "-node=a1", "-join", &server.gossip.to_string()]).listen()?;
    let alone = Launch::client().args(&[XDS]).listen()?;
    let mut first = open(&agent, "first", &["web"])?;
    gets(&mut first, "web: 10.0.0.1:80")?;
    server.kill()?;
    let mut lacking = [
        open(&alone, "a", &["web"])?,
        open(&agent, "b", &["db", "web"])?,
        open(&agent, "c", &["web.service.dc9.consul"])?,
    ];
    gets(&mut lacking[1], "web: 10.0.0.1:80")?;
    lacking.iter_mut().try_for_each(|it| {
        ensure!(it.end()? == Code::Unavailable);
        Ok(())
    })?;
    ensure!(agent.metric("rutter_xds_streams")? == 1);
    Ok(())
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn the_zone_of_a_client_is_preferred_after_a_reload_and_other_datacenters_are_followed()
-> Result<()> {
    let launch = Launch::durable().args(&[XDS, "-serf-wan-port=0", "-config-file=dns.hcl"]);
    std::fs::write(launch.dir().join("dns.hcl"), "")?;
    let server = launch.start()?;
    let far = second_datacenter(&server)?;
    for (number, zone) in [(1, "a"), (2, "b")] {
        register(&server, "web", number, json!({ "Locality": { "Region": "r", "Zone": zone } }))?;
    }
    let mut stream = Stream::open(server.address_of("xds")?, "client", &[])?;
    stream.node.locality = Some(message!(Locality { zone: "b".to_owned() }));
    stream.follow(&["web"])?;
    gets(&mut stream, "web: 10.0.0.1:80 10.0.0.2:80")?;
    std::fs::write(
        launch.dir().join("dns.hcl"),
        r#"locality { zone = "a" } dns_config { prefer = "availability_zone" prefer_min_instances = 1 }"#,
    )?;
    server.client().put_ok("/v1/agent/reload", "")?;
    gets(&mut stream, "web: 10.0.0.2:80 10.0.0.1:80/1")?;
    set_check(&server, "web-2", "critical", "")?;
    gets(&mut stream, "web: 10.0.0.1:80")?;

    register(&far, "web", 7, json!({}))?;
    stream.follow(&["web", "web.service.dc2.consul"])?;
    gets(&mut stream, "web.service.dc2.consul: 10.0.0.7:80")?;
    register(&far, "web", 8, json!({}))?;
    gets(&mut stream, "web.service.dc2.consul: 10.0.0.7:80 10.0.0.8:80")
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn connections_have_a_limit_of_their_own_and_leave_a_client_those_for_http() -> Result<()> {
    let limits = "-hcl=xds { port = 0 connections_per_client = 12 } limits { http_max_conns_per_client = 10 }";
    let server = Launch::dev().args(&[limits]).start()?;
    let mut streams =
        (0..12).map(|_| open(&server, "many", &["web"])).collect::<Result<Vec<_>>>()?;
    streams.iter_mut().try_for_each(|it| gets(it, "web:"))?;
    ensure!(open(&server, "one more", &["web"]).is_err());
    Cli::of(server.http).output(&[
        "services",
        "register",
        "-name=web",
        "-address=10.0.0.1",
        "-port=80",
    ])?;
    gets(&mut streams[0], "web: 10.0.0.1:80")
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn consuls_key_in_the_block_opens_no_port_and_closes_none() -> Result<()> {
    const CONSULS: &str = "-hcl=xds { update_max_per_second = 250 }";
    let server = Launch::dev().args(&[CONSULS]).start()?;
    server.process.wait_for_output(&["xds.update_max_per_second"])?;
    ensure!(!server.client().get("/metrics")?.text().contains("rutter_xds"));
    let server = Launch::dev().args(&[XDS, CONSULS]).start()?;
    gets(&mut open(&server, "one", &["web"])?, "web:")
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_wrong_block_or_flag_is_refused() -> Result<()> {
    for (block, cause) in [
        ("xds { tls = true }", "needs a certificate"),
        ("xds { prot = 1 }", "port"),
        ("xds { listener = \"x\" }", "listener"),
    ] {
        let (status, output) = Launch::dev().hcl(block).run()?;
        ensure!(!status.success() && output.contains(cause), "{output}");
    }
    for (flag, cause) in
        [("-address=http://a:1", "without a scheme"), ("-token-file=/dev/null", "empty")]
    {
        let ran = Cli::new().run(&["xds", "bootstrap", flag])?;
        ensure!(ran.code == 1 && ran.err.contains(cause), "{ran:?}");
    }
    let printed = Cli::new().env("CONSUL_HTTP_TOKEN", "s3cret").output(&["xds", "bootstrap"])?;
    assert_eq!(
        serde_json::from_str::<Value>(&printed)?["node"],
        json!({ "id": "client", "locality": {} })
    );
    Ok(())
}
