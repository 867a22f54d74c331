//! A finding together with its day, and the questions by which a known failure recognises it.

use crate::cast::Service;
use crate::chronicle::{Chronicle, Observer, Span, Trouble, TroubleSpan, Way};
use crate::judge::{CALM_BOUND, Finding, RECOVERY, Rule, Subject};

pub(super) struct Case<'c> {
    pub chronicle: &'c Chronicle,
    pub finding: &'c Finding,
}

impl Case<'_> {
    pub fn breaks(&self, rule: Rule) -> bool {
        self.finding.rule == rule
    }

    fn observer(&self) -> Option<Observer> {
        match self.finding.subject {
            Subject::Answers { observer, .. } => Some(observer),
            _ => None,
        }
    }

    pub fn is_seen_by(&self, way: Way) -> bool {
        self.observer().is_some_and(|observer| observer.way == way)
    }

    pub fn is_seen_at_a_rolled_back_node(&self) -> bool {
        let node = self.observer().and_then(|observer| observer.node);
        node.is_some_and(|node| self.follows(Trouble::RolledBack(node)))
    }

    pub fn is_seen_at_a_restarted_server_with_a_slow_disk(&self) -> bool {
        let Some(node) = self.observer().and_then(|observer| observer.node) else { return false };

        let has_restarted = self.follows(Trouble::Down(node));
        let has_slow_disk =
            self.chronicle.troubles_at(self.finding.at).any(|it| it == Trouble::SlowDisk(node));

        node.is_server() && has_restarted && has_slow_disk
    }

    /// Whether a report lacks an unreachable orchestrator while the lease of a server that has just crashed may still last.
    pub fn is_unreported_outage_just_after_a_crash(&self) -> bool {
        let is_outage = matches!(self.finding.subject, Subject::Trouble(Trouble::Unreachable(_)));
        let recently = Span::before(self.finding.at, CALM_BOUND);

        // Only the start counts. A server that has been down for longer holds no lease any more.
        let is_recent_crash = |entry: &TroubleSpan| {
            matches!(entry.trouble, Trouble::Down(node) if node.is_server())
                && recently.contains(entry.span.from)
        };

        is_outage && self.chronicle.troubles.iter().any(is_recent_crash)
    }

    pub fn is_registered_at_a_rolled_back_agent(&self) -> bool {
        let Subject::Answers { service, instance: Some(instance), .. } = &self.finding.subject
        else {
            return false;
        };

        // The files that define the other services are not on that disk.
        *service == Service::Search
            && instance.host.is_some_and(|host| self.follows(Trouble::RolledBack(host)))
    }

    /// Whether a task ended before a restore, and one of its two orchestrators was unreachable from then until recently.
    pub fn is_task_that_one_source_cannot_drop(&self) -> bool {
        let Subject::Answers { service, instance: Some(task), .. } = &self.finding.subject else {
            return false;
        };
        let Some(ended) = task.ended else { return false };

        let since_end = Span { from: ended, to: self.finding.at };
        let is_restored =
            self.chronicle.troubles_during(since_end).any(|it| it == Trouble::Restore);

        let mut outages = service.orchestrators().iter().map(|it| Trouble::Unreachable(*it));
        let has_missed_it = outages.any(|outage| {
            self.follows(outage) && self.chronicle.troubles_at(ended).any(|it| it == outage)
        });

        Service::OF_MARATHON.contains(service) && is_restored && has_missed_it
    }

    /// Whether the trouble lasted at the time of the finding, or within the time for recovery before it.
    fn follows(&self, trouble: Trouble) -> bool {
        let recently = Span::before(self.finding.at, RECOVERY);
        self.chronicle.troubles_during(recently).any(|other| other == trouble)
    }
}
