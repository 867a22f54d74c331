//! Opens the connections of a user who has saved credentials, and finds out for each one whose node it has reached.
//!
//! A secured node serves TLS on its HTTP port too. So the dialer tries a handshake first, and falls back to an ordinary
//! connection without credentials if the other end turns out to be something else, such as `rutter dev`.
//!
//! Which addresses it tries depends only on the user's flags, variables and saved credentials, never on what is running.

mod refresh;

pub use refresh::SavedToken;

use super::command::{Command, note};
use super::roots::{self, Issued, Rejection};
use super::store::Stamp;
use super::{Credentials, CredentialsError, Store};
use crate::connect::{self, SendError, Stream};
use crate::{Settings, Tls, Transport, output, tls};
use algorithms::sync::lock;
use rustls::pki_types::CertificateDer;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::client::TlsStream;

/// How long a server may take before the next one is tried, and how long an unknown address may ignore a handshake.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// Where the address in the settings comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Address {
    /// From a flag or a variable, so no other address is tried.
    Given,
    /// It is the default, so the saved addresses take its place.
    Default,
}

/// An open connection.
pub struct Opened {
    /// The connection, after any TLS handshake.
    pub stream: Stream,
    /// The credentials that may be sent over it.
    pub credentials: Option<Arc<Credentials>>,
    /// The saved address of the server at the other end, on a laptop.
    pub server: Option<String>,
}

impl Opened {
    /// A connection to something that is no node of a known cluster.
    pub fn foreign(stream: Stream) -> Opened {
        Opened { stream, credentials: None, server: None }
    }
}

/// An address to try.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Endpoint {
    transport: Transport,
    role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The address in the settings, at which anything may listen.
    Configured,
    /// The saved address of this machine's agent.
    LocalAgent,
    /// The saved address of a server.
    Server,
}

/// Why an endpoint gave no verified connection.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Handshake(SendError),
    #[error("{0}")]
    Unverified(String),
}

/// What the dialer has learnt. A command stays with the cluster that it has reached first.
#[derive(Default)]
struct State {
    /// The endpoints in the order in which they are tried.
    endpoints: Vec<Endpoint>,
    /// The clusters that a node may belong to.
    clusters: Vec<Arc<Credentials>>,
    /// Whether a node of the first of these clusters has been reached.
    is_recognised: bool,
    /// Why the last connection carries no token, until that has been printed.
    withheld_because: Option<String>,
    has_explained: bool,
    /// The version of the file that was read last.
    stamp: Option<Stamp>,
}

/// A connection whose certificate a saved cluster has issued.
struct Verified {
    stream: TlsStream<TcpStream>,
    credentials: Arc<Credentials>,
    issued: Issued,
}

/// Opens the connections to the agent of one client.
pub struct Dialer {
    store: Store,
    configured: Transport,
    tls: Tls,
    state: Mutex<State>,
    command: Arc<Command>,
}

impl Dialer {
    /// The dialer for the user who runs this program; `None` if that user has no credentials.
    pub fn for_user(settings: &Settings, address: Address) -> Option<Dialer> {
        let dialer = Dialer::new(Store::of_user().ok()?, settings, address)?;

        Some(Dialer { command: Command::of_process(), ..dialer })
    }

    /// A dialer that reaches only the servers in these credentials, which need not be saved.
    pub(super) fn for_servers(store: Store, credentials: &Credentials) -> Dialer {
        let state = State {
            endpoints: server_endpoints(credentials),
            clusters: vec![Arc::new(credentials.clone())],
            ..State::default()
        };

        Dialer {
            store,
            configured: Transport::Unix(String::new()),
            tls: Tls::default(),
            state: Mutex::new(state),
            command: Arc::default(),
        }
    }

