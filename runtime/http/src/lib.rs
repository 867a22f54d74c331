//! The HTTP server: several APIs (dialects) for one catalog, Consul's first.
//!
//! A request goes to the first dialect of its port that claims it, and there to an endpoint. The rights of
//! its token are determined in the view that it reads. A read is a pure function of that view, so a blocking
//! query evaluates the same function again. Consul's API is in `consul`, with a file for each family of
//! endpoints, and our own endpoints are in `rutter`.
//!
//! A `dialect` defines its endpoints (`routes`), the format of its errors (`problem` has their causes), its headers,
//! and the owner of its writes; `dialects` lists those that are served, by port. The other modules are common to all
//! dialects: `face` finds the dialect and the endpoint, `access` the caller, `scheduler` runs expensive requests with a
//! limited number of permits, which `admission` issues fairly, `read` evaluates reads and blocking queries, `cache`
//! stores rendered responses and rows, `long` renders a long list while it is sent. `consul/` has Consul's API with a
//! file for each family of endpoints (`paths` routes requests, `shapes` and `json` are for bodies, `error` for errors,
//! `params` for query strings, `blocking` for the headers of reads), `mesos_dns/` has that of Mesos-DNS, `cloud_map/`
//! and `route53/` those of AWS (`aws/` has their settings and signatures), and `rutter/` has our own endpoints;
//! `read/past` is `?at=`, `read/follow` feeds streams, and `ui/` is the web page (decision 0032). A read that needs
//! only the current view is answered in `face` without a future for its handler.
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
