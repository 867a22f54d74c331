//! Reads from a view everything that a watch covers, with its indexes.

use crate::logs::{CHECKS, INSTANCES, KEYS, NODES, SERVICES};
use catalog::{KvRowKey, Lease, NodeKey, ServiceKey, View, Watch};
use model::{
    Check, DefinedApp, Index, Instance, KvEntry, KvKey, Node, NodeName, Row, ServiceName, Session,
    Tenant,
};
use std::sync::Arc;

/// The rows that a watch covers.
#[derive(Clone, Default)]
pub struct Answer {
    nodes: Vec<Arc<Row<Node>>>,
    instances: Vec<Arc<Row<Instance>>>,
    checks: Vec<Arc<Row<Check>>>,
    values: Vec<(KvKey, Arc<Row<KvEntry>>)>,
    sessions: Vec<Arc<Row<Session>>>,
    leases: Vec<Lease>,
    apps: Vec<Arc<Row<DefinedApp>>>,
    service_ports: Vec<std::num::NonZeroU16>,
    /// The indexes that clients get for these rows; none may ever decrease.
    pub indexes: Vec<Index>,
}

impl Answer {
    /// Whether readers see the same rows. They do not see owners.
    pub fn same(&self, other: &Answer) -> bool {
        self.has_same_indexed_rows(other)
            && same(&self.apps, &other.apps)
            && self.service_ports == other.service_ports
    }

    /// Compares all but apps and service ports. Only sinks read them, and a sink needs no index to notice a change.
    pub fn has_same_indexed_rows(&self, other: &Answer) -> bool {
        same(&self.nodes, &other.nodes)
            && same(&self.instances, &other.instances)
            && same(&self.checks, &other.checks)
            && same(&self.sessions, &other.sessions)
            && self.leases == other.leases
            && self.values.len() == other.values.len()
            && self.values.iter().zip(&other.values).all(|(a, b)| a.0 == b.0 && like(&a.1, &b.1))
    }
}

fn same<T: PartialEq>(a: &[Arc<Row<T>>], b: &[Arc<Row<T>>]) -> bool {
    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| like(a, b))
}

fn like<T: PartialEq>(a: &Arc<Row<T>>, b: &Arc<Row<T>>) -> bool {
    Arc::ptr_eq(a, b) || (a.created == b.created && a.modified == b.modified && a.claim == b.claim)
}

/// All watches for the names that the random logs use.
pub fn watches() -> Vec<Watch> {
    let mut all = Vec::new();
    for tenant in [Tenant(0), Tenant(1)] {
        all.extend([
            Watch::Nodes(tenant),
            Watch::Services(tenant),
            Watch::Checks(tenant),
            Watch::Sessions(tenant),
            Watch::Leases(tenant),
        ]);
        let node = |name: &&str| Watch::Node(NodeKey::new(tenant, &NodeName::from(*name)));
        all.extend(NODES.iter().map(node));
        all.push(node(&"never"));
        let service =
            |name: &&str| Watch::Service(ServiceKey::new(tenant, &ServiceName::from(*name)));
        all.extend(SERVICES.iter().map(service));
        all.push(service(&"never"));
        for key in KEYS.iter().chain(&["never", "a/"]) {
            let key = KvRowKey::new(tenant, key.as_bytes());
            all.extend([Watch::Kv(key.clone()), Watch::KvPrefix(key)]);
        }
    }
    all.sort();
    all.dedup();
    all
}

const HELD: &str = "a server holds everything";

fn all_services(view: &View, tenant: Tenant) -> Answer {
    let services = view.services(tenant).expect(HELD);
    let settings = view.all_steering(tenant).expect(HELD);
    let keys = view.service_keys(tenant).expect(HELD);

    Answer {
        instances: keys.flat_map(|key| view.stored_of(key).expect(HELD)).cloned().collect(),
        apps: view.apps(tenant).expect(HELD).cloned().collect(),
        service_ports: settings.filter_map(|(_, steering)| steering.port).collect(),
        indexes: vec![services.index],
        ..Answer::default()
    }
}

