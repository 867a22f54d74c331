//! Follows a configuration in the running HAProxy, as far as that is possible without a reload.

use super::arrivals::Arrivals;
use super::command::Command;
use super::plan::{Arrival, Plan, plan};
use super::removals::{MAX_WAITING, Removals};
use super::rules;
use super::server_counts::ServerCounts;
use super::socket::Socket;
use super::state::{self, Identity, Mode, Running};
use super::switches;
use crate::configuration::{Configuration, INDEX_VARIABLE};
use crate::routes::destination::backend_of;
use crate::settings::Runtime;
use model::Index;
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The most plans that one call of `follow` executes in a row. Replacing a server takes five, and a switch one more.
const MAX_STEPS: usize = 12;

/// How long `follow` waits for new servers to accept a connection before it continues without them.
const ARRIVAL_LIMIT: Duration = Duration::from_millis(20);

/// How often HAProxy is asked whether it is still the same process.
const IDENTITY_INTERVAL: Duration = Duration::from_secs(1);

/// How often all servers and maps are read, to notice what others have changed through the socket.
const FULL_READ_INTERVAL: Duration = Duration::from_secs(10);

/// How much of HAProxy's reply to a rejected command is quoted.
const MAX_REPLY_CHARS: usize = 200;

/// How often HAProxy may reject a command before a reload is the way out.
const MAX_REJECTIONS: u32 = 2;

/// How long a server with its predecessor's cookie must last before HAProxy is reloaded to correct that. A program that
/// keeps crashing causes no reload meanwhile.
const PROVISIONAL: Duration = Duration::from_secs(60);

/// Our model of the running HAProxy: the state that was last read from it, with our later changes applied.
pub struct Live {
    socket: Socket,
    runtime: Runtime,
    /// HAProxy's servers and maps; `None` if they must be read again.
    running: Option<Running>,
    /// The servers of `running`, once it has its words.
    server_counts: ServerCounts,
    /// Whether `running` was just read, and lacks what HAProxy does not report.
    lacks_words: bool,
    /// What HAProxy has loaded, as far as it is known.
    loaded: Option<Arc<Configuration>>,
    /// The options of the servers that were added since, by backend and name. HAProxy does not report them.
    added: BTreeMap<(String, String), String>,
    /// The configuration that HAProxy last matched, apart from `arrivals` and `removals`; `None` if in doubt.
    matched: Option<Arc<Configuration>>,
    /// The new servers that get traffic as soon as they accept a connection.
    arrivals: Arrivals,
    /// The old servers that are deleted as soon as their connections have ended.
    removals: Removals,
    /// When each backend of [`Plan::provisional`] needs its reload.
    provisional: BTreeMap<String, Instant>,
    rejected: BTreeMap<Command, Rejections>,
    /// Whether [`Live::follow`] stopped before it ran out of commands, and must be called again at once.
    has_more_steps: bool,
    reloads: Reloads,
    /// When a switch stops waiting for servers that do not accept connections.
    switch_due: Option<Instant>,
    /// The worker that was last told [`Configuration::index`], and that index.
    stamped: Option<(u32, Index)>,
    next_identity_check: Instant,
    next_read: Instant,
}

/// How HAProxy's reloads go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reloads {
    /// None runs, and the last has succeeded.
    Idle,
    /// It is loading a file, whose map of routes would take a switch back. So no route is switched meanwhile.
    Loading,
    /// The last has failed, so a backend that HAProxy lacks may never come.
    Failing,
}

/// How HAProxy has rejected one command since the last reload.
#[derive(Default)]
struct Rejections {
    count: u32,
    last_reply: String,
}

/// The result of following a configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Followed {
    /// Why the state of HAProxy is not known.
    pub error: Option<String>,
    /// The hash of what HAProxy has loaded; empty if its file is not ours.
    pub structure: String,
    /// Why a reload is needed for the remaining changes, if it is.
    pub reload: Option<String>,
    /// Whether everything that is possible is done.
    pub is_done: bool,
    /// How many commands have succeeded, and how many have failed.
    pub commands: (u64, u64),
    /// What is wrong with servers.
    pub diagnostics: Vec<Finding>,
}

