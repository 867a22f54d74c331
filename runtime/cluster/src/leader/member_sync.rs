//! What the catalog should say about the members of the datacenter.
//!
//! | a member | its rows |
//! |---|---|
//! | is alive | its node, a passing liveness check and, for a server, an instance of service `consul` |
//! | is alive, and has another ID than its node | the same, after everything that the former machine registered is removed |
//! | is a client agent that is alive again | critical until the agent has corrected its rows |
//! | is a client agent that no server hears from | passing, with a note that says since when (`silence`) |
//! | has failed | the liveness check is critical, and so are all services on the node |
//! | has left | removed, with everything that its agent registered; a server is critical first, until its guests have moved |
//! | was forgotten by gossip, `reconnect_timeout` after it failed | removed |
//! | was never known to this leader | critical after [`UNKNOWN_FOR`], and removed after `reconnect_timeout` |
//!
//! Members of other clusters have no rows.
//!
//! In a large datacenter, a change makes the leader compare only the servers and the changed
//! members with the catalog. All members are compared periodically, after a failed write, and when
//! a member is forgotten.
//!
//! Source: Consul, "Leader reconciliation": `handleAliveMember`, `handleFailedMember`, `handleLeftMember`.

use super::members::{
    PERIOD, SERVERS, ServerRow, agent_rows, has_predecessor, is_member, is_server, liveness,
};
use super::silence::Silent;
use crate::autopilot::Settings;
use crate::members::Members;
use crate::tags::{ServerTags, is_client, vouched};
use catalog::assessment::NodeDependence;
use catalog::why::LIVENESS;
use catalog::{Command, IfCached, NodeKey, ServiceKey, View};
use consensus::Consensus;
use gossip::{Member, Status};
use model::{Check, CheckId, Folded, Node, NodeName, Owner, Row, ServiceName, Tenant, Text};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use tracing::warn;

/// How long a registered node may be unknown to gossip before it counts as failed. After a restart
/// of all servers, the members need time to join again.
const UNKNOWN_FOR: Duration = Duration::from_secs(30);

/// How long the node of a server that has left waits for its guests to move, and how often it is looked at meanwhile.
const TAKEOVER_LIMIT: Duration = Duration::from_secs(10);
const TAKEOVER_PERIOD: Duration = Duration::from_millis(250);

/// Up to this many members, all are compared after each change. That also repairs rows that were deregistered.
const FEW: usize = 256;

/// The members whose rows the leader maintains.
pub(crate) struct MemberSync {
    /// This server.
    pub own: ServerRow,
    /// Its node with the metadata of the last reload.
    pub own_node: watch::Sender<Node>,
    /// What it needs to set up access control.
    pub acl: super::acl::AclSetup,
    /// All members, with this server; empty if it is alone.
    pub members: watch::Receiver<Arc<Vec<Member>>>,
    /// The agents that no server hears from; `None` while that is not known.
    pub silent: watch::Receiver<Option<Silent>>,
    /// The log, with its servers; `None` if this server is always alone.
    pub log: Option<Consensus>,
    /// How the log's servers are managed; `None` if this server is always alone.
    pub autopilot: Option<Arc<Settings>>,
    /// After this time, a node that is no member is removed. Gossip forgets failed members after the same time.
    pub forgotten_after: Duration,
    /// Held during a change of the log's servers: by the duty, or by the request of an operator.
    pub changing: Arc<Mutex<()>>,
}

/// What is to be written; empty if the catalog is up to date.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Expected {
    /// The servers that are alive, this one first.
    pub alive: Vec<ServerRow>,
    /// The client agents that are alive and whose rows are missing or outdated.
    pub agents: Vec<Agent>,
    /// The nodes that do not respond and are not critical yet.
    pub failed: Vec<NodeName>,
    /// The nodes to remove.
    pub gone: Vec<NodeName>,
}

/// A client agent to register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Agent {
    pub node: Node,
    /// The name under which the catalog has its ID, if that is another one.
    pub former: Option<NodeName>,
    /// Its liveness check; `None` if that stays as it is.
    pub liveness: Option<Check>,
}

/// What a leader remembers between two comparisons of the catalog with the members.
#[derive(Debug, Default)]
pub(crate) struct SyncState {
    /// Since when nodes of the catalog are missing among the members.
    missing_since: BTreeMap<Folded, Instant>,
    /// Nodes that were members during this leader's term. Gossip has forgotten those that are missing now.
    seen: BTreeSet<Folded>,
    /// Since when the nodes of servers that have left wait for their guests to move.
    vacating_since: BTreeMap<Folded, Instant>,
    /// The digests of the members at the last comparison, in the order of gossip's list.
    compared: Vec<Digest>,
    /// Until then, only changed members are compared.
    valid_until: Option<Instant>,
}

