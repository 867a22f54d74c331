//! Reads typed state from the forms in which formats before 18, and nodes and wrappers of 0.3, express it.
//!
//! | typed | in those forms |
//! |---|---|
//! | the [`Fact`](model::Fact) of a check | its name, its notes or its output (`checks`) |
//! | the selections of a kept drain, and the drain of a tag | tags of a check, and a check on an invented node (`drains`) |
//! | a minimum, a silence | a config entry of a private kind (`settings`) |
//!
//! Nothing is written in these forms. A server of 0.3 applies the same rules to every entry that it decodes, so they are part
//! of what a log means, and must not change. Decision 0087.

mod checks;
mod drains;
mod settings;

pub(crate) use checks::weight_of_output;
pub use checks::{add_fact_of_wrapper, shows_expiry};
pub(super) use checks::{encode_name, upgrade_decoded_check};

use crate::tables::Before;
use crate::{Command, GuestChange};
use std::sync::Arc;

/// Makes a command what every server decodes from its bytes.
///
/// The leader applies its own entries without decoding them, so it must call this first. It matters only if a client has
/// imitated one of rutter's own rows, for example by copying the check of a drain.
pub fn normalize(command: &mut Command) {
    match command {
        Command::PutCheck(check) => checks::upgrade(check),
        Command::Guest(_, _, GuestChange::Host(guest)) => {
            guest.checks.iter_mut().for_each(checks::upgrade);
        }
        Command::Steer(steer) => drains::upgrade_change(&mut steer.change),
        Command::Transact(operations) => {
            let inner = operations.iter_mut().filter_map(|operation| operation.does.as_deref_mut());
            inner.for_each(normalize);
        }
        other => settings::upgrade_command(other),
    }
}

/// Upgrades a row that was just decoded. Decoding has upgraded the checks in it already.
pub(super) fn upgrade_row(row: Before) -> Before {
    match row {
        Before::Steering(key, Some(mut row)) => {
            Arc::make_mut(&mut row).claim.drains.iter_mut().for_each(drains::upgrade);
            Before::Steering(key, Some(row))
        }
        Before::ConfigEntry(key, row) => settings::upgrade_row(key, row),
        other => other,
    }
}
