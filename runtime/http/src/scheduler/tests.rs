//! Which requests get a permit, which are rejected, and which proceed without one.

use super::permit::MAX_WAIT;
use super::*;
use crate::problem::Overload;
use std::net::Ipv4Addr;
use std::sync::atomic::AtomicBool;
use std::task::{Context, Poll, Waker};

fn scheduler() -> Scheduler {
    Scheduler::with(Bounds { permits: 1, waiting: 2, backlog: 100 })
}

fn request_info(class: Class, path: &str) -> RequestInfo<'_> {
    // Paths that differ only in their last segment belong to the same endpoint.
    let endpoint = path.rfind('/').unwrap_or_default();
    RequestInfo { client: Ipv4Addr::LOCALHOST.into(), class, endpoint, path }
}

impl Scheduler {
    async fn acquire(&self, on_overload: OnOverload) -> Result<Option<Permit>, Problem> {
        self.permits
            .acquire(self.permit_request(request_info(Class::Bulk, "/list"), 1), on_overload)
            .await
    }
}

#[tokio::test]
async fn a_permit_for_a_dropped_request_goes_to_the_next() {
    let scheduler = scheduler();
    let holder = scheduler.acquire(OnOverload::Reject).await.ok();
    let mut context = Context::from_waker(Waker::noop());
    let mut gone = Box::pin(scheduler.acquire(OnOverload::Reject));
    assert!(gone.as_mut().poll(&mut context).is_pending());
    let crowded = scheduler.acquire(OnOverload::Reject).await;
    assert!(matches!(crowded, Err(Problem::Overloaded(_))));
    let mut next = Box::pin(scheduler.acquire(OnOverload::Wait));
    assert!(next.as_mut().poll(&mut context).is_pending());
    drop(holder);
    // It was woken, and is dropped before it is polled.
    drop(gone);
    assert!(matches!(next.as_mut().poll(&mut context), Poll::Ready(Ok(_))));
    drop(next);
    assert!(scheduler.acquire(OnOverload::Reject).await.is_ok());
}

/// This includes blocked queries, of which there may be many.
#[tokio::test(start_paused = true)]
async fn the_wait_for_a_permit_is_limited() {
    let scheduler = scheduler();
    let _holder = scheduler.acquire(OnOverload::Reject).await.ok();
    let _second = Box::pin(scheduler.acquire(OnOverload::Reject));
    for (on_overload, expected) in [
        (OnOverload::Reject, Err(Problem::Overloaded(Overload::TimedOut))),
        (OnOverload::Wait, Err(Problem::Overloaded(Overload::TimedOut))),
        (OnOverload::Proceed, Ok(false)),
    ] {
        let began = tokio::time::Instant::now();
        let acquiring = scheduler.acquire(on_overload);
        let acquired = tokio::time::timeout(2 * MAX_WAIT, acquiring).await.expect("the wait ends");
        assert_eq!(acquired.map(|permit| permit.is_some()), expected, "{on_overload:?}");
        assert!(began.elapsed() >= MAX_WAIT, "{on_overload:?}");
    }
}

#[tokio::test]
async fn a_full_queue_rejects_only_requests_that_can_be_repeated() {
    let scheduler = scheduler();
    let _holder = scheduler.acquire(OnOverload::Reject).await.ok();
    let mut context = Context::from_waker(Waker::noop());
    let mut second = Box::pin(scheduler.acquire(OnOverload::Reject));
    assert!(second.as_mut().poll(&mut context).is_pending());
    for (on_overload, waits) in
        [(OnOverload::Reject, false), (OnOverload::Wait, true), (OnOverload::Proceed, true)]
    {
        let mut acquiring = Box::pin(scheduler.acquire(on_overload));
        assert_eq!(acquiring.as_mut().poll(&mut context).is_pending(), waits, "{on_overload:?}");
    }
}

#[tokio::test]
async fn small_responses_need_no_permit() {
    let scheduler = scheduler();
    let _holder = scheduler.acquire(OnOverload::Reject).await.ok();
    let mut context = Context::from_waker(Waker::noop());
    for (class, size, at_once) in [
        (Class::Bulk, LARGE_LIST - 1, true),
        (Class::Bulk, LARGE_LIST, false),
        (Class::Read, LARGE_RESPONSE - 1, true),
        (Class::Write, LARGE_RESPONSE - 1, true),
        (Class::Write, LARGE_RESPONSE, false),
    ] {
        let mut making =
            Box::pin(scheduler.make(request_info(class, "/list"), size, OnOverload::Wait, || ()));
        let made = making.as_mut().poll(&mut context).is_ready();
        assert_eq!(made, at_once, "{class:?}, {size}");
    }
}

#[tokio::test]
async fn searches_need_a_permit_whatever_the_size_of_their_last_response() {
    let scheduler = scheduler();
    let found = || {
        let body = Body::Json(bytes::Bytes::from_static(b"{}"));
        Ok(ReadOutput { body, index: model::Index(1), watches: Vec::new(), filtered: false })
    };
    let work = Work { is_search: true, ..Work::of(request_info(Class::Bulk, "/why/x")) };
    assert!(scheduler.evaluate(work, OnOverload::Reject, || None, |_| found()).await.is_ok());
    assert_eq!(scheduler.entry(work).size(), Some(2), "the last response was small");
    assert!(scheduler.evaluate_at_once(work, found).is_none());
    assert!(scheduler.evaluate_at_once(Work { is_search: false, ..work }, found).is_some());
    let permit = scheduler.acquire(OnOverload::Reject).await.ok();
    let mut waiting = Box::pin(scheduler.evaluate(work, OnOverload::Reject, || None, |_| found()));
    let mut context = Context::from_waker(Waker::noop());
    assert!(waiting.as_mut().poll(&mut context).is_pending(), "the only permit is in use");
    drop(permit);
    assert!(waiting.await.is_ok());
}

