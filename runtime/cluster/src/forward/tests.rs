//! Requests at servers that do not lead, while messages are lost and leaders change.

use super::fake::{Fault, Network};
use super::route::TIMEOUT;
use algorithms::sync::lock;
use catalog::{Command, KvCondition, KvRowKey, KvWrite, Outcome, Reply};
use consensus::ProposeError;
use model::{Index, KvKey, Nanos, Node, NodeName, Session, SessionId, Tenant};
use rutter_core::{CatalogReader, Consistency, Credential, LeaderContact, ReadError, WriteError};
use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const DONE: Reply = Reply::Done;

/// Creates a key. Applied a second time, it would fail.
fn create(key: &str) -> Command {
    let key = KvKey::new(key.as_bytes());
    let value = Arc::from(*b"v");
    Command::KvPut(KvWrite { key, value, flags: 0, condition: KvCondition::Unchanged(Index(0)) })
}

fn has(network: &Network, server: usize, key: &str) -> bool {
    let view = network.server(server).view();
    let row = view.kv(&KvRowKey::new(Tenant::DEFAULT, key.as_bytes()));
    row.expect("a server has all rows").value.is_some()
}

/// Writes at a follower while these faults happen. The write must be applied once and be visible there.
#[track_caller]
fn check_write(faults: &[Fault], entries: usize) -> impl Future<Output = ()> {
    let caller = std::panic::Location::caller();
    let network = Network::of(3);
    network.elect(Some(0));
    lock(&network.faults).extend(faults);
    async move {
        let outcome = network.server(1).propose(vec![create("k")]).await;
        assert_eq!(outcome, Ok(Outcome::Done(vec![DONE])), "{caller}");
        assert!(has(&network, 1, "k"), "{caller}");
        assert_eq!(network.entries(), entries, "{caller}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_at_a_follower_is_applied_once_and_visible_there() {
    use Fault::{NotSent, Repeated, ResponseLost};
    check_write(&[], 1).await;
    check_write(&[NotSent, NotSent], 1).await;
    check_write(&[ResponseLost], 2).await;
    check_write(&[Repeated], 2).await;
    check_write(&[ResponseLost, NotSent, ResponseLost, Repeated], 4).await;
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_response_is_lost_with_the_leader_is_repeated_at_the_next() {
    let network = Network::of(3);
    network.elect(Some(0));
    lock(&network.faults).push_back(Fault::Silent);
    let server = Arc::clone(network.server(1));
    let write = tokio::spawn(async move { server.propose(vec![create("k")]).await });
    while network.entries() == 0 {
        tokio::task::yield_now().await;
    }
    network.elect(None);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(!write.is_finished(), "it waits for the election");
    network.elect(Some(2));
    assert_eq!(write.await.expect("no panic"), Ok(Outcome::Done(vec![DONE])));
    assert_eq!(network.entries(), 2, "once at each leader");
}

#[tokio::test(start_paused = true)]
async fn a_write_at_a_server_that_becomes_the_leader_is_appended_there() {
    let network = Network::of(3);
    let server = Arc::clone(network.server(1));
    let write = tokio::spawn(async move { server.propose(vec![create("k")]).await });
    tokio::time::sleep(Duration::from_secs(1)).await;
    network.elect(Some(1));
    assert_eq!(write.await.expect("no panic"), Ok(Outcome::Done(vec![DONE])));
    assert!(lock(&network.messages).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_gets_the_waiting_writes_at_once() {
    let network = Network::of(3);
    network.elect(Some(0));
    lock(&network.faults).extend([Fault::NotSent; 1000]);
    let server = Arc::clone(network.server(1));
    let write = tokio::spawn(async move { server.propose(vec![create("k")]).await });
    tokio::time::sleep(Duration::from_secs(3)).await;
    lock(&network.faults).clear();
    let elected = Instant::now();
    network.elect(Some(2));
    assert_eq!(write.await.expect("no panic"), Ok(Outcome::Done(vec![DONE])));
    assert_eq!(elected.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn the_outcome_is_unknown_only_if_the_write_may_have_happened() {
    let network = Network::of(3);
    let began = Instant::now();
    let write = || network.server(1).propose(vec![create("k")]);
    assert_eq!(write().await, Err(WriteError::NoLeader));
    assert_eq!(began.elapsed(), TIMEOUT);
    network.elect(Some(0));
    lock(&network.faults).extend([Fault::NotSent; 1000]);
    assert_eq!(write().await, Err(WriteError::NoLeader), "the leader is not reachable");
    lock(&network.faults).clear();
    lock(&network.faults).extend([Fault::ResponseLost; 1000]);
    assert_matches!(write().await, Err(WriteError::Unknown(_)));
    lock(&network.faults).clear();
    assert_eq!(write().await, Ok(Outcome::Done(vec![Reply::ConditionFailed])), "it happened");
}

#[tokio::test(start_paused = true)]
async fn the_errors_of_the_leader_reach_the_client_of_a_follower() {
    let network = Network::of(3);
    network.elect(Some(0));
    for (refuses, expected) in [
        (ProposeError::QueueFull, WriteError::Busy),
        (
            ProposeError::DiskFull { free: 1, needed: 2 },
            WriteError::DiskFull { free: 1, reserve: 2 },
        ),
        (ProposeError::TooLarge { bytes: 5, limit: 4 }, WriteError::TooLarge { size: 5, limit: 4 }),
        (ProposeError::Stopped, WriteError::NoLeader),
    ] {
        *lock(&network.refuses) = Some(refuses);
        assert_eq!(network.server(1).propose(vec![create("k")]).await, Err(expected));
    }
    *lock(&network.refuses) = None;
    let large = create(&"k".repeat(2 << 20));
    let refused = network.server(1).propose(vec![large]).await;
    assert_matches!(refused, Err(WriteError::TooLarge { limit: 1_048_576, .. }));
}

#[tokio::test(start_paused = true)]
async fn concurrent_writes_after_a_long_pause_are_not_taken_for_repeated_ones() {
    let network = Network::of(3);
    network.elect(Some(0));
    assert!(network.server(0).propose(vec![create("k")]).await.is_ok());
    *lock(&network.skipped) = Duration::from_secs(86_400);
    let one = network.server(1);
    let other = network.server(2);
    let written = tokio::join!(
        one.propose(vec![create("a")]),
        one.propose(vec![create("b")]),
        other.propose(vec![create("c")]),
    );
    let done = || Ok(Outcome::Done(vec![DONE]));
    assert_eq!(written, (done(), done(), done()));
}

#[tokio::test(start_paused = true)]
async fn a_new_write_at_a_server_that_is_far_behind_is_not_taken_for_a_repeated_one() {
    let network = Network::of(3);
    network.elect(Some(0));
    network.server(1).set_behind(true);
    assert!(network.server(0).propose(vec![create("missed")]).await.is_ok());
    *lock(&network.skipped) = Duration::from_secs(3600);
    let outcome = network.server(1).propose(vec![create("k")]).await;
    assert_eq!(outcome, Ok(Outcome::Done(vec![DONE])));
    assert_eq!(network.entries(), 3, "it was refused once");
}

#[tokio::test(start_paused = true)]
async fn a_write_that_is_repeated_after_its_outcome_was_forgotten_is_not_applied_again() {
    let network = Network::of(3);
    network.elect(Some(0));
    lock(&network.faults).push_back(Fault::Silent);
    let server = Arc::clone(network.server(1));
    let write = tokio::spawn(async move { server.propose(vec![create("k")]).await });
    while network.entries() == 0 {
        tokio::task::yield_now().await;
    }
    *lock(&network.skipped) = Duration::from_secs(3600);
    assert!(network.server(0).propose(vec![create("other")]).await.is_ok());
    network.elect(Some(2));
    let outcome = write.await.expect("no panic");
    assert_matches!(outcome, Err(WriteError::Unknown(_)));
}

#[tokio::test(start_paused = true)]
async fn a_read_at_a_follower_has_every_write_that_was_acknowledged_before() {
    let network = Network::of(3);
    network.elect(Some(0));
    let behind = Arc::clone(network.server(1));
    behind.set_behind(true);
    assert!(network.server(2).propose(vec![create("k")]).await.is_ok());
    assert!(!has(&network, 1, "k"));
    let read = |consistency| {
        let server = Arc::clone(&behind);
        tokio::spawn(async move {
            let view = server.connected().access.reader.current(consistency).await;
            view.map(|view| view.index())
        })
    };
    let reads: Vec<_> = (0..50).map(|_| read(Consistency::Default)).collect();
    let consistent = read(Consistency::Consistent);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!consistent.is_finished() && reads.iter().all(|read| !read.is_finished()));
    behind.set_behind(false);
    for read in reads.into_iter().chain([consistent]) {
        assert_eq!(read.await.expect("no panic"), Ok(Index(1)));
    }
    let messages = lock(&network.messages).len();
    assert!(messages <= 1 + 2, "one write, and reads that share their rounds: {messages}");
}

#[tokio::test(start_paused = true)]
async fn reads_wait_for_an_election_and_fail_without_a_leader() {
    let network = Network::of(3);
    let reader = Arc::clone(&network.server(1).connected().access.reader);
    let current = |reader: Arc<dyn CatalogReader>| async move {
        reader.current(Consistency::Default).await.map(|view| view.index())
    };
    let waits = tokio::spawn(current(Arc::clone(&reader)));
    tokio::time::sleep(Duration::from_secs(2)).await;
    network.elect(Some(2));
    assert_eq!(waits.await.expect("no panic"), Ok(Index(0)));
    assert_eq!(reader.contact(), LeaderContact { has_leader: true, age: Duration::from_millis(7) });
    network.elect(None);
    let began = Instant::now();
    assert_eq!(current(Arc::clone(&reader)).await, Err(ReadError::NoLeader));
    assert_eq!(began.elapsed(), TIMEOUT);
    assert_eq!(
        reader.contact(),
        LeaderContact { has_leader: false, age: Duration::from_millis(7) }
    );
}

#[tokio::test(start_paused = true)]
async fn a_session_is_renewed_at_the_leader_from_any_server() {
    let network = Network::of(3);
    network.elect(Some(0));
    let id = SessionId::from_u128(7);
    let session = Session {
        id,
        node: NodeName::from("n"),
        ttl_nanos: Nanos::seconds(10),
        ..Session::default()
    };
    let node = Command::PutNode(Node { name: "n".into(), ..Node::default() });
    let created = vec![node, Command::CreateSession(Box::new(session))];
    assert!(network.server(1).propose(created).await.is_ok());
    let timers = |server: usize| Arc::clone(&network.server(server).connected().timers);
    let renew = |server: usize, id| {
        let sessions = Arc::clone(&network.server(server).connected().access.sessions);
        async move { sessions.renew(Credential::OWN, id).await.map(|row| row.map(|row| row.id)) }
    };
    let next =
        |server: usize| timers(server).update(&network.server(server).view(), Instant::now());
    let first = next(0).expect("the leader has a timer");
    tokio::time::sleep(Duration::from_secs(9)).await;
    lock(&network.faults).extend([Fault::ResponseLost, Fault::NotSent]);
    assert_eq!(renew(1, id).await, Ok(Some(id)));
    assert!(next(0).expect("it has one") >= first + Duration::from_secs(9));
    assert_eq!(renew(1, SessionId::from_u128(8)).await, Ok(None));
    // The leader ends it, so no server renews it any more.
    tokio::time::sleep(Duration::from_secs(21)).await;
    assert_eq!(timers(0).expired(Instant::now()), [id]);
    assert_eq!((renew(1, id).await, renew(0, id).await), (Ok(None), Ok(None)));
    // The next leader knows nothing of that, and gives it the full time.
    network.elect(Some(2));
    assert_eq!(renew(1, id).await, Ok(Some(id)));
    network.elect(None);
    assert_eq!(renew(1, id).await, Err(WriteError::NoLeader));
}

#[tokio::test(start_paused = true)]
async fn the_duties_of_a_former_leader_are_not_forwarded() {
    use model::{Author, Origin, Owner};
    let network = Network::of(3);
    network.elect(Some(0));
    let author = Author { origin: Origin::Leader, ..Author::default() };
    let commands = vec![Command::ExpireSession(SessionId::from_u128(7))];
    let proposal = rutter_core::Proposal::reconcile(author, Owner::leader(), commands);
    let began = Instant::now();
    let refused = network.server(1).connected().access.writer.propose(proposal).await;
    assert_eq!(refused, Err(WriteError::NoLeader));
    assert_eq!((began.elapsed(), network.entries()), (Duration::ZERO, 0));
}
