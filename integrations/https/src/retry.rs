//! Lets a user who has removed the cause of a failed order retry at once. The limits still apply.

use crate::{limits, store};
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
    let current = view.certificate_for(Tenant::DEFAULT, host).map(|it| &**it);
    let is_limited = limits::check_host(&row.attempts, current, now).is_some();
    if is_limited || row.next_attempt <= now || failure.retry_after > Some(now) {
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
