//! The state of another node, which is read twice and in steps: first to check it, and then to learn it.

use super::state::STEP;
use crate::wire::{Identity, Malformed, Profile, Record, State};

/// The state of another node, and what has to be known of it before any of it is learned.
#[derive(Debug)]
pub(crate) struct Offer<'a> {
    pub(super) state: State<'a>,
    unchecked: State<'a>,
    own: Identity,
    /// The sender's own.
    pub(super) profile: Option<Profile>,
    /// That of the node with this one's ID.
    pub(super) own_profile: Option<Profile>,
    /// Whether a node with this one's ID lives at another address.
    pub(super) lives_elsewhere: bool,
    /// How many living members it has besides the sender.
    pub(super) others: usize,
    /// If it is an excerpt, how many living members the sender knows.
    pub(super) excerpt_of: Option<usize>,
}

impl<'a> Offer<'a> {
    /// Begins to read a state for the node `own`.
    pub(crate) fn new(bytes: &'a [u8], own: Identity) -> Result<Offer<'a>, Malformed> {
        let state = State::decode(bytes)?;
        Ok(Offer {
            state,
            unchecked: state,
            own,
            profile: None,
            own_profile: None,
            lives_elsewhere: false,
            others: 0,
            excerpt_of: None,
        })
    }

    /// Reads all of a state at once.
    pub(super) fn checked(bytes: &'a [u8], own: Identity) -> Result<Offer<'a>, Malformed> {
        let mut offer = Offer::new(bytes, own)?;
        while !offer.check_step()? {}
        Ok(offer)
    }

    /// Checks some more records. Returns whether that was all.
    pub(crate) fn check_step(&mut self) -> Result<bool, Malformed> {
        let sender = self.state.sender;
        let own = self.own;
        for _ in 0..STEP {
            match self.unchecked.next_record()? {
                None => return Ok(true),
                Some(Record::Profile(profile)) if profile.id == sender.id => {
                    // A second one could have a name that was not admitted.
                    if self.profile.replace(profile).is_some() {
                        return Err(Malformed);
                    }
                }
                Some(Record::Profile(profile)) if profile.id == own.id => {
                    self.own_profile = Some(profile);
                }
                Some(Record::Member { member, .. }) if member.is_up() => {
                    let run = member.run;
                    self.lives_elsewhere |= run.id == own.id && run.address != own.address;
                    self.others += usize::from(run != sender);
                }
                Some(Record::Excerpt { living }) => self.excerpt_of = Some(living as usize),
                Some(_) => {}
            }
        }
        Ok(false)
    }

    /// The sender, if it describes itself.
    pub(crate) fn sender(&self) -> Option<(&Profile, Identity)> {
        Some((self.profile.as_ref()?, self.state.sender))
    }

    /// How many living members the sender knows, with itself.
    pub(super) fn living(&self) -> usize {
        self.excerpt_of.unwrap_or(self.others + 1)
    }
}
