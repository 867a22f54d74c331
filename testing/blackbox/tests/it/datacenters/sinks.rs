//! Templates and HAProxy with the services of another datacenter.

use super::{instance, knows, server_in};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::edge::{Edge, serves};
use blackbox::expect::{contains, equals, has_field};
use blackbox::own_machine::on_own_machine;
use blackbox::server::Server;
use blackbox::traffic::Backend;
use serde_json::json;

/// A server of dc2 that has joined this one.
fn far_from(near: &Server) -> Result<Server> {
    let member = near.client().get_json("/v1/agent/members?wan=1")?[0].take();
    let address = format!("{}:{}", member["Addr"].as_str().unwrap_or_default(), member["Port"]);
    let far = server_in("dc2", "far").args(&["-retry-join-wan", &address]).start()?;
    knows(near, &["dc1", "dc2"])?;
    Ok(far)
}

#[test]
fn a_template_follows_another_datacenter_and_outlives_it() -> Result<()> {
    let launch = server_in("dc1", "near");
    let out = launch.dir().join("out");
    let source = launch.dir().join("in.ctmpl");
    let text = r#"{{ keyOrDefault "a" "-" }}{{ range datacenters }} {{ . }}{{ range service (print "redis@" .) }}={{ .Address }}/{{ .Checks.AggregatedStatus }}{{ end }}{{ end }}"#;
    std::fs::write(&source, text)?;
    let near = launch
        .hcl(&format!("sink \"template\" \"t\" {{ source = {source:?} destination = {out:?} }}"))
        .start()?;
    let becomes =
        |expected: &str| eventually(expected, || equals(std::fs::read_to_string(&out)?, expected));
    becomes("- dc1")?;
    let far = far_from(&near)?;
    for address in ["10.2.0.1", "10.2.0.2"] {
        far.client().register_in_catalog(instance("redis", address))?;
        becomes(&format!("- dc1 dc2={address}/passing"))?;
    }
    becomes(&near.cli().output(&["template", &source.display().to_string()])?)?;
    let unknown = near.cli().run(&["template", "-set=datacenter=dc9", "builtin:nginx-services"])?;
    ensure!(
        unknown.out.is_empty() && unknown.err.contains("no path to the datacenter"),
        "{}",
        unknown.err
    );

    far.kill()?;
    eventually("the age", || {
        let sinks = near.client().get("/v1/rutter/sinks")?.text();
        contains(&sinks, &["dc2: no server responds; its rows of 20"])
    })?;
    near.client().put_ok("/v1/kv/a", "new")?;
    becomes("new dc1 dc2=10.2.0.2/passing")?;
    std::fs::write(&source, "{{ datacenters }}{{ datacenters true }}")?;
    becomes("[dc1 dc2][dc1]")
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_takes_a_service_from_the_first_datacenter_that_has_it() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let edge = Edge::start("datacenters = [\"dc1\", \"DC2\"]", "")?;
        let near = &edge.agent;
        let far = far_from(&edge.agent)?;
        let port = ([127, 0, 0, 1], 10000).into();
        let backends = [Backend::start("far")?, Backend::start("near")?];
        for (server, backend) in [&far, near].into_iter().zip(&backends) {
            let service = json!({ "Service": "web", "Port": backend.addr.port(), "Tags": ["HAPROXY_GROUP=external", "HAPROXY_0_PORT=10000"] });
            server.client().register_in_catalog(
                json!({ "Node": "n", "Address": backend.addr.ip(), "Service": service }),
            )?;
            serves(port, &backend.name)?;
        }
        near.client().deregister_from_catalog(r#"{"Node": "n"}"#)?;
        serves(port, "far")?;
        eventually("the server in why", || {
            let why = near.client().get_json("/v1/rutter/why/web?dc=dc2")?;
            has_field(&why, "/Instances/0/Edges/0/Served", true)
        })?;
        far.kill()?;
        edge.wait_for_diagnostic(&["dc2: no server responds"])?;
        serves(port, "far")
    })
}