/// The rows of a view that a watch covers.
pub fn answer(view: &View, watch: &Watch) -> Answer {
    let mut answer = Answer::default();
    match watch {
        // `acl.rs` has their test.
        Watch::Acl(_) | Watch::Permissions(_) => {}
        Watch::Nodes(tenant) => {
            let nodes = view.nodes(*tenant).expect(HELD);
            answer.nodes = nodes.value.into_iter().cloned().collect();
            answer.indexes = vec![nodes.index];
        }
        Watch::Node(key) => {
            let node = view.node(key).expect(HELD);
            let checks = view.checks_on(key).expect(HELD);
            answer.nodes = node.value.into_iter().cloned().collect();
            answer.instances = view.stored_on(key).expect(HELD).into_iter().cloned().collect();
            answer.checks = checks.value.into_iter().cloned().collect();
            answer.indexes = vec![node.index, checks.index];
        }
        Watch::Services(tenant) => answer = all_services(view, *tenant),
        Watch::Service(key) => {
            for row in view.stored_of(key).expect(HELD) {
                let node = view.node(&NodeKey::new(key.tenant, &row.node)).expect(HELD);
                answer.nodes.extend(node.value.cloned());
                answer.instances.push(Arc::clone(row));
                answer.checks.extend(view.checks_for(key.tenant, row).cloned());

                if view.unconfirmed_check(key.tenant, row).is_some() {
                    let apps = view.apps(key.tenant).expect(HELD);
                    answer.apps.extend(apps.filter(|it| it.service.fold() == key.service).cloned());
                }
            }
            let mark = view.service_mark(key).expect(HELD);
            assert_eq!(mark.count, answer.instances.len() as u64, "{key:?}");
            answer.indexes = vec![mark.instances, mark.health];
        }
        Watch::Checks(tenant) => {
            let checks = view.checks(*tenant).expect(HELD);
            answer.checks = checks.value.into_iter().cloned().collect();
            answer.indexes = vec![checks.index];
        }
        Watch::Kv(key) => {
            let row = view.kv(key).expect(HELD);
            answer.values =
                row.value.map(|row| (key.key.clone(), row.clone())).into_iter().collect();
            answer.indexes = vec![row.index];
        }
        Watch::KvPrefix(prefix) => {
            let rows = view.kv_list(prefix).expect(HELD);
            answer.values =
                rows.value.into_iter().map(|(key, row)| (key.clone(), row.clone())).collect();
            answer.indexes = vec![rows.index];
        }
        Watch::Sessions(tenant) => {
            let sessions = view.sessions(*tenant).expect(HELD);
            answer.sessions = sessions.value.into_iter().cloned().collect();
            answer.indexes = vec![sessions.index];
        }
        Watch::Leases(tenant) => {
            answer.leases = view.leases(*tenant).map(|(_, lease)| lease.clone()).collect();

            let newest_term = answer.leases.iter().map(|lease| lease.term).max();
            answer.indexes = vec![newest_term.unwrap_or(Index(1))];
        }
        Watch::Namespaces(_)
        | Watch::Queries(_)
        | Watch::Guests(_)
        | Watch::Sites(_)
        | Watch::ConfigEntries(_)
        | Watch::Everything
        | Watch::Authority
        | Watch::Coordinates(_)
        | Watch::CloudMapServices(_) => unreachable!("not in `watches`"),
    }
    answer
}

/// Checks that lookups of single instances and checks agree with the lists of their node.
pub fn check_lookups(view: &View) {
    for tenant in [Tenant(0), Tenant(1)] {
        for name in NODES {
            let node = NodeKey::new(tenant, &NodeName::from(name));
            for id in INSTANCES {
                let key = node.instance(&id.into());
                let found = view.instance(&key).expect("held");
                let listed = view.instances_on(&node).expect("held");
                let listed = listed.into_iter().find(|row| row.id.fold() == key.id);
                assert_eq!(found, listed);
                if found.is_some() {
                    assert!(view.node(&node).expect("held").value.is_some());
                }
            }
            for id in CHECKS {
                let key = node.check(&id.into());
                let found = view.check(&key).expect("held");
                let listed = view.checks_on(&node).expect("held").value;
                assert_eq!(found, listed.into_iter().find(|row| row.id.fold() == key.id));
            }
        }
    }
}
