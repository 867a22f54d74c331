//! Writes the rows of certificates in the name of this server.

use catalog::sites::Change;
use catalog::{Command, Outcome, Reply, Token, View};
use model::{Author, Index, Origin, Owner};
use rutter_core::{CatalogAccess, Proposal, WriteError};
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// The owner of the lease for orders, and the author of their rows.
pub(crate) fn owner() -> Owner {
    Owner::new("acme")
}

/// Writes for the holder of the lease. Returns the index of the entry, unless a condition has failed.
pub(crate) async fn write(
    access: &CatalogAccess,
    changes: impl IntoIterator<Item = Change>,
) -> Result<Option<Index>, WriteError> {
    let author =
        Author { actor: owner().text().clone(), origin: Origin::Agent, ..Author::default() };
    let commands = changes.into_iter().map(Command::from).collect();

    let committed = access.writer.propose(Proposal::explicit(author, owner(), commands)).await?;
    match committed.outcome {
        Outcome::Done(replies) if !replies.contains(&Reply::ConditionFailed) => {
            Ok(Some(committed.index))
        }
        Outcome::Done(_) | Outcome::Refused(_) => Ok(None),
    }
}

/// Writes for a client whose permissions the endpoint has checked. Returns whether all conditions held.
///
/// No token but a management token may send these commands itself, because only an endpoint validates their content.
pub(crate) async fn write_for(
    call: &Call,
    changes: impl IntoIterator<Item = Change>,
) -> Result<bool, Problem> {
    let unchecked = View::default().authorizer(&Token::default());
    let commands = changes.into_iter().map(Command::from).collect();

    call.write(call.here(), &unchecked, commands, "").await
}
