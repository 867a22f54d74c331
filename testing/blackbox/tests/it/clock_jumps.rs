//! A wall clock that jumps a day forward and back: nothing expires early, and everything still expires in time.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use blackbox::clock::{DAY, WallClock};
use blackbox::expect::has_length;
use blackbox::http::Http;
use blackbox::server::{Launch, Server};
use blackbox::tools;
use blackbox::wait::{SOON, until};
use serde_json::json;

/// Far longer than each expiry in these tests, far shorter than a day.
const EXPIRED: Duration = Duration::from_secs(300);

/// How long a lock is kept from others after its session has ended.
const LOCK_DELAY: Duration = Duration::from_secs(40);

fn launch(clock: &WallClock) -> Result<Launch> {
    let launch = Launch::durable();
    Ok(clock.env()?.into_iter().fold(launch, |launch, (name, value)| launch.env(name, value)))
}

#[test]
fn the_clock_of_a_process_is_changed() -> Result<()> {
    let clock = WallClock::new()?;
    let seconds = || -> Result<i64> {
        let mut date = Command::new("date");
        date.arg("+%s").envs(clock.env()?);
        Ok(tools::printed(date)?.trim().parse()?)
    };
    let before = seconds()?;
    clock.set(DAY)?;
    let moved = seconds()? - before;
    ensure!((DAY..DAY + 3600).contains(&moved), "{moved} s");
    Ok(())
}

/// What must survive the jumps of the clock.
struct Alive {
    session: String,
    /// When the session ended whose lock is still delayed.
    delayed: Instant,
    index_of_deleted: u64,
}

impl Alive {
    fn begin(server: &Server) -> Result<Alive> {
        let mut http = server.client();
        let check = json!({ "Name": "beat", "TTL": "30s", "Status": "passing" });
        http.register_check(&check)?;
        let alive = http.create_session(&json!({ "TTL": "30s", "NodeChecks": [] }))?;
        http.put_ok(&format!("/v1/kv/held?acquire={alive}"), "x")?;
        http.put_ok("/v1/kv/deleted/a", "x")?;
        http.delete("/v1/kv/deleted/a")?.expect_status(200)?;
        let delay = format!("{}s", LOCK_DELAY.as_secs());
        let gone = http.create_session(&json!({ "LockDelay": delay, "NodeChecks": [] }))?;
        http.put_ok(&format!("/v1/kv/delayed?acquire={gone}"), "x")?;
        let delayed = Instant::now();
        http.put_ok(&format!("/v1/session/destroy/{gone}"), "")?;
        Ok(Alive {
            session: alive,
            delayed,
            index_of_deleted: http.get("/v1/kv/deleted/?recurse")?.index()?,
        })
    }

    fn is_delayed(&self, http: &mut Http) -> Result<bool> {
        let path = format!("/v1/kv/delayed?acquire={}", self.session);
        Ok(http.put_ok(&path, "y")?.text().trim() == "false")
    }

    /// Requires that nothing expired.
    fn is_whole(&self, server: &Server) -> Result<()> {
        let mut http = server.client();
        let held = http.get_json("/v1/kv/held")?;
        ensure!(held[0]["Session"] == self.session.as_str(), "the lock is lost: {held}");
        let known = http.get_json(&format!("/v1/session/info/{}", self.session))?;
        ensure!(known[0]["ID"] == self.session.as_str(), "the session is lost: {known}");
        let deleted = http.get("/v1/kv/deleted/?recurse")?.index()?;
        ensure!(deleted == self.index_of_deleted, "the tombstone expired: {deleted}");
        let delayed = self.is_delayed(&mut http)?;
        ensure!(delayed || self.delayed.elapsed() >= LOCK_DELAY, "a lock-delay ended early");
        Ok(())
    }

    /// Renews and writes until `over`; every write must succeed, with an increasing index.
    fn beat(&self, server: &Server, over: &AtomicBool, beats: &AtomicU64) -> Result<()> {
        let mut http = server.client();
        let mut last = 0;
        while !over.load(Ordering::SeqCst) {
            http.put_ok("/v1/agent/check/pass/beat", "")?;
            http.put_ok(&format!("/v1/session/renew/{}", self.session), "")?;
            http.put_ok("/v1/kv/beat", beats.load(Ordering::SeqCst).to_string())?;
            let index = http.get_json("/v1/kv/beat")?[0]["ModifyIndex"].as_u64().unwrap_or(0);
            ensure!(index > last, "index {index} after {last}");
            last = index;
            beats.fetch_add(1, Ordering::SeqCst);
            std::thread::park_timeout(Duration::from_millis(50));
        }
        Ok(())
    }
}

/// Waits for three seconds of renewals, so that the leader's periodic duties run.
fn let_it_beat(beats: &AtomicU64) -> Result<()> {
    let began = Instant::now();
    let from = beats.load(Ordering::SeqCst);
    until("renewals over three seconds", EXPIRED, || {
        let beaten = beats.load(Ordering::SeqCst) - from;
        let lasted = began.elapsed();
        ensure!(beaten > 10 && lasted > Duration::from_secs(3), "{beaten} in {lasted:?}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: slow"]
fn a_clock_that_jumps_a_day_expires_nothing_early() -> Result<()> {
    let clock = WallClock::new()?;
    let launch = launch(&clock)?;
    let mut server = launch.start()?;
    let alive = Alive::begin(&server)?;
    for jumps in [[DAY, 0, -DAY], [0, DAY, 0]] {
        let over = AtomicBool::new(false);
        let beats = AtomicU64::new(0);
        std::thread::scope(|scope| {
            let beating = scope.spawn(|| alive.beat(&server, &over, &beats));
            let jumped = let_it_beat(&beats).and_then(|()| {
                // Even a short change of status would change the index.
                let statuses = || server.client().get("/v1/health/state/any");
                let before = statuses()?.index()?;
                jumps.into_iter().try_for_each(|jump| {
                    clock.set(jump)?;
                    let_it_beat(&beats)?;
                    let now = statuses()?;
                    ensure!(now.index()? == before, "{jump} s: a status changed: {}", now.text());
                    alive.is_whole(&server).with_context(|| format!("with the clock at {jump} s"))
                })
            });
            over.store(true, Ordering::SeqCst);
            let beaten: Result<()> = beating.join().expect("the renewer does not panic");
            beaten.context("renewing").and(jumped)
        })?;
        // Restarts while the clock is still wrong: a day back the first time.
        server.stop()?;
        server = launch.start()?;
        alive.is_whole(&server).context("after the restart")?;
    }
    what_is_not_renewed_expires(&server, &alive)
}

fn what_is_not_renewed_expires(server: &Server, alive: &Alive) -> Result<()> {
    let mut http = server.client();
    until("the TTL check to run out", EXPIRED, || {
        has_length(&http.get_json("/v1/health/state/critical")?, 1)
    })?;
    until("the session to run out, and its lock to be free", EXPIRED, || {
        let held = http.get_json("/v1/kv/held")?;
        ensure!(held[0]["Session"].is_null(), "{held}");
        Ok(())
    })?;
    let next = http.create_session(&json!({ "NodeChecks": [] }))?;
    until("the lock-delay to end", EXPIRED, || {
        let path = format!("/v1/kv/delayed?acquire={next}");
        ensure!(http.put_ok(&path, "z")?.text().trim() == "true", "{:?}", alive.delayed.elapsed());
        Ok(())
    })?;
    until("the server to answer", SOON, || {
        http.get("/v1/status/leader")?.expect_status(200).map(drop)
    })
}
