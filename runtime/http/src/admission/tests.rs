//! The tests count permits and costs and use no clock.

use super::*;
use proptest::prelude::*;
use std::assert_matches;
use std::collections::BTreeMap;

fn bounds(permits: usize, waiting: usize, backlog: usize) -> Bounds {
    Bounds { permits, waiting, backlog }
}

fn request(flow: Flow, size: usize) -> PermitRequest {
    PermitRequest { flow, size, is_begun: false, must_queue: false }
}

const A: Flow = [1, 1, 1];
const B: Flow = [1, 2, 1];

/// Keeps `count` requests of each flow in the queue or running, each with this cost, until the costs add up
/// to `until`. Returns the cost per flow.
fn run(flows: &[(Flow, usize, u64)], permits: usize, until: u64) -> BTreeMap<Flow, u64> {
    let mut queue = AdmissionQueue::new(bounds(permits, 100_000, usize::MAX));
    let mut running = Vec::new();
    let mut costs = BTreeMap::new();
    for &(flow, count, cost) in flows {
        for _ in 0..count {
            if queue.acquire(request(flow, 1), (flow, cost)) == Decision::Admitted {
                running.push((flow, cost));
            }
        }
    }
    while costs.values().sum::<u64>() < until {
        let (flow, cost) = running.remove(0);
        *costs.entry(flow).or_default() += cost;
        // The next request follows after the response, so others are woken before it.
        running.extend(queue.release(&flow, cost));
        if queue.acquire(request(flow, 1), (flow, cost)) == Decision::Admitted {
            running.push((flow, cost));
        }
    }
    costs
}

#[track_caller]
fn check(flows: &[(Flow, usize, u64)], parts: &[f64]) {
    for permits in [1, 3] {
        let costs = run(flows, permits, 10_000_000);
        let all: u64 = costs.values().sum();
        for ((flow, ..), part) in flows.iter().zip(parts) {
            let got = costs.get(flow).copied().unwrap_or_default() as f64 / all as f64;
            assert!(
                (got - part).abs() < 0.03,
                "{flow:?} got {got:.3} with {permits} permits: {costs:?}"
            );
        }
    }
}

#[test]
fn endpoints_get_equal_shares_whatever_the_number_and_cost_of_their_requests() {
    check(&[(A, 128, 3000), (B, 16, 700)], &[0.5, 0.5]);
    check(&[(A, 128, 100), (B, 4, 9000)], &[0.5, 0.5]);
}

#[test]
fn clients_get_equal_shares_whatever_the_number_of_their_endpoints_and_paths() {
    let many = (0..8).map(|n| ([1, n / 4, n], 16, 1000));
    let flows: Vec<_> = many.chain([([2, 0, 0], 8, 1000)]).collect();
    let parts: Vec<_> = (0..8).map(|_| 1.0 / 16.0).chain([0.5]).collect();
    check(&flows, &parts);
}

#[test]
fn the_paths_of_an_endpoint_divide_its_share() {
    check(&[([1, 1, 1], 99, 900), ([1, 1, 2], 8, 300), ([1, 2, 1], 8, 300)], &[0.25, 0.25, 0.5]);
}

#[test]
fn requests_that_find_their_response_made_cost_almost_nothing() {
    let costs = run(&[(A, 5000, 0), (B, 4, 1000)], 1, 1_000_000);
    assert_eq!(costs[&B], 1_000_000);
}

#[test]
fn usage_without_competition_is_not_held_against_a_flow() {
    let mut queue = AdmissionQueue::new(bounds(1, 99, 999));
    for _ in 0..1000 {
        assert_eq!(queue.acquire(request(A, 1), "a"), Decision::Admitted);
        assert_eq!(queue.release(&A, 1000), None);
    }
    queue.acquire(request(B, 1), "b");
    for (flow, name) in [(B, "b"), (B, "b"), (B, "b"), (A, "a")] {
        assert_matches!(queue.acquire(request(flow, 1), name), Decision::Queued(_));
    }
    let order: Vec<_> = (0..3).filter_map(|_| queue.release(&B, 1000)).collect();
    assert!(order.contains(&"a"), "{order:?}");
}

#[test]
fn an_endpoint_may_occupy_as_much_of_the_queue_as_is_left() {
    let mut queue = AdmissionQueue::new(bounds(1, 8, 100));
    assert_eq!(queue.acquire(request(A, 500), ()), Decision::Admitted);
    for n in 1..=4 {
        assert_eq!(queue.acquire(request(A, 1), ()), Decision::Queued(n));
    }
    assert_eq!(
        queue.acquire(request(A, 1), ()),
        Decision::Rejected,
        "four are queued and there is space for four"
    );
    let forced = PermitRequest { must_queue: true, ..request(A, 1) };
    assert_eq!(queue.acquire(forced, ()), Decision::Queued(5));
    assert_eq!(
        queue.acquire(request(B, 900), ()),
        Decision::Queued(6),
        "a single request may have any size"
    );
    assert_eq!(queue.acquire(request(B, 1), ()), Decision::Rejected, "but no other fits beside it");
    assert_eq!(
        queue.acquire(request([2, 2, 1], 1), ()),
        Decision::Queued(7),
        "another client has its own share"
    );
}

