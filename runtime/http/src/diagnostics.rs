//! Diagnostics in responses, grouped by cause.

use crate::problem::Problem;
use api::Diagnostic;
use http::StatusCode;
use rutter_core::Finding;
use std::collections::BTreeMap;

/// The most diagnostics with the same cause that are listed.
const MAX_DETAILS: usize = 10;

/// Groups diagnostics by cause.
pub fn by_cause(diagnostics: &[Finding]) -> Vec<Diagnostic> {
    let mut causes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for diagnostic in diagnostics {
        causes.entry(diagnostic.cause).or_default().push(&diagnostic.detail);
    }

    let groups = causes.into_iter().map(|(cause, details)| Diagnostic {
        cause: cause.to_owned(),
        count: details.len(),
        details: details.into_iter().take(MAX_DETAILS).map(str::to_owned).collect(),
    });
    groups.collect()
}

/// The error for a request that a sink could not answer.
pub fn failure(Finding { cause, detail, .. }: Finding) -> Problem {
    let text = format!("{cause}: {detail}");
    Problem::Own { status: StatusCode::INTERNAL_SERVER_ERROR, code: "", text }
}
