//! Who gets a saved token. Each server answers with the token that it has received.

mod kept;

use super::*;
use crate::token::Token;
use crate::{Client, Query, Settings, Tls, Transport};
use pki::{Algorithm, Issuer, Key, Purpose, Terms};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

const SERVER_NAME: &str = "server.dc1.consul";
const CLOSED: &str = "127.0.0.1:1";
const IN_2100: i64 = 4_102_444_800;

fn terms() -> Terms {
    let serial = pki::random_serial().unwrap();

    Terms { common_name: serial.to_string(), serial, not_after: IN_2100, ..Terms::default() }
}

fn root_terms(cluster: &str) -> Terms {
    Terms {
        uri: Some(format!("spiffe://{cluster}")),
        purpose: Purpose::Authority { permitted: Vec::new() },
        ..terms()
    }
}

/// The current root of a cluster.
struct Authority {
    root: Issuer,
    /// The same root as its predecessor has signed it, as PEM.
    cross_signed: String,
}

impl Authority {
    fn new(cluster: &str) -> Authority {
        let root =
            Issuer::root(&root_terms(cluster), Key::generate(Algorithm::P256).unwrap()).unwrap();

        Authority { root, cross_signed: String::new() }
    }

    fn rotated(&self) -> Authority {
        let Authority { root, .. } = Authority::new("own");
        let cross_signed =
            self.root.cross_sign(&root_terms("own"), root.certificate()).unwrap().pem();

        Authority { root, cross_signed }
    }

    fn credentials(&self, token: &str) -> Credentials {
        Credentials {
            roots: self.root.certificate().pem(),
            token: token.to_owned(),
            server_name: Some(SERVER_NAME.to_owned()),
            ..Credentials::default()
        }
    }

    /// Starts a node that serves TLS and plain text on one port, and returns its address.
    async fn node(&self, names: &[&str]) -> String {
        self.node_with(names, &[]).await
    }

    /// Starts a node that also answers the requests that contain these texts.
    async fn node_with(&self, names: &[&str], routes: &[(&'static str, &str)]) -> String {
        let key = Key::generate(Algorithm::P256).unwrap();
        let dns_names = names.iter().map(ToString::to_string).collect();
        let leaf = self.root.sign(&Terms { dns_names, ..terms() }, &key.public()).unwrap();
        let chain = leaf.pem() + &self.cross_signed;

        let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                CertificateDer::pem_slice_iter(chain.as_bytes()).flatten().collect(),
                PrivateKeyDer::from_pem_slice(key.pem().as_bytes()).unwrap(),
            );

        let mut routes =
            Vec::from_iter(routes.iter().map(|(text, body)| (*text, (*body).to_owned())));
        routes.push(("/ca/roots", self.root.certificate().pem()));

        serve(Some(TlsAcceptor::from(Arc::new(config.unwrap()))), routes).await
    }
}

/// The body of the response to a request that contains a text.
type Routes = Vec<(&'static str, String)>;

async fn serve(acceptor: Option<TlsAcceptor>, routes: Routes) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();

    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut first = [0];
            stream.peek(&mut first).await.unwrap();

            match &acceptor {
                Some(acceptor) if first == [net::tls::HANDSHAKE] => {
                    if let Ok(stream) = acceptor.accept(stream).await {
                        tokio::spawn(answer(stream, routes.clone()));
                    }
                }
                _ => drop(tokio::spawn(answer(stream, routes.clone()))),
            }
        }
    });

    address
}

