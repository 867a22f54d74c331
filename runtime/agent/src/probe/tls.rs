//! TLS connections for probes, with the server name and verification settings of the check.
//!
//! Certificates are verified with the system's certificate authorities (`SSL_CERT_FILE` and
//! `SSL_CERT_DIR` override them), which are read once. With `enable_agent_tls_for_checks`, the agent's
//! authorities count too, and it sends its certificate.

use algorithms::sync::ignore_poison;
use model::CheckDefinition;
use net::tls::Trust;
use rustls::{ClientConfig, RootCertStore};
use std::sync::RwLock;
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

/// The agent's own TLS, for all checks of this process.
static OF_AGENT: RwLock<Option<Arc<OfAgent>>> = RwLock::new(None);

struct OfAgent {
    /// The name that is expected at an IP address, unless a check has its own.
    name: String,
    /// Without and with verification.
    configs: [ClientConfig; 2],
}

/// Makes checks use these certificates and expect this name; without a name, the system's authorities alone.
pub fn use_for_checks(
    settings: &net::tls::Settings,
    name: Option<String>,
) -> Result<(), net::tls::SetupError> {
    let new = match name {
        Some(name) => Some(Arc::new(OfAgent {
            name,
            configs: [settings.for_checks(false)?, settings.for_checks(true)?],
        })),
        None => None,
    };
    *ignore_poison(OF_AGENT.write()) = new;
    Ok(())
}

/// Opens a TLS connection to `host` over a TCP connection.
pub async fn open(
    definition: &CheckDefinition,
    stream: TcpStream,
    host: &str,
    alpn: Alpn,
) -> Result<TlsStream<TcpStream>, String> {
    let given = definition.tls_server_name.as_str();
    let own = ignore_poison(OF_AGENT.read()).clone();
    let verify = !definition.tls_skip_verify;
    let (usual, config) = match &own {
        Some(own) => {
            (own.name.as_str(), Arc::new(offering(own.configs[usize::from(verify)].clone(), alpn)))
        }
        None => (host, config(verify, alpn)),
    };
    let usual = if host.parse::<std::net::IpAddr>().is_ok() { usual } else { host };
    let name = [given, usual].into_iter().find(|name| !name.is_empty()).unwrap_or(host);
    net::tls::open(config, stream, name).await.map_err(|error| error.to_string())
}

fn config(verify: bool, alpn: Alpn) -> Arc<ClientConfig> {
    static CONFIGS: [OnceLock<Arc<ClientConfig>>; 6] = [const { OnceLock::new() }; 6];
    let slot = usize::from(verify) * 3 + alpn as usize;
    let trust = || if verify { Trust::Authorities(authorities()) } else { Trust::Anybody };
    Arc::clone(CONFIGS[slot].get_or_init(|| Arc::new(make(trust(), alpn))))
}

fn make(trust: Trust, alpn: Alpn) -> ClientConfig {
    offering(net::tls::client(trust).with_no_client_auth(), alpn)
}

fn offering(mut config: ClientConfig, alpn: Alpn) -> ClientConfig {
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
