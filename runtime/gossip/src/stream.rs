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
//!
//! A state of more than [`SMALL_MAX`] bytes needs a permit, which bounds the memory of all connections together.

use crate::member::MEMBERS_MAX;
use crate::seal::{Ring, Unreadable};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OnceCell, Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

const PART_MAX: usize = 64 * 1024;

/// The longest state: all members with the longest names and tags, which is 1,034 bytes each, and the events.
pub(crate) const STATE_MAX: u64 = 128 * 1024 * 1024;

const _: () = assert!(MEMBERS_MAX as u64 * 1200 < STATE_MAX);

/// The longest state that is read without a permit: about 3,000 members.
const SMALL_MAX: usize = 1024 * 1024;

/// The limit for a whole exchange of small states (Consul's `TCPTimeout`).
const EXCHANGE_TIME: Duration = Duration::from_secs(10);

/// Each byte that is transferred extends that limit by this time: a second for each MB.
const BYTE_TIME_NS: u64 = 1000;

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

/// The memory and the time of one exchange.
#[derive(Debug)]
pub(crate) struct Allowance<'a> {
    permits: &'a Semaphore,
    permit: OnceCell<Option<SemaphorePermit<'a>>>,
    transferred: AtomicU64,
}

impl<'a> Allowance<'a> {
    pub(crate) fn new(permits: &'a Semaphore) -> Allowance<'a> {
        Allowance { permits, permit: OnceCell::new(), transferred: AtomicU64::new(0) }
    }

    /// Waits until this exchange may hold large states.
    pub(crate) async fn enlarge(&self) {
        self.permit.get_or_init(|| async { self.permits.acquire().await.ok() }).await;
    }

    /// Returns whether it may at once.
    pub(crate) fn try_enlarge(&self) -> bool {
        self.permit.initialized()
            || self.permits.try_acquire().is_ok_and(|it| self.permit.set(Some(it)).is_ok())
    }

    /// Runs the exchange; `None` if it takes too long for its size.
    pub(crate) async fn limit<T>(&self, exchange: impl Future<Output = T>) -> Option<T> {
        let began = Instant::now();
        let mut exchange = std::pin::pin!(exchange);
        let deadline = || {
            let bytes = self.transferred.load(Ordering::Relaxed);
            began + EXCHANGE_TIME + Duration::from_nanos(bytes * BYTE_TIME_NS)
        };
        while Instant::now() < deadline() {
            if let Ok(result) = timeout_at(deadline(), &mut exchange).await {
                return Some(result);
            }
        }
        None
    }

    /// Counts a part that is not the last, and lets the thread do other work.
    async fn count_part(&self) {
        self.transferred.fetch_add(PART_MAX as u64, Ordering::Relaxed);
        tokio::task::yield_now().await;
    }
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
    allowance: &Allowance<'_>,
    state: &[u8],
) -> io::Result<()> {
    let count = state.len().div_ceil(PART_MAX).max(1);
    for index in 0..count {
        if index > 0 {
            allowance.count_part().await;
        }
        let rest = &state[index * PART_MAX..];
        let part = &rest[..rest.len().min(PART_MAX)];
        let content = [&[u8::from(index + 1 == count)], part].concat();
        let index = u32::try_from(index).map_err(io::Error::other)?;
        let sealed = ring.seal(&content, &context(challenge, side, index));
        let length = u32::try_from(sealed.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes(), sealed.as_slice()].concat()).await?;
    }
    stream.flush().await
}

/// Receives what [`write()`] has sent.
pub(crate) async fn read(
    stream: &mut (impl AsyncRead + Unpin),
    ring: &Ring,
    challenge: &Challenge,
    side: Side,
    allowance: &Allowance<'_>,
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
        if state.len() >= SMALL_MAX {
            allowance.enlarge().await;
        }
        allowance.count_part().await;
    }
    Ok(state)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    /// Reads a state of this many parts with so many permits, while a part arrives in each `pause`.
    async fn check(parts: usize, permits: usize, pause: Duration) -> Option<usize> {
        let ring = crate::Keys::default().ring();
        let challenge = Challenge::default();
        let side = Side::Initiator;
        let permits = Semaphore::new(permits);
        let mut bytes = Vec::new();
        let state = vec![7; parts * PART_MAX];
        write(&mut bytes, &ring, &challenge, side, &Allowance::new(&permits), &state)
            .await
            .unwrap();
        let (mut near, mut far) = tokio::io::duplex(PART_MAX);
        tokio::spawn(async move {
            for part in bytes.chunks(PART_MAX) {
                sleep(pause).await;
                let _reader_may_have_ended = far.write_all(part).await;
            }
        });
        let allowance = Allowance::new(&permits);
        let read = allowance.limit(read(&mut near, &ring, &challenge, side, &allowance)).await;
        read.map(|state| state.unwrap().len() / PART_MAX)
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_state_needs_a_permit_and_gets_time_while_it_arrives() {
        let ms = Duration::from_millis;
        assert_eq!(check(16, 0, ms(1)).await, Some(16));
        assert_eq!(check(17, 0, ms(1)).await, None);
        assert_eq!(check(300, 1, ms(50)).await, Some(300), "15 s, and more than 16 MiB");
        assert_eq!(check(30, 1, ms(500)).await, None);
    }
}
