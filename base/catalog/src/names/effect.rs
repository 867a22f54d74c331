//! The effect of a change: the difference between the table of names before it and after it.
//!
//! Guards, `-dry-run`, the output of commands and the web UI all use it. The change is applied to a copy of the view, so
//! the effect cannot differ from what the servers will do.

use super::table::{Entry, Site, Target};
use crate::assessment::Reason;
use crate::assessment::policy::{HAPROXY, Treatment};
use crate::routes::StoredRoute;
use crate::{Command, IfCached, ServiceKey, View, apply};
use model::route::{Host, Route, RouteName};
use model::site::Fingerprint;
use model::{Folded, Index, Instance, Row, Tenant, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// One thing that happens to one name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consequence {
    /// The name.
    pub name: RouteName,
    /// What happens.
    pub kind: Kind,
    /// What served its requests before.
    pub before: Option<Entry>,
    /// What serves them afterwards.
    pub after: Option<Entry>,
}

/// What can happen to a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It led to a healthy instance, and no longer does.
    Down,
    /// Further load balancers serve it.
    Exposed,
    /// Port 80 no longer redirects it to HTTPS.
    Plain,
    /// It loses a password or a list of networks.
    Unprotected,
    /// It had a certificate, and gets another or none.
    Certificate,
    /// It led nowhere, and now leads somewhere.
    New,
    /// Other instances get its traffic.
    Switched,
    /// It gains a group, HTTPS or a protection.
    Restricted,
    /// It answers all requests with the status 503, as its route asks.
    Paused,
    /// Its pause ends.
    Resumed,
}

impl Kind {
    /// Whether a change must not do this to a name as a side effect.
    pub fn is_harm(self) -> bool {
        !matches!(
            self,
            Kind::New | Kind::Switched | Kind::Restricted | Kind::Paused | Kind::Resumed
        )
    }
}

/// The names that a change can concern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// The host or port of this name. A host includes its aliases, and a wildcard the hosts that it matches.
    Name(RouteName),
    /// A domain, and all hosts below it.
    Domain(Host),
}

impl View {
    /// The view after an entry with these commands. Nothing is written.
    pub fn after(&self, commands: Vec<Command>, now: Timestamp) -> View {
        let position = Index(self.position_of(self.index()) + 1);

        apply(self, [(position, crate::Entry::new(now, commands))]).view
    }

    /// Whether a route can count on an instance.
    ///
    /// HAProxy also tries the instances of a failed node, but only it knows whether their machine still answers.
    pub fn is_routable(&self, tenant: Tenant, instance: &Row<Instance>) -> bool {
        let assessment = self.assess(tenant, instance);
        let has_failed_node =
            assessment.has(Reason::AgentDown) || assessment.has(Reason::Unconfirmed);

        !has_failed_node
            && matches!(HAPROXY.treat(assessment), Treatment::Serve | Treatment::LastResort)
    }
}

/// What differs between two views for the names of some scopes, by name.
pub fn between(
    before: &View,
    after: &View,
    tenant: Tenant,
    scopes: &[Scope],
) -> IfCached<Vec<Consequence>> {
    let mut before = Side::new(before, tenant);
    let mut after = Side::new(after, tenant);
    let mut consequences = Vec::new();

    for root in roots(before.view, after.view, tenant, scopes)? {
        let old = before.site(&root)?;
        let new = after.site(&root)?;

        // The entries of a wildcard stand for this host.
        let name_of = |entry: &Entry| match (&root, entry.name.path()) {
            (RouteName::Host(host, _), Some(path)) => RouteName::Host(host.clone(), path.clone()),
            _ => root.clone(),
        };
        for name in BTreeSet::from_iter(old.entries.iter().chain(&new.entries).map(name_of)) {
            let old = before.state_of(&old, &name)?;
            let new = after.state_of(&new, &name)?;

            consequences.extend(kinds(&old, &new).into_iter().map(|kind| Consequence {
                name: name.clone(),
                kind,
                before: old.entry.cloned(),
                after: new.entry.cloned(),
            }));
        }
    }
    Ok(consequences)
}

/// The healthy instances of a service, by whether they are about to go.
#[derive(Debug)]
pub struct Departure<'v> {
    /// The selected instances.
    pub going: Vec<&'v Arc<Row<Instance>>>,
    /// All others.
    pub staying: Vec<&'v Arc<Row<Instance>>>,
}

impl<'v> Departure<'v> {
    /// `goes` selects the instances.
    pub fn of(
        view: &'v View,
        service: &ServiceKey,
        goes: impl Fn(&Instance) -> bool,
    ) -> IfCached<Departure<'v>> {
        let instances = view.service(service)?.into_iter().map(|offer| offer.instance);
        let healthy = instances.filter(|it| view.is_routable(service.tenant, it));

        let (going, staying) = healthy.partition(|instance| goes(instance));
        Ok(Departure { going, staying })
    }
}

/// The routes that would lose their last healthy instance if the selected instances of a service went.
pub fn of_withdrawal(
    view: &View,
    service: &ServiceKey,
    goes: impl Fn(&Instance) -> bool,
) -> IfCached<Vec<Consequence>> {
    let Departure { going, staying } = Departure::of(view, service, goes)?;

    let loses_all = |StoredRoute { route, .. }: &StoredRoute| {
        going.iter().any(|it| route.selects(it)) && !staying.iter().any(|it| route.selects(it))
    };
    let routes = view.routes_of_service(service)?.into_iter().filter(loses_all);

    let down = |entry: Entry| Consequence {
        name: entry.name.clone(),
        kind: Kind::Down,
        before: Some(entry.clone()),
        after: Some(entry),
    };
    Ok(routes.map(Entry::of_route).map(down).collect())
}

