//! The entry that sets the time is read from its golden file, and no request is applied twice because of it.

use crate::bytes::{load, save};
use crate::golden::check_entry;
use catalog::{Command, Entry, KvCondition, KvWrite, Outcome, Reply, View, apply};
use model::{Index, KvKey, RequestKey, Timestamp};

const DAY: u64 = 86_400_000;

fn entry(day: u64, sequence: u64, command: Command) -> Entry {
    let request = Some(RequestKey { client: uuid::Uuid::nil(), sequence });
    Entry { request, ..Entry::new(Timestamp(day * DAY), vec![command]) }
}

fn set_back() -> Entry {
    entry(40, 0, Command::SetTime(Timestamp(10 * DAY)))
}

/// Fails if it is applied a second time.
fn create(day: u64, number: u8) -> Entry {
    let key = KvKey::new(&[b'a' + number][..]);
    let condition = KvCondition::Unchanged(Index(0));
    let write = KvWrite { key, value: [].into(), flags: 0, condition };
    entry(day, number.into(), Command::KvPut(write))
}

#[test]
fn the_golden_entry_is_read() {
    check_entry(14, "entry-set-time.bin", &set_back());
}

#[test]
fn afterwards_a_repeated_request_gets_its_outcome_and_a_new_one_is_applied() {
    let entries = [create(39, 1), create(40, 2), set_back(), create(10, 2), create(10, 3)];
    let applied = apply(&View::default(), (1..).map(Index).zip(entries));
    assert_eq!(applied.outcomes, vec![Outcome::Done(vec![Reply::Done]); 5]);
    assert_eq!(applied.view.time().0, 10 * DAY);
    assert_eq!(&load(&save(&applied.view)).expect("read"), applied.view.state());
}
