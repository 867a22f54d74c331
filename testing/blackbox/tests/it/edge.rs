//! nginx behind HAProxy: rutter follows Marathon, and clients always use the same address.
//!
//! Each test runs with the real HAProxy on a machine of its own, where the router is 192.168.59.1.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::edge::{
    AS_MARATHON_LB, CONFIG, Edge, NGINX2, ROUTER, Site, TOOLS, end, frontend_of, refuses, serves,
};
use blackbox::expect::equals;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use blackbox::tasks::{by_http, by_srv, endpoints};
use blackbox::tools::run;
use blackbox::traffic::{Backend, FOLLOWED, Traffic};
use blackbox::wait::{SOON, until};
use blackbox::wrk::Wrk;
use fakes::fixtures;
use serde_json::json;

#[test]
#[ignore = "full tier: other programs"]
fn a_container_at_a_known_address_is_an_instance_like_any_other() -> Result<()> {
    on_own_machine(TOOLS, || {
        let _nginx = blackbox::nginx::nginx(&[(ROUTER, 8080).into()])?;
        let directory = tempfile::tempdir()?;
        let tags = ["HAPROXY_GROUP=external", "HAPROXY_0_PORT=10000"];
        let service = json!({ "name": "nginx", "address": ROUTER, "port": 8080, "tags": tags });
        let listed = json!({ "services": [service] }).to_string();
        std::fs::write(directory.path().join("nginx.json"), listed)?;
        let path = directory.path().display().to_string();
        let edge = Edge::start("", &format!("source \"file\" \"static\" {{ path = {path:?} }}"))?;
        serves(NGINX2, "192.168.59.1:8080")?;
        ensure!(by_http(&edge.agent, "nginx")? == [(ROUTER, 8080).into()]);
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn only_the_app_with_the_label_is_published_at_its_service_port() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start("")?;
        site.nginx2()?;
        let service = &site.example("nginx1.json")?["container"]["portMappings"][0];
        let port = service["servicePort"].as_u64().context("Marathon assigns a service port")?;
        let mut nginx1 = site.new_tasks("/nginx1", 1, &[])?;
        for _redeployed in [false, true] {
            let at = endpoints(&nginx1);
            until("nginx1 by Consul's API and DNS", SOON, || {
                equals(&by_http(&site.edge.agent, "nginx1")?, &at)?;
                let dug = site.edge.agent.dig("nginx1.service.consul SRV")?;
                ensure!(by_srv(&dug)? == at, "{dug:?}");
                Ok(())
            })?;
            site.cluster.kill(&nginx1[0].id)?;
            nginx1 = site.new_tasks("/nginx1", 1, &nginx1)?;
        }
        site.edge.is_current()?;
        refuses((ROUTER, port.try_into()?).into())?;
        ensure!(!std::fs::read_to_string(CONFIG)?.contains("nginx1"));
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn clients_of_a_moving_app_lose_no_request() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start("")?;
        let mut tasks = site.nginx2()?;
        let reloads = site.edge.haproxy.reloads()?;
        let kept = Wrk::start(NGINX2, 8, &[])?;
        let opened = Wrk::start(NGINX2, 8, &["Connection: close"])?;
        for _ in 0..10 {
            let moved = site.moves("/nginx2")?;
            ensure!(endpoints(&moved) != endpoints(&tasks), "{moved:?} did not move");
            serves(NGINX2, &moved[0].id)?;
            tasks = moved;
        }
        let status = || format!("{:#}", site.edge.status().unwrap_or_default());
        kept.lost_nothing().with_context(status)?;
        opened.lost_nothing().with_context(status)?;
        ensure!(site.edge.haproxy.reloads()? == reloads, "{:#}", site.edge.status()?);
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_event_is_enough_to_reach_a_crashed_app_again() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start("")?;
        let first = site.nginx2()?;
        site.cluster.crash(&first[0].id)?;
        let second = site.new_tasks("/nginx2", 1, &first)?;
        serves(NGINX2, &second[0].id)
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_sections_of_an_app_are_those_of_marathon_lb() -> Result<()> {
    on_own_machine(TOOLS, || {
        let site = Site::start(AS_MARATHON_LB)?;
        let task = site.nginx2()?;
        // With Marathon's defaults for a check that only has a path: 60 s, 20 s and 3 failures.
        let fragment = fixtures::bytes("haproxy/01-nginx2/fragment.cfg");
        let at = endpoints(&task)[0].to_string();
        let name = at.replace(['.', ':'], "_");
        let frontend = format!("frontend {}", frontend_of("nginx2_10000")?);
        let fragment = String::from_utf8(fragment)?
            .replace("frontend nginx2_10000", &frontend)
            // Marathon-LB's check is not Marathon's request.
            .replace("  server ", "  http-check send ver HTTP/1.1 hdr Host %si:%sp\n  server ")
            .replace("192_168_59_2_31270", &name)
            .replace("192.168.59.2:31270", &at);
        until("the sections in the file", SOON, || {
            let text = std::fs::read_to_string(CONFIG)?;
            for section in fragment.trim_end().split("\n\n") {
                // Complete: with an empty line, another section or the end of the file behind it.
                let (_, rest) = text.split_once(section).with_context(|| text.clone())?;
                ensure!(!rest.starts_with("\n  ") && rest.starts_with('\n'), "{rest}");
            }
            Ok(())
        })
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_reload_by_hand_keeps_connections_and_is_adopted() -> Result<()> {
    on_own_machine(&[TOOLS, &["redis-server"]].concat(), || {
        let site = Site::start("start = false")?;
        let redis = json!({
            "id": "redis", "labels": { "HAPROXY_GROUP": "external" },
            "container": { "type": "DOCKER", "docker": {
                "image": "redis", "network": "BRIDGE",
                "portMappings": [{ "containerPort": 6379, "hostPort": 0, "servicePort": 10001 }],
            } },
        });
        site.post(&redis.to_string())?;
        site.example("nginx2.json")?;
        until("the configuration file", FOLLOWED, || {
            let text = std::fs::read_to_string(CONFIG)?;
            ensure!(
                text.contains("\n  server ") && text.contains("frontend redis_10001"),
                "{text}"
            );
            ensure!(text.contains("frontend nginx2_10000"), "{text}");
            Ok(())
        })?;
        // A HAProxy in the background, and the usual command that replaces it.
        let start = format!("haproxy -f {CONFIG} -p /run/haproxy.pid");
        run(&["sh", "-c", &format!("{start} -D")])?;
        let redis = SocketAddr::from((ROUTER, 10001));
        let client = until("redis", FOLLOWED, || ping(BufReader::new(TcpStream::connect(redis)?)))?;
        let haproxy = &site.edge.haproxy;
        let first = haproxy.worker()?;
        let replace = format!("exec {start} -sf $(cat /run/haproxy.pid)");
        let second = Launch::bare(&["-c", &replace]).program("/bin/sh".as_ref()).spawn()?;
        until("another process", SOON, || {
            ensure!(haproxy.worker()? != first);
            Ok(())
        })?;
        let client = ping(client)?;
        ping(BufReader::new(TcpStream::connect(redis)?))?;
        // The agent changes the servers of this HAProxy from now on, and replaces it if it must be reloaded.
        let moved = site.moves("/nginx2")?;
        serves(NGINX2, &moved[0].id)?;
        let is_same = haproxy.worker()?.as_raw() == i32::try_from(second.pid())?;
        ensure!(is_same, "{:#}", site.edge.status()?);
        site.nginx("other", 10002, &json!({}))?;
        serves((ROUTER, 10002).into(), "other.")?;
        ping(client).map(drop)
    })
}

/// Requires a response of redis on this connection.
fn ping(mut client: BufReader<TcpStream>) -> Result<BufReader<TcpStream>> {
    client.get_ref().set_read_timeout(Some(SOON))?;
    client.get_mut().write_all(b"PING\r\n")?;
    let mut line = String::new();
    client.read_line(&mut line)?;
    ensure!(line == "+PONG\r\n", "{line:?}");
    Ok(client)
}

/// HAProxy checks a service every ten seconds, and takes a server out after three failures.
const THREE_CHECKS: Duration = Duration::from_secs(30);

#[test]
#[ignore = "full tier: other programs"]
fn without_the_agent_haproxy_leaves_out_a_dead_task() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut web = ["one", "two"].map(Backend::start).into_iter().collect::<Result<Vec<_>>>()?;
        let site = Edge::start("", "")?;
        for backend in &web {
            let tags = ["HAPROXY_GROUP=external", "HAPROXY_0_PORT=10000", "HAPROXY_0_MODE=http"];
            let body = json!({
                "Name": "web", "ID": backend.name, "Port": backend.addr.port(), "Tags": tags,
                "Address": backend.addr.ip(),
            });
            site.agent.client().register_service(&body)?;
        }
        serves(NGINX2, "one")?;
        let traffic = Traffic::start(NGINX2);
        traffic.comes_to(&web)?;
        site.is_current()?;
        let haproxy = site.haproxy.clone();
        site.agent.kill()?;
        traffic.loses(&mut web[0]);
        until("only one server", THREE_CHECKS + FOLLOWED, || {
            equals(haproxy.servers("web_10000")?, [web[1].addr.to_string()])
        })?;
        traffic.comes_to(&web[1..])?;
        traffic.unharmed("the end of a task")?;
        end(haproxy.pid()?)
    })
}
