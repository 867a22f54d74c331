//! Generates random logs from a seed. They use few names, so that every command, reply and refusal
//! occurs within a few hundred entries; a test checks that with [`Counts`].

mod operations;

use catalog::drain::kept::{InstanceDrain, KeptDrain};
use catalog::steering::{Change, Selector, Steer, WeightRule};
use catalog::{
    Applied, Claim, Command, Entry, HistoryLimits, KvCondition, KvRowKey, KvWrite, NodeKey,
    Operation, Outcome, REQUEST_WINDOW, Rejection, Reply, TakeLease, Tenure, View, apply,
};
use model::{
    App, Author, Behavior, Check, CheckId, DefinedApp, Index, Instance, InstanceId, KvKey, Mesos,
    MesosTask, Nanos, Node, NodeName, Origin, Owner, RequestKey, ServiceCheck, ServiceName,
    Session, SessionId, Status, Tenant, Text, Timestamp,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

pub const NODES: [&str; 5] = ["n1", "N1", "n2", "db.example", "Ökonom"];
pub const INSTANCES: [&str; 4] = ["web-1", "WEB-1", "web-2", "cache"];
pub const SERVICES: [&str; 3] = ["web", "Web", "cache"];
pub const CHECKS: [&str; 4] = ["serfHealth", "alive", "web-1-http", "ttl"];
pub const KEYS: [&str; 7] = ["a", "a/b", "a/b/c", "a/bc", "b", "lock", ""];
const APPS: [&str; 2] = ["/web", "/cache"];
const TASK_ROWS: [&str; 2] = ["marathon:t", "mesos:t"];
const OWNERS: [&str; 5] = ["http", "agent/n1", "agent/n2", "source/marathon/main", "leader"];

/// The commands of sources make the others rarer, so the first logs do without them.
const FIRST_SEED_WITH_SOURCES: u64 = 12;

const HELD: &str = "a server holds everything";

/// How often each command, reply or refusal occurred, by name.
pub type Counts = BTreeMap<String, usize>;

/// Random choices. Tests name the seeds of particular logs, so the sequence must not change.
pub struct Dice(testkit::rng::Rng);

impl Dice {
    pub fn new(seed: u64) -> Dice {
        Dice(testkit::rng::Rng::split_mix(seed))
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.0.below(limit as u64) as usize
    }

    pub fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    pub fn pick<'t, T: ?Sized>(&mut self, from: &[&'t T]) -> &'t T {
        from[self.below(from.len())]
    }

    fn uuid(&mut self, kind: u128, below: usize) -> Uuid {
        Uuid::from_u128((kind << 64) | self.below(below) as u128)
    }
}

/// Generates a log entry by entry, depending on the view after the previous ones.
pub struct Writer {
    pub dice: Dice,
    pub view: View,
    pub counts: Counts,
    /// Whether it also writes apps, tasks of two sources, and leases with a tenure.
    has_sources: bool,
    time: u64,
    index: u64,
    sent: Vec<(Entry, Outcome, u64)>,
}

/// A log of this many entries, with the counts of what occurred in it.
pub fn log(seed: u64, length: usize) -> (Vec<(Index, Entry)>, Counts) {
    let mut writer = Writer::of_any_kind(seed);
    let log = (0..length).map(|_| writer.step().0).collect();
    (log, writer.counts)
}

impl Writer {
    pub fn new(seed: u64) -> Writer {
        let view = View::default();
        Writer {
            dice: Dice::new(seed),
            view,
            counts: Counts::new(),
            has_sources: false,
            time: 1_000_000,
            index: 100,
            sent: Vec::new(),
        }
    }

    /// The same, and from [`FIRST_SEED_WITH_SOURCES`] on with the commands of sources.
    pub fn of_any_kind(seed: u64) -> Writer {
        Writer { has_sources: seed >= FIRST_SEED_WITH_SOURCES, ..Writer::new(seed) }
    }

    /// Applies these commands as the next entry.
    pub fn write(&mut self, commands: Vec<Command>) {
        self.index += 1;
        self.view =
            apply(&self.view, [(Index(self.index), Entry::new(Timestamp(self.time), commands))])
                .view;
    }