impl Live {
    /// Does not connect yet. Connections to removed servers are closed after `drain_timeout`.
    pub fn new(socket: Socket, runtime: Runtime, drain_timeout: Duration) -> Live {
        let now = Instant::now();
        Live {
            socket,
            runtime,
            running: None,
            server_counts: ServerCounts::default(),
            lacks_words: false,
            loaded: None,
            matched: None,
            added: BTreeMap::new(),
            arrivals: Arrivals::default(),
            removals: Removals::new(drain_timeout),
            provisional: BTreeMap::new(),
            rejected: BTreeMap::new(),
            has_more_steps: false,
            reloads: Reloads::Idle,
            switch_due: None,
            stamped: None,
            next_identity_check: now + IDENTITY_INTERVAL,
            next_read: now + FULL_READ_INTERVAL,
        }
    }

    /// The state as it is known; `None` if HAProxy does not respond.
    pub fn running(&self) -> Option<&Running> {
        self.running.as_ref()
    }

    /// The servers as [`Live::follow`] has left them; none if HAProxy does not respond.
    pub fn server_counts(&self) -> ServerCounts {
        if self.running.is_some() { self.server_counts.clone() } else { ServerCounts::default() }
    }

    /// Reads the state, unless it is known. [`Live::follow`] reports why that fails.
    pub async fn refresh(&mut self) -> Option<&Running> {
        if self.running.is_none() {
            self.matched = None;
            self.running = self.fetch().await.ok();
            self.lacks_words = true;
        }
        self.running.as_ref()
    }

    /// The [`Configuration::index`] that HAProxy has from its file, or was told since.
    pub async fn index(&self) -> Option<Index> {
        let replies = self.socket.execute(&[format!("get var {INDEX_VARIABLE}")]).await.ok()?;
        let (_, value) = replies[0].split_once("value=<")?;

        Some(Index(value.strip_suffix('>')?.parse().ok()?))
    }

    /// How many servers are out of use and wait for the end of their connections.
    pub fn removals(&self) -> usize {
        self.removals.len()
    }

    /// HAProxy may be another process by now, with other servers: its state is read before the next change.
    pub fn expect_another(&mut self) {
        self.running = None;
    }

    /// Notes how HAProxy's reloads go.
    pub fn set_reloads(&mut self, reloads: Reloads) {
        self.reloads = reloads;
    }

    /// Notes that HAProxy has loaded this configuration, which discards all changes made at run time.
    pub fn loaded(&mut self, configuration: Arc<Configuration>) {
        self.loaded = Some(configuration);
        self.running = None;
        self.rejected.clear();
        self.provisional.clear();
        self.added.clear();
    }

    /// Changes the servers and maps of HAProxy to match the configuration.
    ///
    /// Plans and executes in turns, because a step such as removing a server depends on the success of the one before.
    pub async fn follow(&mut self, desired: &Arc<Configuration>) -> Followed {
        let mut followed = Followed::default();
        let before = self.matched.take();
        let mut backends = before.and_then(|before| self.changed_backends(&before, desired));
        self.has_more_steps = true;
        self.switch_due = None;

        for _ in 0..MAX_STEPS {
            if self.running.is_none() || self.lacks_words {
                backends = None;
                if let Err(error) = self.read(desired).await {
                    followed.error = Some(error.to_string());
                    self.has_more_steps = false;
                    return followed;
                }
            }

            let Some(running) = &self.running else { break };
            let Plan { mut commands, arrivals, reload, provisional } =
                plan(running, desired, self.runtime, backends.as_ref());
            if let (None, Some(loaded)) = (&backends, &self.loaded) {
                commands.extend(rules::plan(running, loaded, desired));
            }

            let overdue = self.note_provisional(provisional, backends.as_ref());
            followed.reload = followed.reload.or(reload).or(overdue);
            self.arrivals.expect(arrivals, backends.as_ref());
            self.removals.retain(&commands, backends.as_ref());

            let mut commands = self.sendable_commands(commands, &mut followed);
            if commands.is_empty() {
                let arrived = self.arrivals.accepted(ARRIVAL_LIMIT).await;
                commands.extend(arrived.into_iter().map(put_into_use));
            }
            if commands.is_empty() {
                commands = self.switches(desired, &mut followed);
            }
            if commands.is_empty() {
                self.has_more_steps = false;
                followed.is_done &= !self.arrivals.are_expected();
                self.matched = followed.reload.is_none().then(|| Arc::clone(desired));
                break;
            }

            // Only the backends that these commands change can have a further step.
            backends = Some(commands.iter().filter_map(|it| self.affected_by(it)).collect());
            self.execute(commands, &mut followed).await;
        }

        self.stamp(desired.index).await;
        match &self.running {
            Some(running) => followed.structure = running.identity.structure.clone(),
            None => followed.error = Some("it does not respond to a change".to_owned()),
        }
        followed.diagnostics = self
            .arrivals
            .overdue()
            .map(|(arrival, error)| overdue_diagnostic(arrival, error))
            .collect();
        followed
    }

