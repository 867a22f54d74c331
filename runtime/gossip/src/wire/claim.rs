//! What a node states about a member: foca's `Member` as a value that can be copied and compared with what is known.

use super::codec::{Identity, put_member, read_member};
use super::reader::{Malformed, WireReader};
use foca::{Identity as _, Member, State};

/// What a node states about a run of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) run: Identity,
    /// The member raises it to refute a suspicion.
    pub(crate) incarnation: u16,
    pub(crate) state: State,
}

impl Claim {
    pub(crate) fn alive(run: Identity, incarnation: u16) -> Claim {
        Claim { run, incarnation, state: State::Alive }
    }

    pub(crate) fn suspect(run: Identity, incarnation: u16) -> Claim {
        Claim { run, incarnation, state: State::Suspect }
    }

    pub(crate) fn down(run: Identity) -> Claim {
        Claim { run, incarnation: 0, state: State::Down }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.state != State::Down
    }

    /// Whether foca would ignore it, knowing that of the same node (SWIM, section 4.2).
    pub(crate) fn adds_nothing_to(&self, known: &Claim) -> bool {
        if self.run != known.run {
            return known.run.win_addr_conflict(&self.run);
        }
        let rank = |claim: &Claim| (claim.incarnation, claim.state == State::Suspect);
        !known.is_up() || self.is_up() && rank(self) <= rank(known)
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_member(&Member::from(*self), out);
    }

    pub(crate) fn read(reader: &mut WireReader<'_>) -> Result<Claim, Malformed> {
        read_member(reader).map(|member| Claim::from(&member))
    }
}

impl From<&Member<Identity>> for Claim {
    fn from(member: &Member<Identity>) -> Claim {
        Claim { run: *member.id(), incarnation: member.incarnation(), state: member.state() }
    }
}

impl From<Claim> for Member<Identity> {
    fn from(claim: Claim) -> Member<Identity> {
        Member::new(claim.run, claim.incarnation, claim.state)
    }
}
