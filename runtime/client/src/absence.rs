//! Remembers whether this machine's agent was absent, so that a failed command can say how to start one.
//!
//! Each command turns its errors into a text of its own, so the fact cannot travel with the error.

use crate::Transport;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

static IS_ABSENT: AtomicBool = AtomicBool::new(false);

/// Whether the latest request of this process to the agent on this machine found nothing listening.
pub fn is_agent_absent() -> bool {
    IS_ABSENT.load(Ordering::Relaxed)
}

pub(crate) fn record(is_absent: bool) {
    IS_ABSENT.store(is_absent, Ordering::Relaxed);
}

/// Whether an address is on this machine. Starting an agent here would not help with any other address.
pub(crate) fn is_local(transport: &Transport) -> bool {
    if let Transport::Unix(_) = transport {
        return true;
    }

    let (host, _) = transport.host_and_port();
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
