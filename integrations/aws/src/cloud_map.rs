//! The API of AWS Cloud Map (`servicediscovery`), in AWS JSON 1.1 and in Smithy RPC v2 CBOR.
//!
//! All operations take the same way: `serve` verifies the signature, decodes the body (`protocol`) and validates it by
//! the service model (`shapes`). Then a pure function of the request and one view (`scope`) returns the response, or
//! the change to propose. There is a file of these functions for each kind of resource.
//!
//! Source: AWS Cloud Map API Reference. Decision 0020.

mod attributes;
mod consul_namespace;
mod discover;
mod error;
mod input;
mod instances;
mod namespaces;
mod operations;
mod paging;
mod protocol;
mod rate;
mod scope;
mod serve;
mod services;
mod shapes;
mod tags;

use crate::SharedSettings;
use error::{Code, Error};
use http::HeaderValue;
use model::Owner;
use model::cloud_map::NamespaceKind::{Http, Private, Public};
use net::http::Request;
use protocol::Protocol;
use rutter_http::admission::Class;
use rutter_http::answer::Answer;
use rutter_http::context::Context;
use rutter_http::dialect::{Dialect, Hints, Matched, Routing};
use rutter_http::problem::Problem;
use rutter_http::routes::{Handler, Route, Routes, Verb::Post};
use serve::Freshness;
use std::sync::Arc;
use uuid::Uuid;

/// Cloud Map's API in one of its two wire protocols, JSON or CBOR.
pub struct CloudMap {
    protocol: Protocol,
    /// `None` if the API is not enabled.
    api: Option<Arc<Api>>,
}

/// What the protocols share.
struct Api {
    settings: SharedSettings,
    prepared: discover::Cache,
    discover_rate: rate::Bucket,
    revision_rate: rate::Bucket,
    /// Held while a service is created, so that two concurrent requests do not both find its name free.
    naming: tokio::sync::Mutex<()>,
}

impl CloudMap {
    /// The dialects of both protocols, JSON last. Without settings they reject all their requests, and say how to
    /// enable the API.
    pub fn dialects(settings: Option<SharedSettings>) -> Vec<Arc<dyn Dialect>> {
        let api = settings.map(|settings| {
            Arc::new(Api {
                settings,
                prepared: discover::Cache::default(),
                discover_rate: rate::Bucket::default(),
                revision_rate: rate::Bucket::default(),
                naming: tokio::sync::Mutex::default(),
            })
        });
        let dialect =
            |protocol| Arc::new(CloudMap { protocol, api: api.clone() }) as Arc<dyn Dialect>;
        vec![dialect(Protocol::Cbor), dialect(Protocol::Json)]
    }

    /// Finds the operation that a request names.
    fn find(&self, context: &Context, request: &Request) -> Result<Matched, Error> {
        if self.api.is_none() {
            let text = "Cloud Map is not enabled on this server; add the block `cloud_map {}` to its configuration";
            return Err(Error::new(Code::UnknownOperationException, text));
        }
        if context.settings.blocks(request.head.uri.path().as_bytes()) {
            return Err((&Problem::Blocked).into());
        }

        let name = self.protocol.operation(&request.head);
        let endpoint = name.and_then(|name| ROUTES.named(name));
        let matched = endpoint.and_then(|found| Matched::new(found, request.head.method.as_str()));
        let matched = matched.ok_or_else(|| {
            let text = format!(
                "{} {} is no operation of Cloud Map; this endpoint is for the AWS CLI and SDKs",
                request.head.method,
                name.unwrap_or(request.head.uri.path())
            );
            Error::new(Code::UnknownOperationException, text)
        })?;

        // Some AWS SDKs announce that they accept compression, but do not decompress the response.
        Ok(Matched { hints: Hints { uncompressed: true, ..Hints::default() }, ..matched })
    }

    /// Encodes an error. A setting selects between the status in the service model and the 400 that AWS really sends.
    fn error(&self, error: &Error) -> Answer {
        let is_modelled =
            self.api.as_ref().is_some_and(|api| api.settings.load().has_modelled_statuses);
        self.protocol.error(error, is_modelled)
    }
}

