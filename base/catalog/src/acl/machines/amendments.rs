//! The changes of a recorded machine. Each is one step in the log, and can be repeated.

use super::Machine;
use super::tokens::{Mint, NewToken};
use crate::acl::{Amendment, Directory, NewObject};
use model::Timestamp;
use model::acl::{
    AccessEnd, Admission, Contact, EndCause, Exclusion, IssuedToken, Key, Kind, Object, Revocation,
    Right, TokenPurpose,
};
use uuid::Uuid;

/// The most names that are or were shut out. Every agent has them all.
const MAX_EXCLUSIONS: usize = 10_000;

/// The most revocations that one record remembers. The oldest are forgotten first.
const MAX_REVOCATIONS: usize = 1024;

/// The most removed machines that are remembered under one name. The oldest are forgotten first.
const MAX_BARRED: usize = 32;

/// A node cannot be shut out, because operators have shut out too many names by hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{MAX_EXCLUSIONS} nodes were shut out, which is the limit")]
pub struct NoRoom;

impl Machine<'_> {
    /// Gives the machine these rights.
    pub fn grant(self, rights: &[Right], mint: Mint<'_>) -> Amendment {
        let mut record = self.record.clone();
        let mut tokens = self.tokens_to_rewrite();

        // A node that has joined without services has no token for them yet. Its agent fetches the new one.
        let lacks_token = self.token(TokenPurpose::Services).is_none();
        if record.grant.role.is_member() && lacks_token && rights.iter().any(Right::is_link) {
            let mut token = mint.token(&record, TokenPurpose::Services);
            let held = self.rights();
            for right in record.grant.rights().filter(|right| held.contains(right)) {
                mint.add(record.grant.role, &mut token, &right);
            }

            let issued = IssuedToken { purpose: token.purpose, accessor: token.token.accessor };
            record.tokens.retain(|it| it.purpose != issued.purpose);
            record.tokens.push(issued);
            tokens.push(token);
        }

        for right in rights {
            record.grant.add(right.clone());
            record.revocations.retain(|it| it.right != *right);

            for token in &mut tokens {
                mint.add(record.grant.role, token, right);
            }
        }
        self.amendment(record, tokens)
    }

    /// Takes these rights from the machine, and from all invitations that exist for it now.
    pub fn revoke(self, rights: &[Right], now: Timestamp) -> Amendment {
        let mut record = self.record.clone();
        let mut tokens = self.tokens_to_rewrite();

        for right in rights {
            note_revocation(&mut record, right, now);

            for token in &mut tokens {
                token.remove(right);
            }
        }
        self.amendment(record, tokens)
    }

    /// Deletes the token of the machine's load balancer, and takes its groups.
    pub fn end_load_balancer(self, now: Timestamp) -> Amendment {
        let groups = Vec::from_iter(self.groups().iter().cloned().map(Right::Group));
        let mut amendment = self.revoke(&groups, now);

        let record = &mut amendment.admission;
        record.grant.is_load_balancer = false;
        let ended = record.tokens.extract_if(.., |it| it.purpose == TokenPurpose::LoadBalancer);
        amendment.removals.extend(ended.map(|issued| Kind::Token.key(issued.accessor)));

        amendment.objects.retain(|new| !amendment.removals.contains(&new.object.key()));
        amendment
    }

    /// Records a command of a machine without an agent.
    pub fn note_contact(self, contact: Contact) -> Amendment {
        self.amendment(Admission { contact: Some(contact), ..self.record.clone() }, Vec::new())
    }

    /// Deletes the machine's tokens and frees its name. The record stays, so that a restore brings neither back.
    pub fn end(self, cause: EndCause, now: Timestamp) -> Amendment {
        let end = Some(AccessEnd { cause, time: now });
        let mut record = Admission { end, absent_since: None, ..self.record.clone() };

        // Without the tokens, only the record can tell that these rights were taken away.
        for right in self.record.grant.rights() {
            if self.stripped_of(&right).next().is_some() {
                note_revocation(&mut record, &right, now);
            }
        }

        let mut removals = record.issued_objects();
        if record.grant.role.is_member() {
            removals.push(Kind::Enrolment.key(&record.name));
        }
        Amendment { removals, ..self.amendment(record, Vec::new()) }
    }

    /// Ends the machine's access, and shuts a node out. `node_id` is the ID of that node, if it is known.
    pub fn remove(self, node_id: Option<Uuid>, now: Timestamp) -> Result<Amendment, NoRoom> {
        let mut amendment = self.end(EndCause::Removed, now);
        if !self.record.grant.role.is_member() {
            return Ok(amendment);
        }

        let name = &self.record.name;
        let mut barred = match self.objects().exclusion(name) {
            Some(earlier) => earlier.barred.clone(),
            None => {
                amendment.removals.extend(room_for_exclusion(self.objects())?);
                Vec::new()
            }
        };
        barred.retain(|id| Some(*id) != node_id);
        barred.extend(node_id);
        barred.drain(..barred.len().saturating_sub(MAX_BARRED));

        let exclusion = Exclusion { node: name.clone(), lifted: None, barred };
        amendment.objects.push(NewObject { object: Object::Exclusion(exclusion), secret: None });
        Ok(amendment)
    }

    /// Whether the record knows of rights that were taken away, and that an old invitation could bring back.
    pub fn has_lost_rights(self) -> bool {
        let mut granted = self.record.grant.rights();

        !self.record.revocations.is_empty()
            || granted.any(|right| self.stripped_of(&right).next().is_some())
    }

    /// Whether the name is shut out only by the removal of this machine, so that a later invitation frees it.
    pub fn is_excluded_by_removal(self) -> bool {
        let modified = |key| self.objects().get(key).map(|row| row.modified);

        self.record.removed().is_some()
            && modified(Kind::Exclusion.key(&self.record.name)) <= modified(self.record.key())
    }

    /// All tokens, even those whose links will not change.
    ///
    /// A client agent receives the row of its own token, but not its record. So a write of that row is what tells the
    /// agent to fetch its record again.
    fn tokens_to_rewrite(self) -> Vec<NewToken> {
        self.tokens().map(NewToken::from_held).collect()
    }

    fn amendment(self, admission: Admission, tokens: Vec<NewToken>) -> Amendment {
        Amendment {
            admission,
            objects: tokens.into_iter().map(NewToken::into_object).collect(),
            removals: Vec::new(),
            checked_at: self.view.index(),
        }
    }
}

/// At the limit, the exclusion to remove: that of the node that was removed first, whose certificate has long expired.
pub fn room_for_exclusion(objects: Directory<'_>) -> Result<Option<Key>, NoRoom> {
    if objects.all(Kind::Exclusion).count() < MAX_EXCLUSIONS {
        return Ok(None);
    }

    let of_removals = objects.all(Kind::Exclusion).filter(|row| {
        let Object::Exclusion(exclusion) = &row.claim else { return false };
        let record = objects.admission(&exclusion.node);

        !exclusion.barred.is_empty() || record.is_some_and(|it| it.removed().is_some())
    });
    of_removals.min_by_key(|row| row.modified).map(|row| Some(row.key())).ok_or(NoRoom)
}

fn note_revocation(record: &mut Admission, right: &Right, time: Timestamp) {
    record.grant.remove(right);

    let revocations = &mut record.revocations;
    revocations.retain(|it| it.right != *right);
    revocations.push(Revocation { right: right.clone(), time });
    revocations.drain(..revocations.len().saturating_sub(MAX_REVOCATIONS));
}
