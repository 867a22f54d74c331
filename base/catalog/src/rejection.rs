//! Why the state machine refused an entry. `http` has the texts for Consul's clients.

use crate::cloud_map::CloudMapError;
use crate::{Cause, OperationFailure};
use model::{CheckId, InstanceId, NodeId, NodeName, Owner, SessionId, Text};

/// The maximum length in bytes of each text that a refusal copies from the request.
///
/// Refusals are remembered and replicated, so this limit is part of the format.
pub const REFUSAL_TEXT: usize = 256;

/// Why the state machine refused an entry; nothing changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The name is that of another node, which is alive.
    #[error("node name {name} is reserved by node {holder_name} at {address}")]
    NodeNameReserved {
        /// The node id in the write.
        id: NodeId,
        /// The requested name.
        name: NodeName,
        /// The address in the write, if it would rename another node, which has its id.
        renames: Option<Text>,
        /// The id of the node that has the name; `None` if it has no id.
        holder: Option<NodeId>,
        /// The name of that node in its original case.
        holder_name: NodeName,
        /// The address of that node.
        address: Text,
    },
    /// The node of an instance or a check does not exist.
    #[error("missing node {0}")]
    MissingNode(NodeName),
    /// The instance of a check does not exist.
    #[error("missing instance {instance} for check {check}")]
    MissingInstance {
        /// The missing instance.
        instance: InstanceId,
        /// The check.
        check: CheckId,
    },
    /// The node of a session does not exist.
    #[error("missing node registration")]
    SessionWithoutNode,
    /// A check of a session does not exist.
    #[error("missing check {0} registration")]
    SessionWithoutCheck(CheckId),
    /// A check of a session is critical.
    #[error("check {0} is in critical state")]
    SessionCheckCritical(CheckId),
    /// The session that should acquire a lock, or to which a prepared query is bound, does not exist.
    #[error("invalid session {0}")]
    InvalidSession(SessionId),
    /// A reconciler tried to write a row of another reconciler.
    #[error("{what} is owned by {owner}")]
    OwnedByOther {
        /// A description of the row.
        what: String,
        /// Its owner.
        owner: Owner,
    },
    /// The entry of a source does not have the term of its owner's lease: another server runs the source.
    #[error("the lease of {owner} was lost{}", .holder.as_ref().map(|node| format!(" to {node}")).unwrap_or_default())]
    LeaseLost {
        /// The owner of the source's rows.
        owner: Owner,
        /// The node of the server that runs the source now, if any does.
        holder: Option<NodeName>,
    },
    /// The entry may be a retry of one whose outcome was forgotten. It was not applied this time.
    #[error("whether this request was applied is not known any more; read before repeating it")]
    TooLateToKnow,
    /// Operations of a transaction failed; in their order.
    #[error("{} operations of the transaction failed", .0.len())]
    Failed(Vec<OperationFailure>),
    /// A change of Cloud Map is against its rules. Its API has limited the length of all ids.
    #[error(transparent)]
    CloudMap(#[from] CloudMapError),
    /// Another prepared query has this name. If it is empty, both are templates.
    #[error("another prepared query has the name {0:?}")]
    QueryNameTaken(Text),
    /// The name of a prepared query is the id of one.
    #[error("the name {0:?} is the id of a prepared query")]
    QueryNameIsId(Text),
    /// A step of a restore cannot be applied, for this reason.
    #[error("the snapshot was not restored, and nothing changed: {0}")]
    NotRestored(Text),
}

