//! What HAProxy does for each host, as it was read from HAProxy, and the findings about it. Pure.

use super::deliveries::{Outage, Received};
use super::desired::DesiredState;
use super::key_store::KeyStore;
use super::leaf::{Leaf, MAX_WARNING_MS};
use super::list::covers;
use super::worker::Entries;
use model::route::{Group, Host, RouteName};
use model::site::{Challenge, Fingerprint};
use model::{NodeName, Timestamp};
use rutter_core::{Finding, HostAtEdge, HttpsState, KeyGrant};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// A certificate is reported in this last part of its lifetime. The servers would have renewed it in the last third.
const WARNING_DIVISOR: u64 = 4;

/// The most findings about rejected certificates.
const MAX_REJECTED: usize = 20;

/// The result of a step of the loader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Effect {
    /// The inputs of the step.
    pub(super) desired: Arc<DesiredState>,
    pub(super) received: Arc<Received>,
    pub(super) obstacle: Option<Obstacle>,
    pub(super) node: NodeName,
    /// The worker that was read; `None` if HAProxy does not respond.
    pub worker: Option<u32>,
    pub(super) delivered: Certificates,
    pub(super) own: Certificates,
    /// Set while the operator's certificates wait for a reload to get other names: the names in which they give way so far.
    pub(super) yielded: Option<BTreeSet<Host>>,
    /// The challenges that every worker answers, by [`Effect::key_of`].
    pub(super) answered: Entries,
    /// Why that worker needs a reload.
    pub reload: Option<&'static str>,
    /// Whether this is a new load balancer that does not have all certificates yet.
    pub is_waiting: bool,
    /// Why a map could not be written.
    pub(super) unsaved: Option<String>,
    pub findings: Vec<Finding>,
}

/// Why the settings allow no keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    NoPorts,
    TrustsServices,
    OtherSink,
}

/// The certificate for each name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Certificates(BTreeMap<Host, Arc<Leaf>>);

impl Obstacle {
    pub fn of(key_store: &KeyStore) -> Option<Obstacle> {
        if !key_store.opens_ports {
            Some(Obstacle::NoPorts)
        } else if !key_store.trusts_no_service {
            Some(Obstacle::TrustsServices)
        } else if key_store.is_exposed() {
            Some(Obstacle::OtherSink)
        } else {
            None
        }
    }

    fn reason(self) -> &'static str {
        match self {
            Obstacle::NoPorts => {
                "does not open ports 80 and 443; set `bind_http_https = true` in its sink, and run `rutter reload` there"
            }
            Obstacle::TrustsServices => {
                "trusts services with HAProxy's syntax, so it gets no private keys; remove `trusted_services` from its \
                 sink, and run `rutter reload` there"
            }
            Obstacle::OtherSink => {
                "has another HAProxy sink that trusts services, whose labels could read private keys; remove \
                 `trusted_services` from every such sink, and run `rutter reload` there"
            }
        }
    }
}

