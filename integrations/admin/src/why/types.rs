//! The explanation as JSON.

use super::remedy;
use super::requests::{RequestShape, request};
use crate::response::shortened;
use catalog::why::{Cause, Causes, Gone, Nearness, Preference, Trace};
use catalog::{HistoryEntry, Hold, NodeKey, Offer};
use model::{Check, Index, Instance, NamedPort, Origin, Owner, Row, Status};
use rutter_core::Absence;
use rutter_core::NameAnswer;
use rutter_http::read::{ReadInput, time_text};
use serde::Serialize;
use serde_json::value::RawValue;
use std::sync::Arc;

/// The reason for a name that DNS cannot carry.
pub const NOT_IN_DNS: &str = "DNS cannot carry this name";

/// The most checks of an instance that are listed. Those that do not pass come first.
pub const MAX_CHECKS: usize = 50;

/// The longest output of a check. Longer ones are cut off, because checks of a node are repeated for each of
/// its instances.
const MAX_OUTPUT: usize = 4_096;

fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// The whole explanation.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Explanation {
    /// Whether ACLs may hide services or nodes from the caller.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    may_hide: bool,
    /// `service`, `node` or `name`.
    pub kind: &'static str,
    pub name: String,
    pub tag: String,
    pub node: String,
    /// The index of the view.
    pub index: u64,
    /// The node of the agent that responds, if it is in this datacenter and the caller may read it.
    #[serde(skip_serializing_if = "String::is_empty")]
    agent: String,
    /// Why there are no instances.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub absence: Option<AbsenceShape>,
    /// The most similar name, if the requested one does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nearest: Option<String>,
    /// The nodes that have the service, if the requested one does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elsewhere: Option<ElsewhereShape>,
    /// For a node: who registered it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registered: Option<TraceShape>,
    /// For a node: its owner.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub owner: String,
    /// For a node: its address.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub address: String,
    /// For a node: its own checks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CheckShape>,
    /// The permissions that tokens lack for its instances.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub denied: Vec<super::denied::DeniedShape>,
    /// The permissions that this agent's proxies lack for its instances.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub denied_to_proxies: Vec<super::denied::DeniedToProxyShape>,
    /// What is wrong with the names and addresses that sources have given to its instances.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The clients at this agent that the service is pushed to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub clients: Vec<crate::subscribers::ClientShape>,
    #[serde(skip_serializing_if = "is_zero")]
    pub more_clients: usize,
    #[serde(rename = "Doors")]
    pub protocols: Vec<ProtocolShape>,
    pub instances: Vec<Box<RawValue>>,
    /// The number of omitted instances.
    #[serde(skip_serializing_if = "is_zero")]
    pub more_instances: usize,
    /// For a node: the number of omitted services.
    #[serde(skip_serializing_if = "is_zero")]
    pub more_services: usize,
    /// The instances that only this node's agent has.
    pub unsynced: Vec<InstanceShape>,
    /// The number of omitted ones.
    #[serde(skip_serializing_if = "is_zero")]
    pub more_unsynced: usize,
    /// Removed instances.
    pub gone: Vec<GoneShape>,
}

impl Explanation {
    pub fn new(kind: &'static str, name: &str, input: &ReadInput) -> Explanation {
        let own = input.call.context.identity.node_name.as_str();
        let is_named = input.call.remote.is_none() && input.auth.node_read(own);
        Explanation {
            agent: if is_named { own.to_owned() } else { String::new() },
            kind,
            name: name.to_owned(),
            index: input.view.index().0,
            may_hide: !input.auth.reads_registry(),
            ..Explanation::default()
        }
    }

    /// Sets the reason why there are no instances.
    pub fn absence(&mut self, absence: Absence) {
        self.absence =
            Some(AbsenceShape { name: absence.name(), text: absence.text_if(self.may_hide) });
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct AbsenceShape {
    name: &'static str,
    text: &'static str,
}

/// The nodes that have a service.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ElsewhereShape {
    /// The first ones.
    pub nodes: Vec<String>,
    /// Their number.
    pub count: usize,
}

/// The response of a protocol as a whole.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProtocolShape {
    #[serde(rename = "Door")]
    pub protocol: &'static str,
    /// The query; empty if the name is not possible in this protocol.
    pub asked: String,
    /// The number of instances that the response is made from.
    pub served: usize,
    /// The number of all instances.
    pub instances: usize,
    /// DNS: the response code.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub code: &'static str,
    /// DNS: the number of records in the answer section.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<usize>,
    /// Why the response is empty or incomplete.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// DNS: how the response prefers the agent's availability zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    preference: Option<PreferenceShape>,
    #[serde(skip)]
    pub absence: Option<Absence>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct PreferenceShape {
    availability_zone: String,
    near: u32,
    near_withheld: u32,
    far: u32,
    min_instances: u32,
    spills_over: bool,
    text: String,
}

impl PreferenceShape {
    fn of(preference: &Preference) -> PreferenceShape {
        let Nearness { near, far, enough } = preference.nearness;
        PreferenceShape {
            availability_zone: preference.availability_zone.to_string(),
            near,
            near_withheld: preference.near_withheld,
            far,
            min_instances: enough,
            spills_over: preference.nearness.spills_over() && far > 0,
            text: preference.to_string(),
        }
    }
}

impl ProtocolShape {
    /// The HTTP response; without a query if the name cannot be used in a path.
    pub fn http(asked: Option<String>, served: usize, instances: usize) -> ProtocolShape {
        let reason = if asked.is_none() { "this name cannot be used in a URL path" } else { "" };
        let asked = asked.unwrap_or_default();
        let reason = reason.to_owned();
        ProtocolShape { protocol: "http", asked, served, instances, reason, ..Default::default() }
    }