/// The hashes of a member's name, and of the rest that its rows depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Digest {
    name: u64,
    state: u64,
}

impl Digest {
    fn of(member: &Member) -> Digest {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let tags = (member.tags.get("id"), is_client(member), vouched(member));
        let state = hasher.hash_one((tags, member.address, member.status as u8));
        Digest { name: hasher.hash_one(&member.name), state }
    }
}

impl SyncState {
    /// When to compare the catalog with all members again, if nothing changes.
    pub fn due(&self) -> Instant {
        self.valid_until.unwrap_or_else(Instant::now)
    }

    /// Makes the next comparison one of all members.
    pub fn invalidate(&mut self) {
        self.valid_until = None;
    }

    /// Fails the servers that still list guests, instead of removing them. The failure starts the takeover, whereas a
    /// removal would take the guests out of all answers until they have moved.
    fn wait_for_guests(
        &mut self,
        expected: &mut Expected,
        view: &View,
        now: Instant,
    ) -> IfCached<()> {
        let before = std::mem::take(&mut self.vacating_since);

        for name in std::mem::take(&mut expected.gone) {
            let since = before.get(&name.fold()).copied().unwrap_or(now);
            if now >= since + TAKEOVER_LIMIT || !has_movable_guests(&name, view)? {
                expected.gone.push(name);
                continue;
            }

            self.vacating_since.insert(name.fold(), since);
            self.valid_until = Some(now + TAKEOVER_PERIOD);
            if is_passing(&name, view)? {
                expected.failed.push(name);
            }
        }

        Ok(())
    }

    /// The members that are servers, new, or changed since the last call; `None` if all have to be compared.
    fn changed<'m>(&mut self, members: &'m [Member], now: Instant) -> Option<Vec<&'m Member>> {
        let before =
            std::mem::replace(&mut self.compared, members.iter().map(Digest::of).collect());
        let mut before = before.into_iter().peekable();

        let mut changed = Vec::new();
        for (member, digest) in members.iter().zip(&self.compared) {
            let previous = before.next_if(|previous| previous.name == digest.name);
            if previous != Some(*digest) || !is_client(member) {
                changed.push(member);
            }
        }

        // Both lists have the same order, so a digest is left over only if a member is gone.
        let is_member_gone = before.next().is_some();
        let is_valid = self.valid_until.is_some_and(|end| now < end);

        (is_valid && !is_member_gone).then_some(changed)
    }
}

impl MemberSync {
    /// This server as it is configured now.
    pub fn own_row(&self) -> ServerRow {
        ServerRow { node: self.own_node.borrow().clone(), ..self.own.clone() }
    }

    /// Follows the members of a running server.
    pub fn new(
        own: ServerRow,
        acl: super::acl::AclSetup,
        members: &Members,
        forgotten_after: Duration,
    ) -> MemberSync {
        MemberSync {
            own_node: watch::Sender::new(own.node.clone()),
            own,
            acl,
            members: members.watch(),
            silent: members.silent.subscribe(),
            log: Some(members.consensus.clone()),
            autopilot: Some(Arc::clone(&members.autopilot)),
            forgotten_after,
            changing: Arc::clone(&members.changing),
        }
    }

    /// A server that is always alone.
    #[cfg(test)]
    pub fn alone(own: ServerRow) -> MemberSync {
        let members = watch::channel(Arc::default()).1;
        let forgotten_after = gossip::Timing::default().remember;
        MemberSync {
            own_node: watch::Sender::new(own.node.clone()),
            own,
            acl: Default::default(),
            members,
            silent: watch::channel(None).1,
            log: None,
            autopilot: None,
            forgotten_after,
            changing: Arc::default(),
        }
    }

    /// The members now.
    pub fn now(&self) -> Arc<Vec<Member>> {
        Arc::clone(&self.members.borrow())
    }

