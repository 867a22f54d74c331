//! The configuration keys that say where an API server is, and with which credentials it is called.

use gocompat::settings::{Key, Reach, Settings};
use std::path::PathBuf;

pub const KUBECONFIG: Key = Key::text_or(
    "kubeconfig",
    "the file that kubectl would read; without it, `context` and `url`, the account of the Pod in which rutter runs",
    "",
).with_reach(Reach::File);
pub const CONTEXT: Key = Key::text_or(
    "context",
    "the context in that file instead of its current one; alone, in `KUBECONFIG` or `~/.kube/config`",
    "",
);
pub const URL: Key =
    Key::text_or("url", "the API server, instead of `kubeconfig`", "").with_reach(Reach::Url);
pub const CA_FILE: Key = Key::text_or(
    "ca_file",
    "with `url`: the PEM file of the cluster's CA, instead of the system's",
    "",
)
.with_reach(Reach::File);
pub const TOKEN_FILE: Key =
    Key::text_or("token_file", "with `url`: the file with a bearer token", "")
        .with_reach(Reach::File);
pub const CERT_FILE: Key =
    Key::text_or("cert_file", "with `url`: the PEM file of a client certificate", "")
        .with_reach(Reach::File);
pub const KEY_FILE: Key =
    Key::text_or("key_file", "the PEM file of its key", "").with_reach(Reach::File);

/// How an API server is reached. Files are read at each new connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Connection {
    /// Uses the service account of the Pod in which this process runs.
    Pod,
    /// Uses the kubeconfig file at `path`, or else the files that kubectl would read.
    Kubeconfig { path: Option<PathBuf>, context: Option<String> },
    /// Uses the URL and the credentials from rutter's own configuration.
    Direct {
        url: String,
        ca_file: Option<String>,
        token_file: Option<String>,
        identity: Option<ClientIdentity>,
    },
}

/// The PEM files with which a client authenticates itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientIdentity {
    pub cert_file: String,
    pub key_file: String,
}

impl Connection {
    /// Reads the keys, and adds their errors to `errors`.
    pub fn read(settings: &Settings, errors: &mut Vec<String>) -> Connection {
        let get = |key: &Key| Some(settings.text(key).to_owned()).filter(|it| !it.is_empty());
        let path = get(&KUBECONFIG).map(PathBuf::from);
        let context = get(&CONTEXT);
        let has_kubeconfig = path.is_some() || context.is_some();

        let Some(url) = get(&URL) else {
            for key in [CA_FILE, TOKEN_FILE, CERT_FILE, KEY_FILE] {
                if get(&key).is_some() {
                    errors.push(format!("{} requires url", key.name));
                }
            }
            return if has_kubeconfig {
                Connection::Kubeconfig { path, context }
            } else {
                Connection::Pod
            };
        };

        if has_kubeconfig {
            errors.push("url cannot be combined with kubeconfig or context".to_owned());
        }
        let parsed = url.parse::<http::Uri>();
        if !parsed.is_ok_and(|it| matches!(it.scheme_str(), Some("http" | "https"))) {
            errors.push("url must be like https://HOST:PORT".to_owned());
        }

        let identity = match (get(&CERT_FILE), get(&KEY_FILE)) {
            (Some(cert_file), Some(key_file)) => Some(ClientIdentity { cert_file, key_file }),
            (None, None) => None,
            _ => {
                errors.push("cert_file and key_file require each other".to_owned());
                None
            }
        };

        Connection::Direct { url, ca_file: get(&CA_FILE), token_file: get(&TOKEN_FILE), identity }
    }
}
