//! Finds the fewest mishaps of a day that still show a symptom.

use crate::plan::Plan;
use crate::verdict::{SymptomKind, Verdict};

/// Replays every single mishap of the day, then every pair, and so on. `None` if no smaller day shows the symptom.
///
/// Leaving out one mishap at a time would need fewer days, but more rounds, and a round takes as long as a day.
pub fn reduce(
    plan: &Plan,
    symptom: SymptomKind,
    mut replay: impl FnMut(Vec<Plan>) -> Vec<Verdict>,
) -> Option<Verdict> {
    let shows_it = |verdict: &Verdict| verdict.symptoms.iter().any(|shown| shown.kind == symptom);

    (1..plan.mishaps.len()).find_map(|size| replay(plan.parts(size)).into_iter().find(shows_it))
}
