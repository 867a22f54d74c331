//! Endpoints of Consul that this version does not support.
//!
//! Nothing can be stored behind them. So lists are empty and single objects are not found, as in a new Consul
//! cluster. Everything else gets a 501: clients print its text and do not mistake it for a missing object
//! (404), and Go's retrying client repeats all other 5xx.

use super::catalog::empty_list;
use model::Index;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};

/// The response to all that is not supported.
pub async fn unsupported(call: Call) -> Result<Answer, Problem> {
    let path = call.request.head.uri.path();
    Err(Problem::Unsupported(format!("{path} is not supported by this version")))
}

/// Lists that are always empty: peerings, exported services.
pub fn none(_: &ReadInput) -> Result<ReadOutput, Stop> {
    Ok(empty_list(Index(1), Vec::new()))
}

/// `GET /v1/internal/ui/exported-services`: there are no peers.
pub fn exported_to_peer(input: &ReadInput) -> Result<ReadOutput, Stop> {
    match input.call.query.given("peer") {
        Some(_) => none(input),
        None => Err(Problem::invalid("must provide PeerName").into()),
    }
}