    /// Compares the catalog with the members.
    pub fn expected(&self, view: &View, state: &mut SyncState, now: Instant) -> IfCached<Expected> {
        let members = self.now();
        let cluster = self.log.as_ref().and_then(|log| log.status().cluster_id);
        let silent = self.silent.borrow().clone();
        let knowledge = Knowledge { members: &members, silent: silent.as_ref() };

        // `changed` also records the members, so it must be called even while they are few.
        if let Some(changed) = state.changed(&members, now)
            && members.len() > FEW
        {
            state.seen.extend(changed.iter().map(|member| Folded::new(&member.name)));
            let mut expected = compare(&self.own_row(), changed, knowledge, cluster, view)?;
            state.wait_for_guests(&mut expected, view, now)?;
            return Ok(expected);
        }

        let mut expected = compare(&self.own_row(), members.iter(), knowledge, cluster, view)?;
        let own = self.own.node.name.fold();
        let known = members.iter().map(|member| Folded::new(&member.name)).chain([own]);
        add_unknown(&mut expected, &known.collect(), view, state, now, self.forgotten_after)?;

        let period = if state.missing_since.is_empty() { PERIOD } else { UNKNOWN_FOR };
        state.valid_until = Some(now + period);
        state.wait_for_guests(&mut expected, view, now)?;
        Ok(expected)
    }

    /// Whether `node` is the row of the living `server` under a former name: it has the server's
    /// ID, and no living member uses its name.
    pub fn is_former_name(&self, server: &ServerRow, node: &Row<Node>) -> bool {
        let name = node.name.fold();
        if name == server.node.name.fold() {
            return false;
        }

        let members = self.members.borrow();
        let member = || members.iter().find(|member| Folded::new(&member.name) == name);
        match node.id {
            Some(id) => {
                Some(id) == server.node.id && member().is_none_or(|one| one.status != Status::Alive)
            }
            // The removal of a former name was interrupted.
            None => member().is_none(),
        }
    }
}

/// What the leader knows about all members.
#[derive(Clone, Copy)]
struct Knowledge<'k> {
    members: &'k [Member],
    silent: Option<&'k Silent>,
}

/// Compares the catalog with those of the chosen members that may be in this cluster.
fn compare<'m>(
    own: &ServerRow,
    chosen: impl IntoIterator<Item = &'m Member>,
    knowledge: Knowledge<'_>,
    cluster: Option<u128>,
    view: &View,
) -> IfCached<Expected> {
    let mut expected = Expected { alive: vec![own.clone()], ..Expected::default() };
    let own = own.node.name.fold();

    for member in chosen.into_iter().filter(|member| Folded::new(&member.name) != own) {
        let tags = ServerTags::of(member);
        let is_foreign = match &tags {
            Some(tags) => tags.cluster.is_some() && tags.cluster != cluster,
            None => !is_client(member),
        };
        if is_foreign {
            continue;
        }

        let name = NodeName::from(member.name.as_str());
        match (member.status, tags) {
            (Status::Alive | Status::Leaving, Some(tags)) => {
                let node = node_of(member, view)?;
                let version = tags.version.as_str().into();
                expected.alive.push(ServerRow { node, port: tags.port, version });
            }
            (Status::Alive, None) => expected.agents.extend(agent(member, knowledge, view)?),
            (Status::Failed, _) if is_passing(&name, view)? => expected.failed.push(name),
            (Status::Left, _) if is_member(view, &name) || is_server(&name, view)? => {
                expected.gone.push(name);
            }
            _ => {}
        }
    }

    Ok(expected)
}

/// What is to be written for a client agent that is alive, if anything.
fn agent(member: &Member, knowledge: Knowledge<'_>, view: &View) -> IfCached<Option<Agent>> {
    let node = node_of(member, view)?;
    let liveness = liveness_of(member, &node, knowledge.silent, view)?;
    if agent_rows(&node, liveness.as_ref(), view)?.is_empty() {
        return Ok(None);
    }

    // If the catalog has the agent's ID under another name, the agent was renamed or is a clone.
    let holder = node.id.map(|id| view.node_by_id(Tenant::DEFAULT, id)).transpose()?.flatten();
    let Some(holder) = holder.filter(|key| key.node != node.name.fold()) else {
        return Ok(Some(Agent { node, former: None, liveness }));
    };

    let is_holder =
        |one: &Member| one.status == Status::Alive && Folded::new(&one.name) == holder.node;
    if knowledge.members.iter().any(is_holder) {
        let advice = rutter_core::FindingKind::Clone.advice();
        warn!(node = member.name, other = %holder.node, advice, "member not registered: two have the same ID");
        return Ok(None);
    }

    let former = view.node(holder)?.value.map(|row| row.name.clone());
    Ok(Some(Agent { node, former, liveness }))
}

