//! Requests from an operator to the process.

use crate::BoxFuture;

/// Why the configuration was not reloaded. Nothing changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ReloadError(pub String);

/// Controls the process.
pub trait Lifecycle: Send + Sync {
    /// Starts an orderly shutdown and returns immediately; further calls have no effect.
    fn leave(&self);

    /// Reads the whole configuration again, and then applies the settings that can be changed at
    /// runtime.
    fn reload(&self) -> BoxFuture<'_, Result<(), ReloadError>>;

    /// Replaces one of the agent's tokens. After an error, which an operator must act on, nothing has changed.
    fn set_token(
        &self,
        of: crate::TokenUse,
        secret: model::acl::Secret,
    ) -> BoxFuture<'_, Result<(), SetTokenError>>;

    /// The metadata of this node, if a reload has set it.
    fn node_meta(&self) -> Option<model::TextMap> {
        None
    }

    /// Protects the running cluster; `None` if this node cannot reach others.
    fn securing(&self) -> Option<std::sync::Arc<dyn crate::Securing>> {
        None
    }
}

/// Why one of the agent's tokens was not replaced.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SetTokenError(pub String);
