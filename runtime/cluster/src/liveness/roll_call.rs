//! Compares the rosters of the servers with the members of gossip. This module does no I/O and reads no clock.

use super::{Reports, WithoutGossip};
use crate::member_rows::{is_member, is_passing};
use crate::protocol::roster::node_key;
use crate::tags::{ServerTags, is_client};
use catalog::why::LIVENESS;
use catalog::{NodeKey, View};
use gossip::{Attendance, Member, Status};
use model::{CheckId, Folded, Index, NodeName, Tenant, Timestamp};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;
use tokio::time::Instant;

/// An agent counts as silent when it stays absent for this long. An agent that only moves to another server is back sooner.
const SILENT_AFTER: Duration = Duration::from_secs(12);

/// Each member adds this much to that time, because a large fleet takes longer to move.
const MEMBER_DELAY: Duration = Duration::from_millis(3);

/// See [`WithoutGossip::is_lasting`].
const LASTING: Duration = Duration::from_secs(10);

/// A closed gossip port stays known through a gap of this length in the node's reports. A reconnection causes such a gap.
const REPORT_GAP: Duration = Duration::from_secs(5);

/// What the servers have told the leader.
#[derive(Debug, Default)]
pub(super) struct Rosters {
    /// The keys of the nodes that report, each with the failure after which the node has corrected its rows.
    pub nodes: HashMap<u64, Option<Index>>,
    pub has_agents: bool,
    /// The servers that the leader polls and those that respond, by their IDs in the log.
    pub asked: BTreeSet<u64>,
    pub responding: BTreeSet<u64>,
    /// Whether most voters respond.
    pub has_majority: bool,
    /// Whether all living servers respond. Otherwise an absent agent may report to one that does not.
    pub is_complete: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub instant: Instant,
    pub time_of_day: Timestamp,
}

/// The result of a roll call.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub attendance: Attendance,
    pub reports: Reports,
    /// When time alone changes the result.
    pub due: Option<Instant>,
}

/// What the leader remembers between two roll calls.
#[derive(Debug, Default)]
pub(super) struct RollCall {
    /// The agents that gossip but do not report, by name.
    absences: BTreeMap<String, Absence>,
    /// The silent agents at the last roll call with complete rosters.
    silent: Option<BTreeMap<String, Timestamp>>,
    /// The nodes that only report.
    lacks: BTreeMap<Folded, LackOfGossip>,
}

#[derive(Debug)]
struct LackOfGossip {
    name: NodeName,
    lasting_at: Instant,
    /// Since when the node's reports have been missing too.
    missed_at: Option<Instant>,
}

impl LackOfGossip {
    /// When it is forgotten, or else when it becomes lasting.
    fn deadline(&self) -> Instant {
        self.missed_at.map_or(self.lasting_at, |missed_at| missed_at + REPORT_GAP)
    }
}

#[derive(Debug, Clone, Copy)]
struct Absence {
    since: Timestamp,
    silent_at: Instant,
}

impl Rosters {
    /// The key under which the node with this ID reports, if it does.
    fn key_of(&self, id: u128) -> Option<u64> {
        let key = node_key(id);
        self.nodes.contains_key(&key).then_some(key)
    }
}

impl Outcome {
    fn add_without_gossip(&mut self, name: NodeName, vouched: Option<Index>) {
        let node = WithoutGossip { name, vouched, is_lasting: false };
        self.reports.without_gossip.insert(node.name.fold(), node);
    }

    /// Adds the registered nodes that report, although gossip has forgotten them or has never known them.
    fn add_unknown(&mut self, rosters: &Rosters, of_members: &HashSet<u64>, view: &View) {
        let Ok(nodes) = view.nodes(Tenant::DEFAULT) else { return };

        for node in nodes.value {
            if let Some(id) = node.id
                && let Some(key) = rosters.key_of(id.as_u128())
                && !of_members.contains(&key)
                && is_member(view, &node.name)
            {
                self.add_without_gossip(node.name.clone(), rosters.nodes[&key]);
            }
        }
    }
}

