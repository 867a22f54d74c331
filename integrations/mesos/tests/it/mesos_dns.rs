//! Mesos-DNS's HTTP API over the records that Mesos-DNS itself makes for a recorded cluster.

use catalog::{Acl, Command, InstanceKey, View};
use harness::http::{Reply, TestServer, ask, socket, start_on};
use mesos::dns_api::{Config, Credentials, MASKED_SECRET, MesosDns};
use model::{Instance, InstanceDetails, Mesos, MesosFramework, MesosTask, Node, Tenant};
use rutter_core::{Meaning, NameAnswer, NameQuestion, Names, RecordData, ZoneRecord};
use rutter_http::Listener;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The zone, as the DNS face would have it.
#[derive(Default)]
struct Zone {
    records: Vec<ZoneRecord>,
    /// How often all records were listed.
    listed: AtomicUsize,
}

impl Names for Zone {
    fn of_service(&self, _service: &str, _tag: Option<&str>) -> Option<String> {
        None
    }

    fn of_node(&self, _node: &str) -> Option<String> {
        None
    }

    fn meaning(&self, _name: &str, _qtype: u16) -> Option<Meaning> {
        None
    }

    fn explain(&self, _view: &View, _question: &NameQuestion<'_>) -> Option<NameAnswer> {
        None
    }

    fn records(&self, _view: &View, zone: &str) -> Option<Vec<ZoneRecord>> {
        self.listed.fetch_add(1, Ordering::SeqCst);
        (zone == "mesos").then(|| self.records.clone())
    }

    fn presence(&self, _view: &View, _instance: &InstanceKey) -> rutter_core::Presence {
        rutter_core::Presence::default()
    }

    fn records_of(&self, name: &str) -> Vec<ZoneRecord> {
        self.records.iter().filter(|record| record.name == name).cloned().collect()
    }

    fn resolve<'a>(
        &'a self,
        _: rutter_core::HostedQuestion<'a>,
    ) -> rutter_core::BoxFuture<'a, Option<rutter_core::HostedAnswer>> {
        Box::pin(std::future::ready(None))
    }
}

/// The records of the recorded cluster, in Mesos-DNS's default settings.
fn recorded() -> Vec<ZoneRecord> {
    let text = include_str!("../../../../testing/fixtures/mesos/expected-records.json");
    let golden: Value = serde_json::from_str(text).expect("JSON");
    let records = golden["settings"]["default"]["records"].as_array().expect("a list").iter();
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let record = |record: &Value| {
        let data = text(&record["rdata"]);
        ZoneRecord { name: text(&record["name"]), data: parse(&data), instance: None }
    };
    let mut records: Vec<ZoneRecord> = records.map(record).collect();
    records.sort();
    records
}

fn parse(data: &str) -> RecordData {
    match data.split(' ').collect::<Vec<_>>()[..] {
        [priority, weight, port, target] => {
            let number = |text: &str| text.parse().expect(data);
            let [priority, weight, port] = [priority, weight, port].map(number);
            RecordData::Service { priority, weight, port, target: target.to_owned() }
        }
        _ => RecordData::Address(data.parse().expect(data)),
    }
}

struct Served {
    face: TestServer,
    api: Arc<MesosDns>,
    zone: Arc<Zone>,
}

fn start(records: Vec<ZoneRecord>, config: Config) -> Served {
    let zone = Arc::new(Zone { records, ..Zone::default() });
    let api = Arc::new(MesosDns::new(config));
    let port = Listener::new(socket(), vec![Arc::<MesosDns>::clone(&api)]);
    let names = Arc::<Zone>::clone(&zone);
    let face = start_on(vec![port], Acl::Off, |context| context.names = Some(names));
    Served { face, api, zone }
}

impl Served {
    async fn json(&self, path: &str) -> Value {
        let reply = self.face.get(path).await;
        assert_eq!((reply.status, reply.header("Content-Type")), (200, Some("application/json")));
        serde_json::from_str(&reply.body).expect("JSON")
    }
}

#[tokio::test]
async fn a_name_has_its_addresses_in_the_format_of_the_original() {
    let served = start(recorded(), Config::default());
    let hosts = "[\n  {\n   \"host\": \"redis-tutorial.marathon.mesos.\",\n   \"ip\": \"10.0.1.95\"\n  }\n ]";
    for name in [
        "redis-tutorial.marathon.mesos",
        "redis-tutorial.marathon.mesos.",
        "Redis-Tutorial.*.Marathon.mesos",
        "redis%2Dtutorial.marathon.mesos/",
    ] {
        assert_eq!(served.face.get(&format!("/v1/hosts/{name}")).await.body, hosts, "{name}");
    }
    let ips = served.json("/v1/hosts/api-product.marathon.mesos").await;
    let ips = ips.as_array().expect("a list").iter().map(|host| host["ip"].clone());
    let expected = ["9.0.2.5", "9.0.3.7", "fd01:b::2:8000:5", "fd01:b::3:8000:7"];
    assert_eq!(ips.collect::<Vec<_>>(), expected, "IPv4 first");
}

