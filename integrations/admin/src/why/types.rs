//! Describes the catalog's rows and causes in the types of the API.

use super::requests::request;
use super::{authors, own, remedy};
use crate::response::shortened;
use api::{
    ExplainedCheck, ExplainedInstance, ExplainedPort, NameKind, Protocol, ProtocolName, Retention,
    Verdict, ZonePreference,
};
use catalog::assessment::CheckRole;
use catalog::why::{Cause, Causes, Gone, Nearness, Preference};
use catalog::{Hold, NodeKey, Offer};
use model::{Check, Instance, NamedPort, Owner, Row, Status};
use rutter_core::Absence;
use rutter_core::NameAnswer;
use rutter_http::read::{ReadInput, time_text};
use serde_json::value::RawValue;
use std::sync::Arc;

/// The reason for a name that DNS cannot carry.
pub const NOT_IN_DNS: &str = "DNS cannot carry this name";

/// The most checks of an instance that are listed. Those that do not pass come first.
pub const MAX_CHECKS: usize = 50;

/// The longest output of a check. Longer ones are cut off, because checks of a node are repeated for each of
/// its instances.
const MAX_OUTPUT: usize = 4_096;

/// An explanation whose instances are already encoded, because their size is limited.
pub type Explanation = api::Explanation<Box<RawValue>>;

/// An explanation that says nothing about its name yet.
pub fn explanation(kind: NameKind, name: &str, input: &ReadInput) -> Explanation {
    Explanation {
        agent: own::name(input),
        kind,
        name: name.to_owned(),
        index: input.view.index().0,
        may_hide: !input.auth.reads_registry(),
        ..Explanation::default()
    }
}

/// Sets the reason why there are no instances.
pub fn set_absence(explanation: &mut Explanation, absence: Absence) {
    let text = absence.text_if(explanation.may_hide).to_owned();

    explanation.absence = Some(api::Absence { name: absence.name().to_owned(), text });
}

/// The HTTP response; without a query if the name cannot be used in a path.
pub fn http_response(asked: Option<String>, served: usize, instances: usize) -> Protocol {
    let reason = if asked.is_none() { "this name cannot be used in a URL path" } else { "" };

    Protocol {
        protocol: ProtocolName::Http,
        asked: asked.unwrap_or_default(),
        served,
        instances,
        reason: reason.to_owned(),
        ..Protocol::default()
    }
}

/// The DNS response. The answer is `None` if the name is not possible in DNS.
pub fn dns_response(
    asked: String,
    answer: Option<NameAnswer>,
    served: usize,
    instances: usize,
) -> Protocol {
    let response =
        Protocol { protocol: ProtocolName::Dns, asked, served, instances, ..Protocol::default() };
    let Some(answer) = answer else {
        return Protocol { reason: NOT_IN_DNS.to_owned(), ..response };
    };

    Protocol {
        code: answer.code.to_owned(),
        records: (!answer.code.is_empty()).then_some(answer.records),
        reason: answer.reason.unwrap_or_default(),
        preference: answer.preference.as_ref().map(zone_preference),
        ..response
    }
}

fn zone_preference(preference: &Preference) -> ZonePreference {
    let Nearness { near, far, enough } = preference.nearness;

    ZonePreference {
        availability_zone: preference.availability_zone.to_string(),
        near,
        near_withheld: preference.near_withheld,
        far,
        min_instances: enough,
        spills_over: preference.nearness.spills_over() && far > 0,
        text: preference.to_string(),
    }
}

