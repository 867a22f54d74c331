//! Decides which labels hold the names of a host, or a port.
//!
//! The leader records the result, so that it outlives restarts of instances, load balancers and servers. Every reader
//! applies the same rules to the labels that are not recorded yet, so a new label does not wait for the leader.

use super::label::Label;
use super::table::Site;
use super::targets::ProtectedTarget;
use crate::routes::{Change, LABEL_MEMORY};
use crate::state::State;
use crate::tables::labels::Askers;
use crate::{Command, ServiceKey, View};
use model::route::{Host, Path, RouteName};
use model::{Folded, Index, Tenant, Text, Timestamp};
use std::collections::BTreeSet;

/// The most holds of one host, and the most paths of it that are handed to other services.
pub const MAX_HOLDS: usize = 1_000;

/// What the servers keep about a host or port besides its routes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NameRecord {
    /// The oldest first.
    pub holds: Vec<Hold>,
    /// The paths that the owner has handed to other services.
    pub handovers: BTreeSet<Handover>,
    /// By the path of their route.
    pub protected_targets: Vec<ProtectedTarget>,
}

/// That a label has got its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    /// The label as it was last seen.
    pub label: Label,
    /// The index of the view in which it got the name.
    pub since: Index,
    /// When its last instance went; `None` while it has one.
    pub ended: Option<Timestamp>,
}

/// That a service may serve a path of another service's host, by a route or by a label.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Handover {
    /// The path, with everything below it.
    pub path: Path,
    /// The service that may serve it.
    pub to: Folded,
    /// The owner of the host. The handover lapses when the host gets another one.
    pub by: Folded,
}

/// A label that does not get its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The label.
    pub label: Label,
    /// Why not.
    pub obstacle: Obstacle,
}

/// Why a label does not get its name. An app is empty if the reader may not read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The label of this app holds the same name.
    Held(Text),
    /// The label of this app holds another path of the host, and nobody has agreed to share the host.
    Unshared(Text),
    /// The host has routes of another owner.
    Routed,
    /// This wildcard reserves the host for its owner.
    Wildcard(Host),
    /// The rule for this domain does not list the service.
    Domain(Host),
    /// The host has [`MAX_HOLDS`] holds.
    Full,
}

/// The commands that bring the records up to date. Only the view of a server has all rows that this depends on.
pub fn changes(view: &View, now: Timestamp) -> Vec<Command> {
    let state = view.state();
    let recorded = state.routes.records.keys();
    let mut names = BTreeSet::from_iter(recorded.chain(state.labels.by_name.keys()).cloned());
    names.extend(state.hosts_with_protected_targets().map(|(of, it)| (of, it.into())));

    let arbiters =
        Vec::from_iter(names.iter().map(|(tenant, name)| Arbiter { state, tenant: *tenant, name }));
    let sites = settle_all(&arbiters, now);
    let mut changes =
        Vec::from_iter(arbiters.iter().zip(sites).filter_map(|(it, site)| it.change(site.holds)));

    // A cluster that has no names stays in its format. The labels above are all recorded by the older rules first.
    if !state.keeps_names() && (!names.is_empty() || state.tables.routes > Index(0)) {
        changes.push(Change::KeepNames);
    }
    changes.into_iter().map(Change::by_operator).collect()
}

