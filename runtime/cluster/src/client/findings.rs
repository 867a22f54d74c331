//! Sends the findings of this agent's parts to the server that it follows. The other end is `agents/reported`.
//!
//! Each request has the whole list, so nothing is lost with a request or a server. An agent without findings sends one
//! empty list, which ends those of its previous run, and then nothing.

use super::ClientState;
use crate::protocol::agents::Operation;
use crate::protocol::findings::{REFRESH_PERIOD, encode};
use rutter_core::{Finding, published_findings};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::debug;

/// How often the list is compared with the one that was sent. This also limits the rate of requests.
const PERIOD: Duration = Duration::from_secs(2);

const TIMEOUT: Duration = Duration::from_secs(5);

/// The last request.
struct Sent {
    findings: Vec<Finding>,
    server: String,
    at: Instant,
}

impl Sent {
    /// Whether `server` needs no new request in order to have these findings.
    fn covers(&self, findings: &[Finding], server: &str) -> bool {
        let is_fresh = self.server == server && self.at.elapsed() < REFRESH_PERIOD;
        self.findings == findings && (findings.is_empty() || is_fresh)
    }
}

/// Keeps the server informed. Never returns.
pub(super) async fn send_for_ever(shared: Arc<ClientState>) {
    let mut last: Option<Sent> = None;

    loop {
        sleep(PERIOD).await;

        let Some(server) = shared.link.server() else { continue };
        let findings = published_findings();
        if last.as_ref().is_some_and(|sent| sent.covers(&findings, &server.address)) {
            continue;
        }

        // A failure needs no retry of its own: a list is refreshed anyway, and expires otherwise.
        let request = Operation::ReportFindings(encode(findings.clone())).own();
        if let Err(failure) = shared.link.send(&server, request, TIMEOUT).await {
            debug!(error = failure.text, "findings not sent");
        }

        last = Some(Sent { findings, server: server.address, at: Instant::now() });
    }
}
