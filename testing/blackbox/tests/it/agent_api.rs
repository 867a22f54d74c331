//! The agent's API by `curl`: a registered service is returned by HTTP and `dig` exactly while it is healthy.

use anyhow::{Result, ensure};
use blackbox::expect::has_field;
use blackbox::server::{Launch, Server};
use blackbox::tools::curl;
use blackbox::wait::{SOON, until};
use blackbox::web::Web;
use serde_json::{Value, json};

dev_and_durable! {
    #[ignore = "full tier: other programs"]
    a_registered_service_is_found_while_it_is_healthy
    #[ignore = "full tier: other programs"]
    a_ttl_check_that_is_not_renewed_turns_critical
    #[ignore = "full tier: other programs"]
    registering_again_keeps_the_status_of_its_check
    #[ignore = "full tier: other programs"]
    the_agent_rejects_with_consuls_messages
}

fn register_by_curl(server: &Server, body: &Value) -> Result<()> {
    let body = body.to_string();
    let answer = server.curl("/v1/agent/service/register", &["-X", "PUT", "-d", &body])?;
    ensure!(answer.is_empty(), "the response to a write must be empty, not {answer:?}");
    Ok(())
}

fn put(server: &Server, path: &str) -> Result<()> {
    server.curl(path, &["-X", "PUT"]).map(drop)
}

fn rows(server: &Server, path: &str) -> Result<Vec<Value>> {
    let text = server.curl(path, &[])?;
    Ok(serde_json::from_str::<Value>(&text)?.as_array().cloned().unwrap_or_default())
}

/// Waits until the service is, or is not, returned by HTTP with `?passing` (`listed`) and by DNS (`named`).
#[track_caller]
fn wait_seen(server: &Server, listed: bool, named: bool) -> Result<()> {
    until(&format!("web: listed {listed}, named {named}"), SOON, || {
        let rows = rows(server, "/v1/health/service/web?passing")?;
        ensure!(rows.len() == usize::from(listed), "?passing has {} rows", rows.len());
        let dug = server.dig("web.service.consul A")?;
        let expected = if named { ("NOERROR", 1) } else { ("NXDOMAIN", 0) };
        ensure!((dug.status.as_str(), dug.answer.len()) == expected, "{dug:?}");
        Ok(())
    })
}

fn a_registered_service_is_found_while_it_is_healthy(server: &Server) -> Result<()> {
    let web = Web::start()?;
    let url = format!("http://{}/health", web.addr);
    let checks = json!([{ "CheckID": "beat", "TTL": "1h" }, { "CheckID": "probe", "HTTP": url, "Interval": "1s" }]);
    let body = json!({
        "ID": "web-1", "Name": "web", "Address": "10.1.2.3", "Port": 8080, "Tags": ["v1", "blue"],
        "Meta": { "team": "a" }, "Checks": checks,
    });
    register_by_curl(server, &body)?;
    let rows = rows(server, "/v1/health/service/web")?;
    ensure!(rows.len() == 1, "registered, but not listed: {rows:?}");
    ensure!(
        rows[0]["Service"]["Meta"]["team"] == "a" && rows[0]["Service"]["Port"] == 8080,
        "{}",
        rows[0]
    );
    wait_seen(server, false, false)?;

    put(server, "/v1/agent/check/pass/beat?note=fine")?;
    wait_seen(server, true, true)?;
    found_by_every_form_of_query(server)?;

    web.answer(500);
    wait_seen(server, false, false)?;
    web.answer(429); // a warning: DNS still returns it, `?passing` does not
    wait_seen(server, false, true)?;
    web.answer(200);
    wait_seen(server, true, true)?;
    put(server, "/v1/agent/check/warn/beat")?;
    wait_seen(server, false, true)?;
    put(server, "/v1/agent/check/fail/beat")?;
    wait_seen(server, false, false)?;
    put(server, "/v1/agent/check/pass/beat")?;
    wait_seen(server, true, true)?;

    put(server, "/v1/agent/service/deregister/web-1")?;
    wait_seen(server, false, false)?;
    ensure!(
        server.curl("/v1/catalog/service/web", &[])?.trim() == "[]",
        "still in the catalog after it was deregistered"
    );
    ensure!(
        server.curl("/v1/agent/checks", &[])?.trim() == "{}",
        "its checks must be deregistered too"
    );
    Ok(())
}

