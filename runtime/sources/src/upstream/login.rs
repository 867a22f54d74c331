//! The credentials of a source: none, HTTP basic authentication, or a token of DC/OS.

use super::dcos;
use algorithms::sync::lock;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use net::client::Client;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use tokio::time::Instant;

/// Logs in when credentials are needed. It has no `Debug`, because they are secret.
pub struct Login {
    method: Method,
    credentials: Mutex<Option<Credentials>>,
}

/// Credentials that a command was given.
pub enum Account {
    /// None.
    None,
    /// `USER:PASSWORD`, for HTTP basic authentication.
    Basic(String),
    /// The JSON of a DC/OS service account.
    Dcos(String),
}

enum Method {
    Given(Account),
    Basic { user: String, password_file: PathBuf },
    Dcos { credentials_file: PathBuf },
}

#[derive(Clone)]
struct Credentials {
    header: HeaderValue,
    /// When they must be renewed; `None` if they do not expire.
    until: Option<Instant>,
}

impl Login {
    /// A login with whatever is given of it.
    pub fn new(
        user: String,
        password_file: Option<PathBuf>,
        credentials_file: Option<PathBuf>,
    ) -> Login {
        let method = match (password_file, credentials_file) {
            (Some(password_file), _) => Method::Basic { user, password_file },
            (None, Some(credentials_file)) => Method::Dcos { credentials_file },
            (None, None) => Method::Given(Account::None),
        };
        Login { method, credentials: Mutex::default() }
    }

    /// A login with credentials that are in no file.
    pub fn with(account: Account) -> Login {
        Login { method: Method::Given(account), credentials: Mutex::default() }
    }

    /// The value of the header `Authorization`; logs in first if necessary. The error names the file or server.
    pub async fn header(&self, client: &Client) -> Result<Option<HeaderValue>, String> {
        let known = lock(&self.credentials).clone();
        let is_valid = |known: &Credentials| known.until.is_none_or(|until| Instant::now() < until);
        if let Some(known) = known.filter(is_valid) {
            return Ok(Some(known.header));
        }
        let of_token = |token: dcos::Token| {
            (format!("token={}", token.text), Some(Instant::now() + token.valid_for))
        };
        let (text, until) = match &self.method {
            Method::Given(Account::None) => return Ok(None),
            Method::Given(Account::Basic(both)) => {
                (format!("Basic {}", STANDARD.encode(both)), None)
            }
            Method::Given(Account::Dcos(json)) => {
                of_token(dcos::log_in_as(client, json.as_bytes(), "the service account").await?)
            }
            Method::Basic { user, password_file } => (basic(user, password_file)?, None),
            Method::Dcos { credentials_file } => {
                of_token(dcos::log_in(client, credentials_file).await?)
            }
        };
        let header = net::secret::header_value(&text).map_err(|_| {
            "the credentials contain characters that are not allowed in a header".to_owned()
        })?;
        *lock(&self.credentials) = Some(Credentials { header: header.clone(), until });
        Ok(Some(header))
    }

    /// Forgets credentials that a server rejected; `false` if there are none.
    pub fn forget(&self) -> bool {
        lock(&self.credentials).take().is_some()
    }
}

fn basic(user: &str, password_file: &Path) -> Result<String, String> {
    let password = std::fs::File::open(password_file)
        .and_then(algorithms::text::read)
        .map_err(|error| format!("{}: {error}", password_file.display()))?;
    // Editors end a file with a line end.
    let password = password.trim_end_matches(['\r', '\n']);
    Ok(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
}
