//! Cloud Map's changes, outcomes and tables: their bytes stay the same, and a snapshot restores all of them.

use crate::bytes::{load, save, table};
use crate::golden::{check_entry, check_outcome, check_snapshot};
use crate::logs::Dice;
use crate::samples::entry;
use catalog::cloud_map::{Change, CloudMapError, Quota, Quotas, Request, Tagged, service_id};
use catalog::{Claim, Command, Entry, Outcome, Reply, View, apply};
use model::cloud_map::{
    DnsConfig, HealthConfig, Namespace, NamespaceKind, OperationKind, Probe, ProbeProtocol,
    RecordType, Routing, Service, Vpc,
};
use model::{Index, Tenant, Text, Timestamp};

/// One change of each kind, in an order in which all are applied.
fn changes() -> Vec<(&'static str, Change)> {
    let pairs = || vec![(Text::new("team"), Text::new("shop"))];
    let vpc = |id: &str| Vpc { id: id.into(), region: "eu-west-1".into() };
    let mut namespace = Namespace::new(NamespaceKind::Private, "Shop.local", "eu-west-1", [7; 32]);
    namespace.description = Some("the shop".into());
    namespace.tags = pairs();
    namespace.zone.iter_mut().for_each(|zone| zone.vpcs.push(vpc("vpc-1")));
    let twin = Namespace { id: "ns-twin".into(), ..namespace.clone() };
    let records = vec![(RecordType::A, 60), (RecordType::Aaaa, 0), (RecordType::Srv, 5)];
    let dns = Some(DnsConfig { routing: Routing::Weighted, records });
    let ns = namespace.id.clone();
    let id = service_id(&namespace, "web");
    let web = Service {
        id: id.clone(),
        namespace: ns.clone(),
        name: "web".into(),
        consul_name: "web".into(),
        dns: dns.clone(),
        health: HealthConfig::Custom,
        tags: pairs(),
        ..Service::default()
    };
    let probe = Probe { protocol: ProbeProtocol::Https, path: "/up".into(), failure_threshold: 3 };
    let probed = Service { name: "db".into(), health: HealthConfig::Probed(probe), ..web.clone() };
    let instance = |id| Box::new(web.instance(&namespace, id, pairs().into_iter().collect()));
    let description = Some("new".into());
    let health = HealthConfig::Custom;
    let remove = vec!["old".into()];
    let attributes = pairs().into_iter().collect();
    vec![
        ("create-namespace", Change::CreateNamespace(Box::new(namespace.clone()))),
        ("create-twin", Change::CreateNamespace(Box::new(twin))),
        (
            "update-namespace",
            Change::UpdateNamespace { id: ns.clone(), description: None, soa_ttl: Some(9) },
        ),
        ("associate-vpc", Change::AssociateVpc(ns.clone(), vpc("vpc-2"))),
        ("disassociate-vpc", Change::DisassociateVpc(ns.clone(), vpc("vpc-1"))),
        ("create-service", Change::CreateService(Box::new(web.clone()))),
        ("create-probed", Change::CreateService(Box::new(probed))),
        ("update-service", Change::UpdateService { id: id.clone(), description, dns, health }),
        (
            "attributes",
            Change::ChangeAttributes { id: id.clone(), set: attributes, remove: remove.clone() },
        ),
        ("tags", Change::ChangeTags { of: Tagged::Zone, id: ns.clone(), set: pairs(), remove }),
        ("register", Change::Register(instance("a"))),
        ("register-variant", Change::Register(instance("A"))),
        ("deregister", Change::Deregister(id.clone(), "a".into())),
        ("settle-health", Change::SettleHealth),
        (
            "set-health",
            Change::SetHealth { service: id.clone(), instance: "A".into(), is_healthy: false },
        ),
        (
            "probed",
            Change::Probed {
                service: id.clone(),
                instance: "A".into(),
                is_healthy: true,
                output: "up".into(),
            },
        ),
        // These two are rejected.
        ("delete-service", Change::DeleteService(id)),
        ("delete-namespace", Change::DeleteNamespace(ns)),
    ]
}

