//! The writes and reads of the churn. No name is used twice, and the catalog keeps its size.
//!
//! What to remove is chosen from a view, so a write that fails leaves no row behind.

use crate::leader::{holds, tombstones};
use crate::sim::server::Server;
use catalog::damping::{Action, Damper, Settings};
use catalog::{Claim, Command, KvCondition, KvRowKey, KvWrite, Outcome, ServiceKey, View, Watch};
use consensus::sim::{Random, within};
use model::{
    Author, Check, Instance, KvKey, Nanos, Node, NodeName, Owner, Session, SessionId, Status,
    Tenant,
};
use rutter_core::{Consistency, Proposal, Subscription};
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

const TENANT: Tenant = Tenant::DEFAULT;

/// The instances, and the keys, for each node.
const ROWS_A_NODE: usize = 5;

/// The blocking queries that wait at a time.
const WAITING: usize = 50;

/// What has happened, so that a load that no longer does anything is noticed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub written: u64,
    pub failed: u64,
    pub withheld: u64,
}

/// All clients, and the duties of the leader that remove rows or keep state.
pub(super) struct Load {
    random: Random,
    nodes: usize,
    /// Part of each new name.
    serial: u64,
    waiting: VecDeque<Subscription>,
    damper: Damper,
    pub counts: Counts,
}

impl Load {
    pub fn new(random: Random, nodes: usize) -> Load {
        let settings = Settings { is_enabled: true, ..Settings::OFF };
        let damper = Damper::new(settings, &View::default());

        // All names have the same length.
        Load {
            random,
            nodes,
            serial: 10_000_000,
            waiting: Default::default(),
            damper,
            counts: Default::default(),
        }
    }

    /// One read, one write and a new blocking query at a server.
    pub async fn step(&mut self, server: &Server) {
        self.serial += 1;
        let reader = &server.access.reader;
        let Ok(view) = reader.current(Consistency::Consistent).await else { return };
        let service = ServiceKey::new(TENANT, &self.service().as_str().into());
        let prefix = KvRowKey::new(TENANT, format!("jobs/{}", self.serial).as_bytes());
        self.waiting
            .push_front(reader.subscribe(&[Watch::Service(service), Watch::KvPrefix(prefix)]));
        self.waiting.truncate(WAITING);
        let nodes = view.nodes(TENANT).unwrap().value;
        let node = self.any(&nodes).map(|row| row.name.clone());
        let commands = match (node, self.random.below(50)) {
            (Some(node), 0) => vec![Command::RemoveNode(node), self.node()],
            (Some(node), kind) if nodes.len() >= self.nodes => match kind {
                ..16 => self.deploy(&view, node),
                16..32 => self.report(&view),
                32..44 => self.put_key(&view, KvCondition::Always),
                44..49 => self.lock(&view, node),
                _ => self.hold(&view),
            },
            _ => vec![self.node()],
        };
        let commands =
            if commands.is_empty() { self.put_key(&view, KvCondition::Always) } else { commands };
        self.write(server, commands).await;
    }

    /// What the leader does periodically. Its loops need tokio's timers, so only their rules are called.
    pub async fn do_duties(&mut self, server: &Server) {
        let view = server.access.reader.view();
        let changes = self.damper.step(&view, view.time()).changes;
        let withheld = changes.iter().filter(|it| matches!(it.action, Action::Withhold(_)));
        self.counts.withheld += withheld.count() as u64;
        let commands: Vec<Command> = (changes.into_iter().filter_map(|change| change.command))
            .chain(tombstones::reapable(&view, view.time()).map(Command::ReapTombstones))
            .chain(holds::expired_since(&view, view.time()).map(Command::EndHolds))
            .collect();
        if !commands.is_empty() {
            self.write_as(server, Owner::leader(), Claim::Reconcile, commands).await;
        }
    }

    pub async fn write(&mut self, server: &Server, commands: Vec<Command>) {
        self.write_as(server, Owner::http(), Claim::Explicit, commands).await;
    }

    async fn write_as(&mut self, at: &Server, owner: Owner, claim: Claim, commands: Vec<Command>) {
        let author = Author::default();
        let request = None;
        let fence = None;
        let proposal = Proposal {
            credential: rutter_core::Credential::OWN,
            author,
            owner,
            claim,
            tenant: TENANT,
            request,
            fence,
            commands,
        };
        match within(Duration::from_secs(30), at.access.writer.propose(proposal)).await {
            Some(Ok(done)) if matches!(done.outcome, Outcome::Done(_)) => self.counts.written += 1,
            _ => self.counts.failed += 1,
        }
    }

