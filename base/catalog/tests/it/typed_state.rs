//! Facts, drains, minimums and silences are written as what they are, and read from all forms that a release has written.

use crate::bytes::{load, save};
use crate::golden::{check_entry, check_snapshot};
use catalog::drain::kept::{InstanceDrain, KeptDrain, TagDrain};
use catalog::drain::{self, Ids, Selection};
use catalog::fact_texts::{HEARTBEAT_NAME, report_name, set_fact};
use catalog::format::{
    decode_check, decode_entry, encode_changes, encode_check, encode_entry, normalize,
};
use catalog::min_healthy::{Minimum, SetMinimum};
use catalog::steering::{Change, Selector, Steer};
use catalog::{
    Command, Entry, Guest, GuestChange, Interest, Interests, Position, Silence, View, apply,
    silent_agent,
};
use model::damping::{Mark, Suppression};
use model::{Check, ConfigEntry, Ending, EndingKind, Fact, Folded, Index, Instance, Timestamp};

/// 2027-01-15T08:00:00.5Z
const TIME: Timestamp = Timestamp(1_800_000_000_500);

fn instance() -> Instance {
    Instance { node: "n1".into(), id: "a".into(), service: "web".into(), ..Instance::default() }
}

fn check_with(id: &str, output: &str, fact: Fact) -> Check {
    let mut check = Check {
        node: "n1".into(),
        id: id.into(),
        instance: "a".into(),
        output: output.into(),
        ..Check::default()
    };

    set_fact(&mut check, fact);
    check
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

fn checks() -> Vec<Command> {
    let expired = Fact::Heartbeat { has_expired: true };
    let crash = Ending { kind: EndingKind::Crashed, text: "exited with status 7".to_owned() };
    let liveness = Check { node: "n1".into(), id: "serfHealth".into(), ..Check::default() };

    let alive = check_with("run:a", "", Fact::Heartbeat { has_expired: false });
    let guest = Guest { instance: instance(), checks: vec![alive.clone()], ..Guest::default() };

    vec![
        put(alive),
        put(check_with("run:a", "TTL expired", expired.clone())),
        // The agent has discarded this output.
        put(check_with("run:a", "", expired)),
        put(check_with("run:a:end", "", Fact::Ended(crash))),
        put(silent_agent::mark(liveness, TIME)),
        Command::Guest("n1".into(), "a".into(), GuestChange::Host(Box::new(guest))),
        // A restore takes no guests from a backup, and another test restores the golden snapshot.
        Command::Guest("n1".into(), "a".into(), GuestChange::Forget),
    ]
}

fn drains() -> Vec<Command> {
    let selections = vec![
        Selection { ids: Ids::Generated(Folded::new("web-")), ..Selection::of_tag("", "n1") },
        Selection { ids: Ids::Exactly(Folded::new("a")), ..Selection::default() },
        Selection::of_tag("blue", ""),
    ];
    let drain = InstanceDrain { check: drain::check(&instance(), "new kernel", TIME), selections };
    let forgotten =
        Selector { tag: Folded::new("v@1"), node: Folded::new("n@1"), ..Selector::default() };

    vec![
        steer(Change::KeepDrain(Box::new(KeptDrain::Instance(drain)))),
        keep_tag("blue", ""),
        keep_tag("v@1", "n@1"),
        steer(Change::ForgetTagDrain(forgotten)),
    ]
}

fn settings() -> Vec<Command> {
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
        minimum.command(Folded::new("web")),
        minimum.command(Folded::new("db")),
        Command::SetMinimum(Box::new(removal)),
        Command::PutSilence(Box::new(silence)),
        Command::PutSilence(Box::new(other.clone())),
        Command::RemoveSilence(Box::new(other)),
    ]
}

fn cases() -> Vec<Command> {
    [checks(), drains(), settings()].into_iter().flatten().collect()
}

