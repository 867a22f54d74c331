//! The explanation of HTTP agrees with its responses: random catalogs are read and explained, and the
//! remedies are applied.

use crate::support::{TestServer, start, start_with};
use catalog::why::{Cause, Causes};
use catalog::{Acl, Claim, Command, View};
use harness::dns::world::check;
use model::{Author, Check, Folded, Instance, Node, Owner, Phase, Status, Tenant, Text};
use rutter_core::Absence;
use rutter_core::{Meaning, NameAnswer, NameQuestion, Names, Proposal, ZoneRecord};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use testkit::rng::Rng;

fn catalog(random: &mut Rng, service: &str) -> Vec<Command> {
    let statuses = ["passing", "passing", "passing", "warning", "critical"];
    let mut commands = Vec::new();
    for number in 0..2 {
        let name = format!("{service}-n{number}");
        let address = format!("10.0.0.{number}");
        let node = Node { name: name.as_str().into(), address: address.into(), ..Node::default() };
        commands.push(Command::PutNode(node));
        match random.below(6) {
            0 => commands.push(check(&name, "", "_node_maintenance", "critical")),
            1..4 => {
                let status = statuses[random.below(5) as usize];
                commands.push(check(&name, "", "disk", status));
            }
            _ => {}
        }
    }
    for number in 0..1 + random.below(5) {
        let node = format!("{service}-n{}", random.below(2));
        let id = format!("w{number}");
        let tags = [&[][..], &["v1"], &["V1", "blue"], &["v2"]][random.below(4) as usize];
        commands.push(Command::PutInstance(Box::new(Instance {
            node: node.as_str().into(),
            id: id.as_str().into(),
            service: service.into(),
            tags: tags.iter().map(Text::new).collect(),
            // HTTP also returns instances that are not running.
            details: model::InstanceDetails {
                phase: [Phase::Running, Phase::Draining][random.below(2) as usize],
                ..model::InstanceDetails::default()
            }
            .into(),
            ..Instance::default()
        })));
        for count in 0..random.below(3) {
            let status = statuses[random.below(5) as usize];
            commands.push(check(&node, &id, &format!("c{number}-{count}"), status));
        }
        if random.below(6) == 0 {
            commands.push(check(&node, &id, &format!("_service_maintenance:{id}"), "critical"));
        }
    }
    commands
}

fn key(instance: &Value) -> (String, String) {
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    (text(&instance["Node"]), text(&instance["ID"]))
}

/// Compares both, and returns the reasons for each withheld instance.
async fn compare(
    face: &TestServer,
    service: &str,
    query: &str,
) -> BTreeMap<(String, String), Vec<Value>> {
    let served_by_http = face.get(&format!("/v1/health/service/{service}?{query}")).await.json();
    let served_by_http: BTreeSet<(String, String)> = served_by_http
        .as_array()
        .expect("a list")
        .iter()
        .map(|row| {
            let text = |value: &Value| value.as_str().expect("text").to_owned();
            (text(&row["Node"]["Node"]), text(&row["Service"]["ID"]))
        })
        .collect();
    let explanation = face.get(&format!("/v1/rutter/why/{service}?as=http&{query}")).await;
    let explanation = explanation.json();
    let mut served = BTreeSet::new();
    let mut out = BTreeMap::new();
    for instance in explanation["Instances"].as_array().expect("a list") {
        let verdict = &instance["Verdicts"][0];
        assert_eq!(verdict["Door"], "http");
        match verdict["Served"] == true {
            true => _ = served.insert(key(instance)),
            false => {
                let causes = verdict["Causes"].as_array().expect("a list").clone();
                assert!(!causes.is_empty(), "{instance}");
                out.insert(key(instance), causes);
            }
        }
    }
    assert_eq!(served, served_by_http, "{service} {query}: {out:?}");
    assert_eq!(explanation["Doors"][0]["Served"], served_by_http.len());
    out
}

