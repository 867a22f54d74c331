//! What only the leader does: it appends entries, confirms reads and renews sessions, for itself and for
//! the other servers.

use super::rounds::Rounds;
use super::wire::{self, Done, Failure};
use crate::clock::Clock;
use crate::duties::sessions::SessionTimers;
use crate::formats::ClusterFormat;
use crate::in_flight::InFlight;
use crate::log::Log;
use crate::machine::Published;
use crate::network::{Handler, Kind};
use bytes::Bytes;
use catalog::{Command, Entry, format};
use consensus::planted::{self, Bug};
use consensus::{Applied, Priority, ProposeError};
use model::{SessionId, Tenant};
use seams::{BoxFuture, ReadError};
use std::sync::Arc;
use tokio::time::Instant;

/// The leader's part of a server. If another one leads, each method fails without an effect.
pub(crate) struct Leading {
    pub log: Arc<dyn Log>,
    pub clock: Arc<Clock>,
    pub published: Arc<Published>,
    pub in_flight: Arc<InFlight>,
    pub timers: Arc<SessionTimers>,
    pub format: ClusterFormat,
    /// Confirm with a majority that this server still leads.
    pub rounds: Rounds,
    /// This server's ID in the log.
    pub own: u64,
}

impl Leading {
    /// Appends an entry and waits until it is applied here. Also returns the bytes that were written.
    pub async fn append(&self, entry: Entry) -> (Bytes, Result<Applied, Failure>) {
        let (bytes, priority) = (format::encode_entry(&entry), priority(&entry.commands));
        if let Err(why) = self.format.admit(format::format_of(&bytes)) {
            return (bytes, Err(Failure::Unreadable(why)));
        }
        let _in_flight = self.in_flight.insert(entry, &bytes);
        let applied = self.log.propose(priority, bytes.clone()).await;
        (bytes, applied.map_err(Failure::Log))
    }

    /// The same for an entry that may have been appended before, here or by another server.
    ///
    /// It gets a new timestamp if it has the time of its first attempt. Otherwise it keeps its own, by which the
    /// catalog recognises a repetition whose outcome was dropped.
    pub async fn append_again(&self, entry: &[u8]) -> Result<Applied, Failure> {
        let unreadable = |error| Failure::Unreadable(format!("write not understood: {error}"));
        let mut entry = format::decode_entry(entry).map_err(unreadable)?;
        if let Some(first_tried) = entry.first_tried {
            entry.time = self.clock.now(self.published.view.load().time().max(first_tried));
        }
        if planted::is(Bug::NewRequestKey) {
            entry.request = None;
        }
        if planted::is(Bug::NewFirstTry) {
            entry.first_tried = None;
        }
        self.append(entry).await.1
    }

    /// Renews a session. Returns whether it is alive, and the position in the log of the view in which it is.
    ///
    /// A new leader gives every session its full time, so the renewal holds even if this server loses its
    /// role immediately afterwards.
    pub async fn renew(&self, id: SessionId) -> Result<(bool, u64), ReadError> {
        self.rounds.wait().await?;
        let view = self.published.view.load_full();
        // The view of a server is complete.
        let row = view.session(Tenant::DEFAULT, id).ok().and_then(|session| session.value);
        let is_alive = row.is_some_and(|row| self.timers.renew(row, Instant::now()));
        Ok((is_alive, view.position_of(view.index())))
    }

    async fn execute(&self, kind: Kind, request: Bytes) -> Result<Done, Failure> {
        let body = wire::body(request, self.own)?;
        // Waiting for an election would only delay the sender, which waits for it too.
        if !self.log.leadership().borrow().is_leader {
            return Err(ProposeError::NoLeader.into());
        }
        let (index, rest) = match kind {
            Kind::Write => {
                let applied = self.append_again(&body).await?;
                (applied.index, applied.response)
            }
            Kind::Read => (self.rounds.wait().await.map_err(read_error)?, Bytes::new()),
            Kind::Renew => {
                let renewed = self.renew(wire::session(&body)?).await;
                let (is_alive, index) = renewed.map_err(read_error)?;
                (index, Bytes::copy_from_slice(&[u8::from(is_alive)]))
            }
            Kind::Log | Kind::Operate | Kind::Agent | Kind::RootKey => {
                return Err(Failure::Unreadable(format!("{kind:?} is handled elsewhere")));
            }
        };
        Ok(Done { index, time: self.published.view.load().time(), rest })
    }
}

/// Responds to the requests of other servers.
pub(crate) struct Answering(pub Arc<Leading>);

impl Handler for Answering {
    fn answer(&self, kind: Kind, request: Bytes) -> BoxFuture<'static, Bytes> {
        let leading = Arc::clone(&self.0);
        Box::pin(async move { wire::response(&leading.execute(kind, request).await) })
    }
}

/// The priority of a write under load: results of checks and ends of sessions are urgent.
///
/// The release of a lock is not, because it must not overtake the acquisition.
pub(crate) fn priority(commands: &[Command]) -> Priority {
    let is_urgent = |command: &Command| {
        matches!(
            command,
            Command::PutCheck(_) | Command::ExpireSession(_) | Command::DestroySession(_)
        )
    };
    if commands.iter().all(is_urgent) { Priority::Urgent } else { Priority::Usual }
}

/// A failed read or renewal had no effect, so the sender may repeat it.
fn read_error(error: ReadError) -> Failure {
    match error {
        ReadError::Stopped => ProposeError::Stopped.into(),
        ReadError::NoLeader | ReadError::NotHeld(_) => ProposeError::NoLeader.into(),
    }
}
