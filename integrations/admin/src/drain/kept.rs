//! Begins, lists and ends the drains that outlive their instances. This runs on servers.

use super::subject::{Tagged, subject, with_writable_subject};
use super::{reason, state, write_for_subject};
use crate::weights::writable_service;
use api::{Drain, DrainRule, DrainedInstance};
use catalog::drain::kept::{self, InstanceDrain, KeptDrain, TagDrain};
use catalog::drain::{self, Ids, Scope, Selection};
use catalog::steering::{MAX_DRAINS, MAX_SERVICES};
use catalog::{Authorizer, Command, View};
use consul_api::params;
use model::{Folded, ServiceName, Tenant};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::time_text;
use std::collections::{BTreeMap, BTreeSet};

/// How often the end of a drain is written. A program that restarts at that moment inherits the drain once more.
const END_ATTEMPTS: usize = 3;

/// Makes the drains of the request's instances last.
pub(super) async fn keep(call: &Call, scope: Scope) -> Result<(), Problem> {
    let written = write_for_subject(call, |view, row| {
        // The check may belong to another row of the same task.
        let own = view.draining(Tenant::DEFAULT, row).filter(|check| check.instance == row.id);
        let Some(check) = own else { return Vec::new() };

        let selection = if Named::of(call).is_service(&row.service) {
            Selection::of_service(view, row, scope)
        } else {
            Selection::of_instance(view, row)
        };
        kept::keep(view, row, check, selection)
    });

    written.await
}

/// `PUT drain-tag`: drains the instances that have a tag now or get it later.
pub async fn begin_tag(call: Call) -> Result<Answer, Problem> {
    writable_service(&call)?;
    let Tagged { service, selection } = Tagged::of(&call)?;
    let view = match with_writable_subject(&call).await {
        Err(Problem::Absent(cause)) => {
            return Err(Problem::Absent(format!(
                "{cause}; with -force, the tag is drained in advance"
            )));
        }
        result => result?,
    };
    if subject(&call, &view)?.len() >= MAX_DRAINS {
        return Err(Problem::Bad(format!(
            "a drain must select fewer than {MAX_DRAINS} instances; nothing changed"
        )));
    }

    // The selection comes first, so that it covers an instance that registers during this request.
    let began = call.here().reader.now();
    let of_tag = TagDrain {
        service,
        tag: selection.tag.clone(),
        node: selection.node.clone(),
        reason: reason(&call).into(),
        since: began,
    };
    let commands = vec![kept::keep_tag(&view, of_tag)];
    if !call.write(call.here(), &call.authorizer(), commands, "").await? {
        return Err(Problem::Bad(format!(
            "only {MAX_SERVICES} services can have drains, weights or ports; nothing changed"
        )));
    }

    write_for_subject(&call, |view, row| {
        let check = drain::check(row, reason(&call), began);
        let mut commands = kept::keep(view, row, &check, selection.clone());
        if !view.is_draining(Tenant::DEFAULT, row) {
            commands.push(Command::PutCheck(Box::new(check)));
        }
        commands
    })
    .await?;

    state(&call).await
}

/// `DELETE drain-tag`: ends the drain that was begun with the same parameters.
pub async fn end_tag(call: Call) -> Result<Answer, Problem> {
    writable_service(&call)?;
    let Tagged { service, selection } = Tagged::of(&call)?;

    let absent = match with_writable_subject(&call).await {
        Ok(_) => None,
        Err(absent @ Problem::Absent(_)) => Some(absent),
        Err(other) => return Err(other),
    };
    let was_kept = write_end(&call, |view| kept::end_tag(view, &service, &selection)).await?;

    match absent {
        None => state(&call).await,
        Some(_) if was_kept => Ok(Answer::json(&Drain::default())),
        Some(absent) => Err(absent),
    }
}

/// Ends the kept drains of a service that `NAME@NODE` means, whether their instances are registered or not.
pub(super) async fn end(call: &Call, service: &ServiceName) -> Result<(), Problem> {
    let named = Named::of(call);

    write_end(call, |view| kept::end(view, service, |drain| named.means(drain))).await.map(drop)
}

/// Returns whether there was anything to end.
async fn write_end(call: &Call, plan: impl Fn(&View) -> Vec<Command>) -> Result<bool, Problem> {
    for attempt in 0..END_ATTEMPTS {
        let commands = plan(&call.here().reader.view());
        if commands.is_empty() {
            return Ok(attempt > 0);
        }

        call.write(call.here(), &call.authorizer(), commands, "").await?;
    }

    Ok(true)
}

