//! What only the leader does: it appends entries, confirms reads, and renews sessions and leases, for itself and for
//! the other servers.

use super::results::ResultSpace;
use super::rounds::Rounds;
use crate::clock::COMPARISON_WAIT;
use crate::formats::ClusterFormat;
use crate::in_flight::InFlight;
use crate::leases::board::{Board, Moment};
use crate::machine::Published;
use crate::network::{Handler, Kind};
use crate::protocol::leader::{self as wire, Done, LeaderFailure};
use crate::protocol::leases;
use crate::session_timers::SessionTimers;
use bytes::Bytes;
use catalog::drain::succession::{self, Succession};
use catalog::{Command, Entry, REQUEST_WINDOW, format};
use consensus::planted::{self, Bug};
use consensus::{Applied, Log, Priority, ProposeError};
use futures_util::future::select;
use model::{Author, SessionId, Tenant, Timestamp};
use prost::Message;
use rutter_core::{BoxFuture, ReadError};
use std::sync::Arc;
use tokio::sync::{Mutex, RwLock};
use tokio::time::Instant;
use tracing::debug;

/// The leader's part of a server. If another one leads, each method fails without an effect.
pub(crate) struct Leading {
    pub log: Arc<dyn Log>,
    /// Each entry holds this lock from getting its timestamp until it is applied.
    ///
    /// An entry that sets the log's time holds it exclusively. Otherwise an entry that was stamped
    /// by the former time could follow it, and undo the change.
    pub stamping: RwLock<()>,
    /// Held while drains pass to new instances. Otherwise one succession could forget what another has prepared.
    pub succeeding: Mutex<()>,
    pub published: Arc<Published>,
    pub in_flight: Arc<InFlight>,
    pub results: ResultSpace,
    pub timers: Arc<SessionTimers>,
    /// What the leader remembers about leases outside the log.
    pub board: Arc<Board>,
    pub format: ClusterFormat,
    /// The rounds of messages in which a majority confirms that this server still leads.
    pub rounds: Rounds,
    /// This server's ID in the log.
    pub own: u64,
}

/// Which timestamp an entry is appended with.
#[derive(Clone, Copy)]
enum Stamp {
    /// The leader's present time.
    Now,
    /// The time that the entry already has.
    Unchanged,
}

/// The leader's response to the renewal of a session.
pub(crate) struct Renewed {
    pub is_alive: bool,
    /// The position in the log at which the leader looked the session up.
    pub position: u64,
}

impl Leading {
    /// Gives an entry its timestamp, appends it and waits until it is applied here.
    /// Also returns the encoded entry, with which the caller can repeat it.
    pub async fn append(&self, entry: Entry) -> (Bytes, Result<Applied, LeaderFailure>) {
        self.append_keeping_drains(entry, Stamp::Now).await
    }

    async fn append_keeping_drains(
        &self,
        entry: Entry,
        stamp: Stamp,
    ) -> (Bytes, Result<Applied, LeaderFailure>) {
        if Succession::plan(&self.published.view.load(), &entry).is_none() {
            return self.stamp_and_append(entry, stamp).await;
        }

        // Boxed, so that this rare case does not enlarge the future of every write.
        Box::pin(self.append_with_succession(entry, stamp)).await
    }

    /// Appends a registration between the entries that pass an operator's drain on to its instance.
    async fn append_with_succession(
        &self,
        entry: Entry,
        stamp: Stamp,
    ) -> (Bytes, Result<Applied, LeaderFailure>) {
        let _alone = self.succeeding.lock().await;
        let succession = Succession::plan(&self.published.view.load(), &entry).unwrap_or_default();
        let author = entry.author.clone();

        debug!(request = %author.request, "a registration changes kept drains");
        if let Err(error) = self.change_drains(succession.preparation.clone(), &author).await {
            return (format::encode_entry(&entry), Err(error));
        }

        let (bytes, applied) = self.stamp_and_append(entry, stamp).await;
        if applied.is_ok() {
            let conclusion = succession.conclusion(&self.published.view.load());
            if let Err(error) = self.change_drains(conclusion, &author).await {
                debug!(?error, "outdated drains stay until an operator ends them");
            }
        }

        (bytes, applied)
    }

    async fn change_drains(
        &self,
        commands: Vec<Command>,
        author: &Author,
    ) -> Result<(), LeaderFailure> {
        if commands.is_empty() {
            return Ok(());
        }

        let entry =
            Entry { author: author.clone(), ..Entry::new(self.published.clock.now(), commands) };
        let (_bytes, applied) = self.stamp_and_append(entry, Stamp::Now).await;
        applied.map(drop)
    }

