//! The permissions for keys that are read as rows, as templates do, and not through `/v1/kv`.

use crate::{Authorizer, Interest};

impl Authorizer {
    /// The right and the name for which `/v1/kv` would refuse to read this. Other rows are filtered, not refused.
    pub fn lacks_for(&self, interest: &Interest) -> Option<(&'static str, String)> {
        match interest {
            Interest::Key(row) => {
                Some(("key:read", row.key.to_string())).filter(|(_, key)| !self.key_read(key))
            }
            Interest::Kv(row) => {
                Some(("key:list", row.key.to_string())).filter(|(_, key)| !self.key_list(key))
            }
            _ => None,
        }
    }
}
