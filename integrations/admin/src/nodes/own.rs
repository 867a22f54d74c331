//! What a machine asks about itself, and how it gives its access up. A machine proves who it is with one of its tokens.

use super::amend;
use super::removal::is_last_voter;
use api::AdmissionRequest;
use catalog::View;
use catalog::acl::machines::Machine;
use consul_api::{majority, members, operations, permissions};
use model::acl::{Contact, EndCause, TokenPurpose};
use model::{Nanos, Tenant, Timestamp};
use rutter_core::{ApiRequest, Consistency, MemberStatus, TokenUse};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::net::SocketAddr;
use tracing::{debug, info};
use uuid::Uuid;

const PATH: &str = "/v1/rutter/admission";

/// The shortest time between two recorded contacts of a laptop. Each is a write.
const CONTACT_INTERVAL: Nanos = Nanos::seconds(3600);

/// The shortest time after which another version is recorded. A laptop may use two programs in turn.
const VERSION_INTERVAL: Nanos = Nanos::seconds(60);

/// The most characters of a recorded version.
const MAX_VERSION_CHARS: usize = 64;

/// `PUT admission`: the servers' addresses, and for an agent the token of its services. Records the contact of a laptop.
pub async fn refresh(mut call: Call) -> Result<Answer, Problem> {
    let Caller { accessor, request } = Caller::read(&mut call).await?;

    // A laptop needs the addresses most when there is no leader, and an agent must not get outdated tokens.
    let reader = &call.here().reader;
    let view = if request.node.is_empty() {
        reader.view()
    } else {
        reader.current(Consistency::Default).await?
    };

    let mut response = api::Admission {
        datacenter: call.context.datacenters.own().to_owned(),
        https_addresses: https_addresses(&call),
        ..api::Admission::default()
    };
    let Some(machine) = holder(&view, &request.node, accessor) else {
        return Ok(Answer::json(&response));
    };
    response.name = machine.record.name.to_string();

    if machine.token(TokenPurpose::Agent).is_some_and(|held| held.token.accessor == accessor) {
        response.services_token = machine.secret(TokenPurpose::Services).map(|it| it.0.to_string());
        response.grantees = machine.grantees().map(|id| id.to_string()).collect();
    }

    if machine.record.grant.role.is_remote() && reader.contact().has_leader {
        record_contact(&call, machine, &request.version).await;
    }
    Ok(Answer::json(&response))
}

/// `DELETE admission`: deletes the tokens of the machine that holds the request's token.
pub async fn give_up(mut call: Call) -> Result<Answer, Problem> {
    let Caller { accessor, request } = Caller::read(&mut call).await?;

    let amended = amend(&call, |view, now| {
        // The tokens of programs and of DNS are in more hands, and must not end the machine.
        let is_own = |machine: &Machine<'_>| {
            let mut tokens = machine.tokens().filter(|held| held.token.accessor == accessor);
            tokens.any(|held| matches!(held.purpose, TokenPurpose::User | TokenPurpose::Agent))
        };

        match holder(view, &request.node, accessor).filter(is_own) {
            Some(machine) => Ok(Some(machine.end(EndCause::Retired, now))),
            None => Err(Problem::Absent(
                "this token belongs to no such machine; nothing changed".to_owned(),
            )),
        }
    });
    amended.await?;

    Ok(Answer::json(&true))
}

/// `POST retire`: this node gives its access up, leaves the cluster, and stops after the response.
pub async fn retire(call: Call) -> Result<Answer, Problem> {
    permissions::must_write_agent(&call)?;
    majority::may_leave(&call).await?;

    if call.context.identity.server {
        end_own_record(&call).await?;
    } else {
        ask_to_end_own_record(&call).await?;
    }
    info!("this machine has given its access up");

    operations::depart(&call).await;
    Ok(Answer::empty())
}

async fn end_own_record(call: &Call) -> Result<(), Problem> {
    let name = call.context.identity.node_name.as_str();

    let amended = amend(call, |view, now| {
        // The data of the last server is the cluster, which is of no use without its operator's token.
        let machine = Machine::node(view, name)
            .filter(|it| it.record.end.is_none() && !is_last_voter(call, it.record));
        Ok(machine.map(|machine| machine.end(EndCause::Retired, now)))
    });
    amended.await.map(drop)
}

