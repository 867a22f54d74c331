//! From objects to the set, without an API server.

use super::known::{Known, Update};
use super::objects::{Endpoint, Key, Kind, Node, Objects, Port, Service, Slice, Target};
use super::settings::{Config, KEYS, Part};
use crate::Readiness::{self, Draining, NotReady, Ready};
use gocompat::settings::Settings;
use model::{Index, Instance, Locality, NamedPort, Owner, Row, Text};
use proptest::prelude::*;
use rutter_core::Set;
use std::sync::Arc;
use std::time::Duration;

const ALL: &Part = &Part::AllNamespaces;
const START: Duration = Duration::ZERO;

fn read(block: &str) -> (Config, Vec<String>) {
    Config::read(
        "k",
        &Settings::read("source", gocompat::hcl::parse(block).unwrap(), KEYS).unwrap(),
    )
}

fn key(name: &str) -> Key {
    Key { namespace: "shop".into(), name: name.into() }
}

fn ports(all: &[(&str, u16)]) -> Vec<Port> {
    all.iter()
        .map(|(name, number)| Port {
            name: (*name).into(),
            number: *number,
            node_port: 30_000 + number,
            protocol: "tcp".into(),
        })
        .collect()
}

fn service(annotations: &[(&str, &str)]) -> Service {
    let annotations =
        annotations.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    Service { ports: ports(&[("http", 80), ("admin", 90)]), annotations, ..Service::default() }
}

fn slice(version: u64, pods: &[(&str, &str, Readiness)]) -> Slice {
    let endpoint = |(pod, address, readiness): &(&str, &str, Readiness)| Endpoint {
        address: address.parse().unwrap(),
        readiness: *readiness,
        target: Target { kind: "Pod".into(), name: (*pod).into() },
        uid: 1,
        node: "n1".into(),
        zone: "a".into(),
        hostname: None,
    };
    let ports = ports(&[("admin", 9090), ("http", 8080)]);
    Slice {
        service: "web".into(),
        version,
        ports,
        endpoints: pods.iter().map(endpoint).collect(),
        has_names: false,
    }
}

fn one_pod() -> Slice {
    slice(1, &[("a", "10.0.0.1", Ready)])
}

fn listed(service: Service, slices: Vec<Slice>) -> Update {
    let slices =
        slices.into_iter().enumerate().map(|(at, it)| (key(&format!("s{at}")), it)).collect();
    Update::Listed(Objects { services: [(key("web"), service)].into(), slices })
}

fn after(known: &mut Known, part: &Part, update: Update) -> Set {
    known.update(part, update, START);
    known.set(START).expect("all parts were tried").whole()
}

fn rows(set: &Set) -> Vec<Arc<Row<Instance>>> {
    let row = |claim| {
        Arc::new(Row { claim, owner: Owner::nobody(), created: Index(1), modified: Index(1) })
    };
    set.instances().map(|it| row(it.registration.instance.clone())).collect()
}

fn lines(set: &Set) -> Vec<String> {
    let set = set.whole();
    let instances = set.instances().map(|it| &it.registration).map(|it| {
        let is = &it.instance;
        let status = it.checks.first().map_or("-", |it| it.status.as_str());
        format!(
            "{} {} {}:{} {status}",
            is.service,
            is.id.as_str().trim_start_matches("k:shop:web:"),
            is.address,
            is.port
        )
    });
    instances.chain(set.diagnostics().into_iter().map(|it| it.cause.to_owned())).collect()
}

#[track_caller]
fn check(block: &str, service: Service, slices: Vec<Slice>, expected: &[&str]) -> Set {
    let set = after(&mut Known::new(read(block).0, Vec::new()), ALL, listed(service, slices));
    assert_eq!(lines(&set), expected);
    set
}

