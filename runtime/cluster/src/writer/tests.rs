//! A log that loses responses after the commit: each write is applied once and returns its first outcome.

use super::*;
use crate::access::{Parts, connect};
use crate::clock::Clock;
use crate::in_flight::InFlight;
use crate::machine::{Machine, Published};
use bytes::Bytes;
use catalog::{Acl, Claim, Command, KvCondition, KvRowKey, KvWrite, NodeKey, Outcome, Reply, View};
use consensus::{Applied, Fsm, Leadership, Log, Priority, ReadError};
use model::{Author, Instance, InstanceId, KvKey, Node, NodeName, Owner, Session, Tenant};
use rutter_core::Waiters;
use std::assert_matches;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::watch;

/// Applies every proposal, but returns only one response after each `losses` lost ones.
struct LossyLog {
    machine: Mutex<Machine>,
    appended: AtomicU64,
    losses: u64,
    /// Rejects everything after this many entries.
    stopped_after: u64,
    /// Answers each entry after the first as if the first outcome had been forgotten.
    forgets: bool,
    leadership: watch::Sender<Leadership>,
}

impl Log for LossyLog {
    fn propose_as(
        &self,
        _: Priority,
        command: Bytes,
    ) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        if self.appended.load(Ordering::Relaxed) >= self.stopped_after {
            return Box::pin(std::future::ready(Err(ProposeError::Stopped)));
        }
        let index = 1 + self.appended.fetch_add(1, Ordering::Relaxed);
        if self.forgets && index > 1 {
            let response = format::encode_outcome(&Outcome::Refused(Rejection::TooLateToKnow));
            return Box::pin(std::future::ready(Ok(Applied { index, response })));
        }
        let command = consensus::Command { index, bytes: command, is_awaited: true };
        let mut machine = self.machine.lock().expect("no test panics inside");
        let response = machine.apply(vec![command]).expect("the entry is readable").remove(0);
        let lost = !index.is_multiple_of(self.losses + 1);
        let result =
            if lost { Err(ProposeError::Unknown) } else { Ok(Applied { index, response }) };
        Box::pin(std::future::ready(result))
    }

    fn consistent(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Box::pin(std::future::ready(Ok(self.appended.load(Ordering::Relaxed))))
    }

    fn has_lease(&self) -> bool {
        true
    }

    fn applied(&self, _: u64) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn last_contact(&self) -> Duration {
        Duration::ZERO
    }

    fn heartbeat(&self) -> Duration {
        consensus::Timing::default().heartbeat
    }

    fn status(&self) -> consensus::Status {
        consensus::Status::default()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(time))
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        tokio::spawn(task);
    }
}

struct Bench {
    writer: Arc<dyn rutter_core::Writer>,
    log: Arc<LossyLog>,
    published: Arc<Published>,
}

impl Bench {
    fn new(losses: u64) -> Bench {
        Bench::with(losses, u64::MAX, false)
    }

    fn with(losses: u64, stopped_after: u64, forgets: bool) -> Bench {
        let published = Arc::new(Published::new(Acl::default(), Vec::new(), Waiters::default()));
        published.end_replay();
        let in_flight = Arc::<InFlight>::default();
        let machine = Mutex::new(Machine {
            published: Arc::clone(&published),
            in_flight: Arc::clone(&in_flight),
            metrics: Metrics::default(),
        });
        let leader = consensus::Server { id: 1, address: "10.0.0.1:8300".to_owned() };
        let log = Arc::new(LossyLog {
            machine,
            appended: AtomicU64::new(0),
            losses,
            stopped_after,
            forgets,
            leadership: watch::Sender::new(Leadership {
                leader: Some(leader),
                is_leader: true,
                term: 1,
            }),
        });
        let connected = connect(Parts {
            log: Arc::clone(&log) as Arc<dyn Log>,
            messenger: None,
            own: 1,
            node: "n1".into(),
            published: Arc::clone(&published),
            in_flight,
            metrics: Metrics::default(),
            max_entry_bytes: 1 << 20,
            client: Uuid::new_v4(),
        });
        Bench { writer: connected.access.writer, log, published }
    }

    async fn write(&self, commands: Vec<Command>) -> Result<Outcome, WriteError> {
        let proposal = Proposal::explicit(Author::default(), Owner::http(), commands);
        self.writer.propose(proposal).await.map(|committed| committed.outcome)
    }

    fn view(&self) -> Arc<View> {
        self.published.view.load_full()
    }
}

fn put(value: &str, condition: KvCondition) -> Command {
    let value = Arc::from(value.as_bytes());
    Command::KvPut(KvWrite { key: KvKey::new(b"k"), value, flags: 0, condition })
}

fn node(name: &str) -> Command {
    Command::PutNode(Node { name: NodeName::from(name), ..Node::default() })
}

const DONE: Reply = Reply::Done;

#[tokio::test]
async fn a_cas_whose_response_was_lost_is_applied_once_and_returns_its_first_outcome() {
    let bench = Bench::new(2);
    let create = put("a", KvCondition::Unchanged(Index(0)));
    // Applied again, it would find the key there and fail.
    assert_eq!(bench.write(vec![create]).await, Ok(Outcome::Done(vec![DONE])));
    assert_eq!(bench.log.appended.load(Ordering::Relaxed), 3);
    let view = bench.view();
    let row = view.kv(&KvRowKey::new(Tenant::DEFAULT, b"k")).expect("held").value.cloned();
    assert_eq!(row.expect("written").modified, Index(1));
}

