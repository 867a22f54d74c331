//! What a day has shown, and how a reader is told.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cast::Service;
use crate::chronicle::{Chronicle, Note};
use crate::day::CHRONICLE_FILE;
use crate::judge::{Finding, Rule, Subject, judge};
use crate::known::{self, KnownFailure};
use crate::plan::{Pairs, Plan};
use crate::stalls::has_unsettled_the_servers;

/// A day that was judged.
pub struct Verdict {
    pub plan: Plan,
    /// Has the chronicle and the logs of the nodes.
    pub directory: PathBuf,
    pub pairs: Pairs,
    /// The machine was too busy, so the day shows nothing about the product. It then has no symptoms and no pairs.
    pub is_starved: bool,
    pub symptoms: Vec<Symptom>,
    notes: Vec<Note>,
}

/// The findings of a day that a reader would call one thing. Many clients usually see the same fault.
pub struct Symptom {
    pub kind: SymptomKind,
    pub known: Option<&'static KnownFailure>,
    /// The earliest comes first.
    findings: Vec<Finding>,
}

/// By this a symptom is recognised when its day is replayed with fewer mishaps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SymptomKind {
    rule: Rule,
    service: Option<Service>,
    known_as: Option<&'static str>,
}

impl Verdict {
    /// Judges the day whose files are in this directory.
    pub fn of(plan: &Plan, directory: &Path) -> Result<Verdict> {
        let file = directory.join(CHRONICLE_FILE);
        let text = std::fs::read(&file).with_context(|| format!("read {}", file.display()))?;
        let chronicle: Chronicle = serde_json::from_slice(&text)?;

        Ok(Verdict::from_chronicle(plan, directory, chronicle))
    }

    fn from_chronicle(plan: &Plan, directory: &Path, chronicle: Chronicle) -> Verdict {
        let mut symptoms = symptoms(&chronicle);

        // A cluster that has kept its promises despite the elections has passed.
        let is_starved = chronicle.is_starved_at_dawn
            || chronicle.longest_stall > starvation::LONGEST_STALL
            || (!symptoms.is_empty() && has_unsettled_the_servers(&chronicle));
        if is_starved {
            symptoms.clear();
        }

        let pairs = if is_starved { Pairs::default() } else { Pairs::of_day(&chronicle) };

        Verdict {
            plan: plan.clone(),
            directory: directory.to_owned(),
            pairs,
            is_starved,
            symptoms,
            notes: chronicle.notes,
        }
    }

    /// The symptoms that fail a run.
    pub fn failures(&self, is_strict: bool) -> impl Iterator<Item = &Symptom> {
        self.symptoms.iter().filter(move |symptom| is_strict || symptom.known.is_none())
    }

    /// One line for the progress of a run.
    pub fn headline(&self) -> String {
        let names: BTreeSet<&str> = self.symptoms.iter().map(Symptom::label).collect();

        let result = match (self.is_starved, names.is_empty()) {
            (true, _) => "not judged, because the machine was too busy".to_owned(),
            (false, true) => "nothing found".to_owned(),
            (false, false) => Vec::from_iter(names).join(", "),
        };
        format!("{}: {result}", self.plan)
    }

    /// The timeline of the day with the symptoms that fail the run, and the command that replays it.
    pub fn report(&self, is_strict: bool) -> String {
        let mut lines: Vec<Note> = self.notes.clone();
        lines.extend(self.failures(is_strict).map(Symptom::note));
        lines.sort_by_key(|line| line.at);

        let kubernetes = if self.plan.has_kubernetes() { ", with Kubernetes" } else { "" };
        let mut report = format!(
            "==== seed {}: protection {:?}{kubernetes}\n",
            self.plan.seed,
            self.plan.protection()
        );

        // Writing to a string cannot fail.
        for Note { at, text } in lines {
            let _ = writeln!(report, "{:6.1} s  {text}", at.as_secs_f64());
        }
        let _ = writeln!(report, "logs: {}", self.directory.display());
        let _ = writeln!(report, "replay: cargo xtask soak bad-days {}", self.plan);

        report
    }
}

impl Symptom {
    fn label(&self) -> &'static str {
        self.known.map_or("NEW", |known| known.name)
    }

    fn note(&self) -> Note {
        let first = &self.findings[0];
        let mut text = format!("FINDING ({}): {}\n          ", self.label(), first.rule);

        // Writing to a string cannot fail.
        let _ = match &first.subject {
            Subject::Answers { observer, service, .. } => write!(text, "{service}, {observer}: "),
            Subject::Trouble(trouble) => write!(text, "{trouble:?}: "),
            Subject::Damage(_) | Subject::Cluster => Ok(()),
        };
        text += &first.detail;

        let observers = self.findings[1..].iter().filter_map(|finding| match finding.subject {
            Subject::Answers { observer, .. } => Some(observer.to_string()),
            _ => None,
        });
        let others = Vec::from_iter(BTreeSet::from_iter(observers));
        if !others.is_empty() {
            let _ = write!(text, "\n          also seen by {}", others.join(", "));
        }

        Note { at: first.at, text }
    }
}

fn symptoms(chronicle: &Chronicle) -> Vec<Symptom> {
    let mut symptoms = BTreeMap::new();

    for finding in judge(chronicle) {
        let known = known::explanation(chronicle, &finding);
        let service = match finding.subject {
            Subject::Answers { service, .. } => Some(service),
            _ => None,
        };
        let kind =
            SymptomKind { rule: finding.rule, service, known_as: known.map(|known| known.name) };

        let new = || Symptom { kind, known, findings: Vec::new() };
        symptoms.entry(kind).or_insert_with(new).findings.push(finding);
    }

    symptoms.into_values().collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cast::Node;
    use crate::chronicle::{HealthReport, ReportEntry, Span};

    #[test]
    #[ignore = "full tier: bad days"]
    fn a_starved_day_blames_the_product_for_nothing() {
        let alarm = |second| HealthReport {
            server: Node::S1,
            span: Span::before(Duration::from_secs(second), Duration::ZERO),
            entries: vec![ReportEntry::default()],
        };
        let verdict = |longest_stall, stalls: u64, elections: u64| {
            let health_reports = vec![alarm(0), alarm(60)];
            let mut chronicle = Chronicle { health_reports, longest_stall, ..Chronicle::default() };
            chronicle.watched.to = Duration::from_secs(60);
            chronicle.stalls.extend((0..stalls).map(Duration::from_secs));
            chronicle.store.terms.extend((0..elections).map(|term| (term, Duration::ZERO)));

            Verdict::from_chronicle(
                &Plan { seed: 1, mishaps: Vec::new() },
                Path::new("day"),
                chronicle,
            )
        };

        assert_eq!(verdict(Duration::ZERO, 0, 0).failures(false).count(), 1);
        assert_eq!(verdict(2 * starvation::LONGEST_STALL, 0, 0).failures(true).count(), 0);

        assert!(verdict(Duration::ZERO, 31, 3).is_starved);
        assert!(!verdict(Duration::ZERO, 30, 9).is_starved);
        assert!(!verdict(Duration::ZERO, 60, 2).is_starved);
    }
}
