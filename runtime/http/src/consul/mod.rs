//! Consul's HTTP API, with a file for each family of endpoints.
//!
//! Our own endpoints (`rutter`) belong to the same dialect, so they have the same errors and headers.

pub mod absent;
pub mod acl;
pub mod agent;
pub mod autopilot;
pub mod blocking;
pub mod bodies;
pub mod ca;
pub mod catalog;
mod checks;
pub mod config;
pub mod coordinate;
mod datacenter;
pub mod definitions;
pub mod error;
pub mod event;
mod filter;
pub mod hashed;
pub mod health;
pub mod host;
pub mod intentions;
mod json;
pub mod keyring;
pub mod kv;
pub mod local_health;
mod local_rows;
pub mod maintenance;
mod majority;
pub mod members;
mod mesh;
pub mod mesh_guards;
pub mod metrics;
mod monitor;
mod names;
mod near;
mod objects;
pub mod operations;
pub mod operator;
pub mod params;
mod paths;
mod proxy;
pub mod query;
pub mod register;
pub mod rights;
pub mod routes;
mod services;
pub mod session;
pub mod shapes;
mod sidecar;
mod snapshot;
pub mod status;
mod stored;
pub mod txn;
pub mod ui;

use crate::answer::Answer;
use crate::context::Context;
use crate::dialect::{Call, Dialect, Routing};
use crate::problem::Problem;
use crate::routes::Routes;
use http::{HeaderName, HeaderValue};
use model::Owner;
use net::http::Request;

/// Consul's HTTP API, with these endpoints.
pub struct Consul(pub &'static Routes);

impl Dialect for Consul {
    fn routes(&self) -> &'static Routes {
        self.0
    }

    fn route(&self, context: &Context, request: &Request) -> Routing {
        paths::route(self.0, context, request)
    }

    fn refuse(&self, problem: &Problem) -> Answer {
        error::answer(problem)
    }

    fn add_headers(&self, answer: Answer, _: &HeaderValue) -> Answer {
        paths::with_acl_policy(answer)
    }

    fn report_acls(&self, answer: &mut Answer, context: &Context) {
        paths::correct_acl_policy(answer, context);
    }

    fn report_hidden(&self, call: &Call) -> Option<Box<(HeaderName, HeaderValue)>> {
        crate::rutter::hidden::notice(call)
    }

    fn is_open(&self, endpoint: crate::routes::Endpoint) -> bool {
        matches!(
            endpoint.pattern,
            "/v1/status/leader"
                | "/v1/status/peers"
                | "/v1/catalog/datacenters"
                | "/v1/connect/ca/roots"
                | "/v1/agent/connect/ca/roots"
                | "/v1/acl/bootstrap"
                | "/v1/acl/login"
                | "/v1/acl/replication"
                | "/v1/sources/ecs/"
        )
    }

    fn takes_datacenter(&self, endpoint: crate::routes::Endpoint) -> bool {
        const OF_A_DATACENTER: [&str; 25] = [
            "acl/",
            "catalog/",
            "config",
            "connect/",
            "coordinate/",
            "event/fire/",
            "health/",
            "internal/",
            "kv/",
            "operator/",
            "query",
            "session/",
            "snapshot",
            "status/",
            "txn",
            "rutter/rows",
            "rutter/why/",
            "rutter/digest",
            "rutter/audit",
            "rutter/blame",
            "rutter/diff",
            "rutter/doctor",
            "rutter/history",
            "rutter/overview/",
            "rutter/stream/",
        ];
        const OF_ALL: [&str; 2] = ["operator/keyring", "coordinate/datacenters"];
        let path = endpoint.pattern.trim_start_matches("/v1/");
        OF_A_DATACENTER.iter().any(|prefix| path.starts_with(prefix)) && !OF_ALL.contains(&path)
    }

    fn owner(&self) -> Owner {
        Owner::http()
    }
}
