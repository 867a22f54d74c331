//! The API of Amazon Route 53, for the hosted zones and health checks that Cloud Map owns.
//!
//! Nothing is stored for it but the VPCs and tags of a zone: zones, record sets and health checks are derived from
//! Cloud Map's resources in one view. As on AWS, records can be changed only through Cloud Map.
//!
//! | module | contains |
//! |---|---|
//! | `paths` | the table of operations |
//! | `zones`, `records`, `authority`, `health`, `tags` | the reads |
//! | `changes` | GetChange, changes of VPCs, and the refusal of all other changes |
//! | `test_answer` | TestDNSAnswer, which the DNS server answers |
//! | `input`, `names`, `xml`, `error` | what these share |
//!
//! Source: Amazon Route 53 API Reference, version 2013-04-01.

mod authority;
mod changes;
mod error;
mod health;
mod input;
mod names;
mod paths;
mod records;
mod tags;
mod test_answer;
mod xml;
mod zones;

use crate::SharedSettings;
use crate::authentication::authenticate;
use catalog::acl::{Access, Resource};
use gocompat::xml::Element;
use http::{HeaderValue, StatusCode};
use input::Input;
use jiff::Timestamp;
use model::Owner;
use net::http::Request;
use rutter_core::Consistency;
use rutter_http::answer::{Answer, Content};
use rutter_http::call::Call;
use rutter_http::context::Context;
use rutter_http::dialect::{Dialect, Hints, Matched, Routing};
use rutter_http::problem::Problem;
use rutter_http::routes::{HandlerFuture, Routes};
use rutter_http::target::{Query, decode};
use std::future::{Ready, ready};
use xml::Document;

/// The API.
pub struct Route53 {
    /// `None` if it is not enabled.
    settings: Option<SharedSettings>,
}

/// The result of an operation: an XML document.
type Output = Result<Vec<u8>, Problem>;

impl Route53 {
    /// The API. Without settings it rejects all its requests, and says how to enable it.
    pub fn new(settings: Option<SharedSettings>) -> Route53 {
        Route53 { settings }
    }

    fn settings(&self) -> Result<&SharedSettings, Problem> {
        self.settings.as_ref().ok_or_else(|| {
            error::unsupported(
                "Route 53 is not enabled on this server; add the block `cloud_map {}` to its configuration",
            )
        })
    }

    fn find(&self, context: &Context, request: &Request) -> Result<Matched, Problem> {
        self.settings()?;
        let method = request.head.method.as_str();
        let uri = &request.head.uri;
        let malformed = || error::invalid("The URL has a malformed escape");
        let path = decode(uri.path(), false).ok_or_else(malformed)?;
        if context.settings.blocks(&path) {
            return Err(Problem::Blocked);
        }
        let (endpoint, parameters) = paths::find(method, &String::from_utf8_lossy(&path))?;
        let query = Query::parse(uri.query().unwrap_or_default()).ok_or_else(malformed)?;
        let matched = Matched::new(endpoint, method).expect("it was found by this method");
        // The SDKs of AWS do not all decompress what they accept.
        let hints = Hints { uncompressed: true, ..Hints::default() };
        Ok(Matched { rest: parameters.into_bytes(), query, hints, ..matched })
    }
}

impl Dialect for Route53 {
    fn claims(&self, request: &Request) -> bool {
        request.head.uri.path().starts_with(paths::BASE)
    }

    fn routes(&self) -> &'static Routes {
        &paths::ROUTES
    }

    fn route(&self, context: &Context, request: &Request) -> Routing {
        let refused = |problem| Routing::Refused(self.refuse(&problem));
        self.find(context, request).map_or_else(refused, Routing::Endpoint)
    }

    fn refuse(&self, problem: &Problem) -> Answer {
        error::answer(problem)
    }

    /// An error has its id already, because its body must have the same.
    fn add_headers(&self, answer: Answer, id: &HeaderValue) -> Answer {
        match answer.headers.iter().any(|(name, _)| *name == crate::REQUEST_ID) {
            true => answer,
            false => answer.with(crate::REQUEST_ID, crate::request_id(id)),
        }
    }

    /// The token is that of the key, which is known when the signature has been verified.
    fn is_open(&self, _: rutter_http::routes::Endpoint) -> bool {
        true
    }

    fn owner(&self) -> Owner {
        Owner::cloud_map("")
    }
}

/// Verifies the signature of a request, and runs its operation on a view that has all acknowledged changes.
fn with_input<F>(
    mut call: Call,
    operation: impl FnOnce(Input) -> F + Send + 'static,
) -> HandlerFuture
where
    F: Future<Output = Output> + Send,
{
    Box::pin(async move {
        let settings = call.dialect_as::<Route53>().settings()?.load_full();
        let body = call.request.body(crate::BODY_MAX).await?;
        authenticate(&mut call, &settings, "route53", &body, error::unsigned).await?;

        let view = call.here().reader.current(Consistency::Default).await?;
        let auth = view.authorizer(&call.token);
        let may_read_any = auth.is_confined() || auth.allows_any(Resource::Service, Access::Read);
        Problem::unless(may_read_any, "service:read", "")?;

        let document = operation(Input { call, settings, body, view, auth }).await?;
        Ok(xml_answer(StatusCode::OK, document))
    })
}

/// An operation that waits for nothing.
fn read(operation: fn(&Input) -> Output) -> impl FnOnce(Input) -> Ready<Output> {
    move |input| ready(operation(&input))
}

fn xml_answer(status: StatusCode, document: Vec<u8>) -> Answer {
    Answer::new(status, Content::Typed("text/xml", document.into()))
}

/// Milliseconds since 1970 in ISO 8601.
fn timestamp(milliseconds: i64) -> String {
    format!("{:.3}", Timestamp::from_millisecond(milliseconds).unwrap_or_default())
}

/// Parses bytes as a body, a name and a path, for the fuzzer.
///
/// # Panics
/// If what was parsed is written and then parsed differently.
pub fn parse_all(bytes: &[u8]) {
    fn write(out: &mut Document, element: &Element) {
        match element.children.is_empty() {
            true => out.text("Item", &element.text),
            false => out.list("List", &element.children, write),
        }
    }
    fn texts(element: &Element) -> Vec<&str> {
        let own = element.children.is_empty().then_some(element.text.as_str());
        own.into_iter().chain(element.children.iter().flat_map(texts)).collect()
    }
    if let Some(root) = xml::parse(bytes).ok().filter(|root| !root.children.is_empty()) {
        let written =
            Document::write("Root", |out| root.children.iter().for_each(|it| write(out, it)));
        let again = xml::parse(&written).expect("a written document is well-formed");
        assert_eq!(texts(&again), texts(&root));
    }
    let text = String::from_utf8_lossy(bytes);
    if let Ok(name) = names::parse(&text) {
        assert_eq!(names::parse(&names::printed(&name)), Ok(name));
    }
    for method in ["GET", "POST", "DELETE"] {
        drop(paths::find(method, &format!("{}{text}", paths::BASE)));
    }
}
