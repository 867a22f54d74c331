//! A read that is not stale contains every write that was acknowledged before it began, at any server.
//!
//! `linearizable` implies this for its few keys. Comparing indexes finds it for each write.

use catalog::View;
use consensus::sim::Violations;

#[derive(Clone)]
pub(in crate::sim) struct ReadsAreCurrent(pub Violations);

impl ReadsAreCurrent {
    /// Checks the view of a read that began after a write was acknowledged with this index.
    pub fn check(&self, nth: usize, view: &View, acknowledged: u64) {
        let index = view.index().0;
        self.0.check(index >= acknowledged, || {
            format!("server {nth} confirms {index} after {acknowledged} was acknowledged")
        });
    }
}
