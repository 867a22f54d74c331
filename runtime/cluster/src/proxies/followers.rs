//! Finds out whether the templates and the subscribers of this node have reached the goal of a rollout.
//!
//! Unlike a proxy, a template cannot be asked about an instance. So its position must do, and it counts only for the
//! services that it reads.

use super::local::{CATCH_UP_LIMIT, lag};
use catalog::ServiceKey;
use model::{Index, Tenant};
use rutter_core::{
    CatalogReader, DelayCause, ListedServices, Position, ProxyDelay, ProxyGoal, ProxyQuestion,
    Sinks, Subscriber, Subscribers,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::timeout;

const UNACKNOWLEDGED: &str =
    "some clients have not acknowledged the change (`rutter why` there lists them)";

/// What passes instances on to clients at this node, besides its proxies.
pub(super) struct Followers {
    pub reader: Arc<dyn CatalogReader>,
    pub sinks: Arc<dyn Sinks>,
    pub subscribers: Vec<Arc<dyn Subscribers>>,
}

/// A sink whose target lists instances.
struct Listing {
    sink: String,
    position: Arc<Position>,
    services: ListedServices,
}

impl Followers {
    /// Whether no rollout has to ask this node for them.
    pub fn is_empty(&self) -> bool {
        self.subscribers.is_empty() && self.listings().is_empty()
    }

    /// Those that have not reached the goal.
    pub async fn delays(&self, question: &ProxyQuestion) -> Vec<ProxyDelay> {
        let names = question.services.iter().map(|name| name.as_str().into());
        let services =
            names.map(|name| ServiceKey::new(Tenant::DEFAULT, &name)).collect::<BTreeSet<_>>();
        let mut listings = self.listings();
        listings.retain(|listing| services.iter().any(|key| listing.services.contains(key)));

        // A client agent hears late of the changes that it has no use for, so only a concerned node waits for them.
        let is_subscribed = |all: &Arc<dyn Subscribers>| !of_services(&**all, &services).is_empty();
        if !listings.is_empty() || self.subscribers.iter().any(is_subscribed) {
            let _stays_behind = timeout(CATCH_UP_LIMIT, self.reader.reached(question.index)).await;
        }
        let newest = self.reader.view().index();

        let mut delays = Vec::new();
        for Listing { sink, position, .. } in listings {
            if position.index(newest) < Some(question.index) {
                delays.push(ProxyDelay { sink, cause: lag(&position) });
            }
        }

        for all in &self.subscribers {
            let cause = match question.goal {
                ProxyGoal::Unused => why_in_use(&**all, question),
                ProxyGoal::Served => {
                    why_not_served(&of_services(&**all, &services), question.index, newest)
                }
            };
            if let Some(cause) = cause {
                delays.push(ProxyDelay { sink: all.protocol().to_owned(), cause });
            }
        }
        delays
    }

    fn listings(&self) -> Vec<Listing> {
        let mut listings = Vec::new();

        for (sink, position) in self.sinks.positions() {
            let access = sink.split_once('/').and_then(|(kind, name)| self.sinks.find(kind, name));
            let services = access.map(|access| access.listed_services()).unwrap_or_default();

            if !services.is_empty() {
                listings.push(Listing { sink, position, services });
            }
        }
        listings
    }
}

fn of_services(all: &dyn Subscribers, services: &BTreeSet<ServiceKey>) -> Vec<Subscriber> {
    services.iter().flat_map(|service| all.of_service(service, None)).collect()
}

fn why_in_use(all: &dyn Subscribers, question: &ProxyQuestion) -> Option<DelayCause> {
    if question.instances.iter().all(|instance| all.using(instance).is_empty()) {
        return None;
    }

    Some(DelayCause::Unapplied)
}

fn why_not_served(clients: &[Subscriber], index: Index, newest: Index) -> Option<DelayCause> {
    // Waiting does not help a client that is refused.
    let mut served = clients.iter().filter(|client| client.problem.is_none()).peekable();
    served.peek()?;
    if newest < index {
        return Some(DelayCause::Unapplied);
    }

    if served.all(|client| client.is_current || client.version >= Some(index)) {
        return None;
    }

    // Anybody may subscribe, so one frozen client must only delay a deployment, and not fail it.
    Some(DelayCause::Unknown(UNACKNOWLEDGED.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_can_get_the_change_and_lacks_it_delays_a_new_instance() {
        let silent = DelayCause::Unknown(UNACKNOWLEDGED.to_owned());

        for (is_current, version, is_refused, newest, expected) in [
            (true, 3, false, 7, None),
            (false, 7, false, 9, None),
            (false, 3, false, 7, Some(silent)),
            (true, 3, false, 6, Some(DelayCause::Unapplied)),
            (false, 3, true, 6, None),
        ] {
            let client = Subscriber {
                is_current,
                id: String::new(),
                address: ([127, 0, 0, 1], 1).into(),
                name: "web".to_owned(),
                version: Some(Index(version)),
                rejected: None,
                problem: is_refused.then(String::new),
            };

            let cause = why_not_served(std::slice::from_ref(&client), Index(7), Index(newest));
            assert_eq!(cause, expected, "{client:?} at {newest}");
        }
    }
}
