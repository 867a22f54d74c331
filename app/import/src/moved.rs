//! Detects instances that are lost when rutter's agent replaces Consul's on a machine. This module does no I/O.
//!
//! Once Consul's agent has stopped, Consul no longer serves them, so a comparison of both systems cannot show their loss.
//! The import's stored record therefore lists the services of each such machine. They are *awaited* until its new agent
//! serves as many instances.

use super::inventory::{Inventory, LeftOut};
use super::record::Marks;
use super::report::Difference;
use super::row::{Id, Row};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What the user can do about the result of [`Machines::losses`].
pub const REMEDY: &str = "no agent of rutter has taken over some services of Consul's agents; look for `not adopted` in the \
                          log of the node's new agent, and register them there";

/// The most bytes that awaited services may take in the record; see `Machines::limit`.
const MAX_AWAITED_BYTES: usize = 128 << 10;

/// A service that a node had when Consul's agent stopped there.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Awaited {
    #[serde(flatten)]
    place: Place,
    /// Instances are counted, because a program that registers again may choose another id.
    instances: usize,
}

/// A service on a node, with both names in lower case.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    node: String,
    service: String,
}

impl Place {
    fn of(instance: &Row) -> Place {
        let service = instance.text("Service").to_lowercase();
        Place { node: instance.node_name().to_lowercase(), service }
    }
}

/// The nodes on which an agent of this system is alive.
pub fn live_agents(system: &Inventory) -> BTreeSet<Id> {
    let passing = system.rows.iter().filter(|(_, row)| row.text("Status") == "passing");
    // `Id::liveness` gives the liveness check of a row's node, so only that check maps to itself.
    let liveness = passing.filter(|(id, _)| id.liveness().as_ref() == Some(id));
    liveness.filter_map(|(id, _)| id.host()).collect()
}

/// The nodes on which Consul's agent is alive, and rutter has none. Only these count once Consul is no longer followed.
pub fn unreplaced_agents(consul: &Inventory, rutter: &Inventory) -> BTreeSet<Id> {
    let mut nodes = live_agents(consul);
    nodes.retain(|node| !has_new_agent(rutter, node));
    nodes
}

/// Whether the node of a row belongs to an agent of rutter.
fn has_new_agent(rutter: &Inventory, id: &Id) -> bool {
    id.liveness().is_some_and(|check| rutter.managed.contains(&check))
}

/// Excludes the instances that nobody checks any more: their node's new agent does not have them, and Consul's agent is
/// not among `running`. The new agent's liveness would otherwise make them healthy for good.
pub fn exclude_unclaimed(consul: &mut Inventory, rutter: &Inventory, running: &BTreeSet<Id>) {
    // `Inventory::liveness` is `None` for a node without an agent. `managed` has the rows that rutter maintains itself.
    let is_unclaimed = |id: &&Id| {
        consul.liveness(id).is_some()
            && id.host().is_some_and(|node| !running.contains(&node))
            && has_new_agent(rutter, id)
            && !rutter.managed.contains(id)
    };
    let unclaimed = consul.instances().map(|(id, ..)| id).filter(is_unclaimed).cloned().collect();

    consul.exclude(&unclaimed, LeftOut::Unclaimed);
}

/// The catalogs of both systems, as they are before a round writes.
pub struct Machines<'m> {
    consul: &'m Inventory,
    rutter: &'m Inventory,
    /// How many instances rutter's own agents have registered, for each service and node.
    claimed: BTreeMap<Place, usize>,
    /// The services that rutter has on a node that has not failed.
    served: BTreeSet<String>,
}

impl<'m> Machines<'m> {
    /// Counts what rutter serves.
    pub fn new(consul: &'m Inventory, rutter: &'m Inventory) -> Machines<'m> {
        let mut claimed = BTreeMap::new();
        let mut served = BTreeSet::new();

