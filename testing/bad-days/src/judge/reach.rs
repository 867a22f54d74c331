//! What the cluster could know and do at a given time. No rule demands more than that.

use std::time::Duration;

use super::TROUBLED_BOUND;
use crate::cast::{Datacenter, Node, Orchestrator, Service};
use crate::chronicle::{Chronicle, Instance, NEVER, Observer, Span, Trouble, TroubleSpan, Way};

/// `limits.md`: a dead node leaves all answers within 15 s.
const DETECTION_BOUND: Duration = Duration::from_secs(15);

/// The troubles of one moment.
pub(super) struct Situation(Vec<Trouble>);

impl Situation {
    fn at(chronicle: &Chronicle, time: Duration) -> Situation {
        let locked_out = Node::ALL.into_iter().filter(|node| cannot_join(chronicle, *node, time));

        Situation(
            chronicle.troubles_at(time).chain(locked_out.map(Trouble::CutFromServers)).collect(),
        )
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

    /// Whether a change can be committed, and stays so.
    pub(super) fn can_commit(&self) -> bool {
        self.has_majority() && !self.0.iter().any(|trouble| trouble.is_rewind())
    }

    pub(super) fn reaches_leader(&self, node: Node) -> bool {
        self.has_majority() && self.is_connected(node)
    }

    pub(super) fn has_no_agent(&self) -> bool {
        !Node::AGENTS.into_iter().any(|agent| self.is_connected(agent))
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

    /// Whether a client can hear that an instance has ended.
    pub(super) fn can_relay(&self, instance: &Instance, observer: Observer) -> bool {
        self.can_commit() && self.can_learn_about(instance) && self.can_tell(observer)
    }

    /// Whether a client can hear the result of an instance's check. Mesos does not know the results of Marathon's checks.
    pub(super) fn can_relay_health(&self, instance: &Instance, observer: Observer) -> bool {
        let is_checked = match instance.service.orchestrators().first() {
            Some(checker) => self.can_use(*checker) && !self.has(Trouble::NoCheckResults(*checker)),
            // `findings.md`: "When the token is gone, its instances stay registered and checked".
            None => instance.host.is_some_and(|host| self.is_connected(host)),
        };

        self.can_commit() && is_checked && self.can_tell(observer)
    }

    /// Whether an instance can be registered, and a client can hear that it is healthy.
    pub(super) fn can_introduce(&self, instance: &Instance, observer: Observer) -> bool {
        // `findings.md`: on a full disk, an agent "refuses new registrations over HTTP".
        let is_refused = instance.service == Service::Search
            && instance.host.is_some_and(|host| self.has(Trouble::DiskFull(host)));

        !is_refused
            && self.can_relay(instance, observer)
            && self.can_relay_health(instance, observer)
    }
}

/// Whether a node has started during a trouble that does a connected node no harm, but keeps a starting node out.
fn cannot_join(chronicle: &Chronicle, node: Node, time: Duration) -> bool {
    chronicle.troubles.iter().filter(|entry| entry.span.contains(time)).any(|entry| {
        // The process starts a moment after its trouble has ended.
        let so_far = Span { from: entry.span.from, to: time }.preceded(Duration::from_secs(2));
        let has_started = chronicle.troubles_during(so_far).any(|trouble| trouble.stops(node));
        let is_new =
            chronicle.troubles_during(Span { from: Duration::ZERO, to: time }).any(|trouble| {
                has_started && (trouble == Trouble::Wiped(node) || trouble == Trouble::Left(node))
            });

        match entry.trouble {
            // `cluster.md`: with TLS, a node cannot connect if it starts outside the validity of the certificates.
            Trouble::WrongClock(other) => has_started && other == node && chronicle.has_tls,
            // `cluster.md`: without gossip, a node "learns of no new servers". It only returns to those of its last run.
            Trouble::GossipClosed(_) => {
                let has_new_servers =
                    !node.is_server() && chronicle.troubles_during(so_far).any(makes_new_cluster);
                (is_new || has_new_servers) && lacks_gossip(chronicle, node, entry.span)
            }
            _ => false,
        }
    })
}

/// Whether a node could gossip with no server at some time in this period.
fn lacks_gossip(chronicle: &Chronicle, node: Node, span: Span) -> bool {
    let is_closed =
        |node| chronicle.troubles_during(span).any(|it| it == Trouble::GossipClosed(node));

    is_closed(node) || Node::SERVERS.into_iter().all(is_closed)
}

/// The first time after `from` by which a way has been open for `bound` without a break.
pub(super) fn settled(
    chronicle: &Chronicle,
    from: Duration,
    bound: Duration,
    is_open: impl Fn(&Situation) -> bool,
) -> Duration {
    // A way can only open when a trouble ends. The trouble's last moment still belongs to it.
    let ends = chronicle.troubles.iter().map(|entry| entry.span.to + Duration::from_nanos(1));
    let mut openings = Vec::from_iter(ends.filter(|end| *end > from).chain([from]));
    openings.sort();

    let mut windows = openings.into_iter().map(|from| Span { from, to: from + bound });
    let first = windows.find(|it| Situation::worst_during(chronicle, *it).all(|now| is_open(&now)));
    first.map_or(NEVER, |window| window.to)
}

/// Whether a trouble excuses something in this period.
///
/// An excuse ends with its cause: when the trouble is over, and the repair has had its way for [`TROUBLED_BOUND`].
pub(super) fn is_felt(
    chronicle: &Chronicle,
    span: Span,
    is_cause: impl Fn(Trouble) -> bool,
    can_repair: impl Fn(&Situation) -> bool,
) -> bool {
    let begun = chronicle.troubles.iter().filter(|entry| entry.span.from <= span.to);

    begun.filter(|entry| is_cause(entry.trouble)).any(|entry| {
        // The first comparison only saves time.
        span.from <= entry.span.to
            || span.from <= settled(chronicle, entry.span.to, TROUBLED_BOUND, &can_repair)
    })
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
    let casts_doubt = |trouble: Trouble| match trouble {
        Trouble::CutOff(node) if instance.host == Some(node) => true,
        // A proxy that reaches no instance has nothing to offer.
        Trouble::CutOff(node) if observer.node == Some(node) => observer.way.is_proxy(),
        _ => false,
    };

    is_felt(chronicle, span, casts_doubt, |it| it.can_relay_health(instance, observer))
        || (!outlives_its_agent(instance, observer)
            && may_seem_dead(chronicle, instance, observer, span))
}

/// Consul's protocols withhold everything on a node whose agent has died. Those of DC/OS keep its tasks as a last resort,
/// and HAProxy keeps every instance.
pub(super) fn outlives_its_agent(instance: &Instance, observer: Observer) -> bool {
    match observer.way {
        Way::HaProxy => true,
        Way::MesosDns | Way::VirtualIp => !instance.service.orchestrators().is_empty(),
        _ => false,
    }
}

/// Whether a client may take the agent of an instance for dead at some time in this period.
pub(super) fn may_seem_dead(
    chronicle: &Chronicle,
    instance: &Instance,
    observer: Observer,
    span: Span,
) -> bool {
    let Some(host) = instance.host else { return false };

    is_felt(
        chronicle,
        span,
        |trouble| hides(chronicle, trouble, host),
        |situation| situation.is_connected(host) && situation.can_introduce(instance, observer),
    )
}

/// Whether a trouble leaves no witness that an agent lives. Either gossip or its connection to a server is enough.
pub(super) fn hides(chronicle: &Chronicle, trouble: Trouble, agent: Node) -> bool {
    match trouble {
        Trouble::CutOff(node) => node == agent,
        Trouble::CutFromServers(node) if node == agent => {
            lacks_gossip_during(chronicle, agent, trouble)
        }
        // `cluster.md`: without gossip, a node "learns of no new servers".
        _ if makes_new_cluster(trouble) => lacks_gossip_during(chronicle, agent, trouble),
        _ => trouble.stops(agent),
    }
}

fn lacks_gossip_during(chronicle: &Chronicle, agent: Node, trouble: Trouble) -> bool {
    let mut entries = chronicle.troubles.iter().filter(|entry| entry.trouble == trouble);
    entries.any(|entry| lacks_gossip(chronicle, agent, entry.span))
}

/// Whether an agent has lacked gossip since a recovery, so that it finds the recovered cluster only within this period.
pub(super) fn learns_of_recovery_late(chronicle: &Chronicle, agent: Node, span: Span) -> bool {
    // A recovery leaves one server. The others join it by gossip too, so its closed port keeps them away as well.
    let is_survivor = |node: Node, recovery: Span| {
        let is_down = |other| chronicle.troubles_at(recovery.from).any(|it| it.stops(other));
        node.is_server() && Node::SERVERS.into_iter().filter(|it| *it != node).all(is_down)
    };
    let delays = |entry: &TroubleSpan, recovery: Span| {
        let Trouble::GossipClosed(node) = entry.trouble else { return false };
        let has_lasted = entry.span.overlaps(recovery) && entry.span.overlaps(span);

        has_lasted && (node == agent || is_survivor(node, recovery))
    };

    let mut recoveries = chronicle.troubles.iter().filter(|it| it.trouble == Trouble::Recovery);
    recoveries.any(|recovery| chronicle.troubles.iter().any(|entry| delays(entry, recovery.span)))
}

/// Whether the servers have another cluster ID afterwards, so that the agents must find them again.
fn makes_new_cluster(trouble: Trouble) -> bool {
    matches!(trouble, Trouble::Recovery | Trouble::Rebuilding(Datacenter::Primary))
}

/// Whether a node was silent for the whole period, while that news had a way to a client.
pub(super) fn knows_of_silence(
    chronicle: &Chronicle,
    node: Node,
    observer: Observer,
    span: Span,
) -> bool {
    let is_silent = chronicle.troubles.iter().any(|entry| {
        entry.span.from < span.from && span.to <= entry.span.to && silences(chronicle, entry, node)
    });

    if !is_silent {
        return false;
    }

    // `cluster.md`: the time "starts again with a new leader". After all servers have restarted, it is 30 s.
    let have_all_restarted = Node::SERVERS.into_iter().all(|server| {
        chronicle.troubles_during(span.preceded(TROUBLED_BOUND)).any(|it| it.stops(server))
    });
    if have_all_restarted || chronicle.has_election_during(Span::before(span.to, DETECTION_BOUND)) {
        return false;
    }

    // `cluster.md`: servers that hear from no client agent at all assume that they are cut off themselves.
    let are_all_silent = Situation::worst_during(chronicle, span).any(|it| it.has_no_agent());

    !are_all_silent
        && Situation::worst_during(chronicle, span)
            .all(|it| it.can_commit() && it.can_tell(observer))
}

fn silences(chronicle: &Chronicle, entry: &TroubleSpan, node: Node) -> bool {
    let stops = chronicle.troubles_during(entry.span).filter(|other| other.stops(node)).count();
    let has_left = chronicle.troubles_during(entry.span).any(|other| other == Trouble::Left(node));

    match entry.trouble {
        // `traffic.md`: the tasks on the machine of an agent that has left are served.
        Trouble::Lost(other) | Trouble::CutOff(other) => other == node && !has_left,
        // Another mishap that restarts the node ends its pause. A server counts as down until it votes.
        Trouble::Down(other) => other == node && stops == 1 && !node.is_server(),
        _ => false,
    }
}
