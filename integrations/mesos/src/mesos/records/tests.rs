//! Records are the same wherever the network cuts the stream.

use super::*;
use proptest::prelude::*;

fn events(parts: &[&[u8]]) -> Result<Vec<String>, NoLength> {
    let mut records = Records::default();
    let mut events = Vec::new();
    for part in parts {
        events.extend(records.push(part)?.into_iter().map(|received| match received {
            Received::Event(json) => String::from_utf8(json).expect("text"),
            Received::Snapshot(snapshot) => format!("{} tasks", snapshot.tasks.len()),
            Received::Unreadable(error) => error.to_string(),
        }));
    }
    Ok(events)
}

#[test]
fn records_have_their_length_in_front() {
    for (stream, expected) in [
        (&b"2\n{}20\n{\"type\":\"HEARTBEAT\"}"[..], Ok(vec!["{}", "{\"type\":\"HEARTBEAT\"}"])),
        (b"0\n2\n{}", Ok(vec!["{}"])),
        (b"3\n{}", Ok(vec![])),
        (b"1\n{2\n{}", Ok(vec!["the JSON ends in the middle, after 1 bytes", "{}"])),
        (b"3\n<a>2\n{}", Ok(vec!["invalid JSON at byte 0", "{}"])),
        (b"{}", Err(NoLength)),
        (b"\n", Err(NoLength)),
        (b"2\r\n{}", Err(NoLength)),
        (b"99999999999999999999999\n", Err(NoLength)),
    ] {
        let found = events(&[stream]);
        let expected =
            expected.map(|events: Vec<&str>| events.iter().map(|&is| is.into()).collect());
        assert_eq!(found, expected, "{}", String::from_utf8_lossy(stream));
    }
}

proptest! {
    #[test]
    fn the_stream_may_be_cut_anywhere(
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..40),
    ) {
        let path = "/../../testing/fixtures/mesos/operator-stream.recordio";
        let stream = std::fs::read(format!("{}{path}", env!("CARGO_MANIFEST_DIR"))).expect(path);
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(stream.len())).collect();
        cuts.extend([0, stream.len()]);
        cuts.sort_unstable();
        let parts: Vec<&[u8]> = cuts.windows(2).map(|cut| &stream[cut[0]..cut[1]]).collect();
        let events = events(&parts).expect("a valid stream");
        prop_assert_eq!(events.len(), 19);
        prop_assert_eq!(&events[0], "15 tasks");
        prop_assert!(events[1..].iter().all(|event| event.contains("\"type\"")));
    }
}
