//! Runs tasks that mostly wake each other within one task of tokio.
//!
//! As soon as two tasks are ready, tokio wakes a second worker thread. For tasks that only pass a message on, that
//! costs more than their work. The members of a [`Group`] take turns instead, in the order in which they were woken.
//! A member that computes for long delays all the others, so it must call [`Group::leave`] first. Decision 0079.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::AcqRel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::BoxFuture;
use tokio::task::coop::has_budget_remaining;

/// The most turns of members before the group lets the thread's other tasks run.
const MAX_TURNS: usize = 128;

tokio::task_local! {
    static CURRENT: Group;
    /// The state of the member that has its turn. It is set only in the task of a group.
    static COMPANY: Cell<Company>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Company {
    Alone,
    WithOthers,
    Leaving,
}

/// Tasks that never run at the same time. Clones refer to the same group.
#[derive(Clone, Default)]
pub struct Group(Arc<Mutex<Queue>>);

#[derive(Default)]
struct Queue {
    /// Each member is in here at most once.
    turns: VecDeque<Turn>,
    /// Whether the group's task exists. It ends with the last member.
    has_runner: bool,
    /// Wakes the group's task. It is `None` while that task runs, so that members wake each other without tokio.
    idle_runner: Option<Waker>,
}

enum Turn {
    First(BoxFuture<'static, ()>),
    Next(Arc<MemberWaker>),
}

impl Group {
    /// The group of the calling task, or of the enclosing [`Group::scope`].
    pub fn current() -> Option<Group> {
        CURRENT.try_with(Group::clone).ok()
    }

    /// Makes this the current group for `work`, which does not become a member.
    pub fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), work)
    }

    /// Starts a member on the current tokio runtime. A panic ends only that member.
    pub fn spawn(&self, work: BoxFuture<'static, ()>) {
        self.push(Turn::First(work));

        let has_runner = std::mem::replace(&mut self.queue().has_runner, true);
        if !has_runner {
            let mut runner = Runner { group: self.clone(), members: BTreeMap::new(), next_id: 0 };
            let running = self.scope(poll_fn(move |context| runner.poll(context)));
            tokio::spawn(COMPANY.scope(Cell::new(Company::Alone), running));
        }
    }

    /// Moves the calling task to a group of its own, if it shares one with others.
    ///
    /// That is still cheaper than a plain task, for which tokio wakes a second worker whenever it wakes itself.
    pub async fn leave() {
        poll_fn(|context| {
            if COMPANY.try_with(Cell::get).unwrap_or(Company::Alone) == Company::Alone {
                return Poll::Ready(());
            }

            COMPANY.with(|company| company.set(Company::Leaving));
            // A combinator around this future may poll only what was woken.
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    fn push(&self, turn: Turn) {
        let mut queue = self.queue();
        queue.turns.push_back(turn);
        let idle_runner = queue.idle_runner.take();
        drop(queue);

        if let Some(runner) = idle_runner {
            runner.wake();
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Group {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Group").finish_non_exhaustive()
    }
}

struct MemberWaker {
    id: u64,
    is_queued: AtomicBool,
    queue: Weak<Mutex<Queue>>,
}

impl Wake for MemberWaker {
    fn wake(self: Arc<Self>) {
        let was_queued = self.is_queued.swap(true, AcqRel);
        if !was_queued && let Some(queue) = self.queue.upgrade() {
            Group(queue).push(Turn::Next(self));
        }
    }
}

/// The task of a group. It owns the members, so they are dropped when the runtime shuts down.
struct Runner {
    group: Group,
    members: BTreeMap<u64, BoxFuture<'static, ()>>,
    next_id: u64,
}

impl Runner {
    fn poll(&mut self, context: &Context<'_>) -> Poll<()> {
        for _ in 0..MAX_TURNS {
            let mut queue = self.group.queue();
            let Some(turn) = queue.turns.pop_front() else {
                if self.members.is_empty() {
                    queue.has_runner = false;
                    return Poll::Ready(());
                }
                queue.idle_runner = Some(context.waker().clone());
                return Poll::Pending;
            };
            drop(queue);

            let member = match turn {
                Turn::First(work) => self.admit(work),
                Turn::Next(member) => member,
            };
            self.run(member);

            // Without budget, tokio's sockets and channels do nothing, and the next member would lose its turn.
            if !has_budget_remaining() {
                break;
            }
        }

        context.waker().wake_by_ref();
        Poll::Pending
    }

    fn admit(&mut self, work: BoxFuture<'static, ()>) -> Arc<MemberWaker> {
        let id = self.next_id;
        self.next_id += 1;
        self.members.insert(id, work);

        let queue = Arc::downgrade(&self.group.0);
        Arc::new(MemberWaker { id, is_queued: AtomicBool::new(true), queue })
    }

    fn run(&mut self, member: Arc<MemberWaker>) {
        let company = if self.members.len() > 1 { Company::WithOthers } else { Company::Alone };
        COMPANY.with(|current| current.set(company));

        let id = member.id;
        // A waker can outlive its member.
        let Some(work) = self.members.get_mut(&id) else { return };

        // Unlike a store, a swap also acquires what those wrote who found the member queued already.
        member.is_queued.swap(false, AcqRel);
        let waker = Waker::from(member);
        let mut context = Context::from_waker(&waker);
        let outcome = catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(&mut context)));
        let is_leaving = COMPANY.with(Cell::get) == Company::Leaving;

        if !matches!(outcome, Ok(Poll::Pending)) {
            self.members.remove(&id);
        } else if is_leaving && let Some(work) = self.members.remove(&id) {
            Group::default().spawn(work);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    fn start<T: Send + 'static>(
        group: &Group,
        work: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        group.spawn(Box::pin(async move { drop(sender.send(work.await)) }));
        result
    }

    #[tokio::test]
    async fn members_share_a_task_until_they_leave() {
        let group = Group::default();
        group.spawn(Box::pin(std::future::pending()));

        let ids = start(&group, async {
            let own = tokio::task::id();
            let other = start(&Group::current().unwrap(), async { tokio::task::id() });
            let other = other.await.unwrap();

            Group::leave().await;
            [own, other, tokio::task::id()]
        });

        let [own, other, after_leaving] = ids.await.unwrap();
        assert_eq!(own, other);
        assert_ne!(own, after_leaving);
    }

    #[tokio::test]
    async fn a_panic_ends_only_its_member_and_an_empty_group_starts_again() {
        let group = Group::default();
        let (sender, received) = oneshot::channel();
        let survivor = start(&group, received);

        assert!(start::<()>(&group, async { panic!("on purpose") }).await.is_err());
        sender.send(1).unwrap();
        assert_eq!(survivor.await, Ok(Ok(1)));

        assert!(!group.queue().has_runner);
        assert_eq!(start(&group, async { 2 }).await, Ok(2));
    }

    #[tokio::test]
    async fn members_that_are_always_ready_starve_nobody() {
        let group = Group::default();
        let use_up_budget = || async {
            loop {
                tokio::task::coop::consume_budget().await;
            }
        };

        group.spawn(Box::pin(use_up_budget()));
        let modest = start(&group, tokio::task::coop::consume_budget());
        group.spawn(Box::pin(use_up_budget()));
        group.spawn(Box::pin(poll_fn(|context| {
            context.waker().wake_by_ref();
            Poll::Pending
        })));

        modest.await.unwrap();
    }

    #[tokio::test]
    async fn no_wake_up_from_another_thread_is_lost() {
        let group = Group::default();
        let mut sums = Vec::new();

        for _ in 0..4 {
            let (sender, mut numbers) = mpsc::channel(1);
            std::thread::spawn(move || (1..=500).try_for_each(|it| sender.blocking_send(it)));
            sums.push(start(&group, async move {
                let mut sum = 0;
                while let Some(number) = numbers.recv().await {
                    sum += number;
                }
                sum
            }));
        }

        for sum in sums {
            assert_eq!(sum.await, Ok(125_250));
        }
    }
}