#[test]
fn annotations_decide_and_a_wrong_one_counts_as_absent() {
    const USUAL: &str = "web-shop a 10.0.0.1:8080 passing";
    const WRONG: &str = "annotation is invalid";
    let cases: [(&str, (&str, &str), &[&str]); 15] = [
        ("", ("other", "x"), &[USUAL]),
        (
            "prefix = \"k-\" add_namespace = false",
            ("other", "x"),
            &["k-web a 10.0.0.1:8080 passing"],
        ),
        ("prefix = \"k-\"", ("service-name", " Api\n"), &["Api a 10.0.0.1:8080 passing"]),
        ("", ("service-name", " "), &[WRONG]),
        ("", ("service-sync", "F"), &[]),
        ("", ("service-sync", "no"), &[USUAL, WRONG]),
        ("default_sync = false", ("service-sync", "yes"), &[WRONG]),
        ("default_sync = false", ("service-sync", "True"), &[USUAL]),
        ("deny_namespaces = [\"shop\"]", ("service-sync", "true"), &[]),
        ("cluster_ip = false", ("service-sync", "true"), &[]),
        ("", ("service-port", "admin"), &["web-shop a 10.0.0.1:9090 passing"]),
        ("", ("service-port", "7"), &["web-shop a 10.0.0.1:7 passing"]),
        ("", ("service-port", "grpc"), &[USUAL, WRONG]),
        ("", ("service-port", "70000"), &[USUAL, WRONG]),
        ("", ("service-weight", "-1"), &[USUAL, WRONG]),
    ];
    for (block, annotation, expected) in cases {
        check(block, service(&[annotation]), vec![one_pod()], expected);
    }
    let long = "x".repeat(5000);
    let given = [
        ("service-tags", r" a\,b , ,c"),
        ("service-meta-v", "1"),
        ("service-meta-long", &long),
        ("service-weight", "5"),
    ];
    let row = rows(&check("", service(&given), vec![one_pod()], &[USUAL, WRONG])).remove(0);
    assert_eq!((row.tags.join("|"), row.weights.passing), ("k8s|a,b|c".to_owned(), 5));
    assert_eq!(
        ["v", "long"].map(|key| row.meta.as_ref().unwrap().get(key).is_some()),
        [true, false]
    );
}

#[test]
fn the_type_of_a_service_decides_where_its_instances_are() {
    let of = |kind| Service { kind, ..service(&[]) };
    let balancer =
        || of(Kind::LoadBalancer(vec!["lb.example".into(), "1.1.1.1".into(), "1.1.1.1".into()]));
    let at_balancer =
        ["web-shop 1.1.1.1 1.1.1.1:80 passing", "web-shop lb.example lb.example:80 passing"];
    check("", balancer(), vec![one_pod()], &at_balancer);
    check(
        "load_balancer_endpoints = true",
        balancer(),
        vec![one_pod()],
        &["web-shop a 10.0.0.1:8080 passing"],
    );
    check(
        "",
        Service { external_ips: vec!["2.2.2.2".into()], ..balancer() },
        vec![],
        &["web-shop 2.2.2.2 2.2.2.2:80 critical"],
    );
    let alias = || Kind::ExternalName("db.example".into());
    check("", of(alias()), vec![], &[]);
    let annotated =
        Service { kind: alias(), ports: vec![], ..service(&[("service-sync", "true")]) };
    check("", annotated, vec![], &["web-shop db.example db.example:0 -"]);
    check(
        "",
        Service { is_exported: true, ..service(&[("service-sync", "true")]) },
        vec![one_pod()],
        &[],
    );
}

#[test]
fn slices_are_joined_and_the_last_copy_counts() {
    let slices = || {
        vec![
            slice(9, &[("a", "10.0.0.1", NotReady), ("b", "10.0.0.2", Draining)]),
            slice(5, &[("a", "10.0.0.1", Ready)]),
            slice(7, &[("a", "fd00::1", Ready), ("c", "fd00::3", Ready)]),
        ]
    };
    let others = ["web-shop b 10.0.0.2:8080 critical", "web-shop c fd00::3:8080 passing"];
    let set = check(
        "",
        service(&[]),
        slices(),
        &["web-shop a 10.0.0.1:8080 critical", others[0], others[1]],
    );
    assert_eq!(
        rows(&set)[0].tagged_addresses.as_ref().unwrap()["lan_ipv6"].address.as_str(),
        "fd00::1"
    );
    assert_eq!(rows(&set)[1].phase, model::Phase::Killing);
    check(
        "",
        Service { prefers_v6: true, ..service(&[]) },
        slices(),
        &["web-shop a fd00::1:8080 passing", others[0], others[1]],
    );
}

