//! Tells the cluster how the program has ended.
//!
//! The report is a critical check, so the same write also takes the instance out of use. Decision 0072.

use super::program::Exit;
use super::trouble::within;
use catalog::ending::{Ending, EndingKind};
use catalog::fact_texts::report_name;
use client::{Client, ClientError, Query, path};
use serde_json::json;
use std::time::Duration;

/// How long a request about an earlier wrapper may delay the start. A slow agent writes the report later.
const REPORT_LIMIT: Duration = Duration::from_secs(1);

/// Describes an exit. Whatever a program does after it was asked to stop is no crash.
pub fn of_exit(exit: Exit, is_planned: bool) -> Ending {
    let (kind, text) = match exit {
        Exit::Code(code) if is_planned => {
            (EndingKind::Stopped, format!("was stopped as planned (status {code})"))
        }
        Exit::Signal(signal) if is_planned => {
            (EndingKind::Stopped, format!("was stopped as planned ({signal})"))
        }
        Exit::Code(0) => (EndingKind::Finished, "exited with status 0".to_owned()),
        Exit::Code(code) => (EndingKind::Crashed, format!("exited with status {code}")),
        Exit::Signal(signal) => (EndingKind::Crashed, format!("was killed by {signal}")),
    };

    Ending { kind, text }
}

/// Describes a failed start by the wrapper's exit status. The command line stays out of the catalog.
pub fn of_failed_start(code: u8) -> Ending {
    Ending { kind: EndingKind::Crashed, text: format!("could not be started (status {code})") }
}

/// Adds the report to an instance. A failure costs only the cause.
pub async fn report(client: &Client, instance: &str, ending: &Ending) -> Result<(), ClientError> {
    // A guess about an earlier wrapper must not replace what that wrapper has reported.
    let suffix = if ending.kind == EndingKind::Lost { "lost" } else { "end" };
    let check = json!({
        "ID": format!("run:{instance}:{suffix}"),
        "ServiceID": instance,
        "Name": report_name(ending.kind),
        "Notes": ending.text,
        "TTL": "24h",
    });

    // An agent of 0.3 refuses an unknown member of the body, but ignores an unknown parameter.
    let query = Query::new().with("ending", ending.kind.name());

    client.put("/v1/agent/check/register", &query, check.to_string()).await.map(drop)
}

/// Reports an earlier wrapper as lost if its instance is still there. A quick restart comes before its heartbeat expires.
pub async fn report_predecessor(client: &Client, instance: &str) {
    let path = path("/v1/agent/service/", instance);

    if within(REPORT_LIMIT, client.get(&path, &Query::new())).await.is_ok() {
        super::warn(&format!(
            "replacing the registered instance {instance}; programs that run at the same time need different ids"
        ));
        let _ = within(REPORT_LIMIT, report(client, instance, &Ending::lost())).await;
    }
}
