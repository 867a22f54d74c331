//! What each protocol and sink does for each reason.
//!
//! No `match` here has a `_` arm, so a new reason does not compile until every policy has decided about it. Policies
//! differ where the systems that they replace differ. None of them serves an instance that an operator has withdrawn.

use super::Reason::{
    self, AgentDown, Critical, Drained, DrainingInMesos, Flapping, HostDraining, Killing,
    Maintenance, NoAddress, NodeCritical, NodeMaintenance, NodeWarning, NotReady, PartlyCritical,
    SourceStale, Staging, Unconfirmed, UnconfirmedByMarathon, UnhealthyInMesos, Unreachable,
    Warning,
};
use super::{Assessment, Workload};
use Treatment::{Drain, LastResort, Omit, Serve};
use model::cloud_map::{HealthConfig, Service};

/// What a protocol or sink does with an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Treatment {
    /// The instance gets traffic.
    Serve,
    /// The instance gets traffic only while no other instance is served.
    LastResort,
    /// The instance keeps its open connections, and gets no new ones.
    Drain,
    /// The instance is left out.
    Omit,
}

impl Treatment {
    /// The name for programs.
    pub fn name(self) -> &'static str {
        match self {
            Serve => "serve",
            LastResort => "last_resort",
            Drain => "drain",
            Omit => "omit",
        }
    }
}

/// What a policy does with an instance, and why.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decision {
    /// What the policy does.
    pub treatment: Treatment,
    /// The reason that decides; `None` if the instance is served.
    pub reason: Option<Reason>,
}

/// The rules of one protocol or sink.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    /// The name for programs.
    pub name: &'static str,
    /// The name in the manual and in `rutter why`.
    pub title: &'static str,
    /// The treatment of an instance to which only this reason applies.
    pub rule: fn(Reason, Workload) -> Treatment,
}

impl Policy {
    /// The first reason that stops new traffic decides, or else the first that makes the instance a last resort.
    pub fn decide(&self, assessment: Assessment) -> Decision {
        let mut decision = Decision { treatment: Serve, reason: None };

        for reason in assessment.reasons() {
            let treatment = (self.rule)(reason, assessment.workload);
            let candidate = Decision { treatment, reason: Some(reason) };

            match treatment {
                Drain | Omit => return candidate,
                LastResort if decision.treatment == Serve => decision = candidate,
                LastResort | Serve => {}
            }
        }

        decision
    }

    /// What the policy does with an instance.
    pub fn treat(&self, assessment: Assessment) -> Treatment {
        self.decide(assessment).treatment
    }
}

/// Consul's DNS names, and prepared queries and xDS, which select instances by the same code.
///
/// These hot paths apply the policy as [`Terms`](crate::why::Terms), which need only the worst status and the phase. A
/// test compares both for all pairs of reasons.
pub const CONSUL_DNS: Policy = Policy { name: "consul_dns", title: "Consul DNS", rule: consul_dns };

fn consul_dns(reason: Reason, _: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained => Omit,
        Staging | Unreachable | Killing | HostDraining => Omit,
        Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => Omit,
        UnconfirmedByMarathon => Omit,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => Omit,
        DrainingInMesos | NodeWarning | Warning => Serve,
    }
}

/// Health queries with `?passing`, and `service` in templates. Their hot path uses [`Terms`](crate::why::Terms) too.
pub const CONSUL_PASSING: Policy =
    Policy { name: "consul_passing", title: "`?passing`", rule: consul_passing };

fn consul_passing(reason: Reason, workload: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained => Omit,
        // As in Consul, only checks count, and ECS has no check for these phases.
        Unreachable | HostDraining if !workload.is_task() => Serve,
        Staging | Unreachable | Killing | HostDraining => Omit,
        Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => Omit,
        UnconfirmedByMarathon => Omit,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => Omit,
        DrainingInMesos | NodeWarning | Warning => Omit,
    }
}

/// The names of Mesos-DNS that several tasks share. The original ignores health, so bad health never empties a name.
pub const MESOS_DNS: Policy = Policy { name: "mesos_dns", title: "Mesos-DNS", rule: mesos_dns };

