//! Whether this catalog was imported from another system, whose clients bring its indexes with them.
//!
//! The record of an import is stored as config entries of a kind that Consul's API neither accepts nor lists. So it is
//! replicated and backed up, and no client sees it (decision 0033).

use catalog::{ConfigEntryKey, View};
use model::{Index, Tenant};
use rutter_core::CatalogReader;
use std::time::Duration;
use tokio::time::timeout;

/// The kind of the record's entries.
pub const KIND: &str = model::ConfigEntry::IMPORT;

/// The entry that each write of the record replaces.
pub const REVISION: &str = model::ConfigEntry::IMPORT_REVISION;

/// The longest wait of a blocking query with an index that this catalog has not returned. It is not zero, because a
/// client that never lowers its index would repeat its request without a pause.
pub const FOREIGN_WAIT: Duration = Duration::from_secs(1);

/// Whether the record exists. A client agent that cannot fetch it in time assumes that it does not.
pub async fn is_imported(reader: &dyn CatalogReader) -> bool {
    let key = ConfigEntryKey::new(Tenant::DEFAULT, KIND, REVISION);
    let exists = |view: &View| Ok(view.config_entry(&key)?.value.is_some());
    rutter_core::evaluate(reader, reader.view(), 5 * FOREIGN_WAIT, exists).await.unwrap_or(false)
}

/// Waits at most `wait` until this node has reached a client's index, unless that may be of an imported system.
pub async fn catch_up(reader: &dyn CatalogReader, index: Index, wait: Duration) {
    let first = wait.min(FOREIGN_WAIT);
    if timeout(first, reader.reached(index)).await.is_err() && !is_imported(reader).await {
        let _still_behind = timeout(wait - first, reader.reached(index)).await;
    }
}
