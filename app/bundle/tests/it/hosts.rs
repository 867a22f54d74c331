//! A small HTTP API for hosts and their addresses, which shows everything that a dialect needs.
//!
//! | request | response |
//! |---|---|
//! | `GET /v1/config` | the API's version, at a path that Consul has too |
//! | `GET /v1/hosts/NAME` | the address of a node |
//! | `PUT /v1/hosts/NAME` | registers a node; the body is its address |
//! | `POST /` with `X-Hosts-Target: Count` | the number of nodes |

use catalog::{Command, NodeKey, Watch};
use http::{HeaderName, HeaderValue, StatusCode};
use model::{Node, NodeName, Owner};
use net::http::{BodyError, Request};
use rutter_core::WriteError;
use rutter_http::dialect::*;
use serde_json::json;

pub struct Hosts;

static ROUTES: Routes = Routes::new(&[
    Route::new("/v1/config", Class::Read, &[(Verb::Get, Handler::Act(|_| Box::pin(config())))]),
    Route::new(
        "/v1/hosts/",
        Class::Read,
        &[
            (Verb::Get, Handler::Read(Read::new(&Hosts, host))),
            (Verb::Put, Handler::Act(|call| Box::pin(put(call)))),
        ],
    ),
    Route::new("Count", Class::Bulk, &[(Verb::Post, Handler::Query(|call| Box::pin(count(call))))]),
]);

const TARGET: &str = "x-hosts-target";

impl Dialect for Hosts {
    fn claims(&self, request: &Request) -> bool {
        request.head.headers.contains_key(TARGET)
    }

    fn routes(&self) -> &'static Routes {
        &ROUTES
    }

    fn route(&self, context: &Context, request: &Request) -> Routing {
        let Some(target) = request.head.headers.get(TARGET) else {
            return by_path(self, context, request)
                .map_or_else(Routing::Refused, Routing::Endpoint);
        };
        let endpoint = ROUTES.named(target.to_str().unwrap_or_default());
        let matched = endpoint.and_then(|at| Matched::new(at, request.head.method.as_str()));
        let unknown = || Problem::Own {
            status: StatusCode::BAD_REQUEST,
            code: "UnknownTarget",
            text: "no such target".to_owned(),
        };
        matched.map_or_else(|| Routing::Refused(self.refuse(&unknown())), Routing::Endpoint)
    }

    fn refuse(&self, problem: &Problem) -> Answer {
        let (status, code) = match problem {
            Problem::Own { status, code, .. } => (*status, *code),
            Problem::Absent(_) | Problem::NoEndpoint(_) => (StatusCode::NOT_FOUND, "NotFound"),
            Problem::WrongMethod(_) => (StatusCode::METHOD_NOT_ALLOWED, "WrongMethod"),
            Problem::Restricted => (StatusCode::FORBIDDEN, "ReadOnly"),
            Problem::Body(BodyError::TooLarge(_)) => (StatusCode::BAD_REQUEST, "TooLong"),
            Problem::Body(BodyError::Busy)
            | Problem::Write(WriteError::Busy)
            | Problem::Overloaded(_) => (StatusCode::TOO_MANY_REQUESTS, "SlowDown"),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "Failed"),
        };
        Answer { status, ..Answer::json(&json!({ "error": code })) }
    }

    fn add_headers(&self, answer: Answer, id: &HeaderValue) -> Answer {
        answer.with(HeaderName::from_static("x-hosts-request"), id.clone())
    }

    fn owner(&self) -> Owner {
        Owner::new("hosts")
    }
}

impl ReadFormat for Hosts {}

async fn config() -> Result<Answer, Problem> {
    Ok(Answer::json(&json!({ "version": 1 })))
}

fn host(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let key = NodeKey::new(input.tenant(), &NodeName::new(input.call.required_name("host")?));
    let found = input.view.node(&key)?;
    let body = found.value.map_or(Body::Absent, |node| {
        Body::Json(
            json!({ "host": node.name.as_str(), "ip": node.address.as_str() }).to_string().into(),
        )
    });
    Ok(ReadOutput { body, index: found.index, watches: vec![Watch::Node(key)], filtered: false })
}

async fn put(mut call: Call) -> Result<Answer, Problem> {
    let address = call.body().await?;
    let node = Node {
        name: call.name().as_str().into(),
        address: String::from_utf8_lossy(&address).into_owned().into(),
        ..Node::default()
    };
    let catalog = call.here();
    let permissions = call.authorizer();
    Problem::unless(permissions.node_write(node.name.as_str()), "node:write", node.name.as_str())?;
    call.write(catalog, &permissions, vec![Command::PutNode(node)], "").await?;
    Ok(Answer { status: StatusCode::CREATED, ..Answer::json(&json!({})) })
}

async fn count(call: Call) -> Result<Answer, Problem> {
    let view = call.here().reader.view();
    let nodes = view.nodes(call.authorizer().tenant()).map_or(0, |nodes| nodes.value.len());
    Ok(Answer::json(&json!({ "nodes": nodes })))
}
