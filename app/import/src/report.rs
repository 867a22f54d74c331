//! What the command did and found, as text and as JSON.

use super::inventory::Inventory;
use client::output;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// The most rows that the text output names for one reason. The JSON output names all rows.
const MAX_NAMED: usize = 10;

/// The most differences in the text.
const MAX_DIFFERENCES: usize = 50;

/// The order of the tables.
const TABLES: [&str; 6] = ["nodes", "instances", "checks", "keys", "queries", "config entries"];

/// What a note is about, in the order of printing. A note from [`Topic::Filtered`] on makes a report unclean.
#[derive(Serialize, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// A change that a dry run does not make.
    Planned,
    /// Something that is never copied.
    LeftOut,
    /// A row of the target that stays different.
    Kept,
    /// A row that the target has and the source never had.
    Own,
    /// An endpoint that the source does not have.
    Missing,
    /// Something that the user should know before clients are moved.
    Warning,
    /// A list that the token may not read completely.
    Filtered,
    /// A row whose removal is held.
    Held,
    /// A row that the target does not accept.
    Refused,
}

impl Topic {
    fn heading(self) -> &'static str {
        match self {
            Topic::Planned => "Would",
            Topic::LeftOut => "Left out:",
            Topic::Kept => "Not changed:",
            Topic::Own => "Only in",
            Topic::Missing => "Not read:",
            Topic::Warning => "Warning:",
            Topic::Filtered => "Incomplete:",
            Topic::Held => "Not removed:",
            Topic::Refused => "Refused:",
        }
    }
}

/// The numbers of rows of a table.
#[derive(Serialize, Debug, Clone, Copy, Default, PartialEq, Eq)]
#[serde(rename_all = "PascalCase")]
pub struct Counts {
    /// Created or replaced.
    pub written: usize,
    pub removed: usize,
    /// Equal already.
    pub unchanged: usize,
}

/// A difference between the responses of the two systems.
#[derive(Serialize, Debug, Clone, PartialEq, Eq)]
#[serde(rename_all = "PascalCase")]
pub struct Difference {
    /// The request, such as `GET /v1/health/service/web`.
    pub request: String,
    /// The row or record in the response.
    pub row: String,
    /// The field; empty if one response does not have the row.
    pub field: String,
    /// What Consul returns.
    pub consul: String,
    /// What rutter returns.
    pub rutter: String,
}

/// The result of rounds and of a comparison.
#[derive(Debug, Default)]
pub struct Report {
    /// Rows by topic and reason.
    pub notes: BTreeMap<(Topic, String), BTreeSet<String>>,
    /// The number of compared responses; `None` without a comparison.
    pub compared: Option<usize>,
    /// Their differences.
    pub differences: Vec<Difference>,
    tables: BTreeMap<&'static str, Counts>,
}

impl Report {
    /// The numbers of a table.
    pub fn counts(&mut self, table: &'static str) -> &mut Counts {
        self.tables.entry(table).or_default()
    }

    /// The numbers of all tables together.
    pub fn total(&self) -> Counts {
        let sum = |of: fn(&Counts) -> usize| self.tables.values().map(of).sum();
        Counts {
            written: sum(|it| it.written),
            removed: sum(|it| it.removed),
            unchanged: sum(|it| it.unchanged),
        }
    }

    /// Adds a row to a note.
    pub fn note(&mut self, topic: Topic, reason: impl Into<String>, row: &impl Display) {
        self.notes.entry((topic, reason.into())).or_default().insert(row.to_string());
    }

    /// Adds a note without rows.
    pub fn remark(&mut self, topic: Topic, text: impl Into<String>) {
        self.notes.entry((topic, text.into())).or_default();
    }

    /// Notes the lists that a system did not return completely.
    pub fn note_incomplete(&mut self, inventory: &Inventory, name: &str) {
        for list in &inventory.filtered {
            self.note(
                Topic::Filtered,
                format!("the token for {name} may not read everything"),
                list,
            );
        }
        for list in &inventory.missing {
            self.note(Topic::Missing, format!("{name} does not have the endpoint"), list);
        }
    }

    /// Adds the report of another part or of a comparison.
    pub fn add(&mut self, other: Report) {
        for (note, rows) in other.notes {
            self.notes.entry(note).or_default().extend(rows);
        }
        self.tables.extend(other.tables);
        if let Some(count) = other.compared {
            *self.compared.get_or_insert(0) += count;
        }
        self.differences.extend(other.differences);
    }