impl Rejection {
    /// Truncates each text to [`REFUSAL_TEXT`] bytes, at a character boundary.
    pub(crate) fn shortened(self) -> Rejection {
        let text = |text: Text| Text::new(short(&text));
        let node = |name: NodeName| NodeName::new(short(name.as_str()));
        let check = |id: CheckId| CheckId::new(short(id.as_str()));
        match self {
            Rejection::NodeNameReserved { id, name, renames, holder, holder_name, address } => {
                Rejection::NodeNameReserved {
                    id,
                    name: node(name),
                    renames: renames.map(text),
                    holder,
                    holder_name: node(holder_name),
                    address: text(address),
                }
            }
            Rejection::MissingNode(name) => Rejection::MissingNode(node(name)),
            Rejection::MissingInstance { instance, check: id } => Rejection::MissingInstance {
                instance: InstanceId::new(short(instance.as_str())),
                check: check(id),
            },
            Rejection::SessionWithoutCheck(id) => Rejection::SessionWithoutCheck(check(id)),
            Rejection::SessionCheckCritical(id) => Rejection::SessionCheckCritical(check(id)),
            Rejection::OwnedByOther { what, owner } => Rejection::OwnedByOther {
                what: short(&what).to_owned(),
                owner: Owner::new(short(owner.as_str())),
            },
            Rejection::LeaseLost { owner, holder } => Rejection::LeaseLost {
                owner: Owner::new(short(owner.as_str())),
                holder: holder.map(node),
            },
            Rejection::Failed(failures) => {
                Rejection::Failed(failures.into_iter().map(OperationFailure::shortened).collect())
            }
            Rejection::QueryNameTaken(name) => Rejection::QueryNameTaken(text(name)),
            Rejection::SessionWithoutNode
            | Rejection::QueryNameIsId(_)
            | Rejection::NotRestored(_)
            | Rejection::InvalidSession(_)
            | Rejection::TooLateToKnow
            | Rejection::CloudMap(_) => self,
        }
    }
}

impl OperationFailure {
    fn shortened(self) -> OperationFailure {
        let cause = match self.cause {
            Cause::Refused(refusal) => Cause::Refused(Box::new(refusal.shortened())),
            cause => cause,
        };
        OperationFailure { cause, ..self }
    }
}

fn short(text: &str) -> &str {
    &text[..text.floor_char_boundary(REFUSAL_TEXT)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(refusal: Rejection, expected: Rejection) {
        assert_eq!(refusal.shortened(), expected);
    }

    #[test]
    fn the_texts_of_a_refusal_are_truncated() {
        let long = "x".repeat(1 << 20);
        let cut = "x".repeat(REFUSAL_TEXT);
        let long = long.as_str();
        let cut = cut.as_str();
        let missing = |instance, id| Rejection::MissingInstance {
            instance: InstanceId::new(instance),
            check: CheckId::new(id),
        };
        let reserved = |text: &str| Rejection::NodeNameReserved {
            id: NodeId::nil(),
            name: NodeName::new(text),
            renames: Some(Text::new(text)),
            holder: None,
            holder_name: NodeName::new(text),
            address: Text::new(text),
        };
        check(missing(long, long), missing(cut, cut));
        check(missing(cut, "a"), missing(cut, "a"));
        check(reserved(long), reserved(cut));
        check(Rejection::MissingNode(long.into()), Rejection::MissingNode(cut.into()));
        check(
            Rejection::SessionWithoutCheck(long.into()),
            Rejection::SessionWithoutCheck(cut.into()),
        );
        check(
            Rejection::SessionCheckCritical(long.into()),
            Rejection::SessionCheckCritical(cut.into()),
        );
        let owned = |what: &str, owner| Rejection::OwnedByOther {
            what: what.to_owned(),
            owner: Owner::new(owner),
        };
        check(owned(long, long), owned(cut, cut));
        let umlauts = format!("x{}", "ü".repeat(REFUSAL_TEXT));
        let whole = format!("x{}", "ü".repeat((REFUSAL_TEXT - 1) / 2));
        check(
            Rejection::MissingNode(umlauts.as_str().into()),
            Rejection::MissingNode(whole.as_str().into()),
        );
        for refusal in [
            Rejection::SessionWithoutNode,
            Rejection::InvalidSession(SessionId::nil()),
            Rejection::TooLateToKnow,
        ] {
            check(refusal.clone(), refusal);
        }
    }
}
