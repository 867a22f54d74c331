//! Frames that servers send each other, read by `net`.

use std::collections::BTreeSet;

use net::peers::frames::{Frame, Incoming, MAX_MESSAGE_BYTES, Outgoing, Violation};

/// Received bytes, which may be cut anywhere.
pub fn received(bytes: &[u8]) {
    let whole = read(&[bytes]);
    let (first, second) = bytes.split_at(bytes.len() / 2);
    assert_eq!(read(&[first, second]), whole, "the parts matter");
    let (mut frames, _) = whole;
    // A number is used once, or the chunks of two messages would be mixed.
    let mut numbers = BTreeSet::new();
    frames.retain(
        |frame| !matches!(frame, Frame::Message { request, .. } if !numbers.insert(*request)),
    );
    let mut outgoing = Outgoing::default();
    frames.iter().for_each(|frame| outgoing.push(frame.clone()));
    let mut sent = Vec::new();
    while !outgoing.next_bytes().is_empty() {
        sent.extend_from_slice(&outgoing.next_bytes().split());
    }
    let (again, problem) = read(&[&sent]);
    assert!(problem.is_none() && again.len() == frames.len(), "what is sent cannot be read");
}

fn read(parts: &[&[u8]]) -> (Vec<Frame>, Option<Violation>) {
    let mut incoming = Incoming::default();
    let mut frames = Vec::new();
    for part in parts {
        incoming.bytes.extend_from_slice(part);
        loop {
            match incoming.next(MAX_MESSAGE_BYTES) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(violation) => return (frames, Some(violation)),
            }
        }
    }
    (frames, None)
}