async fn ask_to_end_own_record(call: &Call) -> Result<(), Problem> {
    let access = &call.context.settings.access;
    let server =
        access.server.as_ref().ok_or_else(|| Problem::invalid("this agent has no server"))?;

    let body = AdmissionRequest {
        node: call.context.identity.node_name.to_string(),
        ..AdmissionRequest::default()
    };
    let body = serde_json::json!(body).to_string();
    let request =
        ApiRequest::of_agent("DELETE", PATH, &access.tokens.get(TokenUse::Agent), body.into());

    let response = server.send(request).await?;
    if response.status == 200 {
        return Ok(());
    }

    let cause = String::from_utf8_lossy(&response.body);
    Err(Problem::Invalid(format!("the servers keep this machine's tokens: {}", cause.trim())))
}

/// A request of a machine about itself.
struct Caller {
    /// The accessor ID of its token.
    accessor: Uuid,
    request: AdmissionRequest,
}

impl Caller {
    async fn read(call: &mut Call) -> Result<Caller, Problem> {
        let authorizer = call.authorizer();
        let accessor = authorizer.accessor().filter(|id| *id != model::acl::ANONYMOUS);
        let Some(accessor) = accessor else {
            // An unknown token gets the usual error, and so does a request without a token.
            Problem::unless(!authorizer.is_enforced(), "acl:read", "")?;
            return Err(Problem::bad("this request needs the token of a machine"));
        };

        let body = call.body().await?;
        if body.is_empty() {
            return Ok(Caller { accessor, request: AdmissionRequest::default() });
        }

        let request =
            serde_json::from_slice(&body).map_err(|error| Problem::Decode(error.to_string()))?;
        Ok(Caller { accessor, request })
    }
}

/// The machine that holds a token: the named node, or without a name a machine without an agent.
fn holder<'v>(view: &'v View, node: &str, accessor: Uuid) -> Option<Machine<'v>> {
    let objects = view.acl(Tenant::DEFAULT);
    let holds =
        |record: &&model::acl::Admission| record.tokens.iter().any(|it| it.accessor == accessor);

    let record = if node.is_empty() {
        objects.remote_admissions().find(holds)
    } else {
        objects.admission(node).filter(holds)
    };
    Some(Machine::new(view, record?))
}

fn https_addresses(call: &Call) -> Vec<String> {
    let port = call.context.lifecycle.securing().and_then(|it| it.https_port());
    let Some(port) = port else { return Vec::new() };

    let mut servers = members::of_datacenter(&call.context);
    servers.retain(|it| it.status != MemberStatus::Left && members::is_server(it));
    servers.sort_by_key(|it| (it.status != MemberStatus::Alive, it.address));

    let mut addresses =
        Vec::from_iter(servers.iter().map(|it| SocketAddr::new(it.address, port).to_string()));
    addresses.dedup();
    addresses
}

/// A failure does not concern the laptop.
async fn record_contact(call: &Call, laptop: Machine<'_>, version: &str) {
    let version =
        String::from_iter(version.chars().filter(|it| !it.is_control()).take(MAX_VERSION_CHARS));
    if !is_due(laptop.record.contact.as_ref(), &version, call.here().reader.now()) {
        return;
    }

    let written = amend(call, |view, time| {
        let record =
            view.acl(Tenant::DEFAULT).get(laptop.record.key()).and_then(|row| row.admission());
        let record = record.filter(|it| is_due(it.contact.as_ref(), &version, time));

        Ok(record.map(|it| {
            Machine::new(view, it).note_contact(Contact { time, version: version.as_str().into() })
        }))
    });
    if let Err(error) = written.await {
        debug!(?error, "the contact of a laptop is not recorded");
    }
}

fn is_due(last: Option<&Contact>, version: &str, now: Timestamp) -> bool {
    let Some(last) = last else { return true };
    let interval = if last.version == *version { CONTACT_INTERVAL } else { VERSION_INTERVAL };

    last.time.after(interval) <= now
}