/// The hosts and ports of the scopes.
fn roots(
    before: &View,
    after: &View,
    tenant: Tenant,
    scopes: &[Scope],
) -> IfCached<BTreeSet<RouteName>> {
    let mut roots = BTreeSet::new();
    let mut wildcards = BTreeSet::new();
    let mut domains = BTreeSet::new();

    for scope in scopes {
        match scope {
            Scope::Name(name) => {
                roots.insert(name.root());
                for view in [before, after] {
                    roots.extend(
                        view.state().aliases(tenant, name).into_iter().map(RouteName::from),
                    );
                }
                wildcards.extend(name.host().filter(|host| host.is_wildcard()).cloned());
            }
            Scope::Domain(domain) => drop(domains.insert(domain.clone())),
        }
    }

    // The usual change concerns one host, and must not read all others.
    if !wildcards.is_empty() || !domains.is_empty() {
        let is_included = |host: &Host| {
            host.wildcard().is_some_and(|wildcard| wildcards.contains(&wildcard))
                || host.domains().any(|domain| domains.contains(&domain))
        };

        let hosts = before.named_hosts(tenant)?.into_iter().chain(after.named_hosts(tenant)?);
        roots.extend(hosts.filter(is_included).map(RouteName::from));
    }
    Ok(roots)
}

/// What the clients of a name get in one view.
struct State<'s> {
    entry: Option<&'s Entry>,
    is_up: bool,
    certificate: Option<Fingerprint>,
}

fn kinds(before: &State<'_>, after: &State<'_>) -> Vec<Kind> {
    let mut kinds = Vec::new();
    if before.is_up && !after.is_up {
        kinds.push(Kind::Down);
    }

    let (old, new) = match (before.entry, after.entry) {
        (Some(old), Some(new)) => (old, new),
        (None, Some(_)) => return vec![Kind::New],
        (_, None) => return kinds,
    };

    // A port without a group is open only on loopback.
    let is_exposed = match new.name.port() {
        Some(_) => new.exposure.group.is_some() && new.exposure.group != old.exposure.group,
        None => new.exposure.reaches_beyond(&old.exposure),
    };
    let is_restricted =
        (new.exposure.group.is_some() && new.exposure.group != old.exposure.group && !is_exposed)
            || (new.exposure.is_https && !old.exposure.is_https)
            || !old.protection.covers(&new.protection)
            || (new.protection.users.is_some() && new.protection.users != old.protection.users);

    let all = [
        (Kind::Switched, selection(old) != selection(new)),
        (Kind::Exposed, is_exposed),
        (Kind::Plain, old.exposure.is_https && !new.exposure.is_https),
        (Kind::Unprotected, !new.protection.covers(&old.protection)),
        (Kind::Restricted, is_restricted),
        (Kind::Paused, new.serving.is_paused && !old.serving.is_paused),
        (Kind::Resumed, old.serving.is_paused && !new.serving.is_paused),
        (
            Kind::Certificate,
            before.certificate.is_some() && before.certificate != after.certificate,
        ),
    ];
    kinds.extend(all.into_iter().filter(|(_, applies)| *applies).map(|(kind, _)| kind));
    kinds
}

/// What decides which instances get the traffic: a service, a tag and the name of a port.
type Selection = (Folded, Option<model::route::Tag>, Option<model::route::PortName>);

fn selection(entry: &Entry) -> Selection {
    match &entry.target {
        Target::Route(StoredRoute { route, .. }) => {
            (route.service.fold(), route.tag.clone(), route.options.target_port.clone())
        }
        Target::Labels(service) => (service.clone(), None, None),
    }
}

/// One of the two views. It assesses each selection once, because thousands of names can share one.
struct Side<'v> {
    view: &'v View,
    tenant: Tenant,
    is_up: BTreeMap<Selection, bool>,
}

impl<'v> Side<'v> {
    fn new(view: &'v View, tenant: Tenant) -> Side<'v> {
        Side { view, tenant, is_up: BTreeMap::new() }
    }

    fn site(&self, root: &RouteName) -> IfCached<Site> {
        match root.host() {
            Some(host) => self.view.site_of_requests(self.tenant, host),
            None => self.view.site_at(self.tenant, root),
        }
    }

    fn state_of<'s>(&mut self, site: &'s Site, name: &RouteName) -> IfCached<State<'s>> {
        let entry = match name.path() {
            Some(path) => site.entry_at(path.as_str()),
            None => site.entries.first(),
        };
        let certificate = name.host().and_then(|host| self.view.certificate_for(self.tenant, host));

        Ok(State {
            entry,
            is_up: entry.map(|entry| self.is_up(entry)).transpose()?.unwrap_or(false),
            certificate: certificate.map(|it| it.fingerprint),
        })
    }

    fn is_up(&mut self, entry: &Entry) -> IfCached<bool> {
        if entry.protection.admits_nobody() {
            return Ok(false);
        }

        let selection = selection(entry);
        if let Some(known) = self.is_up.get(&selection) {
            return Ok(*known);
        }

        let route: Option<&Route> = entry.route().map(|stored| &stored.route);
        let offers =
            self.view.service(&ServiceKey { tenant: self.tenant, service: selection.0.clone() })?;
        let is_up = offers.iter().any(|offer| {
            route.is_none_or(|route| route.selects(offer.instance))
                && self.view.is_routable(self.tenant, offer.instance)
        });

        self.is_up.insert(selection, is_up);
        Ok(is_up)
    }
}
