//! Whether responses contain an instance, for commands that take it out of use.

use crate::encoded::Part;
use crate::live::Live;
use catalog::{InstanceKey, View};
use rutter_core::Presence;
use std::time::Duration;

impl Live {
    /// Looks the instance up under each of its names, in all zones.
    pub(crate) fn presence_of(&self, view: &View, instance: &InstanceKey) -> Presence {
        let mut presence = Presence::default();
        for (scheme, key, ttl) in self.table.encoder().names_of(view, instance) {
            let longest = ttl.v4.max(ttl.v6).max(ttl.srv).max(ttl.alias);
            presence.ttl = presence.ttl.max(Duration::from_secs(longest.into()));

            let key = key.as_str().as_bytes();
            let Ok(encoded) = self.table.with_part(&Part::of_key(scheme, key)) else { continue };
            let row = encoded.rows(scheme).service(key);
            presence.is_served |= row.is_some_and(|row| row.serves(instance));
        }
        presence
    }
}