async fn answer(mut stream: impl AsyncRead + AsyncWrite + Unpin, routes: Routes) {
    let mut buffer = [0; 8192];
    let mut requests = 0;

    while let Ok(length @ 1..) = stream.read(&mut buffer).await {
        let request = String::from_utf8_lossy(&buffer[..length]).to_lowercase();
        let token = request.lines().find_map(|line| line.strip_prefix("x-consul-token: "));
        let body = match routes.iter().find(|(text, _)| request.contains(text)) {
            Some((_, body)) => body,
            None => token.unwrap_or("anonymous"),
        };

        requests += 1;
        let offer = if request.contains("/crowded") { "" } else { "Keep-Alive: timeout=120\r\n" };
        let headers = format!("{offer}Requests: {requests}\r\nContent-Length: {}", body.len());
        let response = format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{body}");
        let _client_has_left = stream.write_all(response.as_bytes()).await;
    }
}

struct User {
    home: tempfile::TempDir,
    store: Store,
}

impl User {
    fn with(credentials: &Credentials) -> User {
        let home = tempfile::tempdir().unwrap();
        let store = Store::in_directory(homes::directory_in(home.path()));
        store.save(credentials).unwrap();

        User { home, store }
    }

    fn client(&self, configured: &str, address: Address) -> Client {
        let settings = Settings {
            transport: Transport::parse(configured, false).unwrap(),
            token: None,
            auth: None,
            namespace: None,
            partition: None,
            tls: Tls { verify: true, ..Tls::default() },
        };
        let dialer = Dialer::new(self.store.clone(), &settings, address).map(Arc::new);

        Client { token: Token::Saved, dialer, ..Client::new(settings).unwrap() }
    }

    /// The token that the other end receives, or the error.
    async fn sends(&self, configured: &str, address: Address) -> String {
        match self.client(configured, address).get("/", &Query::new()).await {
            Ok(response) => String::from_utf8_lossy(&response.body).into_owned(),
            Err(error) => error.to_string(),
        }
    }
}

#[tokio::test]
async fn only_a_node_of_its_own_cluster_gets_a_token() {
    let own = Authority::new("own");
    let cases = [
        ("an agent", own.node(&["localhost"]).await, "secret"),
        ("a service of the cluster", own.node(&[]).await, "anonymous"),
        ("another cluster", Authority::new("other").node(&["localhost"]).await, "anonymous"),
        (
            "a root with the same name",
            Authority::new("own").node(&["localhost"]).await,
            "anonymous",
        ),
        ("plain HTTP", serve(None, Vec::new()).await, "anonymous"),
    ];

    for (listener, address, expected) in cases {
        let user =
            User::with(&Credentials { agent: Some(address.clone()), ..own.credentials("secret") });
        let by_name = address.replace("127.0.0.1", "localhost");

        assert_eq!(user.sends(&address, Address::Default).await, expected, "{listener}");
        assert_eq!(user.sends(&by_name, Address::Given).await, expected, "{listener}");
    }
}

#[tokio::test]
async fn each_cluster_gets_its_own_token() {
    let first = Authority::new("first");
    let user = User::with(&first.credentials("one"));
    user.store.save(&Authority::new("second").credentials("two")).unwrap();

    let address = first.node(&["localhost"]).await.replace("127.0.0.1", "https://localhost");

    assert_eq!(user.sends(&address, Address::Given).await, "one");
}

#[tokio::test]
async fn a_node_that_hangs_up_is_not_called_a_stranger() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let servers = vec![listener.local_addr().unwrap().to_string()];
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });

    let user = User::with(&Credentials { servers, ..Authority::new("own").credentials("secret") });
    let error = user.sends(CLOSED, Address::Default).await;

    assert!(error.contains("the TLS handshake with 127.0.0.1:"), "{error}");
}

