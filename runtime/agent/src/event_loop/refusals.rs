//! Publishes why registrations are not in the catalog, from the results of anti-entropy.

use crate::sync::MAX_RETRY;
use rutter_core::{Finding, Reporter};
use std::time::Duration;

/// A full pass follows within `MAX_RETRY` of a refusal, so a finding is listed only once that pass has confirmed it.
const DELAY: Duration = MAX_RETRY.saturating_add(Duration::from_secs(5));

pub(super) struct Refusals {
    reporter: Reporter,
    /// Whether any is published. Only a full pass can end it.
    pub are_pending: bool,
}

impl Refusals {
    pub fn new() -> Refusals {
        Refusals { reporter: Reporter::after(DELAY), are_pending: false }
    }

    pub fn update(&mut self, findings: Vec<Finding>, is_full_pass: bool) {
        // A partial pass knows nothing about the other registrations, so it must not replace their findings.
        if is_full_pass || !self.are_pending && !findings.is_empty() {
            self.are_pending = !findings.is_empty();
            self.reporter.set(findings);
        }
    }
}
