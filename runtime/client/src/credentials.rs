//! The credentials that `rutter init` and `rutter join` save for a user, so that commands need no flag or variable.
//!
//! An address is not an identity: any program can listen on 127.0.0.1:8500. So a saved token travels only over a TLS
//! connection whose certificate the cluster's own CA has issued (decision 0092).
//!
//! `store` reads and writes the file, `homes` finds it, `dialer` opens the connections, and `roots` judges a certificate.
//! On a laptop, `dialer/refresh` keeps the file current by the rules in `addresses`, and `command` prints the notes.

mod addresses;
mod command;
mod dialer;
mod homes;
mod roots;
mod store;

pub(crate) use command::{Command, is_write};
pub(crate) use dialer::{Address, Dialer, Opened, SavedToken};
pub use store::{CredentialsError, Store};

use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;

/// What a user needs to reach one cluster. It has no `Debug`, which would print the token.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Credentials {
    /// The root certificates of the cluster's CA, as PEM.
    pub roots: String,
    /// The secret of the user's token.
    pub token: String,
    /// Whether the token has an operator's rights.
    pub is_operator: bool,
    /// `HOST:PORT` of the HTTP API of this machine's agent, if it has one.
    pub agent: Option<String>,
    /// The absolute path of that agent's data directory, in which it keeps the current roots.
    pub data_dir: Option<PathBuf>,
    /// `HOST:PORT` of the servers' HTTPS API, for a machine without an agent. Commands keep this list current.
    pub servers: Vec<String>,
    /// `HOST:PORT` of that API at the hosts that invitations have named, such as a public name. They stay for good.
    pub invited_at: Vec<String>,
    /// The address in these two lists that has worked last.
    pub last_server: Option<String>,
    /// The name that only the certificates of servers have, such as `server.dc1.consul`.
    pub server_name: Option<String>,
}

impl Credentials {
    /// What identifies the cluster: its trust domain or, for a root without one, the root's fingerprint.
    pub fn cluster(&self) -> String {
        roots::cluster_of(&self.roots).unwrap_or_default()
    }

    /// The datacenter of the saved servers.
    pub fn datacenter(&self) -> Option<&str> {
        self.server_name.as_ref()?.split('.').nth(1)
    }

    /// Whether one of the saved servers confirms that the token does not exist.
    pub async fn is_token_unknown(&self) -> bool {
        let Ok(store) = Store::of_user() else { return false };

        Arc::new(Dialer::for_servers(store, self)).is_token_unknown().await
    }

    /// Keeps from the `older` credentials of the same cluster what these do not replace.
    fn merged_with(mut self, older: Credentials) -> Credentials {
        // The hosts of another datacenter would not pass for servers of this one.
        if self.server_name == older.server_name {
            addresses::append(&mut self.invited_at, &older.invited_at);
            self.last_server = self.last_server.or(older.last_server);

            if self.servers.is_empty() {
                self.servers = older.servers;
            }
        }

        // The file may hold the only copy of the operator's token.
        if older.is_operator && !self.is_operator {
            self.token = older.token;
            self.is_operator = true;
        }

        if self.agent.is_none() {
            self.agent = older.agent;
            self.data_dir = older.data_dir;
        }

        self
    }
}

/// Drops a token that has ended from the invoking user's credentials, so that a token with fewer rights can replace it.
pub fn discard_token(ended: &Credentials) -> Result<(), CredentialsError> {
    let discard = |saved: &mut Credentials| {
        if saved.token == ended.token {
            saved.token.clear();
            saved.is_operator = false;
        }
    };

    if let Some(caller) = homes::sudo_caller() {
        let callers = Store::in_directory(homes::directory_in(&caller.dir));
        let _reported_by_save = callers.update(&ended.cluster(), discard);
    }
    Store::of_user()?.update(&ended.cluster(), discard)
}

/// Saves credentials for the invoking user, and makes their cluster the current one. Returns the user's file.
///
/// Under `sudo` they are saved for root too, so that later commands work with and without `sudo`.
pub fn save(credentials: &Credentials) -> Result<PathBuf, CredentialsError> {
    let own = Store::of_user()?;
    own.save(credentials)?;

    let Some(caller) = homes::sudo_caller() else { return Ok(own.file()) };

    // Root's copy is safe by now, and an account for automation often has no home directory.
    let callers = Store::in_directory(homes::directory_in(&caller.dir));
    match callers.save(credentials) {
        Ok(()) => Ok(callers.file()),
        Err(error) => {
            crate::output::eprint(&format!(
                "Warning: {error}; commands need sudo to use the credentials."
            ));
            Ok(own.file())
        }
    }
}

/// The stores that [`save`] writes: the user's own and, under `sudo`, the caller's.
pub fn stores() -> Vec<Store> {
    let callers =
        homes::sudo_caller().map(|caller| Store::in_directory(homes::directory_in(&caller.dir)));

    let mut stores = Vec::from_iter(Store::of_user().ok().into_iter().chain(callers));
    stores.dedup_by_key(|store| store.file());
    stores
}

#[cfg(test)]
mod tests;