#[tokio::test]
async fn a_retried_acquire_increments_the_lock_index_once() {
    let bench = Bench::new(1);
    let session = Session { id: Uuid::from_u128(7), node: "n".into(), ..Session::default() };
    let create = Command::CreateSession(Box::new(session));
    assert_eq!(bench.write(vec![node("n"), create]).await, Ok(Outcome::Done(vec![DONE, DONE])));
    let acquire = put("v", KvCondition::Acquire(Uuid::from_u128(7)));
    assert_eq!(bench.write(vec![acquire]).await, Ok(Outcome::Done(vec![DONE])));
    let view = bench.view();
    let row = view.kv(&KvRowKey::new(Tenant::DEFAULT, b"k")).expect("held").value.cloned();
    assert_eq!(row.expect("written").lock_index, 1);
}

#[tokio::test]
async fn a_retried_registration_does_not_overwrite_a_later_one() {
    let bench = Bench::new(1);
    let instance = |port| {
        let instance = Instance {
            node: "n".into(),
            id: InstanceId::from("web"),
            service: "web".into(),
            port,
            ..Instance::default()
        };
        Command::PutInstance(Box::new(instance))
    };
    let request = Some(RequestKey { client: Uuid::from_u128(1), sequence: 1 });
    let propose = |request, port| {
        let proposal = Proposal {
            credential: rutter_core::Credential::OWN,
            author: Author::default(),
            owner: Owner::http(),
            claim: Claim::Explicit,
            tenant: Tenant::DEFAULT,
            request,
            fence: None,
            commands: vec![node("n"), instance(port)],
        };
        bench.writer.propose(proposal)
    };
    propose(request, 80).await.expect("written");
    propose(None, 81).await.expect("written");
    // A client that received no response repeats its first write.
    propose(request, 80).await.expect("answered");
    let key = NodeKey::new(Tenant::DEFAULT, &"n".into()).instance(&"web".into());
    let view = bench.view();
    assert_eq!(view.instance(&key).expect("held").expect("registered").port, 81);
}

#[tokio::test(start_paused = true)]
async fn a_write_without_any_response_is_reported_as_unknown() {
    let bench = Bench::new(u64::MAX - 1);
    let lost = bench.write(vec![put("a", KvCondition::Always)]).await;
    assert_matches!(lost, Err(WriteError::Unknown(_)));
    let attempts = bench.log.appended.load(Ordering::Relaxed);
    assert!((10..100).contains(&attempts), "{attempts}");
}

#[tokio::test]
async fn a_rejection_after_a_lost_response_is_reported_as_unknown() {
    let bench = Bench::with(5, 1, false);
    let lost = bench.write(vec![put("a", KvCondition::Always)]).await;
    assert_matches!(lost, Err(WriteError::Unknown(_)));
    let refused = bench.write(vec![put("b", KvCondition::Always)]).await;
    assert_eq!(refused, Err(WriteError::Stopped));
}

#[tokio::test]
async fn a_retry_whose_first_outcome_was_forgotten_is_reported_as_unknown() {
    let bench = Bench::with(5, u64::MAX, true);
    let forgotten = bench.write(vec![put("a", KvCondition::Always)]).await;
    let text = Rejection::TooLateToKnow.to_string();
    assert_eq!(forgotten, Err(WriteError::Unknown(text)));
}

#[tokio::test]
async fn a_writer_whose_clock_is_slow_continues_from_the_time_of_the_catalog() {
    let bench = Bench::new(0);
    let ahead = Timestamp(Clock::new().now().0 + 3_600_000);
    // More entries than are remembered, as a leader with a fast clock left them.
    let entries = (0..=catalog::REQUESTS_KEPT as u64).map(|sequence| Entry {
        request: Some(RequestKey { client: Uuid::from_u128(1), sequence }),
        ..Entry::new(Timestamp(ahead.0 + sequence), vec![node("n")])
    });
    let commands = (1..).zip(entries);
    let commands = commands.map(|(index, entry)| consensus::Command {
        index,
        bytes: format::encode_entry(&entry),
        is_awaited: true,
    });
    {
        let mut machine = bench.log.machine.lock().expect("no test panics inside");
        machine.apply(commands.collect()).expect("readable");
    }
    bench.log.appended.store(1 << 20, Ordering::Relaxed);
    assert_eq!(bench.write(vec![node("m")]).await, Ok(Outcome::Done(vec![DONE])));
}

#[test]
fn results_of_checks_and_ends_of_sessions_are_urgent() {
    let check = || Command::PutCheck(Box::default());
    let id = Uuid::from_u128(7);
    let release = put("", KvCondition::Release(id));
    for urgent in [vec![check(), check()], vec![Command::ExpireSession(id)]] {
        assert_eq!(priority(&urgent), Priority::Urgent, "{urgent:?}");
    }
    let acquire = put("", KvCondition::Acquire(id));
    let plain = put("", KvCondition::Always);
    for usual in [vec![node("n"), check()], vec![acquire], vec![release], vec![plain]] {
        assert_eq!(priority(&usual), Priority::Usual, "{usual:?}");
    }

    let removal = || Command::RemoveInstance("n".into(), "web".into());
    assert_eq!(priority(&[check(), removal()]), Priority::Withdrawal);
    assert_eq!(priority(&[node("n"), removal()]), Priority::Usual);

    let removal_of = |name: &str| Command::RemoveNode(name.into());
    assert_eq!(priority(&[removal(), node("n"), removal_of("n")]), Priority::Withdrawal);
    assert_eq!(priority(&[removal(), node("n"), removal_of("m")]), Priority::Usual);
}
