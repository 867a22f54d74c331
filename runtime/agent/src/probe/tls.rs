//! TLS connections for probes, with the server name and verification settings of the check.
//!
//! Certificates are verified with the system's certificate authorities (`SSL_CERT_FILE` and
//! `SSL_CERT_DIR` override them), which are read once. The agent does not send a client
//! certificate.

use model::CheckDefinition;
use net::tls::Trust;
use rustls::{ClientConfig, RootCertStore};
use std::sync::{Arc, OnceLock};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tracing::warn;

/// The protocols offered in the handshake (ALPN), in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alpn {
    /// None are offered.
    None,
    /// HTTP/2 or HTTP/1.1.
    Http,
    /// Only HTTP/2.
    Http2,
}

/// Opens a TLS connection to `host` over a TCP connection.
pub async fn open(
    definition: &CheckDefinition,
    stream: TcpStream,
    host: &str,
    alpn: Alpn,
) -> Result<TlsStream<TcpStream>, String> {
    let given = definition.tls_server_name.as_str();
    let name = if given.is_empty() { host } else { given };
    let config = config(!definition.tls_skip_verify, alpn);
    net::tls::open(config, stream, name).await.map_err(|error| error.to_string())
}

fn config(verify: bool, alpn: Alpn) -> Arc<ClientConfig> {
    static CONFIGS: [OnceLock<Arc<ClientConfig>>; 6] = [const { OnceLock::new() }; 6];
    let slot = usize::from(verify) * 3 + alpn as usize;
    let trust = || if verify { Trust::Authorities(authorities()) } else { Trust::Anybody };
    Arc::clone(CONFIGS[slot].get_or_init(|| Arc::new(make(trust(), alpn))))
}

fn make(trust: Trust, alpn: Alpn) -> ClientConfig {
    let mut config = net::tls::client(trust).with_no_client_auth();
    config.alpn_protocols = match alpn {
        Alpn::None => Vec::new(),
        Alpn::Http => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
        Alpn::Http2 => vec![b"h2".to_vec()],
    };
    config
}

fn authorities() -> RootCertStore {
    let store = net::tls::system_authorities();
    if store.is_empty() {
        warn!("no certificate authorities found, checks over TLS will fail");
    }
    store
}

#[cfg(test)]
pub mod tests;
