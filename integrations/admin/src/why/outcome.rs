//! Determines which instances DNS and HTTP serve, and selects those that are returned.
//!
//! A service may have any number of instances. All are evaluated and counted, but describing an instance is
//! much more expensive. So their number is limited, and withheld instances come first.

use super::policies::Policies;
use super::types::{self, NOT_IN_DNS};
use api::{Cause, ExplainedInstance, ProtocolName, Verdict};
use catalog::Offer;
use catalog::why::{Causes, Judge, MAX_EXPLAINED};
use model::{Folded, Text};
use rutter_core::Absence;
use rutter_core::NameAnswer;
use rutter_http::read::ReadInput;
use serde_json::value::{RawValue, to_raw_value};
use std::collections::BTreeMap;

/// The most instances that are returned.
pub const MAX_INSTANCES: usize = MAX_EXPLAINED;

/// The size at which no more instances are added. Each one contains the checks of its node, and there may be
/// thousands of both.
const MAX_BYTES: usize = 2 << 20;

/// An instance, and whether DNS and HTTP serve it.
pub struct JudgedInstance<'v> {
    /// The instance.
    pub offer: Offer<'v>,
    /// The outcome for DNS, if it is explained.
    pub dns: Option<Outcome>,
    /// The outcome for HTTP, if it is explained.
    pub http: Option<Outcome>,
    /// The availability zone that the DNS response prefers.
    pub preferred_zone: Option<Text>,
}

/// Whether a protocol serves an instance.
pub enum Outcome {
    /// The reasons why it is withheld; served if there are none.
    Causes(Causes),
    /// It is withheld for a reason that does not depend on the instance.
    External(Cause),
    /// This agent's DNS may not read it. The causes are those for which the DNS of any agent withholds it.
    Unseen(Causes),
}

impl Outcome {
    /// Whether the instance is served.
    pub fn is_served(&self) -> bool {
        matches!(self, Outcome::Causes(causes) if causes.is_empty())
    }

    fn verdict(self, input: &ReadInput, protocol: ProtocolName, offer: &Offer<'_>) -> Verdict {
        match self {
            Outcome::Causes(causes) => types::verdict(input, protocol, offer, &causes),
            Outcome::External(cause) => types::withheld(protocol, cause),
            // Clients show the output and the remedy only of the first cause, so the instance's own causes come first.
            Outcome::Unseen(causes) => {
                let mut verdict = types::verdict(input, protocol, offer, &causes);
                verdict.served = false;
                verdict.causes.push(unseen(&causes));
                verdict
            }
        }
    }
}

/// The cause for an instance that this agent's DNS may not read.
fn unseen(other_causes: &Causes) -> Cause {
    let text = if other_causes.is_empty() {
        "this agent's DNS has no right to read it; other agents may serve it"
    } else {
        "this agent's DNS has no right to read it"
    };
    let remedy = "query an agent whose DNS token may read its service and its node, or set acl.tokens.dns here";

    Cause::plain("unseen", text, remedy)
}

impl JudgedInstance<'_> {
    /// Whether all explained protocols serve it.
    pub fn is_served(&self) -> bool {
        [&self.dns, &self.http].into_iter().flatten().all(Outcome::is_served)
    }

    fn shape(self, input: &ReadInput) -> ExplainedInstance {
        let mut shape = types::instance(input, &self.offer);
        let zone = self.offer.instance.availability_zone(self.offer.node);
        shape.near = self.preferred_zone.map(|preferred| zone == Some(&preferred));
        for (protocol, outcome) in [(ProtocolName::Dns, self.dns), (ProtocolName::Http, self.http)]
        {
            shape
                .verdicts
                .extend(outcome.map(|outcome| outcome.verdict(input, protocol, &self.offer)));
        }
        shape
    }
}

