//! What the protocols and sinks other than Consul's DNS and HTTP API do with an instance, according to their policies.
//!
//! Proxies usually run on other nodes. So a policy is shown if the instance is published there, with the settings of this
//! agent's sink if it has one, and otherwise with the defaults.

use super::own;
use api::PolicyDecision;
use catalog::ServiceKey;
use catalog::assessment::{Assessment, Decision, Policy, Reason, Treatment, policy};
use model::route::RouteName;
use model::{Instance, is_haproxy_label};
use rutter_http::read::ReadInput;

/// The policies of a request.
pub struct Policies<'i, 'c> {
    input: &'i ReadInput<'c>,
    sinks: Vec<LocalSink>,
}

/// A sink of this agent.
struct LocalSink {
    kind: &'static str,
    name: String,
    /// The policy that its settings select, if they select one.
    policy: Option<Policy>,
}

impl<'i, 'c> Policies<'i, 'c> {
    pub fn of(input: &'i ReadInput<'c>) -> Self {
        let mut sinks = Vec::new();

        if let Some(running) = own::sinks(input.call) {
            for report in running.reports() {
                let policy = running.find(report.kind, &report.name).and_then(|sink| sink.policy());
                sinks.push(LocalSink { kind: report.kind, name: report.name, policy });
            }
        }

        Policies { input, sinks }
    }

    /// The decisions about an instance. There are none if nothing speaks against it, or the request names one protocol.
    pub fn decisions(&self, instance: &Instance) -> Vec<PolicyDecision> {
        let view = self.input.view;
        let tenant = self.input.tenant();
        if self.input.call.query.given("as").is_some() {
            return Vec::new();
        }

        let assessment = view.assess(tenant, instance);
        if assessment.reasons().next().is_none() {
            return Vec::new();
        }

        let mut decisions = Vec::new();
        for default in self.relevant_to(instance) {
            if !self.has_sink(default.name) {
                decisions.push(decision(default, assessment));
            }

            for sink in self.sinks.iter().filter(|sink| sink.kind == default.name) {
                let title = format!("{} ({})", default.title, sink.name);
                let decision = decision(sink.policy.unwrap_or(default), assessment);
                decisions.push(PolicyDecision { title, ..decision });
            }
        }

        decisions
    }

    fn relevant_to(&self, instance: &Instance) -> Vec<Policy> {
        let has_service_port = instance.steered.service_port.is_some()
            || instance.app().is_some()
            || is_routed(self.input, instance, |name| name.port().is_some());
        let mut policies = Vec::from_iter(self.of_cloud_map(instance));

        if instance.mesos.is_some() {
            policies.extend([policy::MESOS_DNS, policy::TASK_NAMES]);
        }
        if claims_port(self.input, instance) {
            policies.push(policy::HAPROXY);
        }
        if has_service_port || !instance.vips().is_empty() {
            policies.push(policy::VIRTUAL_IP);
        }

        // No label tells whether these sinks are in use.
        if self.has_sink("kubernetes") {
            policies.push(policy::KUBERNETES);
        }
        if self.has_sink("template") && instance.app().is_some() {
            policies.extend([policy::NIXY, policy::BAMBOO]);
        }

        policies
    }

    fn has_sink(&self, kind: &str) -> bool {
        self.sinks.iter().any(|sink| sink.kind == kind)
    }

    /// `None` for an instance outside Cloud Map, and on a client agent that has not cached Cloud Map's services.
    fn of_cloud_map(&self, instance: &Instance) -> Option<Policy> {
        instance.cloud_map.as_ref()?;

        let directory = self.input.view.cloud_map(self.input.tenant()).ok()?;
        let service = directory.service(instance.node.as_str())?;
        Some(policy::of_cloud_map(service))
    }
}

/// Whether an instance may ask proxies for a port.
pub fn claims_port(input: &ReadInput, instance: &Instance) -> bool {
    instance.steered.service_port.is_some()
        || instance.app().is_some()
        || has_haproxy_label(instance)
        || is_routed(input, instance, |_| true)
}

/// Whether a route with a matching name leads to an instance. A client agent without servers may not know.
fn is_routed(input: &ReadInput, instance: &Instance, matches: fn(&RouteName) -> bool) -> bool {
    let service = ServiceKey::new(input.tenant(), &instance.service);
    let routes = input.view.routes_of_service(&service).unwrap_or_default();

    routes.iter().any(|stored| matches(&stored.route.name) && stored.route.selects(instance))
}

/// Whether an instance has a label for HAProxy, in its metadata or its tags.
pub fn has_haproxy_label(instance: &Instance) -> bool {
    let keys = instance.meta.iter().flatten().map(|(key, _)| key);
    keys.chain(instance.tags.iter()).any(|label| is_haproxy_label(label))
}

fn decision(policy: Policy, assessment: Assessment) -> PolicyDecision {
    let Decision { treatment, reason } = policy.decide(assessment);

    let effect = match treatment {
        Treatment::Serve => "in use",
        Treatment::LastResort => "last resort",
        Treatment::Drain => "no new connections",
        Treatment::Omit => "omitted",
    };
    let text = match reason {
        Some(reason) => format!("{effect}, because {}", reason.text()),
        None => effect.to_owned(),
    };

    PolicyDecision {
        name: policy.name.to_owned(),
        title: policy.title.to_owned(),
        treatment: treatment.name().to_owned(),
        reason: reason.map_or("", Reason::name).to_owned(),
        text,
    }
}
