//! What an agent writes to its disk, and what it finds there after it was killed.

use super::*;
use crate::client::cache::SECRETS;
use crate::client::link::{Link, Route, SimulatedNetwork};
use crate::client::tokens::Presenter;
use crate::machine::Published;
use crate::protocol::agents::{Response, RpcFailure};
use bytes::Bytes;
use catalog::{Acl, Command, Interest, Interests, NodeKey, Replica};
use doubles::FakeCatalog;
use model::{Node, Owner, Tenant};
use net::peers::Target;
use rutter_core::{BoxFuture, CatalogReader, Waiters};
use std::fs;
use std::os::unix::fs::MetadataExt;
use tempfile::TempDir;

const REGISTRY: Interest = Interest::Registry(Tenant::DEFAULT);

/// An agent that holds all nodes of its server.
struct Agent {
    server: Arc<FakeCatalog>,
    shared: Arc<ClientState>,
    saved: Saved,
    _data: TempDir,
}

struct NoNetwork;

impl SimulatedNetwork for NoNetwork {
    fn call(&self, _: &Target, _: Bytes) -> BoxFuture<'_, Result<Response, RpcFailure>> {
        Box::pin(std::future::pending())
    }
}

impl Agent {
    /// It has saved the node `first`.
    async fn new() -> Agent {
        let published = Arc::new(Published::new(Acl::Off, Vec::new(), Waiters::default()));
        let mut cache = Cache::new(Acl::Off, Arc::clone(&published), Interests::default(), 1 << 30);
        cache.cluster = "cluster".into();
        let link =
            Link::new(Route::Simulated(Arc::new(NoNetwork)), Presenter::new("n", None), None);

        let data = TempDir::new().unwrap();
        let agent = Agent {
            server: FakeCatalog::new(Acl::Off),
            shared: ClientState::new(Node::default(), published, cache, link, None),
            saved: Saved::new(data.path()),
            _data: data,
        };

        agent.follow(&[REGISTRY]).await;
        agent.save_node("first", "").await;
        agent
    }

    async fn follow(&self, fetched: &[Interest]) {
        let mut cache = self.shared.cache.lock().await;
        let replica = &cache.replica;
        let changes =
            self.server.view().changes(replica.position(), None, replica.interests(), fetched);
        cache.apply(changes, fetched);
    }

    async fn save_node(&self, name: &str, address: &str) {
        let node = Node { name: name.into(), address: address.into(), ..Node::default() };
        self.server.write_as(Owner::http(), vec![Command::PutNode(node)]);

        self.follow(&[]).await;
        self.save().await;
    }

    async fn save(&self) {
        self.saved.save(&self.shared, IDLE_PERIOD).await;
    }

    fn journal(&self) -> PathBuf {
        files::journal_path(&self.saved.path)
    }

    /// Changes with each snapshot, because the new file is created while the old one exists.
    fn snapshot(&self) -> u64 {
        fs::metadata(&self.saved.path).unwrap().ino()
    }

    fn restarted(&self) -> Replica {
        files::read(&self.saved.path).unwrap().replica
    }

    fn nodes_after_restart(&self) -> Vec<String> {
        let view = self.restarted().view(Acl::Off, Interests::from_iter([REGISTRY]));
        let nodes = view.nodes(Tenant::DEFAULT).unwrap().value;

        nodes.iter().map(|node| node.name.to_string()).collect()
    }
}

fn node(name: &str) -> Interest {
    Interest::Node(NodeKey::new(Tenant::DEFAULT, &name.into()))
}

#[tokio::test]
async fn a_journal_that_is_cut_or_zeroed_anywhere_gives_the_rows_of_its_complete_records() {
    let agent = Agent::new().await;
    agent.save_node("second", "").await;
    agent.save_node("third", "").await;
    let records = fs::read(agent.journal()).unwrap();

    for padding in [0, 64] {
        let mut nodes = Vec::new();
        for length in 0..=records.len() {
            fs::write(agent.journal(), [&records[..length], &vec![0; padding]].concat()).unwrap();
            nodes.push(agent.nodes_after_restart().len());
        }

        nodes.dedup();
        assert_eq!(nodes, [1, 2, 3]);
    }
    assert_eq!(agent.restarted().position(), agent.server.view().position());
}