    /// The DNS response; `None` if the name is not possible in DNS.
    pub fn dns(
        asked: String,
        answer: Option<NameAnswer>,
        served: usize,
        instances: usize,
    ) -> ProtocolShape {
        let shape =
            ProtocolShape { protocol: "dns", asked, served, instances, ..Default::default() };
        let Some(answer) = answer else {
            return ProtocolShape { reason: NOT_IN_DNS.to_owned(), ..shape };
        };
        ProtocolShape {
            code: answer.code,
            records: (!answer.code.is_empty()).then_some(answer.records),
            reason: answer.reason.unwrap_or_default(),
            preference: answer.preference.as_ref().map(PreferenceShape::of),
            absence: answer.absence,
            ..shape
        }
    }
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct InstanceShape {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    service: String,
    address: String,
    port: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<PortShape>,
    tags: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    availability_zone: Option<String>,
    /// Whether it is in the zone that DNS prefers, if DNS prefers one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub near: Option<bool>,
    owner: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    registered: Option<TraceShape>,
    #[serde(skip_serializing_if = "Option::is_none")]
    changed: Option<TraceShape>,
    #[serde(skip_serializing_if = "Option::is_none")]
    held: Option<HoldShape>,
    checks: Vec<CheckShape>,
    /// The number of omitted checks.
    #[serde(skip_serializing_if = "is_zero")]
    more_checks: usize,
    pub verdicts: Vec<Verdict>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<super::edges::EdgeShape>,
}

impl InstanceShape {
    pub fn of(input: &ReadInput, offer: &Offer<'_>) -> InstanceShape {
        let row = offer.instance;
        let mut shape = InstanceShape::plain(row, &row.owner);
        if shape.address.is_empty() {
            shape.address = offer.node.address.to_string();
        }
        shape.availability_zone = row.availability_zone(offer.node).map(ToString::to_string);
        shape.registered = Some(TraceShape::of(input, row.created));
        if row.modified != row.created {
            shape.changed = Some(TraceShape::of(input, row.modified));
        }
        let key = NodeKey::new(input.tenant(), &row.node).instance(&row.id);
        shape.held = input.view.hold(&key).ok().flatten().map(|hold| HoldShape::of(&hold));
        let mut checks: Vec<&Arc<Row<Check>>> =
            input.view.checks_for(input.tenant(), row).collect();
        shape.more_checks = checks.len().saturating_sub(MAX_CHECKS);
        if shape.more_checks > 0 {
            checks.sort_by_key(|check| check.status == Status::Passing);
            checks.truncate(MAX_CHECKS);
        }
        shape.checks = checks.into_iter().map(|check| CheckShape::of(check)).collect();
        shape
    }

    /// An instance that only its agent has.
    pub fn unsynced(instance: &Instance, owner: &Owner, cause: CauseShape) -> InstanceShape {
        let mut shape = InstanceShape::plain(instance, owner);
        shape.verdicts.push(Verdict::out("catalog", cause));
        shape
    }

