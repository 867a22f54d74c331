//! What a server reports about its agents: those that it refuses, and those that a stricter rule would affect.
//!
//! The latter follow from the rows that an agent maintains, so they are also found while it writes nothing.

use super::feeds::{Feeds, Subscriber};
use super::sender::{Sender, rules};
use super::writes::node_of;
use crate::machine::Published;
use crate::tokens_in_use;
use catalog::{Exposure, Interest, Token, View, Visibility};
use model::{Folded, Owner, Tenant};
use rutter_core::{Condition, ConditionKind};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::Ordering::Acquire;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use tracing::warn;

/// The most refusals that are remembered, and the most characters of a name or a cause in one.
const MAX_REFUSALS: usize = 4096;
const MAX_TEXT: usize = 512;

/// What was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Following,
    Certificate,
    Write,
    Snapshot,
}

impl Topic {
    /// For how long a refusal is reported: until the agent must have tried again.
    fn lasts(self) -> Duration {
        Duration::from_secs(match self {
            Topic::Following => 10,
            Topic::Certificate | Topic::Write => 70,
            Topic::Snapshot => 25 * 3600,
        })
    }
}

/// The cause of each refusal with its time, by the agent's address and name.
type Refusals = BTreeMap<(IpAddr, Topic, String), (String, Instant)>;

/// The findings of one server.
pub(crate) struct Findings {
    published: Arc<Published>,
    feeds: Arc<Feeds>,
    refusals: Mutex<Refusals>,
}

impl Findings {
    pub fn new(published: Arc<Published>, feeds: Arc<Feeds>) -> Findings {
        Findings { published, feeds, refusals: Mutex::default() }
    }

    /// Whether the cluster has ACLs.
    pub fn has_acls(&self) -> bool {
        self.published.view.load().acl_settings().is_some()
    }

    /// The keys of the agents that follow this server now.
    pub fn followers(&self) -> Vec<u64> {
        self.feeds.followers()
    }

    /// The findings about the tokens that this server uses itself, under its name.
    pub fn of_own_tokens(&self, node: &str) -> Vec<Condition> {
        // Until it has caught up, a server may lack the newest tokens.
        if self.published.is_recovering.load(Acquire) {
            return Vec::new();
        }

        let view = self.published.view.load_full();
        let now = self.published.clock.time_of_day();
        let tokens = self.published.tokens_in_use.lock().unwrap_or_else(PoisonError::into_inner);

        tokens.iter().filter_map(|used| tokens_in_use::condition(&view, node, used, now)).collect()
    }

    /// Notes that a request was refused for this cause.
    pub(super) fn refused(&self, sender: &Sender, topic: Topic, cause: &str) {
        let [node, cause] =
            [sender.name.as_str(), cause].map(|it| it.chars().take(MAX_TEXT).collect::<String>());
        let mut refusals = self.refusals();
        let peer = sender.peer.address;
        if refusals.len() < MAX_REFUSALS
            && refusals
                .insert((peer, topic, node.clone()), (cause.clone(), Instant::now()))
                .is_none()
        {
            warn!(node, %peer, ?topic, error = cause, "request of an agent refused");
        }
    }

    /// Notes that such a request has succeeded. An agent had no name before its upgrade.
    pub(super) fn allowed(&self, sender: &Sender, topic: Topic) {
        let mut refusals = self.refusals();
        for name in [sender.name.clone(), String::new()] {
            refusals.remove(&(sender.peer.address, topic, name));
        }
    }

