//! Our own endpoints.

mod access;
pub mod allow_join;
mod complaints;
pub mod converge;
pub mod digest;
mod doctor;
pub mod drain;
pub mod ecs_events;
mod flapping;
mod health;
mod history;
mod import;
mod overview;
mod rows;
mod secure;
pub mod sinks;
pub mod sources;
mod stream;
pub mod vips;
pub mod why;

use crate::admission::Class;
use crate::consul::blocking::ReadKind;
use crate::consul::metrics;
use crate::read::Read;
use crate::routes::{
    Handler, Route,
    Verb::{Delete, Get, Post, Put},
};

/// It examines much more than it returns.
const WHY: Read = Read { searches: true, ..Read::new(&ReadKind::Plain, why::why) };

/// It examines everything.
const DIGEST: Read = Read { searches: true, ..Read::new(&ReadKind::Plain, digest::digest) };

/// They examine the history, and the keys that quotas count.
const AUDIT: Read = Read { searches: true, ..Read::new(&ReadKind::Plain, access::audit) };
const QUOTAS: Read = Read { searches: true, ..Read::new(&ReadKind::Plain, access::quotas) };

/// They read the history.
const HISTORY: Read = Read { searches: true, ..Read::new(&ReadKind::Plain, history::history) };
const DIFF: Read = Read { searches: true, ..Read::new(&ReadKind::Plain, history::diff) };
const BLAME: Read = Read { searches: true, ..Read::new(&ReadKind::Plain, history::blame) };

const IMPORT: Read = Read::new(&ReadKind::Plain, import::record);

/// It examines the whole registry.
const MANAGED: Read = Read { searches: true, ..Read::new(&ReadKind::Plain, import::managed) };

const SINK_PAGE: Handler = Handler::Act(|call| Box::pin(sinks::page(call)));

/// Our own endpoints.
pub static ROUTES: &[Route] = &[
    Route::new(
        "/v1/rutter/allow-join",
        Class::Write,
        &[(Put, Handler::Act(|call| Box::pin(allow_join::allow_join(call))))],
    ),
    Route::new("/v1/rutter/audit", Class::Bulk, &[(Get, Handler::Read(AUDIT))]),
    Route::new("/v1/rutter/blame", Class::Bulk, &[(Get, Handler::Read(BLAME))]),
    Route::new("/v1/rutter/blame/", Class::Bulk, &[(Get, Handler::Read(BLAME))]),
    Route::new("/v1/rutter/diff", Class::Bulk, &[(Get, Handler::Read(DIFF))]),
    Route::new("/v1/rutter/diff/", Class::Bulk, &[(Get, Handler::Read(DIFF))]),
    Route::new("/v1/rutter/history", Class::Bulk, &[(Get, Handler::Read(HISTORY))]),
    Route::new("/v1/rutter/history/", Class::Bulk, &[(Get, Handler::Read(HISTORY))]),
    Route::new(
        "/v1/rutter/history-limits",
        Class::Read,
        &[
            (Get, Handler::Act(|call| Box::pin(history::limits::get(call)))),
            (Put, Handler::Act(|call| Box::pin(history::limits::put(call)))),
        ],
    ),
    Route::new(
        "/v1/rutter/doctor",
        Class::Bulk,
        &[(Get, Handler::Wait(|call| Box::pin(doctor::doctor(call))))],
    ),
    Route::new(
        "/v1/rutter/overview/",
        Class::Bulk,
        &[(Get, Handler::Wait(|call| Box::pin(overview::overview(call))))],
    ),
    Route::new(
        "/v1/rutter/stream/",
        Class::Read,
        &[(Get, Handler::Wait(|call| Box::pin(stream::stream(call))))],
    ),
    Route::new("/v1/rutter/quotas", Class::Bulk, &[(Get, Handler::Read(QUOTAS))]),
    Route::new(
        "/v1/rutter/converge",
        Class::Read,
        &[(Get, Handler::Wait(|call| Box::pin(converge::converge(call))))],
    ),
    Route::new("/v1/rutter/digest", Class::Bulk, &[(Get, Handler::Read(DIGEST))]),
    Route::new(
        "/v1/rutter/drain/",
        Class::Read,
        &[
            (Get, Handler::Wait(|call| Box::pin(drain::uses(call)))),
            (Put, Handler::Act(|call| Box::pin(drain::begin(call)))),
            (Delete, Handler::Act(|call| Box::pin(drain::end(call)))),
        ],
    ),
    Route::new(
        "/v1/rutter/flapping/",
        Class::Write,
        &[(Delete, Handler::Act(|call| Box::pin(flapping::release(call))))],
    ),
    Route::new(
        "/v1/rutter/health",
        Class::Read,
        &[(Get, Handler::Act(|call| Box::pin(health::health(call))))],
    ),
    Route::new("/v1/rutter/import", Class::Bulk, &[(Get, Handler::Read(IMPORT))]),
    Route::new(
        "/v1/rutter/import/record",
        Class::Write,
        &[
            (Put, Handler::Act(|call| Box::pin(import::write(call)))),
            (Delete, Handler::Act(|call| Box::pin(import::forget(call)))),
        ],
    ),
    Route::new("/v1/rutter/import/managed", Class::Bulk, &[(Get, Handler::Read(MANAGED))]),
    Route::new(
        "/v1/rutter/rows",
        Class::Bulk,
        &[(Get, Handler::Query(|call| Box::pin(rows::rows(call))))],
    ),
    Route::new(
        "/v1/rutter/secure",
        Class::Bulk,
        &[(Get, Handler::Act(|call| Box::pin(secure::progress(call))))],
    ),
    Route::new(
        "/v1/rutter/secure/files/",
        Class::Write,
        &[(Post, Handler::Act(|call| Box::pin(secure::files(call))))],
    ),
    Route::new(
        "/v1/rutter/secure/step/",
        Class::Write,
        &[(Put, Handler::Act(|call| Box::pin(secure::take(call))))],
    ),
    Route::new(
        "/v1/rutter/sinks",
        Class::Read,
        &[(Get, Handler::Act(|call| Box::pin(sinks::sinks(call))))],
    ),
    Route::new(
        "/v1/rutter/sinks/",
        Class::Read,
        &[(Get, SINK_PAGE), (Put, SINK_PAGE), (Post, SINK_PAGE)],
    ),
    Route::new(
        "/v1/rutter/sources",
        Class::Read,
        &[(Get, Handler::Act(|call| Box::pin(sources::sources(call))))],
    ),
    Route::new(
        "/v1/rutter/vips",
        Class::Bulk,
        &[(Get, Handler::Act(|call| Box::pin(vips::list(call))))],
    ),
    Route::new(
        "/v1/rutter/vips/",
        Class::Bulk,
        &[(Get, Handler::Act(|call| Box::pin(vips::one(call))))],
    ),
    Route::new("/v1/rutter/why/", Class::Bulk, &[(Get, Handler::Read(WHY))]),
    Route::new(
        "/v1/sources/ecs/",
        Class::Write,
        &[(Post, Handler::Act(|call| Box::pin(ecs_events::receive(call))))],
    ),
    Route::new(
        "/v1/vips",
        Class::Bulk,
        &[(Get, Handler::Act(|call| Box::pin(vips::as_dcos(call))))],
    ),
    Route::new(
        "/metrics",
        Class::Bulk,
        &[(Get, Handler::Act(|call| Box::pin(metrics::scrape(call))))],
    ),
];
