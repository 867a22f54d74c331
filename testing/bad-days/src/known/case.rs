//! A finding together with its day, and the questions by which a known failure recognises it.

use crate::cast::{Node, Service};
use crate::chronicle::{Chronicle, Instance, Observer, Span, Trouble, Way};
use crate::judge::{Finding, RECOVERY, Rule, Subject};

pub(super) struct Case<'c> {
    pub chronicle: &'c Chronicle,
    pub finding: &'c Finding,
}

impl Case<'_> {
    pub fn breaks(&self, rule: Rule) -> bool {
        self.finding.rule == rule
    }

    fn service(&self) -> Option<Service> {
        match self.finding.subject {
            Subject::Answers { service, .. } => Some(service),
            _ => None,
        }
    }

    fn observer(&self) -> Option<Observer> {
        match self.finding.subject {
            Subject::Answers { observer, .. } => Some(observer),
            _ => None,
        }
    }

    fn instance(&self) -> Option<&Instance> {
        match &self.finding.subject {
            Subject::Answers { instance, .. } => instance.as_ref(),
            _ => None,
        }
    }

    pub fn is_about(&self, service: Service) -> bool {
        self.service() == Some(service)
    }

    pub fn is_orchestrated(&self) -> bool {
        self.service().is_some_and(|service| !service.orchestrators().is_empty())
    }

    pub fn is_seen_by(&self, way: Way) -> bool {
        self.observer().is_some_and(|observer| observer.way == way)
    }

    pub fn is_xds_at_any_server(&self) -> bool {
        self.observer() == Some(Observer { way: Way::Xds, node: None })
    }

    /// The client of a virtual IP needs DNS too, to find the address.
    pub fn needs_dns(&self) -> bool {
        let ways = [Way::ConsulDns, Way::MesosDns, Way::CloudMapDns, Way::VirtualIp];
        ways.into_iter().any(|way| self.is_seen_by(way))
    }

    /// Whether the node that served the client has recently been away from the cluster.
    pub fn server_was_separated(&self) -> bool {
        let node = self.observer().and_then(|observer| observer.node);
        node.is_some_and(|node| self.follows(|trouble| trouble.separates(node)))
    }

    /// Whether the node that served the client was away for the whole of a mishap, however long ago.
    pub fn server_has_missed(&self, mishap: &str) -> bool {
        let Some(node) = self.observer().and_then(|observer| observer.node) else { return false };
        let was_away_at =
            |time| self.chronicle.troubles_at(time).any(|trouble| trouble.separates(node));

        let mut episodes = self.chronicle.mishaps.iter().filter(|episode| episode.mishap == mishap);
        episodes.any(|episode| was_away_at(episode.span.from) && was_away_at(episode.span.to))
    }

    /// Whether this node served the client, or was the agent that reported the instance.
    pub fn depends_on(&self, node: Node) -> bool {
        let has_served = self.observer().is_some_and(|observer| observer.node == Some(node));
        let is_host = self.instance().is_some_and(|instance| instance.host == Some(node));

        has_served || (is_host && !self.is_orchestrated())
    }

    /// Whether a lease can recently have changed hands.
    pub fn follows_the_loss_of_a_server(&self) -> bool {
        self.follows(|trouble| Node::SERVERS.into_iter().any(|server| trouble.separates(server)))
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

    /// Whether the agent on the machine of the instance has recently been away from the cluster.
    pub fn host_was_separated(&self) -> bool {
        let host = self.instance().and_then(|instance| instance.host);
        host.is_some_and(|host| self.follows(|trouble| trouble.separates(host)))
    }

    pub fn is_unreported(&self, matches: impl FnOnce(Trouble) -> bool) -> bool {
        match self.finding.subject {
            Subject::Trouble(trouble) => matches(trouble),
            _ => false,
        }
    }

    pub fn mentions(&self, text: &str) -> bool {
        self.finding.detail.contains(text)
    }
}
