//! Consul's config entries, which are stored and returned but have no effect.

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