#[test]
fn an_endpoint_without_the_default_port_is_not_served_at_another() {
    let with = |given| vec![Slice { ports: ports(given), ..one_pod() }];
    check("", service(&[]), with(&[("admin", 9090)]), &["endpoints are left out"]);
    check("", service(&[]), with(&[("by-hand", 7)]), &["web-shop a 10.0.0.1:7 passing"]);
    check("", Service::default(), with(&[]), &["web-shop a 10.0.0.1:0 passing"]);
}

#[test]
fn only_a_service_that_a_list_lacks_is_left_to_the_loss_guard() {
    let earlier =
        rows(&check("", service(&[]), vec![one_pod()], &["web-shop a 10.0.0.1:8080 passing"]));
    let id = "k:shop:web:a".into();
    let started = || Known::new(read("").0, earlier.clone());
    assert!(after(&mut started(), ALL, listed(service(&[]), vec![])).ended.contains(&id));
    assert!(!after(&mut started(), ALL, Update::Listed(Objects::default())).ended.contains(&id));
    let mut known = started();
    assert!(!after(&mut known, ALL, listed(service(&[]), vec![one_pod()])).ended.contains(&id));
    assert!(after(&mut known, ALL, Update::Service(key("web"), None)).ended.contains(&id));
    let renamed =
        after(&mut started(), ALL, listed(service(&[("service-name", "")]), vec![one_pod()]));
    assert_eq!(lines(&renamed), ["web-shop a 10.0.0.1:8080 passing", "annotation is invalid"]);
}

/// The instance that the release 6af42be5 makes of [`one_pod`].
fn released_instance() -> Instance {
    let meta = [
        ("external-k8s-node-name", "n1"),
        ("external-k8s-ns", "shop"),
        ("external-k8s-ref-kind", "Pod"),
        ("external-k8s-ref-name", "a"),
        ("external-k8s-topology-zone", "a"),
        ("external-source", "kubernetes"),
        ("port-admin", "90"),
        ("port-http", "80"),
    ];
    let mut instance = Instance {
        node: "k8s-sync".into(),
        id: "k:shop:web:a".into(),
        service: "web-shop".into(),
        address: "10.0.0.1".into(),
        tags: [Text::new("k8s")].into(),
        meta: Some(meta.into_iter().map(|(key, value)| (key.into(), value.into())).collect()),
        ..Instance::default()
    };

    let port = |name: &str, number| NamedPort {
        name: name.into(),
        number,
        is_default: name == "http",
        protocol: "tcp".into(),
    };
    instance.name_ports(vec![port("http", 8080), port("admin", 9090)]).unwrap();

    let locality = Locality { availability_zone: "a".into(), ..Locality::default() };
    instance.locality = Some(Box::new(locality));
    instance
}

/// The cluster's identity is in the source's lease, so that an upgrade need not rewrite the rows (decision 0054).
#[test]
fn a_row_of_the_last_release_is_adopted_unchanged_and_ends_with_its_pod() {
    let owner = Owner::source("kubernetes", "k");
    let row =
        Arc::new(Row { claim: released_instance(), owner, created: Index(1), modified: Index(1) });
    let upgraded = |slices| {
        let mut known = Known::new(read("").0, vec![Arc::clone(&row)]);
        after(&mut known, ALL, listed(service(&[]), slices))
    };

    let set = upgraded(vec![one_pod()]);
    let registrations: Vec<_> = set.instances().map(|it| &it.registration).collect();
    assert_eq!(registrations.len(), 1);
    assert_eq!(registrations[0].instance, row.claim);
    assert_eq!(registrations[0].checks[0].id.as_str(), "shop/k:shop:web:a");
    assert!(!set.ended.contains(&row.id));

    assert!(upgraded(Vec::new()).ended.contains(&row.id));
}

