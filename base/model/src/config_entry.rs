//! Consul's config entries, which are stored and returned. Only xDS reads a few of their fields.

use crate::Text;

/// A config entry. Kind and name identify it, without case.
///
/// Source: Consul, "Config HTTP API".
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConfigEntry {
    /// The kind, such as `service-defaults`.
    pub kind: Text,
    /// The name.
    pub name: Text,
    /// All fields, as the API that wrote the entry encoded them. Equal entries have the same text.
    pub body: Text,
}

impl ConfigEntry {
    /// The kind of the entries that record an import. Consul's API neither accepts nor lists it.
    pub const IMPORT: &str = "rutter-import";

    /// The name of the entry that each write of that record replaces.
    pub const IMPORT_REVISION: &str = "revision";
}