#[tokio::test]
async fn a_service_has_an_element_for_each_address_family_of_each_target() {
    let served = start(recorded(), Config::default());
    let asked = "_Redis-tutorial._tcp.marathon.mesos";
    let service = served.face.get(&format!("/v1/services/{asked}")).await.body;
    let expected = format!(
        "[\n  {{\n   \"service\": \"{asked}\",\n   \"host\": \"redis-tutorial-xyipd-s1.marathon.mesos.\",\n   \
         \"ip\": \"10.0.1.95\",\n   \"port\": \"24936\"\n  }}\n ]"
    );
    assert_eq!(service, expected);
    let name = "_http._api-product._tcp.marathon.mesos.";
    let service = served.json(&format!("/v1/services/{name}")).await;
    let element = |target: &str, ip: &str| {
        let host = format!("api-product-{target}.marathon.mesos.");
        json!({"service": name, "host": host, "ip": ip, "port": "8080"})
    };
    let expected = [
        element("7i4u4-s2", "9.0.3.7"),
        element("7i4u4-s2", "fd01:b::3:8000:7"),
        element("kjz86-s1", "9.0.2.5"),
        element("kjz86-s1", "fd01:b::2:8000:5"),
    ];
    assert_eq!(service, json!(expected));
}

#[tokio::test]
async fn every_record_of_the_recorded_cluster_is_found_by_its_name() {
    let served = start(recorded(), Config::default());
    let mut names: BTreeMap<String, Vec<RecordData>> = BTreeMap::new();
    for ZoneRecord { name, data, .. } in recorded() {
        // Mesos-DNS lists names with upper-case letters, but does not find them either.
        if name == name.to_lowercase() {
            names.entry(name).or_default().push(data);
        }
    }
    assert!(names.len() > 50, "{}", names.len());
    for (name, data) in names {
        let (path, field) = match data[0] {
            RecordData::Address(_) => ("hosts", "ip"),
            RecordData::Service { .. } => ("services", "port"),
        };
        let found = served.json(&format!("/v1/{path}/{name}")).await;
        for data in data {
            let expected = match data {
                RecordData::Address(ip) => ip.to_string(),
                RecordData::Service { port, .. } => port.to_string(),
            };
            let mut found = found.as_array().expect("a list").iter();
            assert!(found.any(|one| one[field] == expected), "{name}: {expected}");
        }
    }
}

#[tokio::test]
async fn an_unknown_name_is_an_empty_object_in_version_1_and_404_in_version_2() {
    let served = start(recorded(), Config::default());
    let host = json!([{"host": "", "ip": ""}]);
    let service = json!([{"service": "", "host": "", "ip": "", "port": ""}]);
    for (path, expected) in [
        ("hosts/none.marathon.mesos", &host),
        ("hosts/_redis-tutorial._tcp.marathon.mesos", &host),
        ("hosts/example.com", &host),
        ("hosts/.*", &host),
        ("services/_none._tcp.marathon.mesos", &service),
        ("services/redis-tutorial.marathon.mesos", &service),
    ] {
        assert_eq!(served.json(&format!("/v1/{path}")).await, *expected, "{path}");
        let missing = served.face.get(&format!("/v2/{path}")).await;
        assert_eq!(missing.said(), (404, "[]"), "{path}");
    }
    for path in ["hosts/leader.mesos", "services/_leader._tcp.mesos"] {
        let both = [1, 2].map(|version| format!("/v{version}/{path}"));
        assert_eq!(served.json(&both[0]).await, served.json(&both[1]).await, "{path}");
    }
}

