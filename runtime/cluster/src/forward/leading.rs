//! What only the leader does: it appends entries, confirms reads, and renews sessions and leases, for itself and for
//! the other servers.

use super::rounds::Rounds;
use crate::clock::COMPARISON_WAIT;
use crate::formats::ClusterFormat;
use crate::in_flight::InFlight;
use crate::leader::sessions::SessionTimers;
use crate::leases::board::{Board, Moment};
use crate::log::Log;
use crate::machine::Published;
use crate::network::{Handler, Kind};
use crate::protocol::leader::{self as wire, Done, Failure};
use crate::protocol::leases;
use bytes::Bytes;
use catalog::{Command, Entry, REQUEST_WINDOW, format};
use consensus::planted::{self, Bug};
use consensus::{Applied, Priority, ProposeError};
use futures_util::future::select;
use model::{SessionId, Tenant, Timestamp};
use prost::Message;
use rutter_core::{BoxFuture, ReadError};
use std::sync::Arc;
use tokio::sync::RwLock;
use tokio::time::Instant;

/// The leader's part of a server. If another one leads, each method fails without an effect.
pub(crate) struct Leading {
    pub log: Arc<dyn Log>,
    /// Held from the timestamp of an entry until it is applied; exclusively by one that sets the time, which an earlier
    /// timestamp would undo.
    pub stamping: RwLock<()>,
    pub published: Arc<Published>,
    pub in_flight: Arc<InFlight>,
    pub timers: Arc<SessionTimers>,
    pub board: Arc<Board>,
    pub format: ClusterFormat,
    /// Confirm with a majority that this server still leads.
    pub rounds: Rounds,
    /// This server's ID in the log.
    pub own: u64,
}

impl Leading {
    /// Gives an entry its timestamp, appends it and waits until it is applied here. Also returns the bytes that were written.
    pub async fn append(&self, entry: Entry) -> (Bytes, Result<Applied, Failure>) {
        self.stamp_and_append(entry, false).await
    }

    async fn stamp_and_append(
        &self,
        mut entry: Entry,
        keeps_time: bool,
    ) -> (Bytes, Result<Applied, Failure>) {
        let clock = &self.published.clock;
        if !clock.is_known() {
            select(Box::pin(clock.known()), self.log.sleep(COMPARISON_WAIT)).await;
        }
        let (_shared, _exclusive);
        if let [Command::SetTime(time)] = &mut entry.commands[..] {
            _exclusive = self.stamping.write().await;
            *time = clock.time_of_day();
        } else {
            _shared = self.stamping.read().await;
        }
        let now = clock.now();
        // A time far ahead is from before the log's was set back. It then says nothing about earlier attempts.
        let plausible = |time: Timestamp| {
            if time.0 > now.0.saturating_add(REQUEST_WINDOW) { Timestamp(1) } else { time }
        };
        entry.first_tried = entry.first_tried.map(plausible);
        entry.time = if keeps_time {
            plausible(entry.time)
        } else {
            now.max(entry.first_tried.unwrap_or(now))
        };
        let bytes = format::encode_entry(&entry);
        let priority = priority(&entry.commands);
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
        let keeps_time = entry.first_tried.is_none();
        if planted::is(Bug::NewRequestKey) {
            entry.request = None;
        }
        if planted::is(Bug::NewFirstTry) {
            entry.first_tried = None;
        }
        self.stamp_and_append(entry, keeps_time).await.1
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

    /// Executes a request about leases.
    ///
    /// A majority confirms that this server leads before it accepts a renewal. So any later leader begins to count after
    /// the holder has sent that renewal.
    pub async fn on_lease(&self, operation: leases::Operation) -> Result<leases::Reply, ReadError> {
        if matches!(operation, leases::Operation::Renew(_)) {
            self.rounds.wait().await?;
        }

        let now =
            Moment { instant: Instant::now(), time_of_day: self.published.clock.time_of_day() };
        Ok(self.board.execute(&self.published.view.load(), operation, now))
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
            Kind::Lease => {
                let operation = leases::Request::decode(body).ok().and_then(|it| it.operation);
                let unknown =
                    || Failure::Unreadable("this request about leases is unknown".to_owned());
                let reply =
                    self.on_lease(operation.ok_or_else(unknown)?).await.map_err(read_error)?;
                (0, reply.encode_to_vec().into())
            }
            _ => {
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

    if commands.iter().all(is_urgent) {
        Priority::Urgent
    } else if commands.iter().all(Command::may_use_reserve) {
        Priority::Withdrawal
    } else {
        Priority::Usual
    }
}

/// A failed read or renewal had no effect, so the sender may repeat it.
fn read_error(error: ReadError) -> Failure {
    match error {
        ReadError::Stopped => ProposeError::Stopped.into(),
        ReadError::NoLeader | ReadError::NotHeld(_) | ReadError::TooLarge(_) => {
            ProposeError::NoLeader.into()
        }
    }
}
