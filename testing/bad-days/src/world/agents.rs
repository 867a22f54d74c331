//! Two ways in through a client agent: definition files, and its API.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::fleet::{HEALTH_PATH, Member, Publish, Publisher, Role};
use super::labels;
use super::wrappers::Wrappers;
use crate::cast::{Node, Service};
use crate::chronicle::Trouble;
use crate::site::{Site, Token};

/// Keeps a file in the configuration of each worker equal to the instances that run there, as Puppet would.
pub(super) fn definitions(site: &'static Site, service: Service) -> Publisher {
    let on_worker = |worker: Node| -> Publish {
        let mut written = String::new();

        Box::new(move |members| {
            let with_token = |member: &Member| {
                let mut definition = definition(service, member);
                definition["token"] = site.secret(Token::Service(service)).into();
                if member.role == Role::RarelyChecked && !has_lost_its_data(site, worker) {
                    definition["check"]["interval"] = "10m".into();
                }
                definition
            };
            let definitions = Vec::from_iter(running_on(worker, members).map(with_token));
            let text = json!({ "services": definitions }).to_string();

            if text != written {
                site.machine(worker).configure("services.json", &text)?;
                site.machine(worker).reload();
                written = text;
            }
            Ok(())
        })
    };

    Publisher { service, steps: Node::WORKERS.map(on_worker).into() }
}

/// To such an agent every check is new, and the first run of a new check waits for a random part of its interval.
fn has_lost_its_data(site: &Site, worker: Node) -> bool {
    site.diary.chronicle().troubles.iter().any(|entry| entry.trouble == Trouble::Wiped(worker))
}

/// Registers and deregisters instances at the agent of their machine, as Registrator would. Half of them do that
/// themselves, under `rutter run`.
pub(super) fn registrations(site: &'static Site, service: Service) -> Publisher {
    let on_worker = |worker: Node| -> Publish {
        let mut wrappers = Wrappers::new(site, service, worker);

        Box::new(move |members| {
            wrappers.follow(members)?;

            // The agent may be down, or refuse the request. The next round tries again.
            let _ = reconcile(site, service, worker, members, &wrappers);
            Ok(())
        })
    };

    Publisher { service, steps: Node::WORKERS.map(on_worker).into() }
}

fn reconcile(
    site: &Site,
    service: Service,
    worker: Node,
    members: &[Member],
    wrappers: &Wrappers,
) -> Result<()> {
    let token = site.secret(Token::Service(service));
    let call =
        |method, path: &str, body: &Value| site.machine(worker).call(method, path, &token, body);

    let listed = call("GET", "/v1/agent/services", &Value::Null)?;
    record_announced_ends(site, service, worker);

    let listed = listed.as_object().context("the agent's services are no object")?;
    let own = listed.iter().filter(|(_, instance)| instance["Service"] == service.name());
    let mut surplus: BTreeSet<&String> =
        own.map(|(id, _)| id).filter(|id| !wrappers.is_running(id)).collect();

    // One request that is refused must not hold back the others.
    let mut outcome = Ok(Value::Null);

    for member in running_on(worker, members) {
        if !surplus.remove(&id(service, member)) && !wrappers.wraps(member) {
            outcome = call("PUT", "/v1/agent/service/register", &definition(service, member))
                .and(outcome);
        }
    }
    for id in surplus {
        outcome =
            call("PUT", &format!("/v1/agent/service/deregister/{id}"), &Value::Null).and(outcome);
    }

    outcome.map(drop)
}

/// Records that the agent of a worker can now be told of the instances that have ended there.
fn record_announced_ends(site: &Site, service: Service, worker: Node) {
    let now = site.diary.now();

    for instance in &mut site.diary.chronicle().instances {
        if instance.service == service && instance.host == Some(worker) && instance.ended.is_some()
        {
            instance.end_announced.get_or_insert(now);
        }
    }
}

fn running_on(worker: Node, members: &[Member]) -> impl Iterator<Item = &Member> {
    members.iter().filter(move |member| member.host == Some(worker))
}

pub(super) fn id(service: Service, member: &Member) -> String {
    format!("{service}-{}", member.number)
}

fn definition(service: Service, member: &Member) -> Value {
    let url = format!("http://{}{HEALTH_PATH}", member.endpoint);

    json!({
        "id": id(service, member),
        "name": service.name(),
        "port": member.endpoint.port(),
        "meta": labels(service),
        "check": { "http": url, "interval": "1s", "timeout": "5s" },
    })
}