    pub(super) fn new(store: Store, settings: &Settings, address: Address) -> Option<Dialer> {
        let configured = settings.transport.target("").transport;
        if let Transport::Unix(_) = configured {
            return None;
        }

        let stamp = store.stamp();
        let clusters = match store.load() {
            Ok(clusters) => clusters,
            Err(error @ CredentialsError::Damaged { .. }) => {
                output::eprint(&format!("Warning: {error}"));
                return None;
            }
            // After `su` or in a service, `HOME` is often a directory that this user cannot read.
            Err(_) => return None,
        };

        // By starting `rutter dev`, the user has named the default address.
        let address = if store.is_in_development() { Address::Given } else { address };

        let state = State {
            endpoints: endpoints(clusters.first()?, &configured, address),
            clusters: clusters.into_iter().map(Arc::new).collect(),
            stamp,
            ..State::default()
        };

        Some(Dialer {
            store,
            configured,
            tls: settings.tls.clone(),
            state: Mutex::new(state),
            command: Arc::default(),
        })
    }

    /// What this dialer shares with the other dialers of its command.
    pub fn command(&self) -> &Command {
        &self.command
    }

    /// Whether this is the client's own address. A redirect to any other address gets no credentials.
    pub fn handles(&self, transport: &Transport) -> bool {
        *transport == self.configured
    }

    /// The credentials of the cluster that has been reached.
    pub fn recognised_cluster(&self) -> Option<Arc<Credentials>> {
        let state = lock(&self.state);

        if state.is_recognised { state.clusters.first().cloned() } else { None }
    }

    /// The saved address that is in use instead of the configured one.
    pub fn reached_address(&self) -> Option<Transport> {
        let state = lock(&self.state);
        let first = &state.endpoints.first()?.transport;

        if self.handles(first) { None } else { Some(first.clone()) }
    }

    /// Whether saved servers stand in for an agent, as on a laptop.
    pub fn uses_servers(&self) -> bool {
        lock(&self.state).endpoints.iter().any(|endpoint| endpoint.role == Role::Server)
    }

    /// Refuses a write to a saved `server` while an unknown agent, such as `rutter dev`, listens at the default address.
    ///
    /// Whoever has started that agent probably means it, and the write would change the real cluster.
    pub async fn refuse_ambiguous_write(&self, server: &str) -> Result<(), SendError> {
        // Only the first write looks, so that an agent that starts later does not end a `lock`.
        let has_unknown_agent =
            self.command.has_unknown_agent.get_or_init(|| self.finds_unknown_agent());
        if !*has_unknown_agent.await {
            return Ok(());
        }

        let local = self.configured.host_header();
        Err(SendError::Failed(format!(
            "nothing was changed, because an agent runs at {local}, and your saved credentials are for the cluster at \
             {server}; choose one with CONSUL_HTTP_ADDR={local} or CONSUL_HTTP_ADDR=https://{server}"
        )))
    }

    async fn finds_unknown_agent(&self) -> bool {
        // With this machine's own agent there, the user has chosen the other cluster by `credentials -use`.
        let saved = self.store.load().unwrap_or_default();
        if saved.iter().any(|it| it.agent.as_deref() == Some(self.configured.host_header())) {
            return false;
        }

        // A node of the same cluster leaves no doubt, as on a shared machine or through a tunnel.
        let local = Endpoint { transport: self.configured.clone(), role: Role::Configured };
        !matches!(self.open_verified(&local).await, Ok(_) | Err(Failure::Unreachable(_)))
    }

    /// Says once why a request that was refused did not carry the saved token.
    pub fn explain_withheld_token(&self) {
        let mut state = lock(&self.state);

        if !state.has_explained
            && let Some(cause) = state.withheld_because.take()
        {
            note(&format!(
                "your saved token was not sent, because {cause}. See `rutter credentials -help`."
            ));
            state.has_explained = true;
        }
    }