fn entry(commands: Vec<Command>) -> Entry {
    Entry::new(Timestamp(1_000), commands)
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

/// The state after all cases, each in an entry of its own that has passed through the log.
fn after_all_cases() -> View {
    let setup = [Command::EnsureNode("n1".into()), Command::PutInstance(Box::new(instance()))];
    let commands = setup.into_iter().chain(cases());

    let entries = commands.map(|command| encode_entry(&entry(vec![command])));
    let entries = entries.map(|bytes| decode_entry(&bytes).unwrap());
    apply(&View::default(), (1..).map(Index).zip(entries)).view
}

#[test]
fn entries_snapshots_and_feeds_hide_nothing_in_texts() {
    let entry = entry(cases());
    let encoded = encode_entry(&entry);
    check_entry(18, "entry-with-typed-state.bin", &entry);

    let view = after_all_cases();
    let snapshot = check_snapshot(18, "snapshot.bin", &view);

    let everything = [Interest::Everything, Interest::History];
    let changes = view.changes(Position::default(), None, &Interests::default(), &everything);
    let feed = encode_changes(&changes);
    assert!(contains(&feed, "old version") && contains(&feed, "a \"test\""), "{feed:?}");

    for text in ["_drain:tag", "_drain:selection", "rutter-silence", "min-healthy", "TTL expired."]
    {
        for bytes in [&encoded[..], &snapshot, &feed] {
            assert!(!contains(bytes, text), "{text}");
        }
    }
}

/// The bytes of a check as 0.3 sends it: without its fact, and with a name that is not escaped.
fn sent_by_0_3(check: &Check, output: &str) -> Vec<u8> {
    let placeholder = "?".repeat(check.name.len());
    let mut untyped =
        Check { name: placeholder.as_str().into(), output: output.into(), ..check.clone() };
    untyped.fact = None;

    let mut bytes = encode_check(&untyped);
    let name = bytes.iter_mut().filter(|byte| **byte == b'?');
    name.zip(check.name.bytes()).for_each(|(byte, real)| *byte = real);
    bytes
}

#[test]
fn a_check_of_0_3_gets_the_fact_that_its_texts_stand_for() {
    for command in checks() {
        let Command::PutCheck(check) = command else { continue };
        let has_lost_output = check.is_expired_heartbeat() && check.output.is_empty();
        let output = if has_lost_output { "TTL expired. " } else { &check.output };

        assert_eq!(decode_check(&sent_by_0_3(&check, output)), Ok(*check));
    }
}

/// The first two of [`drains`], and the minimum and the silence of [`settings`], in the forms that 0.3 sends.
fn untyped_commands() -> Vec<Command> {
    let bare_drain = |instance: &Instance, reason, selections: &[[&str; 4]]| {
        let mut check = drain::check(instance, reason, TIME);
        check.fact = None;

        let tags = selections.iter().flat_map(|it| [&["_drain:selection"], &it[..]].concat());
        check.service_tags = tags.map(Into::into).collect();
        check.service = if instance.node == "n1".into() { "".into() } else { "web".into() };

        let drain = InstanceDrain { check, selections: Vec::new() };
        steer(Change::KeepDrain(Box::new(KeptDrain::Instance(drain))))
    };
    let config_entry = |kind: &str, name: &str, body: &str| {
        let entry = ConfigEntry { kind: kind.into(), name: name.into(), body: body.into() };
        Command::PutConfigEntry(Box::new(entry), None)
    };

    let of_blue = ["", "", "blue", ""];
    let invented = Instance { node: "_drain:tag".into(), id: "blue@".into(), ..instance() };
    let silence =
        r#"{"FindingKind":"failing","Node":"N1","Reason":"a \"test\"","ExpiresMs":1800000000500}"#;

    vec![
        bare_drain(
            &instance(),
            "new kernel",
            &[["n1", "", "", "^web-"], ["", "", "", "=a"], of_blue],
        ),
        bare_drain(&invented, "old version", &[of_blue]),
        config_entry("service-rutter-min-healthy", "web", r#"{"MinHealthy":"3","StatedAt":"9"}"#),
        config_entry("rutter-silence", r#"["failing","n1","",""]"#, silence),
    ]
}

#[test]
fn the_commands_and_rows_of_0_3_are_read_as_drains_minimums_and_silences() {
    let typed = [&drains()[..2], &settings()[..1], &settings()[3..4]].concat();
    let untyped = entry(untyped_commands());
    assert_eq!(decode_entry(&encode_entry(&untyped)), Ok(entry(typed.clone())));

    // Applied without decoding, the commands leave the rows that an untyped snapshot has.
    let stored = save(&apply(&View::default(), [(Index(1), untyped)]).view);
    assert!(contains(&stored, "_drain:selection") && contains(&stored, "rutter-silence"));

    let expected = apply(&View::default(), [(Index(1), entry(typed))]).view;
    assert_eq!(&load(&stored).unwrap(), expected.state());
}

#[test]
fn damping_is_stored_as_a_fact_and_read_from_the_notes_that_0_3_keeps() {
    let suppression = Suppression { failures: 4, first: TIME, began: TIME, up_since: None };
    let mark = Mark { suppression, end: Timestamp(9), index: Index(7) };
    let check = check_with("_flapping:a", "", Fact::Flapping(mark));
    assert_eq!(
        check.notes,
        "failures=4 first=1800000000500 began=1800000000500 up_since=0 end=9 index=7"
    );

    let mut only_fact = check.clone();
    only_fact.notes = "".into();
    let mut only_notes = check;
    only_notes.fact = None;
    let other_id = Check { id: "a".into(), ..only_notes.clone() };

    let read = |check| decode_check(&encode_check(&check)).unwrap().damping();
    assert_eq!([only_fact, only_notes, other_id].map(read), [Some(mark), Some(mark), None]);
}

#[test]
fn a_users_check_with_the_name_of_a_fact_stays_what_it_is() {
    let escaped = format!("{HEARTBEAT_NAME}\u{2060}");

    for name in [HEARTBEAT_NAME, report_name(EndingKind::Crashed), &escaped] {
        let check = Check {
            id: "own".into(),
            name: name.into(),
            instance: "a".into(),
            output: "TTL expired. ".into(),
            ..Check::default()
        };

        assert_eq!(decode_check(&encode_check(&check)), Ok(check));
    }
}

#[test]
fn the_leader_applies_what_the_other_servers_decode() {
    let mut copy_of_drain = drain::check(&instance(), "new kernel", TIME);
    copy_of_drain.fact = None;
    let failed = check_with("run:a", "TTL expired. no", Fact::Heartbeat { has_expired: false });
    let on_invented_node =
        Selector { node: Folded::new("_drain:tag"), id: Folded::new("v@n"), ..Selector::default() };

    for command in [put(copy_of_drain), put(failed), steer(Change::ForgetDrains(on_invented_node))]
    {
        let mut normalized = command.clone();
        normalize(&mut normalized);
        assert_ne!(normalized, command);

        let entry = entry(vec![normalized]);
        assert_eq!(decode_entry(&encode_entry(&entry)), Ok(entry));
    }
}