impl Certificates {
    /// Of several certificates for one name, HAProxy presents the first.
    pub fn add(&mut self, names: &[Host], leaf: &Arc<Leaf>) {
        for name in names {
            self.0.entry(name.clone()).or_insert_with(|| Arc::clone(leaf));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn names(&self) -> impl Iterator<Item = &Host> {
        self.0.keys()
    }

    pub fn leaf(&self, fingerprint: Fingerprint) -> Option<Arc<Leaf>> {
        self.0.values().find(|leaf| leaf.fingerprint == fingerprint).cloned()
    }

    fn of(&self, host: &Host) -> Option<&Leaf> {
        self.0.get(host).or_else(|| self.0.get(&host.wildcard()?)).map(Arc::as_ref)
    }
}

impl Effect {
    /// The key of a challenge in HAProxy's map.
    pub(super) fn key_of(challenge: &Challenge) -> String {
        format!("{}{}{}", challenge.host(), Challenge::PATH, challenge.token())
    }

    /// Discards what was read from a worker that has then failed to respond.
    pub(super) fn forget_worker(&mut self) {
        self.worker = None;
        self.delivered = Certificates::default();
        self.own = Certificates::default();
        self.answered.clear();
        self.reload = None;
    }

    /// The certificate that clients get for a host, if HAProxy has these `delivered` ones.
    fn choice<'a>(&'a self, host: &Host, delivered: &'a Certificates) -> Option<&'a Leaf> {
        // The port may still be open for IPv6.
        if self.desired.ports.as_ref().is_some_and(|ports| ports.https_obstacle.is_some()) {
            return None;
        }

        match &self.yielded {
            Some(yielded) if !yielded.iter().any(|name| covers(name, host)) => {
                self.own.of(host).or_else(|| delivered.of(host))
            }
            _ => delivered.of(host).or_else(|| self.own.of(host)),
        }
    }

    /// Whether a host has a certificate, here among the `delivered` ones or the operator's, or only at the servers.
    pub(super) fn has_certificate(&self, host: &Host, delivered: &Certificates) -> bool {
        let Received { withheld, rejected, .. } = &*self.received;
        let mut rejected = rejected.values().flat_map(|it| &it.names);

        delivered.of(host).or_else(|| self.own.of(host)).is_some()
            || withheld.contains(host)
            || host.wildcard().is_some_and(|wildcard| withheld.contains(&wildcard))
            || rejected.any(|name| covers(name, host))
    }

    /// See [`rutter_core::SinkAccess::hosts`].
    pub fn host(&self, host: &Host) -> HostAtEdge {
        HostAtEdge { host: host.clone(), https: self.https(host), challenges: self.tokens(host) }
    }

    fn tokens(&self, host: &Host) -> Option<Vec<String>> {
        if self.obstacle == Some(Obstacle::NoPorts) {
            return None;
        }
        if !self.desired.ports.as_ref().is_some_and(|ports| ports.is_http_open) {
            return Some(Vec::new());
        }

        let pending = self.received.challenges.iter().flatten().filter(|it| it.host() == host);
        let answered = pending.filter(|it| self.answered.contains_key(&Effect::key_of(it)));
        Some(answered.map(|it| it.token().to_owned()).collect())
    }

    fn https(&self, host: &Host) -> HttpsState {
        if self.worker.is_some()
            && let Some(leaf) = self.choice(host, &self.delivered)
        {
            return HttpsState::Serving { fingerprint: leaf.fingerprint, expires: leaf.expires };
        }

        match self.bar(host) {
            Some(reason) => HttpsState::Barred(reason),
            None => HttpsState::Missing,
        }
    }

    /// Why a host cannot get a certificate here, as the rest of a sentence that begins with the load balancer.
    fn bar(&self, host: &Host) -> Option<String> {
        if let Some(obstacle) = self.obstacle {
            return Some(obstacle.reason().to_owned());
        }

        if let Some(ports) = &self.desired.ports {
            if let Some(obstacle) = &ports.https_obstacle {
                return Some(format!(
                    "cannot open its HTTPS port {obstacle}; free the port, or set another `https_bind`"
                ));
            }
            if let Some(reason) = ports.lack_of_place {
                return Some(reason.to_owned());
            }
        }

        let Received { rejected, grant, outage, unsaved, .. } = &*self.received;
        if let Some(it) =
            rejected.values().find(|it| it.names.iter().any(|name| covers(name, host)))
        {
            return Some(format!(
                "has a HAProxy that rejects the certificate ({}); upload another with `rutter route certificate`",
                it.reason
            ));
        }
        if let Some(reason) =
            grant.as_ref().and_then(|grant| self.missing_grant(&self.groups_of(host), grant))
        {
            return Some(reason);
        }
        if let Some(reason) = unsaved {
            return Some(format!("cannot save certificates ({reason}); see `rutter sinks` there"));
        }

        let Outage { reason, .. } = outage.as_ref().filter(|outage| outage.is_lasting)?;
        Some(format!("gets no certificates from the servers ({reason}); run `rutter doctor` there"))
    }

    /// See [`rutter_core::SinkAccess::password_obstacle`]. Passwords go to the same load balancers as keys.
    pub fn password_obstacle(&self) -> Option<String> {
        match self.obstacle {
            // It serves no host, and so needs none.
            Some(Obstacle::NoPorts) => None,
            Some(obstacle) => Some(obstacle.reason().to_owned()),
            None => self.missing_grant(&[], self.received.grant.as_ref()?),
        }
    }

    /// The groups of a host's routes with HTTPS. Any of them entitles to its certificate.
    fn groups_of(&self, host: &Host) -> Vec<Option<&Group>> {
        let following = self.desired.secured.range(RouteName::from(host.clone())..);
        let routes = following.take_while(|(name, _)| name.host() == Some(host));

        routes.map(|(_, group)| group.as_ref()).collect()
    }

    /// Why a grant covers none of these groups. Without groups, it must cover the routes that have none.
    fn missing_grant(&self, groups: &[Option<&Group>], grant: &KeyGrant) -> Option<String> {
        if *grant == KeyGrant::NoRecord {
            let reason = "has not joined with an invitation, so it gets no private keys; let it join with one from \
                          `rutter invite -load-balancer`";
            return Some(reason.to_owned());
        }

        let first = groups.first().copied().flatten();
        if grant.covers(first) || groups.iter().any(|group| grant.covers(*group)) {
            return None;
        }

        let node = &self.node;
        Some(match first {
            Some(group) => format!(
                "is not granted the keys of the group {group}; run `rutter nodes grant {node} -group={group}`"
            ),
            None => format!(
                "is granted no group, so it gets no private keys; run `rutter nodes grant {node} -group={}`",
                api::INVITED_GROUP
            ),
        })
    }

    /// What an operator must know. The servers report expiry and failed orders, as long as they can be reached.
    pub(super) fn find_problems(&self, directory: &Path, now: Timestamp) -> Vec<Finding> {
        let mut findings = self.barred_routes();

        for (fingerprint, rejected) in self.received.rejected.iter().take(MAX_REJECTED) {
            let detail = format!(
                "the certificate {fingerprint} for {}: {}; these names keep the certificate that they had",
                first_of(&rejected.names),
                rejected.reason
            );
            let finding = Finding::failure("HAProxy rejects a certificate", detail);
            findings.push(finding.with_remedy("upload another with `rutter route certificate`"));
        }

        if let Some(reason) = self.received.unsaved.as_ref().or(self.unsaved.as_ref()) {
            let detail = format!("{}: {reason}", directory.display());
            findings.push(Finding::failure("certificates not saved", detail));
        }

        if let Some(Outage { reason, is_lasting }) = &self.received.outage {
            if self.is_waiting {
                let detail = format!("this new load balancer is not ready without them: {reason}");
                let finding = Finding::failure("certificates not delivered", detail);
                findings.push(finding.note_if(!is_lasting));
            }
            findings.extend(self.expiring(reason, now));
        }
        findings
    }

    /// One finding for each reason, since a thousand routes usually have the same.
    fn barred_routes(&self) -> Vec<Finding> {
        let hosts: BTreeSet<&Host> =
            self.desired.secured.keys().filter_map(RouteName::host).collect();

        let mut by_reason: BTreeMap<String, Vec<Host>> = BTreeMap::new();
        for host in hosts {
            if let HttpsState::Barred(reason) = self.https(host) {
                by_reason.entry(reason).or_default().push(host.clone());
            }
        }

        let findings = by_reason.into_iter().map(|(reason, hosts)| {
            let detail = format!("{}: this load balancer {reason}", first_of(&hosts));
            Finding::failure("HTTPS is not served", detail)
        });
        findings.collect()
    }

    fn expiring(&self, outage: &str, now: Timestamp) -> Option<Finding> {
        let finding = |leaf: &Leaf, which: &str| {
            let lifetime = leaf.expires.0.saturating_sub(leaf.begins.0);
            leaf.finding(which, MAX_WARNING_MS.min(lifetime / WARNING_DIVISOR), now)
        };
        let mut due =
            Vec::from_iter(self.delivered.0.iter().filter(|(_, leaf)| finding(leaf, "").is_some()));
        due.sort_by_key(|(_, leaf)| leaf.expires);

        let names = Vec::from_iter(due.iter().map(|(name, _)| (*name).clone()));
        let mut finding = finding(due.first()?.1, &format!("for {}", first_of(&names)))?;
        finding.detail += &format!(", and no server delivers a new one: {outage}");
        Some(finding.with_remedy("restore this load balancer's contact with the servers"))
    }
}

/// `a.example`, or `a.example and 2 more`.
fn first_of(hosts: &[Host]) -> String {
    match hosts {
        [] => "no name".to_owned(),
        [host] => host.to_string(),
        [host, others @ ..] => format!("{host} and {} more", others.len()),
    }
}