#[tokio::test]
async fn a_laptop_fails_over_between_servers_unless_it_runs_an_agent() {
    let own = Authority::new("own");
    let mut servers = vec![CLOSED.to_owned(), own.node(&["localhost"]).await];

    let user = User::with(&Credentials { servers: servers.clone(), ..own.credentials("secret") });
    assert!(user.sends(CLOSED, Address::Default).await.contains("did not prove to be a node"));

    servers.push(own.node(&[SERVER_NAME]).await);
    let laptop = Credentials { servers, ..own.credentials("secret") };
    let user = User::with(&laptop);
    assert_eq!(user.sends(CLOSED, Address::Default).await, "secret");
    assert!(user.sends(CLOSED, Address::Given).await.contains("connection refused"));

    let with_stopped_agent = User::with(&Credentials { agent: Some(CLOSED.to_owned()), ..laptop });
    assert!(
        with_stopped_agent.sends(CLOSED, Address::Default).await.contains("connection refused")
    );
}

#[tokio::test]
async fn a_development_agent_changes_no_target() {
    let own = Authority::new("own");
    let server = own.node(&[SERVER_NAME]).await;
    let development = serve(None, Vec::new()).await;
    let laptop =
        User::with(&Credentials { servers: vec![server.clone()], ..own.credentials("secret") });
    let writes = async |configured: &str, address| match laptop
        .client(configured, address)
        .put("/", &Query::new(), "")
        .await
    {
        Ok(response) => String::from_utf8_lossy(&response.body).into_owned(),
        Err(error) => error.to_string(),
    };

    assert_eq!(laptop.sends(&development, Address::Default).await, "secret");
    assert!(writes(&development, Address::Default).await.contains("nothing was changed"));
    assert_eq!(writes(CLOSED, Address::Default).await, "secret");
    assert_eq!(writes(&development, Address::Given).await, "anonymous");
    assert_eq!(writes(&format!("https://{server}"), Address::Given).await, "secret");

    let with_stopped_agent =
        User::with(&Credentials { agent: Some(CLOSED.to_owned()), ..own.credentials("secret") });
    let error = with_stopped_agent.sends(&development, Address::Default).await;
    assert!(error.contains("connection refused"), "{error}");
}

#[tokio::test]
async fn a_cross_signed_root_replaces_the_saved_one() {
    let old = Authority::new("own");
    let new = old.rotated();
    let user = User::with(&Credentials {
        servers: vec![new.node(&[SERVER_NAME]).await],
        ..old.credentials("secret")
    });

    assert_eq!(user.sends(CLOSED, Address::Default).await, "secret");
    assert_eq!(user.store.load().unwrap()[0].roots, new.root.certificate().pem());
}

#[tokio::test]
async fn the_local_agent_vouches_for_a_new_root_of_the_same_cluster() {
    for (cluster, expected) in [("own", "secret"), ("other", "anonymous")] {
        let new = Authority::new(cluster);
        let data = tempfile::tempdir().unwrap();
        let node_file = serde_json::json!({ "roots": new.root.certificate().pem() });
        os::files::replace(&data.path().join("tls/node.json"), node_file.to_string()).unwrap();

        let address = new.node(&["localhost"]).await;
        let user = User::with(&Credentials {
            agent: Some(address.clone()),
            data_dir: Some(data.path().to_owned()),
            ..Authority::new("own").credentials("secret")
        });

        assert_eq!(user.sends(&address, Address::Default).await, expected, "{cluster}");
    }
}

#[test]
fn saving_is_private_and_loses_nothing() {
    let own = Authority::new("own");
    let user = User::with(&Credentials { is_operator: true, ..own.credentials("operator") });

    user.store.save(&own.rotated().credentials("lesser")).unwrap();
    let tokens: Vec<String> =
        user.store.load().unwrap().into_iter().map(|saved| saved.token).collect();
    assert_eq!(tokens, ["operator"]);

    for path in [user.store.file(), homes::directory_in(user.home.path())] {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o077, 0);
    }

    let damaged = r#"{"clusters": "a-secret"}"#;
    fs::write(user.store.file(), damaged).unwrap();
    let error = user.store.save(&own.credentials("new")).unwrap_err().to_string();
    assert!(error.contains("damaged in line 1") && !error.contains("a-secret"), "{error}");
    assert_eq!(fs::read_to_string(user.store.file()).unwrap(), damaged);
}