#[tokio::test]
async fn requests_are_refused_as_by_the_original() {
    let served = start(recorded(), Config::default());
    for (method, path, accept, status, body) in [
        ("GET", "/v1/hosts/leader.mesos/ports", "", 501, "To be implemented..."),
        ("GET", "/", "", 404, "404: Page Not Found"),
        ("GET", "/v1/hosts/", "", 404, "404: Page Not Found"),
        ("GET", "/v1/hosts/a/b", "", 404, "404: Page Not Found"),
        ("GET", "/v1/services/a/ports", "", 404, "404: Page Not Found"),
        ("GET", "/v1/kv/a", "", 404, "404: Page Not Found"),
        ("PUT", "/v1/kv/a", "", 404, "404: Page Not Found"),
        ("POST", "/v1/version", "", 405, "405: Method Not Allowed"),
        ("DELETE", "/v1/hosts/leader.mesos", "", 405, "405: Method Not Allowed"),
        ("GET", "/v1/version", "Accept: text/html\r\n", 406, "406: Not Acceptable"),
        ("GET", "/v1/version", "Accept: application/*\r\n", 406, "406: Not Acceptable"),
        ("GET", "/v1/hosts/%zz", "", 400, "400: Bad Request"),
    ] {
        let reply = served.face.ask(method, path, accept, "").await;
        assert_eq!(reply.said(), (status, body), "{method} {path}");
        let kind = reply.header("Content-Type");
        assert_eq!(kind, Some("text/plain; charset=utf-8"), "{method} {path}");
    }
    for accept in ["", "*/*", "text/html, application/json;q=0.5", "application/json"] {
        let accept = format!("Accept: {accept}\r\n");
        assert_eq!(
            served.face.ask("GET", "/v1/version", &accept, "").await.status,
            200,
            "{accept}"
        );
    }
}

#[tokio::test]
async fn the_settings_are_reported_under_their_names_without_the_secret() {
    let mesos_credentials =
        Credentials { principal: "reader".to_owned(), secret: MASKED_SECRET.to_owned() };
    let config = Config { ttl: 7, mesos_credentials, ..Config::default() };
    let served = start(Vec::new(), config.clone());
    let text = served.face.get("/v1/config").await.body;
    let names = text.lines().filter(|line| line.starts_with("  \""));
    let names: Vec<&str> = names.map(|line| line.split('"').nth(1).expect("a name")).collect();
    assert_eq!(
        names.join(" "),
        "RefreshSeconds Port Timeout StateTimeoutSeconds ZkDetectionTimeout HttpPort TTL \
         SRVRecordDefaultWeight SOASerial SOARefresh SOARetry SOAExpire SOAMinttl SOAMname SOARname Masters \
         ZoneResolvers Resolvers IPSources Zk Domain File Listener HTTPListener RecurseOn DnsOn HttpOn \
         ExternalOn EnforceRFC952 SetTruncateBit EnumerationOn MesosHTTPSOn CACertFile CertFile KeyFile \
         MesosCredentials IAMConfigFile MesosAuthentication"
    );
    let settings = served.json("/v1/config").await;
    assert_eq!((&settings["TTL"], &settings["HttpPort"]), (&json!(7), &json!(8123)));
    assert_eq!(settings["MesosCredentials"], json!({"Principal": "reader", "Secret": "******"}));
    served.api.reconfigure(&Config { ttl: 8, ..config });
    assert_eq!(served.json("/v1/config").await["TTL"], 8);
    let version = served.json("/v1/version").await;
    assert_eq!(version["Service"], "Mesos-DNS");
    assert_eq!(version["URL"], "https://github.com/mesosphere/mesos-dns");
    assert!(version["Version"].is_string());
}

/// A cluster with two tasks of one framework, and another framework without tasks.
fn two_tasks() -> (Vec<Command>, Vec<ZoneRecord>) {
    let node = Node { name: "n7".into(), address: "10.0.0.7".into(), ..Node::default() };
    let instance = |id: &str, mesos| {
        Command::PutInstance(Box::new(Instance {
            node: "n7".into(),
            id: id.into(),
            service: "x".into(),
            details: InstanceDetails { mesos: Some(Arc::new(mesos)), ..InstanceDetails::default() }
                .into(),
            ..Instance::default()
        }))
    };
    let task = |id: &str| {
        let framework = "marathon".into();
        Mesos::Task(Box::new(MesosTask {
            id: id.into(),
            name: "web.app".into(),
            framework,
            ..MesosTask::default()
        }))
    };
    let idle = MesosFramework { name: "metronome".into(), ..MesosFramework::default() };
    let commands = vec![
        Command::PutNode(node),
        instance("b", task("web.2")),
        instance("a", task("web.1")),
        instance("f", Mesos::Framework(idle)),
    ];
    let record = |name: &str, data: &str, id: Option<&str>| {
        let instance = id.map(|id| InstanceKey {
            tenant: Tenant::DEFAULT,
            node: model::NodeName::new("n7").fold(),
            id: model::InstanceId::new(id).fold(),
        });
        ZoneRecord { name: format!("{name}.mesos."), data: parse(data), instance }
    };
    let mut records = vec![
        record("web-app.marathon", "10.0.0.7", Some("a")),
        record("web-app.marathon", "10.0.0.7", Some("b")),
        record("web-app-1.marathon", "10.0.0.7", Some("a")),
        record("web-app-2.marathon", "10.0.0.7", Some("b")),
        record("web-app-2.marathon", "fd00::7", Some("b")),
        record("_web-app._tcp.marathon", "0 1 80 web-app-2.marathon.mesos.", Some("b")),
        record("metronome", "10.0.0.9", Some("f")),
        record("leader", "10.0.0.1", None),
    ];
    records.sort();
    (commands, records)
}

