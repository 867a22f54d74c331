//! What an agent finds on its disk after it was killed.

use super::*;
use crate::machine::Published;
use catalog::{Acl, Command, Interest, Interests};
use doubles::FakeCatalog;
use model::{Node, Owner, Tenant};
use rutter_core::{CatalogReader, Waiters};
use tempfile::TempDir;

const REGISTRY: Interest = Interest::Registry(Tenant::DEFAULT);

/// An agent that holds all nodes of its server.
struct Agent {
    server: Arc<FakeCatalog>,
    cache: Cache,
    data: TempDir,
    checksum: u32,
}

fn empty_cache() -> Cache {
    let published = Arc::new(Published::new(Acl::Off, Vec::new(), Waiters::default()));
    Cache::new(Acl::Off, published, Interests::default(), 1 << 20)
}

impl Agent {
    /// It has saved one node.
    fn new() -> Agent {
        let server = FakeCatalog::new(Acl::Off);
        let mut agent =
            Agent { server, cache: empty_cache(), data: TempDir::new().unwrap(), checksum: 0 };

        agent.follow(&[REGISTRY]);
        agent.receive_node("first");
        agent.save();
        agent
    }

    fn path(&self) -> PathBuf {
        self.data.path().join("held")
    }

    fn follow(&mut self, fetched: &[Interest]) {
        let replica = &self.cache.replica;
        let changes =
            self.server.view().changes(replica.position(), None, replica.interests(), fetched);
        self.cache.apply(changes, fetched);
    }

    fn receive_node(&mut self, name: &str) {
        let node = Node { name: name.into(), ..Node::default() };
        self.server.write_as(Owner::http(), vec![Command::PutNode(node)]);
        self.follow(&[]);
    }

    fn save(&mut self) {
        self.cache.journal.restart();
        self.checksum =
            write(&self.path(), &self.cache.replica, "cluster".into(), SystemTime::now()).unwrap();
    }

    fn append_node(&mut self, name: &str) {
        self.receive_node(name);

        let entries = self.cache.journal.take_unwritten().unwrap();
        append(&self.path(), self.checksum, &entries).unwrap();
    }

    fn restarted(&self) -> Replica {
        let mut cache = empty_cache();
        read(&self.path(), &mut cache).unwrap();
        cache.replica
    }
}

#[test]
fn a_journal_that_is_cut_anywhere_gives_the_rows_of_its_complete_records() {
    let mut agent = Agent::new();
    agent.append_node("second");
    agent.append_node("third");
    let journal = journal_path(&agent.path());
    let records = fs::read(&journal).unwrap();

    let mut nodes = Vec::new();
    for length in 0..=records.len() {
        fs::write(&journal, &records[..length]).unwrap();
        let view = agent.restarted().view(Acl::Off, Interests::from_iter([REGISTRY]));
        nodes.push(view.nodes(Tenant::DEFAULT).unwrap().value.len());
    }

    nodes.dedup();
    assert_eq!(nodes, [1, 2, 3]);
    assert_eq!(agent.restarted().position(), agent.cache.replica.position());
}

#[test]
fn a_journal_of_earlier_rows_does_not_take_the_agent_back() {
    let mut agent = Agent::new();
    agent.append_node("second");
    let journal = journal_path(&agent.path());
    let outdated = fs::read(&journal).unwrap();

    // The agent is killed between saving its rows and removing the journal.
    agent.receive_node("third");
    agent.save();
    fs::write(&journal, outdated).unwrap();

    assert_eq!(agent.restarted().position(), agent.cache.replica.position());
}

#[test]
fn secrets_and_changes_after_a_release_stay_out_of_the_journal() {
    let mut agent = Agent::new();
    agent.follow(&[SECRETS]);
    assert!(agent.cache.journal.take_unwritten().is_none());

    let mut agent = Agent::new();
    agent.cache.release(&[REGISTRY]);
    agent.receive_node("second");
    assert!(agent.cache.journal.take_unwritten().is_none());
}
