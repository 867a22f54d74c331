//! The labels of `testing/fixtures/haproxy/labels.json`, through the sink and `marathon-lb` alike.

mod properties;

use super::{Site, ends};
use anyhow::{Context, Result, ensure};
use blackbox::edge::{AS_MARATHON_LB, Edge};
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use blackbox::stand_in::{Background, Exchange, response};
use blackbox::traffic::FOLLOWED;
use blackbox::wait::until;
use fakes::fixtures;
use serde_json::{Value, json};
use std::any::Any;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

/// The first of the ten ports of tasks. The last is for labels with an address.
const TASKS: u16 = 31000;

/// The service port of the first set of labels.
const PORTS: u16 = 10000;

/// Starts tasks that return their port, their client and the request. Like many servers they need a header `Host`.
fn start_tasks() -> Result<()> {
    for port in TASKS..TASKS + 10 {
        Background::answering(at(port), move |request| echo(port, request))?.detach();
    }
    Ok(())
}

fn echo(port: u16, request: &Exchange) -> Vec<u8> {
    let head = request.head.trim_end().replace("\r\n", "\n");
    let status = if head.contains("host: ") && !head.contains("/broken") { 200 } else { 400 };

    let body = format!("task {port} from {}\n{head}", request.peer.ip());
    response(format!("{status} Fine, or not\r\nLocation: /next"), body)
}

fn at(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

/// The whole response to a request.
fn request(port: u16, host: &str, path: &str) -> Result<String> {
    let mut stream = TcpStream::connect(at(port))?;
    let mut response = String::new();
    stream.set_read_timeout(Some(FOLLOWED))?;
    stream.write_all(
        format!("GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n").as_bytes(),
    )?;
    stream.read_to_string(&mut response)?;
    Ok(response)
}

fn sets(kind: &str) -> Vec<Value> {
    fixtures::json("haproxy/labels.json")[kind].as_array().cloned().unwrap_or_default()
}

/// A healthy app with these labels of its first port, and tasks at these ports.
fn app(id: &str, port: u16, labels: &Value, tasks: &[u16]) -> Value {
    let labels = labels
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| (format!("HAPROXY_0_{name}"), value.clone()));
    let mut app =
        super::app(id, port, labels.collect(), &Vec::from_iter(tasks.iter().copied().map(at)));
    app["healthChecks"] =
        json!([{ "protocol": "HTTP", "path": "/up", "portIndex": 0, "intervalSeconds": 1 }]);
    app["tasks"]
        .as_array_mut()
        .into_iter()
        .flatten()
        .for_each(|it| it["healthCheckResults"] = json!([{ "alive": true }]));
    app
}

/// A good set of labels, with its service port.
struct Good(u16, Value);

impl Good {
    fn all() -> Vec<Good> {
        (PORTS..).zip(sets("good")).map(|(port, set)| Good(port, set)).collect()
    }

    fn app(&self, tasks: &[u16]) -> Value {
        app(
            &format!("/{}", self.1["name"].as_str().unwrap_or_default()),
            self.0,
            &self.1["labels"],
            tasks,
        )
    }

    /// Its request, at a HAProxy whose ports are so much higher.
    fn request(&self, offset: u16, path: &str) -> Result<String> {
        let (port, host) = self.1["host"].as_str().map_or((self.0, "any"), |host| (80, host));
        request(port + offset, host, self.1["path"].as_str().unwrap_or(path))
    }

    /// Waits for the expected response: unless the set has its own, one from this task.
    fn answers(&self, task: u16) -> Result<()> {
        let mut number = 0;
        until(&format!("the response of {}", self.1), FOLLOWED, || {
            number += 1;
            let response = self.request(0, &format!("/{number}"))?;
            ensure!(
                response.contains(self.1["expect"].as_str().unwrap_or(&format!("task {task}"))),
                "{response}"
            );
            Ok(())
        })
    }
}

fn sink(site: &Site, keys: &str) -> Result<Edge> {
    let source = format!(
        "source \"marathon\" \"main\" {{ urls = [{:?}] resync = \"5s\" }}",
        site.marathon.url()
    );
    Edge::start(&format!("reload_interval = \"100ms\" {AS_MARATHON_LB} {keys}"), &source)
}

/// Starts tasks, a Marathon, and the sink or the command, which runs until it is dropped.
fn start(is_sink: bool) -> Result<(Site, Box<dyn Any>)> {
    let site = Site::new(&[])?;
    start_tasks()?;
    site.with_haproxy()?;
    let router: Box<dyn Any> = if is_sink {
        Box::new(sink(&site, "")?)
    } else {
        Box::new(site.marathon_lb(&["--sse"]).spawn()?)
    };
    Ok((site, router))
}

