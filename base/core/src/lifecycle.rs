//! Requests from an operator to the process.

use crate::BoxFuture;

/// Why the configuration was not reloaded. Nothing changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ReloadError(pub String);

/// Why the agent was not restarted. It keeps running.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RestartError(pub String);

/// The outcome of a reload that was accepted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reloaded {
    /// What was not applied, and why, as clauses.
    pub warnings: Vec<String>,
}

/// How the ports of this node are secured at the moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PortSecurity {
    /// Whether gossip without the key is still accepted, as it is during `operator secure`.
    pub accepts_plain_gossip: bool,
    /// Whether its connections to other nodes use TLS.
    pub uses_node_tls: bool,
    /// Whether only a node with a server's certificate passes for a server.
    pub verifies_servers: bool,
    /// Whether the API is served with TLS.
    pub serves_https: bool,
    /// Whether the API is served over TCP without TLS.
    pub serves_http: bool,
}

/// Controls the process.
pub trait Lifecycle: Send + Sync {
    /// Starts an orderly shutdown and returns immediately; further calls have no effect.
    fn leave(&self);

    /// Reads the whole configuration again, and then applies the settings that can be changed at
    /// runtime.
    fn reload(&self) -> BoxFuture<'_, Result<Reloaded, ReloadError>>;

    /// Checks that the next program can start, and then begins a restart that no client notices.
    fn restart(&self) -> BoxFuture<'_, Result<(), RestartError>> {
        Box::pin(std::future::ready(Err(RestartError("this process cannot restart".to_owned()))))
    }

    /// A text that differs for each start of the agent, even if the process keeps its ID.
    fn start_id(&self) -> String {
        String::new()
    }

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

    /// How the ports are secured; `None` until they are served.
    fn port_security(&self) -> Option<PortSecurity> {
        None
    }

    /// The proxies of all hosts; `None` until the parts of the process run.
    fn proxies(&self) -> Option<std::sync::Arc<dyn crate::Proxies>> {
        None
    }

    /// The setting `drain_scope`, if the configuration has it.
    fn drain_scope(&self) -> Option<catalog::drain::Scope> {
        None
    }

    /// The newest backup that this node has saved or delivered.
    fn last_backup(&self) -> Option<crate::CompletedBackup> {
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