#[test]
fn a_node_port_waits_for_the_nodes_and_keeps_its_rows_without_them() {
    let earlier =
        rows(&check("", service(&[]), vec![one_pod()], &["web-shop a 10.0.0.1:8080 passing"]));
    let node = Node {
        external: vec!["9.9.9.9".parse().unwrap()],
        internal: vec!["10.9.9.9".parse().unwrap()],
    };
    for (block, address) in [("", "9.9.9.9"), ("node_port_address = \"internalonly\"", "10.9.9.9")]
    {
        let mut known = Known::new(read(block).0, earlier.clone());
        known.update(
            ALL,
            listed(Service { kind: Kind::NodePort, ..service(&[]) }, vec![one_pod()]),
            START,
        );
        assert!(known.set(START).is_none());
        let set = after(&mut known, &Part::Nodes, Update::Failed("403".into()));
        assert!(set.may_lack(&earlier[0]) && !set.ended.contains(&earlier[0].id));
        let set = after(
            &mut known,
            &Part::Nodes,
            Update::ListedNodes([("n1".into(), node.clone())].into()),
        );
        assert_eq!(lines(&set), [format!("web-shop a {address}:30080 passing")]);
        assert_eq!(
            lines(&after(&mut known, &Part::Nodes, Update::Node("n1".into(), None))),
            ["endpoints are left out"]
        );
        after(&mut known, ALL, Update::Service(key("web"), None));
        assert!(!known.parts.contains_key(&Part::Nodes));
    }
}

#[test]
fn instances_are_critical_while_their_part_is_stale_also_if_it_was_never_read() {
    let passing = ["web-shop a 10.0.0.1:8080 passing"];
    let critical = ["web-shop a 10.0.0.1:8080 critical"];
    let earlier = rows(&check("", service(&[]), vec![one_pod()], &passing));
    let mut known = Known::new(read("stale_after = \"1m\"").0, earlier);
    let minutes = |it: u64| Duration::from_secs(60 * it);
    assert_eq!(lines(&known.set(minutes(1)).unwrap()), critical);
    known.update(ALL, listed(service(&[]), vec![one_pod()]), minutes(2));
    assert_eq!(lines(&known.set(minutes(2)).unwrap()), passing);
    assert_eq!(known.stale_at(), Some(minutes(3)));
    assert_eq!(lines(&known.set(minutes(3)).unwrap()), critical);
    known.update(ALL, Update::Confirmed, minutes(4));
    assert_eq!(lines(&known.set(minutes(4)).unwrap()), passing);
}

#[test]
fn a_wrong_block_is_refused_with_its_key() {
    for (block, expected) in [
        ("namespaces = [\"Shop\"]", "cannot be a namespace"),
        ("namespaces = [\"kube-system\"]", "not in deny_namespaces"),
        ("url = \"api:6443\"", "url must be"),
        ("url = \"https://api\" context = \"a\"", "cannot be combined"),
        ("url = \"https://api\" cert_file = \"a\"", "require each other"),
        ("token_file = \"a\"", "token_file requires url"),
        ("service_names { Shop = [\"a\"] }", "neither a namespace"),
        ("service_names { shop = [\"*a\"] }", "only at its end"),
        ("node = \" \"", "node must"),
        ("node_port_address = \"any\"", "node_port_address must"),
        ("stale_after = \"5s\"", "twice the interval"),
    ] {
        let wrong = read(block).1;
        assert!(wrong.len() == 1 && wrong[0].contains(expected), "{block}: {wrong:?}");
    }
}