fn deploy(site: &Site, apps: &[Value]) {
    site.list(apps);
    site.marathon.send(json!({ "eventType": "api_post_event" }));
}

/// Waits until the diagnostics about an app satisfy a condition.
fn diagnostics(app: &str, hold: impl Fn(&str) -> bool) -> Result<()> {
    until(&format!("the diagnostics about {app}"), FOLLOWED, || {
        let all = Http::new(at(9090)).get("/_haproxy_getcomplaints")?.expect_status(200)?.text();
        ensure!(
            hold(&String::from_iter(all.lines().filter(|it| it.contains(&format!("app {app}:"))))),
            "{all}"
        );
        Ok(())
    })
}

/// Also: a refusal ends with its cause, without any event.
fn all_are_served(is_sink: bool) -> Result<()> {
    let (site, _router) = start(is_sink)?;
    let rule = format!("  http-request deny if {{ src -f {} }}", site.path("denied").display());
    let late = Good(
        9999,
        json!({ "name": "late", "labels": { "BACKEND_HTTP_OPTIONS": rule, "BACKEND_HSTS_OPTIONS": "  x" } }),
    );
    deploy(
        &site,
        &Vec::from_iter(Good::all().iter().chain([&late]).map(|it| it.app(&[TASKS, TASKS + 1]))),
    );
    diagnostics("/late", |it| {
        it.contains("refuses it: label HAPROXY_0_BACKEND_HTTP_OPTIONS: ") && it.contains("denied")
    })?;
    until("a check of each server", FOLLOWED, || {
        let states = request(9090, "any", "/haproxy?stats;csv")?;
        ensure!(
            states.contains("L7OK") && !states.contains("INI,") && !states.contains("L7STS"),
            "{states}"
        );
        Ok(())
    })?;
    Good::all().iter().try_for_each(|it| it.answers(TASKS + 1))?;
    site.write("denied", "192.0.2.1\n")?;
    late.answers(TASKS)?;
    diagnostics("/late", |it| {
        it.contains("HAPROXY_0_BACKEND_HSTS_OPTIONS: this template is not used")
            && !it.contains("refuses")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_sink_serves_all_sets_of_labels() -> Result<()> {
    on_own_machine(&["haproxy"], || all_are_served(true))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_command_serves_all_sets_of_labels() -> Result<()> {
    on_own_machine(&["haproxy"], || all_are_served(false))
}

#[test]
#[ignore = "full tier: other programs"]
fn why_has_the_state_and_the_last_check_of_haproxy() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        start_tasks()?;
        let mut apps = [
            ("/up", json!({})),
            ("/down", json!({})),
            ("/out", json!({ "BIND_OPTIONS": "nonsense" })),
        ]
        .into_iter()
        .zip(PORTS..)
        .map(|((id, labels), port)| app(id, port, &labels, &[TASKS]))
        .collect::<Vec<_>>();
        apps[1]["healthChecks"][0]["path"] = "broken".into();
        let site = Site::new(&apps)?;
        let edge = sink(&site, "")?;
        for (name, words) in [
            ("up", ["haproxy/edge: UP", "server: up_10000/127_0_0_1_31000"]),
            (
                "down",
                ["haproxy/edge: DOWN", "last check: L7STS, 400, Layer7 wrong status, Fine, or not"],
            ),
            ("out", ["haproxy/edge: not published", "label HAPROXY_0_BIND_OPTIONS"]),
        ] {
            until(name, FOLLOWED, || {
                let text = edge.agent.cli().output(&["why", name])?;
                ensure!(words.iter().all(|it| text.contains(it)), "{text}");
                Ok(())
            })?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn for_the_bridge_an_unknown_host_or_a_port_in_use_costs_only_itself() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        start_tasks()?;
        let mut lost = app("/lost", PORTS, &json!({}), &[TASKS, TASKS + 1]);
        lost["tasks"][0]["host"] = "gone.invalid".into();
        let site = Site::new(&[app("/taken", TASKS + 2, &json!({}), &[TASKS]), lost])?;
        site.with_haproxy()?;
        let refresh = site.rooted(Launch::bare(&[
            "haproxy-marathon-bridge",
            "refresh_system_haproxy",
            &site.marathon.url(),
        ]));
        let output = ends(&refresh, 0)?;
        ensure!(
            output.contains("gone.invalid") && output.contains("taken-31002: HAProxy refuses it"),
            "{output}"
        );
        ensure!(request(PORTS, "any", "/").context("the other task")?.contains("task 31001"));
        let reloads = site.reloads();
        ends(&refresh, 0)?;
        ensure!(site.reloads() == reloads, "the reload that fails was repeated");
        Ok(())
    })
}
