//! The beginning of a connection over TCP: the acceptor's challenge, then TLS if the initiator begins it.

use super::Shell;
use crate::options::Options;
use crate::stream::Challenge;
use crate::wire::envelope::READS_ENVELOPES;
use net::tls::{Connection, Expected, Refusal};
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

async fn open(to: SocketAddr) -> io::Result<(TcpStream, Challenge)> {
    let mut stream = TcpStream::connect(to).await?;
    let mut challenge = Challenge::default();
    stream.set_nodelay(true)?;
    stream.read_exact(&mut challenge).await?;
    Ok((stream, challenge))
}

/// Connects to another node. An agent needs no certificate; it is then reached without TLS, if a key protects what
/// is sent.
pub(crate) async fn connect(own: &Options, to: SocketAddr) -> io::Result<(Connection, Challenge)> {
    let (stream, challenge) = open(to).await?;
    let refusal = match own.tls.connect(stream, Expected::Node).await {
        Ok(stream) => return Ok((stream, challenge)),
        Err(Refusal::Io(error)) => return Err(error),
        Err(refusal) => refusal,
    };

    let has_no_use_for_tls = match refusal {
        Refusal::NoTlsThere => true,
        // A new agent learns the roots that have signed the certificates of other agents only after it has joined.
        Refusal::UnknownAuthority => own.tls.is_applicant(),
        _ => false,
    };
    if has_no_use_for_tls && own.keys.ring().is_strict() {
        let (stream, challenge) = open(to).await?;
        return Ok((Box::new(stream), challenge));
    }

    own.tls.note_failure(to, &refusal);
    Err(io::Error::other(refusal))
}

impl Shell {
    /// Accepts another node. One that lacks TLS or a certificate is returned with the refusal, which it should learn.
    pub(super) async fn accept(
        &self,
        mut stream: TcpStream,
        from: SocketAddr,
    ) -> io::Result<(Connection, Challenge, Option<Refusal>)> {
        let mut challenge = Challenge::default();
        getrandom::fill(&mut challenge).map_err(io::Error::other)?;
        challenge[..READS_ENVELOPES.len()].copy_from_slice(READS_ENVELOPES);
        stream.set_nodelay(true)?;
        stream.write_all(&challenge).await?;
        let (stream, presented) = self.tls.accept_node(stream).await.map_err(|refusal| {
            // The other node then connects again.
            if !matches!(refusal, Refusal::NoTlsHere) || !self.keys.ring().is_strict() {
                self.tls.refuse(from, &refusal);
            }
            io::Error::other(refusal)
        })?;
        let refusal = self.tls.role(&presented).err();
        refusal.iter().for_each(|refusal| self.tls.refuse(from, refusal));
        Ok((stream, challenge, refusal))
    }
}
