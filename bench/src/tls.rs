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

use crate::contest::{Contest, Side};
use crate::http::Connection;
use crate::process::{Server, free_port, program};
use crate::{entrants, health, load, peers};

const CONNECTIONS: usize = 16;
const INSTANCES: u64 = 3;
const PATH: &str = "/v1/health/service/of-3";

type TlsConnection = Connection<StreamOwned<ClientConnection, TcpStream>>;

/// A server with its port for HTTPS.
struct Https {
    server: Server,
    port: u16,
}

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

    let rutters = entrants::rutters(|| {
        let port = free_port()?;
        let settings =
            format!("-hcl=cert_file = {cert:?} key_file = {key:?} ports {{ https = {port} }}");
        let server = Server::rutter_with(|_| Ok(vec![settings.clone()]))?;

        load::fill(server.http_port, INSTANCES, |number| health::registration(INSTANCES, number))?;
        Ok(Https { server, port })
    })?;

    let (status, body) = Connection::open(rutters[0].process.server.http_port)?.get(PATH)?;
    ensure!(status == 200 && body.len() > 1000, "{}", String::from_utf8_lossy(&body));

    let nginx = entrants::peers("nginx", peers::NGINX, |(workers, reading)| {
        let port = free_port()?;
        let directives = format!(
            "{reading} listen 127.0.0.1:{port} ssl backlog=4096; ssl_protocols TLSv1.3; \
             ssl_certificate {cert:?}; ssl_certificate_key {key:?}; ssl_ecdh_curve X25519; \
             ssl_session_tickets off;"
        );
        let server = Server::nginx(&[(PATH.to_owned(), body.clone())], workers, &directives)?;
        Ok(Https { server, port })
    })?;

    let config = client(CertificateDer::from_pem_file(ca)?)?;
    for (operation, reuse) in [("request", Reuse::Always), ("handshake", Reuse::Never)] {
        let side = |https| side(&config, https, reuse);
        Contest::new(operation).with_rutters(&rutters, side)?.with_peers(&nginx, side)?.run()?;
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

fn open(config: &Arc<ClientConfig>, port: u16) -> Result<TlsConnection> {
    let tls = ClientConnection::new(Arc::clone(config), "localhost".try_into()?)?;
    Ok(Connection::open(port)?.wrap(|stream| StreamOwned::new(tls, stream)))
}

/// Whether a connection is used for more than one read.
#[derive(Clone, Copy, PartialEq)]
enum Reuse {
    Always,
    Never,
}

/// Reads with a thread for each connection. Each response is compared with the first.
fn side<'a>(config: &'a Arc<ClientConfig>, https: &'a Https, reuse: Reuse) -> Result<Side<'a>> {
    let (_, body) = open(config, https.port)?.get(PATH)?;
    let mut kept: [Option<TlsConnection>; CONNECTIONS] = Default::default();

    let read_until = move |end: Instant, kept: &mut Option<TlsConnection>| -> Result<u64> {
        let mut count = 0;
        while count == 0 || Instant::now() < end {
            let mut connection = kept.take().map_or_else(|| open(config, https.port), Ok)?;
            ensure!(connection.read(PATH)? == (200, &body), "another response");
            count += 1;

            if reuse == Reuse::Always {
                *kept = Some(connection);
            }
        }
        Ok(count)
    };

    Ok(Side::new(https.server.cpu_clock()?, move |length: Duration| {
        let end = Instant::now() + length;
        std::thread::scope(|scope| {
            let clients = kept.each_mut().map(|kept| scope.spawn(|| read_until(end, kept)));
            clients.into_iter().map(|client| client.join().expect("a client does not panic")).sum()
        })
    }))
}
