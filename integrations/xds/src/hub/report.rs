//! Reports on the xDS clients for the commands `rutter why`, `converge`, `drain` and `doctor`.
//!
//! Changes are not tracked for each stream. Lagging clients are found on demand, by comparing what each client has
//! acknowledged with what it would be sent now.

use super::refusals::Holding;
use super::{ClientState, DENIED, Hub};
use crate::endpoints;
use crate::resources::{Kind, Resource};
use crate::session::Slot;
use crate::target::{Selector, WILDCARD, unfit_for_cluster};
use crate::topics::Topic;
use algorithms::sync::lock;
use catalog::{Authorizer, InstanceKey, ServiceKey, Token, View};
use model::Index;
use rutter_core::{EntryKind, EntryPoints, Finding, FindingKind, Names, Subscriber, Subscribers};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

/// One name of a client that is connected or was refused.
struct Subscription<'s> {
    topic: &'s Topic,
    /// The endpoints that the client has, and those that are on their way to it.
    resources: Vec<&'s Resource>,
    /// Whether it may have endpoints that this node does not know.
    may_hold_others: bool,
    /// The index up to which it has accepted all changes.
    index: Option<Index>,
    /// Whether the client is up to date. This is evaluated lazily, because it can require encoding the resource.
    is_current: &'s dyn Fn() -> bool,
}

impl Subscription<'_> {
    fn is_local(&self) -> bool {
        self.topic.target.datacenter.is_none()
    }

    /// Whether it is for instances of this service.
    fn is_for(&self, service: &ServiceKey) -> bool {
        self.topic.target.service() == Some(service)
            || self.resources.iter().any(|it| it.origin.service.as_ref() == Some(service))
    }

    /// Whether the client may call this instance of this service.
    fn may_use(&self, instance: &InstanceKey, service: Option<&ServiceKey>) -> bool {
        if self.resources.iter().any(|it| it.instances.binary_search(instance).is_ok()) {
            return true;
        }

        // If the client's endpoints are unknown, assume that it uses every instance that its name could select.
        self.may_hold_others
            && match &self.topic.target.selector {
                Selector::Service { service: own, .. } => self.is_local() && Some(own) == service,
                Selector::Query(_) | Selector::Dotted(_) => true,
                Selector::Node(_) | Selector::Address(_) => false,
            }
    }
}