    async fn stamp_and_append(
        &self,
        mut entry: Entry,
        stamp: Stamp,
    ) -> (Bytes, Result<Applied, LeaderFailure>) {
        // Give the comparison of the servers' clocks a moment, since this one may be wrong.
        let clock = &self.published.clock;
        if !clock.is_known() {
            select(Box::pin(clock.known()), self.log.sleep(COMPARISON_WAIT)).await;
        }

        // Declared here, so that whichever guard is taken lives until the entry is applied.
        let _shared;
        let _exclusive;
        if let [Command::SetTime(time)] = &mut entry.commands[..] {
            _exclusive = self.stamping.write().await;
            *time = clock.time_of_day();
        } else {
            _shared = self.stamping.read().await;
        }

        let now = clock.now();
        // A time far in the future was taken before an operator set the log's time back. It says
        // nothing about when earlier attempts were made, so they are assumed to be as old as
        // possible.
        let plausible = |time: Timestamp| {
            if time.0 > now.0.saturating_add(REQUEST_WINDOW) { Timestamp(1) } else { time }
        };
        entry.first_tried = entry.first_tried.map(plausible);
        entry.time = match stamp {
            Stamp::Now => now.max(entry.first_tried.unwrap_or(now)),
            Stamp::Unchanged => plausible(entry.time),
        };

        succession::protect(&self.published.view.load(), &mut entry);
        entry.commands.iter_mut().for_each(format::normalize);

        let bytes = format::encode_entry(&entry);
        let priority = priority(&entry.commands);
        if self.format.yield_to_pinned_server().await {
            return (bytes, Err(ProposeError::NoLeader.into()));
        }
        if let Err(why) = self.format.admit(format::format_of(&bytes)) {
            return (bytes, Err(LeaderFailure::Unreadable(why)));
        }

        let space = match self.results.reserve(&self.published.view.load(), &entry) {
            Ok(space) => space,
            Err(error) => return (bytes, Err(LeaderFailure::Log(error))),
        };

        // While this guard lives, the state machine can apply the entry without decoding its bytes.
        let _in_flight = self.in_flight.insert(entry, &bytes);
        let applied = self.log.propose_as(priority, bytes.clone()).await;
        let applied = applied.map(|Applied { index, response }| Applied {
            index,
            response: space.hold_with(response),
        });

        (bytes, applied.map_err(LeaderFailure::Log))
    }

    /// Appends an entry that may have been appended before, here or by another server.
    ///
    /// An entry with `first_tried` gets a new timestamp. Any other entry keeps its timestamp,
    /// because the catalog needs one of the two to recognise a repetition whose outcome it no
    /// longer remembers.
    pub async fn append_again(&self, entry: &[u8]) -> Result<Applied, LeaderFailure> {
        let unreadable =
            |error| LeaderFailure::Unreadable(format!("write not understood: {error}"));
        let mut entry = format::decode_entry(entry).map_err(unreadable)?;
        let stamp = if entry.first_tried.is_some() { Stamp::Now } else { Stamp::Unchanged };

        // These bugs are switched on only by the simulation, to prove that it finds them.
        if planted::is(Bug::NewRequestKey) {
            entry.request = None;
        }
        if planted::is(Bug::NewFirstTry) {
            entry.first_tried = None;
        }

        let (_bytes, applied) = self.append_keeping_drains(entry, stamp).await;
        applied
    }

    /// Renews a session, after a majority has confirmed that this server leads.
    ///
    /// A new leader gives every session its full time, so the renewal holds even if this server loses its
    /// role immediately afterwards.
    pub async fn renew(&self, id: SessionId) -> Result<Renewed, ReadError> {
        self.rounds.wait().await?;

        let view = self.published.view.load_full();
        // A server holds all rows, so the lookup cannot fail.
        let row = view.session(Tenant::DEFAULT, id).ok().and_then(|session| session.value);
        let is_alive = row.is_some_and(|row| self.timers.renew(row, Instant::now()));
        Ok(Renewed { is_alive, position: view.position_of(view.index()) })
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

    /// Executes the request of another server; `protocol/leader` describes the messages.
    async fn execute(&self, kind: Kind, request: Bytes) -> Result<Done, LeaderFailure> {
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
                let renewed = self.renew(wire::session(&body)?).await.map_err(read_error)?;
                (renewed.position, Bytes::copy_from_slice(&[u8::from(renewed.is_alive)]))
            }
            Kind::Lease => {
                let operation = leases::Request::decode(body).ok().and_then(|it| it.operation);
                let Some(operation) = operation else {
                    let problem = "this request about leases is unknown";
                    return Err(LeaderFailure::Unreadable(problem.to_owned()));
                };

                let reply = self.on_lease(operation).await.map_err(read_error)?;
                (0, reply.encode_to_vec().into())
            }
            _ => {
                return Err(LeaderFailure::Unreadable(format!("{kind:?} is handled elsewhere")));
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
    } else if only_withdraws(commands) {
        // These writes keep their place in the queue, but are accepted even if the disk is nearly full.
        Priority::Withdrawal
    } else {
        Priority::Usual
    }
}

/// Whether these commands take things out of use and add nothing.
fn only_withdraws(commands: &[Command]) -> bool {
    match commands {
        // The leader writes the node of a member that has left once more, in order to own it and so be allowed to remove it.
        [before @ .., Command::PutNode(node), Command::RemoveNode(name)] if node.name == *name => {
            before.iter().all(Command::may_use_reserve)
        }
        _ => commands.iter().all(Command::may_use_reserve),
    }
}

/// A failed read or renewal had no effect, so the sender may repeat it.
fn read_error(error: ReadError) -> LeaderFailure {
    match error {
        ReadError::Stopped => ProposeError::Stopped.into(),
        ReadError::NoLeader | ReadError::NotCached(_) | ReadError::TooLarge(_) => {
            ProposeError::NoLeader.into()
        }
    }
}
