//! The error with which an integration rejects a part of the configuration.

use std::fmt;

/// Why a block or an entry of `retry_join` cannot be used. The caller adds where it is configured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError(pub String);

impl fmt::Display for ConfigError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl std::error::Error for ConfigError {}
