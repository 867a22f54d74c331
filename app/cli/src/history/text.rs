//! Changes and rows as text for people.

use crate::local_time::{in_zone, time};
use crate::output::{cell, columns, items};
use jiff::tz::TimeZone;
use serde_json::Value;

/// Longer values are cut off; `-format=json` has them.
const MAX_VALUE: usize = 100;

/// The changes, below a line for each entry of the log.
pub fn history(found: &Value, zone: &TimeZone) -> String {
    let mut text = String::new();
    let entries = items(&found["Rows"]).chunk_by(|one, other| one["Index"] == other["Index"]);
    for changes in entries {
        let entry = &changes[0];
        text += &format!(
            "{}  index {}  {}\n",
            time(&entry["Time"], zone),
            entry["Index"],
            author(entry)
        );
        changes.iter().for_each(|change| text += &lines(change, "  ", zone));
        text.push('\n');
    }
    let last = items(&found["Rows"]).last().and_then(|change| change["Index"].as_u64());
    match last {
        Some(last) if found["More"] == true => {
            text + &format!("Older changes: -until={}", last - 1)
        }
        None => format!(
            "No changes{}",
            reach(found, zone).map_or(String::new(), |it| format!(". {it}"))
        ),
        Some(_) => text + &reach(found, zone).unwrap_or_default(),
    }
}

/// What to say about a name that has neither rows nor changes.
pub fn unknown(found: &Value) -> Option<String> {
    let text = "Nothing has this name, now or in the history";
    (found["IsUnknown"] == true).then(|| match found["Nearest"].as_str() {
        Some(name) => format!("{text}; did you mean {name:?}?"),
        None => text.to_owned(),
    })
}

/// How far the history reaches, if that has ended a list.
fn reach(found: &Value, zone: &TimeZone) -> Option<String> {
    let oldest = &found["OldestIndex"];
    (*oldest != 0 && found["Since"] == *oldest).then(|| {
        format!("History begins after index {oldest}, at {}", time(&found["OldestTime"], zone))
    })
}

/// The rows that differ.
pub fn diff(found: &Value, zone: &TimeZone) -> String {
    let range = format!("from index {} to {}", found["Since"], found["Index"]);
    match items(&found["Rows"]) {
        [] => format!("No difference {range}"),
        rows => {
            let rows: String = rows.iter().map(|change| lines(change, "", zone)).collect();
            format!("Differences {range}:\n{rows}{}", more(found))
        }
    }
}

/// The rows, each field with its last change.
pub fn blame(found: &Value, zone: &TimeZone) -> String {
    let before = format!("before {}", time(&found["OldestTime"], zone));
    let field = |row: &Value, field: &Value| {
        let mut cells =
            vec![format!("  {}", cell(&field["Name"])), value(row, &field["Value"], zone)];
        match &field["Set"] {
            Value::Null => cells.push(before.clone()),
            set => cells.extend([
                time(&set["Time"], zone),
                format!("index {}", set["Index"]),
                author(set),
            ]),
        }
        cells
    };
    let row = |row: &Value| {
        let fields: Vec<_> = items(&row["Fields"]).iter().map(|it| field(row, it)).collect();
        format!("{}\n{}\n\n", name(row), columns(&fields))
    };
    match items(&found["Rows"]) {
        [] if found["IsUnknown"] == true => "No rows".to_owned(),
        [] => "Nothing has this name; `rutter history` shows what was removed".to_owned(),
        rows => rows.iter().map(row).collect::<String>() + more(found),
    }
}

fn more(found: &Value) -> &'static str {
    if found["More"] == true { "More rows are omitted; give a name or a longer prefix" } else { "" }
}

/// A changed row with its fields.
fn lines(change: &Value, indent: &str, zone: &TimeZone) -> String {
    let sign = match change["Action"].as_str() {
        Some("created") => '+',
        Some("removed") => '-',
        _ => '~',
    };
    let mut text = format!("{indent}{sign} {}\n", name(change));
    let value = |it| value(change, it, zone);
    for field in items(&change["Fields"]) {
        let values = match sign {
            '+' => value(&field["After"]),
            '-' => value(&field["Before"]),
            _ => format!("{} -> {}", value(&field["Before"]), value(&field["After"])),
        };
        text += &format!("{indent}    {}: {values}\n", cell(&field["Name"]));
    }
    text
}

fn name(row: &Value) -> String {
    let part = |word: &str, name: &Value| {
        if name.is_null() { String::new() } else { format!(" {word} {}", cell(name)) }
    };
    format!(
        "{} {}{}{}",
        cell(&row["Kind"]),
        cell(&row["Name"]),
        part("of", &row["Service"]),
        part("on", &row["Node"])
    )
}

/// Values are printed as stored, except for the times in rutter's own checks, such as that of `drain`.
fn value(row: &Value, value: &Value, zone: &TimeZone) -> String {
    let text = if value.is_null() { "(none)".to_owned() } else { cell(value) };
    let is_own = row["Kind"] == "check" && cell(&row["Name"]).starts_with('_');
    let text = if is_own { in_zone(&text, zone) } else { text };
    match text.char_indices().nth(MAX_VALUE) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

fn author(entry: &Value) -> String {
    let mut text = format!(
        "by {}",
        Some(cell(&entry["Actor"])).filter(|it| !it.is_empty()).unwrap_or("its agent".into())
    );
    if entry["ActorDescription"].is_string() {
        text += &format!(" (\"{}\")", cell(&entry["ActorDescription"]));
    }
    if entry["Door"] == "http" && entry["Remote"] != "" {
        text += " through HTTP";
    }
    if entry["Remote"] != "" {
        text += &format!(" from {}", cell(&entry["Remote"]));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::tz::offset;
    use serde_json::json;

    #[test]
    fn only_our_own_checks_have_their_times_converted() {
        let notes = json!("since 2026-01-31T13:05:00Z");
        let zone = TimeZone::fixed(offset(1));
        let of = |name: &str| value(&json!({"Kind": "check", "Name": name}), &notes, &zone);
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
        assert_eq!(history(&found, &TimeZone::fixed(offset(1))), expected);
    }
}
