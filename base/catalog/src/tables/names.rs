//! The table of what the servers record about hosts and ports, and how paths follow their sites. `names` has the decisions.

use super::routes::{may_know_names, may_read};
use super::rows::{Rows, Visible, replace, stored_in};
use crate::names::{Exposure, Handover, Hold, MAX_HOLDS, NameRecord, ProtectedTarget};
use crate::replica::Readable;
use crate::state::{State, Tx};
use crate::{Interest, Reply, Watch};
use model::route::{Host, Route, RouteName};
use model::{Folded, Row, Tenant};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The records by host or port. An empty record has no row.
pub(crate) struct NameRecords;

impl Rows for NameRecords {
    stored_in!(routes.records: (Tenant, RouteName) => Arc<Row<NameRecord>>);
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Services);
    const VISIBLE: Visible<Self> = |by, _, _| may_know_names(by);
    const REDACT: fn(Readable, &mut Self::Row) =
        |by, row| Arc::make_mut(row).claim.hide_unless(|service| may_read(by, service));

    fn put(state: &mut State, key: &Self::Key, row: Option<Self::Row>) {
        replace(&mut Arc::make_mut(&mut state.routes).records, key, row);
    }

    fn weight(_: &Self::Key, row: Option<&Self::Row>) -> u64 {
        row.map_or(0, |row| {
            256 * (row.holds.len() + row.handovers.len() + row.protected_targets.len()) as u64
        })
    }
}

impl NameRecord {
    /// Removes every mention of the services that a reader may not read. It still learns that their names are taken.
    pub(crate) fn hide_unless(&mut self, may_read: impl Fn(&str) -> bool) {
        for hold in self.holds.iter_mut().filter(|hold| !may_read(hold.label.service.as_str())) {
            hold.label.hide();
        }

        for target in self.protected_targets.iter_mut().filter(|it| !may_read(it.service.as_str()))
        {
            target.service = Folded::default();
            target.protection.hide();
        }

        for mut handover in std::mem::take(&mut self.handovers) {
            if !may_read(handover.by.as_str()) {
                handover.by = Folded::default();
            }
            if may_read(handover.to.as_str()) {
                self.handovers.insert(handover);
            }
        }
    }
}

/// The route of a path, and the site around it, before a change of that site.
pub(super) struct Follower {
    pub route: Route,
    site: Option<Exposure>,
}

impl Tx<'_> {
    /// Begins to follow the rules of format 23. The paths that 0.3 has stored get what they inherit.
    pub(super) fn keep_names(&mut self) {
        if self.state.keeps_names() {
            return;
        }

        let followers = self.followers(|_| true);
        self.state.tables.names = self.index;
        self.follow_sites(followers);
        self.routes_changed();
    }

    /// Replaces what the leader records about a host or port, and drops the handovers of a host's former owners.
    pub(super) fn set_holds(
        &mut self,
        name: &RouteName,
        holds: Vec<Hold>,
        targets: Vec<ProtectedTarget>,
    ) {
        let followers = name.host().map(|host| self.followers_of(host)).unwrap_or_default();

        self.change_record(name, |record| {
            record.holds = holds;
            record.protected_targets = targets;
        });

        let owner = name.host().and_then(|host| self.state.site_owner(self.tenant, host));
        self.change_record(name, |record| {
            record.handovers.retain(|it| Some(&it.by) == owner.as_ref())
        });
        self.follow_sites(followers);
    }

    pub(super) fn hand_over(&mut self, name: RouteName, services: BTreeSet<Folded>) -> Reply {
        let RouteName::Host(host, path) = &name else { return Reply::ConditionFailed };
        let Some(by) = self.state.site_owner(self.tenant, host) else {
            return Reply::ConditionFailed;
        };

        let known = NameRecords::get(self.state, &(self.tenant, name.root()));
        if path.is_root() || known.map_or(0, |it| it.handovers.len()) + services.len() > MAX_HOLDS {
            return Reply::ConditionFailed;
        }

        let added =
            services.into_iter().map(|to| Handover { path: path.clone(), to, by: by.clone() });
        self.change_record(&name, |record| record.handovers.extend(added));
        Reply::Done
    }

    /// The routes and labels that the services have by now stay, as they do in a domain.
    pub(super) fn take_back(&mut self, name: &RouteName, services: &BTreeSet<Folded>) {
        let Some(path) = name.path() else { return };

        self.change_record(name, |record| {
            record.handovers.retain(|it| it.path != *path || !services.contains(&it.to));
        });
    }

    fn change_record(&mut self, name: &RouteName, change: impl FnOnce(&mut NameRecord)) {
        let key = (self.tenant, name.root());
        let old = NameRecords::get(self.state, &key);
        let before = old.as_ref().map(|row| row.claim.clone()).unwrap_or_default();

        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return;
        }

        let row =
            (after != NameRecord::default()).then(|| Arc::new(self.row(after, old.as_deref())));
        self.replace::<NameRecords>(&key, old, row);
        self.routes_changed();
    }

    /// The paths that can inherit from a host. Pass them to [`Tx::follow_sites`] after the host has changed.
    pub(super) fn followers_of(&self, host: &Host) -> Vec<Follower> {
        if !self.state.keeps_names() {
            Vec::new()
        } else if host.is_wildcard() {
            self.followers(|below| below.wildcard().as_ref() == Some(host))
        } else {
            self.state
                .routes
                .of_host(self.tenant, host)
                .filter_map(|row| self.follower(row))
                .collect()
        }
    }

    fn followers(&self, is_selected: impl Fn(&Host) -> bool) -> Vec<Follower> {
        let all = self.state.routes.by_name.iter();
        let own = all
            .filter(|((of, name), _)| *of == self.tenant && name.host().is_some_and(&is_selected));

        // A wildcard sorts before the hosts that inherit from it.
        own.filter_map(|(_, row)| self.follower(row)).collect()
    }

    fn follower(&self, route: &Route) -> Option<Follower> {
        if route.name.parent().is_none() || route.alias_of.is_some() {
            return None;
        }

        Some(Follower {
            route: self.state.effective(self.tenant, route),
            site: self.state.exposure_around(self.tenant, &route.name),
        })
    }

    /// Rewrites the paths whose sites have changed. Shorter paths come first, so a change passes through all levels.
    pub(super) fn follow_sites(&mut self, followers: Vec<Follower>) {
        for Follower { mut route, site } in followers {
            let key = (self.tenant, route.name.clone());
            let Some(stored) = self.state.routes.by_name.get(&key).cloned() else { continue };

            if let (Some(before), Some(now)) =
                (site, self.state.exposure_around(self.tenant, &route.name))
            {
                now.pass_on(&before, &mut route);
            }

            let route = self.state.effective(self.tenant, &route);
            if route != stored.claim {
                self.write_route(route.name.clone(), Some(route));
            }
        }
    }
}
