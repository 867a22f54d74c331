//! The machines of a secured cluster, through their whole life. Client agents pass these requests to a server.
//!
//! | to find | look in |
//! |---|---|
//! | `rutter nodes list`, and which machine a name means | `list` |
//! | `rutter nodes grant` and `revoke`; the names of rights | `grants`; `rights` |
//! | `rutter nodes remove` | `removal` |
//! | what goes with a machine, and what is only listed | `instances`, `leftovers` |
//! | what a machine asks about itself, and `rutter reset` | `own` |
//!
//! The changes themselves are in `catalog/acl/machines`. Decision 0089.

pub mod grants;
mod instances;
mod leftovers;
pub mod list;
pub mod own;
pub mod removal;
pub mod rights;

use crate::invitations::log_time;
use catalog::View;
use catalog::acl::{Amendment, Change, InvitationChange};
use model::Timestamp;
use rutter_core::Consistency;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Arc;
use tracing::debug;

/// How often a change is derived again because another request has changed the same machine.
const MAX_ATTEMPTS: usize = 16;

/// The views around a change of a machine.
struct Amended {
    /// The view from which the change was derived.
    before: Arc<View>,
    /// A view that has its effects.
    after: Arc<View>,
}

/// Writes the change that `derive` finds in the newest view, if it finds one. The caller has authorized that.
async fn amend(
    call: &Call,
    derive: impl Fn(&View, Timestamp) -> Result<Option<Amendment>, Problem>,
) -> Result<Amended, Problem> {
    let reader = &call.here().reader;
    let authorizer = call.authorizer();

    for _ in 0..MAX_ATTEMPTS {
        let before = reader.current(Consistency::Default).await?;
        let Some(amendment) = derive(&before, log_time(call, &before))? else {
            return Ok(Amended { after: Arc::clone(&before), before });
        };

        let change = Change::Invitation(InvitationChange::Amend(amendment.into()));
        if call.change_acl(call.here(), &authorizer, change).await? {
            return Ok(Amended { before, after: reader.view() });
        }
        debug!("another request has changed the machine; deriving the change again");
    }

    Err(Problem::invalid("other requests keep changing this machine; nothing changed. Try again"))
}
