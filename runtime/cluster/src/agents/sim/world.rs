//! Three servers, three agents, and the events of a run.
//!
//! Each team has keys, a service, and a token that may read these. An agent has the token of one team in its configuration,
//! and its clients bring others.

use super::network::Network;
use super::servers::{Log, Server};
use crate::{BareClient, BareMembers, BareOptions};
use catalog::acl::{Change, digest};
use catalog::{
    Command, Interest, Interests, KvCondition, KvRowKey, KvWrite, ServiceKey, Token, View,
};
use model::acl::{self, Enabled, Kind, Links, Object, Policy, Secret, Settings};
use model::{Instance, Node, Tenant};
use rutter_core::{AgentTokens, CatalogReader, TokenUse};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

pub const TEAMS: [&str; 3] = ["red", "green", "blue"];

/// How many keys and instances each team has.
pub const ROWS: u8 = 3;

/// Short, so that a run has several sweeps.
const IDLE_TIME: Duration = Duration::from_secs(20);

/// All that a run consists of.
pub struct World {
    pub log: Log,
    pub servers: Vec<Arc<Server>>,
    pub agents: Vec<Agent>,
    /// What has happened, for the report of a violation.
    pub timeline: Vec<String>,
    dice: fastrand::Rng,
    began: Instant,
    backup: Arc<View>,
    /// The server that is cut off from the others.
    cut_off: Option<usize>,
    is_electing: bool,
}

/// A client agent.
pub struct Agent {
    client: BareClient,
    network: Arc<Network>,
    tokens: AgentTokens,
    /// The team whose token is in its configuration.
    pub configured: &'static str,
    /// The teams whose tokens its clients have brought.
    pub presented: BTreeSet<&'static str>,
}

impl Agent {
    pub fn reader(&self) -> Arc<dyn CatalogReader> {
        Arc::clone(&self.client.access.reader)
    }
}

pub fn key_of(team: &str, number: u8) -> KvRowKey {
    KvRowKey::new(Tenant::DEFAULT, format!("{team}/{number}").as_bytes())
}

pub fn service_of(team: &str) -> ServiceKey {
    ServiceKey::new(Tenant::DEFAULT, &team.into())
}

pub fn token_of(team: &str) -> Token {
    Token::new(team)
}

/// What every agent holds at all times.
pub fn pinned() -> Interest {
    Interest::Key(key_of("green", 0))
}

fn id_of(team: &str) -> Uuid {
    Uuid::from_u128(digest(team).0[0])
}

/// The policy of a team, which may read the rows of these teams.
fn policy(team: &str, readable: &[&str]) -> Object {
    let mut rules = String::from("node_prefix \"\" { policy = \"read\" }\n");
    for other in readable {
        rules += &format!("key_prefix {other:?} {{ policy = \"read\" }}\n");
        rules += &format!("service {other:?} {{ policy = \"read\" }}\n");
    }
    Object::Policy(Policy {
        id: id_of(team),
        name: team.into(),
        rules: rules.into(),
        ..Policy::default()
    })
}

fn create_token(team: &str) -> Change {
    let links = Links { policies: vec![id_of(team)], ..Links::default() };
    let token = acl::Token { accessor: id_of(team), links, ..acl::Token::default() };
    Change::Create(Object::Token(token), Some(Secret(team.into())))
}

fn protected_log() -> Log {
    let settings = Settings { default_allows: false, checks_key_lists: false };
    let enabled = Object::Enabled(Enabled { settings, datacenter: "dc1".into() });
    let mut changes = vec![Change::Create(enabled, None)];
    for team in TEAMS {
        changes.push(Change::Create(policy(team, &[team]), None));
        changes.push(create_token(team));
    }

    let mut log = Log::new();
    log.append(changes.into_iter().map(|change| Command::Acl(change.into())).collect());
    log
}

impl World {
    pub fn start(seed: u64) -> World {
        let log = protected_log();
        let mut world = World {
            backup: log.view(),
            log,
            servers: (0..3).map(|_| Server::start()).collect(),
            agents: Vec::new(),
            timeline: Vec::new(),
            dice: fastrand::Rng::with_seed(seed),
            began: Instant::now(),
            cut_off: None,
            is_electing: false,
        };
        world.replicate();

        let address = |number: u8| (number.into(), SocketAddr::from(([10, 0, 0, number], 8300)));
        let members = BareMembers::new(&[0, 1, 2].map(address), 0);
        for team in TEAMS {
            world.add_agent(team, &members);
        }
        world
    }

    fn add_agent(&mut self, team: &'static str, members: &BareMembers) {
        let tokens = AgentTokens::default();
        tokens.set(TokenUse::Default, token_of(team));
        let options = BareOptions {
            node: Node { name: format!("agent-{team}").as_str().into(), ..Node::default() },
            datacenter: "dc1".into(),
            members: members.clone(),
            tokens: tokens.clone(),
            pinned: Interests::from_iter([pinned()]),
        };

        let network = Network::new(&self.servers, self.dice.u64(..));
        let client = BareClient::simulated(options, network.clone(), IDLE_TIME, self.dice.u64(..));
        let presented = BTreeSet::new();
        self.agents.push(Agent { client, network, tokens, configured: team, presented });
    }

