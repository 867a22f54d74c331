//! A row is written as `NAME=CONTENT`. `n` is a node, `n/w` an instance on it, `n/w/c` a check of that; others are keys.

use super::*;
use serde_json::json;

const IN: Rules = Rules {
    direction: Direction::In,
    overwrite: false,
    allow_removals: false,
    has_index_fallen: false,
    is_mass_loss_confirmed: false,
    is_whole: true,
};
const BACK: Rules = Rules { direction: Direction::Back, ..IN };

fn row(word: &str) -> (Id, Row) {
    let (name, content) = word.split_once('=').unwrap_or((word, "1"));
    match name.split('/').collect::<Vec<_>>()[..] {
        ["n"] => Row::node(json!({"Node": "n", "Address": content})),
        [node, id] => Row::instance(node, json!({"ID": id, "Address": content})),
        [node, of, id] => {
            Row::check(json!({"Node": node, "CheckID": id, "ServiceID": of, "Output": content}))
        }
        _ => Row::key(json!({"Key": name, "Value": content})),
    }
}

/// A `!` before a row says that it is managed; a `?` that the list is filtered.
fn inventory(words: &str) -> Inventory {
    let mut inventory = Inventory::default();
    for word in words.split_whitespace() {
        match word.strip_prefix('!') {
            _ if word == "?" => inventory.filtered.push("list".to_owned()),
            Some(word) => {
                inventory.managed.insert(row(word).0);
                inventory.add(row(word));
            }
            None => inventory.add(row(word)),
        }
    }
    inventory
}

/// A `~` before a row says that it was not brought, a `^` that it is held, a `>` that its write is pending.
fn marks(words: &str) -> Marks {
    let mark = |word: &str| {
        let (id, Row { digest, .. }) = row(word.trim_start_matches(['~', '^', '>']));
        let is_pending = word.starts_with('>');
        let agreed = if is_pending { 0 } else { digest };
        let pending = if is_pending { digest } else { 0 };
        let is_brought = !word.starts_with('~');
        let is_held = word.starts_with('^');
        (id.digest(), Mark { is_brought, is_held, consul: agreed, rutter: agreed, pending })
    };
    words.split_whitespace().map(mark).collect()
}

fn plan(rules: Rules, source: &str, recorded: &str, target: &str) -> Plan {
    let source = &inventory(source);
    let marks = &marks(recorded);
    let target = &inventory(target);
    Planner { source, left_out: &BTreeMap::new(), target, marks, rules }.plan()
}

#[track_caller]
fn check(rules: Rules, [source, recorded, target]: [&str; 3], expected: &str) {
    let plan = plan(rules, source, recorded, target);
    let writes = plan.writes.keys().map(|id| format!("write {id}"));
    let removals = plan.removals.iter().map(|id| format!("remove {id}"));
    let kept = plan.kept.iter().map(|(id, why)| format!("{why:?} {id}"));
    assert_eq!(writes.chain(removals).chain(kept).collect::<Vec<_>>().join(", "), expected);
}

#[test]
fn changes_of_the_source_are_copied() {
    for rules in [IN, BACK] {
        check(rules, ["a", "", ""], "write key a");
        check(rules, ["a=2", "a", "a"], "write key a");
        check(rules, ["", "a", "a"], "remove key a");
        check(rules, ["a", "a", "a"], "");
        check(rules, ["a=2", ">a", "a"], "write key a");
        check(rules, ["", ">a", "a"], "remove key a");
    }
}

#[test]
fn a_repeated_round_changes_no_mark() {
    assert_eq!(plan(IN, "a b", "a ~b", "a b c").marks, []);
}

#[test]
fn what_was_written_to_the_target_itself_stays() {
    for rules in [IN, BACK] {
        check(rules, ["", "", "a"], "");
        check(rules, ["", "a", "a=2"], "");
        check(rules, ["a", "", "a=2"], "Conflict key a");
        check(rules, ["a=3", "a", "a=2"], "Conflict key a");
        check(Rules { overwrite: true, ..rules }, ["a", "a", "a=2"], "write key a");
        check(Rules { overwrite: true, ..rules }, ["a=2", "a", "!a"], "Managed key a");
        check(rules, ["", "a", "!a"], "");
    }
    check(IN, ["", "~a", "a"], "");
    assert!(
        plan(IN, "a", "", "a").marks.iter().all(|(_, mark)| mark.is_some_and(|it| !it.is_brought))
    );
}

#[test]
fn a_removal_takes_no_row_of_the_target_with_it() {
    let all = "n n/w n/w/c";
    check(IN, ["", all, all], "remove node n, remove instance w on n, remove check c on n");
    check(IN, ["", "n n/w", "n n/w n/own"], "remove instance w on n, InUse node n");
    let expected = "InUse node n, InUse instance w on n, InUse check c on n";
    check(IN, ["", all, "n n/w n/w/c n/w/own"], expected);
}

#[test]
fn going_back_restores_only_what_rutter_changed_or_maintains() {
    check(IN, ["a", "a", ""], "write key a");
    check(BACK, ["a", "a", ""], "Conflict key a");
    check(BACK, ["a=2", "a", ""], "write key a");
    check(BACK, ["", "~a", "a"], "remove key a");
    check(BACK, ["n !n/w", "n n/w", ""], "write node n, write instance w on n");
    check(BACK, ["n n/w n/w/c", "n n/w", "n"], "Conflict instance w on n, Conflict check c on n");
}

#[test]
fn a_source_that_may_have_lost_rows_removes_none() {
    let fallen = Rules { has_index_fallen: true, ..IN };
    let allowed = Rules { allow_removals: true, ..IN };
    check(IN, ["? a=2", "a b", "a b"], "write key a, Held(Incomplete) key b");
    check(allowed, ["? a", "a b", "a b"], "Held(Incomplete) key b");
    check(fallen, ["a", "a b", "a b"], "Held(DataLost) key b");
    check(IN, ["a", "a ^b c", "a b c"], "remove key c, Held(DataLost) key b");
    check(allowed, ["a", "a ^b", "a b"], "remove key b");
    let emptied = "Held(DataLost) key a, Held(DataLost) key b, Held(DataLost) key c";
    check(IN, ["", "a b c", "a b c"], emptied);
    assert!(
        plan(fallen, "", "a", "a").marks.iter().any(|(_, mark)| mark.is_some_and(|it| it.is_held))
    );
    assert_eq!(
        plan(IN, "a", "^a", "a").marks,
        [(row("a").0.digest(), marks("a").into_values().next())]
    );
}

#[test]
fn a_mass_loss_is_held_until_it_is_confirmed() {
    let keys = |count: usize| (0..count).map(|nth| format!("k{nth} ")).collect::<String>();
    let removed =
        |rules, left, all| plan(rules, &keys(left), &keys(all), &keys(all)).removals.len();
    assert_eq!(removed(IN, 1, 10), 9);
    assert_eq!(removed(IN, 1, 11), 0);
    assert_eq!(removed(IN, 70, 100), 0);
    assert_eq!(removed(IN, 71, 100), 29);
    assert_eq!(removed(Rules { is_mass_loss_confirmed: true, ..IN }, 1, 11), 10);
}

#[test]
fn marks_of_rows_outside_the_selected_prefixes_stay() {
    assert_eq!(plan(IN, "", "a", "").marks, [(row("a").0.digest(), None)]);
    assert_eq!(plan(Rules { is_whole: false, ..IN }, "", "a", "").marks, []);
}
