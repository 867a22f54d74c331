//! The catalog's API: nodes, services and checks registered directly, as for external services.

use anyhow::{Result, ensure};
use blackbox::server::Server;
use serde_json::{Value, json};

dev_and_durable! {
    #[ignore = "full tier: other programs"]
    an_external_node_is_registered_and_deregistered
    #[ignore = "full tier: other programs"]
    a_critical_check_of_the_node_withholds_its_services
    a_rejected_registration_changes_nothing
    #[ignore = "full tier: other programs"]
    names_are_found_in_any_case
}

fn register_by_curl(server: &Server, body: &Value) -> Result<()> {
    let response = server.curl("/v1/catalog/register", &["-X", "PUT", "-d", &body.to_string()])?;
    ensure!(response.trim() == "true", "register: {response}");
    Ok(())
}

fn far(status: &str) -> Value {
    json!({
        "Node": "far", "Address": "10.9.0.1", "NodeMeta": { "external": "true" },
        "Service": { "ID": "db-1", "Service": "db", "Port": 5432, "Tags": ["primary"] },
        "Checks": [{ "CheckID": "ping", "Name": "ping", "Status": status, "Output": "pong" }],
    })
}

fn an_external_node_is_registered_and_deregistered(server: &Server) -> Result<()> {
    register_by_curl(server, &far("passing"))?;
    let mut http = server.client();
    let names: Vec<_> = http
        .get_json("/v1/catalog/nodes")?
        .as_array()
        .into_iter()
        .flatten()
        .map(|n| n["Node"].clone())
        .collect();
    ensure!(names == ["far", "n1"], "nodes {names:?}");
    ensure!(
        http.get_json("/v1/catalog/services")? == json!({ "consul": [], "db": ["primary"] }),
        "services"
    );
    let service = http.get_json("/v1/catalog/service/db")?;
    ensure!(service[0]["Address"] == "10.9.0.1" && service[0]["ServicePort"] == 5432, "{service}");
    ensure!(
        http.get_json("/v1/catalog/node/far")?["Services"]["db-1"]["Service"] == "db",
        "catalog/node"
    );
    ensure!(http.get_json("/v1/catalog/node/nope")?.is_null(), "an unknown node is null");
    let health = http.get_json("/v1/health/service/db?passing&tag=primary")?;
    ensure!(health[0]["Checks"][0]["Output"] == "pong", "{health}");
    ensure!(http.get_json("/v1/health/service/db?tag=other")? == json!([]), "no such tag");
    ensure!(server.dig("primary.db.service.consul A")?.data() == ["10.9.0.1"], "dig by tag");
    ensure!(server.dig("db.service.consul SRV")?.data() == ["far.node.dc1.consul."], "dig SRV");
    ensure!(server.dig("far.node.consul A")?.data() == ["10.9.0.1"], "dig node");

    server.curl(
        "/v1/catalog/deregister",
        &["-X", "PUT", "-d", r#"{"Node":"far","ServiceID":"db-1"}"#],
    )?;
    ensure!(
        http.get_json("/v1/catalog/service/db")? == json!([]),
        "still listed after it was deregistered"
    );
    ensure!(
        server.dig("db.service.consul A")?.status == "NXDOMAIN",
        "still in DNS after it was deregistered"
    );
    ensure!(server.dig("far.node.consul A")?.data() == ["10.9.0.1"], "the node stays");
    server.curl("/v1/catalog/deregister", &["-X", "PUT", "-d", r#"{"Node":"far"}"#])?;
    ensure!(server.dig("far.node.consul A")?.status == "NXDOMAIN", "the node is deregistered");
    Ok(())
}

fn a_critical_check_of_the_node_withholds_its_services(server: &Server) -> Result<()> {
    for (status, named, listed) in
        [("passing", 1, 1), ("critical", 0, 0), ("warning", 1, 0), ("passing", 1, 1)]
    {
        register_by_curl(server, &far(status))?;
        let dug = server.dig("db.service.consul A")?;
        ensure!(dug.answer.len() == named, "{status}: {dug:?}");
        let rows = server.client().get_json("/v1/health/service/db?passing")?;
        ensure!(rows.as_array().is_some_and(|r| r.len() == listed), "{status}: {rows}");
        ensure!(
            server.client().get_json("/v1/health/service/db")?[0]["Node"]["Node"] == "far",
            "all of them"
        );
    }
    Ok(())
}

fn a_rejected_registration_changes_nothing(server: &Server) -> Result<()> {
    let mut http = server.client();
    let before = http.get_json("/v1/catalog/nodes")?;
    let cases = [
        (json!({ "Address": "10.0.0.1" }), 500, "Must provide node"),
        (json!({ "Node": "a" }), 500, "Must provide address if SkipNodeUpdate is not set"),
        (
            json!({ "Node": "a", "Address": "10.0.0.1", "Service": { "Service": "s" },
                    "Checks": [{ "CheckID": "c", "Name": "c", "ServiceID": "nope" }] }),
            500,
            "Unknown service ID 'nope' for check ID 'c'",
        ),
        (
            json!({ "Node": "a", "Address": "10.0.0.1", "Nope": 1 }),
            400,
            "Request decode failed: json: unknown field \"Nope\"",
        ),
    ];
    for (body, status, text) in cases {
        let answer = http.put("/v1/catalog/register", body.to_string())?;
        ensure!(
            answer.status == status && answer.text().contains(text),
            "{body}: {} {}",
            answer.status,
            answer.text()
        );
    }
    ensure!(
        http.get_json("/v1/catalog/nodes")? == before,
        "a rejected registration created a node"
    );
    Ok(())
}

fn names_are_found_in_any_case(server: &Server) -> Result<()> {
    register_by_curl(server, &far("passing"))?;
    let rows = server.client().get_json("/v1/health/service/DB")?;
    ensure!(rows[0]["Service"]["Service"] == "db", "{rows}");
    let dug = server.dig("Db.SERVICE.conSUL A")?;
    ensure!(dug.answer == ["Db.SERVICE.conSUL. 0 IN A 10.9.0.1"], "{dug:?}");
    Ok(())
}
