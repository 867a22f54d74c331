//! Serves one request: decodes its body, evaluates its operation on a view of the catalog, and proposes the resulting
//! change, if any, to the log.

use super::error::{Code, Error};
use super::input::Input;
use super::scope::{Evaluate, Response, Scope, Step, Write};
use super::{Api, CloudMap, shapes};
use crate::Settings;
use crate::authentication::authenticate;
use catalog::View;
use catalog::acl::{Access, Resource};
use catalog::cloud_map::{Change, CloudMapError, Request};
use http::StatusCode;
use http::header::{AGE, HeaderValue};
use model::{Owner, Text};
use rutter_core::{CatalogReader, Consistency, ReadError};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// Which view an operation needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// A view with all acknowledged writes.
    Current,
    /// A current view while there is a leader. Otherwise the last known view, whose age the response states.
    LastKnown,
}

/// Why a request fails.
enum RequestError {
    /// A cause that all APIs share. It is passed up, so that the HTTP layer counts it.
    Common(Problem),
    /// An error of Cloud Map's own, which is encoded here.
    Own(Error),
}

impl From<Problem> for RequestError {
    fn from(problem: Problem) -> RequestError {
        RequestError::Common(problem)
    }
}

impl From<Error> for RequestError {
    fn from(error: Error) -> RequestError {
        RequestError::Own(error)
    }
}

/// The handler of all operations.
pub async fn serve(
    mut call: Call,
    freshness: Freshness,
    evaluate: Evaluate,
) -> Result<Answer, Problem> {
    let body = call.request.body(crate::BODY_MAX).await?;
    let api = call.dialect_as::<CloudMap>().api.clone().expect("a disabled API routes nothing");

    match respond(&mut call, &api, &body, freshness, evaluate).await {
        Ok(answer) => Ok(answer),
        Err(RequestError::Own(error)) => Ok(call.dialect_as::<CloudMap>().error(&error)),
        Err(RequestError::Common(problem)) => Err(problem),
    }
}

/// Authenticates and validates a request, evaluates its operation, and proposes the change if there is one.
async fn respond(
    call: &mut Call,
    api: &Api,
    body: &[u8],
    freshness: Freshness,
    evaluate: Evaluate,
) -> Result<Answer, RequestError> {
    let protocol = call.dialect_as::<CloudMap>().protocol;
    let settings = api.settings.load_full();

    let refused = |error| RequestError::Own(Error::from(error));
    let region = authenticate(call, &settings, "servicediscovery", body, refused).await?;
    let call = &*call;
    let region = region.as_deref();

    let authorizer = call.authorizer();
    // A token that may read nothing is rejected early. The permissions for single services are checked later.
    let may_read_any = authorizer.is_confined()
        || authorizer.allows_any(Resource::Service, Access::Read)
        || authorizer.operator_read();
    Problem::unless(may_read_any, "service:read", "")?;

    let input = protocol.decode(body)?;
    shapes::validate(call.endpoint.pattern, &input)?;
    let input = Input(&input);

    let _naming = match call.endpoint.pattern {
        "CreateService" => Some(api.naming.lock().await),
        _ => None,
    };

    let (view, age) = view(&*call.here().reader, freshness).await.map_err(Problem::from)?;
    let now = call.here().reader.now().max(view.time());
    let tenant = authorizer.tenant();
    let directory = view.cloud_map(tenant).map_err(Problem::from)?;
    let settings = &*settings;
    let scope = Scope {
        api,
        settings,
        view: &view,
        directory,
        permissions: &authorizer,
        tenant,
        region,
        now,
        protocol,
        input,
    };

    let body = match evaluate(&scope)? {
        Step::Respond(value) => protocol.encode(value),
        Step::Encoded(body) => body,
        Step::Write(write) => protocol.encode(propose(call, settings, input, *write).await?),
    };

    let answer = protocol.answer(StatusCode::OK, body);
    Ok(match age {
        Some(age) => answer.with(AGE, HeaderValue::from(age.as_secs())),
        None => answer,
    })
}

/// A view, with its age if no leader has confirmed it.
async fn view(
    reader: &dyn CatalogReader,
    freshness: Freshness,
) -> Result<(Arc<View>, Option<Duration>), ReadError> {
    // While the leader's lease is valid, its view is known to be current without asking other servers.
    if let Some(view) = reader.leased() {
        return Ok((view, None));
    }

    let may_be_old = freshness == Freshness::LastKnown && reader.is_complete();
    let has_leader = || reader.contact().has_leader;
    // Do not wait for an election if the last known view will do.
    if !may_be_old || has_leader() {
        match reader.current(Consistency::Default).await {
            Ok(view) => return Ok((view, None)),
            Err(ReadError::NoLeader) if may_be_old => {}
            Err(error) => return Err(error),
        }
    }

    let view = reader.view();
    let age = reader.contact().age;
    Ok((view, Some(age)))
}

/// Proposes a change, and returns the body of the response.
async fn propose(
    call: &Call,
    settings: &Settings,
    input: Input<'_>,
    write: Write,
) -> Result<serde_json::Value, RequestError> {
    let Write { change, namespace, resource, delay_ms, response } = write;
    // This is the client's idempotency token. The digest tells a repeated request from another with the same token.
    let token = input.token();
    let quotas = settings.quotas;
    let digest = if token.is_empty() { 0 } else { input.digest(call.endpoint.pattern) };

    // Some clients use one token for all their services. `CreateService` is then retried with a token for that service.
    let retry = match &change {
        Change::CreateService(service) => {
            Some((super::services::own_token(&token, &service.name), change.clone()))
        }
        _ => None,
    };

    let owner = Owner::cloud_map(&namespace.name);
    let authorizer = call.authorizer();
    let submit = |change, token| {
        let command = Request { change, token, digest, delay_ms, quotas }.into();
        call.propose_as(owner.clone(), call.here(), &authorizer, vec![command])
    };

    let mut result = crate::id_of(submit(change, token).await?)?;
    let needs_retry = |own: &Text| match &result {
        Err(CloudMapError::TokenUsedForService(_)) => true,
        // The client repeats a request that has already succeeded with the service's own token.
        Err(CloudMapError::ServiceExists(_, token)) => token == own,
        _ => false,
    };
    if let Some((token, change)) = retry
        && needs_retry(&token)
    {
        result = crate::id_of(submit(change, token).await?)?;
    }

    let id = result.map_err(|rejection| {
        Error::of(&rejection, &resource, |id| settings.service_arn(&namespace, id))
    })?;
    Ok(match response {
        Response::Empty => json!({}),
        Response::Operation => json!({ "OperationId": id }),
        Response::Service => {
            let view = call.here().reader.view();
            let directory = view.cloud_map(authorizer.tenant()).map_err(Problem::from)?;
            let service = directory.service(&id).ok_or_else(|| {
                let text = format!(
                    "Service {id} was created, but this server does not have it; retry the request"
                );
                Error::new(Code::ServiceUnavailable, text)
            })?;
            let count = directory.revision(&id).instances;
            json!({ "Service": super::services::describe(settings, &namespace, service, count) })
        }
    })
}
