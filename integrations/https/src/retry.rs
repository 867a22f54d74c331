//! Lets a user who has removed the cause of a failed order retry at once. The limits still apply.

use crate::limits::Initiator;
use crate::plan::Needs;
use crate::store;
use catalog::sites::{Change, Progress};
use model::route::Host;
use model::site::Orders;
use model::{Tenant, Timestamp};
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// Ends the back-off of a host's failed order, if it has one. The caller has checked the right to the host's route.
pub async fn retry_order(call: &Call, host: &Host) -> Result<(), Problem> {
    let view = call.here().reader.view();
    let now = call.here().reader.now();
    let Some(row) = view.orders_of(Tenant::DEFAULT, host) else { return Ok(()) };
    let Some(failure) = &row.failure else { return Ok(()) };

    // The failure stays unless a new try follows, or the user would lose its reason.
    let needs = Needs::new(&view, now);
    let is_forbidden =
        needs.limit_of(host, Initiator::User).is_some() || failure.retry_after > Some(now);
    let is_held = row.open.is_none() && needs.limit_of(host, Initiator::Cluster).is_some();
    if is_forbidden || (row.next_attempt <= now && !is_held) {
        return Ok(());
    }

    let orders = Orders { next_attempt: Timestamp(0), failure: None, ..row.claim.clone() };
    let progress = Progress {
        host: host.clone(),
        unchanged: row.modified,
        orders: Some(orders),
        issued: None,
    };

    // If the condition fails, the order has moved on by itself.
    store::write_for(call, [Change::Progress(progress)]).await.map(drop)
}
