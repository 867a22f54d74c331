//! Makes a connection to a server, also over a link with round trips of a second.

use super::handshake::{self, Rejection};
use super::link::{Link, Rests, prepare};
use super::{Secret, Secrets, Target, identity};
use crate::tls::Expected;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// After this time without a response, a further TCP connection is begun. That is sooner than the kernel's first
/// repetition, so a server that comes back is reached at once.
pub(super) const REPEAT_INTERVAL: Duration = Duration::from_millis(500);

/// How many are begun before the attempt fails.
const MAX_CONNECTIONS: u32 = 5;

/// The time for TLS, the greeting, the proof and the identities: up to five round trips.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(7);

/// The causes if either takes too long.
pub(super) const NO_ANSWER: &str = "the server does not answer";
pub(super) const NO_HANDSHAKE: &str = "the server accepts no connections";

/// With which key a connection was made, whether with TLS, and with which certificate.
pub(super) type Proven = (Option<Secret>, crate::tls::OutgoingTls);

/// Opens the TCP connection.
pub(super) async fn open(address: SocketAddr) -> io::Result<TcpStream> {
    let mut begun = JoinSet::new();
    for _ in 0..MAX_CONNECTIONS {
        begun.spawn(TcpStream::connect(address));
        if let Ok(Some(ended)) = timeout(REPEAT_INTERVAL, begun.join_next()).await {
            return ended?;
        }
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, NO_ANSWER))
}

/// Does all that comes before the first request.
pub(super) async fn handshake(
    stream: TcpStream,
    secrets: &Secrets,
    target: &Target,
) -> Result<(Link, Proven), Rejection> {
    let own = (secrets.identity)();
    let distant = secrets.distant.as_ref();
    let expected = match (distant, target.log) {
        (Some(distant), _) => Expected::Distant(&distant.server_name),
        (None, Some(_)) => Expected::ServerOfLog,
        (None, None) => Expected::Server,
    };
    let address = stream.peer_addr()?;
    let datacenter = distant.map_or(&own.datacenter, |it| &it.datacenter);
    let steps = async {
        prepare(&stream)?;
        let tls = secrets.tls.outgoing();
        let mut stream = secrets.tls.connect(stream, expected).await?;
        let greeted = handshake::as_client(&mut stream, secrets).await?;
        if greeted.is_outdated {
            return Err(Rejection::Outdated);
        }

        identity::as_client(&mut stream, &own, datacenter, target).await?;
        Ok((Link::new(stream, Rests::of(&own, datacenter)), (greeted.secret, tls)))
    };
    let done = timeout(HANDSHAKE_TIMEOUT, steps).await;
    let done = done.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, NO_HANDSHAKE))?;

    if let Err(Rejection::Tls(refusal)) = &done {
        secrets.tls.note_failure(address, refusal);
    }

    done
}