    /// Generates and applies the next entry.
    pub fn step(&mut self) -> ((Index, Entry), Applied) {
        self.index += 1 + u64::from(self.dice.one_in(5));
        let entry = self.entry();
        let at = (Index(self.index), entry);
        let before = self.view.clone();
        let applied = apply(&before, [at.clone()]);
        self.view = applied.view.clone();
        self.count(&before, &at.1, &applied);
        (at, applied)
    }

    fn entry(&mut self) -> Entry {
        self.time += match self.dice.below(40) {
            0 => 70_000,
            1 => 0,
            _ => self.dice.below(3_000) as u64,
        };
        if self.dice.one_in(12) && !self.sent.is_empty() {
            let which = self.sent.len() - 1 - self.dice.below(self.sent.len().min(10));
            let mut again = self.sent[which].0.clone();
            match self.dice.below(6) {
                0..2 => {
                    again.time = Timestamp(self.time);
                    again.first_tried = None;
                }
                // Forwarded to another leader, which gives it a new timestamp.
                2..4 => {
                    again.first_tried = Some(first_tried(&again));
                    again.time = Timestamp(self.time);
                }
                _ => {}
            }
            return again;
        }
        let late = if self.dice.one_in(20) { 5_000 } else { 0 };
        let owner = Owner::new(self.dice.pick(&OWNERS));
        let request = RequestKey {
            client: self.dice.uuid(3, 3),
            sequence: self.index * 2 + self.dice.below(2) as u64,
        };
        let count = if self.dice.one_in(4) { 1 + self.dice.below(4) } else { 1 };
        let tenant = self.tenant();
        let lease = self.view.lease(tenant, &owner).map(|lease| lease.term);
        let known = Timestamp(self.view.time().0 + 1);
        Entry {
            time: Timestamp(self.time - late),
            author: Author {
                actor: Text::new(owner.as_str()),
                origin: [Origin::Http, Origin::Agent, Origin::Leader][self.dice.below(3)],
                remote: Text::new("127.0.0.1:4000"),
                request: Text::from(format!("r{}", self.index)),
            },
            claim: if self.dice.one_in(2) { Claim::Explicit } else { Claim::Reconcile },
            owner,
            tenant,
            request: (!self.dice.one_in(3)).then_some(request),
            first_tried: self.dice.one_in(5).then_some(known),
            fence: if self.dice.one_in(10) { Some(Index(self.index)) } else { lease },
            commands: (0..count).map(|_| self.command()).collect(),
        }
    }

    fn tenant(&mut self) -> Tenant {
        Tenant(u32::from(self.dice.one_in(10)))
    }

    fn command(&mut self) -> Command {
        match self.dice.one_in(5) {
            true => Command::Transact(self.operations()),
            false => self.single_command(),
        }
    }

    fn single_command(&mut self) -> Command {
        if self.has_sources && self.dice.one_in(4) {
            return self.command_of_source();
        }
        if self.has_sources && self.dice.one_in(10) {
            return self.steering();
        }

        match self.dice.below(42) {
            0..4 => Command::PutNode(self.node()),
            4 => Command::EnsureNode(self.node_name()),
            5..10 => Command::PutInstance(Box::new(self.instance())),
            10..16 => Command::PutCheck(Box::new(self.check())),
            16 => Command::RemoveNode(self.node_name()),
            17..19 => Command::RemoveInstance(self.node_name(), self.instance_id()),
            19 => Command::RemoveCheck(self.node_name(), self.check_id()),
            20..27 => Command::KvPut(self.kv_write()),
            27..29 => {
                let key = self.key();
                let unchanged = self.dice.one_in(2).then(|| self.known_index(&key));
                Command::KvDelete(key, unchanged)
            }
            29 => Command::KvDeleteTree(self.key()),
            30..33 => Command::CreateSession(Box::new(self.session())),
            33 => Command::DestroySession(self.session_id()),
            34 => Command::ExpireSession(self.session_id()),
            35 => Command::ReapTombstones(Index(self.index - self.dice.below(30) as u64)),
            36..39 => Command::HoldInstance(self.node_name(), self.instance_id()),
            39 => Command::EndHolds(Timestamp(self.time - self.dice.below(100_000) as u64)),
            40 => Command::TakeLease(self.take_lease()),
            _ => Command::SetHistoryLimits(self.limits()),
        }
    }

    /// Usually with the term of one of the leases or for a new one.
    fn take_lease(&mut self) -> TakeLease {
        let owner = Owner::new(self.dice.pick(&OWNERS));
        let lease = self.view.lease(Tenant::DEFAULT, &owner).map(|lease| lease.term);
        let holder = (!self.dice.one_in(4)).then(|| self.node_name());
        TakeLease { holder, expected: lease, tenure: None }
    }

