//! rutter's own endpoints below `/v1/rutter/`, a file for each, and the web UI in `ui`.
//!
//! They are served with Consul's API, and use its parameters and its JSON for rows. Decisions 0032, 0034.

mod access;
mod agents;
mod allow_join;
mod converge;
mod digest;
mod doctor;
mod drain;
mod entry_points;
mod findings;
mod flapping;
mod health;
mod hidden;
mod history;
mod import;
mod instances;
mod invitations;
mod labels;
mod leases;
mod min_healthy;
mod nodes;
mod overview;
mod overviews;
mod proxies;
mod ready;
mod recovery_secret;
mod reference;
mod removal;
mod reset_time;
mod response;
mod restart;
mod route_states;
mod route_traffic;
mod routes;
mod rows;
mod secure;
mod service_metrics;
mod service_ports;
mod session_keys;
mod silences;
mod sinks;
mod sources;
mod status;
mod stream;
mod subscribers;
mod trend;
mod ui;
mod waits;
mod weights;
mod why;

use consul_api::blocking::ReadKind;
use integration::Integration;
use rutter_http::admission::Class::{Bulk, Read, Write};
use rutter_http::blocked::Data::{Keys, Nodes, Services};
use rutter_http::dialect::WebPage;
use rutter_http::problem::Stop;
use rutter_http::read::{self, AtServer, ReadInput, ReadOutput};
use rutter_http::routes::Verb::{Delete, Get, Post, Put};
use rutter_http::routes::{Handler, Route};
use rutter_http::{act, wait};

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    routes: ROUTES,
    task: Some(findings::run_for_ever),
    web_page: Some(WebPage { file: ui::file, report_hidden: hidden::notice }),
    block: Some(service_ports::range::BLOCK),
    extension: service_ports::range::extension,
    ..Integration::new("admin")
};

/// A read that examines much more than it returns, such as the history or the whole registry.
const fn search(evaluate: fn(&ReadInput) -> Result<ReadOutput, Stop>) -> Handler {
    Handler::Read(read::Read { searches: true, ..read::Read::new(&ReadKind::Plain, evaluate) })
}

/// A search of the history, which a client agent leaves to its server.
const fn of_history(evaluate: fn(&ReadInput) -> Result<ReadOutput, Stop>) -> Handler {
    Handler::Read(read::Read {
        searches: true,
        at_server: Some(AtServer::Whole),
        ..read::Read::new(&ReadKind::Plain, evaluate)
    })
}

const IMPORT: Handler = Handler::Read(read::Read::new(&ReadKind::Plain, import::record));
const WHY: Handler = Handler::Read(read::Read {
    searches: true,
    prepare: Some(why::prepare),
    at_server: Some(AtServer::Completed(why::at_server::explain)),
    ..read::Read::new(&ReadKind::Plain, why::why)
});
const SINK_PAGE: Handler = act!(sinks::page);

