//! Withholds instances that flap, and releases them: the loop around `catalog::damping`.
//!
//! It runs beside the other duties, so that a release never waits for them. A step reads all entries since the last one,
//! so a pause delays decisions and loses no failure.

use super::{RETRY, Runner};
use catalog::Watch;
use catalog::damping::{Action, Change, Damper, Release, Settings};
use model::Tenant;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rutter_core::{Finding, FindingKind, Reporter};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

/// The minimum time between two steps. When other instances fail and a withheld instance is needed
/// again, its release may be delayed by this much.
const PAUSE: Duration = Duration::from_millis(20);

/// The time between two steps while the duty is dormant: damping is off in the settings, and no
/// instance that enables it by its metadata has failed. The duty then polls instead of subscribing,
/// so that writes need not notify it.
const DORMANT_PAUSE: Duration = Duration::from_secs(5);

/// A pause is at least this many times as long as the step before it, which limits the CPU time.
const PAUSE_FACTOR: u32 = 10;

/// The longest wait for the end of a suppression. The leader's clock is slewed, so the time is computed again.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The most instances that one entry changes.
const CHANGED_AT_ONCE: usize = 256;

/// The settings and the metrics of the duty; clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Damping {
    settings: watch::Sender<Settings>,
    suppressions: Counter,
    withheld: Gauge,
    spared: Gauge,
}

impl Damping {
    /// With these settings, and all metrics at zero.
    pub fn new(settings: Settings) -> Damping {
        Damping { settings: watch::Sender::new(settings), ..Damping::default() }
    }

    /// Replaces the settings. The duty restarts only if they differ.
    pub fn configure(&self, new: Settings) {
        self.settings.send_if_modified(|settings| std::mem::replace(settings, new) != new);
    }

    /// Adds the metrics to a registry.
    pub fn register(&self, registry: &mut Registry) {
        let help = "Flapping instances that are served because their service has too few stable ones; on the leader";
        registry.register("flapping_spared", help, self.spared.clone());

        let help = "Times that this server as the leader began to withhold a flapping instance";
        registry.register("flapping_suppressions", help, self.suppressions.clone());

        let help = "Instances that are withheld because they flap; on the leader";
        registry.register("flapping_withheld", help, self.withheld.clone());
    }

    /// Sets the gauges of flapping instances. A *spared* instance is still served, because its
    /// service has too few stable ones.
    pub fn count(&self, withheld: usize, spared: usize) {
        self.withheld.set(withheld as i64);
        self.spared.set(spared as i64);
    }

    /// Logs and counts a change that was made.
    fn report(&self, Change { instance: row, action, .. }: &Change) {
        let service = &row.service;
        let node = &row.node;
        let instance = &row.id;

        match action {
            Action::Withhold(failures) => {
                self.suppressions.inc();
                warn!(%service, %node, %instance, failures, "instance flaps, withheld");
            }
            Action::Spare => warn!(
                %service, %node, %instance,
                "instance flaps, but its service or one of its tags has too few stable instances"
            ),
            Action::Release(release) => {
                let reason = match release {
                    Release::Ended => "stable, or max_time has passed",
                    Release::Needed => "too few stable instances",
                    Release::Disabled => "damping is off",
                    Release::Replaced => "registered as another endpoint",
                };
                info!(%service, %node, %instance, reason, "flapping instance released");
            }
            Action::Update => {}
        }
    }
}

fn finding(withheld: usize, spared: usize) -> Option<Finding> {
    if withheld + spared == 0 {
        return None;
    }

    let detail =
        format!("instances flap: as the leader, it withholds {withheld} and still serves {spared}");
    Some(FindingKind::Flapping.finding(detail))
}

impl Runner {
    /// Runs the duty for ever, from its start whenever the settings change.
    pub(super) async fn follow_flapping(&self) {
        let mut settings = self.damping.settings.subscribe();
        loop {
            let current = *settings.borrow_and_update();
            tokio::select! {
                _ = settings.changed() => {}
                () = self.damp(current) => {}
            }
        }
    }

    /// Plans and writes one step after the other, with fixed settings. Never returns.
    async fn damp(&self, settings: Settings) {
        let watches = [Watch::Checks(Tenant::DEFAULT), Watch::Services(Tenant::DEFAULT)];
        let mut changes = None;
        let mut damper = Damper::new(settings, &self.access.reader.view());
        let mut has_failed = false;
        let reporter = Reporter::new();

        loop {
            let began = Instant::now();
            let view = self.access.reader.view();
            let now = self.clock.now();
            let plan = damper.step(&view, now);
            drop(view);

            let is_dormant = !settings.is_enabled && plan.next.is_none();
            let least = if is_dormant { DORMANT_PAUSE } else { PAUSE };
            let pause = least.max(began.elapsed() * PAUSE_FACTOR);

            if !self.execute(plan.changes).await {
                // A first refusal usually means that the instance changed after the plan was made,
                // so the first retry comes after the ordinary pause.
                sleep(if has_failed { RETRY } else { pause }).await;
                has_failed = true;
                continue;
            }
            has_failed = false;
            self.damping.count(plan.withheld, plan.spared);
            reporter.set(finding(plan.withheld, plan.spared));

            if is_dormant {
                changes = None;
            }
            sleep(pause).await;

            let Some(changes) = &changes else {
                // Changes before a new subscription are not reported, so another step follows at once.
                if !is_dormant {
                    changes = Some(self.access.reader.subscribe(&watches));
                }
                continue;
            };

            let wait = plan.next.map(|next| Duration::from_millis(next.0.saturating_sub(now.0)));
            let due = began + wait.unwrap_or_default().min(MAX_WAIT);
            tokio::select! {
                () = changes.changed() => {}
                () = tokio::time::sleep_until(due), if wait.is_some() => {}
            }
        }
    }

    /// Writes and logs the changes; returns whether all were written. Releases come first and in entries of their own,
    /// which cannot be refused.
    async fn execute(&self, changes: Vec<Change>) -> bool {
        let (releases, others): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|change| matches!(change.action, Action::Release(_)));

        let mut is_done = true;
        for batch in releases.chunks(CHANGED_AT_ONCE).chain(others.chunks(CHANGED_AT_ONCE)) {
            let commands: Vec<_> =
                batch.iter().filter_map(|change| change.command.clone()).collect();
            let is_written = commands.is_empty() || self.write(commands).await.is_ok();
            is_done &= is_written;

            for change in batch {
                if is_written || change.command.is_none() {
                    self.damping.report(change);
                }
            }
        }

        is_done
    }
}
