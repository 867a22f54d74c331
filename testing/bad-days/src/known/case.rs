//! A finding together with its day, and the questions by which a known failure recognises it.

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

    /// Whether the node that served the client has recently been away from the cluster.
    pub fn server_was_separated(&self) -> bool {
        let node = self.observer().and_then(|observer| observer.node);
        node.is_some_and(|node| self.follows(|trouble| trouble.separates(node)))
    }

    /// Whether a client agent served the client, and its process has recently been down.
    pub fn is_seen_at_a_restarted_agent(&self) -> bool {
        let agent =
            self.observer().and_then(|observer| observer.node).filter(|node| !node.is_server());
        agent.is_some_and(|agent| self.follows(|trouble| trouble == Trouble::Down(agent)))
    }

    /// Whether the instance is registered at an agent that has recently been down.
    pub fn is_registered_at_a_restarted_agent(&self) -> bool {
        !self.is_of_an_orchestrator() && self.host_was_down()
    }

    fn is_of_an_orchestrator(&self) -> bool {
        let Subject::Answers { service, .. } = &self.finding.subject else { return false };

        !service.orchestrators().is_empty()
    }

    fn host_was_down(&self) -> bool {
        let Subject::Answers { instance: Some(instance), .. } = &self.finding.subject else {
            return false;
        };

        instance.host.is_some_and(|host| self.follows(|trouble| trouble == Trouble::Down(host)))
    }

    /// Whether a matching trouble lasted at the time of the finding, or within the time for recovery before it.
    pub fn follows(&self, matches: impl FnMut(Trouble) -> bool) -> bool {
        self.chronicle.troubles_during(Span::before(self.finding.at, RECOVERY)).any(matches)
    }

    /// The same for a mishap.
    pub fn is_during(&self, mishap: &str) -> bool {
        let mut episodes = self.chronicle.mishaps.iter().filter(|episode| episode.mishap == mishap);
        episodes.any(|episode| episode.span.extended(RECOVERY).contains(self.finding.at))
    }
}
