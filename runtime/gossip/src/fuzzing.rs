//! For the fuzzer: a node that receives any messages.

use crate::member::{Status, Tags};
use crate::options::{Options, Timing};
use crate::protocol::{Answer, Output, Protocol};
use crate::publisher::Changes;
use crate::wire::envelope::{RequestHead, ResponseHead};
use crate::wire::{DATAGRAM_MAX, SEAL_LENGTH};
use std::time::Duration;

fn node(id: u128, started_ms: u64) -> Protocol {
    let options = Options {
        name: format!("n{id}"),
        id,
        datacenter: "dc1".into(),
        advertise: ([127, 0, 0, 1], u16::try_from(id).expect("a small ID")).into(),
        tags: Tags::new(),
        keys: crate::Keys::default(),
        tls: net::tls::Tls::default(),
        is_wan: false,
        is_open: true,
        timing: Timing::default(),
    };
    let mut node = Protocol::new(&options, started_ms, 1);
    node.enable_coordinates();
    node
}

/// Two nodes know each other. Then one receives messages: each is its kind (1 byte), its length (2), and its content.
/// Kinds from 3 let time pass.
pub fn received(mut bytes: &[u8]) {
    let mut other = node(2, 1);
    let mut node = node(1, 1);
    let mut now = Duration::ZERO;
    let mut members = Changes::new();
    if let Ok(Answer::Return(response)) = node.answer(now, &other.state(Duration::ZERO), true) {
        other.answered(now, &response).expect("both are valid");
    }
    while let Some(([kind, high, low], rest)) = bytes.split_first_chunk::<3>() {
        let length = usize::from(u16::from_be_bytes([*high, *low])).min(rest.len());
        let (message, rest) = rest.split_at(length);
        bytes = rest;
        // The result does not matter: invalid messages are expected.
        match kind {
            0 => drop(node.receive(now, message)),
            1 => {
                // A bare state is tried too, because the fuzzer rarely finds a valid head.
                let state = RequestHead::split(message).map_or(message, |(_, state)| state);
                drop(node.answer(now, state, true));
            }
            2 => drop(ResponseHead::split(message).map(|(_, state)| node.answered(now, state))),
            _ => {
                now += Duration::from_millis(u64::from(*kind));
                node.tick(now);
            }
        }
        for output in node.take_outputs() {
            if let Output::Send { datagram, .. } = output {
                assert!(datagram.len() + SEAL_LENGTH <= DATAGRAM_MAX, "a datagram is too long");
            }
        }
        while !node.take_changes(&mut members) {}
        let own = members.get("n1").and_then(Option::as_ref).expect("a node sees itself");
        assert!(
            own.profile.id == 1 && own.status != Status::Failed,
            "a node sees itself as failed"
        );
    }
}

/// A valid input of [`received`]: what another node would send.
#[cfg(test)]
fn example() -> Vec<u8> {
    let mut first = node(1, 1);
    let mut other = node(2, 1);
    let mut input = Vec::new();
    let mut add = |kind: u8, message: &[u8]| {
        input.push(kind);
        input.extend(u16::try_from(message.len()).expect("short").to_be_bytes());
        input.extend(message);
    };
    add(1, &other.state(Duration::ZERO));
    let Ok(Answer::Return(response)) =
        first.answer(Duration::ZERO, &other.state(Duration::ZERO), true)
    else {
        panic!("rejected");
    };
    other.answered(Duration::ZERO, &response).expect("accepted");
    add(2, &response);
    other.set_tags(Tags::from([("a".into(), "b".into())]));
    other.fire(Duration::ZERO, b"event".to_vec());
    for second in 1..8 {
        other.tick(Duration::from_secs(second));
        for output in other.take_outputs() {
            if let Output::Send { datagram, .. } = output {
                add(0, &datagram);
                add(200, &[]);
            }
        }
    }
    other.leave();
    for output in other.take_outputs() {
        if let Output::Send { datagram, .. } = output {
            add(0, &datagram);
        }
    }
    input
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn changed_messages_do_no_harm(
            changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
        ) {
            let mut input = example();
            for (at, byte) in changes {
                let at = at.index(input.len());
                input[at] = byte;
            }
            received(&input);
        }
    }

    /// Run with `RUTTER_FUZZ_EXAMPLE=FILE` to write a new input for the corpus.
    #[test]
    fn the_example_is_valid() {
        let input = example();
        assert!(input.len() > 500);
        received(&input);
        if let Some(file) = std::env::var_os("RUTTER_FUZZ_EXAMPLE") {
            std::fs::write(file, input).unwrap();
        }
    }
}
