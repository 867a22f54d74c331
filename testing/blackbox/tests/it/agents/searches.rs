//! `why` and `history` at a client agent: its server answers, and the agent adds what only it knows.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::dev_agent;
use blackbox::expect::{contains, equals};
use blackbox::invited::Founder;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

use super::{client, cut_off, is_on, server, started};

const INSTANCES: &str = r#"rutter_catalog_rows{table="instances"}"#;

/// The response without the fields that name the node and its state.
fn comparable(mut response: Value) -> Value {
    for field in ["Agent", "Index"] {
        response[field].take();
    }
    response
}

#[test]
fn a_joined_agent_answers_as_its_server_does_and_caches_only_the_name() -> Result<()> {
    let founder = Founder::init(&[])?;
    let mut operator = founder.client();
    for (node, service) in [("n1", "web"), ("n2", "web"), ("n3", "web"), ("n4", "db")] {
        operator.register_on_node(
            node,
            "10.0.0.1",
            &json!({"Service": service, "Tags": ["v1"]}),
        )?;
    }
    operator.deregister_from_catalog(json!({"Node": "n3"}))?;

    let invited = founder.invite(&["-service=api"])?;
    let agent = invited.start()?;
    let narrow = invited.services_token()?;

    for token in [&narrow, &founder.token] {
        for path in [
            "why/web",
            "why/web?as=dns",
            "why/web@n1",
            "why/wbe",
            "why/v1.web.service.consul",
            "why/n1",
            "why/absent.node.consul",
            "history/web",
            "blame/web",
            "history?key=secret",
        ] {
            let path = format!("/v1/rutter/{path}");
            let own = agent.client().token(token).get(&path)?;
            let expected = founder.server.client().token(token).get(&path)?;

            ensure!(own.status == expected.status, "{path}: {own:?}");
            if own.status == 200 {
                let [own, expected] = [own.json()?, expected.json()?].map(comparable);
                ensure!(own == expected, "{path}: {own:#}\n{expected:#}");
            }
        }
    }

    let metrics = agent.client().token(&founder.token).get("/metrics")?.text();
    contains(&metrics, &[&format!("{INSTANCES} 2\n")])
}

#[test]
fn the_settings_of_the_agents_dns_decide_its_verdicts() -> Result<()> {
    let (_, server) = server()?;
    server.client().register_in_catalog(json!({
        "Node": "n1", "Address": "10.0.0.1", "Service": {"Service": "web"},
        "Check": {"CheckID": "disk", "Status": "warning", "ServiceID": "web"},
    }))?;
    let settings = "domain = \"example\"\ndns_config { only_passing = true }";
    let agent = started(&client("c1", &server).hcl(settings))?;

    let found = agent.client().get_json("/v1/rutter/why/web.service.example")?;
    let served = [&found["Doors"][0]["Served"], &found["Doors"][1]["Served"]];
    ensure!(found["Agent"] == "c1" && served == [0, 1], "{found:#}");
    ensure!(found["Instances"][0]["Registered"]["Time"].is_string(), "{found:#}");
    Ok(())
}

#[test]
fn a_large_service_is_explained_without_caching_it() -> Result<()> {
    let (_, server) = server()?;
    let agent = started(&client("c1", &server))?;

    let mut http = server.client();
    let padding = Value::from_iter((0..60).map(|key| (format!("k{key}"), "x".repeat(500))));
    for id in 0..50 {
        let instance = json!({"ID": format!("web-{id}"), "Service": "web", "Meta": padding});
        http.register_on_node("n1", "10.0.0.1", &instance)?;
    }

    let found = agent.client().get_json("/v1/rutter/why/web")?;
    ensure!(found["Agent"] == "c1" && found["Doors"][0]["Served"] == 50, "{}", found["Doors"]);
    contains(&found["Warnings"].to_string(), &["settings of a server"])?;
    ensure!(agent.metric(INSTANCES)? == 0);
    Ok(())
}

#[test]
fn without_servers_an_agent_explains_what_it_knows() -> Result<()> {
    let (_, server) = server()?;
    for service in ["db", "web", "cache"] {
        server.client().register_instance(service, "10.0.0.1")?;
    }
    let agent = started(&client("c1", &server))?;
    agent.client().register_instance("web", "10.0.0.2")?;
    is_on(&server, "web", &["c1", "s1"])?;

    let cli = agent.cli();
    cli.output(&["why", "db"])?;
    let history = cli.output(&["history", "db"])?;
    cut_off(&agent, server)?;
    agent.client().register_instance("new", "10.0.0.3")?;

    for (name, expected) in [
        ("db", &["serves 1 of 1", "only the servers have the history"][..]),
        ("web", &["10.0.0.2", "only its own instances"]),
        ("new", &["not in the catalog yet"]),
        ("c1", &["10.0.0.2"]),
        ("cache", &["this agent does not hold"]),
    ] {
        let ran = cli.run(&["why", name])?;
        contains(&format!("{}{}", ran.out, ran.err), expected)?;
    }

    let remembered = cli.run(&["history", "db"])?;
    ensure!(remembered.out == history, "{}{}", remembered.out, remembered.err);
    contains(&remembered.err, &["last known state"])?;
    ensure!(agent.client().get("/v1/rutter/why/db?consistent")?.status == 500);
    Ok(())
}

#[test]
fn an_agent_fetches_the_rows_if_its_server_refuses_to_answer() -> Result<()> {
    let blocked = r#"http_config { block_endpoints = ["/v1/rutter/why", "/v1/rutter/history"] }"#;
    let server = Launch::durable().hcl(blocked).start()?;
    server.client().register_instance("web", "10.0.0.1")?;
    let agent = started(&client("c1", &server))?;

    let cli = agent.cli();
    contains(&cli.output(&["why", "web"])?, &["serves 1 of 1", "by anonymous"])?;
    contains(&cli.output(&["history", "web"])?, &["+ instance"])
}

#[test]
fn why_requests_the_explanation_of_a_dotted_name_once() -> Result<()> {
    let (agent, cli) = dev_agent()?;
    agent.client().register_instance("web", "10.0.0.1")?;

    cli.output(&["why", "web.service.consul"])?;
    cli.run(&["why", "no.such.name"])?;

    eventually("two requests", || equals(requests_for_why(&agent)?, 2))
}

fn requests_for_why(agent: &Server) -> Result<u64> {
    let metrics = agent.client().get("/metrics")?.text();

    let mut requests = 0;
    for line in metrics.lines() {
        if line.starts_with("rutter_http_requests_total") && line.contains("/v1/rutter/why/") {
            requests += line.rsplit(' ').next().unwrap_or_default().parse::<u64>()?;
        }
    }
    Ok(requests)
}
