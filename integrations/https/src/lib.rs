//! The certificates of routes: users upload them, or one server orders them from an ACME CA (RFC 8555).
//!
//! Everything that an order needs is in the catalog, and each step is stored before the next begins. So any server can
//! continue it, and no crash repeats a request that counts towards the CA's limits. `cluster/sites` takes the results to
//! the load balancers. Decision 0098.
//!
//! | to find | look in |
//! |---|---|
//! | when a certificate is due; how long a failure waits; the limits for orders | `schedule`, `limits` (both pure) |
//! | which orders run now, under the lease | `orderer`, `plan` |
//! | the steps of one order; the wait for the load balancers | `order`, `balancers` |
//! | the CA's advice on renewals (RFC 9773) | `advice` |
//! | the connection to the CA, and the meaning of its errors | `ca` |
//! | the endpoints; their requests to a slow CA | `account`, `certificates`, `revocation`; `errands` |
//! | what users are told | `explain`, `findings` |

mod account;
mod advice;
mod balancers;
mod ca;
mod certificates;
mod errands;
mod explain;
mod findings;
mod limits;
mod order;
mod orderer;
mod plan;
mod retry;
mod revocation;
#[cfg(test)]
mod samples;
mod schedule;
mod store;

pub use explain::Explainer;
pub use findings::certificate_findings;
pub use retry::retry_order;

use integration::Integration;
use rutter_core::BoxFuture;
use rutter_http::admission::Class::{Bulk, Write};
use rutter_http::blocked::Data::Services;
use rutter_http::call::HttpState;
use rutter_http::routes::Route;
use rutter_http::routes::Verb::{Delete, Get, Post, Put};
use rutter_http::{act, wait};
use std::sync::Arc;

/// What it adds to the program.
pub static INTEGRATION: Integration =
    Integration { routes: ROUTES, task: Some(run_for_ever), ..Integration::new("https") };

#[rustfmt::skip]
const ROUTES: &[Route] = &[
    Route::new("/v1/rutter/route-acme", Write, &[(Get, act!(account::get)), (Put, wait!(account::set)), (Delete, act!(account::remove))]),
    Route::new("/v1/rutter/route-certificates", Bulk, &[(Get, act!(certificates::list)), (Put, act!(certificates::upload)), (Post, wait!(revocation::revoke)), (Delete, act!(certificates::remove))]).showing(&[Services]),
];

fn run_for_ever(shared: Arc<HttpState>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let context = &shared.context;

        if context.identity.server {
            tokio::join!(orderer::compete_for_ever(context), findings::publish_for_ever(context));
        }
    })
}