impl RollCall {
    /// Finds the members that do not report, and the nodes that report without being living members.
    pub fn take(
        &mut self,
        members: &[Member],
        rosters: &Rosters,
        view: &View,
        now: Moment,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        let mut of_members = HashSet::new();

        for member in members {
            let key = rosters.key_of(member.id);
            of_members.extend(key);

            let has_failed = member.status == Status::Failed;
            let reports = match ServerTags::of(member) {
                _ if member.status == Status::Left => continue,
                Some(tags) if has_failed || rosters.asked.contains(&tags.log) => {
                    rosters.responding.contains(&tags.log)
                }
                None if is_client(member) => key.is_some(),
                Some(_) | None => continue,
            };

            if !reports {
                outcome.attendance.absent.insert(member.id);
            } else if is_client(member) {
                outcome.attendance.reporting.push(member.id);
            }

            if has_failed {
                let name = NodeName::from(member.name.as_str());
                if reports {
                    outcome.add_without_gossip(name, key.and_then(|key| rosters.nodes[&key]));
                } else if is_passing(&name, view) == Ok(false) {
                    outcome.attendance.written_off.insert(member.id);
                }
            }
        }

        if of_members.len() < rosters.nodes.len() {
            outcome.add_unknown(rosters, &of_members, view);
        }

        self.time_lack_of_gossip(members, &mut outcome.reports, now.instant);
        self.time_absences(members, &outcome.attendance, view, now);
        self.update_silent(members, rosters, now.instant);
        outcome.reports.silent.clone_from(&self.silent);
        outcome.reports.has_agents = rosters.has_agents;

        let silent_at = self.absences.values().map(|absence| absence.silent_at);
        let deadlines = silent_at.chain(self.lacks.values().map(LackOfGossip::deadline));
        outcome.due = deadlines.filter(|deadline| *deadline > now.instant).min();
        outcome
    }

    fn time_lack_of_gossip(&mut self, members: &[Member], reports: &mut Reports, now: Instant) {
        if !self.lacks.is_empty() {
            for member in members.iter().filter(|member| member.status != Status::Failed) {
                let name = Folded::new(&member.name);
                if !reports.without_gossip.contains_key(&name) {
                    self.lacks.remove(&name);
                }
            }
        }

        for lack in self.lacks.values_mut() {
            lack.missed_at.get_or_insert(now);
        }
        self.lacks.retain(|_, lack| now < lack.deadline());

        for (name, node) in &mut reports.without_gossip {
            let lack = self.lacks.entry(name.clone()).or_insert_with(|| LackOfGossip {
                name: node.name.clone(),
                lasting_at: now + LASTING,
                missed_at: None,
            });
            lack.missed_at = None;
            node.is_lasting = now >= lack.lasting_at;
        }

        let lasting =
            self.lacks.values().filter(|lack| lack.missed_at.unwrap_or(now) >= lack.lasting_at);
        reports.closed_ports = lasting.map(|lack| lack.name.clone()).collect();
    }

    fn time_absences(
        &mut self,
        members: &[Member],
        attendance: &Attendance,
        view: &View,
        now: Moment,
    ) {
        let before = std::mem::take(&mut self.absences);
        let delay = SILENT_AFTER + MEMBER_DELAY * u32::try_from(members.len()).unwrap_or(u32::MAX);

        let absent = members.iter().filter(|member| attendance.absent.contains(&member.id));
        for member in absent.filter(|member| member.status == Status::Alive && is_client(member)) {
            let absence = match (before.get(&member.name), recorded(view, member)) {
                (Some(known), _) => *known,
                // An earlier leader has already recorded the agent as silent, so the recorded time is kept.
                (None, Some(since)) => Absence { since, silent_at: now.instant },
                (None, None) => Absence { since: now.time_of_day, silent_at: now.instant + delay },
            };
            self.absences.insert(member.name.clone(), absence);
        }
    }