    fn command_of_source(&mut self) -> Command {
        match self.dice.below(7) {
            0 => Command::PutApp(Box::new(self.app())),
            1 => Command::RemoveApp(self.dice.pick(&APPS).into()),
            2..5 => Command::PutInstance(Box::new(self.task())),
            5 => Command::EndTask(self.node_name(), self.dice.pick(&TASK_ROWS).into()),
            _ => {
                let tenure = Tenure { is_vacant: self.dice.one_in(4), ..Tenure::default() };
                Command::TakeLease(TakeLease { tenure: Some(tenure), ..self.take_lease() })
            }
        }
    }

    fn steering(&mut self) -> Command {
        let instance = self.instance();
        let selector = match self.dice.below(3) {
            0 => Selector::default(),
            1 => Selector { id: instance.id.fold(), ..Selector::default() },
            _ => Selector { node: instance.node.fold(), ..Selector::default() },
        };
        let number = std::num::NonZeroU16::new(self.dice.below(3) as u16);

        let change = match (self.dice.below(4), number) {
            (0, _) => Change::SetPort(number),
            (1, None) => Change::ForgetDrains(selector),
            (1, Some(_)) => {
                let check = catalog::drain::check(&instance, "", Timestamp(0));
                let drain = InstanceDrain { check, selections: Vec::new() };
                Change::KeepDrain(Box::new(KeptDrain::Instance(drain)))
            }
            (_, None) => Change::RemoveWeight(selector),
            (_, Some(weight)) => Change::SetWeight(WeightRule { selector, weight }),
        };
        Command::Steer(Box::new(Steer { service: instance.service, change }))
    }

    fn app(&mut self) -> DefinedApp {
        let app = App { id: self.dice.pick(&APPS).into(), ..App::default() };

        DefinedApp {
            app: Arc::new(app),
            service: self.dice.pick(&SERVICES).into(),
            is_suspended: self.dice.one_in(2),
            ..DefinedApp::default()
        }
    }

    /// One of the two rows of a task. Both sources give it the same service.
    fn task(&mut self) -> Instance {
        let id = self.dice.pick(&TASK_ROWS).into();
        let mut task = Instance { id, service: "web".into(), ..self.instance() };
        let facts = MesosTask { id: "web.t".into(), ..MesosTask::default() };
        task.mesos = Some(Arc::new(Mesos::Task(Box::new(facts))));
        task
    }

    fn node_name(&mut self) -> NodeName {
        NodeName::from(self.dice.pick(&NODES))
    }

    fn instance_id(&mut self) -> InstanceId {
        InstanceId::from(self.dice.pick(&INSTANCES))
    }

    fn check_id(&mut self) -> CheckId {
        CheckId::from(self.dice.pick(&CHECKS))
    }

    /// Usually a session that exists, sometimes a random one.
    fn session_id(&mut self) -> SessionId {
        let living = self.view.sessions(Tenant::DEFAULT).expect(HELD).value;
        if living.is_empty() || self.dice.one_in(4) {
            return self.dice.uuid(1, 12);
        }
        living[self.dice.below(living.len())].id
    }

    fn holder(&mut self, key: &KvKey) -> SessionId {
        let key = KvRowKey::new(Tenant::DEFAULT, key.as_bytes());
        let row = self.view.kv(&key).expect(HELD).value;
        row.and_then(|row| row.session).unwrap_or_else(|| self.dice.uuid(1, 12))
    }

    fn key(&mut self) -> KvKey {
        KvKey::new(self.dice.pick(&KEYS).as_bytes())
    }

    fn node(&mut self) -> Node {
        let id = self.dice.below(5);
        Node {
            name: self.node_name(),
            id: (id < 3).then(|| Uuid::from_u128((2 << 64) | id as u128)),
            address: Text::new(self.dice.pick(&["10.0.0.1", "10.0.0.2", ""])),
            ..Node::default()
        }
    }

    fn instance(&mut self) -> Instance {
        Instance {
            node: self.node_name(),
            id: self.instance_id(),
            service: ServiceName::from(self.dice.pick(&SERVICES)),
            tags: [Text::new(self.dice.pick(&["v1", "v2"]))].into(),
            port: self.dice.below(2) as i64,
            ..Instance::default()
        }
    }

