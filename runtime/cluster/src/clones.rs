//! Stops one of two servers that have the same ID in the log, because a data directory was copied.
//!
//! Both would cast the same vote, and both could lead. So a server *challenges* each address at which a copy may run: it
//! sends a *claim* that describes itself, and the copy responds with its own claim. Both then apply the same rules to
//! decide which of them *yields*, that is, stops:
//!
//! | in this order, the copy keeps running that | because |
//! |---|---|
//! | has not yielded already | a copy that has yielded is stopping |
//! | has a leader together with other servers | the cluster works with it |
//! | has run clearly longer | it may have acknowledged writes since the copy was made |
//! | is at the address that the log had at its start | the copy is on another machine |
//! | has the higher random number | – |
//!
//! Decision 0037.

use crate::clock::Clock;
use crate::network::{Handler, Kind, Messenger};
use crate::protocol::servers::Claim;
use crate::tags::{server_address, servers};
use bytes::Bytes;
use consensus::planted::{self, Bug};
use consensus::{Consensus, Server};
use futures_util::future::{Either, select};
use gossip::{Gossip, Status};
use prost::Message;
use rutter_core::{BoxFuture, Finding, FindingKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::warn;

/// The time between two claims to an address.
const INTERVAL: Duration = Duration::from_secs(2);

/// The time for a response. The start of a server at a new address waits for as long.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// For how long after its start a server challenges its former address.
const FORMER_ADDRESS_TIME: Duration = Duration::from_secs(600);

/// How many times an address is challenged after gossip has reported a node with this server's node ID there.
const MAX_ATTEMPTS: usize = 5;

/// By how much longer a server must have run for that to count.
const CLEARLY_LONGER_MS: u64 = 10_000;

/// For how long a clone that was stopped is reported.
const REPORTED_TIME: Duration = Duration::from_secs(60);

impl Claim {
    /// Whether this server must stop in favour of the other, by the table at the top of this file.
    fn yields_to(&self, other: &Claim) -> bool {
        let rank = |one: &Claim, other: &Claim| {
            let is_older = one.uptime_ms.saturating_sub(other.uptime_ms) > CLEARLY_LONGER_MS;
            (!one.has_yielded, one.works_with_others, is_older, !one.has_moved, one.run)
        };

        rank(self, other) < rank(other, self)
    }
}

/// A server's search for clones of itself.
pub(crate) struct Clones {
    /// The parts of its claim that never change.
    own: Claim,
    consensus: Consensus,
    /// Must send to the address that it is given, and not look the server up by its ID, which both copies share.
    messenger: Arc<dyn Messenger>,
    clock: Arc<Clock>,
    started: Duration,
    /// The server to which this one has yielded.
    winner: watch::Sender<Option<Claim>>,
    /// The last clone that has yielded to this server.
    loser: watch::Sender<Option<StoppedClone>>,
}

#[derive(Clone)]
struct StoppedClone {
    claim: Claim,
    /// This server's uptime when the clone yielded.
    at: Duration,
}

impl Clones {
    pub fn new(
        own: Claim,
        consensus: Consensus,
        messenger: Arc<dyn Messenger>,
        clock: Arc<Clock>,
    ) -> Arc<Clones> {
        let started = clock.monotonic();

        Arc::new(Clones {
            own,
            consensus,
            messenger,
            clock,
            started,
            winner: watch::Sender::default(),
            loser: watch::Sender::default(),
        })
    }

    /// Challenges the other address that the log has or had for this server. If this server has yielded, returns the
    /// name and address of the server that keeps running.
    pub async fn find_winner(&self) -> Option<String> {
        let status = self.consensus.status();
        let recorded = crate::log::all(&status).find(|it| it.id == status.node_id);
        let recorded = recorded.map(|it| it.address.clone()).filter(|it| *it != self.own.address);
        let former = if self.uptime() < FORMER_ADDRESS_TIME { status.former_address } else { None };

        if let Some(address) = recorded.or(former) {
            self.challenge(address).await;
        }

        self.winner.borrow().as_ref().map(|it| format!("{} at {}", it.name, it.address))
    }

    /// Repeats [`Clones::find_winner`] until this server has yielded, after its own challenge or another server's.
    pub async fn until_yielded(&self) -> String {
        let mut changes = self.winner.subscribe();
        loop {
            if let Some(winner) = self.find_winner().await {
                return winner;
            }
            select(Box::pin(changes.changed()), self.consensus.sleep(INTERVAL)).await;
        }
    }

    /// Challenges the nodes that share this server's node ID or its ID in the log, for as long as gossip runs.
    pub async fn follow_gossip(self: Arc<Self>, gossip: Gossip) {
        let mut duplicate = gossip.duplicate();
        let mut members = gossip.members();
        let own = self.consensus.status().node_id;
        let mut attempts = MAX_ATTEMPTS;
        let advertised = self.own.address.parse::<std::net::SocketAddr>();
        let is_advertised_elsewhere = advertised.is_ok_and(|it| !net::host::is_own(it.ip()));

        loop {
            let now = Arc::clone(&members.borrow_and_update());
            let with_same_id =
                servers(&now).filter(|(it, tags)| tags.log == own && it.status == Status::Alive);
            let mut suspects: Vec<_> =
                with_same_id.map(|(it, tags)| server_address(it, &tags)).collect();
            if attempts > 0 {
                attempts -= 1;
                suspects.push(duplicate.borrow().clone());
            }
            suspects.retain(|address| !address.is_empty() && *address != self.own.address);

            // The configuration of a copy may still advertise the address of the original.
            if is_advertised_elsewhere && self.uptime() < FORMER_ADDRESS_TIME {
                suspects.push(self.own.address.clone());
            }

            for address in &suspects {
                self.challenge(address.clone()).await;
            }

            tokio::select! {
                Ok(()) = duplicate.changed() => attempts = MAX_ATTEMPTS,
                Ok(()) = members.changed() => {}
                () = self.consensus.sleep(INTERVAL), if !suspects.is_empty() => {}
                else => return,
            }
        }
    }

    /// A clone that was stopped recently.
    pub fn finding(&self) -> Option<Finding> {
        let StoppedClone { claim: Claim { name, address, .. }, at } =
            self.loser.borrow().clone()?;
        let text = format!(
            "{name} at {address} is a clone of the server {}, and has stopped",
            self.own.name
        );

        (self.uptime() < at + REPORTED_TIME).then(|| FindingKind::Clone.about(&name, text))
    }

    /// Exchanges claims with the process at this address, if one responds there.
    async fn challenge(&self, address: String) {
        let mut own = self.claim();
        // If another process responds at this server's own address, this one is not there.
        own.has_moved |= address == own.address;
        // A planted bug is a deliberate fault that exists only in the simulation.
        if own.has_yielded || planted::is(Bug::UnnoticedClone) {
            return;
        }

        let to = Server { id: self.consensus.status().node_id, address };
        let call = self.messenger.call(to, Kind::Claim, own.encode_to_vec().into());
        if let Either::Left((Ok(response), _)) = select(call, self.consensus.sleep(TIMEOUT)).await {
            self.decide(&own, response);
        }
    }

    /// Records which of the two servers yields. `other` is the other server's encoded claim.
    fn decide(&self, own: &Claim, other: Bytes) {
        // `run` is random for each process. If it is equal, this process has reached itself at another address.
        let Some(other) = Claim::decode(other).ok().filter(|it| it.run != own.run) else { return };

        if own.yields_to(&other) {
            self.winner.send_replace(Some(other));
        } else {
            warn!(
                node = other.name,
                address = other.address,
                "a clone of this server was found, and stops"
            );
            self.loser.send_replace(Some(StoppedClone { claim: other, at: self.uptime() }));
        }
    }

    fn claim(&self) -> Claim {
        let status = self.consensus.status();
        let has_leader = self.consensus.leadership().borrow().leader.is_some();

        Claim {
            has_yielded: self.winner.borrow().is_some(),
            works_with_others: has_leader && status.voters.len() > 1,
            uptime_ms: crate::protocol::agents::millis(self.uptime()),
            has_moved: status.former_address.is_some(),
            ..self.own.clone()
        }
    }

    fn uptime(&self) -> Duration {
        self.clock.monotonic().saturating_sub(self.started)
    }
}

impl Handler for Clones {
    fn answer(&self, _: Kind, request: Bytes) -> BoxFuture<'static, Bytes> {
        let own = self.claim();
        self.decide(&own, request);
        Box::pin(std::future::ready(own.encode_to_vec().into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_one_of_two_servers_yields() {
        let claim = |run, uptime_s: u64, has_moved| Claim {
            run,
            uptime_ms: uptime_s * 1000,
            has_moved,
            ..Claim::default()
        };
        for (winner, loser) in [
            (claim(2, 0, true), claim(1, 5, true)),
            (claim(1, 0, false), claim(2, 5, true)),
            (claim(1, 60, true), claim(2, 5, false)),
            (Claim { works_with_others: true, ..claim(1, 0, true) }, claim(2, 60, false)),
            (claim(1, 0, true), Claim { has_yielded: true, ..claim(2, 60, false) }),
        ] {
            assert!(loser.yields_to(&winner) && !winner.yields_to(&loser), "{winner:?} {loser:?}");
        }
    }
}