    /// The backend whose servers a command changes, or that it makes a route leave.
    fn affected_by(&self, command: &Command) -> Option<String> {
        let backend = match command {
            Command::SetEntry { map, key, .. } | Command::DeleteEntry { map, key } => {
                backend_of(self.running.as_ref()?.maps.get(map)?.get(key)?)
            }
            _ => command.backend()?,
        };
        Some(backend.to_owned())
    }

    /// Tells HAProxy how new its state is. Its file can be much older, above all on a full disk.
    async fn stamp(&mut self, index: Index) {
        let stamp = self.running.as_ref().map(|running| (running.identity.pid, index));
        if stamp.is_none() || stamp == self.stamped || index == Index(0) {
            return;
        }

        let set = format!("set var {INDEX_VARIABLE} int({})", index.0);
        if self.socket.execute(&["experimental-mode on".to_owned(), set]).await.is_ok() {
            self.stamped = stamp;
        }
    }

    /// The changes of the map of routes that are possible now. Sets `is_done` if no others are needed.
    fn switches(&mut self, desired: &Configuration, followed: &mut Followed) -> Vec<Command> {
        let Some(running) = &self.running else { return Vec::new() };
        let is_unreachable =
            |backend: &str| self.arrivals.overdue().any(|(arrival, _)| arrival.backend == backend);

        // It is read first, so that a server which becomes overdue during the plan is not missed.
        let next_overdue = self.arrivals.next_overdue();
        let mut planned = switches::plan(running, desired, is_unreachable);
        if self.reloads == Reloads::Failing {
            planned.commands.extend(switches::close_unprotected(running, desired));
        }
        self.switch_due = if planned.has_waiting { next_overdue } else { None };

        followed.is_done = planned.commands.is_empty() && !planned.has_waiting;
        if followed.is_done
            && let Some(running) = &mut self.running
            && let Some(map) = &desired.route_map
        {
            running.share_routes(map);
        }
        if followed.is_done || self.reloads == Reloads::Loading {
            return Vec::new();
        }

        if self.runtime == Runtime::None || !planned.commands.iter().all(Command::is_plain) {
            followed.reload.get_or_insert_with(|| "other routes".to_owned());
            return Vec::new();
        }
        self.sendable_commands(planned.commands, followed)
    }

    /// Notes which of the planned backends are provisional now. Returns the reason for a reload if one has lasted.
    fn note_provisional(
        &mut self,
        found: BTreeSet<String>,
        planned: Option<&BTreeSet<String>>,
    ) -> Option<String> {
        let now = Instant::now();
        let is_unplanned =
            |backend: &String| planned.is_some_and(|planned| !planned.contains(backend));
        self.provisional.retain(|backend, _| found.contains(backend) || is_unplanned(backend));

        for backend in found {
            self.provisional.entry(backend).or_insert(now + PROVISIONAL);
        }

        let (backend, _) = self.provisional.iter().find(|(_, due)| **due <= now)?;
        Some(format!("the server of backend {backend} needs a cookie of its own"))
    }

