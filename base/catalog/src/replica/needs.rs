//! Which rows belong to a set of interests. Servers decide by it what to send, and agents what to keep.
//!
//! Some rows are needed only because of others: the node and the checks of an instance whose service is held, the other
//! row of the same task, and the apps of a service (`same_task`).

use crate::interest::{Interest, Interests};
use crate::keys::{NodeKey, ServiceKey};
use crate::state::State;
use crate::tables::Before;
use model::{Check, Instance, Node, Owner, Row, Tenant, Text};

/// Interests in a state.
#[derive(Clone, Copy)]
pub(crate) struct Needs<'n> {
    pub interests: &'n Interests,
    pub state: &'n State,
}

/// Whether the agent gets an instance. The others make no row needed.
pub(crate) type Gets<'g> = &'g dyn Fn(&Instance) -> bool;

impl Needs<'_> {
    /// Whether a row is needed; false for a key without a row.
    pub fn row(self, row: &Before) -> bool {
        row.is_needed(self, &|_| true)
    }

    /// Whether all rows on a node are needed.
    pub fn whole_node(self, key: &NodeKey) -> bool {
        self.has(Interest::Node(key.clone()))
    }

    pub fn has(self, interest: Interest) -> bool {
        self.interests.cover(&interest)
    }

    pub fn has_instances_of(self, key: &NodeKey) -> bool {
        self.has(Interest::Services(key.tenant)) || self.whole_node(key)
    }

    pub fn node(self, key: &NodeKey, row: &Row<Node>, gets: Gets) -> bool {
        self.has(Interest::Nodes(key.tenant))
            || self.whole_node(key)
            || self.has_owner(key.tenant, &row.owner)
            || self.has_address(key.tenant, &row.address)
            || self.state.instances_of(key).any(|row| self.instance(key, row, gets) && gets(row))
    }

    pub fn instance(self, node: &NodeKey, row: &Row<Instance>, gets: Gets) -> bool {
        let tenant = node.tenant;
        self.has_service(tenant, row)
            || self.has_instances_of(node)
            || self.has_owner(tenant, &row.owner)
            || self.has_address(tenant, &row.address)
            || self.state.other_row(tenant, row).is_some_and(|other| {
                let is_listed =
                    self.has_service(tenant, other) || self.has_address(tenant, &other.address);
                is_listed && gets(other)
            })
    }

    pub fn check(self, node: &NodeKey, row: &Row<Check>, gets: Gets) -> bool {
        let tenant = node.tenant;
        if self.has(Interest::Checks(tenant))
            || self.whole_node(node)
            || self.has_owner(tenant, &row.owner)
        {
            return true;
        }
        if row.instance.is_empty() {
            return self
                .state
                .instances_of(node)
                .any(|row| self.has_service(tenant, row) && gets(row));
        }
        let Some(instance) =
            self.state.instance(&node.instance(&row.instance)).filter(|it| gets(it))
        else {
            return false;
        };
        let served = self.state.served_instead(tenant, instance);
        self.has_service(tenant, instance)
            || served.is_some_and(|it| self.has_service(tenant, it) && gets(it))
    }

    pub fn has_service(self, tenant: Tenant, row: &Instance) -> bool {
        self.interests.contains(&Interest::Service(ServiceKey::new(tenant, &row.service)))
    }

    fn has_owner(self, tenant: Tenant, owner: &Owner) -> bool {
        self.interests.contains(&Interest::Owner(tenant, owner.clone()))
    }

    fn has_address(self, tenant: Tenant, address: &Text) -> bool {
        address.parse().is_ok_and(|ip| self.interests.contains(&Interest::Address(tenant, ip)))
    }
}
