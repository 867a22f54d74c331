//! A small web server whose status a test sets, as the target of HTTP checks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::Result;

use crate::stand_in::{ANY_PORT, Background, response};

/// Returns the status that was set last for every request.
#[derive(Debug)]
pub struct Web {
    /// Where it listens.
    pub addr: SocketAddr,
    status: Arc<AtomicU16>,
}

impl Web {
    /// A server that returns 200.
    pub fn start() -> Result<Web> {
        let status = Arc::new(AtomicU16::new(200));

        let current = Arc::clone(&status);
        let server = Background::answering(ANY_PORT, move |_| {
            response(format!("{} Reason", current.load(Ordering::SeqCst)), "hi\n")
        })?;
        Ok(Web { addr: server.detach(), status })
    }

    /// Sets the status of further responses.
    pub fn answer(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }
}
