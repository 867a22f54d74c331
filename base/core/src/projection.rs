//! Data that is derived from each view before the view is visible to others.

use catalog::{Touched, View};
use std::sync::Arc;

/// Data derived from the catalog that must never be older than the catalog, such as encoded DNS
/// records.
///
/// The publisher calls it for one batch after the other, before it confirms the write and wakes the
/// waiters. So a client that wrote something sees it here, too.
pub trait Projection: Send + Sync {
    /// Updates the data for the new view. Only the keys in `touched` can differ from the previous view.
    fn publish(&self, view: &Arc<View>, touched: &Touched);
}