/// Renders the instances in their order, and returns how many were omitted. If there are more than
/// [`MAX_INSTANCES`], withheld instances take precedence.
pub fn render_instances(
    input: &ReadInput,
    judged: Vec<JudgedInstance<'_>>,
) -> (Vec<Box<RawValue>>, usize) {
    let all = judged.len();
    let out = judged.iter().filter(|instance| !instance.is_served()).count();
    let mut places = MAX_INSTANCES.saturating_sub(out);
    let mut has_place = |instance: &JudgedInstance<'_>| {
        let has_place = !instance.is_served() || places > 0;
        places -= usize::from(instance.is_served() && has_place);
        has_place
    };
    let chosen = judged.into_iter().filter(|instance| has_place(instance)).take(MAX_INSTANCES);
    let chosen = Vec::from_iter(chosen);
    let key = |it: &JudgedInstance<'_>| {
        catalog::NodeKey::new(input.tenant(), &it.offer.node.name).instance(&it.offer.instance.id)
    };
    let mut edges = super::edges::of(input, &chosen.iter().map(key).collect());
    let policies = Policies::of(input);

    let mut rendered = Vec::new();
    let mut bytes = 0;
    for instance in chosen {
        let key = key(&instance);
        let row = instance.offer.instance;
        let mut shape = instance.shape(input);
        shape.policies = policies.decisions(row);
        shape.edges = edges.remove(&key).unwrap_or_default();
        let shape = to_raw_value(&shape).expect("shapes have text keys");
        bytes += shape.get().len();
        rendered.push(shape);
        if bytes >= MAX_BYTES {
            break;
        }
    }
    let more = all - rendered.len();
    (rendered, more)
}

/// The availability zone that a DNS response prefers.
pub fn preferred_zone(answer: Option<&NameAnswer>) -> Option<Text> {
    Some(answer?.preference.as_ref()?.availability_zone.clone())
}

/// The outcomes of instances in DNS.
pub struct DnsOutcomes<'v> {
    /// Why the DNS response is empty; the outer `None` if the name is not possible in DNS.
    absence: Option<Option<Absence>>,
    instances: BTreeMap<(Folded, Folded), Causes>,
    /// The default DNS name of the service.
    default_name: Option<String>,
    /// Judges the instances that DNS may not read, and therefore cannot explain.
    judge: Judge<'v>,
    /// How many of these instances have causes so far.
    explained: usize,
}

impl<'v> DnsOutcomes<'v> {
    /// Takes the instances from a DNS response.
    pub fn of(
        answer: Option<&mut NameAnswer>,
        default_name: Option<String>,
        judge: Judge<'v>,
    ) -> DnsOutcomes<'v> {
        let absence = answer.as_ref().map(|answer| answer.absence);
        let listed = answer.map(|answer| std::mem::take(&mut answer.instances));
        let listed = listed.into_iter().flatten();
        let instances =
            listed.map(|(node, id, causes)| ((node.fold(), id.fold()), causes)).collect();
        DnsOutcomes { absence, instances, default_name, judge, explained: 0 }
    }

    /// Removes and returns the outcome of an instance. An instance that is not in the response is not served.
    pub fn remove(&mut self, offer: &Offer<'_>) -> Outcome {
        let row = offer.instance;
        if let Some(causes) = self.instances.remove(&(row.node.fold(), row.id.fold())) {
            return Outcome::Causes(causes);
        }

        match self.absence {
            None => {
                let remedy = "register it under a name of at most 63 bytes without a dot";
                Outcome::External(Cause::plain("name", NOT_IN_DNS, remedy))
            }
            // The instance is registered, so DNS can deny its service only because it may not read that.
            Some(None | Some(Absence::NoSuchService)) => {
                let mut causes = self.judge.causes(row);
                causes.settle(&mut self.explained);
                Outcome::Unseen(causes)
            }
            Some(Some(absence)) => {
                let default_name = self.default_name.as_ref();
                let remedy = match absence {
                    Absence::Unreachable | Absence::NotReady => "query again".to_owned(),
                    Absence::UnknownToken => "set acl.tokens.dns to a valid token".to_owned(),
                    _ => default_name.map_or_else(String::new, |name| format!("query {name}")),
                };
                Outcome::External(Cause::plain(absence.name(), absence.text(), remedy))
            }
        }
    }
}
