//! The DNS face: hot path and slow path.
//!
//! Responses are assembled from rows that are encoded at their first query, and then updated when the catalog changes.
//! A [`Table`] follows the catalog as a projection. Pinned threads answer UDP queries from it without locks,
//! awaits or allocations. TCP and unusual queries are handled on tokio, by the same response code.
//!
//! | module | contains |
//! |---|---|
//! | `config`, `options` | the configuration; the same, prepared for the hot path |
//! | `naming` | what a name means and which rows answer it, one file per naming scheme |
//! | `zone` | finds the zone of a name for a client, and with it the naming scheme |
//! | `adopted` | which zones of its servers a client agent serves |
//! | `encoded`, `table` | the catalog's rows in wire form, and how they follow the catalog |
//! | `pick`, `answer` | random selection of instances; the response as a pure function |
//! | `direct` | makes a response without a socket, for the modules below |
//! | `listing` | lists the records of a zone for HTTP |
//! | `recurse` | recursors, for names outside our zones |
//! | `resolve` | answers a query as a client in a hosted zone would see it, for HTTP |
//! | `endpoints` | lists the instances of a name for protocols that push them |
//! | `record_text` | the records of a response as text, for `resolve` and for `import consul` |
//! | `explain` | explains a response for the `why` command and API |
//! | `responder` | what each thread needs to answer: table, settings, scratch memory |
//! | `serve`, `tcp`, `slow`, `server` | sockets, threads and tasks |
//!
//! Decisions 0003 and 0093.

mod config;
mod options;

mod adopted;
mod naming;
mod zone;

mod encoded;
mod table;

mod answer;
mod direct;
mod other;
mod pick;
mod recurse;

mod endpoints;
mod explain;
mod findings;
mod listing;
mod live;
mod metrics;
mod presence;
mod record_text;
mod resolve;
mod responder;
mod serve;
mod server;
mod slow;
mod staleness;
mod tcp;

pub use adopted::Adopted;
pub use answer::{Channel, Cut, DetourReason, Outcome, Reply, Why};
pub use config::{Config, Limits, Prefer, Recursors, Soa, Strategy};
pub use endpoints::{Destination, Endpoint, Undecided, ZoneName};
pub use live::Live;
pub use metrics::{Answers, Count, Metrics, Path, Snapshot, Transport};
pub use naming::{
    Entry, Listed, Lookup, Renewal, ResponseRules, RowInput, Rows, Scheme, Selection, Served, Srv,
    Subject, Ttl,
};
pub use record_text::answer_lines;
pub use recurse::{NoTargets, SrvResolver};
pub use responder::{Responder, Round};
pub use server::{Server, Sockets, StartError, bind, start};
pub use slow::plain;
pub use table::{Table, table};
pub use zone::{Apex, Audience, BadDomain, Labels, MAX_NAME_SERVERS};