    /// The backends that have changed or have servers waiting for a step. `None` means that everything must be planned.
    fn changed_backends(
        &self,
        before: &Configuration,
        desired: &Configuration,
    ) -> Option<BTreeSet<String>> {
        if before.maps != desired.maps
            || before.frontends != desired.frontends
            || before.vacant_rules != desired.vacant_rules
            || before.sections.len() != desired.sections.len()
        {
            return None;
        }

        let waiting = self.arrivals.backends().chain(self.removals.due_backends(Instant::now()));
        let mut changed: BTreeSet<String> = waiting.map(str::to_owned).collect();
        for (old, new) in before.sections.iter().zip(&desired.sections) {
            // An unchanged section is shared between the configurations.
            if !Arc::ptr_eq(old, new) {
                let old = old.backend.as_ref()?;
                let new = new.backend.as_ref()?;
                if old.name != new.name {
                    return None;
                }
                changed.insert(new.name.clone());
            }
        }
        Some(changed)
    }

    /// Selects the commands to send now. A deletion waits until it is due, and a command that HAProxy keeps rejecting
    /// is dropped in favour of a reload.
    fn sendable_commands(
        &mut self,
        commands: Vec<Command>,
        followed: &mut Followed,
    ) -> Vec<Command> {
        let now = Instant::now();
        let mut possible = Vec::new();
        for command in commands {
            match self.rejected.get(&command) {
                Some(Rejections { count, last_reply }) if *count >= MAX_REJECTIONS => {
                    let reason = || format!("HAProxy rejects `{}`: {last_reply}", command.text());
                    followed.reload.get_or_insert_with(reason);
                }
                _ => possible.extend(self.removals.due(command, now)),
            }
        }

        if self.removals.len() > MAX_WAITING {
            let reason = || format!("more than {MAX_WAITING} servers are out of use");
            followed.reload.get_or_insert_with(reason);
        }
        possible
    }

    /// Sends the commands, and records their results. If HAProxy's state is then in doubt, it is read again later.
    async fn execute(&mut self, commands: Vec<Command>, followed: &mut Followed) {
        let texts: Vec<String> = commands.iter().map(Command::text).collect();
        let replies = match &self.running {
            Some(running) if commands.iter().any(Command::is_for_one_worker) => {
                self.socket.execute_in(running.identity.pid, &texts).await
            }
            _ => self.socket.execute(&texts).await,
        };
        let Ok(replies) = replies else {
            // Some may have been executed.
            self.running = None;
            return;
        };

        let changed =
            BTreeSet::from_iter(commands.iter().filter_map(Command::backend).map(str::to_owned));
        let (succeeded, failed) = &mut followed.commands;
        let mut must_read = false;
        for (command, reply) in commands.into_iter().zip(replies) {
            let is_delete = matches!(command, Command::Delete { .. });
            if command.has_succeeded(&reply) {
                *succeeded += 1;
                self.record_success(command);
            } else if is_delete && reply.starts_with("Server still has connections") {
                // It is attempted again later.
            } else if !matches!(command, Command::Cut { .. }) {
                *failed += 1;
                must_read = true;
                self.record_rejection(command, &reply);
            }
        }

        if must_read {
            self.running = None;
        }
        if let Some(running) = &self.running {
            changed.iter().for_each(|backend| self.server_counts.count_again(backend, running));
        }
    }

    fn record_success(&mut self, command: Command) {
        if let Some(running) = &mut self.running {
            running.apply(&command);
        }

        match command {
            Command::Add { backend, server, words, .. } => {
                self.added.insert((backend, server), words);
            }
            Command::Delete { backend, server } => {
                self.added.remove(&(backend, server));
            }
            _ => {}
        }
    }

    fn record_rejection(&mut self, command: Command, reply: &str) {
        let first_line = reply.lines().next().unwrap_or_default();
        let rejections = self.rejected.entry(command).or_default();
        rejections.count += 1;
        rejections.last_reply = first_line.chars().take(MAX_REPLY_CHARS).collect();
    }