fn entry_of(number: u64, change: Change) -> Entry {
    let token = format!("token-{number}").into();
    let request = Request { change, token, digest: number, delay_ms: 5, quotas: Quotas::default() };
    let mut entry = entry(vec![request.into()]);
    entry.request.iter_mut().for_each(|request| request.sequence += number);
    Entry { claim: Claim::Explicit, time: Timestamp(entry.time.0 + 10 * number), ..entry }
}

#[test]
fn golden_changes_and_their_tables_are_read() {
    let mut view = View::default();
    for (number, (name, change)) in (1..).zip(changes()) {
        let entry = entry_of(number, change);
        check_entry(7, &format!("entry-{name}.bin"), &entry);
        let applied = apply(&view, [(Index(number), entry)]);
        let is_refused = matches!(applied.outcomes[..], [Outcome::Refused(_)]);
        assert_eq!(is_refused, name.starts_with("delete-"), "{name}: {:?}", applied.outcomes);
        view = applied.view;
    }
    let bytes = check_snapshot(7, "snapshot.bin", &view);
    for number in 16..=20 {
        assert!(!table(&bytes, number).is_empty(), "nothing in table {number}");
    }
}

#[test]
fn golden_outcomes_are_read() {
    let id = || Text::new("id");
    let kind = OperationKind::UpdateService;
    let rejections = [
        CloudMapError::NoNamespace(id()),
        CloudMapError::NoService(id()),
        CloudMapError::NoInstance(id()),
        CloudMapError::NoCustomHealth(id()),
        CloudMapError::NamespaceExists(id(), "token".into()),
        CloudMapError::ServiceExists(id(), "token".into()),
        CloudMapError::InProgress(kind, id()),
        CloudMapError::TokenUsed(kind, id()),
        CloudMapError::TokenUsedForService(id()),
        CloudMapError::HasServices,
        CloudMapError::HasInstances,
        CloudMapError::OverQuota(Quota::ServiceInstances, 1_000),
        CloudMapError::TooManyTags,
        CloudMapError::TooManyAttributes,
        CloudMapError::NotPrivate,
        CloudMapError::VpcHasZone(id()),
        CloudMapError::NoVpc,
        CloudMapError::LastVpc,
    ];
    let done = Outcome::Done(vec![Reply::Id(id()), Reply::Done, Reply::Id("other".into())]);
    let refused = rejections.map(|rejection| Outcome::Refused(rejection.into()));
    for (number, outcome) in std::iter::once(done).chain(refused).enumerate() {
        check_outcome(7, &format!("outcome-{number:02}.bin"), &outcome);
    }
}

/// Entries with several changes are often rejected after the first, and rolled back.
#[test]
fn after_changes_in_any_order_the_counts_are_right_and_a_snapshot_restores_the_state() {
    let changes = changes();
    let mut registered = 0;
    for seed in 0..40 {
        let mut dice = Dice::new(seed);
        let mut view = View::default();
        for number in 1..=80 {
            let mut pick = || changes[dice.below(changes.len())].1.clone();
            let mut entry = entry_of(number, pick());
            let other = pick();
            let of = view.cloud_map(Tenant::DEFAULT).expect("held").services().next();
            match (dice.below(12), of) {
                (0..3, _) => entry.commands.push(other.into()),
                (3, Some(service)) => entry.commands = vec![Command::RemoveNode(service.node())],
                _ => {}
            }
            let tenant = entry.tenant;
            view = apply(&view, [(Index(number), entry)]).view;
            let all = view.cloud_map(tenant).expect("held");
            for service in all.services() {
                let listed = all.instances(&service.id).len();
                assert_eq!(all.revision(&service.id).instances, listed as u64, "seed {seed}");
                assert!(all.namespace(&service.namespace).is_some(), "seed {seed}");
                registered += listed;
            }
        }
        assert_eq!(&load(&save(&view)).expect("read"), view.state(), "seed {seed}");
    }
    assert!(registered > 0);
}