        for (id, row, service) in rutter.instances() {
            if rutter.managed.contains(id) {
                *claimed.entry(Place::of(row)).or_default() += 1;
            }
            if rutter.liveness(id) != Some("critical") {
                served.insert(service);
            }
        }
        Machines { consul, rutter, claimed, served }
    }

    /// Brings the awaited services up to date. `running` are the nodes on which Consul's agent still counts.
    pub fn awaited(
        &self,
        before: &[Awaited],
        marks: &Marks,
        running: &BTreeSet<Id>,
    ) -> Vec<Awaited> {
        let mut imported = self.imported_from_agents(marks);
        for known in before {
            imported.remove(&known.place);
        }

        let mut all = before.to_vec();
        all.extend(imported.into_iter().map(|(place, instances)| Awaited { place, instances }));
        all.retain(|it| !running.contains(&Id::node(&it.place.node)) && self.lacks_instances(it));

        self.limit(&mut all);
        all
    }

    /// Counts the instances that came from an agent of Consul, on nodes that are alive in rutter. A node that had failed
    /// before the import has served nothing.
    fn imported_from_agents(&self, marks: &Marks) -> BTreeMap<Place, usize> {
        // The record has a mark for each row that the import tracks.
        let is_recorded = |id: &Id| marks.contains_key(&id.digest());

        let mut counts = BTreeMap::new();
        for (id, row, _) in self.rutter.instances() {
            let had_agent = self.consul.liveness(id).is_some()
                || id.liveness().is_some_and(|it| is_recorded(&it));

            if had_agent && is_recorded(id) && self.rutter.liveness(id) == Some("passing") {
                *counts.entry(Place::of(row)).or_default() += 1;
            }
        }
        counts
    }

    /// Forgets the oldest services until the rest fits in [`MAX_AWAITED_BYTES`].
    ///
    /// The first pass spares the services that count as lost. The second pass drops them too, if that is still needed.
    fn limit(&self, all: &mut Vec<Awaited>) {
        let size = |it: &Awaited| serde_json::to_string(it).map_or(0, |json| json.len());
        let mut total: usize = all.iter().map(size).sum();

        for spares_losses in [true, false] {
            all.retain(|it| {
                let stays = total <= MAX_AWAITED_BYTES || (spares_losses && self.is_loss(it));
                if !stays {
                    total -= size(it);
                }
                stays
            });
        }
    }

    fn claimed(&self, place: &Place) -> usize {
        self.claimed.get(place).copied().unwrap_or(0)
    }

    /// Whether the new agent still has fewer instances of the service than the old one had.
    fn lacks_instances(&self, awaited: &Awaited) -> bool {
        self.claimed(&awaited.place) < awaited.instances
    }

    /// Whether missing instances count as lost by the move. They always do if their node has a new agent.
    ///
    /// A machine without a new agent may just have been retired, so it counts only if no node serves the service any more.
    fn is_loss(&self, awaited: &Awaited) -> bool {
        let Place { node, service } = &awaited.place;
        has_new_agent(self.rutter, &Id::node(node)) || !self.served.contains(service)
    }

    /// A difference for each awaited service that the move has lost.
    pub fn losses(&self, awaited: &[Awaited]) -> Vec<Difference> {
        let difference = |Awaited { place, instances }: &Awaited| Difference {
            request: "the services before the move".to_owned(),
            row: format!("service {} on {}", place.service, place.node),
            field: "the number of instances".to_owned(),
            consul: instances.to_string(),
            rutter: self.claimed(place).to_string(),
        };
        awaited
            .iter()
            .filter(|it| self.lacks_instances(it) && self.is_loss(it))
            .map(difference)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Mark;
    use serde_json::json;

    /// `a=passing` is the agent of node `a`, and `a/1` is an instance of `web` on it. `!` marks a row of rutter's agent.
    fn catalog(words: &str) -> Inventory {
        let mut inventory = Inventory::default();
        for word in words.split_whitespace() {
            let (node, rest) = word.trim_start_matches('!').split_once(['=', '/']).unwrap();
            let (id, row) = match word.contains('=') {
                true => {
                    Row::check(json!({ "Node": node, "CheckID": "serfHealth", "Status": rest }))
                }
                false => Row::instance(node, json!({ "ID": rest, "Service": "web" })),
            };

            if word.starts_with('!') {
                inventory.managed.insert(id.clone());
            }
            inventory.add((id, row));
        }
        inventory
    }

    /// What is awaited once Consul has changed, if rutter has all that was imported before.
    fn awaited(imported: &str, consul: &Inventory) -> Vec<Awaited> {
        let imported = catalog(imported);
        let marks = imported.rows.keys().map(|id| (id.digest(), Mark::default())).collect();

        Machines::new(consul, &imported).awaited(&[], &marks, &live_agents(consul))
    }

    #[track_caller]
    fn check(imported: &str, consul: &str, rutter: &str, is_lost: bool) {
        let consul = catalog(consul);
        let losses = Machines::new(&consul, &catalog(rutter)).losses(&awaited(imported, &consul));

        assert_eq!(losses.len(), usize::from(is_lost), "{losses:?}");
    }

    #[test]
    fn a_service_that_does_not_return_after_its_agent_has_stopped_is_lost() {
        check("a=passing a/1", "", "!a=passing", true);
        check("a=passing a/1", "", "", true);
        check("a=passing a/1", "a=critical a/1", "a=critical a/1", true);
        check("a=passing a/1 b/1", "b/1", "!a=passing b/1", true);
        check("a=passing a/1 a/2", "", "!a=passing !a/1", true);
    }

    #[test]
    fn ordinary_changes_are_no_loss() {
        check("a=passing a/1", "", "!a=passing !a/another-id", false);
        check("a=passing a/1", "a=passing", "!a=passing", false);
        check("a=passing a/1 b/1", "b/1", "b/1", false);
        check("a=critical a/1", "", "", false);
        check("a/1", "", "", false);
    }

    #[test]
    fn at_the_limit_a_loss_outlasts_machines_that_have_only_ended() {
        let ended = String::from_iter((0..4000).map(|n| format!(" n{n}=passing n{n}/1")));
        let all = awaited(&format!("!a=passing a/1 {ended}"), &catalog(""));

        assert!((1000..4000).contains(&all.len()), "{}", all.len());
        assert_eq!(all[0].place.node, "a");
    }

    #[test]
    fn an_instance_is_unclaimed_if_no_agent_of_its_node_has_it() {
        for (consul, rutter, is_unclaimed) in [
            ("a=critical a/1", "!a=passing a/1", true),
            ("a=critical a/1", "!a=passing", true),
            ("a=critical a/1", "!a=passing !a/1", false),
            ("a=critical a/1", "a=critical a/1", false),
            ("a=passing a/1", "!a=passing a/1", false),
            ("a/1", "!a=passing a/1", false),
        ] {
            let mut source = catalog(consul);
            let running = live_agents(&source);
            exclude_unclaimed(&mut source, &catalog(rutter), &running);

            assert_eq!(!source.excluded.is_empty(), is_unclaimed, "{consul}; {rutter}");
        }
    }
}
