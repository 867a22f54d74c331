//! UDP checks: send an empty datagram and pass if any response arrives.
//!
//! Source: Consul, `agent/checks`, `CheckUDP`. One difference: if resolving the name takes too
//! long, the check is critical here, because no server has responded.

use super::{Limits, Observation, Probe, dial};
use model::{CheckDefinition, Status};
use rutter_core::BoxFuture;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};

/// Go's error text for an expired deadline.
const OUT_OF_TIME: &str = "i/o timeout";

/// The UDP probe.
pub const PROBE: Probe =
    Probe { name: "udp", matches: |definition| !definition.udp.is_empty(), run };

fn run(definition: Arc<CheckDefinition>, limits: Limits) -> BoxFuture<'static, Observation> {
    Box::pin(async move {
        let deadline = Instant::now() + limits.timeout;
        let target = definition.udp.as_str();
        match exchange(target, deadline).await {
            Ok(()) => Observation {
                status: Status::Passing,
                output: format!("UDP connect {target}: Success"),
            },
            Err(why) => Observation::critical(why),
        }
    })
}

/// Sends a datagram and waits for any response until the deadline.
async fn exchange(target: &str, deadline: Instant) -> Result<(), String> {
    let addresses = timeout_at(deadline, dial::addresses("udp", target)).await;
    let addresses =
        addresses.map_err(|_| format!("dial udp: lookup {target}: {OUT_OF_TIME}"))??;
    let address = addresses.first().ok_or_else(|| format!("lookup {target}: no such host"))?;
    let any: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let dialed = |error| format!("dial udp {address}: {}", net::dial::call_text("connect", &error));
    let socket = UdpSocket::bind((any, 0)).await.map_err(dialed)?;
    socket.connect(address).await.map_err(dialed)?;
    let own = socket.local_addr().map_err(dialed)?;
    let failed = |call: &'static str| {
        move |error| format!("{call} udp {own}->{address}: {}", net::dial::call_text(call, &error))
    };
    socket.send(&[]).await.map_err(failed("write"))?;
    match timeout_at(deadline, socket.recv(&mut [0])).await {
        Ok(answer) => answer.map(drop).map_err(failed("read")),
        Err(_) => Err(format!("read udp {own}->{address}: {OUT_OF_TIME}")),
    }
}