/// An instance in the catalog, still without verdicts.
pub fn instance(input: &ReadInput, offer: &Offer<'_>) -> ExplainedInstance {
    let row = offer.instance;
    let mut instance = registration(row, &row.owner);
    if instance.address.is_empty() {
        instance.address = offer.node.address.to_string();
    }
    instance.availability_zone = row.availability_zone(offer.node).map(ToString::to_string);

    instance.registered = Some(authors::trace(input, row.created));
    if row.modified != row.created {
        instance.changed = Some(authors::trace(input, row.modified));
    }

    let key = NodeKey::new(input.tenant(), &row.node).instance(&row.id);
    instance.retained = input.view.hold(&key).ok().flatten().map(|hold| retention(&hold));

    let mut checks: Vec<&Arc<Row<Check>>> = input.view.checks_for(input.tenant(), row).collect();
    instance.more_checks = checks.len().saturating_sub(MAX_CHECKS);
    if instance.more_checks > 0 {
        checks.sort_by_key(|check| check.status == Status::Passing);
        checks.truncate(MAX_CHECKS);
    }
    instance.checks = checks.into_iter().map(|row| check(row)).collect();

    instance
}

/// An instance that only its agent has.
pub fn unsynced(instance: &Instance, owner: &Owner, cause: api::Cause) -> ExplainedInstance {
    let verdicts = vec![withheld(ProtocolName::Catalog, cause)];

    ExplainedInstance { verdicts, ..registration(instance, owner) }
}

fn registration(instance: &Instance, owner: &Owner) -> ExplainedInstance {
    ExplainedInstance {
        id: instance.id.to_string(),
        node: instance.node.to_string(),
        service: instance.service.to_string(),
        address: instance.address.to_string(),
        port: instance.port,
        ports: instance.ports.iter().map(port).collect(),
        tags: instance.tags.iter().map(ToString::to_string).collect(),
        owner: owner.to_string(),
        ..ExplainedInstance::default()
    }
}

fn retention(hold: &Hold) -> Retention {
    let until = time_text(hold.until);
    let text = format!(
        "{} no longer lists it and many other instances; it is kept until {until}, or until two more \
         reads confirm the loss",
        hold.source
    );

    Retention { text, since: time_text(hold.since), until }
}

fn port(port: &NamedPort) -> ExplainedPort {
    ExplainedPort { name: port.name.to_string(), port: port.number }
}

pub fn check(row: &Row<Check>) -> ExplainedCheck {
    let role = CheckRole::of(row);

    ExplainedCheck {
        id: row.id.to_string(),
        of_node: row.instance.is_empty(),
        role: if role == CheckRole::Health { String::new() } else { role.name().to_owned() },
        status: row.status.to_string(),
        output: shortened(&row.output, MAX_OUTPUT),
        since: row.modified.0,
        owner: row.owner.to_string(),
    }
}

/// The verdict that follows from an instance's own causes.
pub fn verdict(
    input: &ReadInput,
    protocol: ProtocolName,
    offer: &Offer<'_>,
    causes: &Causes,
) -> Verdict {
    Verdict {
        protocol,
        served: causes.is_empty(),
        causes: causes.first.iter().map(|one| cause(input, offer, one)).collect(),
        more_causes: causes.count - causes.first.len(),
    }
}

/// The verdict on an instance that is withheld for a reason that does not depend on the instance.
pub fn withheld(protocol: ProtocolName, cause: api::Cause) -> Verdict {
    Verdict { protocol, served: false, causes: vec![cause], more_causes: 0 }
}

fn cause(input: &ReadInput, offer: &Offer<'_>, cause: &Cause) -> api::Cause {
    // The reason for maintenance mode is in the notes.
    let said = cause
        .check()
        .and_then(|check| [&check.output, &check.notes].into_iter().find(|text| !text.is_empty()));
    let remedy = cause.remedy();

    api::Cause {
        requests: Vec::from_iter(request(input, &remedy, offer.instance)),
        output: said.map(|said| shortened(said, MAX_OUTPUT)),
        ..api::Cause::plain(cause.name(), cause.to_string(), remedy::text(&remedy))
    }
}

pub fn gone(input: &ReadInput, gone: Gone) -> api::Gone {
    api::Gone {
        id: gone.row.id.to_string(),
        node: gone.row.node.to_string(),
        owner: gone.row.owner.to_string(),
        removed: authors::trace_of_entry(input, gone.index, &gone.entry),
    }
}