/// Sends the requests in the remedies for these reasons.
async fn follow(face: &TestServer, causes: &[Value]) {
    for cause in causes {
        let requests = cause["Requests"].as_array().map(Vec::as_slice).unwrap_or_default();
        assert!(!requests.is_empty(), "{cause}");
        for request in requests {
            let text = |key: &str| request[key].as_str().unwrap_or_default();
            assert_eq!(text("Node"), "", "no agent has these: {request}");
            let body = request["Body"].to_string();
            let reply = face.ask(text("Method"), text("Path"), "", &body).await;
            assert_eq!(reply.status, 200, "{request}: {}", reply.body);
        }
    }
}

#[tokio::test]
async fn why_and_http_agree_on_served_instances() {
    let face = start();
    let mut reached: BTreeMap<String, usize> = BTreeMap::new();
    let mut mended = 0;
    for seed in 1..=120u64 {
        let mut random = Rng::new(seed);
        let service = format!("web{seed}");
        face.catalog.write(catalog(&mut random, &service));
        let query = ["", "passing", "passing", "tag=v1", "passing&tag=v2"];
        let query = query[random.below(5) as usize];
        let out = compare(&face, &service, query).await;
        for cause in out.values().flatten() {
            *reached.entry(cause["Name"].as_str().expect("a name").to_owned()).or_default() += 1;
        }
        let Some((instance, causes)) = out.iter().next() else { continue };
        follow(&face, causes).await;
        let left = compare(&face, &service, query).await;
        assert!(!left.contains_key(instance), "{service} {query}: {causes:?} were undone");
        mended += 1;
    }
    for cause in [
        "node_maintenance",
        "maintenance",
        "node_check",
        "node_check_warning",
        "check",
        "check_warning",
        "tag",
    ] {
        assert!(reached.get(cause).is_some_and(|count| *count >= 5), "{cause}: {reached:?}");
    }
    assert!(mended > 40, "{mended}");
}

#[tokio::test]
async fn a_name_is_a_service_a_node_or_both_with_an_at_sign() {
    let face = start();
    face.must(
        "/v1/catalog/register",
        r#"{"Node":"n7","Address":"10.0.0.7","Service":{"Service":"web"}}"#,
    )
    .await;
    face.must(
        "/v1/catalog/register",
        r#"{"Node":"n8","Address":"10.0.0.8","Service":{"Service":"a@b"}}"#,
    )
    .await;
    for (path, kind, name, instances, absence) in [
        ("web", "service", "web", 1, ""),
        ("WEB", "service", "WEB", 1, ""),
        ("web@n7", "service", "web", 1, ""),
        ("web?node=n8", "service", "web", 0, "not_on_node"),
        ("wep@n8", "service", "wep", 0, "no_such_service"),
        ("web@n9", "service", "web", 0, "no_such_node"),
        ("a@b", "service", "a@b", 1, ""),
        ("a@b@n8", "service", "a@b", 1, ""),
        ("n7", "node", "n7", 1, ""),
        ("@n7", "node", "n7", 1, ""),
        ("n7?tag=none", "node", "n7", 1, ""),
        ("@n9", "node", "n9", 0, "no_such_node"),
        ("wep", "service", "wep", 0, "no_such_service"),
    ] {
        let explanation = explain(&face, path).await;
        assert_eq!(
            (&explanation["Kind"], &explanation["Name"]),
            (&kind.into(), &name.into()),
            "{path}"
        );
        assert_eq!(
            explanation["Instances"].as_array().map(Vec::len),
            Some(instances),
            "{path}: {explanation}"
        );
        assert_eq!(explanation["Absence"]["Name"].as_str().unwrap_or_default(), absence, "{path}");
    }
    let nearest = async |path| explain(&face, path).await["Nearest"].as_str().map(str::to_owned);
    assert_eq!(nearest("wep").await.as_deref(), Some("web"));
    assert_eq!(nearest("web@n77").await.as_deref(), Some("n7"));
    assert_eq!(nearest("payments").await, None);
    assert_eq!(nearest("web?node=n8").await, None, "never the name itself");
    assert_eq!(nearest("n7?node=n8").await.as_deref(), Some("n1"), "nor among nodes");
    let elsewhere = face.get("/v1/rutter/why/web@n8").await.json();
    assert_eq!(elsewhere["Elsewhere"], serde_json::json!({"Nodes": ["n7"], "Count": 1}));
    let tagged = face.get("/v1/rutter/why/n7?tag=none").await.json();
    assert_eq!(tagged["Instances"][0]["Verdicts"][0]["Causes"][0]["Name"], "tag", "{tagged}");
}

