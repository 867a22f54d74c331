//! Serves one request: from its body to a view, to the function of its operation, and perhaps to the log.

use super::error::{Code, Error};
use super::input::Input;
use super::scope::{Evaluate, Response, Scope, Step, Write};
use super::{Api, CloudMap, shapes};
use crate::Settings;
use catalog::View;
use catalog::acl::{Access, Resource};
use catalog::cloud_map::{Change, CloudMapError, Request};
use http::StatusCode;
use http::header::{AGE, HeaderValue};
use jiff::Timestamp;
use model::{Owner, Text};
use rutter_core::{Consistency, ReadError, Reader};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// Which view an operation needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// One with all acknowledged writes.
    Current,
    /// The same while there is a leader, and otherwise the last one, whose age the response states.
    LastKnown,
}

/// Why a request fails: for a reason that any API has, which is counted, or for one of Cloud Map's.
enum Failure {
    Common(Problem),
    Own(Error),
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Failure {
        Failure::Common(problem)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Own(error)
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
        Err(Failure::Own(error)) => Ok(call.dialect_as::<CloudMap>().error(&error)),
        Err(Failure::Common(problem)) => Err(problem),
    }
}

async fn respond(
    call: &mut Call,
    api: &Api,
    body: &[u8],
    freshness: Freshness,
    evaluate: Evaluate,
) -> Result<Answer, Failure> {
    let protocol = call.dialect_as::<CloudMap>().protocol;
    let settings = api.settings.load_full();
    let now = Timestamp::now();
    let region = crate::verify(&settings, "servicediscovery", &call.request.head, body, now);
    let region = region.map_err(Error::from)?.map(Text::new);
    call.act_as(crate::token_of(&settings, &call.request.head)).await?;
    let call = &*call;
    let region = region.as_deref();
    let authorizer = call.authorizer();
    let has_any =
        authorizer.allows_any(Resource::Service, Access::Read) || authorizer.operator_read();
    Problem::unless(has_any, "service:read", "")?;
    let input = protocol.decode(body)?;
    shapes::validate(call.endpoint.pattern, &input)?;
    let input = Input(&input);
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
        rights: &authorizer,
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
    reader: &dyn Reader,
    freshness: Freshness,
) -> Result<(Arc<View>, Option<Duration>), ReadError> {
    if let Some(view) = reader.leased() {
        return Ok((view, None));
    }
    let may_be_old = freshness == Freshness::LastKnown && reader.is_complete();
    let current = match may_be_old && !reader.contact().0 {
        true => Err(ReadError::NoLeader),
        false => reader.current(Consistency::Default).await,
    };
    match current {
        Err(ReadError::NoLeader) if may_be_old => Ok((reader.view(), Some(reader.contact().1))),
        current => Ok((current?, None)),
    }
}

/// Proposes a change, and returns the body of the response.
async fn propose(
    call: &Call,
    settings: &Settings,
    input: Input<'_>,
    write: Write,
) -> Result<serde_json::Value, Failure> {
    let Write { change, namespace, resource, delay_ms, response } = write;
    let token = input.token();
    let quotas = settings.quotas;
    let digest = if token.is_empty() { 0 } else { input.digest(call.endpoint.pattern) };
    let own_token = match &change {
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
    let is_needed = |own: &Text| match &result {
        Err(CloudMapError::TokenUsedForService(_)) => true,
        Err(CloudMapError::ServiceExists(_, token)) => token == own,
        _ => false,
    };
    if let Some((token, change)) = own_token.filter(|(own, _)| is_needed(own)) {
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
                    "Service {id} was created, but this server does not have it; repeat the request"
                );
                Error::new(Code::ServiceUnavailable, text)
            })?;
            let count = directory.revision(&id).instances;
            json!({ "Service": super::services::describe(settings, &namespace, service, count) })
        }
    })
}