impl Hub {
    /// The subscriptions for which `is_selected` holds.
    fn find(&self, is_selected: impl Fn(&Subscription<'_>) -> bool) -> Vec<Subscriber> {
        let clients = Vec::from_iter(lock(&self.clients).values().cloned());

        let mut found = Vec::new();
        for client in clients {
            let state = lock(&client.state);
            let subscriber =
                |kind, slot| self.subscriber(&state, kind, slot, client.address, &is_selected);

            for slot in state.session.slots(Kind::Endpoints) {
                found.extend(subscriber(Kind::Endpoints, slot));
            }
            for slot in state.session.slots(Kind::Listener) {
                if self.is_listener_reported(&state, slot) {
                    found.extend(subscriber(Kind::Listener, slot));
                }
            }
        }

        found.extend(self.find_refused(is_selected));
        found
    }

    /// Whether a listener is reported. Usually the endpoints of the same name say everything, but the client may request
    /// none, or may have to learn from the listener that there are none.
    fn is_listener_reported(&self, state: &ClientState, listener: &Slot<Arc<Topic>>) -> bool {
        let endpoints = state.session.slots(Kind::Endpoints);
        let has_endpoints = endpoints.binary_search_by(|it| it.name.cmp(&listener.name)).is_ok();
        let is_behind =
            || state.caller.is_java && !self.is_current(state, Kind::Listener, listener);

        listener.name.as_str() != WILDCARD && (!has_endpoints || is_behind())
    }

    /// Whether the client has accepted exactly what it would be sent now.
    fn is_current(&self, state: &ClientState, kind: Kind, slot: &Slot<Arc<Topic>>) -> bool {
        let Some(accepted) = slot.accepted.as_ref() else { return false };
        let now = || self.topics.resource(kind, &slot.topic, &state.caller);

        !slot.is_in_flight && now().is_ok_and(|now| now.bytes == accepted.resource.bytes)
    }

    /// Describes one name of a connected client, if `is_selected` holds for it.
    fn subscriber(
        &self,
        state: &ClientState,
        kind: Kind,
        slot: &Slot<Arc<Topic>>,
        address: SocketAddr,
        is_selected: impl Fn(&Subscription<'_>) -> bool,
    ) -> Option<Subscriber> {
        let is_current = LazyCell::new(|| self.is_current(state, kind, slot));
        let in_flight = if slot.is_in_flight { slot.resource() } else { None };
        let may_hold_others = match &slot.accepted {
            None => slot.may_be_held,
            // gRPC for Java keeps its last instances until it has accepted the listener without routes.
            Some(accepted) => {
                kind == Kind::Listener && accepted.resource.origin.has_endpoints && !*is_current
            }
        };

        let subscription = Subscription {
            topic: &slot.topic,
            resources: slot.accepted.iter().map(|it| &*it.resource).chain(in_flight).collect(),
            may_hold_others,
            index: slot.accepted.as_ref().map(|it| it.index),
            is_current: &|| *is_current,
        };
        if !is_selected(&subscription) {
            return None;
        }

        let problem = match slot.resource() {
            Some(resource) if resource.origin.is_denied => Some(DENIED.to_owned()),
            _ if *is_current => None,
            _ => state.problem.as_ref().map(|it| it.to_string()),
        };
        let rejected = slot.sent.as_ref().zip(slot.rejection.as_ref());
        Some(Subscriber {
            is_current: *is_current,
            id: state.id.to_string(),
            address,
            name: slot.name.to_string(),
            version: subscription.index,
            rejected: rejected.map(|(sent, why)| (sent.index, why.to_string())),
            problem,
        })
    }

    /// The subscriptions of refused clients for which `is_selected` holds.
    fn find_refused(&self, is_selected: impl Fn(&Subscription<'_>) -> bool) -> Vec<Subscriber> {
        let mut found = Vec::new();

        self.refusals.for_each(|client, name| {
            let known = match &name.holding {
                Holding::Known(known) => Some(known),
                Holding::Nothing | Holding::Unknown => None,
            };
            // A client that has nothing calls nobody, so no change has to wait for it.
            let has_nothing = matches!(name.holding, Holding::Nothing);

            let subscription = Subscription {
                topic: &name.topic,
                resources: Vec::from_iter(known.map(|it| &*it.resource)),
                may_hold_others: matches!(name.holding, Holding::Unknown),
                index: known.map(|it| it.index),
                is_current: &|| has_nothing,
            };
            if is_selected(&subscription) {
                found.push(Subscriber {
                    is_current: false,
                    id: client.id.to_string(),
                    address: client.address,
                    name: name.topic.name.to_string(),
                    version: subscription.index,
                    rejected: None,
                    problem: Some(client.cause.clone()),
                });
            }
        });
        found
    }
}

impl Subscribers for Hub {
    fn protocol(&self) -> &'static str {
        "xds"
    }

    fn behind(&self, index: Index) -> Vec<Subscriber> {
        self.find(|it| {
            it.is_local() && it.index.is_none_or(|own| own < index) && !(it.is_current)()
        })
    }

    fn using(&self, instance: &InstanceKey) -> Vec<Subscriber> {
        let view = self.topics.catalogs.own().view();
        let row = view.state().instance(instance);
        let service = row.map(|row| ServiceKey::new(instance.tenant, &row.service));

        self.find(|it| it.may_use(instance, service.as_ref()))
    }

    fn of_service(&self, service: &ServiceKey, datacenter: Option<&str>) -> Vec<Subscriber> {
        self.find(|it| it.topic.target.datacenter.as_deref() == datacenter && it.is_for(service))
    }

    fn add_entry_points(
        &self,
        service: &ServiceKey,
        datacenter: Option<&str>,
        found: &mut EntryPoints,
    ) {
        let dns = &self.topics.dns;
        let name = service.service.as_str();
        let target = match datacenter {
            // Only a DNS name can select another datacenter.
            Some(other) => dns.of_datacenter(other).and_then(|names| names.of_service(name, None)),
            None if unfit_for_cluster(name, dns).is_some() => None,
            None => Some(name.to_owned()),
        };

        if let Some(target) = target {
            found.add(EntryKind::Xds, format!("xds:///{}", target.trim_end_matches('.')), "");
        }
    }

    fn findings(&self) -> Vec<Finding> {
        let mut troubled = BTreeMap::<&'static str, BTreeSet<SocketAddr>>::new();

        let clients = Vec::from_iter(lock(&self.clients).values().cloned());
        for client in clients {
            let state = lock(&client.state);
            let slots = Kind::ALL.iter().flat_map(|kind| state.session.slots(*kind));
            for cause in slots.filter_map(trouble) {
                troubled.entry(cause).or_default().insert(client.address);
            }
        }
        self.refusals.for_each(|client, _| {
            troubled.entry("are refused").or_default().insert(client.address);
        });

        troubled.into_iter().filter_map(|(cause, clients)| finding(cause, &clients)).collect()
    }

    fn left_out(&self, view: &View, service: &ServiceKey) -> Vec<(InstanceKey, &'static str)> {
        let all = self.topics.dns.endpoints(view, None, service, "", &full_permissions(view));
        let name_problem = unfit_for_cluster(service.service.as_str(), &self.topics.dns);

        let with_cause = |it: dns::Endpoint| {
            endpoints::refusal(&it).or(name_problem).map(|why| (it.instance, why))
        };
        all.unwrap_or_default().into_iter().filter_map(with_cause).collect()
    }
}

/// Why a client lacks what it has requested under one name, to follow "clients of xDS".
fn trouble(slot: &Slot<Arc<Topic>>) -> Option<&'static str> {
    let origin = &slot.resource()?.origin;

    if slot.rejection.is_some() {
        Some("reject a response")
    } else if origin.is_denied {
        Some("request a service that their token may not read")
    } else if origin.is_truncated {
        Some("get only some clusters, because their token may read too many services")
    } else {
        None
    }
}

/// The finding is only a note, because anyone who reaches the port can cause it.
fn finding(cause: &'static str, clients: &BTreeSet<SocketAddr>) -> Option<Finding> {
    let example = clients.first()?.ip();
    let detail = format!("clients of xDS {cause} ({} in all, such as {example})", clients.len());
    let remedy = "run `rutter why SERVICE` on that node, which shows each client with its error";

    Some(Finding { cause, ..FindingKind::Failing.finding(detail) }.with_remedy(remedy).into_note())
}

/// The permissions to read all rows of a view.
fn full_permissions(view: &View) -> Authorizer {
    let mut token = Token::default();
    token.leave_unchecked();
    view.authorizer(&token)
}
