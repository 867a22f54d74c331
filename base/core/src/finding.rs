//! Lets any part of this process publish findings, and end them. Decision 0050.
//!
//! The list of reporters is global, like the log beside which it is used: its subject is the process, which is one node to
//! its operator. So a part needs no wiring to report something. Nothing here runs in the background; readers apply the
//! delays.

pub use findings::{
    Component, Finding, FindingKind, MAX_FINDINGS_OF_NODE, Severity, Subject, bounded,
    sort_worst_first,
};

use algorithms::sync::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, Instant};

/// Longer than an election or a reconnection, which need no operator.
const USUAL_DELAY: Duration = Duration::from_secs(10);

/// The reporters that have had a finding.
static REPORTERS: Mutex<Vec<Weak<Mutex<Reported>>>> = Mutex::new(Vec::new());

/// Publishes the findings of one part of this node. They end when it is dropped.
///
/// Details reach every reader with `operator:read`, after the name of this node.
#[derive(Debug)]
pub struct Reporter {
    delay: Duration,
    /// Created with the first finding, so that a healthy part takes no lock.
    reported: OnceLock<Arc<Mutex<Reported>>>,
}

impl Reporter {
    /// A reporter whose findings are listed once they have lasted for 10 s.
    pub const fn new() -> Reporter {
        Reporter::after(USUAL_DELAY)
    }

    /// A reporter without a delay, for faults that do not end by themselves.
    pub const fn immediate() -> Reporter {
        Reporter::after(Duration::ZERO)
    }

    /// A reporter whose findings are listed once they have lasted for `delay`.
    pub const fn after(delay: Duration) -> Reporter {
        Reporter { delay, reported: OnceLock::new() }
    }

    /// Replaces the findings of this reporter. A change of only the detail, remedy or severity does not restart the delay.
    pub fn set(&self, findings: impl IntoIterator<Item = Finding>) {
        let findings = Vec::from_iter(findings);
        if findings.is_empty() {
            self.clear();
        } else {
            lock(self.register()).set(findings, Instant::now());
        }
    }

    /// Ends all findings of this reporter.
    pub fn clear(&self) {
        if let Some(reported) = self.reported.get() {
            lock(reported).faults.clear();
        }
    }

    /// Records an occurrence of a fault whose end cannot be observed. It is listed once its occurrences span the delay, and
    /// ends when there has been none for `lasts`. Beyond [`MAX_FINDINGS_OF_NODE`] such faults, new ones are ignored.
    pub fn repeat(&self, finding: Finding, lasts: Duration) {
        lock(self.register()).repeat(finding, lasts, Instant::now());
    }

    fn register(&self) -> &Mutex<Reported> {
        self.reported.get_or_init(|| {
            let reported = Arc::new(Mutex::new(Reported::new(self.delay)));

            let mut reporters = lock(&REPORTERS);
            reporters.retain(|other| other.strong_count() > 0);
            reporters.push(Arc::downgrade(&reported));

            reported
        })
    }
}

impl Default for Reporter {
    fn default() -> Reporter {
        Reporter::new()
    }
}

/// The findings that the parts of this process publish now, [`bounded`] and without the name of the node.
pub fn published_findings() -> Vec<Finding> {
    let reporters = Vec::from_iter(lock(&REPORTERS).iter().filter_map(Weak::upgrade));
    let now = Instant::now();

    let mut findings = Vec::new();
    for reported in reporters {
        findings.extend(lock(&reported).listed(now).cloned());
    }

    sort_worst_first(&mut findings);
    findings.dedup();
    bounded(findings)
}

/// The state of one reporter.
#[derive(Debug)]
struct Reported {
    delay: Duration,
    faults: BTreeMap<FaultKey, Fault>,
}

/// What stays the same while a fault lasts. Details do not, because they contain ages and changing errors.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FaultKey {
    kind: FindingKind,
    cause: &'static str,
    subject: Box<Subject>,
}

#[derive(Debug)]
struct Fault {
    findings: Vec<Finding>,
    since: Instant,
    /// Set for a fault that is known only from its occurrences.
    last: Option<Occurrence>,
}

#[derive(Debug, Clone, Copy)]
struct Occurrence {
    at: Instant,
    lasts: Duration,
}

impl FaultKey {
    fn of(finding: &Finding) -> FaultKey {
        FaultKey { kind: finding.kind, cause: finding.cause, subject: finding.subject.clone() }
    }
}

impl Fault {
    fn new(since: Instant) -> Fault {
        Fault { findings: Vec::new(), since, last: None }
    }

    fn has_ended(&self, now: Instant) -> bool {
        self.last.is_some_and(|last| now - last.at >= last.lasts)
    }

    /// For how long the fault is known to have lasted.
    fn duration(&self, now: Instant) -> Duration {
        self.last.map_or(now, |last| last.at) - self.since
    }
}

impl Reported {
    fn new(delay: Duration) -> Reported {
        Reported { delay, faults: BTreeMap::new() }
    }

    fn set(&mut self, findings: Vec<Finding>, now: Instant) {
        let earlier = std::mem::take(&mut self.faults);

        for finding in findings {
            let key = FaultKey::of(&finding);
            let since = earlier.get(&key).map_or(now, |fault| fault.since);
            self.faults.entry(key).or_insert(Fault::new(since)).findings.push(finding);
        }
    }

    fn repeat(&mut self, finding: Finding, lasts: Duration, now: Instant) {
        self.faults.retain(|_, fault| !fault.has_ended(now));

        let key = FaultKey::of(&finding);
        if self.faults.len() >= MAX_FINDINGS_OF_NODE && !self.faults.contains_key(&key) {
            return;
        }

        let fault = self.faults.entry(key).or_insert(Fault::new(now));
        fault.findings = vec![finding];
        fault.last = Some(Occurrence { at: now, lasts });
    }

    fn listed(&self, now: Instant) -> impl Iterator<Item = &Finding> {
        self.faults
            .values()
            .filter(move |fault| !fault.has_ended(now) && fault.duration(now) >= self.delay)
            .flat_map(|fault| &fault.findings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is one second: `s` sets a finding, `r` repeats one that lasts 3 s, and `c` clears. The delay is 2 s.
    /// `expected` has a `#` for each second in which the finding is listed.
    #[track_caller]
    fn check(calls: &str, expected: &str) {
        let start = Instant::now();
        let mut reported = Reported::new(Duration::from_secs(2));

        let mut listed = String::new();
        for (second, call) in (0..).zip(calls.chars()) {
            let now = start + Duration::from_secs(second);
            let finding = Finding::failure("late", format!("by {second} s"));
            match call {
                's' => reported.set(vec![finding], now),
                'r' => reported.repeat(finding, Duration::from_secs(3), now),
                'c' => reported.set(Vec::new(), now),
                _ => {}
            }
            listed.push(if reported.listed(now).count() == 1 { '#' } else { '.' });
        }

        assert_eq!(listed, expected);
    }

    #[test]
    fn a_finding_is_listed_from_its_delay_until_its_end() {
        check("s.....c.", "..####..");
        check("ssssc", "..##.");
        check("s.cs.cs..", "........#");
        check("r......", ".......");
        check("r.r.r....", "..#####..");
        check("r..r..r..", ".........");
    }

    #[test]
    fn findings_end_with_their_reporter() {
        let finding = FindingKind::Failing.finding("a test");
        let reporter = Reporter::immediate();

        reporter.set([finding.clone()]);
        assert!(published_findings().contains(&finding));

        drop(reporter);
        assert!(!published_findings().contains(&finding));
    }
}