#[tokio::test]
async fn the_authors_of_registration_and_removal_are_returned() {
    let face = start();
    let body = r#"{"Node":"n7","Address":"10.0.0.7","Service":{"ID":"w","Service":"web"}}"#;
    face.must("/v1/catalog/register", body).await;
    let explanation = explain(&face, "web").await;
    let registered = &explanation["Instances"][0]["Registered"];
    assert_eq!((&registered["Door"], &registered["Actor"]), (&"http".into(), &"anonymous".into()));
    face.must("/v1/catalog/deregister", r#"{"Node":"n7","ServiceID":"w"}"#).await;
    let explanation = explain(&face, "web").await;
    assert_eq!(explanation["Absence"]["Name"], "no_such_service");
    assert_eq!(
        (&explanation["Gone"][0]["ID"], &explanation["Gone"][0]["Node"]),
        (&"w".into(), &"n7".into())
    );
    assert!(
        explanation["Gone"][0]["Removed"]["Remote"].as_str().is_some_and(|at| at.contains(':'))
    );
}

#[tokio::test]
async fn removed_instances_can_be_limited_to_a_node() {
    let face = start();
    let on = |node: &str, id: &str| {
        format!(
            r#"{{"Node":"{node}","Address":"10.0.0.7","Service":{{"ID":"{id}","Service":"web"}}}}"#
        )
    };
    face.must("/v1/catalog/register", &on("n8", "old")).await;
    face.must("/v1/catalog/deregister", r#"{"Node":"n8","ServiceID":"old"}"#).await;
    for number in 0..12 {
        let id = format!("w{number}");
        face.must("/v1/catalog/register", &on("n7", &id)).await;
        let body = format!(r#"{{"Node":"n7","ServiceID":"{id}"}}"#);
        face.must("/v1/catalog/deregister", &body).await;
    }
    for (path, count) in [("web", 10), ("web@n7", 10), ("web@n8", 1)] {
        let explanation = explain(&face, path).await;
        assert_eq!(explanation["Gone"].as_array().map(Vec::len), Some(count), "{path}");
    }
}

#[tokio::test]
async fn a_remedy_does_not_change_the_rest_of_a_row() {
    let face = start();
    let body = r#"{"Node":"n7","Address":"10.0.0.7","TaggedAddresses":{"lan":"10.0.0.8"},
        "Service":{"ID":"a b/c","Service":"web","Port":80,"Tags":["v1"],"Meta":{"k":"v"},
                   "TaggedAddresses":{"lan":{"Address":"10.0.0.9","Port":81}},
                   "Weights":{"Passing":3,"Warning":2}},
        "Check":{"CheckID":"it's 100%","Name":"Memory","Notes":"free","Status":"critical",
                 "ServiceID":"a b/c","Output":"full",
                 "Definition":{"Method":"POST","Interval":"10s","Timeout":"2s",
                               "Header":{"X":["y"]}}}}"#;
    face.must("/v1/catalog/register", body).await;
    let read = async || face.json("/v1/health/service/web").await[0].clone();
    let before = read().await;
    let explanation = face.get("/v1/rutter/why/web?tag=beta&passing").await.json();
    let causes =
        explanation["Instances"][0]["Verdicts"][0]["Causes"].as_array().expect("a list").clone();
    assert_eq!(causes.len(), 2, "{causes:?}");
    follow(&face, &causes).await;
    let mut expected = before;
    expected["Service"]["Tags"] = serde_json::json!(["v1", "beta"]);
    expected["Checks"][0]["ServiceTags"] = serde_json::json!(["v1"]);
    expected["Checks"][0]["Status"] = "passing".into();
    expected["Checks"][0]["Output"] = "".into();
    let mut after = read().await;
    for row in [&mut expected, &mut after] {
        row["Service"]["ModifyIndex"].take();
        row["Checks"][0]["ModifyIndex"].take();
        row["Checks"][0]["ServiceTags"].take();
    }
    assert_eq!(after, expected);
}

fn node(name: &str) -> Command {
    Command::PutNode(Node { name: name.into(), address: "10.0.0.7".into(), ..Node::default() })
}

fn instance(node: &str, id: &str, service: &str) -> Command {
    Command::PutInstance(Box::new(Instance {
        node: node.into(),
        id: id.into(),
        service: service.into(),
        ..Instance::default()
    }))
}

async fn explain(face: &TestServer, path: &str) -> Value {
    face.json(&format!("/v1/rutter/why/{path}")).await
}

fn instance_ids(explanation: &Value) -> Vec<&str> {
    let instances = explanation["Instances"].as_array().expect("a list").iter();
    instances.map(|instance| instance["ID"].as_str().expect("text")).collect()
}

#[tokio::test]
async fn all_instances_are_counted_and_withheld_ones_come_first() {
    let face = start();
    face.catalog.write(vec![node("n7"), node("n8")]);
    let mut commands: Vec<_> =
        (0..1_030).map(|number| instance("n7", &format!("w{number:04}"), "web")).collect();
    commands.push(instance("n8", "z", "web"));
    commands.push(check("n8", "z", "mem", "critical"));
    commands.push(check("n7", "w1020", "mem", "critical"));
    face.catalog.write(commands);
    let web = explain(&face, "web?passing").await;
    assert_eq!(
        (&web["Doors"][0]["Served"], &web["Doors"][0]["Instances"]),
        (&1_029.into(), &1_031.into())
    );
    assert_eq!(web["MoreInstances"], 31);
    let ids = instance_ids(&web);
    assert_eq!(ids.len(), 1_000);
    assert_eq!((ids[997], ids[998], ids[999]), ("w0997", "w1020", "z"));
    let on = explain(&face, "web@N8?passing").await;
    assert_eq!(instance_ids(&on), ["z"]);
    assert_eq!((&on["Doors"][0]["Instances"], &on["MoreInstances"]), (&1.into(), &Value::Null));
    face.catalog.write(
        (0..1_030).map(|number| check("n7", &format!("w{number:04}"), "mem", "critical")).collect(),
    );
    let web = explain(&face, "web?passing").await;
    assert_eq!((instance_ids(&web).len(), &web["MoreInstances"]), (1_000, &31.into()));
    assert_eq!(explain(&face, "@n7").await["MoreInstances"], 30);
}

#[tokio::test]
async fn a_node_lists_each_of_its_services_once() {
    let face = start();
    let mut commands = vec![node("n7")];
    commands.extend((0..70).map(|number| instance("n7", &format!("a{number}"), "aaa")));
    commands.extend([instance("n7", "b", "bbb"), check("n7", "b", "mem", "critical")]);
    commands.extend([instance("n7", "c1", "Web"), instance("n7", "c2", "web")]);
    face.catalog.write(commands);
    let all = explain(&face, "@n7?passing").await;
    let ids = instance_ids(&all);
    assert_eq!((ids.len(), &ids[70..]), (73, &["b", "c1", "c2"][..]));
    assert_eq!(all["Instances"][70]["Verdicts"][0]["Causes"][0]["Name"], "check", "{all}");
    assert_eq!(all["MoreServices"], Value::Null);
    face.catalog.write(
        (0..70)
            .map(|number| instance("n7", &format!("s{number}"), &format!("service{number:02}")))
            .collect(),
    );
    let some = explain(&face, "@n7").await;
    assert_eq!((&some["MoreServices"], instance_ids(&some).len()), (&9.into(), 71 + 62));
}

#[tokio::test]
async fn failing_checks_come_first() {
    let face = start();
    let mut commands = vec![node("n7"), instance("n7", "w", "web")];
    for number in 0..60 {
        commands.push(check("n7", "w", &format!("a{number}"), "passing"));
    }
    for number in 0..30 {
        commands.push(check("n7", "w", &format!("z{number}"), "critical"));
    }
    face.catalog.write(commands);
    let web = explain(&face, "web?passing").await;
    let instance = &web["Instances"][0];
    let checks = instance["Checks"].as_array().expect("a list");
    let failing = checks.iter().filter(|check| check["Status"] == "critical").count();
    assert_eq!((checks.len(), failing, &instance["MoreChecks"]), (50, 30, &40.into()));
    let verdict = &instance["Verdicts"][0];
    assert_eq!(verdict["Causes"].as_array().map(Vec::len), Some(20));
    assert_eq!(verdict["MoreCauses"], 10);
}

#[tokio::test]
async fn remedies_contain_no_request_that_the_agent_would_reject() {
    let face = start();
    let by_agent = async |commands: Vec<Command>| {
        let proposal = Proposal {
            credential: rutter_core::Credential::OWN,
            author: Author::default(),
            owner: Owner::agent(&Folded::new("n7")),
            claim: Claim::default(),
            tenant: Tenant::DEFAULT,
            request: None,
            fence: None,
            commands,
        };
        face.catalog.access().writer.propose(proposal).await.expect("written");
    };
    for (id, path) in [
        ("it is", "/v1/agent/check/pass/it%20is"),
        (".", ""),
        ("..", ""),
        ("a\u{200e}b", ""),
        ("a\u{a0}b", ""),
    ] {
        let check = Check {
            node: "n7".into(),
            id: id.into(),
            status: Status::Critical,
            instance: "w".into(),
            details: model::CheckDetails { kind: "ttl".into(), ..Default::default() }.into(),
            ..Check::default()
        };
        let put = Command::PutCheck(Box::new(check));
        by_agent(vec![node("n7"), instance("n7", "w", "web"), put]).await;
        let web = explain(&face, "web?passing").await;
        let cause = &web["Instances"][0]["Verdicts"][0]["Causes"][0];
        let offered = cause["Requests"][0]["Path"].as_str().unwrap_or_default();
        assert_eq!(offered, path, "{id}: {cause}");
        let remedy = cause["Remedy"].as_str().expect("text");
        let expected =
            "its id cannot be used in a URL path: register it again with the agent on n7";
        assert_eq!(remedy.starts_with(expected), path.is_empty(), "{id}: {remedy}");
        face.catalog.write(vec![Command::RemoveInstance("n7".into(), "w".into())]);
    }
    face.catalog.write(vec![instance("n7", "dot", ".")]);
    let dot = explain(&face, ".@n7").await;
    let response = &dot["Doors"][0];
    assert_eq!((&response["Asked"], &response["Served"]), (&"".into(), &1.into()));
    assert_eq!(response["Reason"], "this name cannot be used in a URL path");
}

/// DNS whose responses are made from these instances of the node `n7`, or from none because of an absence.
#[derive(Default)]
struct FixedNames {
    absence: Option<Absence>,
    /// Each with the reason why it is withheld, if it is.
    instances: Vec<(&'static str, Option<Cause>)>,
}

impl Names for FixedNames {
    fn of_service(&self, service: &str, _tag: Option<&str>) -> Option<String> {
        (service != "unspeakable").then(|| format!("{service}.service.consul."))
    }

    fn of_node(&self, _node: &str) -> Option<String> {
        None
    }

    fn meaning(&self, name: &str, _qtype: u16) -> Option<Meaning> {
        name.ends_with(".mesos").then_some(Meaning::Other)
    }

    fn explain(&self, _view: &View, _question: &NameQuestion<'_>) -> Option<NameAnswer> {
        let instances = self.instances.iter().map(|(id, cause)| {
            let mut causes = Causes::default();
            cause.iter().for_each(|cause| causes.push(cause.clone()));
            ("n7".into(), (*id).into(), causes)
        });
        let reason = None;
        let instances = instances.collect();
        Some(NameAnswer {
            code: "NXDOMAIN",
            records: 0,
            reason,
            absence: self.absence,
            instances,
            preference: None,
            not_cached: None,
        })
    }

    fn records(&self, _view: &View, _zone: &str) -> Option<Vec<ZoneRecord>> {
        None
    }

    fn presence(&self, _view: &View, _instance: &catalog::InstanceKey) -> rutter_core::Presence {
        rutter_core::Presence::default()
    }

    fn records_of(&self, _name: &str) -> Vec<ZoneRecord> {
        Vec::new()
    }

    fn resolve<'a>(
        &'a self,
        _: rutter_core::HostedQuestion<'a>,
    ) -> rutter_core::BoxFuture<'a, Option<rutter_core::HostedAnswer>> {
        Box::pin(std::future::ready(None))
    }
}

#[tokio::test]
async fn a_name_of_another_zone_is_explained_by_its_instances() {
    let causes = [None, Some(Cause::Phase(Phase::Staging)), None];
    let instances = ["served", "staging", "gone"].into_iter().zip(causes).collect();
    let names = FixedNames { instances, ..FixedNames::default() };
    let face = start_with(Acl::Off, |context| context.names = Some(Arc::new(names)));
    face.catalog.write(vec![
        node("n7"),
        instance("n7", "served", "a"),
        instance("n7", "staging", "b"),
    ]);
    let explanation = explain(&face, "redis.marathon.mesos").await;
    let found = explanation["Instances"].as_array().expect("instances").iter().map(|instance| {
        let verdict = &instance["Verdicts"][0];
        (&instance["ID"], &verdict["Served"], &verdict["Causes"][0]["Name"])
    });
    let found: Vec<_> = found.map(|(id, served, cause)| json!([id, served, cause])).collect();
    assert_eq!(found, [json!(["served", true, null]), json!(["staging", false, "phase"])]);
    let protocol = &explanation["Doors"][0];
    assert_eq!((&protocol["Served"], &protocol["Instances"]), (&json!(1), &json!(2)));
}

#[tokio::test]
async fn an_instance_missing_in_the_dns_response_is_not_served() {
    for (absence, service, expected) in [
        (None, "web", "unseen"),
        (Some(Absence::NoSuchForm), "web", "no_such_form"),
        (Some(Absence::Unreachable), "web", "unreachable"),
        (None, "unspeakable", "name"),
    ] {
        let face = start_with(Acl::Off, |context| {
            context.names = Some(Arc::new(FixedNames { absence, ..FixedNames::default() }))
        });
        let body =
            format!(r#"{{"Node":"n7","Address":"10.0.0.7","Service":{{"Service":"{service}"}}}}"#);
        face.must("/v1/catalog/register", &body).await;
        let explanation = face.get(&format!("/v1/rutter/why/{service}")).await.json();
        let [dns, http] = [0, 1].map(|nth| &explanation["Instances"][0]["Verdicts"][nth]);
        assert_eq!((&dns["Door"], &dns["Served"]), (&"dns".into(), &false.into()), "{explanation}");
        assert_eq!(dns["Causes"][0]["Name"], expected, "{explanation}");
        assert_eq!(
            (&http["Door"], &http["Served"]),
            (&"http".into(), &true.into()),
            "{explanation}"
        );
        assert_eq!(explanation["Doors"][0]["Served"], 0, "{explanation}");
    }
}

#[tokio::test]
async fn an_instance_that_dns_may_not_read_keeps_its_own_causes() {
    for (status, parameters, expected) in [
        ("passing", "", &["unseen"][..]),
        ("warning", "", &["unseen"]),
        ("warning", "?passing", &["check_warning", "unseen"]),
        ("critical", "", &["check", "unseen"]),
        ("passing", "?tag=blue", &["tag", "unseen"]),
    ] {
        let face =
            start_with(Acl::Off, |context| context.names = Some(Arc::new(FixedNames::default())));
        let registration = json!({
            "Node": "n7", "Address": "10.0.0.7", "Service": {"Service": "web"},
            "Check": {"CheckID": "disk", "Name": "disk", "ServiceID": "web", "Status": status, "Output": "99 % full"},
        });
        face.must("/v1/catalog/register", &registration.to_string()).await;

        let explanation = face.get(&format!("/v1/rutter/why/web{parameters}")).await.json();
        let dns = &explanation["Instances"][0]["Verdicts"][0];
        let causes = dns["Causes"].as_array().expect("causes");
        let names: Vec<_> = causes.iter().filter_map(|cause| cause["Name"].as_str()).collect();

        assert_eq!(names, expected, "{explanation}");
        assert_eq!(dns["Served"], false, "{explanation}");
        let has_output = causes[0]["Output"] == "99 % full";
        assert_eq!(has_output, names[0].starts_with("check"), "{explanation}");
        let suggests_other_agents = dns.to_string().contains("other agents may serve it");
        assert_eq!(suggests_other_agents, names == ["unseen"], "{explanation}");
    }
}

#[tokio::test]
async fn invalid_parameters_are_rejected() {
    let face = start();
    for (path, expected) in [
        ("/v1/rutter/why/", "Missing name"),
        ("/v1/rutter/why/web?as=smtp", "Invalid as: dns or http"),
        ("/v1/rutter/why/web?as=dns", "Invalid as: this agent does not serve DNS"),
        ("/v1/rutter/why/web?tag=a&tag=b", "Invalid tag: one at a time"),
        ("/v1/rutter/why/web@n7?node=n8", "Invalid node: the name contains node \"n7\" already"),
        ("/v1/rutter/why/web?edns=x", "Invalid edns: a number of bytes"),
        ("/v1/rutter/why/web?passing=maybe", "Invalid value for ?passing"),
    ] {
        let reply = face.get(path).await;
        assert_eq!(reply.said(), (400, expected), "{path}");
    }
    let reply = face.get("/v1/rutter/why/web?type=MX").await;
    assert!(reply.status == 400 && reply.body.starts_with("Invalid type: one of A, "));
}

#[tokio::test]
async fn held_instances_have_their_source_and_time_limit() {
    let face = start();
    let owner = Owner::source("file", "main");
    let hold = Command::HoldInstance("n7".into(), "lost".into());
    let proposal = Proposal {
        credential: rutter_core::Credential::OWN,
        author: Author::default(),
        owner,
        claim: Claim::Reconcile,
        tenant: Tenant::DEFAULT,
        request: None,
        fence: None,
        commands: vec![node("n7"), instance("n7", "lost", "web"), instance("n7", "w", "web"), hold],
    };
    face.catalog.access().writer.propose(proposal).await.expect("written");
    let web = explain(&face, "web").await;
    let [lost, listed] = [&web["Instances"][0], &web["Instances"][1]];
    assert_eq!((&lost["ID"], &listed["Held"]), (&"lost".into(), &Value::Null), "{web}");
    assert_eq!(lost["Verdicts"][0]["Served"], true);
    let text = lost["Held"]["Text"].as_str().expect("text");
    let held = &lost["Held"];
    let time = |name: &str| held[name].as_str().expect("a time").parse::<jiff::Timestamp>();
    let since = time("Since").expect("a time");
    let until = time("Until").expect("a time");
    assert_eq!(until.as_second() - since.as_second(), 600);
    assert!(text.starts_with("source/file/main no longer lists it"), "{text}");
}
