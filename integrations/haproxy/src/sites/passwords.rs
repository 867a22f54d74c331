//! The password files that the servers deliver. They are saved, so that a restart without the servers changes nothing.

use super::check::Checker;
use super::key_store::KeyStore;
use super::store::{PASSWORDS, Store};
use crate::process::Process;
use model::route::Users;
use model::site::Fingerprint;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tracing::warn;

/// How long a view waits for the password files that it names.
const GRACE: Duration = Duration::from_secs(3);

/// Each file that has arrived, or why HAProxy rejects it. One rejected hash would stop all reloads.
pub type Passwords = BTreeMap<Fingerprint, Result<Arc<Users>, String>>;

/// Reads the saved files. A damaged one is left out, and so is delivered again. Blocks.
pub fn load(store: &Store) -> Passwords {
    let text = store.read(PASSWORDS).unwrap_or_default();
    let files = text.split("\n\n").filter_map(|file| file.parse::<Users>().ok());

    files.map(|users| (catalog::routes::fingerprint_of(&users), Ok(Arc::new(users)))).collect()
}

/// Replaces the files by those of a delivery. Returns whether it has them all. Blocks.
pub fn accept(
    delivered: BTreeMap<Fingerprint, Option<Arc<Users>>>,
    key_store: &KeyStore,
    process: &Process,
) -> bool {
    let before = key_store.passwords();
    let count = delivered.len();

    let mut passwords = Passwords::new();
    for (fingerprint, users) in delivered {
        let checked = || {
            let users = users?;
            let objection = Checker::new(process.launch()).objection_to_users(&users).ok()?;
            Some(objection.map_or(Ok(users), Err))
        };
        passwords
            .extend(before.get(&fingerprint).cloned().or_else(checked).map(|it| (fingerprint, it)));
    }
    let has_all = passwords.len() == count;

    if passwords != *before
        && let Some(_lock) = key_store.lock()
        && key_store.may_have_keys()
    {
        let files = Vec::from_iter(passwords.values().flatten().map(|users| users.file().0));
        if let Err(error) = key_store.files.write(PASSWORDS, &files.join("\n")) {
            warn!(%error, "the passwords of routes are not saved");
        }
        key_store.set_passwords(passwords);
    }
    has_all
}

/// Holds a view back for a moment while it names a password file that is on its way.
///
/// Routes and password files arrive by different ways, in either order. Without this, a site would refuse its visitors for a
/// moment whenever its passwords change.
#[derive(Default)]
pub struct Grace {
    /// The files that were waited for in vain, and are still missing.
    overdue: BTreeSet<Fingerprint>,
    /// Set while a view is held back.
    pub until: Option<Instant>,
}

impl Grace {
    /// Whether a view that lacks these files must wait.
    pub fn holds_back(&mut self, missing: &BTreeSet<Fingerprint>, now: Instant) -> bool {
        if !missing.is_subset(&self.overdue) && now < *self.until.get_or_insert(now + GRACE) {
            return true;
        }

        self.overdue.clone_from(missing);
        self.until = None;
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_missing_file_holds_views_back_once_and_briefly() {
        let mut grace = Grace::default();
        let start = Instant::now();

        for (seconds, missing, expected) in [
            (0, vec![], false),
            (0, vec![1], true),
            (2, vec![1, 2], true),
            (3, vec![1, 2], false),
            (4, vec![2], false),
            (5, vec![2, 3], true),
            (6, vec![2], false),
        ] {
            let missing = missing.into_iter().map(|byte| Fingerprint([byte; 32])).collect();
            let now = start + Duration::from_secs(seconds);

            assert_eq!(grace.holds_back(&missing, now), expected, "after {seconds} s");
        }
    }
}
