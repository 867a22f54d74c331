//! Hides the names and details that a token with `operator:read` may not read.
//!
//! No finding is dropped, because a hidden fault must not look like a healthy cluster.

use super::name;
use catalog::Authorizer;
use catalog::Silence;
use consul_api::autopilot::Server;
use rutter_core::{Finding, FindingKind, sort_worst_first};

const HIDDEN_NODE: &str = "at least one node that the token may not read";
const HIDDEN_NAME: &str = "<hidden>";

/// What one viewer may see.
pub(super) struct Visibility<'v> {
    pub servers: &'v [Server],
    pub permissions: &'v Authorizer,
}

impl Visibility<'_> {
    /// The findings as the viewer sees them, the worst first and each once.
    pub fn findings(&self, findings: Vec<Finding>) -> Vec<Finding> {
        let mut visible = Vec::from_iter(findings.into_iter().map(|it| self.finding(it)));
        sort_worst_first(&mut visible);
        visible.dedup_by(|one, other| {
            one.kind == other.kind && one.subject == other.subject && one.detail == other.detail
        });
        visible
    }

    fn finding(&self, mut finding: Finding) -> Finding {
        if !self.shows_node(&finding.subject.node) {
            let Finding { kind, severity, .. } = finding;
            return Finding { severity, ..kind.finding(format!("{}: {HIDDEN_NODE}", kind.word())) };
        }

        if !self.permissions.agent_read(&finding.subject.node) {
            hide_configuration(&mut finding);
        }
        finding.redact(
            |node| self.permissions.agent_read(node),
            |service| self.shows_service(service),
        );
        if !self.shows_service(&finding.subject.service) {
            finding.subject.hide_service();
        }

        finding
    }

    /// A silence as the viewer sees it. Its reason is hidden with a name, which it may repeat.
    pub fn silence(&self, mut silence: Silence) -> Silence {
        if !self.shows_node(&silence.node) {
            HIDDEN_NAME.clone_into(&mut silence.node);
            silence.reason.clear();
        }
        if !self.shows_service(&silence.service) {
            HIDDEN_NAME.clone_into(&mut silence.service);
            silence.reason.clear();
        }

        silence
    }

    /// `operator:read` includes the names of servers, but not the names of other nodes.
    fn shows_node(&self, node: &str) -> bool {
        node.is_empty()
            || self.servers.iter().any(|server| name(server) == node)
            || self.permissions.node_read(node)
    }

    fn shows_service(&self, service: &str) -> bool {
        service.is_empty() || self.permissions.service_read(service)
    }
}

/// Replaces a detail that can quote a node's configuration. It needs `agent:read`, like the log that has the same text.
fn hide_configuration(finding: &mut Finding) {
    let summary = match finding.kind {
        FindingKind::ReloadRejected => {
            "the last reload was rejected, and the next start may fail too"
        }
        FindingKind::ConfigNotApplied => "a part of the configuration is not applied",
        _ => return,
    };

    finding.detail = format!("{}: {summary}", finding.subject.node);
    finding.remedy = Some("read the details with a token that has agent:read".to_owned());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_details_that_can_quote_the_configuration_are_hidden() {
        for (kind, is_shown) in [
            (FindingKind::ReloadRejected, false),
            (FindingKind::ConfigNotApplied, false),
            (FindingKind::DiskLow, true),
        ] {
            let mut finding = kind.finding("payments").published_by("s1");
            hide_configuration(&mut finding);

            assert!(finding.detail.starts_with("s1: "), "{finding:?}");
            assert_eq!(finding.detail.contains("payments"), is_shown, "{finding:?}");
        }
    }
}