    /// All findings now.
    pub fn conditions(&self, listed: &[gossip::Member], cluster: Option<u128>) -> Vec<Condition> {
        let view = self.published.view.load_full();
        let clients = listed
            .iter()
            .filter(|it| crate::tags::is_client(it) && it.status == gossip::Status::Alive);
        let mut at_address = BTreeMap::<IpAddr, Vec<&str>>::new();
        clients.for_each(|it| at_address.entry(it.address.ip()).or_default().push(&it.name));
        let name = |stated: &str, address: IpAddr| match (
            stated,
            at_address.get(&address).map(Vec::as_slice),
        ) {
            ("", Some([only])) => (*only).to_owned(),
            ("", _) => format!("the node at {address}"),
            _ => stated.to_owned(),
        };
        let mut conditions = Vec::new();
        for ((address, topic, node), (cause, _)) in self.refusals().iter() {
            let node = name(node, *address);
            let what = ["is not served", "gets no certificate", "cannot write", "gets no snapshot"]
                [*topic as usize];
            conditions
                .push(ConditionKind::AgentRefused.about(&node, format!("{node} {what}: {cause}")));
        }
        if view.acl_settings().is_none() {
            return conditions;
        }
        if rules(&view, cluster).are_trusted {
            let text =
                "the servers trust client agents, so an intruder on one can change everything";
            conditions.push(ConditionKind::AgentTrusted.about("", text.to_owned()));
        }
        let mut subscribers: Vec<_> = self.feeds.subscribers().values().cloned().collect();
        subscribers.sort_by_key(|it| it.noted);
        // Of an agent that has just restarted, the later process counts.
        let subscribers: BTreeMap<_, _> = subscribers
            .iter()
            .map(|it| ((name(&it.sender.name, it.sender.peer.address), it.sender.is_relayed), it))
            .collect();

        let now = self.published.clock.time_of_day();
        for ((node, _), follower) in subscribers {
            // The servers of another datacenter report on its nodes.
            if !follower.sender.is_relayed && !follower.sender.is_server {
                let ending = |used| tokens_in_use::condition(&view, &node, used, now);
                conditions.extend(follower.tokens.iter().filter_map(ending));
            }

            conditions.extend(
                follower
                    .needs(&view)
                    .into_iter()
                    .map(|(kind, what)| kind.about(&node, format!("{node} {what}"))),
            );
        }
        conditions
    }

    fn refusals(&self) -> MutexGuard<'_, Refusals> {
        let mut refusals = self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        refusals.retain(|(_, topic, _), (_, at)| at.elapsed() < topic.lasts());
        refusals
    }
}

impl Subscriber {
    /// What it does beyond the rights of its tokens.
    fn needs(&self, view: &View) -> Vec<(ConditionKind, String)> {
        let sender = &self.sender;
        let rules = self.sender.rules(view);
        if sender.is_older {
            return Vec::from_iter(rules.are_trusted.then(|| {
                (ConditionKind::AgentTrusted, "runs a version that sends no tokens".to_owned())
            }));
        }
        let Some(node) = sender.node(view).filter(|_| !sender.is_server) else { return Vec::new() };
        let mut visibility = Visibility::new(view, Exposure::OwnNode, Some(node.clone()));
        self.tokens.iter().for_each(|it| visibility.add_token(view, &it.token));
        let has_token = sender.own.as_ref().is_some_and(|token| !token.is_anonymous());
        let beyond = if rules.are_trusted {
            ConditionKind::AgentTrusted
        } else {
            ConditionKind::AgentRefused
        };
        let on_own_node = match has_token {
            true => beyond,
            false if rules.need_tokens => ConditionKind::AgentRefused,
            false => ConditionKind::AgentWithoutToken,
        };
        let mut needs = BTreeMap::new();
        // A token that no longer exists has a finding of its own, with the better remedy.
        let has_lost_token = sender.own.as_ref().is_some_and(|it| view.authorizer(it).is_unknown());
        let may_write = |token: &Token| view.authorizer(token).node_write(node.as_str());
        if !has_lost_token && !sender.tokens.iter().any(may_write) {
            needs.insert(on_own_node, "has no token that may write its node".to_owned());
        }
        for owner in self.owners(view, &node) {
            let rows =
                view.rows_of(Tenant::DEFAULT, &owner).unwrap_or_default().instances.into_iter();
            for row in rows.filter(|row| {
                visibility.rights().iter().all(|it| it.require_for_instance(row).is_err())
            }) {
                let kind = if node_of(&owner).is_some() && row.node.fold() == node {
                    on_own_node
                } else {
                    beyond
                };

                // An instance that the agent has registered validly stays without a token, and so needs none.
                if kind == ConditionKind::AgentRefused && owner.as_agent().is_some() {
                    continue;
                }

                needs.entry(kind).or_insert_with(|| {
                    format!("has no token that may write all services of {owner}")
                });
            }
        }
        let mut nodes =
            self.interests.iter().filter(|it| rules.are_trusted && matches!(it, Interest::Node(_)));
        if nodes.any(|interest| visibility.hides(view, interest)) {
            needs.entry(beyond).or_insert(
                "has no token that may read all nodes that it follows, as for an alias check"
                    .to_owned(),
            );
        }
        needs.into_iter().collect()
    }

    /// The agent itself, and the sources that it runs.
    fn owners(&self, view: &View, node: &Folded) -> Vec<Owner> {
        let is_its = |owner: &&Owner| {
            let holder = || Some(view.lease(Tenant::DEFAULT, owner)?.holder.as_ref()?.fold());
            node_of(owner).or_else(holder).as_ref() == Some(node)
        };
        view.sources(Tenant::DEFAULT).filter(is_its).cloned().chain([Owner::agent(node)]).collect()
    }
}