/// The route of an operation, from its kind, its name, and the function that evaluates it.
///
/// `discovery` is a read that is also answered without a leader, so that clients still find instances during an outage.
macro_rules! operation {
    (read $name:literal $evaluate:expr) => {
        operation!(Query Read Current $name $evaluate)
    };
    (discovery $name:literal $evaluate:expr) => {
        operation!(Query Read LastKnown $name $evaluate)
    };
    (write $name:literal $evaluate:expr) => {
        operation!(Act Write Current $name $evaluate)
    };
    ($handler:ident $class:ident $freshness:ident $name:literal $evaluate:expr) => {{
        const HANDLER: Handler =
            Handler::$handler(|call| Box::pin(serve::serve(call, Freshness::$freshness, $evaluate)));
        Route::new($name, Class::$class, &[(Post, HANDLER)])
    }};
}

static ROUTES: Routes = Routes::new(&[
    operation!(write "CreateHttpNamespace" |scope| namespaces::create(scope, Http)),
    operation!(write "CreatePrivateDnsNamespace" |scope| namespaces::create(scope, Private)),
    operation!(write "CreatePublicDnsNamespace" |scope| namespaces::create(scope, Public)),
    operation!(read "GetNamespace" namespaces::get),
    operation!(read "ListNamespaces" namespaces::list),
    operation!(write "UpdateHttpNamespace" |scope| namespaces::update(scope, Http)),
    operation!(write "UpdatePrivateDnsNamespace" |scope| namespaces::update(scope, Private)),
    operation!(write "UpdatePublicDnsNamespace" |scope| namespaces::update(scope, Public)),
    operation!(write "DeleteNamespace" namespaces::delete),
    operation!(write "CreateService" services::create),
    operation!(read "GetService" services::get),
    operation!(read "ListServices" services::list),
    operation!(write "UpdateService" services::update),
    operation!(write "DeleteService" services::delete),
    operation!(read "GetServiceAttributes" services::get_attributes),
    operation!(write "UpdateServiceAttributes" services::update_attributes),
    operation!(write "DeleteServiceAttributes" services::delete_attributes),
    operation!(write "RegisterInstance" instances::register),
    operation!(write "DeregisterInstance" instances::deregister),
    operation!(read "GetInstance" instances::get),
    operation!(read "ListInstances" instances::list),
    operation!(read "GetInstancesHealthStatus" instances::health),
    operation!(write "UpdateInstanceCustomHealthStatus" instances::set_health),
    operation!(discovery "DiscoverInstances" discover::instances),
    operation!(discovery "DiscoverInstancesRevision" discover::revision),
    operation!(read "GetOperation" operations::get),
    operation!(read "ListOperations" operations::list),
    operation!(read "ListTagsForResource" tags::list),
    operation!(write "TagResource" tags::tag),
    operation!(write "UntagResource" tags::untag),
]);

impl Dialect for CloudMap {
    fn claims(&self, request: &Request) -> bool {
        self.protocol.claims(&request.head)
    }

    fn routes(&self) -> &'static Routes {
        &ROUTES
    }

    fn route(&self, context: &Context, request: &Request) -> Routing {
        match self.find(context, request) {
            Ok(matched) => Routing::Endpoint(matched),
            Err(error) => {
                let id =
                    HeaderValue::from_str(&Uuid::new_v4().to_string()).expect("a UUID is ASCII");
                Routing::Refused(self.add_headers(self.error(&error), &id))
            }
        }
    }

    fn refuse(&self, problem: &Problem) -> Answer {
        self.error(&problem.into())
    }

    fn add_headers(&self, answer: Answer, id: &HeaderValue) -> Answer {
        answer.with(crate::REQUEST_ID, crate::request_id(id))
    }

    /// The router cannot check the ACL token: it belongs to the access key, whose signature `serve` verifies later.
    fn is_open(&self, _: rutter_http::routes::Endpoint) -> bool {
        true
    }

    fn owner(&self) -> Owner {
        Owner::cloud_map("")
    }
}

/// For the fuzzer: decodes a body in both protocols, and validates it. The first byte selects the operation.
#[doc(hidden)]
pub fn fuzz(bytes: &[u8]) {
    let Some((number, body)) = bytes.split_first() else { return };
    let Some(route) = ROUTES.iter().nth(usize::from(*number)) else { return };

    for input in [Protocol::Json, Protocol::Cbor].into_iter().flat_map(|one| one.decode(body)) {
        drop(shapes::validate(route.pattern, &input));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operation_of_the_model_is_served() {
        let mut served: Vec<&str> = ROUTES.iter().map(|route| route.pattern).collect();
        let mut modelled: Vec<&str> = shapes::operations().collect();
        served.sort_unstable();
        modelled.sort_unstable();
        assert_eq!(served, modelled);
    }
}
