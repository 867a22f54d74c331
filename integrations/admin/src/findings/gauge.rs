//! Counts the findings for the gauge `rutter_findings`, on which the alert rules are built.
//!
//! A scrape must not wait for other servers, so a task makes the list in advance. Only servers do that: their list
//! covers the client agents, and thousands of agents must not query the servers for it.

use super::{Viewer, report};
use catalog::Token;
use rutter_core::Credential;
use rutter_http::Context;
use std::time::Duration;
use tokio::time::sleep;

/// The time between two lists. It grows with the members, because each server examines all its agents for each list.
const SHORTEST_PERIOD: Duration = Duration::from_secs(5);
const LONGEST_PERIOD: Duration = Duration::from_secs(60);
const PERIOD_FOR_EACH_MEMBER: Duration = Duration::from_millis(250);

/// On a server, for ever: keeps the gauge current.
pub(super) async fn count_for_ever(context: &Context) {
    if !context.identity.server || context.membership.is_none() {
        return;
    }

    // The gauge has no names, so it counts what any token could see.
    let mut token = Token::default();
    token.leave_unchecked();

    context.metrics.set_findings(&[]);
    let mut period = SHORTEST_PERIOD;

    loop {
        sleep(period).await;

        let permissions = context.datacenters.here().reader.view().authorizer(&token);
        let report = report(&Viewer { context, credential: Credential::OWN, permissions }).await;
        context.metrics.set_findings(&report.findings);

        let members = u32::try_from(report.members.len()).unwrap_or(u32::MAX);
        period = (SHORTEST_PERIOD + PERIOD_FOR_EACH_MEMBER * members).min(LONGEST_PERIOD);
    }
}
