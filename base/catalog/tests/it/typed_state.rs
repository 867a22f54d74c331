//! Typed state keeps its bytes in format 18, and converts exactly to and from the encodings of older versions.

use crate::bytes::{load, save};
use crate::golden::check_bytes;
use catalog::drain::kept::{InstanceDrain, KeptDrain, TagDrain};
use catalog::drain::{self, Ids, Selection};
use catalog::format::{TYPED, decode_entry, encode_entry, format_of};
use catalog::legacy::{self, Encoding};
use catalog::min_healthy::{Minimum, SetMinimum};
use catalog::steering::{Change, Selector, Steer};
use catalog::{Command, Entry, Guest, GuestChange, Silence, View, apply, silent_agent};
use model::{Check, Ending, EndingKind, Fact, Folded, Index, Instance, Timestamp};

/// 2027-01-15T08:00:00.5Z
const TIME: Timestamp = Timestamp(1_800_000_000_500);

/// A typed command, and texts that the release e4f95ea3 has in its encoding of the same write.
struct Case {
    command: Command,
    old_texts: &'static [&'static str],
}

fn instance() -> Instance {
    Instance { node: "n1".into(), id: "a".into(), service: "web".into(), ..Instance::default() }
}

fn check_with(id: &str, output: &str, fact: Fact) -> Check {
    let check = Check {
        node: "n1".into(),
        id: id.into(),
        instance: "a".into(),
        output: output.into(),
        ..Check::default()
    };

    legacy::with_fact(check, fact)
}

fn put(check: Check) -> Command {
    Command::PutCheck(Box::new(check))
}

fn steer(change: Change) -> Command {
    Command::Steer(Box::new(Steer { service: "web".into(), change }))
}

fn keep_tag(tag: &str, node: &str) -> Command {
    let drain = TagDrain {
        service: "web".into(),
        tag: Folded::new(tag),
        node: Folded::new(node),
        reason: "old version".into(),
        since: TIME,
    };

    steer(Change::KeepDrain(Box::new(KeptDrain::Tag(drain))))
}

fn checks() -> Vec<Case> {
    let expired = Fact::Heartbeat { has_expired: true };
    let crash = Ending { kind: EndingKind::Crashed, text: "exited with status 7".to_owned() };
    let liveness = Check { node: "n1".into(), id: "serfHealth".into(), ..Check::default() };

    let alive = check_with("run:a", "", Fact::Heartbeat { has_expired: false });
    let guest = Guest { instance: instance(), checks: vec![alive.clone()], ..Guest::default() };

    vec![
        Case { command: put(alive), old_texts: &["Heartbeat of rutter run"] },
        Case {
            command: put(check_with("run:a", "TTL expired", expired.clone())),
            old_texts: &["TTL expired"],
        },
        // The agent has discarded this output.
        Case { command: put(check_with("run:a", "", expired)), old_texts: &["TTL expired"] },
        Case {
            command: put(check_with("run:a:end", "", Fact::Ended(crash))),
            old_texts: &["Program of rutter run has crashed", "exited with status 7"],
        },
        Case {
            command: put(silent_agent::mark(liveness, TIME)),
            old_texts: &["no server has heard from this agent since 2027-01-15T08:00:00Z"],
        },
        Case {
            command: Command::Guest("n1".into(), "a".into(), GuestChange::Host(Box::new(guest))),
            old_texts: &["Heartbeat of rutter run"],
        },
        // A restore takes no guests from a backup, and another test restores the golden snapshot.
        Case {
            command: Command::Guest("n1".into(), "a".into(), GuestChange::Forget),
            old_texts: &[],
        },
    ]
}

fn drains() -> Vec<Case> {
    let selections = vec![
        Selection { ids: Ids::Generated(Folded::new("web-")), ..Selection::of_tag("", "n1") },
        Selection { ids: Ids::Exactly(Folded::new("a")), ..Selection::default() },
        Selection::of_tag("blue", ""),
    ];
    let drain = InstanceDrain { check: drain::check(&instance(), "new kernel", TIME), selections };
    let forgotten =
        Selector { tag: Folded::new("v@1"), node: Folded::new("n@1"), ..Selector::default() };

    vec![
        Case {
            command: steer(Change::KeepDrain(Box::new(KeptDrain::Instance(drain)))),
            old_texts: &[
                "draining since 2027-01-15T08:00:00.5Z",
                "_drain:selection",
                "^web-",
                "=a",
            ],
        },
        Case { command: keep_tag("blue", ""), old_texts: &["_drain:tag", "_drain:blue@"] },
        Case { command: keep_tag("v@1", "n@1"), old_texts: &["_drain:v@1@n@1"] },
        Case { command: steer(Change::ForgetTagDrain(forgotten)), old_texts: &["v@1@n@1"] },
    ]
}

