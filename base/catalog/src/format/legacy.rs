//! Converts between typed state and its encodings before format 18, in both directions. No other module knows these.
//!
//! | typed | before format 18 |
//! |---|---|
//! | the [`Fact`](model::Fact) of a check | its name, its notes or its output (`checks`) |
//! | the selections of a kept drain, and the drain of a tag | tags of a check, and a check on an invented node (`drains`) |
//! | a minimum, a silence | a config entry of a private kind (`settings`) |
//!
//! Whatever is decoded is upgraded, so memory has only typed state. An upgrade undoes a downgrade exactly, and so servers
//! of both kinds compute the same state from one log. Decision 0087.

mod checks;
mod drains;
mod settings;

pub use checks::{HEARTBEAT_NAME, output_of, report_name, upgrade_check, with_fact};
pub use settings::{silence_from_json, silence_to_json};

pub(crate) use checks::downgrade_check;
pub(crate) use settings::{
    is_silence, minimum_key, silence_key, weight_of_minimum, weight_of_silence,
};

use crate::steering::Change;
use crate::tables::Before;
use crate::{Command, Entry, GuestChange, State};
use model::Check;
use std::sync::Arc;

/// How an entry or a snapshot stores typed state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Encoding {
    /// As before format 18. Every version reads it, so messages between nodes use it too.
    #[default]
    Legacy,
    /// As rows and fields of their own, which needs format 18.
    Typed,
}

/// Prepares an entry for the log. It becomes typed if it has typed state, and all servers read that.
///
/// The leader applies the entry without decoding it, so the entry must end up exactly as the other servers will decode it.
pub fn choose_encoding(entry: &mut Entry, all_servers_read_typed: impl FnOnce() -> bool) {
    entry.encoding = Encoding::Legacy;

    // A client may have written a check as an older `rutter run` does.
    entry.commands.iter_mut().for_each(upgrade_command);
    if !entry.commands.iter().any(is_typed) {
        return;
    }

    if all_servers_read_typed() {
        entry.encoding = Encoding::Typed;
    } else {
        entry.commands.iter_mut().for_each(downgrade_command);
        entry.commands.iter_mut().for_each(upgrade_command);
    }
}

/// Whether a downgrade would change the command.
pub(crate) fn is_typed(command: &Command) -> bool {
    let has_fact = |check: &Check| check.fact.is_some();

    match command {
        Command::PutCheck(check) => has_fact(check),
        Command::Guest(_, _, GuestChange::Host(guest)) => guest.checks.iter().any(has_fact),
        Command::Steer(steer) => drains::is_typed(&steer.change),
        Command::Transact(operations) => {
            operations.iter().filter_map(|operation| operation.does.as_deref()).any(is_typed)
        }
        Command::SetMinimum(_) | Command::PutSilence(_) | Command::RemoveSilence(_) => true,
        _ => false,
    }
}

pub(crate) fn upgrade_command(command: &mut Command) {
    match command {
        Command::PutCheck(check) => upgrade_check(check),
        Command::Guest(_, _, GuestChange::Host(guest)) => {
            guest.checks.iter_mut().for_each(upgrade_check);
        }
        Command::Steer(steer) => drains::upgrade_change(&mut steer.change),
        Command::Transact(operations) => {
            let inner = operations.iter_mut().filter_map(|operation| operation.does.as_deref_mut());
            inner.for_each(upgrade_command);
        }
        other => settings::upgrade_command(other),
    }
}

pub(crate) fn downgrade_command(command: &mut Command) {
    match command {
        Command::PutCheck(check) => downgrade_check(check),
        Command::Guest(_, _, GuestChange::Host(guest)) => {
            guest.checks.iter_mut().for_each(downgrade_check);
        }
        Command::Steer(steer) => match &mut steer.change {
            Change::KeepDrain(drain) => drains::downgrade(drain),
            other => drains::downgrade_removal(other),
        },
        Command::Transact(operations) => {
            let inner = operations.iter_mut().filter_map(|operation| operation.does.as_deref_mut());
            inner.for_each(downgrade_command);
        }
        other => settings::downgrade_command(other),
    }
}

/// Upgrades a row that was just decoded. Decoding has upgraded the checks in it already.
pub(crate) fn upgrade_row(row: Before) -> Before {
    match row {
        Before::Steering(key, Some(mut row)) => {
            Arc::make_mut(&mut row).claim.drains.iter_mut().for_each(drains::upgrade);
            Before::Steering(key, Some(row))
        }
        Before::ConfigEntry(key, row) => settings::upgrade_row(key, row),
        other => other,
    }
}

/// The row as older versions store it; `None` if they store it as it is, which is the usual case.
pub(crate) fn downgraded_row(row: &Before) -> Option<Before> {
    match row {
        Before::Check(key, Some(row)) if row.fact.is_some() => {
            let mut row = Arc::clone(row);
            downgrade_check(&mut Arc::make_mut(&mut row).claim);
            Some(Before::Check(key.clone(), Some(row)))
        }
        Before::Guest(key, Some(row)) => {
            let mut row = Arc::clone(row);
            Arc::make_mut(&mut row).checks.iter_mut().for_each(downgrade_check);
            Some(Before::Guest(key.clone(), Some(row)))
        }
        Before::Steering(key, Some(row)) => {
            let mut row = Arc::clone(row);
            Arc::make_mut(&mut row).claim.drains.iter_mut().for_each(drains::downgrade);
            Some(Before::Steering(key.clone(), Some(row)))
        }
        other => settings::downgraded_row(other),
    }
}

/// The state with its minimums and silences among its config entries, where an older snapshot has them in key order.
pub(crate) fn with_merged_settings(state: &State) -> State {
    let mut merged = state.clone();

    for (key, row) in std::mem::take(&mut merged.minimums) {
        merged.restore(settings::minimum_as_entry(&key, Some(&row)));
    }
    for (key, row) in std::mem::take(&mut merged.silences) {
        merged.restore(settings::silence_as_entry(&key, Some(&row)));
    }
    merged
}
