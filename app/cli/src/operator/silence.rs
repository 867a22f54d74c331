//! `rutter operator silence`.

use crate::convention::is_list;
use crate::failure::Outcome;
use crate::output::escaped;
use crate::requests::{Common, cannot};
use crate::{local_time, output};
use clap::Args;
use client::{Client, Query};
use http::Method;

/// Silences findings that are intended.
#[derive(Args)]
#[command(
    long_about = "Silences findings that are intended, in the whole datacenter. They are still shown as silenced, but raise \
                  no alert and no exit code. Without a kind, lists the current findings with their kinds, and the silences.",
    after_help = "Examples:\n  $ rutter operator silence\n  $ rutter operator silence -reason='a test cluster' no-tolerance\n  \
                  $ rutter operator silence -node=edge1 -component=haproxy/edge -for=2h failing\n  \
                  $ rutter operator silence -undo no-tolerance"
)]
pub struct Silence {
    /// The kind of the findings, such as no-tolerance
    kind: Option<String>,
    /// Silence only findings about this node
    #[arg(long, value_name = "NAME", requires = "kind")]
    node: Option<String>,
    /// Silence only findings about this service
    #[arg(long, value_name = "NAME", requires = "kind")]
    service: Option<String>,
    /// Silence only findings of this source or sink
    #[arg(long, value_name = "KIND/NAME", requires = "kind")]
    component: Option<String>,
    /// Why the findings are intended, for other operators
    #[arg(long, value_name = "TEXT", requires = "kind")]
    reason: Option<String>,
    /// Let the silence expire after this time, such as 72h
    #[arg(long = "for", value_name = "DURATION", requires = "kind")]
    lifetime: Option<String>,
    /// Remove the silence that has this kind, node, service and component
    #[arg(long, requires = "kind")]
    undo: bool,
    #[command(flatten)]
    common: Common,
}

impl Silence {
    /// Adds or removes the silence, and prints the result.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let Some(kind) = self.kind.as_ref().filter(|kind| !is_list(kind)) else {
            return list(&client, self.common.format).await;
        };

        let method = if self.undo { Method::DELETE } else { Method::PUT };
        let path = client::path("/v1/rutter/silences/", kind);
        let response = client.request(method, &path, &self.query(), "").await;
        let has_changed: bool =
            response.and_then(|response| response.parse()).map_err(cannot("change the silence"))?;

        if !has_changed {
            return Err("There is no such silence; `rutter operator silence` lists them".into());
        }

        list(&client, self.common.format).await
    }

    fn query(&self) -> Query {
        Query::new()
            .with_some("node", self.node.as_deref())
            .with_some("service", self.service.as_deref())
            .with_some("component", self.component.as_deref())
            .with_some("reason", self.reason.as_deref())
            .with_some("for", self.lifetime.as_deref())
    }
}

/// Prints what is silenced and what is not, so that a silence with a mistyped name is noticed at once.
async fn list(client: &Client, format: output::Format) -> Outcome {
    let response = client.get_typed::<api::Health>("/v1/rutter/health", &Query::new()).await;
    let found = response.map_err(cannot("list the silences"))?;
    let health = found.body;

    let mut text = describe(&health.silences);
    if text.is_empty() {
        text += "Nothing is silenced.";
    }
    if !health.findings.is_empty() {
        text += "\n\nNot silenced:";
    }
    for finding in &health.findings {
        text += &format!("\n- {}: {}", escaped(&finding.kind), cause(finding));
    }

    format.print(&found.json, || text)
}

/// Lists silences under a heading, each with the findings that it covers. The text is empty without silences.
pub(crate) fn describe(silences: &[api::Silence]) -> String {
    if silences.is_empty() {
        return String::new();
    }

    let mut text = "Silenced:".to_owned();
    for silence in silences {
        text += &format!("\n- {}", escaped(&heading(silence)));

        if silence.findings.is_empty() {
            text += "\n  No finding of the cluster matches it now.";
        }
        for finding in &silence.findings {
            text += &format!("\n  {}", cause(finding));
        }
    }
    text
}

/// Begins with the arguments that `-undo` needs.
fn heading(silence: &api::Silence) -> String {
    let mut text = silence.kind.clone();
    for (flag, name) in
        [("node", &silence.node), ("service", &silence.service), ("component", &silence.component)]
    {
        if !name.is_empty() {
            text += &format!(" -{flag}={name}");
        }
    }

    if let Some(expiry) = &silence.expires {
        text += &local_time::sentence(&format!(" until {expiry}"));
    }
    if !silence.reason.is_empty() {
        text += &format!(" ({})", silence.reason);
    }
    text
}

fn cause(finding: &api::HealthFinding) -> String {
    local_time::sentence(&escaped(&finding.cause))
}