/// The liveness check of a client agent that is alive; `None` if the one in the catalog must stay.
fn liveness_of(
    member: &Member,
    node: &Node,
    silent: Option<&Silent>,
    view: &View,
) -> IfCached<Option<Check>> {
    let passing = liveness(&node.name, model::Status::Passing);
    let key = NodeKey::new(Tenant::DEFAULT, &node.name).check(&passing.id);
    let old = view.check(&key)?.filter(|row| row.owner == Owner::leader());
    let Some(old) = old else { return Ok(Some(passing)) };
    if has_predecessor(node, view)? {
        return Ok(Some(passing));
    }

    // Instances may have ended while the node was away, so the check stays critical until the agent
    // confirms by gossip that it has corrected its rows after this failure. An older agent cannot
    // confirm that, and passes at once.
    let has_failed = old.status == model::Status::Critical;
    if has_failed && vouched(member).is_some_and(|index| index != old.modified) {
        return Ok(None);
    }

    let silent_since = match silent {
        Some(silent) => silent.get(&member.name).copied(),
        None => catalog::silence::since(old),
    };
    Ok(Some(match silent_since {
        Some(since) => catalog::silence::mark(passing, since),
        None => passing,
    }))
}

/// Adds the nodes that are registered as members but that gossip does not know: first as failed, later as gone.
fn add_unknown(
    expected: &mut Expected,
    known: &BTreeSet<Folded>,
    view: &View,
    state: &mut SyncState,
    now: Instant,
    forgotten_after: Duration,
) -> IfCached<()> {
    let servers = ServiceKey::new(Tenant::DEFAULT, &ServiceName::from(SERVERS));
    let servers = view.service(&servers)?.into_iter();
    let servers = servers.filter(|offer| offer.instance.owner == Owner::leader());
    let others = view.nodes(Tenant::DEFAULT)?.value.into_iter();
    let others = others.filter(|row| !row.owner.is_source() && is_member(view, &row.name));
    let registered: BTreeMap<Folded, NodeName> = servers
        .map(|offer| offer.node)
        .chain(others)
        .map(|row| (row.name.fold(), row.name.clone()))
        .filter(|(name, _)| !known.contains(name))
        .collect();

    state.missing_since.retain(|name, _| registered.contains_key(name));
    for name in registered.into_values() {
        let since = *state.missing_since.entry(name.fold()).or_insert(now);
        let missing = now.saturating_duration_since(since);
        if missing >= forgotten_after || state.seen.contains(&name.fold()) {
            expected.gone.push(name);
        } else if missing >= UNKNOWN_FOR && is_passing(&name, view)? {
            expected.failed.push(name);
        }
    }

    state.seen.extend(known.iter().cloned());
    state.seen.retain(|name| known.contains(name) || state.missing_since.contains_key(name));
    Ok(())
}

/// The node row for another member. The existing row is kept if its ID and address still match,
/// because the member itself writes the fields that gossip does not carry.
fn node_of(member: &Member, view: &View) -> IfCached<Node> {
    let name = NodeName::from(member.name.as_str());
    let id = member.tags.get("id").and_then(|id| id.parse().ok());
    let address = member.address.ip().to_string();

    let known = view.node(&NodeKey::new(Tenant::DEFAULT, &name))?.value;
    let is_same = |row: &&Arc<Row<Node>>| row.id == id && row.address == address.as_str();
    Ok(match known.filter(is_same) {
        Some(row) => row.claim.clone(),
        None => Node { name, id, address: Text::from(address.as_str()), ..Node::default() },
    })
}

/// Whether a node lists agentless instances that another server can take over.
fn has_movable_guests(name: &NodeName, view: &View) -> IfCached<bool> {
    let instances = view.instances_on(&NodeKey::new(Tenant::DEFAULT, name))?;

    Ok(instances
        .iter()
        .any(|row| view.node_dependence(Tenant::DEFAULT, row) == NodeDependence::Independent))
}

/// Whether a node has a liveness check that is not critical.
fn is_passing(name: &NodeName, view: &View) -> IfCached<bool> {
    let key = NodeKey::new(Tenant::DEFAULT, name).check(&CheckId::from(LIVENESS));
    Ok(view.check(&key)?.is_some_and(|row| row.status != model::Status::Critical))
}

