//! A finding together with its day, and the questions by which a known failure recognises it.

use crate::cast::Service;
use crate::chronicle::{Chronicle, Observer, Span, Trouble, Way};
use crate::judge::{Finding, RECOVERY, Rule, Subject};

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

    pub fn is_registered_at_a_rolled_back_agent(&self) -> bool {
        let Subject::Answers { service, instance: Some(instance), .. } = &self.finding.subject
        else {
            return false;
        };

        // The files that define the other services are not on that disk.
        *service == Service::Search
            && instance.host.is_some_and(|host| self.follows(Trouble::RolledBack(host)))
    }

    /// Whether the trouble lasted at the time of the finding, or within the time for recovery before it.
    fn follows(&self, trouble: Trouble) -> bool {
        let recently = Span::before(self.finding.at, RECOVERY);
        self.chronicle.troubles_during(recently).any(|other| other == trouble)
    }
}
