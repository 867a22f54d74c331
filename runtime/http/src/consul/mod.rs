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
use crate::call::Shared;
use crate::context::Context;
use crate::dialect::{Call, Dialect, Route, Routing, WebPage};
use crate::problem::Problem;
use crate::routes::Routes;
use http::{HeaderName, HeaderValue};
use model::Owner;
use net::http::Request;
use std::sync::Arc;

/// Consul's HTTP API.
pub struct Consul {
    routes: Routes,
    web_page: Option<WebPage>,
}

impl Consul {
    /// The API with these endpoints of other integrations, which get its errors and headers.
    pub fn with(more: Vec<&'static [Route]>, web_page: Option<WebPage>) -> Arc<dyn Dialect> {
        Arc::new(Consul { routes: Routes::joined(routes::ROUTES, more), web_page })
    }
}

impl Dialect for Consul {
    fn routes(&self) -> &Routes {
        &self.routes
    }

    fn start(&self, shared: &Arc<Shared>) {
        if let Some(pool) = shared.context.pool.clone() {
            tokio::spawn(event::receive(Arc::clone(shared), pool));
        }
    }

    fn route(&self, context: &Context, request: &Request) -> Routing {
        paths::route(self, context, request)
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
        (self.web_page?.report_hidden)(call)
    }

    fn owner(&self) -> Owner {
        Owner::http()
    }
}
