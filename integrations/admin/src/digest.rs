//! `GET /v1/rutter/digest`: a digest of the whole catalog, to compare servers.
//!
//! It is computed for each request, which takes as long as writing a snapshot.

use super::response::of_view;
use api::Digest;
use catalog::Watch;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};

/// Returns the digest of the catalog on this server.
pub fn digest(input: &ReadInput) -> Result<ReadOutput, Stop> {
    Problem::unless(input.auth.operator_read(), "operator:read", "")?;
    if !input.call.context.identity.server {
        return Err(Problem::bad(
            "this is a client agent, which has no log; send the request to a server",
        )
        .into());
    }
    let index = input.view.index().0;
    let digest = format!("{:032x}", input.view.digest());
    let watches = vec![Watch::Nodes(input.tenant())];
    Ok(ReadOutput { watches, ..of_view(input, &Digest { index, digest }) })
}
