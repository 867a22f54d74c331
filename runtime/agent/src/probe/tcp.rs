//! TCP checks: pass if a connection can be opened and, with `TCPUseTLS`, if the TLS handshake
//! succeeds.

use super::tls::{self, Alpn};
use super::{Limits, Observation, Probe, dial};
use model::{CheckDefinition, Status};
use rutter_core::BoxFuture;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// The TCP probe.
pub const PROBE: Probe =
    Probe { name: "tcp", matches: |definition| !definition.tcp.is_empty(), run };

fn run(definition: Arc<CheckDefinition>, limits: Limits) -> BoxFuture<'static, Observation> {
    Box::pin(async move {
        let deadline = Instant::now() + limits.timeout;
        let target = definition.tcp.as_str();
        match connect(&definition, &limits, deadline).await {
            Ok(what) => Observation {
                status: Status::Passing,
                output: format!("{what} connect {target}: Success"),
            },
            Err(why) => Observation::critical(why),
        }
    })
}

async fn connect(
    definition: &CheckDefinition,
    limits: &Limits,
    deadline: Instant,
) -> Result<&'static str, String> {
    let target = definition.tcp.as_str();
    let stream = dial::tcp_within(limits.allowed_networks.as_deref(), target, deadline).await?;
    if !definition.tcp_use_tls {
        return Ok("TCP");
    }
    let host = dial::host(target);
    let opened = timeout_at(deadline, tls::open(definition, stream, host, Alpn::None)).await;
    opened.unwrap_or_else(|_| Err(format!("dial tcp {target}: i/o timeout"))).map(|_| "TCP+TLS")
}