fn settings() -> Vec<Case> {
    let minimum = Minimum { count: 3, stated_at: Index(9) };
    let removal = SetMinimum { service: Folded::new("db"), minimum: None, unchanged: None };

    let silence = Silence {
        kind: "failing".to_owned(),
        node: "N1".to_owned(),
        reason: "a \"test\"".to_owned(),
        expires: Some(TIME),
        ..Silence::default()
    };
    let other = Silence { kind: "clock".to_owned(), ..Silence::default() };

    vec![
        Case {
            command: minimum.command(Folded::new("web")),
            old_texts: &["service-rutter-min-healthy", r#"{"MinHealthy":"3","StatedAt":"9"}"#],
        },
        Case { command: minimum.command(Folded::new("db")), old_texts: &[] },
        Case { command: Command::SetMinimum(Box::new(removal)), old_texts: &[] },
        Case {
            command: Command::PutSilence(Box::new(silence)),
            old_texts: &[
                r#"{"FindingKind":"failing","Node":"N1","Service":"","Component":"","Reason":"a \"test\"","#,
                r#""ExpiresMs":1800000000500,"Kind":"rutter-silence","Name":"[\"failing\",\"n1\",\"\",\"\"]"}"#,
            ],
        },
        Case { command: Command::PutSilence(Box::new(other.clone())), old_texts: &[] },
        Case {
            command: Command::RemoveSilence(Box::new(other)),
            old_texts: &[r#"["clock","","",""]"#],
        },
    ]
}

fn cases() -> Vec<Case> {
    [checks(), drains(), settings()].into_iter().flatten().collect()
}

fn entry(commands: Vec<Command>, encoding: Encoding) -> Entry {
    Entry { encoding, ..Entry::new(Timestamp(1_000), commands) }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

/// The state after all cases, each in an entry of its own that has passed through the log.
fn after_all_cases(encoding: Encoding) -> View {
    let setup = [Command::EnsureNode("n1".into()), Command::PutInstance(Box::new(instance()))];
    let commands = setup.into_iter().chain(cases().into_iter().map(|case| case.command));

    let entries = commands.map(|command| encode_entry(&entry(vec![command], encoding)));
    let entries = entries.map(|bytes| decode_entry(&bytes).unwrap());
    apply(&View::default(), (1..).map(Index).zip(entries)).view
}

#[test]
fn older_versions_get_their_encoding_and_an_upgrade_undoes_it() {
    for Case { command, old_texts } in cases() {
        let entry = entry(vec![command], Encoding::Legacy);
        let bytes = encode_entry(&entry);

        assert!(format_of(&bytes) < TYPED, "{entry:?}");
        for text in old_texts {
            assert!(contains(&bytes, text), "{text} is not in {bytes:?}");
        }
        assert_eq!(decode_entry(&bytes), Ok(entry));
    }
}

#[test]
fn typed_entries_and_snapshots_keep_their_bytes_and_hide_nothing() {
    let entry = entry(cases().into_iter().map(|case| case.command).collect(), Encoding::Typed);
    let encoded = encode_entry(&entry);
    check_bytes(TYPED, "entry-with-typed-state.bin", &encoded);
    assert_eq!(decode_entry(&encoded), Ok(entry));

    let view = after_all_cases(Encoding::Typed);
    let snapshot = save(&view);
    check_bytes(TYPED, "snapshot.bin", &snapshot);
    assert_eq!(&load(&snapshot).unwrap(), view.state());

    for text in ["_drain:tag", "_drain:selection", "rutter-silence", "min-healthy", "TTL expired."]
    {
        assert!(!contains(&encoded, text) && !contains(&snapshot, text), "{text}");
    }
}

#[test]
fn a_snapshot_stays_readable_for_older_versions_until_the_first_typed_entry() {
    let view = after_all_cases(Encoding::Legacy);
    let snapshot = save(&view);
    assert_eq!(format_of(&snapshot), 16);

    let loaded = load(&snapshot).unwrap();
    assert_eq!(&loaded, view.state());

    // One typed entry is the whole migration.
    let next = [(Index(view.index().0 + 1), entry(Vec::new(), Encoding::Typed))];
    let migrated = apply(&View::default().replaced_by(loaded), next.clone()).view;
    let always_typed = apply(&after_all_cases(Encoding::Typed), next).view;
    assert_eq!(save(&migrated), save(&always_typed));
}

#[test]
fn the_leader_applies_what_the_other_servers_decode() {
    let report = Ending { kind: EndingKind::Stopped, text: "was stopped".to_owned() };
    let report = check_with("end", "", Fact::Ended(report));

    let mut without_fact = report.clone();
    without_fact.fact = None;
    let renamed = Check { name: "other".into(), ..report.clone() };

    for check in [report, without_fact, renamed] {
        for all_read_typed in [false, true] {
            let mut entry = entry(vec![put(check.clone())], Encoding::Legacy);
            legacy::choose_encoding(&mut entry, || all_read_typed);

            let bytes = encode_entry(&entry);
            assert_eq!(format_of(&bytes) == TYPED, all_read_typed, "{check:?}");
            assert_eq!(decode_entry(&bytes), Ok(entry));
        }
    }
}

#[test]
fn an_entry_without_typed_state_raises_no_format() {
    let plain = Check { node: "n1".into(), id: "c".into(), ..Check::default() };
    let mut entry = entry(vec![put(plain)], Encoding::Typed);

    legacy::choose_encoding(&mut entry, || true);
    assert_eq!(format_of(&encode_entry(&entry)), 1);
}