fn mesos_dns(reason: Reason, _: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained => Omit,
        Staging | Unreachable | Killing => Omit,
        Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => LastResort,
        UnconfirmedByMarathon => LastResort,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => LastResort,
        HostDraining | DrainingInMesos | NodeWarning | Warning => Serve,
    }
}

/// The shared names of Mesos-DNS with `only_passing`.
pub const MESOS_DNS_ONLY_PASSING: Policy = Policy { rule: mesos_dns_only_passing, ..MESOS_DNS };

fn mesos_dns_only_passing(reason: Reason, workload: Workload) -> Treatment {
    match mesos_dns(reason, workload) {
        Serve | LastResort => LastResort,
        Drain | Omit => Omit,
    }
}

/// The names that ignore health: those of DC/OS, and in Mesos-DNS those of a single task, or all with the quirk Q9.
pub const TASK_NAMES: Policy = Policy { name: "task_names", title: "task names", rule: task_names };

fn task_names(reason: Reason, _: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained => Omit,
        Staging | Unreachable | Killing => Omit,
        Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => Serve,
        UnconfirmedByMarathon => Serve,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => Serve,
        HostDraining | DrainingInMesos | NodeWarning | Warning => Serve,
    }
}

/// The policy for the instances of a service of Cloud Map.
pub fn of_cloud_map(service: &Service) -> Policy {
    if service.health == HealthConfig::None { CLOUD_MAP_UNCHECKED } else { CLOUD_MAP }
}

/// A service of Cloud Map with a health check. As in Route 53, unhealthy instances are served if none is healthy.
pub const CLOUD_MAP: Policy = Policy { name: "cloud_map", title: "Cloud Map", rule: cloud_map };

fn cloud_map(reason: Reason, _: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained => Omit,
        // ECS registers a task from its start until it is stopped, whatever happens to its host.
        Staging | Killing => Omit,
        Unreachable | HostDraining | DrainingInMesos => Serve,
        Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => LastResort,
        UnconfirmedByMarathon => LastResort,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => LastResort,
        NodeWarning | Warning => Serve,
    }
}

/// A service of Cloud Map without a health check, and the targets of SRV records. Both ignore health.
pub const CLOUD_MAP_UNCHECKED: Policy = Policy { rule: cloud_map_unchecked, ..CLOUD_MAP };

fn cloud_map_unchecked(reason: Reason, workload: Workload) -> Treatment {
    match cloud_map(reason, workload) {
        Serve | LastResort => Serve,
        Drain | Omit => Omit,
    }
}

/// The namespace that shows Consul's services to clients of Cloud Map. An instance is healthy if Consul's DNS serves it.
pub const CONSUL_NAMESPACE: Policy =
    Policy { name: "consul_namespace", title: "`consul_namespace`", rule: consul_namespace };

fn consul_namespace(reason: Reason, _: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained => Omit,
        Staging | Unreachable | Killing | HostDraining => LastResort,
        Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => LastResort,
        UnconfirmedByMarathon => LastResort,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => LastResort,
        DrainingInMesos | NodeWarning | Warning => Serve,
    }
}

/// The sink for HAProxy, which follows Marathon-LB for Marathon's tasks.
pub const HAPROXY: Policy = Policy { name: "haproxy", title: "HAProxy", rule: haproxy };

fn haproxy(reason: Reason, workload: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained | Killing => Drain,
        Staging => Omit,
        // Marathon-LB keeps an unreachable task, which usually goes on, and knows only Marathon's health checks.
        Unreachable | NoAddress if workload == Workload::MesosTask => Omit,
        Unreachable | NoAddress | UnhealthyInMesos => Serve,
        // A program outlives the agent of its node, and the load balancer checks by itself whether it still reaches it.
        AgentDown | Unconfirmed => LastResort,
        // A task has health checks of its own.
        NodeCritical if workload.is_task() => LastResort,
        NodeCritical => Omit,
        // Only Marathon knows which service port leads to which port of the task.
        UnconfirmedByMarathon => Omit,
        Flapping | SourceStale | Critical | PartlyCritical | NotReady => Omit,
        HostDraining | DrainingInMesos => LastResort,
        NodeWarning | Warning => Serve,
    }
}

