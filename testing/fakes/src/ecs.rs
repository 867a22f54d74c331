//! A fake Amazon ECS, with the calls of EC2, load balancers, Cloud Map, SQS and STS that a source makes beside it.
//!
//! All of them are served on one port, so `AWS_ENDPOINT_URL` is enough to use it. A test edits the documents of an
//! [`Account`]. Pages and batches have the limits of AWS, and each signature is verified, by code that is not the SDK's.

mod account;
mod calls;
mod others;
mod signature;

pub use account::{Account, REGION, arn};
pub use signature::{ACCESS_KEY_ID, SECRET_ACCESS_KEY};

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::Result;
use serde_json::{Value, json};

use crate::http::{Content, Reply, Request, Server};

/// The fake. Its port and connections are closed when it is dropped.
#[derive(Debug)]
pub struct Ecs {
    /// Its HTTP server, for faults of all calls.
    pub http: Server,
    account: Arc<Mutex<Account>>,
}

/// A fault in the responses of one operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallFault {
    /// Each call with a number that is divisible by this one is throttled.
    Throttled(usize),
    /// Only the calls with a number that is divisible by this one are not throttled.
    Starved(usize),
    /// The status is 500.
    Fails,
    /// The same, but only for the pages after the first.
    FailsLater,
    /// The body is the first half of the real one, in a complete HTTP response.
    Truncated,
    /// The body is `{}`.
    Empty,
    /// Each list in the body lacks its second half.
    Halved,
}

/// An error: its code and its message.
type Refusal = (&'static str, String);

impl Ecs {
    /// Listens on a free port of loopback. The account has one cluster, `prod`, without tasks.
    pub fn start(seed: u64) -> Result<Ecs> {
        Ecs::start_at(([127, 0, 0, 1], 0).into(), seed)
    }

    /// The same at this address.
    pub fn start_at(addr: SocketAddr, seed: u64) -> Result<Ecs> {
        let account = Arc::new(Mutex::new(Account::default()));
        let shared = Arc::clone(&account);
        let handler =
            move |request: &Request| answer(&mut shared.lock().expect("no holder panics"), request);
        let http = Server::start(addr, seed, Box::new(handler))?;
        Ok(Ecs { http, account })
    }

    /// The endpoint of all services.
    pub fn url(&self) -> String {
        format!("http://{}", self.http.addr)
    }

    /// The account. No call is served while it is held, so several edits are one change.
    pub fn account(&self) -> MutexGuard<'_, Account> {
        self.account.lock().expect("no holder panics")
    }
}

fn answer(account: &mut Account, request: &Request) -> Reply {
    let target = request.header("x-amz-target").and_then(|target| target.split_once('.'));
    let (service, operation, input) = match target {
        Some((prefix, operation)) => {
            let service = match prefix {
                "AmazonEC2ContainerServiceV20141113" => "ecs",
                "AmazonSQS" => "sqs",
                _ => "servicediscovery",
            };
            (
                service,
                operation.to_owned(),
                serde_json::from_slice(&request.body).unwrap_or_default(),
            )
        }
        None => others::read_form(&request.body),
    };
    let is_json = target.is_some();
    let number = account.count(&operation);
    let fault = account.faults.get(operation.as_str()).copied();
    let result = signature::verify(account, request, service).and_then(|()| match fault {
        Some(CallFault::Throttled(every)) if number.is_multiple_of(every) => {
            Err(("ThrottlingException", "Rate exceeded".to_owned()))
        }
        Some(CallFault::Starved(every)) if !number.is_multiple_of(every) => {
            Err(("ThrottlingException", "Rate exceeded".to_owned()))
        }
        Some(CallFault::Fails) => Err(("ServerException", "an injected fault".to_owned())),
        Some(CallFault::FailsLater) if input["nextToken"].is_string() => {
            Err(("ServerException", "an injected fault".to_owned()))
        }
        _ if service == "ecs" => {
            calls::answer(account, &operation, &input).map(|body| json_reply(body, fault))
        }
        _ if is_json => {
            others::json(account, &operation, &input).map(|body| json_reply(body, fault))
        }
        _ => others::xml(account, &operation, &input).map(|body| Reply::of(200, "text/xml", body)),
    });
    let mut reply = result.unwrap_or_else(|refusal| error(refusal, is_json));
    if let (Some(CallFault::Truncated), Content::Whole(body)) = (fault, &mut reply.content) {
        body.truncate(body.len() / 2);
    }
    reply
}

fn json_reply(mut body: Value, fault: Option<CallFault>) -> Reply {
    match fault {
        Some(CallFault::Empty) => body = json!({}),
        Some(CallFault::Halved) => {
            let members = body.as_object_mut().into_iter().flat_map(|members| members.values_mut());
            members.filter_map(Value::as_array_mut).for_each(|list| list.truncate(list.len() / 2));
        }
        _ => {}
    }
    Reply::of(200, "application/x-amz-json-1.1", body.to_string())
}

fn error((code, message): Refusal, is_json: bool) -> Reply {
    let status = if matches!(code, "ServerException" | "InternalError") { 500 } else { 400 };
    if is_json {
        let body = json!({ "__type": code, "message": message });
        return Reply::of(status, "application/x-amz-json-1.1", body.to_string());
    }
    let error = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    Reply::of(status, "text/xml", format!("<Response><Errors>{error}</Errors></Response>"))
}