    /// Reads HAProxy's state, and adds the servers' options from what was loaded and added.
    async fn read(&mut self, desired: &Arc<Configuration>) -> io::Result<()> {
        let mut running = match self.running.take() {
            Some(running) => running,
            None => self.fetch().await?,
        };
        self.lacks_words = false;

        running.learn_added(&self.added);
        running.learn_words(self.loaded.get_or_insert_with(|| Arc::clone(desired)));
        self.server_counts = ServerCounts::new(&running, desired);
        self.running = Some(running);
        self.next_read = Instant::now() + FULL_READ_INTERVAL;
        Ok(())
    }

    async fn fetch(&self) -> io::Result<Running> {
        let queries = [
            "show info",
            "show backend",
            "show servers state",
            "show map",
            state::SHOW_FRONTENDS,
            "show acl",
        ];
        let replies = self.socket.execute(&queries.map(str::to_owned)).await?;

        let unexpected = || io::Error::new(io::ErrorKind::InvalidData, "unexpected response");
        let identity = Identity::parse(&replies[0]).ok_or_else(unexpected)?;
        let backends = state::backends(&replies[1], &replies[2]).ok_or_else(unexpected)?;

        let paths = state::map_paths(&replies[3]);
        let queries: Vec<String> = paths.iter().map(|path| format!("show map {path}")).collect();
        let entries = self.socket.execute(&queries).await?;
        let entries = entries.iter().map(|reply| state::map_entries(reply));
        let maps = paths.into_iter().zip(entries).collect();

        let frontends = state::frontends(&replies[4]);
        Ok(Running { identity, backends, frontends, acls: rules::acls(&replies[5]), maps })
    }

    /// Resolves when [`Live::follow`] has something to do, or HAProxy is not as it was. Can be dropped at any time.
    pub async fn changed(&mut self) {
        while !self.has_more_steps {
            // A reload that is overdue was requested already.
            let reloads = self.provisional.values().copied().filter(|due| *due > Instant::now());
            let due = reloads.chain(self.removals.next()).chain(self.switch_due).min();

            tokio::select! {
                () = self.arrivals.changed() => return,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => return,
                () = sleep_until(self.next_identity_check) => {}
            }

            self.next_identity_check = Instant::now() + IDENTITY_INTERVAL;
            if !self.is_as_before().await {
                self.running = None;
                return;
            }
        }
    }

    /// Checks that the process is the same and, at longer intervals, that its servers and maps are.
    ///
    /// The known state is taken out meanwhile. If HAProxy hangs and this call is cancelled, the state is thus read again.
    async fn is_as_before(&mut self) -> bool {
        let Some(before) = self.running.take() else { return false };

        if Instant::now() < self.next_read {
            let info = self.socket.execute(&["show info".to_owned()]).await;
            let identity = info.ok().and_then(|replies| Identity::parse(&replies[0]));
            let is_same = identity.as_ref() == Some(&before.identity);
            self.running = is_same.then_some(before);
            return is_same;
        }

        let Ok(mut now) = self.fetch().await else { return false };
        // HAProxy does not report the options of servers, so they are carried over before the comparison.
        now.take_words(&before);
        let is_same = now == before;
        self.next_read = Instant::now() + FULL_READ_INTERVAL;

        // The earlier state shares memory with the desired one.
        self.running = is_same.then_some(before);
        is_same
    }
}

fn put_into_use(Arrival { backend, server, .. }: Arrival) -> Command {
    Command::Set { backend, server, mode: Mode::Ready }
}

fn overdue_diagnostic(arrival: &Arrival, error: &str) -> Finding {
    let Arrival { backend, server, address } = arrival;
    let detail = format!(
        "backend {backend}: server {server} at {address}: {error}; it gets traffic as soon as it accepts a connection"
    );
    Finding::remark("server does not accept connections", detail)
}

#[cfg(test)]
mod tests;
