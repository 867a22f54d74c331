//! Reads request bodies, with limits on their size, their total size, the size per client, and the time.
//!
//! Small and large bodies have separate pools, so that large bodies cannot block usual writes. Space is
//! released once the request is answered, because data made from the body stays in memory until then. The
//! smallest bodies need no space in either pool, so heartbeats are always accepted; they need no more memory
//! than a buffer of their connection.
//!
//! Received bytes are copied: otherwise they would keep the buffer alive that the head was read into, which may
//! be large.

use super::multiplexed::unread::LentBody;
use super::pool::{Pool, Share};
use super::{Limit, Limits, Request, Traffic};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, timeout_at};

/// Bodies up to this size need no space in a pool; every connection may have one.
const FREE: usize = 8 << 10;

/// Bodies up to this size are small: the largest usual value of a key, with some margin.
const SMALL: usize = (512 << 10) + (64 << 10);

/// The longest time between two chunks of a body that is streamed.
const MAX_SILENCE: Duration = Duration::from_secs(60);

/// The limits for bodies that are larger than [`FREE`].
pub(super) struct BodyBudget {
    one: usize,
    grace: Duration,
    rate: usize,
    small: Arc<Pool>,
    large: Arc<Pool>,
    traffic: Traffic,
}

impl BodyBudget {
    /// Half of the space is for small bodies, and a client may use half of that. Of the other half, a client
    /// may use a quarter, or as much as one body of the largest size.
    pub fn new(limits: &Limits, traffic: Traffic) -> Arc<BodyBudget> {
        let half = limits.bodies / 2;
        Arc::new(BodyBudget {
            one: limits.body,
            grace: limits.body_timeout,
            rate: limits.body_rate.max(1),
            small: Pool::new(half, half / 2),
            large: Pool::new(half, (half / 4).max(limits.body)),
            traffic,
        })
    }

    /// The time by which more than `length` bytes of a body must have arrived.
    fn deadline(&self, began: Instant, length: usize) -> Instant {
        let earned = (length as u64).saturating_mul(1000) / self.rate as u64;
        began + self.grace + Duration::from_millis(earned)
    }
}

/// Why a body was not read. The connection should not be reused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The body is too large. Contains its size, or the bytes read so far.
    #[error("request body of {0} bytes is too large")]
    TooLarge(u64),
    /// The body took too long to arrive.
    #[error("request body did not come in time")]
    TooSlow,
    /// The total size of all bodies, or of this client's, is at its limit.
    #[error("too many request bodies at once, try again later")]
    Busy,
    /// The connection ended inside the body.
    #[error("request body ended early")]
    Cut,
}

impl BodyError {
    /// The limit that was reached, if any.
    fn limit(&self) -> Option<Limit> {
        match self {
            BodyError::TooLarge(_) => Some(Limit::Body),
            BodyError::TooSlow => Some(Limit::BodyTime),
            BodyError::Busy => Some(Limit::Bodies),
            BodyError::Cut => None,
        }
    }
}

/// Where the bytes of a body come from.
pub(super) enum Source {
    /// A connection of HTTP/1.1.
    Connection(Incoming),
    /// A stream of HTTP/2.
    Stream(Box<LentBody>),
}

impl Source {
    /// The next bytes, if they arrive by the deadline. Returns `None` at the end of the body.
    async fn next(&mut self, deadline: Instant) -> Result<Option<Bytes>, BodyError> {
        let next = async {
            match self {
                Source::Connection(body) => {
                    let frame = body.frame().await.transpose().map_err(|_| BodyError::Cut)?;
                    // Trailers are no part of the body.
                    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
                }
                Source::Stream(body) => body.next().await.map_err(|_| BodyError::Cut),
            }
        };

        timeout_at(deadline, next).await.map_err(|_| BodyError::TooSlow)?
    }
}

/// The space that one body uses in a pool.
pub(super) struct BodySpace {
    budget: Arc<BodyBudget>,
    client: IpAddr,
    length: usize,
    share: Share,
    is_large: bool,
}

impl BodySpace {
    pub fn empty(budget: &Arc<BodyBudget>, client: IpAddr) -> BodySpace {
        let share = budget.small.share(client);
        BodySpace { budget: Arc::clone(budget), client, length: 0, share, is_large: false }
    }

    fn grow(&mut self, bytes: usize) -> Result<(), BodyError> {
        self.length += bytes;
        if self.length <= FREE {
            return Ok(());
        }
        let missing = self.length - self.share.bytes();
        let stays = self.is_large || self.length <= SMALL;
        if stays && self.share.grow(missing) {
            return Ok(());
        }
        if self.is_large {
            return Err(BodyError::Busy);
        }
        // The body is no longer small, or the pool for small bodies is full: then all of it counts as large.
        let mut large = self.budget.large.share(self.client);
        if !large.grow(self.length) {
            return Err(BodyError::Busy);
        }
        self.share = large;
        self.is_large = true;
        Ok(())
    }

