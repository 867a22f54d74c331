//! Lines of text that change Cloud Map's resources.
//!
//! A namespace has a short key, from which its id is made, and a service is named `KEY/NAME`.
//!
//! | line | effect |
//! |---|---|
//! | `aws namespace KEY NAME [VPC…] [soa=TTL]` | creates it: private if it has a VPC, otherwise public |
//! | `aws soa KEY TTL`, `aws vpc KEY VPC`, `aws delete KEY` | changes or deletes it |
//! | `aws service SERVICE [TYPE:TTL…] [weighted] [custom]` | creates it; `update` in place of `service` changes it |
//! | `aws instance SERVICE ID [KEY=VALUE…]` | registers it; keys: `v4`, `v6`, `port`, `cname`, `alias` and `zone` |
//! | `aws healthy SERVICE ID`, and `unhealthy`, `drain`, `gone` | changes or deregisters it |

use catalog::cloud_map::{Change, service_id};
use catalog::{Command, drain};
use model::Text;
use model::cloud_map::{
    DnsConfig, HealthConfig, Namespace, NamespaceKind, RecordType, Routing, Service, Vpc, attribute,
};

pub fn commands(words: &[&str]) -> Vec<Command> {
    let (key, name) = words[1].split_once('/').unwrap_or((words[1], ""));
    let owner = namespace(key, NamespaceKind::Public, key);
    let rest = &words[2..];
    let id = service_id(&owner, name);
    let instance = || {
        let attributes = rest[1..].iter().map(|word| attribute(word)).collect();
        service(&owner, name, &[]).instance(&owner, rest[0], attributes)
    };
    let change = match words[0] {
        "namespace" => Change::CreateNamespace(Box::new(new_namespace(key, rest))),
        "soa" => Change::UpdateNamespace {
            id: owner.id,
            description: None,
            soa_ttl: rest[0].parse().ok(),
        },
        "vpc" => Change::AssociateVpc(owner.id, vpc(rest[0])),
        "delete" => Change::DeleteNamespace(owner.id),
        "service" => Change::CreateService(Box::new(service(&owner, name, rest))),
        "update" => {
            let Service { dns, health, .. } = service(&owner, name, rest);
            Change::UpdateService { id, description: None, dns, health }
        }
        "instance" => Change::Register(Box::new(instance())),
        status @ ("healthy" | "unhealthy") => Change::SetHealth {
            service: id,
            instance: rest[0].into(),
            is_healthy: status == "healthy",
        },
        "drain" => {
            let check = drain::check(&instance(), "repair", model::Timestamp(1_577_836_800_000));
            return vec![Command::PutCheck(Box::new(check))];
        }
        "gone" => Change::Deregister(id, rest[0].into()),
        other => panic!("unknown word {other}"),
    };
    vec![change.into()]
}

/// The id of the namespace with this key.
pub fn namespace_id(key: &str) -> Text {
    namespace(key, NamespaceKind::Public, key).id
}

/// The id of the service `KEY/NAME`, which is the name of its instances' node.
pub fn node_of(service: &str) -> Text {
    let (key, name) = service.split_once('/').expect("KEY/NAME");
    service_id(&namespace(key, NamespaceKind::Public, key), name)
}

fn namespace(key: &str, kind: NamespaceKind, name: &str) -> Namespace {
    let random = std::array::from_fn(|at| key.as_bytes().get(at % 16).copied().unwrap_or(0));
    Namespace::new(kind, name, "us-east-1", random)
}

fn new_namespace(key: &str, words: &[&str]) -> Namespace {
    let vpcs: Vec<Vpc> =
        words.iter().filter(|it| it.starts_with("vpc-")).map(|id| vpc(id)).collect();
    let kind = if vpcs.is_empty() { NamespaceKind::Public } else { NamespaceKind::Private };
    let mut namespace = namespace(key, kind, words[0]);
    let zone = namespace.zone.as_mut().expect("a zone");
    zone.soa_ttl = words.iter().find_map(|word| word.strip_prefix("soa=")?.parse().ok());
    zone.vpcs = vpcs;
    namespace
}

fn vpc(id: &str) -> Vpc {
    Vpc { id: id.into(), region: "us-east-1".into() }
}

fn service(namespace: &Namespace, name: &str, words: &[&str]) -> Service {
    let record = |(kind, ttl): (&str, &str)| {
        let kind = match kind {
            "A" => RecordType::A,
            "AAAA" => RecordType::Aaaa,
            "SRV" => RecordType::Srv,
            _ => RecordType::Cname,
        };
        (kind, ttl.parse().expect("a TTL"))
    };
    let records: Vec<_> =
        words.iter().filter_map(|word| word.split_once(':')).map(record).collect();
    let routing = if words.contains(&"weighted") { Routing::Weighted } else { Routing::Multivalue };
    Service {
        id: service_id(namespace, name),
        namespace: namespace.id.clone(),
        name: name.into(),
        consul_name: "of-cloud-map".into(),
        dns: (!records.is_empty()).then_some(DnsConfig { routing, records }),
        health: if words.contains(&"custom") { HealthConfig::Custom } else { HealthConfig::None },
        ..Service::default()
    }
}

fn attribute(word: &str) -> (Text, Text) {
    let (key, value) = word.split_once('=').expect("KEY=VALUE");
    let key = match key {
        "v4" => attribute::IPV4,
        "v6" => attribute::IPV6,
        "port" => attribute::PORT,
        "cname" => attribute::CNAME,
        "alias" => attribute::ALIAS,
        "zone" => attribute::AVAILABILITY_ZONE,
        other => panic!("unknown key {other}"),
    };
    (key.into(), value.into())
}
