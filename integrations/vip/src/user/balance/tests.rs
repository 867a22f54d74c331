//! The shares that targets get, with simulated clients and a seeded choice.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::*;
use crate::user::tests::options;

const MS: Duration = Duration::from_millis(1);

/// The target's port is its position.
fn address(port: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], port as u16))
}

/// The first `near` of them are near.
fn targets(weights: &[u16], near: usize) -> Vec<Target> {
    let target = |at| Target { address: address(at), weight: weights[at], is_near: at < near };
    (0..weights.len()).map(target).collect()
}

fn balancer(options: &Options, weights: &[u16], near: usize) -> Balancer {
    let mut balancer = Balancer::new(options, fastrand::Rng::with_seed(7));
    balancer.update(&targets(weights, near));
    balancer
}

/// How many of `count` connections each target gets from clients that connect again at once.
/// One response in 50 is up to 200 ms late, as on a busy machine.
fn shares(balancer: &mut Balancer, delays_ms: &[u32], clients: usize, count: usize) -> Vec<f64> {
    let mut noise = fastrand::Rng::with_seed(3);
    let mut now = Instant::now();
    let mut open = BinaryHeap::new();
    let mut shares = vec![0.0; delays_ms.len()];
    for _ in 0..count {
        let chosen = balancer.choose(&[], now).unwrap();
        let at = usize::from(chosen.port());
        shares[at] += 1.0;
        let late = if noise.u32(..50) == 0 { noise.u32(..200) } else { 0 };
        let took = MS * (delays_ms[at] + late);
        open.push(Reverse((now + took, chosen, took)));
        if open.len() == clients {
            let Reverse((ended, address, took)) = open.pop().unwrap();
            now = ended;
            balancer.note_latency(address, took);
            balancer.release(address);
        }
    }
    open.into_iter().for_each(|Reverse((_, address, _))| balancer.release(address));
    shares
}

#[test]
fn a_slow_target_gets_few_connections_until_it_recovers() {
    for clients in [1, 8, 64] {
        let mut balancer = balancer(&options(), &[1, 1], 0);
        let slow = shares(&mut balancer, &[1, 101], clients, 2_000)[1];
        assert!((20.0..300.0).contains(&slow), "{clients} clients: {slow}");
        let recovered = shares(&mut balancer, &[1, 1], clients, 2_000)[1];
        assert!((900.0..1_300.0).contains(&recovered), "{clients} clients: {recovered}");
    }
}

#[test]
fn shares_follow_the_weights_in_spite_of_noise() {
    let lists: [&[u16]; 5] = [&[1, 1], &[1; 3], &[100; 10], &[10, 20, 70], &[100, 5]];
    for (weights, clients) in lists.into_iter().flat_map(|list| [(list, 1), (list, 16)]) {
        let delays = vec![1; weights.len()];
        let shares = shares(&mut balancer(&options(), weights, 0), &delays, clients, 10_000);
        let relative = || shares.iter().zip(weights).map(|(n, weight)| n / f64::from(*weight));
        let spread = relative().fold(0.0, f64::max) / relative().fold(f64::MAX, f64::min);
        assert!(spread < 1.1, "{weights:?}, {clients} clients: {shares:?}");
    }
}

#[test]
fn latency_can_be_ignored() {
    let mut balancer = balancer(&Options { by_latency: false, ..options() }, &[1, 1], 0);
    assert_eq!(shares(&mut balancer, &[1, 101], 1, 100), [50.0, 50.0]);
}

#[test]
fn a_new_target_starts_level_and_weight_zero_gets_nothing() {
    let mut balancer = balancer(&Options { by_latency: false, ..options() }, &[1, 1, 0], 0);
    assert_eq!(shares(&mut balancer, &[1; 3], 1, 1_000), [500.0, 500.0, 0.0]);
    balancer.update(&targets(&[1; 4], 0));
    let shares = shares(&mut balancer, &[1; 4], 1, 200);
    assert!(shares.iter().all(|share| (44.0..56.0).contains(share)), "{shares:?}");
    balancer.update(&targets(&[0; 4], 0));
    assert_eq!(balancer.choose(&[], Instant::now()), None);
}

#[test]
fn near_targets_come_first_until_they_are_full_or_tried() {
    let mut balancer = balancer(&Options { spill_over: 3, ..options() }, &[1, 1], 1);
    let now = Instant::now();
    let ports: Vec<u16> = (0..5).map(|_| balancer.choose(&[], now).unwrap().port()).collect();
    assert_eq!(ports, [0, 0, 0, 0, 1]);
    balancer.release(address(0));
    assert_eq!(balancer.choose(&[address(0)], now), Some(address(1)));
    assert_eq!(balancer.choose(&[], now), Some(address(0)));
    assert_eq!(balancer.choose(&[address(0), address(1)], now), None);
}

#[test]
fn failures_in_a_row_leave_a_target_out_for_a_while() {
    let mut balancer = balancer(&options(), &[1, 1], 1);
    let now = Instant::now();
    let fail = |balancer: &mut Balancer, at, times| {
        (0..times).filter(|_| balancer.note_failure(address(at), now)).count()
    };
    assert_eq!(fail(&mut balancer, 0, 4), 0);
    balancer.note_success(address(0));
    assert_eq!(fail(&mut balancer, 0, 4), 0);
    assert_eq!(fail(&mut balancer, 0, 2), 1);
    balancer.update(&targets(&[2, 2], 1));
    assert_eq!(balancer.choose(&[], now), Some(address(1)));
    assert_eq!(fail(&mut balancer, 1, 5), 1);
    assert!(balancer.choose(&[], now).is_some(), "with all left out, all are used");
    let later = now + options().failure_pause;
    assert!(!balancer.usage(later)[0].is_left_out);
    assert_eq!(balancer.choose(&[], later), Some(address(0)));
}

#[test]
fn failure_memory_can_be_switched_off() {
    let mut balancer = balancer(&Options { failures: 0, ..options() }, &[1], 0);
    assert!(!(0..10).any(|_| balancer.note_failure(address(0), Instant::now())));
}