/// The holds of all names at the time `now`.
///
/// An app that asks for another's name is served with its last good definition, so it keeps the names that it had. That can
/// stop a further app from moving, and so on.
fn settle_all(arbiters: &[Arbiter<'_>], now: Timestamp) -> Vec<Site> {
    let mut stuck = BTreeSet::new();

    loop {
        let sites = Vec::from_iter(arbiters.iter().map(|it| it.settle(it.remaining(now, &stuck))));
        let known = stuck.len();

        for Refusal { label, obstacle } in sites.iter().flat_map(|site| &site.refusals) {
            if matches!(obstacle, Obstacle::Held(_) | Obstacle::Unshared(_)) {
                stuck.insert(label.app.clone());
            }
        }
        if stuck.len() == known {
            return sites;
        }
    }
}

impl View {
    /// Whether a recorded hold will end without any further change of the catalog.
    pub fn has_expiring_holds(&self) -> bool {
        let mut holds = self.state().routes.records.values().flat_map(|record| &record.holds);

        holds.any(|hold| hold.ended.is_some())
    }
}

impl State {
    /// The holds and refusals of a host or port for a reader. Only the leader ends a hold, because a reader may not see all
    /// instances.
    pub(super) fn settled(&self, tenant: Tenant, name: &RouteName) -> Site {
        let arbiter = Arbiter { state: self, tenant, name };

        arbiter.settle(arbiter.recorded().to_vec())
    }

    /// The services whose labels hold a name of a host, or are about to.
    pub(crate) fn label_holders(&self, tenant: Tenant, host: &Host) -> BTreeSet<Folded> {
        let holds = self.settled(tenant, &host.clone().into()).holds;

        holds.into_iter().map(|hold| hold.label.service).collect()
    }

    pub(super) fn record_of(&self, tenant: Tenant, host: &Host) -> Option<&NameRecord> {
        Some(&self.routes.records.get(&(tenant, host.clone().into()))?.claim)
    }

    /// The recorded holds of a host.
    pub(crate) fn recorded_holds(&self, tenant: Tenant, host: &Host) -> &[Hold] {
        self.record_of(tenant, host).map_or(&[], |record| &record.holds)
    }

    /// The service that decides about a host: by its routes, else by its labels, else by the wildcard above it.
    pub(crate) fn site_owner(&self, tenant: Tenant, host: &Host) -> Option<Folded> {
        let by_routes =
            |host: &Host| Some(self.routes.owners.get(&(tenant, host.clone()))?.0.fold());

        let holds = self.recorded_holds(tenant, host);
        let of_root = holds.iter().find(|hold| hold.label.path.is_empty());
        let by_labels = of_root.or(holds.first()).map(|hold| hold.label.service.clone());

        by_routes(host).or(by_labels).or_else(|| by_routes(&host.wildcard()?))
    }

    /// Whether the present owner of a host has handed a path, or one above it, to a service.
    pub(crate) fn is_handed(&self, tenant: Tenant, host: &Host, path: &str, to: &Folded) -> bool {
        let Some(record) = self.record_of(tenant, host) else { return false };
        let owner = self.site_owner(tenant, host);

        // A reader who may not read the owner gets an empty name in both places.
        let is_valid = |handover: &&Handover| Some(&handover.by) == owner.as_ref();
        record.handovers.iter().filter(is_valid).any(|it| it.to == *to && it.path.matches(path))
    }

    /// The wildcard that keeps a host without routes and holds from a service, and its owner.
    pub(crate) fn reserving_wildcard(
        &self,
        tenant: Tenant,
        host: &Host,
        service: &Folded,
    ) -> Option<(Host, Folded)> {
        if host.is_wildcard() {
            return None;
        }

        let wildcard = host.wildcard()?;
        let owner = self.routes.owners.get(&(tenant, wildcard.clone()))?.0.fold();

        // A rule for exactly this host is how an operator gives it to another team.
        let is_given =
            self.routes.rules.get(&(tenant, host.clone())).is_some_and(|it| it.lists(service));
        (owner != *service && !is_given).then_some((wildcard, owner))
    }
}

/// Decides about the labels of one host or port.
struct Arbiter<'a> {
    state: &'a State,
    tenant: Tenant,
    name: &'a RouteName,
}

