//! What remains of an answered request: its metrics, its line in the log, and its line in the audit file.

use super::RouteMatch;
use crate::access::audit::{AuditLog, Event};
use crate::call::HttpState;
use crate::logged_path::LoggedPath;
use http::{HeaderValue, Method, StatusCode};
use std::net::SocketAddr;
use std::time::Instant;
use tracing::debug;
use uuid::Uuid;

/// An answered request.
pub(super) struct Record<'r> {
    pub began: Instant,
    pub peer: SocketAddr,
    pub method: &'r Method,
    pub path: &'r str,
    pub id: &'r HeaderValue,
    /// The public id of its token.
    pub accessor: Option<Uuid>,
    pub status: StatusCode,
}

impl Record<'_> {
    /// Counts, logs and audits a request to an endpoint of the dialect with this index.
    pub fn publish(&self, shared: &HttpState, dialect: usize, route: RouteMatch) {
        let RouteMatch { endpoint, verb, hints, .. } = route;
        let metrics = &shared.context.metrics;
        let took = self.began.elapsed();
        if self.status == StatusCode::OK {
            let handles = &shared.dialects[dialect].metrics;
            metrics.count_success(handles, endpoint, verb, took, hints.could_wait);
        } else {
            let status = self.status.as_u16();
            metrics.count_request(endpoint.pattern, verb.as_str(), status, took, hints.could_wait);
        }

        self.log();
        if let Some(log) = &shared.context.settings.access.audit {
            self.audit(&**log, endpoint.pattern);
        }
    }

    pub fn log(&self) {
        debug!(
            method = %self.method, path = %LoggedPath(self.path), status = self.status.as_u16(),
            request = self.id(), peer = %self.peer,
            elapsed_s = self.began.elapsed().as_secs_f64(), "answered"
        );
    }

    fn audit(&self, log: &dyn AuditLog, route: &'static str) {
        let event = Event {
            accessor_id: self.accessor.map(|id| id.to_string()).unwrap_or_default(),
            request_id: self.id(),
            remote_addr: self.peer,
            method: self.method.as_str(),
            path: self.path,
            route,
            status: self.status.as_u16(),
        };
        event.write_to(log);
    }

    fn id(&self) -> &str {
        self.id.to_str().unwrap_or_default()
    }
}
