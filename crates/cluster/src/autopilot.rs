//! The configuration of autopilot that is in effect: the one that an operator has stored, otherwise this server's own.
//!
//! The server's own is never written to the log, so that it does not raise the format of the data.

use catalog::{AUTOPILOT_CREATED, View};
use model::{Autopilot, Index};
use seams::{Consistency, MembershipError, Reader};
use std::sync::Arc;

/// Where a server finds the configuration.
pub(crate) struct Settings {
    pub reader: Arc<dyn Reader>,
    /// From the server's configuration.
    pub configured: Autopilot,
}

impl Settings {
    /// The configuration and the index of its last change; unless `is_stale`, with every acknowledged change.
    pub async fn read(&self, is_stale: bool) -> Result<(Autopilot, Index), MembershipError> {
        if !is_stale {
            let confirmed = self.reader.current(Consistency::Default).await;
            confirmed.map_err(|_| MembershipError::NoLeader)?;
        }
        Ok(self.of(&self.reader.view()))
    }

    fn of(&self, view: &View) -> (Autopilot, Index) {
        let stored = view.autopilot().map(|row| (row.claim.clone(), row.modified));
        stored.unwrap_or_else(|| (self.configured.clone(), AUTOPILOT_CREATED))
    }
}