fn found_by_every_form_of_query(server: &Server) -> Result<()> {
    let expected: &[(&str, &[&str])] = &[
        ("web.service.consul A", &["web.service.consul. 0 IN A 10.1.2.3"]),
        ("web.service.dc1.consul A +tcp", &["web.service.dc1.consul. 0 IN A 10.1.2.3"]),
        ("v1.web.service.consul A", &["v1.web.service.consul. 0 IN A 10.1.2.3"]),
        (
            "web.service.consul SRV",
            &["web.service.consul. 0 IN SRV 1 1 8080 0a010203.addr.dc1.consul."],
        ),
        (
            "_web._tcp.service.consul SRV",
            &["_web._tcp.service.consul. 0 IN SRV 1 1 8080 0a010203.addr.dc1.consul."],
        ),
        (
            "_web._blue.service.consul SRV",
            &["_web._blue.service.consul. 0 IN SRV 1 1 8080 0a010203.addr.dc1.consul."],
        ),
        ("0a010203.addr.consul A", &["0a010203.addr.consul. 0 IN A 10.1.2.3"]),
        ("n1.node.consul A", &["n1.node.consul. 0 IN A 127.0.0.1"]),
    ];
    for (words, answer) in expected {
        let dug = server.dig(words)?;
        ensure!(dug.answer == *answer, "{words}: {dug:?}");
        ensure!(dug.flags.iter().any(|f| f == "aa"), "{words}: not authoritative: {dug:?}");
    }
    let srv = server.dig("web.service.consul SRV")?;
    let glue = "0a010203.addr.dc1.consul. 0 IN A 10.1.2.3";
    ensure!(srv.additional.iter().any(|r| r == glue), "no glue: {srv:?}");
    ensure!(
        server.dig("v9.web.service.consul A")?.status == "NXDOMAIN",
        "no instance has that tag"
    );
    let other_family = server.dig("web.service.consul AAAA")?;
    ensure!(
        other_family.status == "NOERROR" && other_family.answer.is_empty(),
        "NODATA expected: {other_family:?}"
    );
    ensure!(
        other_family.authority.len() == 1,
        "NODATA of a service carries the SOA: {other_family:?}"
    );
    Ok(())
}

fn a_ttl_check_that_is_not_renewed_turns_critical(server: &Server) -> Result<()> {
    register_by_curl(
        server,
        &json!({ "Name": "web", "Port": 1, "Check": { "TTL": "1s", "Status": "passing" } }),
    )?;
    wait_seen(server, false, false)?;
    let checks = server.client().get_json("/v1/agent/checks")?;
    let check = &checks["service:web"];
    ensure!(check["Status"] == "critical", "{checks}");
    ensure!(check["Output"].as_str().is_some_and(|o| o.starts_with("TTL expired")), "{check}");
    Ok(())
}

fn registering_again_keeps_the_status_of_its_check(server: &Server) -> Result<()> {
    let mut body = json!({ "Name": "web", "Port": 1, "Check": { "CheckID": "beat", "TTL": "1h" } });
    register_by_curl(server, &body)?;
    put(server, "/v1/agent/check/pass/beat")?;
    wait_seen(server, true, true)?;
    body["Port"] = json!(2);
    register_by_curl(server, &body)?;
    let rows = rows(server, "/v1/health/service/web?passing")?;
    ensure!(rows.len() == 1 && rows[0]["Service"]["Port"] == 2, "{rows:?}");
    Ok(())
}

fn the_agent_rejects_with_consuls_messages(server: &Server) -> Result<()> {
    let cases = [
        ("/v1/agent/service/register", r#"{"Port":1}"#, 400, "Missing service name"),
        ("/v1/agent/service/register", r#"{"Name":"#, 400, "Request decode failed: "),
        (
            "/v1/agent/service/register",
            r#"{"Name":"x","Nope":1}"#,
            400,
            "Request decode failed: json: unknown field \"Nope\"",
        ),
        (
            "/v1/agent/service/register",
            r#"{"Name":"x","Address":"0.0.0.0"}"#,
            400,
            "Invalid service address",
        ),
        (
            "/v1/agent/service/register",
            r#"{"Name":"x","Check":{"HTTP":"http://localhost"}}"#,
            400,
            "Invalid check: Interval must be > 0",
        ),
        (
            "/v1/agent/service/deregister/nope",
            "",
            404,
            "Unknown service ID \"nope\". Ensure that the service ID is passed, not the service name.",
        ),
        (
            "/v1/agent/check/pass/nope",
            "",
            404,
            "Unknown check ID \"nope\". Ensure that the check ID is passed, not the check name.",
        ),
    ];
    for (path, body, status, text) in cases {
        let (answer, got) = curl(server.http, path, &["-X", "PUT", "-d", body])?;
        ensure!(got == status && answer.starts_with(text), "PUT {path} {body}: {got} {answer}");
    }
    let services = server.client().get_json("/v1/agent/services")?;
    ensure!(services == json!({}), "a rejected registration changed something: {services}");
    Ok(())
}

/// The agent compares all of its registrations with the catalog once a minute, and when it starts.
#[test]
fn the_agent_restores_its_own_rows_and_keeps_those_of_others() -> Result<()> {
    let launch = Launch::durable();
    let mut server = launch.start()?;
    server.client().register_service(r#"{"Name":"web","Port":1}"#)?;
    let service = |name: &str, port: u16| {
        let service = json!({ "ID": name, "Service": name, "Port": port });
        json!({ "Node": "n1", "SkipNodeUpdate": true, "Service": service })
    };
    server.client().register_in_catalog(service("foreign", 2))?;
    let taken = service("web", 9);
    let removed = json!({ "Node": "n1", "ServiceID": "web" });
    for (path, body) in [("register", taken), ("deregister", removed)] {
        server.client().put_ok(&format!("/v1/catalog/{path}"), body.to_string())?;
        server.stop()?;
        server = launch.start()?;
        until(&format!("web as registered with its agent, after {path}"), SOON, || {
            has_field(&server.client().get_json("/v1/catalog/service/web")?, "/0/ServicePort", 1)
        })?;
    }
    let rows = server.client().get_json("/v1/catalog/service/foreign")?;
    ensure!(rows[0]["ServicePort"] == 2, "the agent removed another owner's row: {rows}");
    let own = server.client().get_json("/v1/agent/services")?;
    ensure!(own["foreign"].is_null(), "the agent copied another owner's row: {own}");
    Ok(())
}
