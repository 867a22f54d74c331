//! A finding together with its day, and the questions by which a known failure recognises it.

use crate::cast::Node;
use crate::chronicle::{Chronicle, Observer, Span, Trouble, Way};
use crate::judge::{Finding, RECOVERY, Rule, Subject};

/// The longest time that HAProxy takes to check and load a file on a busy machine.
const RELOAD_TIME: std::time::Duration = std::time::Duration::from_secs(3);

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
        self.is_of_an_orchestrator() && self.host_was_down()
    }

    /// Whether the instance is registered at an agent that has recently been down.
    pub fn is_registered_at_a_restarted_agent(&self) -> bool {
        !self.is_of_an_orchestrator() && self.host_was_down()
    }

    /// Whether the answer depends on a lease, and a server has recently been both cut from the orchestrators and down.
    pub fn follows_the_restart_of_a_failing_holder(&self) -> bool {
        let needs_a_lease = self.is_of_an_orchestrator() || self.is_seen_by(Way::KubernetesSink);
        let had_both = |server| {
            self.follows(|trouble| trouble == Trouble::CutFromOrchestrators(server))
                && self.follows(|trouble| trouble == Trouble::Down(server))
        };

        needs_a_lease && Node::SERVERS.into_iter().any(had_both)
    }

    /// Whether the client's answers went from empty to not empty within the time of a reload before the finding.
    pub fn has_just_returned(&self) -> bool {
        let Subject::Answers { observer, service, .. } = self.finding.subject else { return false };
        let recently = Span::before(self.finding.at, RELOAD_TIME);

        let recent = self.chronicle.observations.iter().filter(|seen| {
            seen.observer == observer && seen.service == service && seen.span.overlaps(recently)
        });
        let answers = recent.filter_map(|seen| seen.answer.endpoints());

        answers.skip_while(|endpoints| !endpoints.is_empty()).any(|endpoints| !endpoints.is_empty())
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
