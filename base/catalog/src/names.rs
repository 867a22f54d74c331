//! The table of names: for each host and path, what serves it, for which group, and with which protection.
//!
//! One pure function, [`View::site`], builds the entries of a host from its routes, its labels and the reserved domains.
//! Load balancers render these entries, `why` looks a request up in them, and guards compare them. Decision 0096.
//!
//! | module | answers |
//! |---|---|
//! | `label` | what the labels of one instance or app ask for |
//! | `holds` | which of those labels get a name, and what the servers record about that |
//! | `inheritance` | which group and HTTPS a path gets from its site |
//! | `targets` | which protection a route gets from its own instances |
//! | `table` | the entries of a host |
//! | `effect` | what a change does to the entries |
//! | `changes` | which sites differ between two views |
//! | `request` | which entry a request means, however its path is spelt |

mod changes;
pub mod effect;
mod holds;
pub(crate) mod inheritance;
pub(crate) mod label;
mod request;
mod table;
mod targets;

pub use changes::ChangedSites;
pub use holds::{Handover, Hold, MAX_HOLDS, NameRecord, Obstacle, Refusal, changes};
pub use inheritance::Exposure;
pub use label::{Label, Protection, path_of_label};
pub use request::MAX_PARENT_SEGMENTS;
pub use table::{Entry, Serving, Site, Target};
pub use targets::ProtectedTarget;

use crate::{IfCached, Interest, View};
use model::route::{Host, RouteName};
use model::{Index, Tenant};
use std::collections::BTreeSet;

impl View {
    /// Whether the servers record who holds the names of labels. They begin once all of them read format 23.
    pub fn keeps_names(&self) -> bool {
        self.state().keeps_names()
    }

    /// Whether they do so, or a [`Batch`](crate::routes::Batch) would make them begin.
    pub fn can_keep_names(&self) -> bool {
        self.state().can_keep_names()
    }

    /// Every host and wildcard that a route or a label names, or that a label still holds.
    pub fn named_hosts(&self, tenant: Tenant) -> IfCached<BTreeSet<Host>> {
        self.holds(|| Interest::Services(tenant))?;

        let state = self.state();
        let owned = state.routes.owners.keys().filter(|(of, _)| *of == tenant);
        let labelled = state.labelled_names(tenant).filter_map(RouteName::host);
        Ok(owned.map(|(_, host)| host).chain(labelled).cloned().collect())
    }

    /// All of [`View::named_hosts`], and every port that has a route, or that a label asks for or still holds.
    pub fn named_roots(&self, tenant: Tenant) -> IfCached<BTreeSet<RouteName>> {
        let hosts = self.named_hosts(tenant)?.into_iter().map(RouteName::from);
        let routed = self.routes_of_ports(tenant)?.into_iter().map(|stored| stored.route.name);
        let labelled = self.state().labelled_names(tenant).filter(|name| name.port().is_some());

        Ok(hosts.chain(routed).chain(labelled.cloned()).collect())
    }
}

impl crate::state::State {
    /// `apply` follows the rules of format 23 only from here on, because servers of 0.3 apply the earlier entries too.
    pub(crate) fn keeps_names(&self) -> bool {
        self.tables.names > Index(0)
    }

    /// Labels must first be recorded by the older rules, which only the leader does.
    pub(crate) fn can_keep_names(&self) -> bool {
        self.keeps_names() || self.labels.by_name.is_empty()
    }

    /// A name that has both labels and a record comes twice.
    fn labelled_names(&self, tenant: Tenant) -> impl Iterator<Item = &RouteName> {
        let all = self.routes.records.keys().chain(self.labels.by_name.keys());

        all.filter(move |(of, _)| *of == tenant).map(|(_, name)| name)
    }
}
