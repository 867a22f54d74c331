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

    /// Whether an orchestrator runs the instance, and the agent on its machine has recently been down.
    pub fn is_task_of_a_dead_agent(&self) -> bool {
        let Subject::Answers { service, instance: Some(instance), .. } = &self.finding.subject
        else {
            return false;
        };
        let was_down = |host| self.follows(|trouble| trouble == Trouble::Down(host));

        !service.orchestrators().is_empty() && instance.host.is_some_and(was_down)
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
