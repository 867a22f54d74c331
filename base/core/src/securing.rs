//! Gives a running cluster TLS, a gossip key and ACLs, in steps that all members take (decision 0069).

use crate::{BoxFuture, Credential};
use catalog::View;
use model::acl::{Invitation, Secret};
use model::route::Group;

/// How far the cluster is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// Each member's name, and the steps that it has taken or does not need.
    pub members: Vec<(String, Vec<String>)>,
    /// The step that is next; `None` if the cluster is protected.
    pub next: Option<String>,
}

/// Why securing the cluster cannot go on. The text is for the operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SecuringError(pub String);

/// What the text of an invitation tells the joining machine about its own settings. None of it grants anything.
#[derive(Debug, Clone, Default)]
pub struct JoinInstructions {
    /// Where the machine reaches the servers; empty for the addresses of the present servers.
    pub addresses: Vec<String>,
    /// The group that its load balancer serves; `None` for the default group.
    pub group: Option<Group>,
    /// Whether it gets a local proxy for service ports and virtual IPs.
    pub is_proxy: bool,
}

/// An invitation that is not stored yet.
#[derive(Debug, Clone)]
pub struct DraftInvitation {
    /// The row to store.
    pub stored: Invitation,
    /// The argument for `rutter join`.
    pub text: Secret,
}

/// Sends steps to all members. An error names the members and what an operator must do.
pub trait Securing: Send + Sync {
    /// Queries all members.
    fn progress(&self) -> BoxFuture<'_, Result<Progress, SecuringError>>;

    /// Has all members take the next step. After an error some may have taken it, which cuts off none.
    fn advance<'s>(
        &'s self,
        credential: Credential,
        step: &'s str,
    ) -> BoxFuture<'s, Result<(), SecuringError>>;

    /// The files that a new node needs in its data directory, each with its path there. They have secrets.
    fn files_for_new_node(
        &self,
        is_server: bool,
    ) -> BoxFuture<'_, Result<Vec<(String, String)>, SecuringError>>;

    /// The port on which this node serves HTTPS at its advertised address, if any.
    fn https_port(&self) -> Option<u16>;

    /// On a server: gives an invitation its ID, its secret and the root to pin. Fails if the cluster could not honour
    /// the invitation.
    fn draft_invitation<'s>(
        &'s self,
        view: &'s View,
        terms: Invitation,
        instructions: JoinInstructions,
    ) -> BoxFuture<'s, Result<DraftInvitation, SecuringError>>;
}
