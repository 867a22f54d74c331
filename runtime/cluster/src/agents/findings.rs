//! The problems with agents that a server reports to operators, called *findings*: which agents it refuses, and which
//! agents it would refuse under stricter rules.
//!
//! The second kind is derived from the rows that an agent maintains, so it is found even while the agent writes
//! nothing.

use super::feeds::{Feeds, Subscriber};
use super::reported::Reported;
use super::sender::{Sender, agents_need_tokens};
use super::writes::node_of;
use crate::machine::Published;
use crate::port::is_removed;
use crate::protocol::findings::follower_key;
use crate::tokens_in_use;
use algorithms::sync::lock;
use catalog::{Exposure, Token, View, Visibility};
use model::{Folded, Index, Owner, Tenant};
use rutter_core::{Finding, FindingKind};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::Ordering::Acquire;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;
use tracing::warn;

/// The most refusals that are remembered, and the most characters of a name or a cause in one.
const MAX_REFUSALS: usize = 4096;
const MAX_TEXT: usize = 512;

/// For how long a refused write is reported if its agent does not follow this server.
const ABSENT_WRITER_TIME: Duration = Duration::from_secs(10);

/// What was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    Following,
    Certificate,
    Write,
    Snapshot,
}

impl Activity {
    /// What a refusal means for the agent, to follow its name in a sentence.
    fn consequence(self) -> &'static str {
        match self {
            Activity::Following => "is not served",
            Activity::Certificate => "gets no certificate",
            Activity::Write => "cannot write",
            Activity::Snapshot => "gets no snapshot",
        }
    }

    /// For how long a refusal is reported: until the agent must have tried again.
    fn lasts(self) -> Duration {
        Duration::from_secs(match self {
            Activity::Following => 10,
            Activity::Certificate | Activity::Write => 70,
            Activity::Snapshot => 25 * 3600,
        })
    }
}

/// Who was refused what. Refusals are reported in the order of these fields.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RefusalKey {
    address: IpAddr,
    activity: Activity,
    node: String,
}

struct Refusal {
    cause: String,
    at: Instant,
    /// The index of the last restore at that time.
    restored: Index,
}

type Refusals = BTreeMap<RefusalKey, Refusal>;

/// The findings of one server.
pub(crate) struct Findings {
    published: Arc<Published>,
    feeds: Arc<Feeds>,
    refusals: Mutex<Refusals>,
    reported: Mutex<Reported>,
}

impl Findings {
    pub fn new(published: Arc<Published>, feeds: Arc<Feeds>) -> Findings {
        Findings { published, feeds, refusals: Mutex::default(), reported: Mutex::default() }
    }

    /// Whether the cluster has ACLs.
    pub fn has_acls(&self) -> bool {
        self.published.view.load().acl_settings().is_some()
    }

    /// The keys of the agents that follow this server now.
    fn followers(&self) -> Vec<u64> {
        self.feeds.followers()
    }

    /// The findings about the tokens that this server uses itself, under its name.
    pub fn of_own_tokens(&self, node: &str) -> Vec<Finding> {
        // Until it has caught up, a server may lack the newest tokens.
        if self.published.is_recovering.load(Acquire) {
            return Vec::new();
        }

        let view = self.published.view.load_full();
        let now = self.published.clock.time_of_day();
        let tokens = lock(&self.published.tokens_in_use);

        tokens.iter().filter_map(|used| tokens_in_use::finding(&view, node, used, now)).collect()
    }

    /// Replaces the findings that an agent has sent.
    pub(super) fn accept(&self, node: &str, findings: Vec<Finding>) {
        lock(&self.reported).replace(node, findings, Instant::now());
    }

    /// The findings that were sent by the agents that follow this server now. Any other agent has stopped, or reports
    /// to another server.
    pub fn reported(&self) -> Vec<Finding> {
        if lock(&self.reported).is_empty() {
            return Vec::new();
        }

        let followers = BTreeSet::from_iter(self.followers());
        lock(&self.reported).list(|node| followers.contains(&follower_key(node)), Instant::now())
    }

    /// Notes that a request was refused for this cause.
    pub(super) fn refused(&self, sender: &Sender, activity: Activity, cause: &str) {
        let node: String = sender.name.chars().take(MAX_TEXT).collect();
        let cause: String = cause.chars().take(MAX_TEXT).collect();
        let peer = sender.peer.address;

        let key = RefusalKey { address: peer, activity, node: node.clone() };
        let mut refusals = self.refusals();
        if refusals.len() >= MAX_REFUSALS && !refusals.contains_key(&key) {
            return;
        }

        let refusal =
            Refusal { cause: cause.clone(), at: Instant::now(), restored: self.last_restore() };

        // The agent keeps trying, so only the first refusal is logged.
        let earlier = refusals.insert(key, refusal);
        if earlier.is_none() {
            warn!(node, %peer, topic = ?activity, error = cause, "request of an agent refused");
        }
    }

    /// Withdraws the refusal of an activity that is allowed now.
    pub(super) fn allowed(&self, sender: &Sender, activity: Activity) {
        let key = RefusalKey { address: sender.peer.address, activity, node: sender.name.clone() };
        self.refusals().remove(&key);
    }

    /// Marks the failed members that need no attention. A client agent lacks the admissions to tell that itself.
    pub fn of_departures(&self, listed: &[gossip::Member]) -> Vec<Finding> {
        let failed = listed.iter().filter(|member| member.status == gossip::Status::Failed);
        let failed = Vec::from_iter(failed.map(|member| member.name.as_str()));

        let view = self.published.view.load_full();
        let harmless = catalog::departures::harmless(&view, &failed).unwrap_or_default();

        harmless
            .into_iter()
            .map(|node| FindingKind::MemberDeparted.about(node, String::new()))
            .collect()
    }