/// Ends the drains of instances that are not on the named node at the moment. Returns `None` if there is no such drain.
pub(super) async fn end_absent(call: &mut Call) -> Result<Option<Answer>, Problem> {
    if let Some(answer) = call.forward(false).await? {
        return Ok(Some(answer));
    }

    let named = Named::of(call);
    let all = readable(&call.here().reader.view(), &call.authorizer(), "");
    let mut drains = Vec::from_iter(all.iter().filter_map(KeptDrain::of_instance));
    drains.retain(|drain| named.means(drain));
    if drains.is_empty() {
        return Ok(None);
    }

    // No check of an absent instance passes, so a request that waits for that changes nothing yet.
    let is_draining = params::passing(&call.query)?;
    if !is_draining {
        let services: BTreeSet<_> =
            drains.iter().map(|drain| drain.check.service.clone()).collect();
        for service in services {
            end(call, &service).await?;
        }
    }

    let instances = drains.iter().map(|InstanceDrain { check, .. }| DrainedInstance {
        node: check.node.to_string(),
        id: check.instance.to_string(),
        service: check.service.to_string(),
        is_draining,
        reason: check.output.to_string(),
        is_unhealthy: false,
    });
    let drain = Drain { instances: instances.collect(), are_last: false, ..Drain::default() };
    Ok(Some(Answer::json(&drain)))
}

/// `GET drains`: the selections of a service, or without a name those of all services.
///
/// A drain that ends with its registration is listed too, as the selection of its one instance.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    let view = call.here().reader.current(Consistency::Default).await?;
    let permissions = call.authorizer();
    let service = call.name();

    let mut drains = readable(&view, &permissions, &service);
    for drain in kept::of_registrations(&view) {
        let is_selected = service.is_empty() || Folded::same(drain.service().as_str(), &service);
        if is_selected && may_read(&permissions, &drain) {
            drains.push(drain);
        }
    }

    let mut rules = BTreeMap::new();
    for drain in drains {
        for selection in &drain.selections() {
            if !selection.node.is_empty() && !permissions.node_read(selection.node.as_str()) {
                continue;
            }

            let key = (drain.service().fold(), selection.clone());
            let rule = rules.entry(key).or_insert_with(|| rule(&drain, selection));
            if drain.of_instance().is_some_and(|drain| drain.is_registered(&view)) {
                rule.instances += 1;
            }
        }
    }

    Ok(Answer::json(&Vec::from_iter(rules.into_values())))
}

fn rule(drain: &KeptDrain, selection: &Selection) -> DrainRule {
    DrainRule {
        service: drain.service().fold().to_string(),
        node: selection.node.to_string(),
        address: selection.address.to_string(),
        id: match &selection.ids {
            Ids::Any => String::new(),
            Ids::Exactly(id) => id.to_string(),
            Ids::Generated(stem) => format!("{stem}*"),
        },
        tag: selection.tag.to_string(),
        reason: drain.reason().to_string(),
        since: drain.since().map(time_text).unwrap_or_default(),
        instances: 0,
    }
}

/// The kept drains that the token may read: of one service, or of all if its name is empty.
fn readable(view: &View, permissions: &Authorizer, service: &str) -> Vec<KeptDrain> {
    let mut drains = if service.is_empty() {
        let rows = view.all_steering(Tenant::DEFAULT).into_iter().flatten();
        rows.flat_map(|(name, _)| kept::of_service(view, &name.as_str().into())).collect()
    } else {
        kept::of_service(view, &service.into())
    };

    drains.retain(|drain| may_read(permissions, drain));
    drains
}

fn may_read(permissions: &Authorizer, drain: &KeptDrain) -> bool {
    permissions.service_read(drain.service().as_str())
        && drain.of_instance().is_none_or(|it| permissions.node_read(it.check.node.as_str()))
}

/// `NAME@NODE` in the path of a request.
struct Named {
    name: Folded,
    node: Folded,
    is_id: bool,
}

impl Named {
    fn of(call: &Call) -> Named {
        let path = call.name();
        let (name, node) = path.rsplit_once('@').unwrap_or_default();

        Named { name: Folded::new(name), node: Folded::new(node), is_id: call.query.has("by-id") }
    }

    fn is_service(&self, service: &ServiceName) -> bool {
        !self.is_id && service.fold() == self.name
    }

    fn means(&self, drain: &InstanceDrain) -> bool {
        drain.is_on(&self.node)
            && (self.is_service(&drain.check.service) || drain.check.instance.fold() == self.name)
    }
}