    fn update_silent(&mut self, members: &[Member], rosters: &Rosters, now: Instant) {
        // Without client agents, the result must not wake `member_sync`. That would undo a change that a user has made
        // to a server's node through the catalog API, which Consul keeps until its next periodic sync.
        if rosters.is_complete && members.iter().any(is_client) {
            let silent = self.absences.iter().filter(|(_, absence)| now >= absence.silent_at);
            self.silent = Some(silent.map(|(name, it)| (name.clone(), it.since)).collect());
        } else if let Some(silent) = &mut self.silent {
            silent.retain(|name, _| self.absences.contains_key(name));
        }
    }
}

/// Since when a member has been silent, according to its liveness check in the catalog.
fn recorded(view: &View, member: &Member) -> Option<Timestamp> {
    let node = NodeKey::new(Tenant::DEFAULT, &member.name.as_str().into());
    let liveness = view.check(&node.check(&CheckId::from(LIVENESS))).ok()??;

    liveness.silent_since()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(name: &str, host: u8, status: Status) -> Member {
        let tags = [("role".to_owned(), "node".to_owned())].into();
        let address = ([10, 0, 0, host], 8301).into();
        Member { name: name.to_owned(), id: host.into(), address, tags, status }
    }

    #[test]
    fn a_closed_port_stays_known_through_a_short_gap_in_the_reports() {
        let began = Instant::now();
        let mut roll_call = RollCall::default();

        for (second, status, reports, is_closed) in [
            (0, Status::Failed, true, false),
            (10, Status::Failed, true, true),
            (11, Status::Failed, false, true),
            (12, Status::Failed, true, true),
            (13, Status::Alive, true, false),
            // A node that was only dying has no closed port.
            (20, Status::Failed, true, false),
            (29, Status::Failed, false, false),
            (31, Status::Failed, false, false),
            (32, Status::Failed, true, true),
            (40, Status::Failed, false, true),
            (45, Status::Failed, false, false),
        ] {
            let nodes = HashMap::from_iter(reports.then_some((node_key(1), None)));
            let rosters = Rosters { nodes, ..Rosters::default() };
            let instant = began + Duration::from_secs(second);
            let now = Moment { instant, time_of_day: Timestamp(second) };

            let outcome = roll_call.take(&[agent("a", 1, status)], &rosters, &View::default(), now);

            assert_eq!(outcome.reports.closed_ports.len(), usize::from(is_closed), "at {second} s");
        }
    }

    #[test]
    fn a_disagreement_of_the_witnesses_counts_once_it_has_lasted() {
        let members = [
            agent("first", 1, Status::Alive),
            agent("second", 2, Status::Alive),
            agent("dead", 3, Status::Failed),
            agent("no-rpc", 4, Status::Alive),
            agent("no-gossip", 5, Status::Failed),
            agent("left", 6, Status::Left),
        ];
        let keys = [1, 2, 5].map(node_key);

        let began = Instant::now();
        let mut roll_call = RollCall::default();
        let mut take = |seconds: u64, is_complete: bool| {
            let nodes = keys.map(|key| (key, None)).into();
            let rosters = Rosters { nodes, is_complete, ..Rosters::default() };
            let instant = began + Duration::from_secs(seconds);
            let now = Moment { instant, time_of_day: Timestamp(seconds) };
            roll_call.take(&members, &rosters, &View::default(), now)
        };

        let first = take(0, true);
        let expected =
            Attendance { reporting: vec![1, 2, 5], absent: [3, 4].into(), written_off: [3].into() };
        assert_eq!(first.attendance, expected);
        assert_eq!(first.due, Some(began + LASTING));
        assert_eq!(first.reports.silent, Some(BTreeMap::new()));
        assert!(!first.reports.without_gossip[&Folded::new("no-gossip")].is_lasting);

        assert_eq!(take(13, false).reports.silent, Some(BTreeMap::new()), "a roster is missing");

        let last = take(14, true);
        assert_eq!(last.reports.silent, Some([("no-rpc".to_owned(), Timestamp(0))].into()));
        assert!(last.reports.without_gossip[&Folded::new("no-gossip")].is_lasting);
        assert_eq!(last.due, None);
    }
}
