//! What must always hold, one file each.

mod one_leader;

#[cfg(test)]
pub(super) mod applied_once;
#[cfg(test)]
mod fresh_reads;
#[cfg(test)]
pub(super) mod nothing_lost;
#[cfg(test)]
mod same_state;

pub(super) use one_leader::OneLeader;

#[cfg(test)]
pub(super) use fresh_reads::check as check_read;
#[cfg(test)]
pub(super) use same_state::SameState;
