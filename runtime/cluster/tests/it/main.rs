//! Tests complete servers of the catalog, in memory and on disk.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod rooms;
mod several;

use catalog::{Acl, Command, KvCondition, KvRowKey, KvWrite, NodeKey, Outcome, Touched, View};
use cluster::{Cluster, Options, ServerRow};
use doubles::rig::put_key;
use model::{Author, KvKey, Node, Owner, Session, Tenant};
use rutter_core::{Consistency, Credential, Projection, Proposal};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use uuid::Uuid;

async fn start(data: Option<PathBuf>, projections: Vec<Arc<dyn Projection>>) -> Cluster {
    let node = Node { name: "n1".into(), address: "127.0.0.1".into(), ..Node::default() };
    let server = ServerRow { node, port: 8300, version: "1.22.0".into() };
    let limits = consensus::Limits { disk_reserve_bytes: 0, ..Default::default() };
    let options = Options {
        authority: cluster::AuthoritySetup::default(),
        data,
        server,
        acl: Acl::Off,
        acl_setup: Default::default(),
        damping: Default::default(),
        format: catalog::format::FORMAT,
        limits,
        projections,
        network: None,
    };
    let cluster = cluster::start(options).await.expect("starts");
    cluster.ready().await;
    cluster
}

async fn write(cluster: &Cluster, commands: Vec<Command>) -> Outcome {
    let proposal = Proposal::explicit(Author::default(), Owner::http(), commands);
    cluster.access().writer.propose(proposal).await.expect("committed").outcome
}

fn value(view: &View, key: &str) -> Option<Vec<u8>> {
    let row = view.kv(&KvRowKey::new(Tenant::DEFAULT, key.as_bytes())).expect("held").value;
    row.map(|row| row.value.to_vec())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_registers_itself_and_returns_what_is_written() {
    let cluster = start(None, Vec::new()).await;
    let view = cluster.access().reader.view();
    let me = NodeKey::new(Tenant::DEFAULT, &"N1".into());
    assert!(view.node(&me).expect("held").value.is_some());
    assert_eq!(view.checks_on(&me).expect("held").value.len(), 1);
    write(&cluster, vec![put_key("a", "1")]).await;
    assert_eq!(value(&cluster.access().reader.view(), "a"), Some(b"1".to_vec()));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = Some(directory.path().join("data"));
    let cluster = start(data.clone(), Vec::new()).await;
    let before = cluster.status();
    for n in 0..50 {
        write(&cluster, vec![put_key(&format!("k{n}"), "v"), put_key("last", n.to_string())]).await;
    }
    cluster.shutdown().await;
    drop(cluster);
    let cluster = start(data, Vec::new()).await;
    let view = cluster.access().reader.current(Consistency::Consistent).await.expect("leads");
    assert_eq!(value(&view, "k0"), Some(b"v".to_vec()));
    assert_eq!(value(&view, "last"), Some(b"49".to_vec()));
    assert_eq!(cluster.status().cluster_id, before.cluster_id);
    cluster.shutdown().await;
}

/// Records the index of each published view.
#[derive(Default)]
struct Recorder {
    index: AtomicU64,
    order: Mutex<Vec<u64>>,
}

impl Projection for Recorder {
    fn publish(&self, view: &Arc<View>, _: &Touched) {
        self.index.store(view.index().0, Ordering::SeqCst);
        self.order.lock().expect("no panic").push(view.index().0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_projection_contains_every_acknowledged_write() {
    let recorder = Arc::new(Recorder::default());
    let cluster = start(None, vec![Arc::clone(&recorder) as Arc<dyn Projection>]).await;
    for n in 0..200 {
        write(&cluster, vec![put_key("k", n.to_string())]).await;
        assert_eq!(recorder.index.load(Ordering::SeqCst), cluster.access().reader.view().index().0);
    }
    assert!(recorder.order.lock().expect("no panic").is_sorted());
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_without_renewals_expires_and_releases_its_lock() {
    let cluster = start(None, Vec::new()).await;
    let id = Uuid::from_u128(5);
    let session = Session {
        id,
        node: "n1".into(),
        ttl_nanos: model::Nanos(50_000_000),
        ..Session::default()
    };
    write(&cluster, vec![Command::CreateSession(Box::new(session))]).await;
    let acquire = KvWrite {
        key: KvKey::new(b"lock"),
        value: Arc::from(*b"me"),
        flags: 0,
        condition: KvCondition::Acquire(id),
    };
    write(&cluster, vec![Command::KvPut(acquire)]).await;
    assert!(cluster.access().sessions.renew(Credential::OWN, id).await.expect("leads").is_some());
    let key = KvRowKey::new(Tenant::DEFAULT, b"lock");
    let watch = [catalog::Watch::Kv(key.clone())];
    let freed = async {
        let subscription = cluster.access().reader.subscribe(&watch);
        loop {
            let view = cluster.access().reader.view();
            let row = view.kv(&key).expect("held").value.expect("kept").clone();
            if row.session.is_none() {
                return row;
            }
            subscription.changed().await;
        }
    };
    let row = tokio::time::timeout(Duration::from_secs(10), freed).await.expect("it ends");
    assert_eq!((&*row.value, row.lock_index), (&b"me"[..], 1));
    assert!(cluster.access().sessions.renew(Credential::OWN, id).await.expect("leads").is_none());
    cluster.shutdown().await;
}