    fn check(&mut self) -> Check {
        Check {
            node: self.node_name(),
            id: self.check_id(),
            status: Status::parse(self.dice.pick(&["passing", "passing", "critical", "odd"])),
            instance: match self.dice.one_in(2) {
                true => InstanceId::default(),
                false => self.instance_id(),
            },
            ..Check::default()
        }
    }

    fn known_index(&mut self, key: &KvKey) -> Index {
        let key = KvRowKey::new(Tenant::DEFAULT, key.as_bytes());
        let row = self.view.kv(&key).expect(HELD).value;
        match row {
            Some(row) if !self.dice.one_in(3) => row.modified,
            _ => Index(self.dice.below(2) as u64),
        }
    }

    fn kv_write(&mut self) -> KvWrite {
        let mut key = if self.dice.one_in(3) { KvKey::new(b"lock") } else { self.key() };
        let condition = match self.dice.below(7) {
            0..2 => KvCondition::Always,
            2 => KvCondition::Unchanged(self.known_index(&key)),
            3..6 => KvCondition::Acquire(self.session_id()),
            _ => {
                // A locked key, if there is any, because few keys are locked.
                let all = KvRowKey::new(Tenant::DEFAULT, b"");
                let held = self.view.kv_below(&all, None).find(|(_, row)| row.session.is_some());
                key = held.map_or(key, |(key, _)| key.clone());
                KvCondition::Release(self.holder(&key))
            }
        };
        let value = self.dice.pick(&["", "one", "two"]).as_bytes().into();
        KvWrite { key, value, flags: self.dice.below(2) as u64, condition }
    }

    fn session(&mut self) -> Session {
        let node_checks = if self.dice.one_in(3) { vec![self.check_id()] } else { Vec::new() };
        let service_check = ServiceCheck { id: self.check_id(), namespace: Text::default() };
        Session {
            id: self.dice.uuid(1, 12),
            node: self.node_name(),
            lock_delay: Nanos::seconds([0, 15, 90, -1][self.dice.below(4)]),
            behavior: [Behavior::Release, Behavior::Delete][self.dice.below(2)],
            node_checks,
            service_checks: self.dice.one_in(4).then(|| vec![service_check]),
            ..Session::default()
        }
    }

    fn limits(&mut self) -> HistoryLimits {
        let some = |dice: &mut Dice, small: u64, large: u64| match dice.one_in(3) {
            true => small,
            false => large,
        };
        HistoryLimits {
            entries: some(&mut self.dice, 20, 10_000),
            bytes: some(&mut self.dice, 10_000, 8 << 20),
            age_ms: some(&mut self.dice, 60_000, 24 * 3_600_000),
        }
    }

    fn count(&mut self, before: &View, entry: &Entry, applied: &Applied) {
        let outcome = &applied.outcomes[0];
        let earlier = entry.request.and_then(|request| {
            self.sent.iter().find(|(sent, _, _)| sent.request == Some(request))
        });
        let now = applied.view.time().0;
        if let Some((_, first, at)) = earlier.filter(|(_, _, at)| at + REQUEST_WINDOW > now) {
            assert_eq!(first, outcome, "a repetition returns the first outcome (sent at {at})");
            self.add("dedup hit");
            return;
        }
        if earlier.is_some_and(|(sent, _, _)| first_tried(sent) == first_tried(entry)) {
            let too_late = Outcome::Refused(Rejection::TooLateToKnow);
            assert_eq!(*outcome, too_late, "a forgotten request is not applied again");
            self.add("too late to know");
            return;
        }
        if entry.request.is_some() {
            let request = entry.request;
            self.sent.retain(|(sent, _, _)| sent.request != request);
            self.sent.push((entry.clone(), outcome.clone(), now));
        }
        if earlier_than_limit(before, &applied.view) {
            self.add("history trimmed");
        }
        match outcome {
            Outcome::Refused(refusal) => {
                self.add(refusal_name(refusal));
                if let Rejection::Failed(failures) = refusal {
                    // The last transaction failed; those before it succeeded.
                    let tried = entry.commands.iter().filter_map(operations_of);
                    match tried.collect::<Vec<_>>().as_slice() {
                        [operations] => self.count_failures(operations, failures),
                        _ => self.add("one of several transactions failed"),
                    }
                }
            }
            Outcome::Done(replies) => {
                for (command, reply) in entry.commands.iter().zip(replies) {
                    self.count_command(before, entry.tenant, command, reply);
                }
            }
        }
        if applied.view.held_since().count() > before.held_since().count() {
            self.add("instance held");
        }
        if applied.view.tombstones().count() < before.tombstones().count() {
            self.add("tombstones reaped or replaced");
        }
    }

