//! The rows that the catalog sync of consul-k8s has written to Consul. Pure.
//!
//! They are copies of what Kubernetes knows, and consul-k8s does not update them in rutter. Imported, they would serve
//! Pods long after their end. So they are left out, and a source of rutter must serve the same services.
//!
//! Source: `catalog/to-consul/resource.go` of consul-k8s.

use super::inventory::{Inventory, LeftOut};
use super::report::Difference;
use super::row::{Id, Row};
use std::collections::BTreeSet;

/// What the user can do about the result of [`unserved`].
pub const REMEDY: &str = "no source of rutter serves some services of consul-k8s; add a source \"kubernetes\" that gives them the same names";

fn is_from_kubernetes(row: &Row) -> bool {
    row.body["Meta"]["external-source"] == "kubernetes"
}

/// Excludes the synced instances from the copy, and also the nodes that consul-k8s has created for them, unless a node
/// has other instances too.
pub fn exclude_synced(consul: &mut Inventory) {
    let is_sync_node = |id: &&Id| matches!(id, Id::Node(_)) && consul.liveness(id).is_none();
    let marked = consul.rows.iter().filter(|(_, row)| is_from_kubernetes(row));
    let mut synced: BTreeSet<Id> = marked.map(|(id, _)| id).filter(is_sync_node).cloned().collect();
    let mut shared_nodes = BTreeSet::new();

    for (id, row, _) in consul.instances() {
        // Pods of the mesh have their namespace under another key, and the sync never writes to the node of an agent.
        let has_namespace = row.body["Meta"].get("external-k8s-ns").is_some();
        if is_from_kubernetes(row) && has_namespace && consul.liveness(id).is_none() {
            synced.insert(id.clone());
            synced.extend(id.host());
        } else {
            shared_nodes.extend(id.host());
        }
    }

    consul.exclude(&(&synced - &shared_nodes), LeftOut::SyncedFromKubernetes);
}

/// A difference for each synced service that would vanish, because no source of rutter has it.
pub fn unserved(consul: &Inventory, rutter: &Inventory) -> Vec<Difference> {
    let mut services = BTreeSet::new();
    for (id, _, service) in consul.instances() {
        if consul.excluded.get(id) == Some(&LeftOut::SyncedFromKubernetes) {
            services.insert(service);
        }
    }

    for (id, row, service) in rutter.instances() {
        if rutter.managed.contains(id) && is_from_kubernetes(row) {
            services.remove(&service);
        }
    }

    let difference = |service| Difference {
        request: "the services from Kubernetes".to_owned(),
        row: format!("service {service}"),
        field: String::new(),
        consul: "present".to_owned(),
        rutter: "missing".to_owned(),
    };
    services.into_iter().map(difference).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn synced_meta() -> Value {
        json!({ "external-source": "kubernetes", "external-k8s-ns": "default" })
    }

    fn add(inventory: &mut Inventory, node: &str, service: &str, meta: &Value) -> Id {
        let entry = json!({
            "Node": { "Node": node },
            "Service": { "ID": service, "Service": service, "Meta": meta },
            "Checks": [{ "Node": node, "CheckID": service, "ServiceID": service }],
        });
        inventory.add_entry(entry).unwrap()
    }

    #[test]
    fn only_the_rows_of_the_catalog_sync_are_excluded() {
        let mut consul = Inventory::default();
        add(&mut consul, "sync", "shop", &synced_meta());
        add(&mut consul, "shared", "cart", &synced_meta());
        add(&mut consul, "shared", "db", &Value::Null);
        add(&mut consul, "n1-virtual", "mesh", &json!({ "k8s-namespace": "default" }));
        add(&mut consul, "agent", "local", &synced_meta());
        consul.add(Row::check(json!({ "Node": "agent", "CheckID": "serfHealth" })));

        exclude_synced(&mut consul);

        let expected = [
            "node sync",
            "instance cart on shared",
            "instance shop on sync",
            "check cart on shared",
            "check shop on sync",
        ];
        assert_eq!(Vec::from_iter(consul.left_out().keys().map(Id::to_string)), expected);
    }

    #[test]
    fn only_a_source_replaces_a_synced_service() {
        let mut consul = Inventory::default();
        add(&mut consul, "sync", "shop", &synced_meta());
        exclude_synced(&mut consul);

        let mut rutter = Inventory::default();
        let instance = add(&mut rutter, "other", "shop", &synced_meta());
        assert_eq!(unserved(&consul, &rutter)[0].row, "service shop");

        rutter.managed.insert(instance);
        assert_eq!(unserved(&consul, &rutter), []);
    }
}