    /// Connects to the first endpoint that answers. `config` is for HTTPS as the flags and variables describe it.
    pub async fn open(
        self: &Arc<Self>,
        config: Option<&tls::Config>,
        token: SavedToken,
    ) -> Result<Opened, SendError> {
        self.reload();

        let endpoints = lock(&self.state).endpoints.clone();
        let mut errors = Vec::new();

        for endpoint in &endpoints {
            if endpoint.role == Role::Server {
                self.start_refreshing(token);
            }

            let began = Instant::now();
            match self.open_endpoint(endpoint, config).await {
                Ok(opened) => {
                    if endpoint.role == Role::Server {
                        self.command.has_connected(began.elapsed());
                        self.remember_failover(&endpoints, endpoint);
                    }
                    self.stay_with(endpoint);
                    return Ok(opened);
                }
                // The agent is there, so no other address may stand in for it.
                Err(error @ (SendError::Overloaded(_) | SendError::Closed(_)))
                    if endpoint.role != Role::Server =>
                {
                    return Err(error);
                }
                Err(error) => errors.push(error),
            }
        }

        let causes = Vec::from_iter(errors.iter().map(ToString::to_string)).join("; ");
        if self.uses_servers() {
            let advice = "if all servers have moved, run `rutter join` with a new invitation";
            return Err(format!("{causes}; {advice}").into());
        }
        if errors.iter().all(|error| matches!(error, SendError::NotConnected(_))) {
            return Err(SendError::NotConnected(causes));
        }

        Err(causes.into())
    }

    /// Whether the credentials of an open connection are still the saved ones. If not, the next connection reads the file.
    pub fn are_current(&self, credentials: &Credentials) -> bool {
        let state = lock(&self.state);

        state.stamp == self.store.stamp()
            && state.clusters.first().is_some_and(|current| **current == *credentials)
    }

    /// Follows the file, because joining again replaces the token while commands such as `rutter run` go on.
    fn reload(&self) {
        let Some(known) = self.recognised_cluster() else { return };
        let cluster = known.cluster();

        lock(&self.state).stamp = self.store.stamp();
        let all = self.store.load().unwrap_or_default();
        if let Some(saved) = all.into_iter().find(|saved| saved.cluster() == cluster) {
            self.add_servers(&saved);
            self.keep_only(&Arc::new(saved));
        }
    }

    /// Adds the servers that another client has learnt, if this dialer uses servers.
    fn add_servers(&self, saved: &Credentials) {
        let endpoints = &mut lock(&self.state).endpoints;
        if endpoints.iter().any(|endpoint| endpoint.role != Role::Server) {
            return;
        }

        for server in server_endpoints(saved) {
            if !endpoints.contains(&server) {
                endpoints.push(server);
            }
        }
    }

    /// Saves the server that has answered after others have not, so that the next command does not wait for them.
    fn remember_failover(&self, tried: &[Endpoint], reached: &Endpoint) {
        let first = tried.iter().find(|endpoint| endpoint.role == Role::Server);

        if first != Some(reached)
            && let Some(credentials) = self.recognised_cluster()
        {
            let address = reached.transport.host_header();
            let _not_saved = self.store.update(&credentials.cluster(), |saved| {
                saved.last_server = Some(address.to_owned());
            });
        }
    }

    async fn open_endpoint(
        &self,
        endpoint: &Endpoint,
        config: Option<&tls::Config>,
    ) -> Result<Opened, SendError> {
        let address = endpoint.transport.host_header();
        let cause = match self.open_verified(endpoint).await {
            Ok(verified) => return Ok(self.accept(endpoint, verified).await),
            Err(Failure::Unreachable(error)) => return Err(SendError::NotConnected(error)),
            // Without its token, the next attempt would turn a passing overload into a refusal.
            Err(Failure::Handshake(error @ SendError::Overloaded(_))) => return Err(error),
            Err(Failure::Handshake(SendError::Closed(cause)))
                if endpoint.role == Role::LocalAgent =>
            {
                return Err(SendError::Closed(incomplete_handshake(address, &cause)));
            }
            // Most often the agent has just stopped, so this must not read as if an impostor had answered.
            Err(Failure::Handshake(cause)) => incomplete_handshake(address, &cause.to_string()),
            Err(Failure::Unverified(cause)) => {
                format!("{address} did not prove to be a node of your cluster ({cause})")
            }
        };

        // A command that has worked with a token must not go on anonymously, which would look like an empty catalog.
        if !self.handles(&endpoint.transport) || lock(&self.state).is_recognised {
            return Err(cause.into());
        }

        lock(&self.state).withheld_because = Some(cause);
        connect::open(&endpoint.transport, config).await.map(Opened::foreign)
    }