    fn count_command(&mut self, before: &View, tenant: Tenant, command: &Command, reply: &Reply) {
        let word = match reply {
            Reply::Done => "Done",
            Reply::ConditionFailed => "ConditionFailed",
            Reply::Shown(_) => "Shown",
            Reply::Id(_) => "Id",
        };
        self.add(&format!("{} {word}", command_name(command)));
        match command {
            Command::KvPut(KvWrite { key, condition: KvCondition::Acquire(_), .. }) => {
                let key = KvRowKey::new(tenant, key.as_bytes());
                let row = before.kv(&key).expect(HELD).value;
                if *reply == Reply::ConditionFailed && row.is_some_and(|row| row.session.is_none())
                {
                    self.add("lock-delay");
                }
            }
            Command::ReapTombstones(index) if before.tombstones().any(|(at, _)| at <= *index) => {
                self.add("tombstones reaped");
            }
            Command::EndHolds(since) if before.held_since().any(|at| at <= *since) => {
                self.add("hold ended");
            }
            Command::PutNode(node) => {
                let held = node.id.and_then(|id| before.node_by_id(tenant, id).ok().flatten());
                if held.is_some_and(|held| *held != NodeKey::new(tenant, &node.name)) {
                    self.add("node renamed");
                }
            }
            Command::Transact(operations) => {
                let Reply::Shown(shown) = reply else { panic!("{reply:?}") };
                self.count_shown(operations, shown);
            }
            Command::ExpireSession(id) => {
                let row = before.session(tenant, *id).expect(HELD).value;
                if row.is_some() {
                    self.add("session expired");
                }
            }
            _ => {}
        }
    }

    fn add(&mut self, name: &str) {
        *self.counts.entry(name.to_owned()).or_default() += 1;
    }
}

/// When a request was first tried, as far as the catalog knows.
fn first_tried(entry: &Entry) -> Timestamp {
    entry.first_tried.unwrap_or(entry.time)
}

fn operations_of(command: &Command) -> Option<&[Operation]> {
    match command {
        Command::Transact(operations) => Some(operations),
        _ => None,
    }
}

/// The number of commands in an entry, including those in transactions.
pub fn steps(entry: &Entry) -> usize {
    let steps = entry.commands.iter().map(|command| match operations_of(command) {
        Some(operations) => operations.iter().filter(|one| one.does.is_some()).count(),
        None => 1,
    });
    steps.sum()
}

fn earlier_than_limit(before: &View, after: &View) -> bool {
    after.state().window().oldest > before.state().window().oldest
}

fn command_name(command: &Command) -> &'static str {
    match command {
        Command::PutNode(_) => "PutNode",
        Command::EnsureNode(_) => "EnsureNode",
        Command::PutInstance(_) => "PutInstance",
        Command::PutCheck(_) => "PutCheck",
        Command::RemoveNode(_) => "RemoveNode",
        Command::RemoveInstance(..) => "RemoveInstance",
        Command::RemoveCheck(..) => "RemoveCheck",
        Command::KvPut(write) => match write.condition {
            KvCondition::Always => "KvPut always",
            KvCondition::Unchanged(_) => "KvPut unchanged",
            KvCondition::Acquire(_) => "KvPut acquire",
            KvCondition::Release(_) => "KvPut release",
        },
        Command::KvDelete(_, None) => "KvDelete",
        Command::KvDelete(_, Some(_)) => "KvDelete unchanged",
        Command::KvDeleteTree(_) => "KvDeleteTree",
        Command::CreateSession(_) => "CreateSession",
        Command::DestroySession(_) => "DestroySession",
        Command::ExpireSession(_) => "ExpireSession",
        Command::ReapTombstones(_) => "ReapTombstones",
        Command::SetHistoryLimits(_) => "SetHistoryLimits",
        Command::Transact(_) => "Transact",
        Command::HoldInstance(..) => "HoldInstance",
        Command::EndHolds(_) => "EndHolds",
        Command::SetTime(_) => "SetTime",
        Command::TakeLease(_) => "TakeLease",
        Command::PutApp(_) | Command::RemoveApp(_) => "App",
        Command::EndTask(..) => "EndTask",
        Command::Route(_) => "Route",
        Command::Steer(_) => "Steer",
        Command::Guest(..) => "Guest",
        Command::Site(_) => "Site",
        Command::CloudMap(_) => "CloudMap",
        Command::CreateQuery(_) | Command::UpdateQuery(_) | Command::RemoveQuery(_) => "Query",
        Command::PutConfigEntry(..) | Command::RemoveConfigEntry { .. } => "ConfigEntry",
        Command::SetMinimum(_) => "Minimum",
        Command::PutSilence(_) | Command::RemoveSilence(_) => "Silence",
        Command::Acl(_) => "Acl",
        Command::PutCoordinates(_) => "PutCoordinates",
        Command::PutVipRange(..) => "PutVipRange",
        Command::PutAuthority(..) => "PutAuthority",
        Command::PutAutopilot(..) => "PutAutopilot",
        Command::Restore(_) => "Restore",
    }
}

