//! Reaps the tombstones of deleted keys when no reader can depend on them any more.
//!
//! Source: Consul keeps tombstones for 15 minutes and reaps them every 30 seconds.

use catalog::View;
use model::{Index, Timestamp};
use std::time::Duration;

/// How often tombstones are reaped.
pub(crate) const PERIOD: Duration = Duration::from_secs(30);

/// How long a tombstone is kept, in milliseconds of log time.
const KEPT_MS: u64 = 15 * 60 * 1000;

/// The index up to which tombstones are old enough to be reaped; `None` if there are none.
pub(crate) fn reapable(view: &View, now: Timestamp) -> Option<Index> {
    view.tombstones()
        .filter(|(_, deleted)| deleted.0.saturating_add(KEPT_MS) <= now.0)
        .map(|(index, _)| index)
        .max()
}
