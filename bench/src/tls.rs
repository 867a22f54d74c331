//! CPU per HTTPS read on persistent connections, and per full handshake with one read, compared with nginx.
//!
//! Both have the same certificate (P-256). The client offers only TLS 1.3 with X25519 and AES-128-GCM, and resumes no
//! session, so nginx issues no tickets.

use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::http::Connection;
use crate::measure::{self, ROUNDS};
use crate::peers::{self, Peer};
use crate::process::{Server, free_port, program};
use crate::{health, load};

const CONNECTIONS: usize = 16;
const TURN: Duration = Duration::from_secs(3);
const INSTANCES: u64 = 3;
const PATH: &str = "/v1/health/service/of-3";

/// Makes the certificates, gives nginx the response as a file, then measures both alternately.
pub fn run() -> Result<()> {
    let directory = tempfile::tempdir()?;
    for words in ["tls ca create", "tls cert create -server"] {
        let mut command = program()?;
        ensure!(
            command.args(words.split(' ')).current_dir(&directory).output()?.status.success(),
            "{words}"
        );
    }
    let [ca, cert, key] = ["consul-agent-ca", "dc1-server-consul-0", "dc1-server-consul-0-key"]
        .map(|name| directory.path().join(format!("{name}.pem")));
    let our_port = free_port()?;
    let settings =
        format!("-hcl=cert_file = {cert:?} key_file = {key:?} ports {{ https = {our_port} }}");
    let ours = Server::rutter_with(|_| Ok(vec![settings.clone()]))?;
    load::fill(ours.http_port, INSTANCES, |number| health::registration(INSTANCES, number))?;
    let (status, body) = Connection::open(ours.http_port)?.get(PATH)?;
    ensure!(status == 200 && body.len() > 1000, "{}", String::from_utf8_lossy(&body));
    let mut nginx = Peer::start("nginx", peers::NGINX, |(workers, reading)| {
        let port = free_port()?;
        let directives = format!(
            "{reading} listen 127.0.0.1:{port} ssl backlog=4096; ssl_protocols TLSv1.3; \
             ssl_certificate {cert:?}; ssl_certificate_key {key:?}; ssl_ecdh_curve X25519; \
             ssl_session_tickets off;"
        );
        Ok((Server::nginx(&[(PATH.to_owned(), body.clone())], (workers, &directives))?, port))
    })?;
    let config = client(CertificateDer::from_pem_file(ca)?)?;
    for (operation, reads) in [("request", u64::MAX), ("handshake", 1)] {
        let turn = |server: &Server, port| {
            measure::turn(server.pid(), || push(&config, port, reads, &body))
        };
        let mut our_turns = Vec::new();
        for _ in 0..ROUNDS {
            our_turns.push(turn(&ours, our_port)?);
            nginx.take_turns(|(nginx, port)| turn(nginx, *port))?;
        }
        nginx.compare(operation, &our_turns);
    }
    Ok(())
}

fn client(authority: CertificateDer<'static>) -> Result<Arc<ClientConfig>> {
    let provider = CryptoProvider {
        cipher_suites: vec![aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256],
        kx_groups: vec![aws_lc_rs::kx_group::X25519],
        ..aws_lc_rs::default_provider()
    };
    let mut roots = RootCertStore::empty();
    roots.add(authority)?;
    let builder = ClientConfig::builder_with_provider(Arc::new(provider));
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS13])?;
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}

fn open(
    config: &Arc<ClientConfig>,
    port: u16,
) -> Result<Connection<StreamOwned<ClientConnection, TcpStream>>> {
    let tls = ClientConnection::new(Arc::clone(config), "localhost".try_into()?)?;
    Ok(Connection::open(port)?.wrap(|stream| StreamOwned::new(tls, stream)))
}

/// Reads for a turn, at most so often on a connection. Returns the number of responses, each of which is checked.
fn push(config: &Arc<ClientConfig>, port: u16, reads: u64, body: &[u8]) -> Result<u64> {
    let end = Instant::now() + TURN;
    let one = || {
        let mut count = 0;
        while Instant::now() < end {
            let mut connection = open(config, port)?;
            for _ in (0..reads).take_while(|read| *read == 0 || Instant::now() < end) {
                ensure!(connection.read(PATH)? == (200, body), "another response");
                count += 1;
            }
        }
        Ok(count)
    };
    std::thread::scope(|scope| {
        let clients: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(one)).collect();
        clients.into_iter().map(|client| client.join().expect("a client does not panic")).sum()
    })
}