    /// Adds the services that rutter lacks, if any, and a warning with the remedy. Together they count as one compared
    /// answer.
    pub fn add_losses(&mut self, losses: Vec<Difference>, remedy: &str) {
        if losses.is_empty() {
            return;
        }

        *self.compared.get_or_insert(0) += 1;
        self.differences.extend(losses);
        self.remark(Topic::Warning, remedy);
    }

    /// Adds the changes of an earlier round of the same parts.
    pub fn continue_from(&mut self, earlier: &Report) {
        for (table, before) in &earlier.tables {
            let counts = self.counts(table);
            // What the earlier round has written, this one has counted as unchanged.
            counts.unchanged = counts.unchanged.saturating_sub(before.written);
            counts.written += before.written;
            counts.removed += before.removed;
        }
    }

    /// Adds the changes of a later round.
    pub fn add_changes(&mut self, later: &Report) {
        for (table, later) in &later.tables {
            self.counts(table).written += later.written;
            self.counts(table).removed += later.removed;
        }
    }

    /// Whether clients would get the same from both systems, as far as is known.
    pub fn is_clean(&self) -> bool {
        self.differences.is_empty() && self.notes.keys().all(|(topic, _)| *topic < Topic::Filtered)
    }

    /// The notes as lines.
    pub fn note_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for ((topic, reason), rows) in &self.notes {
            let most = if *topic == Topic::Planned { usize::MAX } else { MAX_NAMED };
            lines.push(format!("{} {reason}", topic.heading()));
            lines.extend(rows.iter().take(most).map(|row| format!("  {}", output::escaped(row))));
            if rows.len() > most {
                lines.push(format!("  and {} more", rows.len() - most));
            }
        }
        lines
    }

    /// The notes as JSON.
    pub fn notes_json(&self) -> Value {
        let notes = self.notes.iter();
        notes
            .map(
                |((topic, reason), rows)| json!({ "Topic": topic, "Reason": reason, "Rows": rows }),
            )
            .collect()
    }

    /// The report for people: the counts, the notes, and then the result of the comparison.
    pub fn text(&self) -> String {
        let mut lines = Vec::from_iter(self.table_of_counts());
        lines.extend(self.note_lines());
        lines.extend(self.comparison_lines());
        lines.join("\n")
    }

    /// `None` if no rows were counted.
    fn table_of_counts(&self) -> Option<String> {
        let mut table =
            vec![["Rows", "Written", "Removed", "Unchanged"].map(str::to_owned).to_vec()];
        let names = TABLES.into_iter().chain(super::acl::KINDS.map(|it| it.table));
        for (name, it) in names.filter_map(|name| self.tables.get_key_value(name)) {
            let numbers = [it.written, it.removed, it.unchanged].map(|count| count.to_string());
            table.push([(*name).to_owned()].into_iter().chain(numbers).collect());
        }

        (table.len() > 1).then(|| output::columns(&table))
    }

    /// The differences under a heading for each request, and a summary.
    fn comparison_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut last_request = "";
        for difference in self.differences.iter().take(MAX_DIFFERENCES) {
            let Difference { request, row, field, consul, rutter } = difference;
            if request != last_request {
                lines.push(format!("Different: {request}"));
                last_request = request;
            }

            let field = if field.is_empty() { String::new() } else { format!(" {field} is") };
            let line = format!("{row}:{field} {consul} in Consul, {rutter} in rutter");
            lines.push(format!("  {}", output::escaped(&line)));
        }

        let more = self.differences.len().saturating_sub(MAX_DIFFERENCES);
        if more > 0 {
            lines.push(format!("{more} more differences are in -format=json"));
        }

        let requests: BTreeSet<&String> = self.differences.iter().map(|it| &it.request).collect();
        lines.extend(self.compared.map(|count| match requests.len() {
            0 => format!("Compared {count} answers: all are the same"),
            different => format!("Compared {count} answers: {different} are different"),
        }));
        lines
    }

    /// The report for `-format=json`, in which no list is shortened.
    pub fn json(&self) -> Value {
        json!({
            "Clean": self.is_clean(),
            "Rows": self.tables,
            "Notes": self.notes_json(),
            "Compared": self.compared.unwrap_or(0),
            "Differences": self.differences,
        })
    }
}