#[tokio::test]
async fn a_journal_of_earlier_rows_does_not_take_the_agent_back() {
    let agent = Agent::new().await;
    agent.save_node("second", "").await;
    let outdated = fs::read(agent.journal()).unwrap();

    // The agent is killed between saving its rows and removing the journal.
    agent.shared.cache.lock().await.journal.interrupt();
    agent.save_node("third", "").await;
    fs::write(agent.journal(), outdated).unwrap();

    assert_eq!(agent.restarted().position(), agent.server.view().position());
}

#[tokio::test]
async fn all_rows_are_saved_again_only_when_the_journal_has_outgrown_them() {
    let agent = Agent::new().await;
    let mut snapshot = agent.snapshot();

    let mut rewritten_at = Vec::new();
    for change in 1..=25 {
        agent.save_node("large", &format!("{change}{}", "x".repeat(100 << 10))).await;
        if std::mem::replace(&mut snapshot, agent.snapshot()) != snapshot {
            rewritten_at.push(change);
        }
    }

    assert_eq!(rewritten_at, [12, 24]);
    assert_eq!(agent.restarted().position(), agent.server.view().position());
}

#[tokio::test]
async fn heartbeats_reads_and_sweeps_that_release_nothing_write_nothing() {
    let agent = Agent::new().await;
    let modified = || fs::metadata(&agent.saved.path).unwrap().modified().unwrap();
    let before = modified();

    agent.server.write_as(Owner::http(), vec![Command::SetHistoryLimits(Default::default())]);
    agent.follow(&[]).await;
    let mut cache = agent.shared.cache.lock().await;
    assert!(cache.show(&node("first")));
    assert_eq!(cache.sweep(), []);
    drop(cache);
    agent.save().await;

    assert_eq!(modified(), before);
    assert!(!agent.journal().exists());
}

#[tokio::test]
async fn an_idle_agent_notes_the_age_of_its_rows_rarely_but_precisely_when_it_stops() {
    let agent = Agent::new().await;
    let age = || files::age(&agent.saved.path).unwrap();

    for (noted_ago, is_noted_again) in [(IDLE_PERIOD * 2, true), (IDLE_PERIOD / 2, false)] {
        let noted = SystemTime::now() - noted_ago;
        File::open(&agent.saved.path).unwrap().set_modified(noted).unwrap();
        agent.saved.state.lock().await.current_at = Some(noted);

        agent.save().await;
        assert_eq!(age() < IDLE_PERIOD / 2, is_noted_again);
    }

    agent.saved.finish(&agent.shared).await;
    assert!(age() < IDLE_PERIOD / 2);
}

#[tokio::test]
async fn fetches_and_releases_are_appended_and_a_part_outlives_its_list() {
    let agent = Agent::new().await;
    let snapshot = agent.snapshot();
    agent.save_node("second", "").await;
    agent.follow(&[Interest::Sessions(Tenant::DEFAULT)]).await;

    let mut cache = agent.shared.cache.lock().await;
    assert!(cache.show(&node("second")));
    cache.release(&[REGISTRY]);
    let interests = cache.replica.interests().clone();
    drop(cache);
    agent.save().await;

    assert_eq!(agent.snapshot(), snapshot);
    assert_eq!(agent.nodes_after_restart(), ["second"]);
    assert_eq!(*agent.restarted().interests(), interests);
}

#[tokio::test]
async fn an_agent_that_stops_leaves_no_journal() {
    let agent = Agent::new().await;
    agent.save_node("second", "").await;

    agent.saved.finish(&agent.shared).await;

    assert!(!agent.journal().exists());
    assert_eq!(agent.nodes_after_restart(), ["first", "second"]);
}

#[tokio::test]
async fn a_file_that_was_removed_is_written_again() {
    for name in ["held", "held-changes"] {
        let agent = Agent::new().await;
        agent.save_node("second", "").await;

        fs::remove_file(agent.saved.path.with_file_name(name)).unwrap();
        agent.save_node("third", "").await;

        assert_eq!(agent.nodes_after_restart(), ["first", "second", "third"], "{name}");
    }
}

#[tokio::test]
async fn secrets_stay_out_of_both_files() {
    let agent = Agent::new().await;

    agent.follow(&[SECRETS]).await;
    agent.save().await;

    assert!(!agent.journal().exists());
    assert!(!agent.restarted().interests().contains(&SECRETS));
}