    fn any<'r, T>(&mut self, rows: &'r [T]) -> Option<&'r T> {
        rows.get(self.random.below(rows.len().max(1) as u64) as usize)
    }

    /// A random row to remove, once there are at least `limit` rows.
    fn surplus<'r, T>(&mut self, rows: &'r [T], limit: usize) -> Option<&'r T> {
        let row = self.any(rows);
        if rows.len() >= limit { row } else { None }
    }

    /// The service that is being deployed.
    fn service(&self) -> String {
        format!("service-{}", self.serial / 100)
    }

    fn node(&self) -> Command {
        let name = format!("node-{}", self.serial).as_str().into();
        let id = Some(uuid::Uuid::from_u128(self.serial.into()));
        Command::PutNode(Node { name, id, address: "10.0.0.1".into(), ..Node::default() })
    }

    /// Registers an instance with a check, and deregisters another one.
    fn deploy(&mut self, view: &View, node: NodeName) -> Vec<Command> {
        let all = view.services(TENANT).unwrap().value;
        let old = self.surplus(&all, self.nodes * ROWS_A_NODE);
        let id = format!("task-{}", self.serial);
        let service = self.service();
        let id = id.as_str().into();
        let service = service.as_str().into();
        let new = Instance { node, id, service, port: 80, ..Instance::default() };
        let check = self.check(&new, Status::Passing);
        let removal = old.map(|old| Command::RemoveInstance(old.node.clone(), old.id.clone()));
        removal.into_iter().chain([Command::PutInstance(Box::new(new)), check]).collect()
    }

    /// Lets a check fail or pass. Half of the time it is that of the oldest instance of the newest service,
    /// which therefore flaps.
    fn report(&mut self, view: &View) -> Vec<Command> {
        let all = view.services(TENANT).unwrap().value;
        let oldest = all.iter().max_by_key(|row| (row.service.as_str(), Reverse(row.created)));
        let flaps = self.random.one_in(2);
        let row = if flaps { oldest } else { self.any(&all) };
        let status =
            if flaps && self.random.one_in(2) { Status::Critical } else { Status::Passing };
        row.map(|row| self.check(row, status)).into_iter().collect()
    }

    fn check(&self, of: &Instance, status: Status) -> Command {
        Command::PutCheck(Box::new(Check {
            node: of.node.clone(),
            id: format!("service:{}", of.id).as_str().into(),
            instance: of.id.clone(),
            status,
            output: format!("HTTP GET /health: request {}", self.serial).into(),
            ..Check::default()
        }))
    }

    /// Writes a new key, and deletes another one.
    fn put_key(&mut self, view: &View, condition: KvCondition) -> Vec<Command> {
        let all = view.kv_list(&KvRowKey::new(TENANT, b"")).unwrap().value;
        let old = self.surplus(&all, self.nodes * ROWS_A_NODE);
        let key = KvKey::new(format!("jobs/{}", self.serial).as_bytes());
        let write = KvWrite { key, value: Arc::from([7; 100]), flags: 0, condition };
        let removal = old.map(|(key, _)| Command::KvDelete((*key).clone(), None));
        removal.into_iter().chain([Command::KvPut(write)]).collect()
    }

    /// Creates a session that locks a new key, and destroys another one.
    fn lock(&mut self, view: &View, node: NodeName) -> Vec<Command> {
        let all = view.sessions(TENANT).unwrap().value;
        let old = self.surplus(&all, self.nodes);
        let id = SessionId::from_u128(self.serial.into());
        let session = Session { id, node, lock_delay: Nanos::seconds(15), ..Session::default() };
        let removal = old.map(|old| Command::DestroySession(old.id));
        let created = removal.into_iter().chain([Command::CreateSession(Box::new(session))]);
        created.chain(self.put_key(view, KvCondition::Acquire(id))).collect()
    }

    /// Holds an instance, as the loss guard does.
    fn hold(&mut self, view: &View) -> Vec<Command> {
        let all = view.services(TENANT).unwrap().value;
        Vec::from_iter(
            self.any(&all).map(|it| Command::HoldInstance(it.node.clone(), it.id.clone())),
        )
    }
}