#[test]
fn begun_requests_go_before_others_of_their_flow() {
    let mut queue = AdmissionQueue::new(bounds(1, 99, 999));
    queue.acquire(request(A, 1), "first");
    for (name, is_begun) in
        [("new 1", false), ("begun 1", true), ("new 2", false), ("begun 2", true)]
    {
        queue.acquire(PermitRequest { is_begun, ..request(A, 1) }, name);
    }
    for name in ["begun 1", "begun 2", "new 1", "new 2"] {
        assert_eq!(queue.release(&A, 1), Some(name));
    }
    assert_eq!(queue.release(&A, 1), None);
}

#[test]
fn a_permit_is_yielded_to_the_flow_with_less_usage_and_comes_back() {
    let mut queue = AdmissionQueue::new(bounds(1, 99, 999));
    assert_eq!(queue.acquire(request(A, 1), "a"), Decision::Admitted);
    assert_eq!(queue.yield_permit(&A, 5000, "a again"), None, "the queue is empty");
    queue.acquire(request(A, 1), "another a");
    assert_eq!(queue.yield_permit(&A, 5000, "a again"), None, "it is next itself");
    queue.acquire(request(B, 1), "b");
    let next = queue.yield_permit(&A, 5000, "a again");
    assert_eq!(next.map(|(_, next)| next), Some("b"));
    assert_eq!(queue.release(&B, 100), Some("a again"));
    assert_eq!(queue.release(&A, 100), Some("another a"));
    assert_eq!(queue.release(&A, 100), None);
    assert_eq!(queue.issued, 0);
}

#[test]
fn a_cancelled_request_is_not_woken_and_frees_its_space() {
    let mut queue = AdmissionQueue::new(bounds(1, 2, 100));
    queue.acquire(request(A, 1), "first");
    assert_eq!(queue.acquire(request(A, 90), "gone"), Decision::Queued(1));
    assert_eq!(queue.acquire(request(A, 90), "too many"), Decision::Rejected);
    assert!(queue.cancel(&A, 1));
    assert_eq!(queue.acquire(request(A, 90), "next"), Decision::Queued(2));
    assert_eq!(queue.release(&A, 1), Some("next"));
    assert!(!queue.cancel(&A, 2), "it has a permit already");
    assert_eq!(queue.release(&A, 1), None);
    assert_eq!(queue.issued, 0);
}

proptest! {
    /// Whatever the order of requests, cancellations and costs: no permit is lost, and every request is woken
    /// exactly once.
    #[test]
    fn no_permit_is_lost_and_every_request_is_woken(
        steps in proptest::collection::vec((0u64..3, 0u64..3, 0u64..2, 0u64..5000, 0u8..8), 1..400),
        permits in 1usize..4,
    ) {
        let mut queue = AdmissionQueue::new(bounds(permits, 60, 1 << 20));
        let mut running = Vec::new();
        let mut waiting = BTreeMap::new();
        let mut names = 0u64;
        let woken = |running: &mut Vec<(Flow, u64)>, waiting: &mut BTreeMap<u64, (Flow, u64)>, name| {
            let number = waiting.iter().find(|(_, (_, own))| *own == name).map(|(number, _)| *number);
            let one = number.and_then(|number| waiting.remove(&number));
            running.push(one.expect("only queued requests are woken"));
        };
        for (client, endpoint, path, cost, what) in steps {
            let flow = [client, endpoint, path];
            match what {
                0..=3 => {
                    names += 1;
                    match queue.acquire(request(flow, cost as usize), names) {
                        Decision::Admitted => running.push((flow, names)),
                        Decision::Queued(number) => drop(waiting.insert(number, (flow, names))),
                        Decision::Rejected => {}
                    }
                }
                4 | 5 if !running.is_empty() => {
                    let (flow, _) = running.remove(0);
                    if let Some(name) = queue.release(&flow, cost) {
                        woken(&mut running, &mut waiting, name);
                    }
                }
                6 if !running.is_empty() => {
                    let (flow, own) = running.remove(0);
                    match queue.yield_permit(&flow, cost, own) {
                        None => running.push((flow, own)),
                        Some((number, name)) => {
                            waiting.insert(number, (flow, own));
                            woken(&mut running, &mut waiting, name);
                        }
                    }
                }
                _ => {
                    if let Some((number, (flow, _))) = waiting.pop_first() {
                        prop_assert!(queue.cancel(&flow, number));
                    }
                }
            }
            prop_assert!(running.len() <= permits);
            prop_assert!(waiting.is_empty() || running.len() == permits, "a permit is unused");
        }
        while let Some((flow, _)) = running.pop() {
            if let Some(name) = queue.release(&flow, 1) {
                woken(&mut running, &mut waiting, name);
            }
        }
        prop_assert!(waiting.is_empty(), "never woken: {waiting:?}");
    }
}
