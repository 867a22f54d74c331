//! Protocols without tokens have the permissions of a configured one, and follow its changes.

use super::{Caller, ROOT, finds, protected, start};
use anyhow::{Result, ensure};
use blackbox::aws::{self, ACCESS_KEY, Clients, CloudMap, SECRET};
use blackbox::cluster::eventually;
use blackbox::edge::{CONFIG, Edge, TOOLS};
use blackbox::expect::{contains, lacks, resolves};
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use serde_json::json;
use std::path::Path;

/// The secret of a token that the configuration names before it exists.
const LATER: &str = "5a1e0c1e-0000-4000-8000-000000000001";

fn comes_to(file: &Path, is_expected: impl Fn(&str) -> bool) -> Result<()> {
    eventually(&file.display().to_string(), || {
        let text = std::fs::read_to_string(file)?;
        ensure!(is_expected(&text), "it is {text:?}");
        Ok(())
    })
}

fn has_diagnostic(root: &Caller, words: &str) -> Result<()> {
    eventually(words, || contains(&root.get("/v1/rutter/sinks")?.text(), &[words]))
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_has_the_permissions_of_its_token_or_else_of_the_default_one() -> Result<()> {
    let server = start(&protected(Launch::dev(), ""))?;
    let root = Caller::new(&server, ROOT);
    root.register("m1", "web", "10.0.0.1")?;
    root.register("m1", "db", "10.0.0.1")?;
    let is_served = |web: bool, db: bool| {
        let addresses = |is| if is { &["10.0.0.1"][..] } else { &[] };
        resolves(&server, "web", addresses(web))
            .and_then(|()| resolves(&server, "db", addresses(db)))
    };
    is_served(false, false)?;
    let default = root.issue("default", &finds("web"))?;
    let dns = root.issue("dns", &finds("db"))?;
    root.assign("default", &default)?;
    is_served(true, false)?;
    ensure!(server.client().get_json("/v1/catalog/services")? == json!({ "web": [] }));
    root.assign("dns", &dns)?;
    is_served(false, true)?;
    root.put("/v1/agent/reload", &json!(null))?;
    root.change(&dns, &(finds("db") + &finds("web")))?;
    is_served(true, true)?;
    root.revoke(&dns)?;
    eventually("DNS to fail openly", || server.dig("web.service.consul")?.has_status("SERVFAIL"))?;
    root.ok(
        "POST",
        "/v1/query",
        &json!({ "Name": "q", "Token": default.secret, "Service": { "Service": "web" } }),
    )?;
    ensure!(server.dig("q.query.consul")?.data() == ["10.0.0.1"], "a query has its own token");
    Ok(())
}

#[test]
fn a_template_shows_what_its_token_may_read_and_stays_when_that_is_deleted() -> Result<()> {
    let launch = protected(Launch::dev(), "");
    let file = launch.dir().join("out");
    let contents = "{{ range services }}{{ .Name }} {{ end }}";
    let keys = format!(
        "destination = {file:?} wait = \"0s\" reload_interval = \"0s\" contents = {contents:?}"
    );
    let server = start(
        &launch.args(&["-hcl", &format!("sink \"template\" \"t\" {{ {keys} token = {LATER:?} }}")]),
    )?;
    let root = Caller::new(&server, ROOT);
    root.register("m1", "web", "10.0.0.1")?;
    root.register("m1", "db", "10.0.0.1")?;
    has_diagnostic(&root, "token does not exist")?;
    let token = root.issue_with("sink", &finds("web"), json!({ "SecretID": LATER }))?;
    comes_to(&file, |text| text == "web ")?;

    // Most templates are meant to read only a few services, so `why` does not report them.
    lacks(&root.get("/v1/rutter/why/db")?.expect_status(200)?.text(), "DeniedToProxies")?;

    root.change(&token, &finds("db"))?;
    comes_to(&file, |text| text == "db ")?;
    root.change(&token, "")?;
    has_diagnostic(&root, "token may read no instance")?;
    comes_to(&file, |text| text == "db ")
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_routes_only_what_the_default_token_may_read() -> Result<()> {
    on_own_machine(TOOLS, || {
        let server = start(&protected(Edge::launch("", ""), ""))?;
        let root = Caller::new(&server, ROOT);
        for (service, port) in [("shop", "10001"), ("books", "10002")] {
            let meta = json!({ "HAPROXY_GROUP": "external", "HAPROXY_0_PORT": port });
            let instance = json!({ "Service": service, "Port": 8080, "Meta": meta });
            root.put(
                "/v1/catalog/register",
                &json!({ "Node": "m1", "Address": "127.0.0.1", "Service": instance }),
            )?;
        }
        has_diagnostic(&root, "token may read no instance")?;
        let shop = root.issue("shop", &finds("shop"))?;
        let books = root.issue("books", &finds("books"))?;
        root.assign("default", &shop)?;
        comes_to(Path::new(CONFIG), |text| text.contains("shop") && !text.contains("books"))?;

        let operator = server.cli().env("CONSUL_HTTP_TOKEN", ROOT);
        let hidden = operator.output(&["why", "books"])?;
        contains(&hidden, &["withheld: the token of haproxy/edge lacks service:read: no rule"])?;
        lacks(&operator.output(&["why", "shop"])?, "the token of haproxy/edge")?;

        root.assign("default", &books)?;
        comes_to(Path::new(CONFIG), |text| text.contains("books") && !text.contains("shop"))?;
        server.stop()
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_access_key_has_the_permissions_of_its_token() -> Result<()> {
    let keys = format!(
        "signatures = \"lenient\" access_keys {{ {ACCESS_KEY} = {SECRET:?} }} acl_tokens {{ {ACCESS_KEY} = {ROOT:?} }}"
    );
    let server = start(&aws::with_cloud_map(protected(Launch::dev(), ""), &keys))?;
    let clients = Clients::of(aws::endpoint(&server)?);
    let refusal = clients.aws_fails("servicediscovery list-namespaces")?;
    ensure!(
        refusal.contains("anonymous token"),
        "a signature that is not verified gives no rights: {refusal}"
    );

    let keys = keys.replace("lenient", "strict").replace(ROOT, LATER);
    let server = start(&aws::with_cloud_map(protected(Launch::dev(), ""), &keys))?;
    let root = Caller::new(&server, ROOT);
    let clients = Clients::of(aws::endpoint(&server)?);
    let all = r#"operator = "write" service_prefix "" { policy = "write" }"#;
    let token = root.issue_with("aws", all, json!({ "SecretID": LATER }))?;
    clients.aws("servicediscovery create-http-namespace --name shop")?;
    let namespaces = clients.aws("servicediscovery list-namespaces")?;
    let namespace = aws::text(&namespaces["Namespaces"][0]["Id"])?;
    root.change(&token, r#"service "web" { policy = "write" }"#)?;
    let create =
        |name| format!("servicediscovery create-service --namespace-id {namespace} --name {name}");
    clients.aws(&create("web"))?;
    let refusal = clients.aws_fails(&create("db"))?;
    ensure!(
        refusal.contains("AccessDeniedException") && refusal.contains(&token.accessor),
        "{refusal}"
    );
    Ok(())
}

#[test]
fn cloud_map_hides_the_services_that_a_token_may_not_read() -> Result<()> {
    let server =
        start(&aws::with_cloud_map(protected(Launch::dev(), ""), "consul_namespace = \"consul\""))?;
    let root = Caller::new(&server, ROOT);
    let mut api = CloudMap::of(&server)?;
    root.assign("default", &root)?;
    let namespace = api.namespace("Http", "shop")?;
    let db = api.service(&namespace, "db", json!({}))?;
    api.register(&db, "i1", json!({ "AWS_INSTANCE_IPV4": "10.0.0.9" }))?;
    root.register("m1", "web", "10.0.0.1")?;
    root.register("m2", "web", "10.0.0.2")?;
    let of_web = json!({ "NamespaceName": "consul", "ServiceName": "web" });
    ensure!(api.call("DiscoverInstances", of_web.clone())?.to_string().contains("10.0.0.2"));
    root.assign(
        "default",
        &root.issue("web", &(finds("web") + r#"node "m2" { policy = "deny" }"#))?,
    )?;
    let found = api.call("DiscoverInstances", of_web)?.to_string();
    ensure!(found.contains("10.0.0.1") && !found.contains("10.0.0.2"), "{found}");
    api.fails(
        "DiscoverInstances",
        json!({ "NamespaceName": "shop", "ServiceName": "db" }),
        "ServiceNotFound",
    )?;
    api.fails(
        "DeregisterInstance",
        json!({ "ServiceId": db, "InstanceId": "i1" }),
        "ServiceNotFound",
    )?;
    api.fails("DeleteNamespace", json!({ "Id": namespace }), "AccessDeniedException")?;
    let services = api.call("ListServices", json!({}))?;
    ensure!(services["Services"].as_array().is_some_and(|all| all.len() == 1), "{services}");
    Ok(())
}

#[test]
fn route53_tests_no_answer_for_a_service_that_only_dns_may_read() -> Result<()> {
    let server = start(&aws::with_cloud_map(protected(Launch::dev(), ""), ""))?;
    let root = Caller::new(&server, ROOT);
    let mut api = CloudMap::of(&server)?;
    root.assign("default", &root)?;
    root.assign("dns", &root)?;
    let namespace = api.namespace("PublicDns", "shop.example")?;
    for name in ["web", "db", "Main.DB", "."] {
        let service = api.service(&namespace, name, aws::records(&["A", "SRV"]))?;
        let attributes = json!({ "AWS_INSTANCE_IPV4": "10.0.0.9", "AWS_INSTANCE_PORT": "80" });
        api.register(&service, "i.1", attributes)?;
    }
    let described = api.call("GetNamespace", json!({ "Id": namespace }))?;
    let zone = aws::text(&described["Namespace"]["Properties"]["DnsProperties"]["HostedZoneId"])?;
    let check = |name: &str, kind: &str, code: &str, has_data: bool| {
        let query = format!("hostedzoneid={zone}&recordname={name}shop.example&recordtype={kind}");
        let text = server.client().get(&format!("/2013-04-01/testdnsanswer?{query}"))?.text();
        let fits = text.contains(code) && text.contains("<RecordDataEntry>") == has_data;
        ensure!(fits, "{name} {kind}: {text}");
        Ok(())
    };
    let allowed = ["web.", "i.1.web.", "main.db."];
    let denied = ["DB.", "i.1.db.", "i.1."];
    allowed.iter().chain(&denied).try_for_each(|name| check(name, "A", "NOERROR", true))?;
    check("", "A", "NOERROR", true)?;
    root.assign("default", &root.issue("some", &(finds("web") + &finds("main.db")))?)?;
    allowed.iter().try_for_each(|name| check(name, "A", "NOERROR", true))?;
    denied.iter().try_for_each(|name| check(name, "A", "NXDOMAIN", false))?;
    check("", "A", "NOERROR", false)?;
    check("", "SOA", "NOERROR", true)
}
