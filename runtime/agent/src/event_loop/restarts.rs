//! Carries the state of checks over a restart of the agent.

use super::EventLoop;
use crate::checks::{Input, Kind};
use crate::handle::Return;
use crate::time::WallTime;
use catalog::why::{LIVENESS, is_agent_down};
use catalog::{NodeKey, View};
use model::{Check, CheckId, Folded, Owner, Tenant};
use std::time::Duration;

/// The average time between the first runs of two probes. Checks that begin together stay together, so thousands of them
/// must not all begin at once.
const PROBE_SPACING: Duration = Duration::from_millis(5);

impl EventLoop {
    /// Runs the restored probes at once. After a leave or a failure, their instances are withheld until they have passed.
    pub(super) fn resume(&mut self, kind: Return) {
        let view = self.access.reader.view();
        let local = self.local.clone();
        let restored = Vec::from_iter(local.checks().filter(|(_, held)| held.unproven));
        let window = PROBE_SPACING * u32::try_from(restored.len()).unwrap_or(u32::MAX);

        for (id, held) in restored {
            // Load balancers ask the agent itself, and must not find the check critical until it has run.
            let last = match kind {
                Return::Seamless => self.last_result(&view, &held.check.id),
                Return::AfterOutage => None,
            };
            if let Some(last) = &last {
                self.local.assume(id, last);
            }

            let status = last.map(|last| last.status);
            let first = self.jitter.below(window);
            self.checks.step(Input::Resume { id: id.clone(), status, first }, self.now());
        }

        self.publish.send_replace(self.local.clone());
    }

    /// The check as the previous process wrote it to the catalog; `None` if the node has failed since.
    fn last_result(&self, view: &View, id: &CheckId) -> Option<Check> {
        let node = NodeKey::new(Tenant::DEFAULT, self.local.node());
        let liveness = view.check(&node.check(&LIVENESS.into())).ok()?;
        if liveness.is_some_and(|row| is_agent_down(row)) {
            return None;
        }

        let row = view.check(&node.check(id)).ok()??;
        (row.owner == Owner::agent(&self.local.node().fold())).then(|| row.claim.clone())
    }

    /// Stores the initial status of TTL checks like a report. Otherwise they are critical after a restart, as in Consul.
    pub(super) fn keep_initial_statuses(&mut self) {
        for (id, held) in self.local.clone().checks() {
            if let Kind::Ttl(ttl) = held.spec().kind
                && held.expires.is_none()
            {
                let Check { status, output, .. } = held.check.clone();
                self.local.observe(id, status, output, Some(WallTime::now() + ttl));
                self.reported.insert(Folded::clone(id));
            }
        }

        self.store_reports();
    }
}
