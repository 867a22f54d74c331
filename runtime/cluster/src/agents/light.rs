//! Recognizes the requests of agents that their connection handles without a task of their own.
//!
//! An agent sends one request for each change that it gets. Starting a task for it, and handing the response back to the
//! connection, would wake other threads each time.

use prost::Message;

/// A longer request brings many tokens or interests, which take time to add.
const MAX_BYTES: usize = 1024;

/// The fields of `protocol::agents::Request` that decide. Decoding skips all others, and so allocates nothing.
#[derive(Message)]
struct RequestOutline {
    #[prost(message, optional, tag = "1")]
    follow: Option<FollowOutline>,
}

#[derive(Message)]
struct FollowOutline {
    #[prost(bool, tag = "3")]
    is_first: bool,
}

/// Whether an encoded request only continues a feed.
///
/// A first request may have to read the whole history, during which its connection must still respond to pings.
pub(crate) fn is_light(request: &[u8]) -> bool {
    if request.len() > MAX_BYTES {
        return false;
    }

    let outline = RequestOutline::decode(request).unwrap_or_default();
    outline.follow.is_some_and(|follow| !follow.is_first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::agents::{Follow, Operation, Statement, Write, encode};

    #[test]
    fn only_a_short_request_that_continues_a_feed_is_light() {
        let long = vec![vec![0; MAX_BYTES]];
        let cases = [
            (Operation::Follow(Follow { waits: true, ..Follow::default() }), true),
            (Operation::Follow(Follow { is_first: true, ..Follow::default() }), false),
            (Operation::Follow(Follow { added: long, ..Follow::default() }), false),
            (Operation::Write(Write::default()), false),
        ];

        for (operation, expected) in cases {
            let request = encode(operation.clone(), Statement::default());
            assert_eq!(is_light(&request), expected, "{operation:?}");
        }
    }
}
