//! The page `status`: what a person wants to know of HAProxy.

use super::access::Snapshot;
use api::{HaproxyApp, HaproxyDiagnostic, HaproxyStatus, HaproxyWorker};
use sinks::ServerState;
use std::time::{Duration, SystemTime};

/// The page. Blocks for some milliseconds, or for seconds if HAProxy hangs.
pub fn json(snapshot: &Snapshot) -> String {
    let found = snapshot.process.status();
    let count = |state| snapshot.servers.total(state);
    let last = found.last.as_ref();
    let ago = |at: SystemTime| at.elapsed().unwrap_or(Duration::ZERO).as_secs();
    let status = HaproxyStatus {
        configuration: found.config.display().to_string(),
        version: found.version,
        pid: found.pid,
        started_by: match found.pid {
            None => "not running",
            Some(_) if found.is_started_by_us => "rutter",
            Some(_) => "another program",
        }
        .to_owned(),
        problem: found.problem,
        is_up_to_date: snapshot.is_complete,
        pending_reload: snapshot.reload.clone(),
        is_reloading: snapshot.is_reloading,
        most_connections: snapshot.configuration.maxconn,
        reloads: found.reloads,
        last_reload: last.map(|last| last.reason.clone()),
        last_reload_seconds_ago: last.map(|last| ago(last.at)),
        last_reload_took_ms: last.map(|last| last.took.as_millis().try_into().unwrap_or(u64::MAX)),
        last_reload_error: last.and_then(|last| last.outcome.clone().err()),
        servers_up: count(ServerState::Up),
        servers_down: count(ServerState::Down),
        servers_draining: count(ServerState::Draining),
        servers_in_maintenance: count(ServerState::Maintenance),
        servers_with_last_connections: snapshot.removals,
        apps_left_out: snapshot
            .left_out
            .iter()
            .map(|app| HaproxyApp { app: app.to_string() })
            .collect(),
        diagnostics: snapshot
            .diagnostics
            .iter()
            .map(|diagnostic| HaproxyDiagnostic {
                cause: diagnostic.cause.to_owned(),
                detail: diagnostic.detail.clone(),
            })
            .collect(),
        old_workers: found
            .workers
            .iter()
            .filter(|worker| worker.is_old)
            .map(|worker| HaproxyWorker {
                pid: worker.pid,
                age_seconds: worker.age.as_secs(),
                connections: worker.connections,
            })
            .collect(),
    };
    serde_json::to_string_pretty(&status).unwrap_or_default()
}