    async fn open_verified(&self, endpoint: &Endpoint) -> Result<Verified, Failure> {
        let timed_out = format!("{}: i/o timeout", endpoint.transport.dial_text());

        let connected = match endpoint.role {
            Role::Server => {
                let connecting = connect::open_fastest(&endpoint.transport);
                timeout(ATTEMPT_TIMEOUT, connecting).await.unwrap_or(Err(timed_out.clone()))
            }
            Role::Configured | Role::LocalAgent => connect::open_tcp(&endpoint.transport).await,
        };
        let stream = connected.map_err(Failure::Unreachable)?;

        let handshake = self.handshake(endpoint, stream);
        let stream = match endpoint.role {
            // While the agent restarts, its socket accepts connections and answers them later.
            Role::LocalAgent => handshake.await,
            Role::Configured | Role::Server => {
                timeout(ATTEMPT_TIMEOUT, handshake).await.unwrap_or(Err(timed_out.into()))
            }
        };
        let stream = stream.map_err(Failure::Handshake)?;

        self.recognise(endpoint, stream)
            .map_err(|rejection| Failure::Unverified(rejection.to_string()))
    }

    /// The handshake proves that the other end has the key of its certificate. [`Dialer::recognise`] judges the
    /// certificate itself, before anything is sent.
    async fn handshake(
        &self,
        endpoint: &Endpoint,
        stream: TcpStream,
    ) -> Result<TlsStream<TcpStream>, SendError> {
        // A CA that the user has named for HTTPS must accept the certificate too.
        let names_ca = self.tls.ca_file.is_some() || self.tls.ca_path.is_some();
        let verify = self.tls.verify && names_ca && endpoint.transport.is_encrypted();

        let config = tls::Config::read(&Tls { verify, ..self.tls.clone() })?;
        let (host, _) = endpoint.transport.host_and_port();

        config.open(stream, host).await
    }

    fn recognise(
        &self,
        endpoint: &Endpoint,
        stream: TlsStream<TcpStream>,
    ) -> Result<Verified, Rejection> {
        let mut clusters = lock(&self.state).clusters.clone();
        if endpoint.role == Role::Server {
            // The user means the current cluster, even if another known one has taken this address.
            clusters.truncate(1);
        }

        for mut credentials in clusters {
            let name = self.expected_name(endpoint, &credentials);
            let mut verdict = roots::verify(chain_of(&stream), &name, &credentials.roots);

            if verdict == Err(Rejection::OtherIssuer)
                && let Some(current) = roots::of_local_agent(&credentials)
                && let Ok(issued) = roots::verify(chain_of(&stream), &name, &current)
            {
                credentials = self.replace_roots(&credentials, current);
                verdict = Ok(issued);
            }

            match verdict {
                Ok(issued) => return Ok(Verified { stream, credentials, issued }),
                Err(Rejection::OtherIssuer) => {}
                Err(invalid @ Rejection::Invalid(_)) => return Err(invalid),
            }
        }

        Err(Rejection::OtherIssuer)
    }