#[tokio::test]
async fn a_list_whose_last_response_was_small_needs_no_permit() {
    let scheduler = scheduler();
    let _holder = scheduler.acquire(OnOverload::Reject).await.ok();
    let list = request_info(Class::Bulk, "/list");
    let work = Work::of(list);
    let act = |size: usize| {
        let answer = Answer::text(http::StatusCode::OK, vec![b'x'; size]);
        let handler: HandlerFuture = Box::pin(std::future::ready(Ok(answer)));
        let mut handler = Box::pin(scheduler.act(work, handler));
        handler.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
    };
    assert!(!act(10), "the size is unknown");
    scheduler.entry(work).note(10);
    assert!(act(LARGE_LIST), "the last response was small");
    assert!(!act(10), "the last response was large");
}

#[tokio::test]
async fn a_woken_query_with_a_large_result_needs_a_permit_although_another_path_took_its_slot() {
    let scheduler = scheduler();
    let first = Work::of(request_info(Class::Read, "/service/web"));
    scheduler.entry(first).note(LARGE_RESPONSE);

    for number in 0.. {
        let path = format!("/service/{number}");
        scheduler.entry(Work::of(request_info(Class::Read, &path))).note(2);
        if scheduler.entry(first).size().is_none() {
            break;
        }
    }

    let woken = Work { previous_size: Some(LARGE_RESPONSE), ..first };
    let read = |execution| {
        assert_eq!(execution, Execution::Blocking, "only then is the response made once");
        let body = Body::Absent;
        Ok(ReadOutput { body, index: model::Index(1), watches: Vec::new(), filtered: false })
    };
    assert!(scheduler.evaluate(woken, OnOverload::Wait, || None, read).await.is_ok());
}

/// The test counts how many requests are served before those of other paths.
#[tokio::test]
async fn many_requests_for_one_list_do_not_delay_those_for_others() {
    const CROWD: usize = 60;
    let scheduler = Scheduler::default();
    let holder = acquire_all(&scheduler).await;
    let served = std::cell::Cell::new(0);
    let mut context = Context::from_waker(Waker::noop());
    let mut wait = |path: &'static str, is_made: bool| {
        let scheduler = &scheduler;
        let served = &served;
        let mut waiting = Box::pin(async move {
            let request_info = request_info(Class::Bulk, path);
            let answer = Answer::text(http::StatusCode::OK, vec![b'x'; LARGE_RESPONSE]);
            let encoding = Encoding { pretty: false, gzip: true };
            let _permit = match is_made {
                true => {
                    scheduler
                        .permit_to_finish(request_info, &answer, encoding, OnOverload::Wait)
                        .await
                }
                false => {
                    scheduler
                        .permits
                        .acquire(
                            scheduler.permit_request(request_info, LARGE_RESPONSE),
                            OnOverload::Reject,
                        )
                        .await
                }
            };
            served.replace(served.get() + 1)
        });
        assert!(waiting.as_mut().poll(&mut context).is_pending(), "{path}");
        waiting
    };
    // Their responses are made and only have to be compressed.
    let crowd: Vec<_> = (0..CROWD).map(|_| wait("/v1/health/state/any", true)).collect();
    let others = ["/v1/agent/services", "/v1/catalog/service/web", "/v1/catalog/service/db"];
    let others = others.map(|path| wait(path, false));
    drop(holder);
    let crowd = async {
        for waiting in crowd {
            waiting.await;
        }
    };
    let [services, web, db] = others;
    let (_, services, web, db) = tokio::join!(crowd, services, web, db);
    for before in [services, web, db] {
        assert!(before < CROWD / 2, "{before} were served before");
    }
}

async fn acquire_all(scheduler: &Scheduler) -> Vec<Permit> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let mut all = Vec::new();
    for _ in 0..(threads - 1).max(1) {
        all.extend(scheduler.acquire(OnOverload::Reject).await.ok().flatten());
    }
    all
}

/// The search continues only after the waiting request was served.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_search_yields_its_permit_to_waiting_requests() {
    let scheduler = Arc::new(Scheduler::with(Bounds { permits: 1, waiting: 9, backlog: 100 }));
    let (begun, has_begun) = tokio::sync::oneshot::channel();
    let served = Arc::new(AtomicBool::new(false));
    let queue = Arc::clone(&scheduler);
    let is_served = Arc::clone(&served);
    let list = tokio::spawn(async move {
        has_begun.await.expect("the search begins");
        let acquired = queue.acquire(OnOverload::Reject).await.map(|permit| permit.is_some());
        is_served.store(true, Ordering::SeqCst);
        acquired
    });
    let search = scheduler.search(request_info(Class::Read, "/search"), OnOverload::Reject, || {
        begun.send(()).expect("the other task waits for it");
        while !served.load(Ordering::SeqCst) {
            yield_permit();
        }
    });
    assert_eq!(search.await, Ok(()));
    assert_eq!(list.await.expect("no panic"), Ok(true));
}
