//! An operation such as a restore or a rotation succeeds once the other mishaps are over.

use super::{Finding, Rule, TROUBLED_BOUND};
use crate::chronicle::{Chronicle, Refusal};

pub(super) fn findings(chronicle: &Chronicle) -> impl Iterator<Item = Finding> {
    let lasting = chronicle.refusals.iter().filter(|refusal| !is_explained(chronicle, refusal));

    lasting.map(|Refusal { mishap, at, error, .. }| {
        Finding::of_cluster(Rule::OperationsSucceed, *at, format!("{mishap}: {error}"))
    })
}

/// Whether the operator gave up while another mishap lasted, or before a remedy that the cluster had asked for.
fn is_explained(chronicle: &Chronicle, refusal: &Refusal) -> bool {
    let mut others = chronicle.mishaps.iter().filter(|episode| episode.mishap != refusal.mishap);

    !refusal.is_final
        && others.any(|other| other.is_complete && other.span.to + TROUBLED_BOUND > refusal.at)
}