#[test]
fn an_address_in_front_of_pods_is_healthy_only_while_one_of_them_is_ready() {
    let balancer = Service { kind: Kind::LoadBalancer(vec!["1.1.1.1".into()]), ..service(&[]) };
    let external = Service { external_ips: vec!["1.1.1.1".into()], ..service(&[]) };
    check("", external.clone(), vec![], &["web-shop 1.1.1.1 1.1.1.1:80 -"]);

    for service in [balancer, external] {
        for (readiness, status) in
            [(Ready, "passing"), (Draining, "critical"), (NotReady, "critical")]
        {
            let pods = slice(1, &[("a", "10.0.0.1", NotReady), ("b", "10.0.0.2", readiness)]);
            check(
                "",
                service.clone(),
                vec![pods],
                &[&format!("web-shop 1.1.1.1 1.1.1.1:80 {status}")],
            );
        }
    }
}

#[test]
fn a_namespace_may_take_only_the_names_that_it_is_given() {
    const BLOCK: &str =
        r#"service_names = { shop = ["cart", "Shop-*"], bank = ["vault"], "*" = ["echo"] }"#;
    let named = |name| service(&[("service-name", name)]);

    for name in ["cart", "CART", "shop-api", "echo"] {
        check(BLOCK, named(name), vec![one_pod()], &[&format!("{name} a 10.0.0.1:8080 passing")]);
    }
    for name in ["vault", "carts", "web-bank"] {
        check(BLOCK, named(name), vec![one_pod()], &["name is not allowed"]);
    }

    check(BLOCK, service(&[]), vec![one_pod()], &["web-shop a 10.0.0.1:8080 passing"]);
    check(
        &format!("{BLOCK} add_namespace = false"),
        service(&[]),
        vec![one_pod()],
        &["name is not allowed"],
    );
}

/// A Service with one Pod. `name` is its annotation, if it is not empty.
#[derive(Clone, Copy)]
struct Claimant {
    key: &'static str,
    name: &'static str,
    created: i64,
}

const BANK: Claimant = Claimant { key: "bank/pay", name: "pay", created: 2 };
const OLD_LAB: Claimant = Claimant { key: "lab/x", name: "PAY", created: 1 };
const NEW_LAB: Claimant = Claimant { created: 3, ..OLD_LAB };

fn claiming(all: &[Claimant]) -> Update {
    let mut objects = Objects::default();
    for Claimant { key, name, created } in all {
        let (namespace, own_name) = key.split_once('/').unwrap();
        let key = Key { namespace: namespace.into(), name: own_name.into() };
        let annotations = [("service-name", *name)];
        let annotations = if name.is_empty() { &[][..] } else { &annotations };

        objects.slices.insert(key.clone(), Slice { service: own_name.into(), ..one_pod() });
        objects.services.insert(key, Service { created: *created, ..service(annotations) });
    }
    Update::Listed(objects)
}

/// The Services that have instances.
fn served(set: &Set) -> Vec<String> {
    let keys = rows(set).into_iter().map(|row| Key::in_id(row.id.as_str()).unwrap().to_string());
    keys.collect()
}

#[test]
fn a_name_stays_with_the_namespace_that_serves_it_also_after_a_restart() {
    let mut known = Known::new(read("").0, Vec::new());
    after(&mut known, ALL, claiming(&[BANK]));

    let set = after(&mut known, ALL, claiming(&[BANK, OLD_LAB]));
    assert_eq!(served(&set), ["bank/pay"]);
    let refusal = &set.diagnostics()[0].detail;
    assert!(refusal.contains("lab/x: the namespace bank serves the name PAY"), "{refusal}");

    let mut restarted = Known::new(read("").0, rows(&set));
    assert_eq!(served(&after(&mut restarted, ALL, claiming(&[BANK, OLD_LAB]))), ["bank/pay"]);

    // The name is free once its last Service is gone.
    let set = after(&mut restarted, ALL, claiming(&[OLD_LAB]));
    assert_eq!((served(&set), set.diagnostics().len()), (vec!["lab/x".to_owned()], 0));
}

