//! The clients whose streams we have ended. They keep their endpoints, and go on calling them.
//!
//! A client that still runs connects again and again. So it is remembered for a little longer than its next attempt can take,
//! or until it is served again.

use super::{Client, ClientState};
use crate::resources::Kind;
use crate::session::{Slot, Versioned};
use crate::target::WILDCARD;
use crate::topics::Topic;
use algorithms::sync::lock;
use model::Text;
use model::acl::SecretDigest;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// The bounds for how long a client is remembered after its last attempt.
///
/// gRPC multiplies its pause by 1.6 after each failure, up to 120 s plus 20 % of jitter. So the next pause is never
/// much longer than the time since the first refusal, and that time is added to the lower bound.
const LEAST_MEMORY: Duration = Duration::from_secs(10);
const LONGEST_MEMORY: Duration = Duration::from_secs(150);

/// The most clients that are remembered, and the most names of all of them.
const MAX_CLIENTS: usize = 10_000;
const MAX_NAMES: usize = 200_000;

/// The refused clients.
#[derive(Default)]
pub struct Refusals(Mutex<Remembered>);

#[derive(Default)]
struct Remembered {
    clients: HashMap<Identity, Refused>,
    /// An upper bound of the number of names of all clients. [`Refusals::expire`] makes it exact.
    names: usize,
    /// The addresses whose connections were refused since the last call of [`Refusals::expire`].
    turned_away: HashSet<IpAddr>,
}

/// What stays the same when a client connects again. Several programs of a machine often have the same id.
#[derive(PartialEq, Eq, Hash)]
struct Identity {
    address: IpAddr,
    id: Text,
    token: Option<SecretDigest>,
}

/// One refused client.
pub(super) struct Refused {
    pub address: SocketAddr,
    pub id: Text,
    pub cause: String,
    pub names: BTreeMap<Text, RefusedName>,
    first_refusal: Instant,
    last_refusal: Instant,
}

/// A name that a refused client has requested.
pub(super) struct RefusedName {
    pub topic: Arc<Topic>,
    pub holding: Holding,
}

/// The endpoints that a client has for a name.
#[derive(Clone)]
pub(super) enum Holding {
    Nothing,
    Known(Versioned),
    /// The client got its endpoints from another node, or has not acknowledged the last response.
    Unknown,
}

impl Identity {
    fn of(client: &Client, state: &ClientState) -> Identity {
        let token = state.caller.token.as_ref().map(|token| token.digest());
        Identity { address: client.address.ip(), id: state.id.clone(), token }
    }
}

impl Holding {
    fn of(kind: Kind, slot: &Slot<Arc<Topic>>) -> Holding {
        match &slot.accepted {
            _ if kind == Kind::Endpoints && slot.is_in_flight => Holding::Unknown,
            Some(accepted) if kind == Kind::Endpoints => Holding::Known(accepted.clone()),
            _ if slot.may_be_held => Holding::Unknown,
            _ => Holding::Nothing,
        }
    }
}

impl Refusals {
    /// Remembers a client. Returns whether it is new.
    pub(super) fn add(
        &self,
        client: &Client,
        state: &ClientState,
        cause: &str,
        now: Instant,
    ) -> bool {
        let Remembered { clients, names, .. } = &mut *lock(&self.0);
        let identity = Identity::of(client, state);
        let is_new = !clients.contains_key(&identity);
        if is_new && clients.len() >= MAX_CLIENTS {
            return true;
        }

        let refused = clients.entry(identity).or_insert_with(|| Refused {
            address: client.address,
            id: state.id.clone(),
            cause: String::new(),
            names: BTreeMap::new(),
            first_refusal: now,
            last_refusal: now,
        });
        cause.clone_into(&mut refused.cause);
        refused.last_refusal = now;

        // Endpoints come last, because they say best what the client has.
        for kind in [Kind::Listener, Kind::Endpoints] {
            for slot in state.session.slots(kind).iter().filter(|it| it.name.as_str() != WILDCARD) {
                // An existing record is replaced only if this stream knows more about what the client holds. A repeated
                // attempt that was sent nothing must not erase what an earlier stream has recorded.
                let is_listed = refused.names.contains_key(&slot.name);
                let was_served = kind == Kind::Endpoints && slot.sent.is_some();
                let knows_better = was_served || (is_new && slot.may_be_held);
                let should_record = if is_listed { knows_better } else { *names < MAX_NAMES };
                if !should_record {
                    continue;
                }

                let name = RefusedName {
                    topic: Arc::clone(&slot.topic),
                    holding: Holding::of(kind, slot),
                };
                refused.names.insert(slot.name.clone(), name);
                if !is_listed {
                    *names += 1;
                }
            }
        }
        is_new
    }

