//! Agents with their own tokens and interests follow one server.

use super::*;
use crate::{BareFeed, BareFeeds};
use catalog::acl::Change;
use catalog::{Acl, Command, KvCondition, KvRowKey, KvWrite, NodeKey, ServiceKey, Token};
use doubles::FakeCatalog;
use model::acl::{Object, Policy};
use model::{Instance, KvKey, Node, Tenant};
use uuid::Uuid;

const NODES: &str = r#"node_prefix "" { policy = "read" }"#;
const SERVICES: &str = r#"service_prefix "" { policy = "read" }"#;
const WEB: &str = r#"service "web" { policy = "read" }"#;
const KEYS: &str = r#"key_prefix "" { policy = "read" }"#;
const NOT_N1: &str = r#"node "n1" { policy = "deny" }"#;
const NOT_THE_KEY: &str = r#"key "app/key" { policy = "deny" }"#;

/// The text in each changed row.
const MARKER: &str = "changed-row";

struct World {
    catalog: Arc<FakeCatalog>,
    server: BareFeeds,
}

struct Agent {
    feed: BareFeed,
    policy: Uuid,
}

impl World {
    fn new() -> World {
        let catalog = FakeCatalog::new(Acl::DENY);
        catalog.write(vec![Command::PutNode(Node { name: "n1".into(), ..Node::default() })]);

        World { server: BareFeeds::start(catalog.access().reader), catalog }
    }

    /// An agent that holds its own node, the service `web` and the keys below `app/`.
    async fn agent(&mut self, rules: &[&str]) -> Agent {
        let name = format!("own-{}", self.server.feeds.agents());
        let rules = format!("node {name:?} {{ policy = \"write\" }}\n{}", rules.join("\n"));
        let policy = self.catalog.add_token(&name, &rules);

        let held = [
            Interest::Node(NodeKey::new(Tenant::DEFAULT, &name.as_str().into())),
            Interest::Service(ServiceKey::new(Tenant::DEFAULT, &"web".into())),
            Interest::Kv(KvRowKey::new(Tenant::DEFAULT, b"app/")),
        ];
        let mut feed = self.server.agent(Token::new(&name));
        let response = feed.request(&held).await;
        feed.apply(&response, &held);

        Agent { feed, policy }
    }

    fn frames(&self) -> usize {
        lock(&self.server.feeds.frames.latest).frames.values().flatten().count()
    }
}

impl Agent {
    /// Whether the next response has a changed row. The agent does not apply it, as if it was lost.
    async fn is_sent_the_row(&mut self) -> bool {
        String::from_utf8_lossy(&self.feed.request(&[]).await).contains(MARKER)
    }
}

fn instance() -> Command {
    let row = Instance {
        node: "n1".into(),
        id: MARKER.into(),
        service: "web".into(),
        ..Instance::default()
    };
    Command::PutInstance(row.into())
}

fn key() -> Command {
    let key = KvKey::new(b"app/key");
    Command::KvPut(KvWrite {
        key,
        value: MARKER.as_bytes().into(),
        flags: 0,
        condition: KvCondition::Always,
    })
}

/// Checks that a change makes one frame, and which rules let an agent receive its row.
async fn check(change: Command, cases: &[(&[&str], bool)]) {
    let mut world = World::new();
    let mut agents = Vec::new();
    for (rules, _) in cases {
        agents.push(world.agent(rules).await);
    }

    world.catalog.write(vec![change]);
    for (agent, (rules, expected)) in agents.iter_mut().zip(cases) {
        assert_eq!(agent.is_sent_the_row().await, *expected, "{rules:?}");
        assert_eq!(agent.is_sent_the_row().await, *expected, "{rules:?}, after a lost response");
    }
    assert_eq!(world.frames(), 1);
}

#[tokio::test]
async fn one_frame_serves_the_agents_that_may_read_it_and_no_others() {
    check(
        instance(),
        &[
            (&[NODES, SERVICES], true),
            (&[NODES, WEB], true),
            (&[NODES], false),
            (&[SERVICES], false),
            (&[NODES, SERVICES, NOT_N1], false),
        ],
    )
    .await;

    check(
        key(),
        &[
            (&[KEYS], true),
            (&[KEYS, WEB], true),
            (&[KEYS, NOT_THE_KEY], false),
            (&[NODES, SERVICES], false),
        ],
    )
    .await;
}

#[tokio::test]
async fn an_agent_that_loses_its_permission_with_a_change_does_not_get_the_frame() {
    let mut world = World::new();
    let mut allowed = world.agent(&[NODES, SERVICES]).await;
    let mut revoked = world.agent(&[NODES, SERVICES]).await;

    let empty = Policy { id: revoked.policy, name: "empty".into(), ..Policy::default() };
    world
        .catalog
        .write(vec![instance(), Command::Acl(Change::Update(Object::Policy(empty)).into())]);

    assert!(allowed.is_sent_the_row().await);
    assert_eq!(world.frames(), 1);
    assert!(!revoked.is_sent_the_row().await);
}
