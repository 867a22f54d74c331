//! The monitoring, which reads at each server what `rutter operator health` prints.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::background::repeat;
use crate::cast::Node;
use crate::chronicle::HealthReport;
use crate::site::{Machine, Token};
use crate::stage::Stage;

const PAUSE: Duration = Duration::from_secs(2);

/// The report waits for servers that do not respond.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn watch(stage: Stage, server: Node) -> Result<()> {
    repeat(PAUSE, || {
        let asked = stage.diary.now();
        let texts = findings(stage).unwrap_or_else(|error| vec![format!("{error:#}")]);

        let report = HealthReport { server, span: stage.diary.since(asked), texts };
        stage.diary.chronicle().health_reports.push(report);
        Ok(())
    })
}

fn findings(stage: Stage) -> Result<Vec<String>> {
    let token = stage.site.secret(Token::Monitor);
    let mut client = Machine::local_client().timeout(TIMEOUT);

    let response =
        client.send_with("GET", "/v1/rutter/health", &[("X-Consul-Token", &token)], b"")?;
    let report = response.expect_status(200)?.json()?;

    let findings = report["Findings"].as_array().context("the report has no findings")?;
    let texts = findings.iter().filter_map(|finding| finding["Text"].as_str());

    Ok(texts.filter(|text| !is_only_about_copied_wiki(text)).map(str::to_owned).collect())
}

/// Every day has an app that claims the wiki's host name. Its finding is true and never ends, so it must count neither
/// as noise nor as the report of a mishap. One text can name several causes.
fn is_only_about_copied_wiki(text: &str) -> bool {
    let causes = text.matches(" reports: ").count();
    causes > 0 && text.matches("wiki-test: label HAPROXY_0_VHOST: ").count() == causes
}
