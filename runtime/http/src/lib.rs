//! The HTTP server: several APIs (dialects) for one catalog.
//!
//! A request goes to the first dialect of its port that claims it, and there to an endpoint. The permissions of
//! its token are determined in the view that it reads. A read is a pure function of that view, so a blocking
//! query evaluates the same function again.
//!
//! A `dialect` defines its endpoints (`routes`), the format of its errors (`problem` has their causes), its headers,
//! and the owner of its writes. The dialects themselves are integrations. `router` finds the dialect and the endpoint,
//! `access` the caller, `scheduler` runs expensive requests with a limited number of permits, which `admission` issues
//! fairly, `read` evaluates reads and blocking queries, `cache` stores rendered responses and rows, and `streaming` renders a
//! long list while it is sent.
//!
//! Decisions 0005, 0012, 0020, 0032, 0051.

pub mod access;
pub mod admission;
pub mod answer;
pub mod blocked;
pub mod cache;
pub mod call;
pub mod containers;
pub mod context;
mod datacenter;
pub mod diagnostics;
pub mod dialect;
pub mod effect;
pub mod exposition;
pub mod imported;
pub mod logged_path;
mod metrics;
pub mod problem;
pub mod rates;
pub mod read;
mod router;
pub mod routes;
pub mod scheduler;
pub mod sink_pages;
pub mod streaming;
pub mod target;

pub use access::audit::AuditLog;
pub use access::{AccessSettings, DownPolicy};
pub use context::{Context, Identity, MeshGuards, Settings};
pub use exposition::Exposition;
pub use metrics::Metrics;
pub use read::{At, InvalidAt};
pub use router::{Listener, Server, serve};