impl<'a> Arbiter<'a> {
    fn record(&self) -> Option<&'a NameRecord> {
        Some(&self.state.routes.records.get(&(self.tenant, self.name.clone()))?.claim)
    }

    fn recorded(&self) -> &'a [Hold] {
        self.record().map_or(&[], |record| &record.holds)
    }

    /// The labels that ask for the name now, each with its rows.
    fn asking(&self) -> impl Iterator<Item = (&'a Label, &'a Askers)> + use<'a> {
        let labels = self.state.labels.by_name.get(&(self.tenant, self.name.clone()));

        labels.into_iter().flatten().map(|(label, rows)| (&**label, rows))
    }

    /// The change that records these holds; `None` if the record is up to date.
    fn change(&self, holds: Vec<Hold>) -> Option<Change> {
        let Arbiter { state, tenant, name } = *self;
        let targets =
            name.host().map(|host| state.protected_targets(tenant, host)).unwrap_or_default();

        let is_current = match self.record() {
            Some(record) => {
                let owner = name.host().and_then(|host| state.site_owner(tenant, host));
                record.holds == holds
                    && record.protected_targets == targets
                    && record.handovers.iter().all(|it| Some(&it.by) == owner.as_ref())
            }
            None => holds.is_empty() && targets.is_empty(),
        };
        (!is_current).then(|| Change::Hold(name.clone(), holds, targets))
    }

    /// The recorded holds that are not over at the time `now`. The `stuck` apps keep all of theirs.
    fn remaining(&self, now: Timestamp, stuck: &BTreeSet<Text>) -> Vec<Hold> {
        let remaining = self.recorded().iter().filter_map(|hold| {
            self.aged(hold, now).or_else(|| stuck.contains(&hold.label.app).then(|| hold.clone()))
        });

        remaining.collect()
    }

    /// A hold at the time `now`; `None` if it is over.
    fn aged(&self, hold: &Hold, now: Timestamp) -> Option<Hold> {
        if self.asking().any(|(label, _)| label.is_same_claim(&hold.label)) {
            return Some(Hold { ended: None, ..hold.clone() });
        }

        // A service that runs without the label, and an app that is deleted or redefined, are not restarting.
        let key = ServiceKey { tenant: self.tenant, service: hold.label.service.clone() };
        let has_moved_on = self.state.instances_of_service(&key).any(|it| it.modified > hold.since);
        if hold.label.is_declared || has_moved_on {
            return None;
        }

        // The time of the log can be set back.
        let ended = hold.ended.map_or(now, |ended| ended.min(now));

        // The routes of a host must not lose their password because time has passed.
        let protects_routes = !hold.label.protection.is_empty() && self.owner_by_routes().is_some();
        (now < ended.after(LABEL_MEMORY) || protects_routes)
            .then(|| Hold { ended: Some(ended), ..hold.clone() })
    }

    fn settle(&self, mut holds: Vec<Hold>) -> Site {
        let mut asking = Vec::from_iter(self.asking());
        asking.sort_by_key(|(_, rows)| rows.oldest());

        let mut refusals = Vec::new();
        for (label, rows) in &asking {
            if holds.iter().any(|hold| hold.label.is_same_claim(label)) {
                continue;
            }

            let label = Label::clone(label);
            match self.obstacle(&label, rows, &holds) {
                Some(obstacle) => refusals.push(Refusal { label, obstacle }),
                None => holds.push(Hold { label, since: self.state.index, ended: None }),
            }
        }

        // During a rollout the instances of one claim differ. The oldest that is protected speaks for all.
        for hold in &mut holds {
            let same = asking.iter().filter(|(label, _)| label.is_same_claim(&hold.label));
            if let Some((label, _)) = same.min_by_key(|(label, _)| label.protection.is_empty()) {
                hold.label = Label::clone(label);
            }
        }
        Site { entries: Vec::new(), holds, refusals }
    }

    fn obstacle(&self, label: &Label, rows: &Askers, holds: &[Hold]) -> Option<Obstacle> {
        if holds.len() >= MAX_HOLDS {
            return Some(Obstacle::Full);
        }
        if let Some(host) = self.name.host()
            && let Some(obstacle) = self.reservation(host, label, rows, holds)
        {
            return Some(obstacle);
        }

        // Until now each load balancer has decided by itself, and only it knows the result. So all these labels get a
        // hold of the same age, between which it goes on deciding. An upgrade then moves no name.
        if !self.state.keeps_names() {
            return None;
        }

        let rivals = Vec::from_iter(holds.iter().map(|hold| &hold.label).filter(|held| {
            held.app != label.app && (held.group == label.group || label.group.is_empty())
        }));
        if let Some(holder) = rivals.iter().find(|held| held.competes_with(label)) {
            return Some(Obstacle::Held(holder.app.clone()));
        }

        // The first holder speaks for a host, and needs nobody's agreement itself.
        let host = self.name.host()?;
        let first = rivals.first()?;
        let is_first = holds.first().is_some_and(|hold| hold.label.app == label.app);
        let may_share =
            is_first || self.is_handed(host, label) || self.is_trusted_by(host, first, label, rows);
        (!may_share).then(|| Obstacle::Unshared(first.app.clone()))
    }

    /// The domain, route or wildcard that keeps a host from a label.
    fn reservation(
        &self,
        host: &Host,
        label: &Label,
        rows: &Askers,
        holds: &[Hold],
    ) -> Option<Obstacle> {
        let Arbiter { state, tenant, .. } = *self;

        if let Some(rule) = state.routes.rule_for(tenant, host)
            && !rule.admits_label(&label.service, host)
        {
            return Some(Obstacle::Domain(rule.domain.clone()));
        }
        if self.is_handed(host, label) {
            return None;
        }

        match self.owner_by_routes() {
            Some((owner, since)) => {
                let has_hold = holds.iter().any(|hold| hold.label.app == label.app);
                let was_first = !state.keeps_names() && rows.oldest() < since;
                (owner != label.service && !has_hold && !was_first).then_some(Obstacle::Routed)
            }
            None if holds.is_empty() && state.keeps_names() => {
                let (wildcard, _) = state.reserving_wildcard(tenant, host, &label.service)?;
                Some(Obstacle::Wildcard(wildcard))
            }
            None => None,
        }
    }

    fn is_handed(&self, host: &Host, label: &Label) -> bool {
        let mut paths = label.prefixes().into_iter();

        paths.all(|path| self.state.is_handed(self.tenant, host, path, &label.service))
    }

    /// Whether the author of a label could as well have routed a path of the holder's host.
    fn is_trusted_by(&self, host: &Host, holder: &Label, label: &Label, rows: &Askers) -> bool {
        let Arbiter { state, tenant, .. } = *self;

        let is_open = state.acl.enabled.as_ref().is_none_or(|it| it.settings.default_allows);
        let is_listed =
            state.routes.rule_for(tenant, host).is_some_and(|it| it.lists(&label.service));
        let mut of_holder = self.asking().filter(|(other, _)| other.app == holder.app);

        is_open
            || is_listed
            || holder.service == label.service
            || of_holder.any(|(_, other)| other.share_a_writer(rows))
    }

    /// The owner of the host's routes, and since when it has routes.
    fn owner_by_routes(&self) -> Option<(Folded, Index)> {
        let row = self.state.routes.owners.get(&(self.tenant, self.name.host()?.clone()))?;

        Some((row.0.fold(), row.created))
    }
}

impl View {
    /// The service that decides about a host: by its routes, else by its labels, else by the wildcard above it.
    pub fn site_owner(&self, tenant: Tenant, host: &Host) -> Option<Folded> {
        self.state().site_owner(tenant, host)
    }

    /// The paths of all hosts that are handed to other services.
    pub fn handovers(&self, tenant: Tenant) -> Vec<(RouteName, &Folded)> {
        let records = self.state().routes.records.iter().filter(|((of, _), _)| *of == tenant);

        let mut all = Vec::new();
        for ((_, root), record) in records {
            let Some(host) = root.host() else { continue };
            let name = |handover: &Handover| RouteName::Host(host.clone(), handover.path.clone());
            all.extend(record.handovers.iter().map(|handover| (name(handover), &handover.to)));
        }
        all
    }
}
