//! TLS against a local server, with the test certificates of the agent's probes.

use super::*;
use crate::{Client, Query, Settings, Transport};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::server::WebPkiClientVerifier;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testing/fixtures/tls").join(name)
}

/// Starts a server that responds to each request with `true`; `requires_certificate` makes it require a client certificate.
async fn server(requires_certificate: bool) -> u16 {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let builder = if requires_certificate {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(load(&file("authority.pem"), pem::certificates).unwrap());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
        builder.with_client_cert_verifier(verifier.build().unwrap())
    } else {
        builder.with_no_client_auth()
    };
    let key = load(&file("server_key.pem"), pem::private_key).unwrap();
    let config = builder
        .with_single_cert(load(&file("server.pem"), pem::certificates).unwrap(), key)
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            let _ = stream.read(&mut [0; 4096]).await;
            let response = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue";
            let _ = stream.write_all(response).await;
            let _ = stream.shutdown().await;
        }
    });
    port
}

async fn request(address: &str, tls: Tls) -> Result<bool, String> {
    let transport = Transport::parse(address, true).map_err(|error| error.to_string())?;
    let client = Client::new(Settings {
        transport,
        token: None,
        auth: None,
        namespace: None,
        partition: None,
        tls,
    })
    .map_err(|error| error.to_string())?;
    let response = client.get("/x", &Query::new()).await.map_err(|error| error.to_string())?;
    Ok(response.is_true())
}

fn with_authority() -> Tls {
    Tls { ca_file: Some(file("authority.pem")), verify: true, ..Tls::default() }
}

#[tokio::test]
async fn a_certificate_is_accepted_only_from_a_known_authority() {
    let at = format!("127.0.0.1:{}", server(false).await);
    assert_eq!(request(&at, with_authority()).await, Ok(true));
    let named = Tls { server_name: Some("inner.example".to_owned()), ..with_authority() };
    assert_eq!(request(&at, named).await, Ok(true));
    let misnamed = Tls { server_name: Some("other.example".to_owned()), ..with_authority() };
    let error = request(&at, misnamed).await.unwrap_err();
    assert!(
        error.contains("x509: certificate is valid for ") && error.ends_with(", not other.example"),
        "{error}"
    );
    let unknown = Tls { ca_file: None, ..with_authority() };
    let expected = format!(
        "Get \"https://{at}/x\": tls: failed to verify certificate: x509: certificate signed by \
         unknown authority"
    );
    assert_eq!(request(&at, unknown).await, Err(expected));
    let unverified = Tls { ca_file: None, verify: false, ..with_authority() };
    assert_eq!(request(&at, unverified).await, Ok(true));
}

#[tokio::test]
async fn authorities_are_read_from_a_directory() {
    let at = format!("127.0.0.1:{}", server(false).await);
    let dir = tempfile::tempdir().unwrap();
    std::fs::copy(file("authority.pem"), dir.path().join("one.pem")).unwrap();
    let ca_path = Some(dir.path().to_owned());
    let tls = Tls { ca_file: None, ca_path, ..with_authority() };
    assert_eq!(request(&at, tls).await, Ok(true));
}

#[tokio::test]
async fn a_client_certificate_is_sent_when_required() {
    let at = format!("127.0.0.1:{}", server(true).await);
    let with_certificate = Tls {
        client_cert: Some(file("server.pem")),
        client_key: Some(file("server_key.pem")),
        ..with_authority()
    };
    assert_eq!(request(&at, with_certificate).await, Ok(true));
    assert!(request(&at, with_authority()).await.is_err());
}
