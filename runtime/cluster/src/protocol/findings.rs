//! Lists of findings.

use algorithms::hash::{FNV_START, fnv1a};
use bytes::Bytes;
use prost::Message;
use rutter_core::{Component, Finding, FindingKind, Severity, Subject};
use std::time::Duration;

/// How often an agent sends its findings again while they stay the same.
pub(crate) const REFRESH_PERIOD: Duration = Duration::from_secs(10);

/// The most bytes of an agent's list. The largest bounded list has about 72 kB.
pub(crate) const MAX_REPORT_BYTES: usize = 128 << 10;

#[derive(Message)]
struct Report {
    #[prost(message, repeated, tag = "1")]
    findings: Vec<Listed>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Listed {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    node: String,
    #[prost(string, tag = "3")]
    text: String,
    #[prost(string, optional, tag = "4")]
    remedy: Option<String>,
    /// It is always encoded, because 0.3 would otherwise take the usual severity of the kind.
    #[prost(bool, required, tag = "5")]
    is_note: bool,
    #[prost(string, tag = "6")]
    service: String,
    #[prost(string, tag = "7")]
    instance: String,
    #[prost(string, optional, tag = "8")]
    source: Option<String>,
    #[prost(string, optional, tag = "9")]
    sink: Option<String>,
    #[prost(bool, tag = "10")]
    is_published: bool,
    #[prost(string, tag = "11")]
    route: String,
}

/// The hash by which a list of followers names an agent.
pub(crate) fn follower_key(name: &str) -> u64 {
    fnv1a(FNV_START, model::Folded::new(name).as_str().as_bytes())
}

/// Encodes findings for another node.
pub(crate) fn encode(findings: Vec<Finding>) -> Bytes {
    Report { findings: findings.into_iter().map(Listed::new).collect() }.encode_to_vec().into()
}

/// Decodes findings, and skips the kinds that this version does not know.
pub(crate) fn decode(bytes: Bytes) -> Vec<Finding> {
    let report = Report::decode(bytes).unwrap_or_default();
    report.findings.into_iter().filter_map(Listed::read).collect()
}

impl Listed {
    pub fn new(finding: Finding) -> Listed {
        let text = finding.public_detail().to_owned();
        let Subject { service, node, instance, route, component } = *finding.subject;
        let (source, sink) = match component {
            Some(Component::Source(name)) => (Some(name), None),
            Some(Component::Sink(name)) => (None, Some(name)),
            None => (None, None),
        };

        Listed {
            kind: finding.kind.word().to_owned(),
            node,
            text,
            remedy: finding.remedy,
            is_note: finding.severity == Severity::Note,
            service,
            instance,
            route,
            source,
            sink,
            is_published: finding.is_published,
        }
    }

    pub fn read(self) -> Option<Finding> {
        let Listed {
            kind,
            node,
            text,
            remedy,
            is_note,
            service,
            instance,
            route,
            source,
            sink,
            is_published,
        } = self;
        let kind = FindingKind::named(&kind)?;

        let severity = if is_note { Severity::Note } else { Severity::Problem };
        let component = source.map(Component::Source).or(sink.map(Component::Sink));
        let subject = Box::new(Subject { service, node, instance, route, component });

        Some(Finding { severity, subject, remedy, is_published, ..kind.finding(text) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_arrives_with_its_severity_subject_and_remedy() {
        let finding = FindingKind::Failing
            .finding("it fails")
            .published_by("n1")
            .about_service("web")
            .about_instance("web-1")
            .about_component(Component::Sink("haproxy/edge".to_owned()))
            .with_remedy("wait")
            .into_note();

        assert_eq!(decode(encode(vec![finding.clone()])), [finding]);
    }

    #[test]
    fn a_kind_of_a_newer_version_is_skipped() {
        let known = FindingKind::NoVote.about("n1", "x".to_owned());
        let newer = Listed { kind: "new".to_owned(), ..Listed::default() };
        let report = Report { findings: vec![Listed::new(known.clone()), newer] };

        assert_eq!(decode(report.encode_to_vec().into()), [known]);
    }
}