    /// Forgets the names for which a refused client has now accepted endpoints.
    pub fn on_acknowledgement(&self, client: &Client, state: &ClientState, kind: Kind) {
        let clients = &mut lock(&self.0).clients;
        if clients.is_empty() {
            return;
        }

        // A stream that is older than the refusal belongs to another program with the same id.
        let identity = Identity::of(client, state);
        let Some(refused) = clients.get_mut(&identity).filter(|it| it.first_refusal < client.began)
        else {
            return;
        };

        for slot in state.session.slots(kind) {
            let is_served = match kind {
                Kind::Endpoints => true,
                // Without routes, gRPC for Java requests no endpoints.
                Kind::Listener => {
                    state.caller.is_java
                        && slot.resource().is_some_and(|it| !it.origin.has_endpoints)
                }
                Kind::Cluster => false,
            };
            if is_served && slot.accepted.is_some() {
                refused.names.remove(&slot.name);
            }
        }
    }

    /// Notes a connection that was closed before its client could introduce itself. It counts as an attempt of every
    /// refused client at that address.
    pub(super) fn on_refused_connection(&self, address: IpAddr) {
        let turned_away = &mut lock(&self.0).turned_away;

        if turned_away.len() < MAX_CLIENTS {
            turned_away.insert(address);
        }
    }

    /// Forgets the clients that have stopped connecting.
    pub(super) fn expire(&self, now: Instant) {
        let Remembered { clients, names, turned_away } = &mut *lock(&self.0);

        for refused in clients.values_mut() {
            if turned_away.contains(&refused.address.ip()) {
                refused.last_refusal = now;
            }
        }
        turned_away.clear();

        clients.retain(|_, it| {
            let refused_for = it.last_refusal - it.first_refusal;
            now < it.last_refusal + LONGEST_MEMORY.min(LEAST_MEMORY + refused_for)
        });
        *names = clients.values().map(|it| it.names.len()).sum();
    }

    /// Calls `visit` for each name of each refused client.
    pub(super) fn for_each(&self, mut visit: impl FnMut(&Refused, &RefusedName)) {
        for refused in lock(&self.0).clients.values() {
            refused.names.values().for_each(|name| visit(refused, name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_remembered_as_long_as_its_connections_are_refused() {
        let start = Instant::now();
        let address: SocketAddr = "10.0.0.1:4000".parse().unwrap();
        let identity = Identity { address: address.ip(), id: Text::EMPTY, token: None };
        let refused = Refused {
            address,
            id: Text::EMPTY,
            cause: String::new(),
            names: BTreeMap::new(),
            first_refusal: start,
            last_refusal: start,
        };
        let refusals = Refusals::default();
        lock(&refusals.0).clients.insert(identity, refused);

        let is_remembered_after = |seconds| {
            refusals.expire(start + Duration::from_secs(seconds));
            !lock(&refusals.0).clients.is_empty()
        };

        refusals.on_refused_connection(address.ip());
        assert!(is_remembered_after(9));
        assert!(is_remembered_after(27));
        assert!(!is_remembered_after(28));
    }
}