#[test]
fn only_the_settings_let_two_namespaces_share_a_name() {
    let derived = Claimant { name: "", ..BANK };
    let hyphens = ["a-b/c", "b/c-a"].map(|key| Claimant { key, name: "", created: 1 });

    for (block, all, expected) in [
        ("", [BANK, NEW_LAB], &["bank/pay"][..]),
        ("", [BANK, Claimant { key: "bank/v2", ..BANK }], &["bank/pay", "bank/v2"]),
        ("", [derived, Claimant { name: "pay-bank", ..OLD_LAB }], &["bank/pay"]),
        ("", hyphens, &["a-b/c"]),
        ("add_namespace = false", [derived, OLD_LAB], &["bank/pay"]),
        (r#"service_names = { "*" = ["pay"] }"#, [BANK, NEW_LAB], &["bank/pay", "lab/x"]),
    ] {
        let set = after(&mut Known::new(read(block).0, Vec::new()), ALL, claiming(&all));
        assert_eq!(served(&set), expected, "{block}");
    }
}

#[test]
fn a_name_stays_reserved_while_its_namespace_is_unread() {
    let earlier = rows(&after(&mut Known::new(read("").0, Vec::new()), ALL, claiming(&[BANK])));
    let mut known = Known::new(read(r#"namespaces = ["bank", "lab"]"#).0, earlier);
    let [bank, lab] = ["bank", "lab"].map(|name| Part::Namespace(name.into()));

    known.update(&bank, Update::Failed("403".into()), START);
    assert_eq!(served(&after(&mut known, &lab, claiming(&[OLD_LAB]))), [""; 0]);
    assert_eq!(served(&after(&mut known, &bank, claiming(&[BANK]))), ["bank/pay"]);
}

#[test]
fn of_two_namespaces_that_both_served_a_name_the_older_service_keeps_it() {
    let mut sharing = Known::new(read(r#"service_names = { "*" = ["*"] }"#).0, Vec::new());
    let earlier = rows(&after(&mut sharing, ALL, claiming(&[BANK, NEW_LAB])));

    let mut known = Known::new(read(r#"namespaces = ["bank", "lab"]"#).0, earlier);
    let [bank, lab] = ["bank", "lab"].map(|name| Part::Namespace(name.into()));
    known.update(&lab, claiming(&[NEW_LAB]), START);
    assert!(known.set(START).is_none());

    let set = after(&mut known, &bank, claiming(&[BANK]));
    assert_eq!(served(&set), ["bank/pay"]);
    assert!(set.ended.contains(&"k:lab:x:a".into()));
}

proptest! {
    #[test]
    fn events_in_any_order_give_the_set_of_a_list(steps in prop::collection::vec((0..5_usize, 0..2_usize, prop::option::of(0..8_u8)), 0..30)) {
        let mut known = Known::new(read("add_namespace = false").0, Vec::new());
        let mut all = Objects::default();
        let mut set = after(&mut known, ALL, Update::Listed(Objects::default()));
        for (version, (which, of, content)) in (0..).zip(steps) {
            let name = ["web", "api"][of];
            let own = key(&format!("s{which}"));
            let update = if which == 0 {
                let new = content.map(|it| service(&[("service-name", "web")][..usize::from(it % 2)]));
                all.services.remove(&key(name));
                all.services.extend(new.clone().map(|it| (key(name), it)));
                Update::Service(key(name), new)
            } else {
                let pods = |it: u8| [("a", "10.0.0.1", [Ready, NotReady][usize::from(it % 2)]), ("b", "fd00::2", Ready)][..usize::from(it % 3)].to_vec();
                let new = content.map(|it| Slice { service: name.into(), ..slice(version, &pods(it)) });
                all.slices.remove(&own);
                all.slices.extend(new.clone().map(|it| (own.clone(), it)));
                Update::Slice(own, new)
            };
            let before = std::mem::replace(&mut set, after(&mut known, ALL, update));
            let ids = Vec::from_iter(set.items().flat_map(|it| it.ids()));
            prop_assert!(before.items().flat_map(|it| it.ids()).all(|id| ids.contains(&id) != set.ended.contains(&id)));
        }
        let fresh = after(&mut Known::new(read("add_namespace = false").0, Vec::new()), ALL, Update::Listed(all));
        prop_assert!(set.items().eq(fresh.items()));
    }
}
