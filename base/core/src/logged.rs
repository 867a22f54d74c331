//! Remembers which diagnostics were logged, so that each is logged once while it lasts.

use crate::Finding;
use std::collections::BTreeSet;

/// How many new diagnostics are logged at a time; `rutter sources` and `rutter sinks` list them all.
const MAX_LOGGED: usize = 10;

/// The diagnostics at the last call of [`LoggedDiagnostics::update`].
#[derive(Debug, Default)]
pub struct LoggedDiagnostics(BTreeSet<Finding>);

impl LoggedDiagnostics {
    /// Takes the current diagnostics. Returns those to log, and whether there were some before and none now.
    pub fn update<'c>(
        &mut self,
        current: impl IntoIterator<Item = &'c Finding>,
    ) -> (Vec<Finding>, bool) {
        let current: BTreeSet<Finding> = current.into_iter().cloned().collect();
        let new = current.difference(&self.0).take(MAX_LOGGED).cloned().collect();
        let is_over = current.is_empty() && !self.0.is_empty();
        self.0 = current;
        (new, is_over)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diagnostic_is_logged_once_while_it_lasts() {
        let diagnostic = |n: usize| Finding::failure("late", n.to_string());
        let mut logged = LoggedDiagnostics::default();
        assert_eq!(logged.update([]), (vec![], false));
        assert_eq!(logged.update(&[diagnostic(1)]), (vec![diagnostic(1)], false));
        assert_eq!(logged.update(&[diagnostic(1), diagnostic(2)]), (vec![diagnostic(2)], false));
        assert_eq!(logged.update([]), (vec![], true));
        let many: Vec<Finding> = (0..50).map(diagnostic).collect();
        assert_eq!(logged.update(&many).0.len(), MAX_LOGGED);
    }
}