    /// Makes something happen, and returns the time until the next event.
    pub fn next_event(&mut self) -> Duration {
        let team = self.dice.choice(TEAMS).unwrap();
        let event = match self.dice.u8(..20) {
            0..6 => self.change_rows(team),
            6..12 => self.read(team),
            12..15 => self.change_permissions(team),
            15 => self.back_up_or_restore(),
            _ => self.mishap(),
        };
        self.replicate();

        let index = self.log.view().index().0;
        self.timeline.push(format!("{:>8.3?} index {index}: {event}", self.began.elapsed()));
        Duration::from_millis(self.dice.choice([0, 3, 10, 50, 300, 3_000]).unwrap())
    }

    /// Ends all mishaps.
    pub fn heal(&mut self) {
        self.cut_off = None;
        self.is_electing = false;
        for agent in &self.agents {
            agent.network.loss.store(0, Relaxed);
        }
        self.replicate();
    }

    pub fn put(&mut self, key: &KvRowKey, value: Vec<u8>) {
        self.log.append(vec![Command::KvPut(KvWrite {
            key: key.key.clone(),
            value: value.into(),
            flags: 0,
            condition: KvCondition::Always,
        })]);
        self.replicate();
    }

    fn replicate(&self) {
        for (number, server) in self.servers.iter().enumerate() {
            if self.is_electing || self.cut_off == Some(number) {
                server.lose_leader();
            } else {
                server.catch_up(&self.log);
            }
        }
    }

    fn change_rows(&mut self, team: &str) -> String {
        let number = self.dice.u8(..ROWS);
        let node = format!("node-{number}");

        match self.dice.u8(..5) {
            0 | 1 => {
                let value = vec![self.dice.u8(..)];
                self.put(&key_of(team, number), value);
                format!("the key {team}/{number} is written")
            }
            2 | 3 => {
                let instance = Instance {
                    node: node.as_str().into(),
                    id: team.into(),
                    service: team.into(),
                    port: self.dice.i64(1..1000),
                    ..Instance::default()
                };
                let node = Command::EnsureNode(node.as_str().into());
                self.log.append(vec![node, Command::PutInstance(instance.into())]);
                format!("{team} is registered on node {number}")
            }
            _ => {
                self.log.append(vec![Command::RemoveNode(node.as_str().into())]);
                format!("node {number} is removed")
            }
        }
    }

    fn read(&mut self, team: &'static str) -> String {
        let interest = match self.dice.u8(..4) {
            0 => Interest::Key(key_of(team, self.dice.u8(..ROWS))),
            1 => Interest::Kv(KvRowKey::new(Tenant::DEFAULT, team.as_bytes())),
            2 => Interest::Service(service_of(team)),
            _ => Interest::Registry(Tenant::DEFAULT),
        };
        let number = self.dice.usize(..self.agents.len());
        let agent = &mut self.agents[number];
        let reader = agent.reader();

        let mut event = format!("agent {number} reads {interest}");
        if self.dice.u8(..12) == 0 {
            reader.present(&token_of(team));
            agent.presented.insert(team);
            event += &format!(" with the token of {team}");
        }

        // The read may fail during a mishap.
        tokio::spawn(async move { drop(reader.hold(interest, Duration::from_secs(5)).await) });
        event
    }

    fn change_permissions(&mut self, team: &'static str) -> String {
        let readable = Vec::from_iter(TEAMS.into_iter().filter(|_team| self.dice.u8(..3) > 0));
        let (change, event) = match self.dice.u8(..8) {
            0 => (Change::Remove(Kind::Token.key(id_of(team))), "loses its token".to_owned()),
            1..3 => (create_token(team), "gets its token again".to_owned()),
            3..6 => (Change::Update(policy(team, &readable)), format!("may read {readable:?}")),
            _ => {
                let number = self.dice.usize(..self.agents.len());
                self.agents[number].tokens.set(TokenUse::Default, token_of(team));
                self.agents[number].configured = team;
                return format!("agent {number} is configured with the token of {team}");
            }
        };

        self.log.append(vec![Command::Acl(change.into())]);
        format!("{team} {event}")
    }

    fn back_up_or_restore(&mut self) -> String {
        if self.dice.bool() {
            self.backup = self.log.view();
            return "a backup is saved".to_owned();
        }

        self.log.restore(&self.backup);
        format!("the backup of index {} is restored", self.backup.index().0)
    }

    fn mishap(&mut self) -> String {
        let number = self.dice.usize(..3);

        match self.dice.u8(..8) {
            0 => {
                self.is_electing = true;
                "an election begins".to_owned()
            }
            1 => {
                self.cut_off = Some(number);
                format!("server {number} is cut off")
            }
            2 => {
                self.servers[number].restart();
                format!("server {number} restarts")
            }
            3 | 4 => {
                self.agents[number].network.loss.store(25, Relaxed);
                format!("agent {number} loses messages")
            }
            5 => {
                let server = Arc::clone(&self.servers[number]);
                tokio::spawn(async move {
                    let _turns = server.take_all_turns().await;
                    sleep(Duration::from_secs(3)).await;
                });
                format!("server {number} is busy with other fetches")
            }
            _ => {
                self.heal();
                "all mishaps end".to_owned()
            }
        }
    }
}