#[test]
fn joining_again_keeps_the_hosts_of_earlier_invitations() {
    let own = Authority::new("own");
    let invited = |host: &str, server: &str| Credentials {
        invited_at: vec![host.to_owned()],
        servers: vec![server.to_owned()],
        ..own.credentials("secret")
    };
    let user = User::with(&invited("old.test:8501", "10.0.0.1:8501"));

    user.store.save(&invited("new.test:8501", "10.0.0.2:8501")).unwrap();

    let addresses = user.store.load().unwrap()[0].addresses();
    assert_eq!(addresses, ["new.test:8501", "old.test:8501", "10.0.0.2:8501"]);
}

#[tokio::test]
async fn the_next_command_begins_with_the_server_that_has_answered() {
    let own = Authority::new("own");
    let working = own.node(&[SERVER_NAME]).await;
    let servers = vec![CLOSED.to_owned(), working.clone()];
    let user = User::with(&Credentials { servers, ..own.credentials("secret") });

    assert_eq!(user.sends(CLOSED, Address::Default).await, "secret");

    assert_eq!(user.store.load().unwrap()[0].addresses(), [&working, CLOSED]);
}

#[tokio::test]
async fn a_running_command_follows_a_newly_saved_token() {
    let own = Authority::new("own");
    let address = own.node(&["localhost"]).await;
    let user =
        User::with(&Credentials { agent: Some(address.clone()), ..own.credentials("first") });
    let client = user.client(&address, Address::Default);
    assert_eq!(client.get("/", &Query::new()).await.unwrap().body, "first");

    user.store.save(&own.credentials("second")).unwrap();

    assert_eq!(client.get("/", &Query::new()).await.unwrap().body, "second");
}

const LEADER: (&str, &str) = ("/status/leader", r#""10.0.0.1:8300""#);

/// Runs a command with this token to the end of its refresh, and returns the addresses that are saved then.
async fn addresses_after_refresh(user: &User, token: Token) -> Vec<String> {
    let client = Client { token, ..user.client(CLOSED, Address::Default) };
    client.get("/", &Query::new()).await.unwrap();
    client.dialer.unwrap().command().refreshed.cancelled().await;

    user.store.load().unwrap()[0].addresses()
}

#[tokio::test]
async fn a_server_without_a_leader_is_neither_believed_nor_preferred() {
    let own = Authority::new("own");
    let stale =
        [("/status/leader", r#""""#), ("/admission", r#"{"HTTPSAddresses":["127.0.0.1:2"]}"#)];
    let removed = own.node_with(&[SERVER_NAME], &stale).await;
    let current = [LEADER, ("/admission", r#"{"HTTPSAddresses":["127.0.0.1:3"]}"#)];
    let healthy = own.node_with(&[SERVER_NAME], &current).await;

    let servers = vec![removed.clone(), healthy.clone()];
    let user = User::with(&Credentials { servers, ..own.credentials("secret") });

    let addresses = addresses_after_refresh(&user, Token::Saved).await;
    assert_eq!(addresses, [&healthy, &removed, "127.0.0.1:3"]);
}

#[tokio::test]
async fn without_the_saved_token_a_laptop_learns_from_the_peers() {
    let own = Authority::new("own");
    let routes = [
        LEADER,
        ("/admission", r#"{"HTTPSAddresses":["127.0.0.1:3"]}"#),
        ("/status/peers", r#"["127.0.0.1:8300","127.0.0.2:8300"]"#),
    ];
    let server = own.node_with(&[SERVER_NAME], &routes).await;
    let user =
        User::with(&Credentials { servers: vec![server.clone()], ..own.credentials("secret") });

    let addresses = addresses_after_refresh(&user, Token::Anonymous).await;
    assert_eq!(addresses, [server.clone(), server.replace("127.0.0.1", "127.0.0.2")]);
}
