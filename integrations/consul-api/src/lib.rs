//! Consul's HTTP API, with a file for each family of endpoints.
//!
//! `routes` lists the endpoints and `paths` finds that of a request; `types` and `json` are for bodies, `params` for query
//! strings, `blocking` for the headers of reads. The public modules are what other integrations and the configuration use.

mod absent;
mod acl;
mod agent;
pub mod agent_files;
pub mod autopilot;
pub mod blocking;
pub mod bodies;
mod ca;
pub mod catalog;
mod checks;
pub mod config;
mod coordinate;
pub mod definitions;
pub mod error;
mod event;
mod event_log;
mod facts;
mod filter;
mod hashed;
mod health;
mod host;
mod input_error;
mod intentions;
mod json;
mod jwt;
mod keyring;
mod kv;
mod local_health;
mod local_rows;
mod maintenance;
pub mod majority;
pub mod members;
mod mesh;
mod mesh_guards;
pub mod metrics;
mod monitor;
mod names;
mod near;
mod objects;
pub mod operations;
mod operator;
pub mod params;
mod paths;
pub mod permissions;
mod proxy;
pub mod query;
mod recent;
mod register;
mod routes;
mod sees_all;
mod services;
mod session;
mod sidecar;
mod snapshot;
mod status;
mod stored;
mod txn;
pub mod types;
mod ui;

pub use filter::HealthFilter;

use http::{HeaderName, HeaderValue};
use model::Owner;
use net::http::Request;
use rutter_http::answer::Answer;
use rutter_http::call::HttpState;
use rutter_http::context::Context;
use rutter_http::dialect::{Call, Dialect, Routing, WebPage};
use rutter_http::problem::Problem;
use rutter_http::routes::Routes;
use std::sync::Arc;
use supervisor::Task;

pub use ca::settings::is_known as is_authority_setting;
pub use ca::settings::of_file as authority_settings;
pub use input_error::InputError;
pub use jwt::parse_all as parse_jwt;
pub use mesh_guards::{config_entry, tags as mesh_tags};

/// Consul's HTTP API.
pub struct Consul {
    routes: Routes,
    web_page: Option<WebPage>,
    tasks: Vec<integration::Task>,
}

impl Consul {
    /// The API with the endpoints of these integrations, which get its errors and headers.
    pub fn with(integrations: &[&integration::Integration]) -> Arc<dyn Dialect> {
        let more = integrations.iter().map(|it| it.routes).collect();
        let web_page = integrations.iter().find_map(|it| it.web_page);
        let tasks = integrations.iter().filter_map(|it| it.task).collect();

        Arc::new(Consul { routes: Routes::joined(routes::ROUTES, more), web_page, tasks })
    }
}

impl Dialect for Consul {
    fn routes(&self) -> &Routes {
        &self.routes
    }

    fn start(&self, shared: &Arc<HttpState>) {
        if let Some(pool) = shared.context.pool.clone() {
            Task::reported("user-events")
                .may_finish()
                .spawn(event::receive(Arc::clone(shared), pool));
        }

        for task in &self.tasks {
            let work =
                Task::reported("api-upkeep").may_finish().supervise(task(Arc::clone(shared)));
            tokio::spawn(shared.ending.clone().run_until_cancelled_owned(work));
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
