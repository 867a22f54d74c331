//! One wake-up: a service was changed, and the one of 10,000 waiters that waits for it runs.

use crate::world;
use anyhow::{Result, ensure};
use catalog::{Acl, View, Watch, apply};
use doubles::entry;
use model::Index;
use rutter_core::{Subscription, Waiters};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

const WAITERS: usize = 10_000;
const ROUNDS: usize = 2_000;

/// Each round changes another service, with the keys that apply would return.
pub fn run() -> Result<usize> {
    let view = View::new(Acl::Off);
    let touched = (0..ROUNDS).map(|round| {
        let commands = world::registration(&format!("service-{round}"), round, 1_000, "");
        apply(&view, [(Index(1), entry(commands))]).touched
    });
    let touched: Vec<_> = touched.collect();
    let waiters = Waiters::default();
    let subscribe = |service: usize| {
        let key = catalog::ServiceKey::new(
            model::Tenant::DEFAULT,
            &format!("service-{service}").as_str().into(),
        );
        waiters.subscribe(&[Watch::Service(key)])
    };
    let waiting: Vec<Subscription> = (0..WAITERS).map(subscribe).collect();
    let mut context = Context::from_waker(Waker::noop());
    let mut woken = 0;
    let mut ran = 0;
    crate::measured(|| {
        for (round, touched) in touched.iter().enumerate() {
            let mut changed = pin!(waiting[round].changed());
            let asleep = changed.as_mut().poll(&mut context) == Poll::Pending;
            woken += waiters.wake(touched);
            ran += usize::from(asleep && changed.poll(&mut context) == Poll::Ready(()));
        }
    });
    ensure!((woken, ran) == (ROUNDS, ROUNDS), "{woken} woken and {ran} run of {ROUNDS}");
    Ok(ROUNDS)
}