/// The sink for HAProxy with `any_alive`, for which one good health check is enough.
pub const HAPROXY_ANY_ALIVE: Policy = Policy { rule: haproxy_any_alive, ..HAPROXY };

fn haproxy_any_alive(reason: Reason, workload: Workload) -> Treatment {
    if reason == PartlyCritical { Serve } else { haproxy(reason, workload) }
}

/// The sink for HAProxy with `health_check = false`.
pub const HAPROXY_UNCHECKED: Policy = Policy { rule: haproxy_unchecked, ..HAPROXY };

fn haproxy_unchecked(reason: Reason, _: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained | Killing => Drain,
        Staging | UnconfirmedByMarathon => Omit,
        HostDraining | DrainingInMesos => LastResort,
        Unreachable | Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => Serve,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => Serve,
        NodeWarning | Warning => Serve,
    }
}

/// Virtual IPs and service ports. As in DC/OS, an unhealthy endpoint keeps its connections.
pub const VIRTUAL_IP: Policy = Policy { name: "vip", title: "virtual IPs", rule: virtual_ip };

fn virtual_ip(reason: Reason, workload: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained | Killing => Drain,
        Staging | Unreachable => Omit,
        // A task has health checks of its own, and outlives the agent of its node.
        AgentDown | Unconfirmed | NodeCritical if workload.is_task() => LastResort,
        Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => Drain,
        UnconfirmedByMarathon => LastResort,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => Drain,
        HostDraining | DrainingInMesos => LastResort,
        NodeWarning | Warning => Serve,
    }
}

/// The sink for Kubernetes.
pub const KUBERNETES: Policy = Policy { name: "kubernetes", title: "Kubernetes", rule: kubernetes };

fn kubernetes(reason: Reason, _: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance => Omit,
        Drained => Drain,
        // kube-proxy also uses a terminating Pod while no other is ready.
        Killing => LastResort,
        Staging | Unreachable | HostDraining => Omit,
        Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => Omit,
        UnconfirmedByMarathon => Omit,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => Omit,
        DrainingInMesos | NodeWarning | Warning => Serve,
    }
}

/// The apps in nixy's templates. The original knows only what Marathon says about a task.
pub const NIXY: Policy = Policy { name: "nixy", title: "nixy", rule: nixy };

fn nixy(reason: Reason, _: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained => Omit,
        Staging | Unreachable | Killing => Omit,
        Flapping | SourceStale | Critical | PartlyCritical | NotReady | Warning => Omit,
        // The death of an agent does not empty an app, so its return must not either.
        Unconfirmed => LastResort,
        UnconfirmedByMarathon => Omit,
        AgentDown | NodeCritical | NodeWarning => Serve,
        NoAddress | UnhealthyInMesos | HostDraining | DrainingInMesos => Serve,
    }
}

/// The apps in bamboo's templates. The original lists every task, and leaves `Alive` and `State` to the template.
pub const BAMBOO: Policy = Policy { name: "bamboo", title: "bamboo", rule: bamboo };

fn bamboo(reason: Reason, _: Workload) -> Treatment {
    match reason {
        NodeMaintenance | Maintenance | Drained => Omit,
        Staging | Unreachable | Killing => Serve,
        Flapping | SourceStale | AgentDown | Unconfirmed | NodeCritical => Serve,
        UnconfirmedByMarathon => Omit,
        Critical | PartlyCritical | NotReady | NoAddress | UnhealthyInMesos => Serve,
        HostDraining | DrainingInMesos | NodeWarning | Warning => Serve,
    }
}

/// The policy of each protocol and sink with its default settings.
pub const DEFAULTS: [Policy; 11] = [
    CONSUL_DNS,
    CONSUL_PASSING,
    MESOS_DNS,
    TASK_NAMES,
    CLOUD_MAP,
    CONSUL_NAMESPACE,
    HAPROXY,
    VIRTUAL_IP,
    KUBERNETES,
    NIXY,
    BAMBOO,
];
