//! Waits for a condition with a time limit, and reports the last state.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

/// Long enough for anything that should happen at once, on a busy machine too.
pub const SOON: Duration = Duration::from_secs(15);

/// What the pause between two probes grows to.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// After a costly probe the pause grows further: to this many times the length of the probe, within a limit.
const PAUSE_PER_PROBE: u32 = 10;
const LONGEST_COSTLY_PAUSE: Duration = Duration::from_millis(500);

/// Calls `probe` until it succeeds or `limit` has passed; the error then has the last failure.
///
/// The pause is a tenth of the time waited so far: many probes start a program, and would otherwise take a processor
/// from other tests for as long as a timer of the server runs.
pub fn until<T>(what: &str, limit: Duration, probe: impl FnMut() -> Result<T>) -> Result<T> {
    until_at_ease(what, limit, Duration::from_millis(10), probe)
}

/// Like [`until`], with at least `pause` between two calls, for a probe that would slow down what it waits for.
pub fn until_at_ease<T>(
    what: &str,
    limit: Duration,
    pause: Duration,
    probe: impl FnMut() -> Result<T>,
) -> Result<T> {
    let pause_after = |Progress { waited, last_probe }| {
        let longest = (last_probe * PAUSE_PER_PROBE).clamp(LONGEST_PAUSE, LONGEST_COSTLY_PAUSE);
        (waited / 10).min(longest).max(pause)
    };

    repeat(what, limit, pause_after, probe)
}

/// Like [`until`], with a constant pause, for a wait whose length is measured.
pub fn until_every<T>(
    what: &str,
    limit: Duration,
    pause: Duration,
    probe: impl FnMut() -> Result<T>,
) -> Result<T> {
    repeat(what, limit, |_| pause, probe)
}

/// Like [`until_every`], for a condition whose evaluation must not fail: an error ends the wait at once.
pub fn poll(
    what: &str,
    limit: Duration,
    pause: Duration,
    mut holds: impl FnMut() -> Result<bool>,
) -> Result<()> {
    until_every(what, limit, pause, || match holds() {
        Ok(true) => Ok(Ok(())),
        Ok(false) => Err(anyhow!("the condition is false")),
        Err(error) => Ok(Err(error)),
    })?
}

/// How long a wait and its last probe have taken.
struct Progress {
    waited: Duration,
    last_probe: Duration,
}

fn repeat<T>(
    what: &str,
    limit: Duration,
    pause_after: impl Fn(Progress) -> Duration,
    mut probe: impl FnMut() -> Result<T>,
) -> Result<T> {
    let began = Instant::now();
    loop {
        let probed = Instant::now();
        match probe() {
            Ok(found) => return Ok(found),
            Err(seen) if began.elapsed() > limit => {
                return Err(anyhow!("{what}: not within {limit:?}; last result: {seen:#}"));
            }
            Err(_) => {
                let progress = Progress { waited: began.elapsed(), last_probe: probed.elapsed() };
                std::thread::sleep(pause_after(progress));
            }
        }
    }
}

/// Like [`until`], for a condition that is only true or false.
pub fn until_true(what: &str, limit: Duration, mut holds: impl FnMut() -> bool) -> Result<()> {
    until(what, limit, || if holds() { Ok(()) } else { Err(anyhow!("the condition is false")) })
}

/// Waits for a condition in an asynchronous test, by tokio's clock. Panics unless it holds [`SOON`].
pub async fn soon(what: &str, mut holds: impl FnMut() -> bool) {
    let began = tokio::time::Instant::now();

    while !holds() {
        assert!(began.elapsed() < SOON, "{what}: not within {SOON:?}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Sleeps, without waiting for a condition: only for a test in which real time has to pass for another process.
pub fn let_pass(time: Duration) {
    std::thread::sleep(time);
}
