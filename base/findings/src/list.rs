//! Orders lists of findings, and bounds what one node contributes to the list of the cluster.

use crate::{Component, Finding};
use std::collections::BTreeMap;

/// The most findings that one node publishes.
pub const MAX_FINDINGS_OF_NODE: usize = 32;

/// The most bytes of a published detail or remedy.
const MAX_TEXT: usize = 600;

/// The most bytes of a name in the subject of a published finding.
const MAX_NAME: usize = 256;

const ELLIPSIS: char = '…';

/// Sorts by kind, the worst first, and within a kind by severity and subject.
pub fn sort_worst_first(findings: &mut [Finding]) {
    findings.sort_by(|one, other| rank(one).cmp(&rank(other)));
}

fn rank(finding: &Finding) -> impl Ord {
    (finding.kind, finding.severity, &finding.subject, finding)
}

/// What may leave a node: at most [`MAX_FINDINGS_OF_NODE`] findings, as single lines of limited length without quoted
/// output. The last one counts those that were left out. A bounded list passes unchanged.
pub fn bounded(mut findings: Vec<Finding>) -> Vec<Finding> {
    if findings.len() > MAX_FINDINGS_OF_NODE {
        findings = in_turns(findings);

        let mut omitted = findings.split_off(MAX_FINDINGS_OF_NODE - 1);
        omitted.sort_by_key(|finding| finding.severity);
        let worst = &omitted[0];

        let count = worst.kind.finding(format!("{} more findings are not listed", omitted.len()));
        let count = count.with_remedy("resolve the listed findings of that node, or read its log");
        findings.push(Finding { severity: worst.severity, ..count });
    }

    findings.into_iter().map(shortened).collect()
}

/// Lets the kinds and components take turns, so that one noisy part does not push out the findings of the others.
fn in_turns(mut findings: Vec<Finding>) -> Vec<Finding> {
    sort_worst_first(&mut findings);

    let mut turns = BTreeMap::new();
    let mut ranked = Vec::new();
    for finding in findings {
        let turn = turns.entry((finding.kind, finding.subject.component.clone())).or_insert(0);
        *turn += 1;
        ranked.push((*turn, finding));
    }

    ranked.sort_by_key(|(turn, finding)| (*turn, finding.severity));
    ranked.into_iter().map(|(_, finding)| finding).collect()
}

fn shortened(mut finding: Finding) -> Finding {
    finding.detail = one_line(finding.public_detail(), MAX_TEXT);
    finding.quotes_output = false;
    finding.remedy = finding.remedy.map(|remedy| one_line(&remedy, MAX_TEXT));

    let subject = &mut *finding.subject;
    for name in [&mut subject.service, &mut subject.node, &mut subject.instance, &mut subject.route]
    {
        *name = one_line(name, MAX_NAME);
    }
    if let Some(Component::Source(name) | Component::Sink(name)) = &mut subject.component {
        *name = one_line(name, MAX_NAME);
    }

    finding
}

/// Details quote other systems and end up on terminals, so they lose their control characters.
fn one_line(text: &str, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text.replace(char::is_control, " ");
    }

    let start = &text[..text.floor_char_boundary(max_bytes - ELLIPSIS.len_utf8())];
    format!("{}{ELLIPSIS}", start.replace(char::is_control, " "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FindingKind;

    #[test]
    fn a_noisy_part_is_counted_and_hides_no_other() {
        let mut all = Vec::from_iter((0..1000).map(|n| Finding::failure("late", n.to_string())));
        let quiet = FindingKind::BadInput.finding("a label");
        all.push(quiet.clone());

        let listed = bounded(all);

        assert_eq!(listed.len(), MAX_FINDINGS_OF_NODE);
        assert!(listed.contains(&quiet));
        assert_eq!(listed.last().unwrap().detail, "970 more findings are not listed");
        assert_eq!(bounded(listed.clone()), listed);
    }

    #[test]
    fn a_detail_leaves_its_node_as_one_short_line_without_output() {
        let failure = |detail: &str| Finding::failure("late", detail.to_owned());

        for (finding, expected) in [
            (failure("a\nb\x1b[2J"), "a b [2J".to_owned()),
            (failure(&"é".repeat(300)), "é".repeat(300)),
            (failure(&"é".repeat(301)), "é".repeat(298) + "…"),
            (failure("hunter2").quoting_output(), "the output stays on that node".to_owned()),
        ] {
            assert_eq!(bounded(vec![finding])[0].detail, expected);
        }
    }
}
