//! Complaints in responses, grouped by cause.

use crate::problem::Problem;
use http::StatusCode;
use seams::Complaint;
use serde::Serialize;
use std::collections::BTreeMap;

/// The most complaints with the same cause that are listed.
const MOST_DETAILS: usize = 10;

/// All complaints with the same cause.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ComplaintShape<'r> {
    cause: &'r str,
    count: usize,
    details: Vec<&'r str>,
}

/// Groups complaints by cause.
pub fn by_cause(complaints: &[Complaint]) -> Vec<ComplaintShape<'_>> {
    let mut causes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for complaint in complaints {
        causes.entry(complaint.cause).or_default().push(&complaint.detail);
    }
    let shape = |(cause, mut details): (_, Vec<_>)| {
        let count = details.len();
        details.truncate(MOST_DETAILS);
        ComplaintShape { cause, count, details }
    };
    causes.into_iter().map(shape).collect()
}

/// The error for a request that a sink could not answer.
pub fn failure(Complaint { cause, detail }: Complaint) -> Problem {
    let text = format!("{cause}: {detail}");
    Problem::Own { status: StatusCode::INTERNAL_SERVER_ERROR, code: "", text }
}