fn refusal_name(refusal: &Rejection) -> &'static str {
    match refusal {
        Rejection::NodeNameReserved { renames: None, .. } => "name reserved",
        Rejection::NodeNameReserved { renames: Some(_), .. } => "name reserved from a rename",
        Rejection::MissingNode(_) => "missing node",
        Rejection::MissingInstance { .. } => "missing instance",
        Rejection::SessionWithoutNode => "session without node",
        Rejection::SessionWithoutCheck(_) => "session without check",
        Rejection::SessionCheckCritical(_) => "session on a critical check",
        Rejection::InvalidSession(_) => "invalid session",
        Rejection::OwnedByOther { .. } => "owned by other",
        Rejection::LeaseLost { .. } => "lease lost",
        Rejection::TooLateToKnow => "taken for forgotten",
        Rejection::Failed(_) => "transaction failed",
        Rejection::CloudMap(_) => "Cloud Map",
        Rejection::NotRestored(_) => "not restored",
        Rejection::QueryNameTaken(_) | Rejection::QueryNameIsId(_) => "name of a query",
    }
}

/// Everything that must occur in the logs of the property tests.
const ALL: [&str; 49] = [
    "PutNode Done",
    "EnsureNode Done",
    "PutInstance Done",
    "PutCheck Done",
    "RemoveNode Done",
    "RemoveInstance Done",
    "RemoveCheck Done",
    "KvPut always Done",
    "KvPut unchanged Done",
    "KvPut unchanged ConditionFailed",
    "KvPut acquire Done",
    "KvPut acquire ConditionFailed",
    "KvPut release Done",
    "KvPut release ConditionFailed",
    "KvDelete Done",
    "KvDelete unchanged Done",
    "KvDelete unchanged ConditionFailed",
    "KvDeleteTree Done",
    "CreateSession Done",
    "DestroySession Done",
    "ExpireSession Done",
    "ReapTombstones Done",
    "SetHistoryLimits Done",
    "HoldInstance Done",
    "EndHolds Done",
    "App Done",
    "EndTask Done",
    "Steer Done",
    "Steer ConditionFailed",
    "TakeLease Done",
    "TakeLease ConditionFailed",
    "name reserved",
    "name reserved from a rename",
    "missing node",
    "missing instance",
    "session without node",
    "session without check",
    "session on a critical check",
    "invalid session",
    "owned by other",
    "lease lost",
    "too late to know",
    "dedup hit",
    "history trimmed",
    "tombstones reaped",
    "lock-delay",
    "session expired",
    "instance held",
    "hold ended",
];

#[test]
fn the_logs_contain_every_command_reply_and_refusal() {
    let mut all = Counts::new();
    for seed in 0..super::laws::SEEDS {
        for (name, count) in log(seed, super::laws::LENGTH).1 {
            *all.entry(name).or_default() += count;
        }
    }
    let expected = ALL.iter().chain(operations::IN_TRANSACTIONS);
    let missing: Vec<_> = expected.filter(|name| !all.contains_key(**name)).collect();
    assert!(missing.is_empty(), "never occurred: {missing:?}; occurred: {all:#?}");
    assert!(all["node renamed"] > 0);
    assert!(!all.contains_key("taken for forgotten"), "a new entry was refused");
}
