//! Diagnostics in responses, grouped by cause.

use crate::problem::Problem;
use http::StatusCode;
use rutter_core::Finding;
use serde::Serialize;
use std::collections::BTreeMap;

/// The most diagnostics with the same cause that are listed.
const MAX_DETAILS: usize = 10;

/// All diagnostics with the same cause.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct DiagnosticJson<'r> {
    cause: &'r str,
    count: usize,
    details: Vec<&'r str>,
}

/// Groups diagnostics by cause.
pub fn by_cause(diagnostics: &[Finding]) -> Vec<DiagnosticJson<'_>> {
    let mut causes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for diagnostic in diagnostics {
        causes.entry(diagnostic.cause).or_default().push(&diagnostic.detail);
    }
    let shape = |(cause, mut details): (_, Vec<_>)| {
        let count = details.len();
        details.truncate(MAX_DETAILS);
        DiagnosticJson { cause, count, details }
    };
    causes.into_iter().map(shape).collect()
}

/// The error for a request that a sink could not answer.
pub fn failure(Finding { cause, detail, .. }: Finding) -> Problem {
    let text = format!("{cause}: {detail}");
    Problem::Own { status: StatusCode::INTERNAL_SERVER_ERROR, code: "", text }
}
