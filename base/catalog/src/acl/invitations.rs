//! The changes of invitations and admissions that depend on the stored rows, and so are decided in the log.

use model::acl::{Admission, InvitationId, Key, Kind, Object, Secret};
use model::{Index, Timestamp};

/// A change whose condition is checked when it is applied. If the condition fails, nothing is written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InvitationChange {
    /// Takes one use of a valid invitation, and admits a machine.
    Redeem(Box<Redemption>),
    /// Changes the record of a machine together with its tokens.
    Amend(Box<Amendment>),
    /// Revokes an invitation that exists.
    Revoke(InvitationId),
    /// Records since when the node of an admission is absent, or that it is back.
    SetAbsent {
        /// The key of the admission.
        key: Key,
        /// The index at which the admission must have been last modified.
        unchanged: Index,
        /// The new value.
        since: Option<Timestamp>,
    },
    /// Removes an invitation, or an admission with its tokens.
    Forget {
        /// The key of the object.
        key: Key,
        /// The index at which the object must have been last modified.
        unchanged: Index,
    },
}

/// All that one use of an invitation writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redemption {
    /// It replaces any earlier admission and enrolment of the same name.
    pub admission: Admission,
    /// The machine's policy and tokens. If a removed machine had the name, also its lifted exclusion.
    pub objects: Vec<NewObject>,
    /// The index of the view in which the name was found to be free. The condition fails if another machine has claimed
    /// the name since then, or if an operator has shut it out.
    pub checked_at: Index,
}

/// All that a grant, a revocation or the end of a machine's access writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Amendment {
    /// The new version of the record.
    pub admission: Admission,
    /// The objects to create or to replace. A token is created if it comes with a secret, and must exist otherwise.
    pub objects: Vec<NewObject>,
    /// The objects to remove, if they exist.
    pub removals: Vec<Key>,
    /// The index of the view from which this was derived. The condition fails if the record or one of the objects has
    /// changed since then, so that no concurrent change is lost.
    pub checked_at: Index,
}

/// An object to write, with its secret if it is a new token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewObject {
    /// The object.
    pub object: Object,
    /// The secret, if the object is a token.
    pub secret: Option<Secret>,
}

impl InvitationChange {
    /// The key of the invitation or admission that it changes.
    pub fn key(&self) -> Key {
        match self {
            InvitationChange::Redeem(redemption) => redemption.admission.key(),
            InvitationChange::Amend(amendment) => amendment.admission.key(),
            InvitationChange::Revoke(id) => Kind::Invitation.key(id),
            InvitationChange::SetAbsent { key, .. } | InvitationChange::Forget { key, .. } => {
                key.clone()
            }
        }
    }
}
