//! The line of the audit file that records a request. It has neither the query string nor the body, which may
//! contain secrets; the history has the changed rows under the same request id.

use jiff::Timestamp;
use serde::Serialize;
use std::fmt::Debug;
use std::net::SocketAddr;

/// Where requests are recorded.
pub trait AuditLog: Debug + Send + Sync {
    /// Appends a line, which ends with a newline.
    fn append(&self, line: &[u8]);
}

/// A request and its result.
#[derive(Serialize)]
pub(crate) struct Event<'e> {
    /// The token's public id; empty if it has none.
    pub accessor_id: String,
    pub request_id: &'e str,
    pub remote_addr: SocketAddr,
    pub method: &'e str,
    pub path: &'e str,
    /// The endpoint; for the APIs of AWS, the operation.
    pub route: &'static str,
    pub status: u16,
}

impl Event<'_> {
    pub fn write_to(&self, log: &dyn AuditLog) {
        #[derive(Serialize)]
        struct Line<'l> {
            time: String,
            #[serde(flatten)]
            event: &'l Event<'l>,
        }
        let line = Line { time: format!("{:.3}", Timestamp::now()), event: self };
        let mut line = serde_json::to_vec(&line).expect("it has only texts and numbers");
        line.push(b'\n');
        log.append(&line);
    }
}