    fn release(&mut self) {
        self.share = self.budget.small.share(self.client);
    }
}

impl Request {
    /// Reads the body, and returns it if it has at most `keep` bytes.
    ///
    /// A longer body is read to its end but not kept, so that the client can read the error response instead of
    /// getting a connection reset. A body beyond the server's own limit is not read.
    pub async fn body(&mut self, keep: usize) -> Result<Bytes, BodyError> {
        if let Some(given) = self.given.take() {
            return if given.len() > keep {
                Err(BodyError::TooLarge(given.len() as u64))
            } else {
                Ok(*given)
            };
        }
        let announced = self.head.headers.get(http::header::CONTENT_LENGTH);
        let announced = announced.and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
        let one = self.space.budget.one;
        let read = match announced.filter(|length| *length > one as u64) {
            Some(length) => Err(BodyError::TooLarge(length)),
            None => self.read(keep.min(one), announced).await,
        };
        if let Some(limit) = read.as_ref().err().and_then(BodyError::limit) {
            self.space.budget.traffic.refuse(limit);
        }
        read
    }

    /// Puts the body back, so that it can be read again.
    pub fn put_back(&mut self, body: Bytes) {
        self.given = Some(body.into());
    }

    /// Sends a body of at most `most` bytes in chunks, as they arrive. It needs no space, so the server's own limit does
    /// not apply.
    ///
    /// If the receiver is dropped, the rest is read but not kept, so that the client can read the error response.
    pub async fn stream(&mut self, most: usize, to: Sender<Bytes>) -> Result<(), BodyError> {
        let budget = &self.space.budget;
        let began = Instant::now();
        let mut length = 0;
        let sending = async {
            while let Some(body) = &mut self.body {
                // A fast beginning must not allow a long silence.
                let deadline = budget.deadline(began, length).min(Instant::now() + MAX_SILENCE);
                let Some(data) = body.next(deadline).await? else { break };
                if data.is_empty() {
                    continue;
                }
                length += data.len();
                if length > most {
                    return Err(BodyError::TooLarge(length as u64));
                }
                let _dropped_without_receiver = to.send(data).await;
            }
            Ok(())
        };
        let sent = sending.await;
        if let Some(limit) = sent.as_ref().err().and_then(BodyError::limit) {
            budget.traffic.refuse(limit);
        }
        sent
    }

    async fn read(&mut self, keep: usize, announced: Option<u64>) -> Result<Bytes, BodyError> {
        let budget = Arc::clone(&self.space.budget);
        let began = Instant::now();
        let announced = announced.and_then(|length| usize::try_from(length).ok());
        let mut kept = Vec::new();
        let mut length = 0usize;
        while let Some(body) = &mut self.body {
            let Some(data) = body.next(budget.deadline(began, length)).await? else { break };
            length += data.len();
            if length > budget.one {
                return Err(BodyError::TooLarge(length as u64));
            }
            if length > keep {
                kept = Vec::new();
                self.space.release();
                continue;
            }
            self.space.grow(data.len())?;
            if length > kept.capacity() {
                kept.reserve_exact(room(length, announced) - kept.len());
            }
            kept.extend_from_slice(&data);
        }
        match length > keep {
            true => Err(BodyError::TooLarge(length as u64)),
            false => Ok(kept.into_boxed_slice().into()),
        }
    }
}

/// The capacity for a body of which `length` bytes have arrived: at most the announced length, and above
/// [`FREE`] at most twice of what has arrived.
fn room(length: usize, announced: Option<usize>) -> usize {
    let twice = length.saturating_mul(2);
    match announced {
        Some(all) => all.min(twice.max(FREE)).max(length),
        None if length <= FREE => twice.min(FREE),
        None => twice,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_capacity_follows_the_announced_length_and_what_has_arrived() {
        for (length, announced, expected) in [
            (1, Some(1), 1),
            (1, Some(FREE), FREE),
            (1, Some(FREE + 1), FREE),
            (FREE, Some(9 * FREE), 2 * FREE),
            (8 * FREE, Some(9 * FREE), 9 * FREE),
            (FREE, Some(usize::MAX), 2 * FREE),
            (100, None, 200),
            (FREE - 1, None, FREE),
            (FREE + 1, None, 2 * FREE + 2),
        ] {
            assert_eq!(room(length, announced), expected, "{length} of {announced:?}");
        }
    }
}
