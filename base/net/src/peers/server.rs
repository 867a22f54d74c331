//! Accepts the connections of other servers and answers their requests.

use super::dial::HANDSHAKE_TIMEOUT;
use super::frames::Frame;
use super::greetings::{Greeting, Greetings};
use super::handlers::Handlers;
use super::handshake::{self, Rejection};
use super::link::{Event, Link, PING_PERIOD, REST, Rests, prepare};
use super::{Answer, BoxFuture, INVITED_GREETING, Identity, Peer, Secret, Secrets, identity};
use crate::connections::Connections;
use crate::tls::{Presented, Refusal, Role};
use algorithms::sync::lock;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use supervisor::Task;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

/// The connections of servers and agents that are always accepted. Several may have the same address behind a
/// translation of addresses.
const SERVERS: usize = 256;

/// The most bytes of responses that the client has not read. Beyond them, its connection is closed.
const UNREAD_RESPONSES: usize = 64 << 20;

/// The most clients whose rejection is remembered, so that it is logged once.
const LOGGED_REJECTIONS: usize = 256;

/// The time to wait after an error of `accept`, such as a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// The refusal that both ends log.
const OUTDATED: &str =
    "the connecting node runs a version of rutter before 0.3; upgrade it to 0.3 first";

/// A running server. It runs until [`shutdown`](Server::shutdown), even if it is dropped.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    ending: CancellationToken,
    tasks: TaskTracker,
}

struct Shared {
    secrets: Secrets,
    answer: Arc<dyn Answer>,
    greetings: Greetings,
    servers: Connections,
    /// The connections beyond [`SERVERS`].
    further: Connections,
    /// The last rejection of each client.
    rejected: Mutex<HashMap<IpAddr, String>>,
}

/// Answers the requests of the servers and agents that connect to this listener. Many of them also need room in `further`.
/// Must be called within a tokio runtime.
pub fn serve(
    listener: std::net::TcpListener,
    secrets: Secrets,
    further: Connections,
    answer: Arc<dyn Answer>,
) -> io::Result<Server> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    let address = listener.local_addr()?;
    let ending = CancellationToken::new();
    let tasks = TaskTracker::new();
    let shared = Arc::new(Shared {
        secrets,
        answer,
        greetings: Greetings::new(further.clone()),
        servers: Connections::new(SERVERS, SERVERS),
        further,
        rejected: Mutex::default(),
    });
    tasks.spawn(Task::fatal("server-listener").may_finish().supervise(accept(
        listener,
        shared,
        ending.clone(),
        tasks.clone(),
    )));
    Ok(Server { address, ending, tasks })
}

impl Server {
    /// The address on which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Closes the listener and all connections, and drops the requests that are not answered yet.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.ending.cancel();
            self.tasks.close();
            self.tasks.wait().await;
        })
    }
}