/// The command that makes all services of a node critical.
pub(super) fn fail(name: &NodeName) -> Command {
    Command::PutCheck(Box::new(liveness(name, model::Status::Critical)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::Acl;
    use doubles::FakeCatalog;
    use gossip::Tags;
    use rutter_core::CatalogReader;

    const CLUSTER: u128 = 7;
    const HOUR: Duration = Duration::from_secs(3600);
    const FORGOTTEN_AFTER: Duration = Duration::from_secs(8 * 3600);

    fn member(name: &str, status: Status, cluster: u128) -> Member {
        let tags = ServerTags { cluster: Some(cluster), ..ServerTags::default() };
        let mut published =
            Tags::from([("role".into(), "consul".into()), ("port".into(), "8300".into())]);
        tags.add_to(&mut published);
        let address = "10.0.0.2:8301".parse().expect("an address");
        Member { name: name.into(), id: 2, address, tags: published, status }
    }

    fn server(name: &str) -> ServerRow {
        let node = Node { name: name.into(), address: "10.0.0.2".into(), ..Node::default() };
        ServerRow { node, port: 8300, version: Text::default() }
    }

    /// A catalog with these servers, written as the leader does.
    fn catalog(names: &[&str]) -> Arc<FakeCatalog> {
        let catalog = FakeCatalog::new(Acl::Off);
        for name in names {
            let commands = server(name).registration(&catalog.view());
            catalog.write_as(Owner::leader(), commands);
        }
        catalog
    }

    /// What follows from a member `b` with this status while `a` leads.
    #[track_caller]
    fn check(names: &[&str], status: Status, cluster: u128, expected: &str) {
        let catalog = catalog(names);
        let members = [member("b", status, cluster)];
        let found = compare(
            &server("a"),
            &members,
            Knowledge { members: &members, silent: None },
            Some(CLUSTER),
            &catalog.view(),
        )
        .expect("held");
        let alive = found.alive.iter().skip(1).map(|row| format!("alive {}", row.node.name));
        let failed = found.failed.iter().map(|name| format!("failed {name}"));
        let gone = found.gone.iter().map(|name| format!("gone {name}"));
        let shown: Vec<String> = alive.chain(failed).chain(gone).collect();
        assert_eq!(shown.join(", "), expected, "{names:?} {status:?} {cluster}");
    }

    #[test]
    fn rows_follow_the_status_of_their_member() {
        check(&[], Status::Alive, CLUSTER, "alive b");
        check(&["a", "b"], Status::Alive, CLUSTER, "alive b");
        check(&["a", "b"], Status::Failed, CLUSTER, "failed b");
        check(&["a", "b"], Status::Left, CLUSTER, "gone b");
        check(&["a"], Status::Failed, CLUSTER, "");
        check(&["a"], Status::Left, CLUSTER, "");
        check(&["a"], Status::Alive, 8, "");
    }

    /// What follows from client agents with these names, IDs and statuses, if the catalog has `c` with the ID 1.
    #[track_caller]
    fn check_agents(agents: &[(&str, u128, Status)], expected: &str) {
        let id = |number| model::NodeId::from_u128(number);
        let catalog = catalog(&["a"]);
        let node = Node { id: Some(id(1)), ..server("c").node };
        let passing = liveness(&node.name, model::Status::Passing);
        catalog.write_as(
            Owner::leader(),
            agent_rows(&node, Some(&passing), &catalog.view()).expect("held"),
        );
        let client = |&(name, number, status): &(&str, u128, Status)| {
            let tags = [("role", "node".to_owned()), ("id", id(number).to_string())];
            let tags = tags.map(|(name, value)| (name.to_owned(), value)).into();
            Member { tags, ..member(name, status, CLUSTER) }
        };
        let members: Vec<Member> = agents.iter().map(client).collect();
        let found = compare(
            &server("a"),
            &members,
            Knowledge { members: &members, silent: None },
            Some(CLUSTER),
            &catalog.view(),
        )
        .expect("held");
        let alive = found.agents.iter().map(|one| match &one.former {
            Some(former) => format!("{former} renamed {}", one.node.name),
            None => format!("alive {}", one.node.name),
        });
        let failed = found.failed.iter().map(|name| format!("failed {name}"));
        let gone = found.gone.iter().map(|name| format!("gone {name}"));
        assert_eq!(alive.chain(failed).chain(gone).collect::<Vec<_>>().join(", "), expected);
    }

    #[test]
    fn client_agents_are_registered_renamed_and_replaced() {
        check_agents(&[("c", 1, Status::Alive)], "");
        check_agents(&[("c", 1, Status::Failed), ("d", 2, Status::Alive)], "alive d, failed c");
        check_agents(&[("c", 1, Status::Left)], "gone c");
        check_agents(&[("c", 2, Status::Alive)], "alive c");
        check_agents(&[("c", 1, Status::Failed), ("d", 1, Status::Alive)], "c renamed d, failed c");
        check_agents(&[("c", 1, Status::Alive), ("d", 1, Status::Alive)], "");
    }

    #[test]
    fn a_failed_agent_is_served_again_when_it_has_vouched_for_its_rows() {
        let catalog = catalog(&["a"]);
        let node = Node { id: Some(model::NodeId::from_u128(1)), ..server("c").node };
        catalog.write_as(Owner::leader(), vec![Command::PutNode(node.clone()), fail(&node.name)]);
        let view = catalog.view();
        let failed_at = view.index().0;

        for (tag, id, is_served) in [
            (None, 1, true),
            (Some(0), 1, false),
            (Some(failed_at + 1), 1, false),
            (Some(failed_at), 1, true),
            // A new machine has no rows to correct.
            (Some(0), 2, true),
        ] {
            let tags = tag.map(|index| ("rutter_vouched".to_owned(), index.to_string()));
            let member =
                Member { tags: tags.into_iter().collect(), ..member("c", Status::Alive, CLUSTER) };
            let node = Node { id: Some(model::NodeId::from_u128(id)), ..node.clone() };

            let liveness = liveness_of(&member, &node, None, &view).expect("held");
            assert_eq!(liveness.is_some(), is_served, "{tag:?} {id}");
        }
    }

    #[test]
    fn only_changed_agents_are_compared_until_one_is_gone_or_the_period_ends() {
        let began = Instant::now();
        let mut state = SyncState { valid_until: Some(began + PERIOD), ..SyncState::default() };
        let mut changed = |names: &str, after: Duration| {
            // A capital letter is a failed agent, and `s` a server.
            let listed = |name: char| {
                let status = if name.is_uppercase() { Status::Failed } else { Status::Alive };
                let mut member = member(&name.to_lowercase().to_string(), status, CLUSTER);
                member.tags.extend((name != 's').then(|| ("role".into(), "node".into())));
                member
            };
            let members: Vec<Member> = names.chars().map(listed).collect();
            let changed = state.changed(&members, began + after)?;
            Some(changed.iter().map(|it| it.name.as_str()).collect::<String>())
        };
        let rows =
            [("bds", Some("bds")), ("bds", Some("s")), ("abcDs", Some("acds")), ("acDs", None)];
        for (names, expected) in rows {
            assert_eq!(changed(names, Duration::ZERO).as_deref(), expected, "{names}");
        }
        assert_eq!(changed("acDs", PERIOD), None);
    }

    #[test]
    fn a_failed_member_is_written_once() {
        let catalog = catalog(&["a", "b"]);
        catalog.write_as(Owner::leader(), vec![fail(&"b".into())]);
        let members = [member("b", Status::Failed, CLUSTER)];
        let found = compare(
            &server("a"),
            &members,
            Knowledge { members: &members, silent: None },
            Some(CLUSTER),
            &catalog.view(),
        )
        .expect("held");
        assert!(found.failed.is_empty());
    }

    #[test]
    fn nodes_that_gossip_has_forgotten_are_removed_and_unknown_ones_much_later() {
        let catalog = catalog(&["a", "b", "c"]);
        let began = Instant::now();
        let mut state = SyncState::default();
        let mut compare = |known: &[&str], after: Duration| {
            let known = known.iter().map(|name| Folded::new(name)).collect();
            let mut found = Expected::default();
            let now = began + after;
            add_unknown(&mut found, &known, &catalog.view(), &mut state, now, FORGOTTEN_AFTER)
                .expect("held");
            let names = |list: Vec<NodeName>| {
                list.iter().map(NodeName::to_string).collect::<Vec<_>>().join(" ")
            };
            (names(found.failed), names(found.gone))
        };
        let none = String::new();
        let c = "c".to_owned();
        assert_eq!(compare(&["a", "b"], Duration::ZERO), (none.clone(), none.clone()));
        assert_eq!(compare(&["a", "b"], UNKNOWN_FOR), (c.clone(), none.clone()));
        assert_eq!(compare(&["a"], HOUR), (c.clone(), "b".to_owned()), "b was a member");
        assert_eq!(compare(&["a"], HOUR), (c.clone(), "b".to_owned()), "until it is removed");
        assert_eq!(compare(&["a", "b"], FORGOTTEN_AFTER), (none, c));
    }
}
