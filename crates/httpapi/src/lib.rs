//! The HTTP server: several APIs (dialects) for one catalog, Consul's first.
//!
//! A request goes to the first dialect of its port that claims it, and there to an endpoint. The rights of
//! its token are determined in the view that it reads. A read is a pure function of that view, so a blocking
//! query evaluates the same function again. Consul's API is in `consul`, with a file for each family of
//! endpoints, and our own endpoints are in `rutter`.
//!
//! Decisions 0005, 0011, 0012, 0020, 0032.

mod access;
mod admission;
mod answer;
pub mod aws;
mod blocked;
mod cache;
mod call;
pub mod cloud_map;
mod consul;
mod context;
pub mod dialect;
mod dialects;
mod events;
mod face;
mod imported;
mod jwt;
mod long;
pub mod mesos_dns;
mod meters;
mod metrics;
mod overviews;
mod problem;
mod read;
mod recent;
pub mod route53;
mod routes;
mod rutter;
mod scheduler;
mod sink_pages;
mod target;
mod templates;
mod ui;

pub use access::audit::AuditLog;
pub use access::{AccessSettings, DownPolicy};
pub use consul::bodies;
pub use consul::ca::settings::of_config as authority_settings;
pub use consul::definitions;
pub use consul::mesh_guards::config_entry;
pub use context::{Context, Identity, MeshGuards, Settings};
pub use dialects::{aws_dialects, endpoints, start};
pub use face::{Listener, Server};
pub use jwt::parse_all as parse_jwt;
pub use meters::Meters;
pub use metrics::Metrics;
pub use read::At;
