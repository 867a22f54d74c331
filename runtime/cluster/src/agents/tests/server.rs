//! A server with ACLs and the rows of three teams, and the connection of an agent to it.

use crate::network::Kind;
use crate::protocol::agents::{Operation, Response, Statement, encode};
use crate::{Cluster, Expect, Network, Options, ServerRow};
use catalog::acl::{Change, digest};
use catalog::{Acl, Command, KvCondition, KvWrite, Outcome, View};
use model::acl::{AuthMethod, Links, Object, Policy, Secret, Token};
use model::{
    Author, Check, ConfigEntry, Instance, KvKey, Node, Owner, PreparedQuery, Session, Timestamp,
};
use net::peers::{Identity, Peers, Secrets, Target};
use prost::Message;
use rutter_core::{Credential, Proposal};
use std::assert_matches;
use std::sync::Arc;
use uuid::Uuid;

pub const TEAMS: [&str; 3] = ["red", "green", "blue"];
pub const OWN_NODE: &str = "own";

pub fn secret(team: &str) -> String {
    format!("secret-of-{team}")
}

/// The id of all that has this name.
pub fn id(name: &str) -> Uuid {
    Uuid::from_u128(digest(name).0[0])
}

/// Writes a row of each kind with a name, on a node, under an id and with a text.
pub fn rows([name, node, key]: [&str; 3], text: &str) -> [Command; 8] {
    let check =
        Check { node: node.into(), id: key.into(), output: text.into(), ..Check::default() };
    let value = text.as_bytes().into();
    let condition = KvCondition::Always;
    let query = PreparedQuery {
        id: id(key),
        name: name.into(),
        dns_ttl: text.into(),
        token: secret("query").into(),
        ..PreparedQuery::default()
    };
    [
        Command::PutNode(Node {
            name: node.into(),
            id: Some(id(key)),
            address: text.into(),
            ..Node::default()
        }),
        Command::PutInstance(
            Instance {
                node: node.into(),
                id: key.into(),
                service: name.into(),
                address: text.into(),
                ..Instance::default()
            }
            .into(),
        ),
        Command::PutCheck(
            Check {
                id: format!("of-{key}").as_str().into(),
                instance: name.into(),
                ..check.clone()
            }
            .into(),
        ),
        Command::PutCheck(check.into()),
        Command::KvPut(KvWrite { key: KvKey::new(name.as_bytes()), value, flags: 0, condition }),
        Command::CreateSession(
            Session { id: id(key), node: node.into(), name: text.into(), ..Session::default() }
                .into(),
        ),
        Command::CreateQuery(query.into()),
        Command::PutConfigEntry(
            ConfigEntry { kind: "service-defaults".into(), name: name.into(), body: text.into() }
                .into(),
            None,
        ),
    ]
}

pub struct Server {
    cluster: Cluster,
    peers: Peers,
    pub target: Target,
}

impl Server {
    pub async fn start() -> Server {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let target =
            Target { address: listener.local_addr().unwrap().to_string(), ..Target::default() };
        let cluster = crate::start(options(listener)).await.unwrap();
        cluster.ready().await;
        let identity = || Identity {
            datacenter: "dc1".into(),
            node: id(OWN_NODE).as_u128(),
            ..Identity::default()
        };
        let server = Server {
            cluster,
            peers: Peers::new(Secrets::default().with_identity(identity)),
            target,
        };
        for team in TEAMS {
            let rules = ["node", "service", "key", "session", "query"]
                .map(|it| format!("{it} {team:?} {{ policy = \"write\" }}\n"));
            let description = model::Text::from(format!("private-{team}"));
            server
                .put(Object::Policy(Policy {
                    id: id(team),
                    name: description.clone(),
                    rules: rules.concat().into(),
                    ..Policy::default()
                }))
                .await;
            let token = Token {
                accessor: id(team),
                description,
                links: Links { policies: vec![id(team)], ..Links::default() },
                ..Token::default()
            };
            server
                .write(vec![Command::Acl(
                    Change::Create(Object::Token(token), Some(Secret(secret(team).into()))).into(),
                )])
                .await;
        }
        server
            .put(Object::AuthMethod(AuthMethod {
                name: "m".into(),
                config: "method-settings".into(),
                ..AuthMethod::default()
            }))
            .await;
        server.reset().await;
        server
    }

    /// Writes all rows as they were at first.
    pub async fn reset(&self) {
        let names = TEAMS.into_iter().chain([OWN_NODE]);
        let removals =
            names.flat_map(|it| [Command::RemoveNode(it.into()), Command::RemoveQuery(id(it))]);
        let of_teams = TEAMS.into_iter().flat_map(|it| rows([it; 3], &format!("private-{it}")));
        self.write(
            removals
                .chain(of_teams)
                .chain(rows([OWN_NODE; 3], "public").into_iter().take(4))
                .collect(),
        )
        .await;
    }

    pub async fn put(&self, object: Object) {
        self.write(vec![Command::Acl(Change::Create(object, None).into())]).await;
    }

    pub async fn write(&self, commands: Vec<Command>) {
        let proposal = Proposal::explicit(Author::default(), Owner::http(), commands);
        let outcome = self.cluster.access().writer.propose(proposal).await.unwrap().outcome;
        assert_matches!(outcome, Outcome::Done(_));
    }

    pub async fn send(&self, operation: Operation, sender: Statement) -> Response {
        let response =
            self.peers.call(self.target.clone(), Kind::Agent as u8, encode(operation, sender));
        Response::decode(response.await.unwrap()).unwrap()
    }

    pub fn view(&self) -> Arc<View> {
        self.cluster.access().reader.view()
    }

    pub fn now(&self) -> Timestamp {
        self.cluster.access().reader.now()
    }

    pub async fn findings(&self) -> String {
        format!("{:?}", self.cluster.membership().findings(Credential::OWN).await)
    }

    pub async fn stop(self) {
        self.cluster.shutdown().await;
    }
}

fn options(listener: std::net::TcpListener) -> Options {
    let address = listener.local_addr().unwrap();
    let network = Network {
        listener,
        connections: net::connections::Connections::new(0, 0),
        gossip: None,
        gossip_address: address,
        datacenter: "dc1".into(),
        keys: Default::default(),
        tls: Default::default(),
        tags: Default::default(),
        wan: None,
        remotes: Default::default(),
        timing: Default::default(),
        expect: Expect::Alone,
        join: Default::default(),
        multiplier: None,
        autopilot: Default::default(),
    };
    let node = Node {
        name: "server".into(),
        id: Some(id("server")),
        address: "127.0.0.1".into(),
        ..Node::default()
    };

    Options {
        data: None,
        server: ServerRow { node, port: address.port(), ..ServerRow::default() },
        acl: Acl::DENY,
        acl_setup: Default::default(),
        damping: Default::default(),
        format: catalog::format::FORMAT,
        authority: Default::default(),
        limits: Default::default(),
        projections: Vec::new(),
        network: Some(network),
    }
}