    /// All findings now.
    pub fn findings(&self) -> Vec<Finding> {
        let view = self.published.view.load_full();

        self.forget_absent_writers();

        let mut findings = Vec::new();
        for (key, refusal) in self.refusals().iter() {
            let node = &key.node;
            let text = format!("{node} {}: {}", key.activity.consequence(), refusal.cause);
            findings.push(FindingKind::AgentRefused.about(node, text));
        }

        if view.acl_settings().is_none() {
            return findings;
        }
        findings.extend(crate::leader::acl::of_policies(&view));
        findings.extend(crate::leader::acl::of_transition(&view));

        let mut subscribers: Vec<_> = self.feeds.subscribers().values().cloned().collect();
        // A removed machine has lost its tokens on purpose.
        subscribers.retain(|it| !is_removed(&view, &it.sender.peer));
        subscribers.sort_by_key(|it| it.noted);
        // An agent that has just restarted is listed twice. Its newer entry overwrites the older entry.
        let mut by_name = BTreeMap::new();
        for subscriber in &subscribers {
            let sender = &subscriber.sender;
            by_name.insert((&sender.name, sender.is_relayed), subscriber);
        }

        let now = self.published.clock.time_of_day();
        for ((node, _), follower) in by_name {
            // The servers of another datacenter report on its nodes.
            if !follower.sender.is_relayed && !follower.sender.is_server {
                let ending = |used| tokens_in_use::finding(&view, node, used, now);
                findings.extend(follower.tokens.iter().filter_map(ending));
            }

            for (kind, what) in follower.missing_permissions(&view) {
                findings.push(kind.about(node, format!("{node} {what}")));
            }
        }
        findings
    }

    /// Drops the refused writes of agents that have stopped or moved. This server would never learn of their new tokens,
    /// and their next server reports them if they are still refused.
    fn forget_absent_writers(&self) {
        if self.refusals().is_empty() {
            return;
        }

        let followers = BTreeSet::from_iter(self.followers());
        self.refusals().retain(|key, refusal| {
            key.activity != Activity::Write
                || refusal.at.elapsed() < ABSENT_WRITER_TIME
                || followers.contains(&follower_key(&key.node))
        });
    }

    fn last_restore(&self) -> Index {
        self.published.view.load().tables().restored
    }

    /// Locks the refusals, and drops the outdated ones.
    fn refusals(&self) -> MutexGuard<'_, Refusals> {
        // A restore brings back both the agent's token and its rows, so the agent may never repeat the refused write.
        let restored = self.last_restore();

        let mut refusals = lock(&self.refusals);
        refusals.retain(|key, refusal| {
            refusal.at.elapsed() < key.activity.lasts() && refusal.restored == restored
        });
        refusals
    }
}

impl Subscriber {
    /// What the agent does beyond the permissions of its tokens: at most one finding of each kind.
    fn missing_permissions(&self, view: &View) -> Vec<(FindingKind, String)> {
        let sender = &self.sender;
        if sender.is_server {
            return Vec::new();
        }
        let Some(node) = sender.node(view) else { return Vec::new() };

        let mut visibility = Visibility::new(view, Exposure::OwnNode, Some(node.clone()));
        for configured in self.tokens.iter() {
            visibility.add_token(view, &configured.token);
        }

        // The kind of a finding says how the module `writes` treats a write that lacks the permission.
        let has_token = sender.own.as_ref().is_some_and(|token| !token.is_anonymous());
        let on_own_node = if has_token || agents_need_tokens(view) {
            FindingKind::AgentRefused
        } else {
            FindingKind::AgentWithoutToken
        };

        let mut needs = BTreeMap::new();
        // A token that no longer exists has a finding of its own, with the better remedy.
        let has_lost_token = sender.own.as_ref().is_some_and(|it| view.authorizer(it).is_unknown());
        let may_write = |token: &Token| view.authorizer(token).node_write(node.as_str());
        if !has_lost_token && !sender.tokens.iter().any(may_write) {
            needs.insert(on_own_node, "has no token that may write its node".to_owned());
        }

        // A registration that its token has once allowed stays in the catalog, and an ended token has a finding of its
        // own. But what an agent has registered without any token is lost when it leaves, so its operator must know.
        let has_ended_token = self.tokens.iter().any(|it| view.authorizer(&it.token).is_unknown());
        let may_lack_registration_tokens =
            on_own_node == FindingKind::AgentWithoutToken && !has_ended_token;

        for owner in self.owners(view, &node) {
            let is_agent = owner.as_agent().is_some();
            if is_agent && !may_lack_registration_tokens {
                continue;
            }

            let rows = view.rows_of(Tenant::DEFAULT, &owner).unwrap_or_default();
            let is_covered = rows.instances.iter().all(|row| {
                visibility.permissions().iter().any(|it| it.require_for_instance(row).is_ok())
            });
            if is_covered {
                continue;
            }

            let mut text = format!("has no token that may write all services of {owner}");
            if is_agent {
                text += ", and cannot register them again without one; give their definitions a `token`, or set \
                         acl.tokens.config_file_service_registration";
            }
            needs.entry(FindingKind::AgentRefused).or_insert(text);
        }

        needs.into_iter().collect()
    }

    /// The agent itself, and the sources that it runs.
    fn owners(&self, view: &View, node: &Folded) -> Vec<Owner> {
        let runs_on_node = |owner: &&Owner| {
            let holder = || Some(view.lease(Tenant::DEFAULT, owner)?.holder.as_ref()?.fold());
            node_of(owner).or_else(holder).as_ref() == Some(node)
        };
        view.sources(Tenant::DEFAULT)
            .filter(runs_on_node)
            .cloned()
            .chain([Owner::agent(node)])
            .collect()
    }
}
