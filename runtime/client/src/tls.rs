//! TLS connections to an agent.

use crate::connect::SendError;
use net::tls::{HandshakeError, HttpsError, Trust};
use pki::pem::{self, PemError};
use rustls::{ClientConfig, RootCertStore};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

/// The TLS settings.
#[derive(Debug, Clone, Default)]
pub struct Tls {
    /// A file of CA certificates.
    pub ca_file: Option<PathBuf>,
    /// A directory of CA certificate files; used if `ca_file` is not set.
    pub ca_path: Option<PathBuf>,
    /// The client certificate.
    pub client_cert: Option<PathBuf>,
    /// Its key.
    pub client_key: Option<PathBuf>,
    /// The name to verify in the agent's certificate; by default the host.
    pub server_name: Option<String>,
    /// Whether the agent's certificate is verified.
    pub verify: bool,
}

impl Tls {
    /// Whether the settings name files, and all can be read again. A second read of a pipe would block.
    pub(crate) fn is_renewable(&self) -> bool {
        let paths = [&self.ca_file, &self.ca_path, &self.client_cert, &self.client_key];
        let mut named = paths.into_iter().flatten().peekable();

        named.peek().is_some() && named.all(|path| path.is_file() || path.is_dir())
    }
}

/// The TLS configuration, with the files loaded.
#[derive(Clone)]
pub struct Config {
    config: Arc<ClientConfig>,
    server_name: Option<String>,
}

impl Config {
    /// Reads the certificate files; an error names the file.
    pub fn read(tls: &Tls) -> Result<Config, String> {
        let builder = net::tls::client(match tls.verify {
            true => Trust::Authorities(authorities(tls)?),
            false => Trust::Anybody,
        });
        let config = match (&tls.client_cert, &tls.client_key) {
            (None, None) => builder.with_no_client_auth(),
            (Some(cert), Some(key)) => {
                let chain = load(cert, pem::certificates)?;
                let key = load(key, pem::private_key)?;
                builder.with_client_auth_cert(chain, key).map_err(|error| error.to_string())?
            }
            _ => return Err("-client-cert and -client-key must be given together".to_owned()),
        };
        Ok(Config { config: Arc::new(config), server_name: tls.server_name.clone() })
    }

    /// Performs the TLS handshake with `host`.
    pub async fn open(
        &self,
        stream: TcpStream,
        host: &str,
    ) -> Result<TlsStream<TcpStream>, SendError> {
        let name = self.server_name.as_deref().unwrap_or(host);
        let opened = net::tls::open_https(Arc::clone(&self.config), stream, name).await;

        opened.map_err(|error| match error {
            HttpsError::Overloaded(status) => SendError::Overloaded(status),
            HttpsError::Closed(cause) => SendError::Closed(cause),
            HttpsError::Handshake(HandshakeError::NotTls) => {
                SendError::Failed("http: server gave HTTP response to HTTPS client".to_owned())
            }
            HttpsError::Handshake(HandshakeError::Refused(cause)) => SendError::Failed(cause),
        })
    }
}

fn authorities(tls: &Tls) -> Result<RootCertStore, String> {
    let mut store = RootCertStore::empty();
    let mut add = |file: &Path| -> Result<(), String> {
        store.add_parsable_certificates(load(file, pem::certificates)?);
        Ok(())
    };
    match (&tls.ca_file, &tls.ca_path) {
        (Some(file), _) => add(file)?,
        (None, Some(directory)) => {
            let failed = |error: io::Error| {
                format!("cannot load CA files from {}: {error}", directory.display())
            };
            for entry in std::fs::read_dir(directory).map_err(failed)? {
                let file = entry.map_err(failed)?.path();
                if file.is_file() {
                    add(&file)?;
                }
            }
        }
        (None, None) => return Ok(net::tls::system_authorities()),
    }
    Ok(store)
}

fn load<T>(file: &Path, parse: fn(&[u8]) -> Result<T, PemError>) -> Result<T, String> {
    let shown = file.display();
    let bytes = std::fs::File::open(file)
        .and_then(algorithms::input::document)
        .map_err(|error| format!("cannot load {shown}: {error}"))?;

    parse(&bytes).map_err(|error| format!("cannot load {shown}: {error}"))
}

#[cfg(test)]
mod tests;