    fn expected_name(&self, endpoint: &Endpoint, credentials: &Credentials) -> String {
        let (host, _) = endpoint.transport.host_and_port();
        let name = match endpoint.role {
            // Every node has this name, whichever of its addresses serves HTTP.
            Role::LocalAgent => Some("localhost"),
            // A client agent can request a certificate for any address, but not for this name.
            Role::Server => credentials.server_name.as_deref(),
            Role::Configured if self.tls.server_name.is_some() => self.tls.server_name.as_deref(),
            // The user has named a saved server, perhaps by a public name that its certificate lacks.
            Role::Configured if is_saved_server(credentials, &endpoint.transport) => {
                credentials.server_name.as_deref()
            }
            Role::Configured => None,
        };

        name.unwrap_or(host).to_owned()
    }

    async fn accept(&self, endpoint: &Endpoint, verified: Verified) -> Opened {
        let Verified { stream, mut credentials, issued } = verified;
        self.keep_only(&credentials);

        if issued == Issued::ByNewerRoot
            && let Ok(Some(roots)) = timeout(ATTEMPT_TIMEOUT, self.fetch_roots(endpoint)).await
            && roots::verify(chain_of(&stream), &self.expected_name(endpoint, &credentials), &roots)
                .is_ok()
        {
            credentials = self.replace_roots(&credentials, roots);
            self.keep_only(&credentials);
        }

        let server =
            (endpoint.role == Role::Server).then(|| endpoint.transport.host_header().to_owned());
        Opened { stream: Box::new(stream), credentials: Some(credentials), server }
    }

    fn replace_roots(&self, credentials: &Credentials, roots: String) -> Arc<Credentials> {
        // With a read-only home directory, the next command finds the new roots again.
        let _not_saved =
            self.store.update(&credentials.cluster(), |saved| saved.roots.clone_from(&roots));

        Arc::new(Credentials { roots, ..credentials.clone() })
    }

    fn keep_only(&self, credentials: &Arc<Credentials>) {
        let mut state = lock(&self.state);

        state.clusters = vec![Arc::clone(credentials)];
        state.is_recognised = true;
        state.withheld_because = None;
    }

    /// Makes later connections begin with the endpoint that has answered.
    fn stay_with(&self, reached: &Endpoint) {
        let mut state = lock(&self.state);

        state.endpoints.retain(|other| other != reached);
        state.endpoints.insert(0, reached.clone());
    }
}

fn incomplete_handshake(address: &str, cause: &str) -> String {
    format!("the TLS handshake with {address} did not complete ({cause})")
}

fn chain_of(stream: &TlsStream<TcpStream>) -> &[CertificateDer<'static>] {
    let (_, session) = stream.get_ref();

    session.peer_certificates().unwrap_or_default()
}

/// The endpoints for the `current` cluster, in the order in which they are tried.
fn endpoints(current: &Credentials, configured: &Transport, address: Address) -> Vec<Endpoint> {
    if current.agent.as_deref() == Some(configured.host_header()) {
        return vec![Endpoint { transport: configured.clone(), role: Role::LocalAgent }];
    }

    let configured = Endpoint { transport: configured.clone(), role: Role::Configured };
    if address == Address::Given {
        return vec![configured];
    }

    // A command such as `leave` is meant for this machine, so a stopped agent is not replaced by a server.
    if let Some(agent) = &current.agent {
        return vec![saved_endpoint(agent, Role::LocalAgent)];
    }

    let servers = server_endpoints(current);
    if servers.is_empty() { vec![configured] } else { servers }
}

fn is_saved_server(credentials: &Credentials, transport: &Transport) -> bool {
    credentials.addresses().iter().any(|saved| saved == transport.host_header())
}

fn server_endpoints(credentials: &Credentials) -> Vec<Endpoint> {
    credentials.addresses().iter().map(|server| saved_endpoint(server, Role::Server)).collect()
}

fn saved_endpoint(address: &str, role: Role) -> Endpoint {
    let transport = Transport::Tcp {
        encrypted: role == Role::Server,
        address: address.to_owned(),
        prefix: String::new(),
    };

    Endpoint { transport, role }
}