    fn plain(instance: &Instance, owner: &Owner) -> InstanceShape {
        InstanceShape {
            id: instance.id.to_string(),
            node: instance.node.to_string(),
            service: instance.service.to_string(),
            address: instance.address.to_string(),
            port: instance.port,
            ports: instance.ports.iter().map(PortShape::of).collect(),
            tags: instance.tags.iter().map(ToString::to_string).collect(),
            owner: owner.to_string(),
            ..InstanceShape::default()
        }
    }
}

/// An instance that the loss guard holds, and until when.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct HoldShape {
    text: String,
    since: String,
    until: String,
}

impl HoldShape {
    fn of(hold: &Hold) -> HoldShape {
        let since = time_text(hold.since);
        let until = time_text(hold.until);
        let text = format!(
            "{} no longer lists it and many other instances; it is kept until {until}, or until two more \
             reads confirm the loss",
            hold.source
        );
        HoldShape { text, since, until }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct PortShape {
    name: String,
    port: i64,
}

impl PortShape {
    fn of(port: &NamedPort) -> PortShape {
        PortShape { name: port.name.to_string(), port: port.number }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckShape {
    #[serde(rename = "CheckID")]
    id: String,
    /// Whether it is a check of the node.
    of_node: bool,
    status: String,
    output: String,
    /// The index of its last change.
    since: u64,
    owner: String,
}

impl CheckShape {
    pub fn of(row: &Row<Check>) -> CheckShape {
        CheckShape {
            id: row.id.to_string(),
            of_node: row.instance.is_empty(),
            status: row.status.to_string(),
            output: shortened(&row.output, MAX_OUTPUT),
            since: row.modified.0,
            owner: row.owner.to_string(),
        }
    }
}

/// Whether a protocol serves an instance.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Verdict {
    #[serde(rename = "Door")]
    pub protocol: &'static str,
    pub served: bool,
    /// The reasons why it is withheld, in the order in which they are evaluated.
    causes: Vec<CauseShape>,
    /// The number of omitted reasons.
    #[serde(skip_serializing_if = "is_zero")]
    more_causes: usize,
}

impl Verdict {
    pub fn new(
        input: &ReadInput,
        protocol: &'static str,
        offer: &Offer<'_>,
        causes: &Causes,
    ) -> Verdict {
        let shapes = causes.first.iter().map(|cause| CauseShape::of(input, offer, cause));
        let more_causes = causes.count - causes.first.len();
        Verdict { protocol, served: causes.is_empty(), causes: shapes.collect(), more_causes }
    }

    /// It is withheld for a reason that does not depend on the instance.
    pub fn out(protocol: &'static str, cause: CauseShape) -> Verdict {
        Verdict { protocol, served: false, causes: vec![cause], more_causes: 0 }
    }

    /// Adds a cause after the others.
    pub fn also_withheld_by(mut self, cause: CauseShape) -> Verdict {
        self.served = false;
        self.causes.push(cause);
        self
    }
}

/// A reason why an instance is withheld.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CauseShape {
    pub name: &'static str,
    pub text: String,
    pub remedy: String,
    /// The remedy as requests; empty if requests cannot achieve it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<RequestShape>,
    /// The output of the check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
}

impl CauseShape {
    /// A reason that requests cannot remove.
    pub fn plain(name: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        let text = text.into();
        let remedy = remedy.into();
        CauseShape { name, text, remedy, requests: Vec::new(), output: None }
    }

    fn of(input: &ReadInput, offer: &Offer<'_>, cause: &Cause) -> CauseShape {
        // The reason for maintenance mode is in the notes.
        let said = cause.check().and_then(|check| {
            [&check.output, &check.notes].into_iter().find(|text| !text.is_empty())
        });
        let remedy = cause.remedy();
        CauseShape {
            requests: Vec::from_iter(request(input, &remedy, offer.instance)),
            output: said.map(|said| shortened(said, MAX_OUTPUT)),
            ..CauseShape::plain(cause.name(), cause.to_string(), remedy::text(&remedy))
        }
    }
}

/// The author and time of an entry in the log, or how far back its history reaches.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct TraceShape {
    index: u64,
    #[serde(flatten)]
    entry: Option<EntryShape>,
    #[serde(skip_serializing_if = "Option::is_none")]
    beyond: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct EntryShape {
    time: String,
    actor: String,
    /// That of the actor's token as it is now, if the caller may read tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    actor_description: Option<String>,
    #[serde(rename = "Door")]
    protocol: &'static str,
    remote: String,
    request: String,
}

impl EntryShape {
    fn of(input: &ReadInput, entry: &HistoryEntry) -> EntryShape {
        EntryShape {
            time: time_text(entry.time),
            actor: entry.author.actor.to_string(),
            actor_description: super::authors::description(input, &entry.author.actor),
            protocol: match entry.author.origin {
                Origin::Http => "http",
                Origin::Agent => "agent",
                Origin::Leader => "leader",
            },
            remote: entry.author.remote.to_string(),
            request: entry.author.request.to_string(),
        }
    }
}

impl TraceShape {
    pub fn of(input: &ReadInput, index: Index) -> TraceShape {
        match input.view.trace(index) {
            Trace::Known(index, entry) => TraceShape::known(input, index, &entry),
            Trace::Beyond(index, window) => {
                TraceShape { index: index.0, entry: None, beyond: Some(window.to_string()) }
            }
        }
    }

    pub fn known(input: &ReadInput, index: Index, entry: &Arc<HistoryEntry>) -> TraceShape {
        TraceShape { index: index.0, entry: Some(EntryShape::of(input, entry)), beyond: None }
    }
}

/// A removed instance, and who removed it.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct GoneShape {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    owner: String,
    removed: TraceShape,
}

impl GoneShape {
    pub fn of(input: &ReadInput, gone: Gone) -> GoneShape {
        GoneShape {
            id: gone.row.id.to_string(),
            node: gone.row.node.to_string(),
            owner: gone.row.owner.to_string(),
            removed: TraceShape::known(input, gone.index, &gone.entry),
        }
    }
}