async fn accept(
    listener: TcpListener,
    shared: Arc<Shared>,
    ending: CancellationToken,
    tasks: TaskTracker,
) {
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = ending.cancelled() => return,
        };
        match accepted {
            Ok((stream, client)) => {
                let client = crate::client(client);
                let Some(permit) = shared.greetings.begin(client.ip()) else { continue };
                let connection = Arc::clone(&shared).connection(stream, client, permit);
                // Each poll locks the token, so the connections must not share one.
                let ending = ending.child_token();
                tasks.spawn(async move { ending.run_until_cancelled(connection).await });
            }
            Err(error) => {
                debug!(%error, "connection of a server not accepted");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// A node that has completed its greeting.
struct Accepted {
    link: Link,
    /// The key that it has proven.
    secret: Option<Secret>,
    node: Identity,
    presented: Presented,
    role: Role,
}

impl Shared {
    /// Does all that comes before the first request. `None` if the client was an invited machine, and has been served.
    async fn greet(&self, stream: TcpStream, from: IpAddr) -> Result<Option<Accepted>, Rejection> {
        prepare(&stream)?;
        let (mut stream, presented) = self.secrets.tls.accept_node(stream).await?;

        if presented == Presented::Nothing {
            // The buffer only serves to look at the first byte. Longer reads bypass it.
            let mut peekable = BufReader::with_capacity(1, stream);
            let is_invited = peekable.fill_buf().await?.first() == INVITED_GREETING.first();
            stream = Box::new(peekable);

            if is_invited {
                self.answer.receive_invited(stream, from).await;
                return Ok(None);
            }
        }

        let role = match self.role(&presented) {
            Ok(role) => role,
            Err(refusal) => {
                handshake::refuse(&mut stream, &refusal).await?;
                return Err(refusal.into());
            }
        };

        let greeted = handshake::as_server(&mut stream, &self.secrets).await?;
        let own = (self.secrets.identity)();
        // An outdated client logs the refusal of its identity, whereas it could not explain a refused greeting.
        let admit = |client: &Identity| {
            if greeted.is_outdated {
                return Err(OUTDATED.to_owned());
            }
            self.admit(client, &presented, from)
        };
        let node = identity::as_server(&mut stream, &own, admit).await?;

        let link = Link::new(stream, Rests::of(&node, &own.datacenter));
        Ok(Some(Accepted { link, secret: greeted.secret, node, presented, role }))
    }

    async fn connection(self: Arc<Self>, stream: TcpStream, client: SocketAddr, permit: Greeting) {
        let tls = &self.secrets.tls;
        let greeted = timeout(HANDSHAKE_TIMEOUT, self.greet(stream, client.ip())).await;
        let Accepted { link, secret, node, presented, role } = match greeted {
            Ok(Ok(Some(accepted))) => accepted,
            Ok(Ok(None)) => return,
            Ok(Err(Rejection::Tls(refusal))) => return tls.refuse(client, &refusal),
            Ok(Err(Rejection::Io(error))) => return debug!(%client, %error, "no greeting"),
            Ok(Err(rejection)) => return self.log_rejection(client, &rejection),
            Err(_) => return debug!(%client, "no greeting in time"),
        };
        self.rejected().remove(&client.ip());
        self.greetings.succeed(permit);
        let permit = self.servers.acquire_for_total();
        let Some(_permit) = permit.or_else(|| self.further.acquire_for_total()) else {
            self.further.record_refusal(crate::connections::ConnectionLimit::All);
            let advice = "raise the limit of open files (ulimit -n, LimitNOFILE), or add a server";
            return warn!(%client, advice, "too many connections of servers and agents");
        };
        let is_removed = || {
            !self.secrets.accepts(secret.as_ref())
                || !self.role(&presented).is_ok_and(|now| now >= role)
                || self.admit(&node, &presented, client.ip()).is_err()
        };
        let certificate =
            if let Presented::Node(it) = &presented { Some(it.clone()) } else { None };
        let peer = Arc::new(Peer {
            role,
            address: client.ip(),
            identity: Some(node.clone()),
            certificate,
        });
        let Err(error) = answer_all(link, &self.answer, &peer, is_removed).await;
        debug!(%client, %error, "connection of a server ended");
    }

    /// What a client may request, provided that its identity is admitted.
    fn role(&self, presented: &Presented) -> Result<Role, Refusal> {
        match presented {
            Presented::EndedServer => Ok(Role::Server),
            other => self.secrets.tls.role(other),
        }
    }

    fn admit(&self, client: &Identity, presented: &Presented, from: IpAddr) -> Result<(), String> {
        if *presented == Presented::EndedServer && !self.answer.is_server_of_log(client, from) {
            return Err("the certificate of the connecting server has expired, and it is no server of the log".to_owned());
        }

        self.answer.admit(client).map_err(|refusal| refusal.0)
    }

    fn rejected(&self) -> std::sync::MutexGuard<'_, HashMap<IpAddr, String>> {
        lock(&self.rejected)
    }

    /// Logs a rejection, unless it is the same as this client's last one.
    fn log_rejection(&self, client: SocketAddr, rejection: &Rejection) {
        let reason = rejection.to_string();
        let mut rejected = self.rejected();
        if rejected.len() >= LOGGED_REJECTIONS {
            rejected.clear();
        }
        if rejected.insert(client.ip(), reason.clone()).as_ref() != Some(&reason) {
            warn!(%client, reason, "server rejected");
        }
    }
}

/// How long a connection stays open after its key or its lack of TLS is no longer accepted, so that requests in progress can end.
const REMOVED_TIME: Duration = Duration::from_millis(1500);

/// The period at the server's end of a connection that may rest. A client that lives ends it before its time.
const RESTING_PERIOD: Duration = REST.saturating_mul(2);

/// Whether a client is still accepted, and since when it is not.
struct Acceptance<F> {
    is_removed: F,
    checked: Instant,
    removed: Option<Instant>,
}

impl<F: Fn() -> bool> Acceptance<F> {
    /// Looks again if that is due, and sets the periods of the connection.
    fn check(&mut self, link: &mut Link) -> io::Result<()> {
        let now = Instant::now();
        if now >= self.checked + PING_PERIOD {
            self.checked = now;
            self.removed = (self.is_removed)().then(|| self.removed.unwrap_or(now));
            match link.may_rest() && self.removed.is_none() {
                true => link.begin_periods(RESTING_PERIOD),
                false => link.end_rest(),
            }
        }
        match self.removed.is_some_and(|since| now >= since + REMOVED_TIME) {
            true => Err(io::Error::other("the client is no longer accepted")),
            false => Ok(()),
        }
    }
}

/// Answers requests until the connection fails, or is no longer accepted.
async fn answer_all(
    mut link: Link,
    answer: &Arc<dyn Answer>,
    peer: &Arc<Peer>,
    is_removed: impl Fn() -> bool,
) -> Result<std::convert::Infallible, io::Error> {
    let mut handlers = Handlers::new(Arc::clone(answer), Arc::clone(peer));
    let mut acceptance = Acceptance { is_removed, checked: Instant::now(), removed: None };
    loop {
        acceptance.check(&mut link)?;
        tokio::select! {
            event = link.next(handlers.budget()) => match event? {
                Event::Frame(Frame::Message { request, kind, body }) => {
                    handlers.begin(request, kind, body)?;
                }
                Event::Frame(Frame::Cancel(request)) => handlers.cancel(request),
                Event::Frame(Frame::Ping) => link.outgoing.push(Frame::Pong),
                Event::Frame(Frame::Pong | Frame::Refuse(_)) => {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, "a response from a client"));
                }
                Event::Period => {}
            },
            Some(ended) = handlers.next_ended() => {
                // The writes of one batch end together, and their responses share a packet.
                let mut next = Some(ended);
                while let Some(ended) = next {
                    if let Some(response) = handlers.end(ended)? {
                        link.outgoing.push(response);
                    }
                    next = handlers.try_next_ended();
                }
                if link.outgoing.waiting_bytes() > UNREAD_RESPONSES {
                    return Err(io::Error::other("the client does not read its responses"));
                }
            }
        }
    }
}
