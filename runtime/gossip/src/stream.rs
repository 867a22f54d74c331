//! The exchange of the full state over TCP.
//!
//! | who | sends |
//! |---|---|
//! | the acceptor | 4 bytes for its version and 12 random ones, so that a recorded exchange cannot be repeated |
//! | both | the handshake of TLS, if the initiator begins one |
//! | the initiator | its introduction (`wire/envelope`) and its state |
//! | the acceptor | its introduction and its response |
//!
//! Each state is sent in parts: the length (4), then a message (`seal`) with 1 for the last part, otherwise 0, and up to
//! [`PART_MAX`] bytes. So a node without the key cannot make another one store more than one part.

use crate::seal::{Ring, Unreadable};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const PART_MAX: usize = 64 * 1024;

/// The longest state: some 10,000 members with the longest tags.
pub(crate) const STATE_MAX: u64 = 16 * 1024 * 1024;

/// The random bytes of an exchange.
pub(crate) type Challenge = [u8; 16];

/// The side that sends a state.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Side {
    Initiator,
    Acceptor,
}

/// Why no state was received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("the state is longer than {STATE_MAX} bytes")]
    TooLong,
}

/// What both nodes of an exchange know about a part besides its content.
fn context(challenge: &Challenge, side: Side, index: u32) -> Vec<u8> {
    [challenge.as_slice(), &[side as u8], &index.to_be_bytes()].concat()
}

/// Sends a state or a response.
pub(crate) async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    ring: &Ring,
    challenge: &Challenge,
    side: Side,
    state: &[u8],
) -> io::Result<()> {
    let count = state.len().div_ceil(PART_MAX).max(1);
    let mut out = Vec::new();
    for index in 0..count {
        let rest = &state[index * PART_MAX..];
        let part = &rest[..rest.len().min(PART_MAX)];
        let content = [&[u8::from(index + 1 == count)], part].concat();
        let index = u32::try_from(index).map_err(io::Error::other)?;
        let sealed = ring.seal(&content, &context(challenge, side, index));
        out.extend(u32::try_from(sealed.len()).map_err(io::Error::other)?.to_be_bytes());
        out.extend(sealed);
    }
    stream.write_all(&out).await?;
    stream.flush().await
}

/// Receives what [`write()`] has sent.
pub(crate) async fn read(
    stream: &mut (impl AsyncRead + Unpin),
    ring: &Ring,
    challenge: &Challenge,
    side: Side,
) -> Result<Vec<u8>, ReadError> {
    let mut state = Vec::new();
    for index in 0.. {
        let length = stream.read_u32().await? as usize;
        if length > PART_MAX + crate::wire::SEAL_LENGTH + 1 {
            // Probably another protocol, or another version of this one.
            return Err(Unreadable::Foreign.into());
        }
        let mut sealed = vec![0; length];
        stream.read_exact(&mut sealed).await?;
        let content = ring.open(&sealed, &context(challenge, side, index))?;
        let (is_last, part) = content.split_first().ok_or(Unreadable::Foreign)?;
        state.extend(part);
        if *is_last == 1 {
            break;
        }
        if state.len() as u64 > STATE_MAX {
            return Err(ReadError::TooLong);
        }
    }
    Ok(state)
}
