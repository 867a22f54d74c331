//! What the cluster could know and do at a given time. No rule demands more than that.

use std::time::Duration;

use super::RECOVERY;
use crate::cast::{Node, Orchestrator};
use crate::chronicle::{Chronicle, Instance, Observer, Span, Trouble, Way};

/// The troubles of one moment.
pub(super) struct Situation(Vec<Trouble>);

impl Situation {
    fn at(chronicle: &Chronicle, time: Duration) -> Situation {
        Situation(chronicle.troubles_at(time).collect())
    }

    /// The situations at the start of a period and whenever a trouble begins in it. In between, it can only improve.
    pub(super) fn worst_during(
        chronicle: &Chronicle,
        span: Span,
    ) -> impl Iterator<Item = Situation> {
        let beginnings = chronicle.troubles.iter().map(|entry| entry.span.from);
        let moments = beginnings.filter(move |time| span.contains(*time)).chain([span.from]);

        moments.map(|time| Situation::at(chronicle, time))
    }

    fn has(&self, trouble: Trouble) -> bool {
        self.0.contains(&trouble)
    }

    pub(super) fn is_connected(&self, node: Node) -> bool {
        !self.0.iter().any(|trouble| trouble.separates(node))
    }

    fn connected_servers(&self) -> impl Iterator<Item = Node> {
        Node::SERVERS.into_iter().filter(|server| self.is_connected(*server))
    }

    pub(super) fn has_majority(&self) -> bool {
        self.connected_servers().count() > Node::SERVERS.len() / 2
    }

    /// Whether some server could use the orchestrator. It need not be the server that holds the lease.
    fn can_use(&self, orchestrator: Orchestrator) -> bool {
        if self.has(Trouble::Unreachable(orchestrator)) || self.has(Trouble::SiteDnsDown) {
            return false;
        }

        self.connected_servers().any(|server| !self.has(Trouble::CutFromOrchestrators(server)))
    }

    fn can_learn_about(&self, instance: &Instance) -> bool {
        let orchestrators = instance.service.orchestrators();
        if !orchestrators.is_empty() {
            return orchestrators.iter().any(|orchestrator| self.can_use(*orchestrator));
        }

        let has_token = !self.has(Trouble::ServiceTokenDeleted(instance.service));
        has_token && instance.host.is_some_and(|host| self.is_connected(host))
    }

    pub(super) fn can_tell(&self, observer: Observer) -> bool {
        match observer.node {
            Some(node) => self.is_connected(node),
            None if observer.way == Way::KubernetesSink => self.can_use(Orchestrator::Kubernetes),
            None => true,
        }
    }

    fn can_relay(&self, instance: &Instance, observer: Observer) -> bool {
        self.has_majority()
            && !self.0.iter().any(|trouble| trouble.is_rewind())
            && self.can_learn_about(instance)
            && self.can_tell(observer)
    }
}

/// Whether news about an instance had a way to a client for the whole period.
pub(super) fn had_a_way(
    chronicle: &Chronicle,
    instance: &Instance,
    observer: Observer,
    span: Span,
) -> bool {
    Situation::worst_during(chronicle, span)
        .all(|situation| situation.can_relay(instance, observer))
}

/// Whether the cluster had a reason to withhold a healthy instance from a client at some time in this period.
pub(super) fn was_in_doubt(
    chronicle: &Chronicle,
    instance: &Instance,
    observer: Observer,
    span: Span,
) -> bool {
    // Consul's protocols withhold everything on a node whose agent has died. Those of DC/OS keep serving its tasks.
    let is_of_dcos = matches!(observer.way, Way::MesosDns | Way::HaProxy | Way::VirtualIp);
    let needs_its_agent = instance.service.orchestrators().is_empty() || !is_of_dcos;

    let casts_doubt = |trouble: Trouble| match trouble {
        Trouble::CutOff(node) if instance.host == Some(node) => true,
        // A proxy that reaches no instance has nothing to offer.
        Trouble::CutOff(node) if observer.node == Some(node) => observer.way.is_proxy(),
        _ => needs_its_agent && instance.host.is_some_and(|host| trouble.separates(host)),
    };

    let mut troubles = chronicle.troubles.iter();
    troubles.any(|entry| entry.span.extended(RECOVERY).overlaps(span) && casts_doubt(entry.trouble))
}
