//! Another datacenter, whose names are answered from a table of its own.

use crate::table::Table;
use rutter_core::CatalogReader;
use std::fmt;
use std::sync::Arc;

/// Another datacenter.
#[derive(Clone)]
pub(crate) struct Other {
    /// Its name, in lower case.
    pub name: String,
    pub table: Arc<Table>,
    /// Provides the rows that the table lacks.
    pub reader: Arc<dyn CatalogReader>,
}

impl fmt::Debug for Other {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.name)
    }
}

impl Other {
    /// The age that responses state; 0 while its leader is reached.
    pub fn age_s(&self) -> u32 {
        let contact = self.reader.contact();
        if contact.has_leader {
            0
        } else {
            u32::try_from(contact.age.as_secs()).unwrap_or(u32::MAX)
        }
    }
}