#[tokio::test]
async fn all_records_are_listed_by_task_and_by_name() {
    let (commands, records) = two_tasks();
    let served = start(records, Config { soa_mname: "ns1.mesos.".to_owned(), ..Config::default() });
    served.face.catalog.write(commands);
    let record = |name: &str, host: &str, rtype: &str| json!({"name": format!("{name}.mesos."), "host": host, "rtype": rtype});
    let first = [
        record("web-app-1.marathon", "10.0.0.7", "A"),
        record("web-app.marathon", "10.0.0.7", "A"),
    ];
    let second = [
        record("_web-app._tcp.marathon", "web-app-2.marathon.mesos.:80", "SRV"),
        record("web-app-2.marathon", "10.0.0.7", "A"),
        record("web-app-2.marathon", "fd00::7", "AAAA"),
    ];
    let tasks = [
        json!({"name": "web.app", "id": "web.1", "records": first}),
        json!({"name": "web.app", "id": "web.2", "records": second}),
    ];
    let expected = json!({"frameworks": [
        {"tasks": tasks, "name": "marathon"},
        {"tasks": [], "name": "metronome"},
    ]});
    assert_eq!(served.json("/v1/enumerate").await, expected);
    let zone = served.json("/v1/axfr").await;
    assert_eq!(
        zone["Records"],
        json!({
            "As": {
                "leader.mesos.": ["10.0.0.1"],
                "metronome.mesos.": ["10.0.0.9"],
                "web-app-1.marathon.mesos.": ["10.0.0.7"],
                "web-app-2.marathon.mesos.": ["10.0.0.7"],
                "web-app.marathon.mesos.": ["10.0.0.7"],
            },
            "AAAAs": {"web-app-2.marathon.mesos.": ["fd00::7"]},
            "SRVs": {"_web-app._tcp.marathon.mesos.": ["web-app-2.marathon.mesos.:80"]},
        })
    );
    let head = ["TTL", "RefreshSeconds", "Mname", "Rname", "Domain"].map(|key| zone[key].clone());
    assert_eq!(json!(head), json!([60, 60, "ns1.mesos.", "root.ns1.mesos", "mesos"]));
    assert_eq!(zone["Serial"], served.json("/v1/config").await["SOASerial"]);
    assert!(zone["Serial"].is_u64());
}

#[tokio::test]
async fn a_list_is_made_once_for_each_change() {
    let (commands, records) = two_tasks();
    let many =
        (0..20_000).map(|n| ZoneRecord { name: format!("a{n:05}.mesos."), ..records[0].clone() });
    let served = start(many.collect(), Config::default());
    let made = || served.zone.listed.load(Ordering::SeqCst);
    let get = async |path: &str| -> Reply {
        let gzip = "Accept-Encoding: gzip\r\n";
        let reply = ask(served.face.address(), "GET", path, gzip, "").await;
        assert_eq!((reply.status, reply.header("Content-Encoding")), (200, None));
        reply
    };
    let first = get("/v1/axfr").await;
    assert!(first.body.len() > 1 << 20, "too large for the response cache");
    for path in ["/v1/axfr", "/v1/axfr?x=1", "/v1/axfr"] {
        assert_eq!(get(path).await.body, first.body);
    }
    assert_eq!(made(), 1);
    served.face.put("/v1/version", "").await;
    served.face.catalog.write(commands);
    get("/v1/axfr").await;
    assert_eq!(made(), 2, "the catalog changed");
    served.api.reconfigure(&Config { ttl: 8, ..Config::default() });
    assert!(get("/v1/axfr").await.body.contains("\"TTL\": 8"));
    assert_eq!(made(), 3, "the settings changed");
}

#[tokio::test]
async fn without_enumeration_there_are_no_lists() {
    let served = start(recorded(), Config { enumeration_on: false, ..Config::default() });
    for path in ["/v1/enumerate", "/v1/axfr"] {
        assert_eq!(served.face.get(path).await.status, 404, "{path}");
    }
    served.api.reconfigure(&Config::default());
    assert_eq!(served.face.get("/v1/axfr").await.status, 200);
}