/// Our own endpoints.
#[rustfmt::skip]
const ROUTES: &[Route] = &[
    // The history, and what tokens have used.
    Route::new("/v1/rutter/audit", Bulk, &[(Get, search(access::audit))]).with_dc(),
    Route::new("/v1/rutter/blame", Bulk, &[(Get, of_history(history::blame))]).with_dc(),
    Route::new("/v1/rutter/blame/", Bulk, &[(Get, of_history(history::blame))]).with_dc(),
    Route::new("/v1/rutter/diff", Bulk, &[(Get, of_history(history::diff))]).with_dc(),
    Route::new("/v1/rutter/diff/", Bulk, &[(Get, of_history(history::diff))]).with_dc(),
    Route::new("/v1/rutter/history", Bulk, &[(Get, of_history(history::history))]).with_dc(),
    Route::new("/v1/rutter/history-limits", Read, &[(Get, act!(history::limits::get)), (Put, act!(history::limits::put))]).with_dc(),
    Route::new("/v1/rutter/history/", Bulk, &[(Get, of_history(history::history))]).with_dc(),
    Route::new("/v1/rutter/quotas", Bulk, &[(Get, search(access::quotas))]),

    Route::new("/v1/rutter/admission", Read, &[(Put, act!(nodes::own::refresh)), (Delete, act!(nodes::own::give_up))]),
    Route::new("/v1/rutter/agents", Read, &[(Get, wait!(agents::rules)), (Put, act!(agents::set_rules))]),
    Route::new("/v1/rutter/allow-join", Write, &[(Put, act!(allow_join::allow_join))]),
    Route::new("/v1/rutter/converge", Read, &[(Get, wait!(converge::converge))]),
    Route::new("/v1/rutter/digest", Bulk, &[(Get, search(digest::digest))]).with_dc(),
    Route::new("/v1/rutter/doctor", Bulk, &[(Get, wait!(doctor::doctor))]).with_dc().showing(&[Services, Nodes]),
    Route::new(drain::TAG_ROUTE, Read, &[(Get, wait!(drain::uses)), (Put, act!(drain::begin_tag)), (Delete, act!(drain::end_tag))]).showing(&[Services, Nodes]),
    Route::new("/v1/rutter/drain/", Read, &[(Get, wait!(drain::uses)), (Put, act!(drain::begin)), (Delete, wait!(drain::end))]),
    Route::new("/v1/rutter/drains/", Bulk, &[(Get, act!(drain::list))]).showing(&[Services, Nodes]),
    Route::new("/v1/rutter/entry-points/", Bulk, &[(Get, search(entry_points::entry_points))]).with_dc().showing(&[Services, Nodes]),
    Route::new("/v1/rutter/flapping/", Write, &[(Delete, act!(flapping::release))]),
    Route::new("/v1/rutter/grants/", Write, &[(Put, act!(nodes::grants::grant)), (Delete, act!(nodes::grants::revoke))]),
    Route::new("/v1/rutter/health", Read, &[(Get, wait!(health::health))]),
    Route::new("/v1/rutter/import", Bulk, &[(Get, IMPORT)]),
    Route::new("/v1/rutter/import/managed", Bulk, &[(Get, search(import::managed))]),
    Route::new("/v1/rutter/import/record", Write, &[(Put, act!(import::write)), (Delete, act!(import::forget))]),
    Route::new("/v1/rutter/instances", Bulk, &[(Get, search(instances::instances))]).with_dc().showing(&[Services, Nodes]),
    Route::new("/v1/rutter/invitations", Read, &[(Get, act!(invitations::list)), (Post, act!(invitations::create))]),
    Route::new("/v1/rutter/invitations/", Write, &[(Delete, act!(invitations::revoke))]),
    Route::new("/v1/rutter/labels/", Bulk, &[(Get, search(labels::labels))]).with_dc().showing(&[Services, Nodes]),
    Route::new("/v1/rutter/min-healthy/", Bulk, &[(Get, act!(min_healthy::get)), (Put, act!(min_healthy::put))]).showing(&[Services]),
    Route::new("/v1/rutter/nodes", Bulk, &[(Get, act!(nodes::list::list))]).showing(&[Nodes]),
    Route::new("/v1/rutter/nodes/", Write, &[(Delete, act!(nodes::removal::remove))]),
    Route::new("/v1/rutter/openapi.json", Bulk, &[(Get, act!(reference::document))]).open(),
    Route::new("/v1/rutter/overview/", Bulk, &[(Get, wait!(overview::overview))]).with_dc(),
    Route::new("/v1/rutter/ready", Read, &[(Get, act!(ready::api))]),
    Route::new("/v1/rutter/ready/dns", Read, &[(Get, wait!(ready::dns))]),
    Route::new("/v1/rutter/recovery-secret", Write, &[(Put, act!(recovery_secret::replace))]),
    Route::new("/v1/rutter/reset-time", Write, &[(Put, act!(reset_time::reset_time))]),
    Route::new("/v1/rutter/restart", Write, &[(Get, act!(restart::start_id)), (Put, act!(restart::restart))]),
    Route::new("/v1/rutter/retire", Write, &[(Post, act!(nodes::own::retire))]),
    Route::new("/v1/rutter/route-domains/", Write, &[(Get, act!(routes::domains::list)), (Put, act!(routes::domains::allow)), (Delete, act!(routes::domains::disallow))]).showing(&[Services]),
    Route::new("/v1/rutter/route-effect", Read, &[(Get, act!(routes::withdrawal::effect))]).showing(&[Services]),
    Route::new("/v1/rutter/route-file", Bulk, &[(Get, search(routes::export::export)), (Put, wait!(routes::file::apply))]).showing(&[Services]),
    Route::new("/v1/rutter/route-states", Read, &[(Get, wait!(route_states::states))]).showing(&[Services, Nodes]),
    Route::new("/v1/rutter/route-traffic", Read, &[(Get, wait!(route_traffic::traffic))]).showing(&[Services, Nodes]),
    Route::new("/v1/rutter/routes", Bulk, &[(Get, search(routes::list)), (Put, wait!(routes::change::set)), (Delete, act!(routes::change::remove))]).showing(&[Services]),
    Route::new("/v1/rutter/rows", Bulk, &[(Get, Handler::Query(|call| Box::pin(rows::rows(call))))]).with_dc(),
    Route::new("/v1/rutter/secure", Bulk, &[(Get, act!(secure::progress))]),
    Route::new("/v1/rutter/secure/files/", Write, &[(Post, act!(secure::files))]),
    Route::new("/v1/rutter/secure/step/", Write, &[(Put, act!(secure::run_step))]),
    Route::new("/v1/rutter/proxy-findings/", Read, &[(Get, wait!(proxies::findings))]).showing(&[Services, Nodes]),
    Route::new("/v1/rutter/served/", Read, &[(Get, wait!(drain::served))]).showing(&[Services, Nodes]),
    Route::new("/v1/rutter/service-metrics", Bulk, &[(Get, wait!(service_metrics::service_metrics))]).with_dc().showing(&[Services, Nodes]),
    Route::new("/v1/rutter/service-ports/", Bulk, &[(Get, act!(service_ports::list)), (Put, wait!(service_ports::reserve)), (Delete, act!(service_ports::release))]).showing(&[Services]),
    Route::new("/v1/rutter/session-keys/", Read, &[(Get, act!(session_keys::session_keys))]).showing(&[Keys]),
    Route::new("/v1/rutter/shut-out/", Write, &[(Put, act!(agents::shut_out)), (Delete, act!(agents::admit))]),
    Route::new("/v1/rutter/silences/", Write, &[(Put, act!(silences::put)), (Delete, act!(silences::remove))]),
    Route::new("/v1/rutter/sinks", Read, &[(Get, act!(sinks::sinks))]),
    Route::new("/v1/rutter/sinks/", Read, &[(Get, SINK_PAGE), (Put, SINK_PAGE), (Post, SINK_PAGE), (Delete, act!(removal::sink))]),
    Route::new("/v1/rutter/sources", Read, &[(Get, act!(sources::sources))]),
    Route::new("/v1/rutter/sources/", Bulk, &[(Delete, act!(removal::source))]),
    Route::new("/v1/rutter/status", Read, &[(Get, wait!(status::status))]).open(),
    Route::new("/v1/rutter/stream/", Read, &[(Get, wait!(stream::stream))]).with_dc(),
    Route::new("/v1/rutter/trend", Bulk, &[(Get, search(trend::trend))]).with_dc().showing(&[Services, Nodes]),
    Route::new("/v1/rutter/weights/", Bulk, &[(Get, act!(weights::list)), (Put, act!(weights::set)), (Delete, act!(weights::remove))]).showing(&[Services, Nodes]),
    Route::new("/v1/rutter/why/", Bulk, &[(Get, WHY)]).with_dc().showing(&[Services, Nodes]),
];
