//! Changes and rows as text for people.

use crate::local_time::{in_zone, time};
use crate::output::{columns, escaped};
use api::{Action, BlamedField, BlamedRow, Change, History, HistoryRow, Origin, RowKind, Trace};
use jiff::tz::TimeZone;

/// Longer values are cut off; `-format=json` has them.
const MAX_VALUE: usize = 100;

/// The changes, below a line for each entry of the log.
pub fn history(found: &History<Change>, zone: &TimeZone) -> String {
    let mut text = String::new();
    for changes in found.rows.chunk_by(|one, other| one.trace.index == other.trace.index) {
        text += &trace_cells(&changes[0].trace, zone).join("  ");
        text.push('\n');
        for change in changes {
            text += &lines(change, "  ", zone);
        }
        text.push('\n');
    }

    match found.rows.last() {
        Some(last) if found.more => {
            text + &format!("Older changes: -until={}", last.trace.index.saturating_sub(1))
        }
        None => format!(
            "No changes{}",
            reach(found, zone).map_or(String::new(), |it| format!(". {it}"))
        ),
        Some(_) => text + &reach(found, zone).unwrap_or_default(),
    }
}

/// What to say about a name that has neither rows nor changes.
pub fn unknown<Row>(found: &History<Row>) -> Option<String> {
    let text = "Nothing has this name, now or in the history";
    found.is_unknown.then(|| match &found.nearest {
        Some(name) => format!("{text}; did you mean {name:?}?"),
        None => text.to_owned(),
    })
}

/// How far the history reaches, if that has ended a list.
fn reach(found: &History<Change>, zone: &TimeZone) -> Option<String> {
    let oldest = found.oldest_index;
    if oldest == 0 || found.since != oldest {
        return None;
    }

    Some(format!("History begins after index {oldest}, at {}", time(&found.oldest_time, zone)))
}

/// The rows that differ.
pub fn diff(found: &History<Change>, zone: &TimeZone) -> String {
    let range = format!("from index {} to {}", found.since, found.index);
    if found.rows.is_empty() {
        return format!("No difference {range}");
    }

    let rows: String = found.rows.iter().map(|change| lines(change, "", zone)).collect();
    format!("Differences {range}:\n{rows}{}", more(found))
}

/// The rows, each field with its last change.
pub fn blame(found: &History<BlamedRow>, zone: &TimeZone) -> String {
    if found.is_unknown {
        return "No rows".to_owned();
    }
    if found.rows.is_empty() {
        return "Nothing has this name; `rutter history` shows what was removed".to_owned();
    }

    let mut text = String::new();
    for BlamedRow { row, fields } in &found.rows {
        let mut table = Vec::new();
        for BlamedField { name, value: stored, set } in fields {
            let mut cells = vec![format!("  {name}"), value(row, Some(stored), zone)];
            match set {
                Some(trace) => cells.extend(trace_cells(trace, zone)),
                None => cells.push(format!("before {}", time(&found.oldest_time, zone))),
            }
            table.push(cells);
        }

        text += &format!("{}\n{}\n\n", name(row), columns(&table));
    }

    text + more(found)
}

fn more<Row>(found: &History<Row>) -> &'static str {
    if found.more { "More results are omitted; give a name or a longer prefix" } else { "" }
}

/// A changed row with its fields.
fn lines(change: &Change, indent: &str, zone: &TimeZone) -> String {
    let sign = match change.action {
        Action::Created => '+',
        Action::Removed => '-',
        Action::Changed | Action::Other(_) => '~',
    };
    let mut text = format!("{indent}{sign} {}\n", name(&change.row));

    for field in &change.fields {
        let before = value(&change.row, field.before.as_deref(), zone);
        let after = value(&change.row, field.after.as_deref(), zone);
        let values = match change.action {
            Action::Created => after,
            Action::Removed => before,
            Action::Changed | Action::Other(_) => format!("{before} -> {after}"),
        };
        text += &format!("{indent}    {}: {values}\n", escaped(&field.name));
    }

    text
}

fn name(row: &HistoryRow) -> String {
    let mut text = format!("{} {}", row.kind, row.name);
    if !row.service.is_empty() {
        text += &format!(" of {}", row.service);
    }
    if !row.node.is_empty() {
        text += &format!(" on {}", row.node);
    }

    escaped(&text).into_owned()
}

/// Values are printed as stored, except for the times in rutter's own checks, such as that of `drain`.
fn value(row: &HistoryRow, value: Option<&str>, zone: &TimeZone) -> String {
    let text = escaped(value.unwrap_or("(none)"));
    let is_own = row.kind == RowKind::Check && row.name.starts_with('_');
    let text = if is_own { in_zone(&text, zone) } else { text.into_owned() };

    match text.char_indices().nth(MAX_VALUE) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// The time, the index and the author of a change.
fn trace_cells(trace: &Trace, zone: &TimeZone) -> [String; 3] {
    let time = time(trace.time.as_deref().unwrap_or_default(), zone);

    [time, format!("index {}", trace.index), author(trace)]
}

fn author(trace: &Trace) -> String {
    let actor = trace.actor.as_deref().filter(|actor| !actor.is_empty());
    let mut text = format!("by {}", actor.unwrap_or("its agent"));
    if let Some(description) = &trace.actor_description {
        text += &format!(" (\"{description}\")");
    }

    if let Some(remote) = trace.remote.as_deref().filter(|remote| !remote.is_empty()) {
        if trace.origin == Some(Origin::Http) {
            text += " through HTTP";
        }
        text += &format!(" from {remote}");
    }

    escaped(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::tz::offset;
    use serde_json::{Value, from_value, json};

    #[test]
    fn only_our_own_checks_have_their_times_converted() {
        let notes = Some("since 2026-01-31T13:05:00Z");
        let zone = TimeZone::fixed(offset(1));
        let of = |name: &str| {
            value(&from_value(json!({"Kind": "check", "Name": name})).unwrap(), notes, &zone)
        };
        assert_eq!(of("_drain:web"), "since 2026-01-31 14:05:00 +01");
        assert_eq!(of("web"), "since 2026-01-31T13:05:00Z");
    }

    #[test]
    fn changes_are_grouped_by_entry_in_local_time_and_escaped() {
        let change = |action: &str, name: &str, after: Value| {
            json!({
                "Index": 9, "Time": "2026-01-31T13:05:00.5Z", "Actor": "anonymous", "Door": "http", "Remote": "10.0.0.9:5",
                "Action": action, "Kind": "check", "Name": name, "Node": "n1",
                "Fields": [{"Name": "Output", "Before": "ok", "After": after}],
            })
        };
        let rows =
            [change("changed", "a\u{1b}", json!("x\ny")), change("removed", "b", json!(null))];
        let found = json!({"Rows": rows, "More": false, "Since": 4, "OldestIndex": 4, "OldestTime": "2026-01-31T12:00:00Z"});
        let expected = "2026-01-31 14:05:00 +01  index 9  by anonymous through HTTP from 10.0.0.9:5\n  \
                        ~ check a\\x1b on n1\n      Output: ok -> x\\ny\n  - check b on n1\n      Output: ok\n\n\
                        History begins after index 4, at 2026-01-31 13:00:00 +01";
        assert_eq!(history(&from_value(found).unwrap(), &TimeZone::fixed(offset(1))), expected);
    }
}
