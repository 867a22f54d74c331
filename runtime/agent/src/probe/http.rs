//! HTTP checks: 2xx is passing, 429 is warning, everything else is critical.
//!
//! Every run opens a new connection, so that the check also covers accepting connections. Proxy
//! settings in the environment are ignored, because the check would then cover the proxy.
//!
//! Source: Consul, "Health check configuration", HTTP checks; redirects as Go's client follows
//! them.

mod exchange;
mod head;
mod normalized;
mod request;

use super::tail::Tail;
use super::{Limits, Observation, Probe};
use exchange::Response;
use http::StatusCode;
use http_body_util::BodyExt;
use model::{CheckDefinition, Status};
use net::redirect::MAX_REDIRECTS;
use net::secret::{Echoes, UrlText};
use reconcile::doctor::outputs::RESPONSE_PREFIX;
use request::{Request, operation, quoted_url};
use rutter_core::BoxFuture;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// The most bytes of a body that are read. The output contains the last bytes of those.
pub const MAX_BODY_READ: u64 = 1 << 20;

/// The HTTP probe.
pub const PROBE: Probe = Probe { name: "http", matches: |check| !check.http.is_empty(), run };

fn run(definition: Arc<CheckDefinition>, limits: Limits) -> BoxFuture<'static, Observation> {
    Box::pin(async move {
        let request = match Request::first(&definition, method(&definition)) {
            Ok(request) => request,
            Err(why) => return Observation::critical(why),
        };
        let echoes = Echoes::of(&request.url.clone().into(), &request.headers);

        let deadline = Instant::now() + limits.timeout;
        match timeout_at(deadline, follow(&definition, request, &limits, deadline)).await {
            Ok(Ok(response)) => observe(&definition, response, &echoes, &limits, deadline).await,
            Ok(Err(why)) => Observation::critical(why),
            Err(_) => Observation::critical(format!(
                "{} {}: context deadline exceeded (Client.Timeout exceeded while awaiting headers)",
                operation(method(&definition)),
                quoted_url(&definition.http)
            )),
        }
    })
}

fn method(definition: &CheckDefinition) -> &str {
    if definition.method.is_empty() { "GET" } else { &definition.method }
}

/// Sends the request and follows redirects. The error is the output of the check.
async fn follow(
    definition: &CheckDefinition,
    mut request: Request,
    limits: &Limits,
    deadline: Instant,
) -> Result<Response, String> {
    let operation = operation(method(definition));
    let mut requests = 0;
    loop {
        let response = exchange::send(definition, &request, limits, deadline)
            .await
            .map_err(|why| format!("{operation} {}: {why}", quoted_url(request.url.as_str())))?;
        requests += 1;
        let Some(location) = request.redirect_location(&response.head, definition) else {
            return Ok(response);
        };
        if requests >= MAX_REDIRECTS {
            let to = quoted_url(&location);
            return Err(format!("{operation} {to}: stopped after {MAX_REDIRECTS} redirects"));
        }
        request = request
            .next(response.head.status, &location)
            .map_err(|why| format!("{operation} {}: {why}", quoted_url(&location)))?;
    }
}

/// The status code determines the result. If the body is incomplete at the deadline, the output
/// contains what was received.
async fn observe(
    definition: &CheckDefinition,
    mut response: Response,
    echoes: &Echoes,
    limits: &Limits,
    deadline: Instant,
) -> Observation {
    let code = response.head.status;
    let mut body = Tail::new(limits.output);
    while body.total() < MAX_BODY_READ
        && let Ok(Some(Ok(frame))) = timeout_at(deadline, response.body.frame()).await
    {
        if let Some(data) = frame.data_ref() {
            body.push(data);
        }
    }
    let status = match code {
        code if code.is_success() => Status::Passing,
        code if limits.passes_redirects && code.is_redirection() => Status::Passing,
        StatusCode::TOO_MANY_REQUESTS if !limits.passes_redirects => Status::Warning,
        _ => Status::Critical,
    };
    let output = format!(
        "{RESPONSE_PREFIX}{} {}: {} Output: {}",
        method(definition),
        UrlText(&definition.http),
        response.status_line(),
        echoes.hide_in(body.text())
    );
    Observation { status, output }
}
