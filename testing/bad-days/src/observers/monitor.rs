//! The monitoring, which reads at each server what `rutter operator health` prints, and the Raft term.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::background::repeat;
use crate::cast::Node;
use crate::chronicle::{HealthReport, ReportEntry};
use crate::site::{Machine, Token};
use crate::stage::Stage;

const PAUSE: Duration = Duration::from_secs(3);

/// The report waits for servers that do not respond.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn watch(stage: Stage, server: Node) -> Result<()> {
    repeat(PAUSE, || {
        let report = report(stage, server);
        stage.diary.chronicle().health_reports.push(report);

        if let Ok(term) = term(stage) {
            let now = stage.diary.now();
            stage.diary.chronicle().store.terms.entry(term).or_insert(now);
        }
        Ok(())
    })
}

/// Asks the server on this machine.
pub(super) fn report(stage: Stage, server: Node) -> HealthReport {
    let asked = stage.diary.now();
    let entries = findings(stage).unwrap_or_else(|error| {
        vec![ReportEntry { text: format!("{error:#}"), ..ReportEntry::default() }]
    });

    HealthReport { server, span: stage.diary.since(asked), entries }
}

fn findings(stage: Stage) -> Result<Vec<ReportEntry>> {
    let mut report = get(stage, "/v1/rutter/health")?;
    let mut entries: Vec<ReportEntry> = serde_json::from_value(report["Findings"].take())?;

    entries.retain(|entry| !is_only_about_copied_wiki(&entry.text));
    Ok(entries)
}

fn term(stage: Stage) -> Result<u64> {
    let agent = get(stage, "/v1/agent/self")?;

    Ok(agent["Stats"]["raft"]["term"].as_str().context("the server states no term")?.parse()?)
}

fn get(stage: Stage, path: &str) -> Result<Value> {
    let token = stage.site.secret(Token::Monitor);
    let mut client = Machine::local_client().timeout(TIMEOUT);

    client.send_with("GET", path, &[("X-Consul-Token", &token)], b"")?.expect_status(200)?.json()
}

/// Every day has an app that claims the wiki's host name. Its finding is true and never ends, so it must count neither
/// as noise nor as the report of a mishap. One text can name several causes.
fn is_only_about_copied_wiki(text: &str) -> bool {
    let causes = text.matches(" reports: ").count();
    causes > 0 && text.matches("wiki-test: label HAPROXY_0_VHOST: ").count() == causes
}
