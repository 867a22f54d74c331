//! `/v1/rutter/history`, `diff` and `blame`: what changed, when and by whom.
//!
//! All three read the history until their view, so `?at=` sets their end. A token sees the changes of the rows that it
//! may read. Decision 0032.

mod access;
mod fields;
pub mod limits;
mod similar;
mod subject;
mod wording;

use super::why::authors;
use api::{Action, BlamedField, BlamedRow, History};
use catalog::ending::Ending;
use catalog::timeline::{Change, RowId, Subject, Version};
use fields::{Fields, differences, fields, identify, may_read};
use model::Index;
use rutter_http::answer::json;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{At, Body, ReadInput, ReadOutput, time_text};
use serde::Serialize;
use std::collections::BTreeMap;

/// The number of changes in a history without `limit`.
const DEFAULT_CHANGES: usize = 100;

/// The most changes or rows in a response.
const MAX_ROWS: usize = 10_000;

/// `GET history`: the changes with all words of `search`, the newest first. A blocking query waits for the next one.
pub fn history(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let subject = subject::of(input)?;
    // A time before the history means all of it. The response says how far that reaches.
    let since = match since(input)?.map(|since| since.index(input.view)) {
        Some(Err(Stop::NotCached(missing))) => return Err(missing.into()),
        Some(Err(Stop::Problem(problem @ Problem::Bad(_)))) => return Err(problem.into()),
        Some(Ok(index)) => index,
        Some(Err(_)) | None => Index(0),
    };
    let limit = input.call.query.given("limit").map_or(Ok(DEFAULT_CHANGES), str::parse);
    let limit = limit.map_err(|_| Problem::bad("Invalid limit: it must be a whole number"))?;
    let search = input.call.query.given("search").unwrap_or_default().to_lowercase();
    let words = Vec::from_iter(search.split_whitespace());

    let mut rows = Vec::new();
    let mut last = None;
    let mut more = false;
    for change in input.view.changes_of(&subject, since)? {
        let index = change.index;
        let Some(shape) = shape(input, &subject, change) else { continue };
        if !words.is_empty() && !has_words(&shape, &words) {
            continue;
        }
        // An entry is completed, so that the next page can begin before its index.
        more = rows.len() == MAX_ROWS || rows.len() >= limit && last != Some(index);
        if more {
            break;
        }
        last = Some(index);
        rows.push(shape);
    }
    respond(input, &subject, since, rows, more)
}

/// `GET diff`: the rows that differ from those at `since`, each with its last change.
pub fn diff(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let subject = subject::of(input)?;
    let missing = || Problem::bad("Missing since: the index or time to compare with");
    let since = since(input)?.ok_or_else(missing)?.index(input.view)?;
    let changes = input.view.difference(&subject, since)?.into_iter();
    let mut shapes = changes.filter_map(|change| shape(input, &subject, change));
    let rows = shapes.by_ref().take(MAX_ROWS).collect();
    respond(input, &subject, since, rows, shapes.next().is_some())
}

/// `GET blame`: the rows, each field with the entry that gave it its value.
pub fn blame(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let subject = subject::of(input)?;
    if matches!(subject, Subject::Everything(_)) {
        return Err(Problem::bad("Missing name: a service, a node or a key").into());
    }
    let mut rows = input.view.rows_in(&subject)?;
    rows.retain(|(_, version)| may_read(input, &subject, version));
    let more = rows.len() > MAX_ROWS;
    rows.truncate(MAX_ROWS);
    let mut entries: BTreeMap<&RowId, BTreeMap<String, Index>> =
        rows.iter().map(|(id, _)| (id, BTreeMap::new())).collect();
    // A node's rows may be older than the instance that makes them part of a service.
    let changes: Box<dyn Iterator<Item = Change>> = match &subject {
        Subject::Service(key, _) => Box::new(input.view.changes_near(key, Index(0))?),
        other => Box::new(input.view.changes_of(other, Index(0))?),
    };
    for change in changes {
        let Some(known) = entries.get_mut(&change.row) else { continue };
        for field in differences(
            &fields_of(input, change.before.as_ref()),
            &fields_of(input, change.after.as_ref()),
        ) {
            known.entry(field.name).or_insert(change.index);
        }
    }
    let blamed = rows.iter().map(|(id, version)| {
        let field = |(name, value)| {
            let set = entries[id].get(&name).map(|index| authors::trace(input, *index));
            BlamedField { name, value, set }
        };
        BlamedRow {
            row: identify(version),
            fields: fields(version, input.view.acl(input.tenant()))
                .into_iter()
                .map(field)
                .collect(),
        }
    });
    respond(input, &subject, Index(0), blamed.collect(), more)
}

fn since(input: &ReadInput) -> Result<Option<At>, Problem> {
    input
        .call
        .query
        .given("since")
        .map(|text| At::of_parameter(input.call, "since", text))
        .transpose()
}

fn fields_of(input: &ReadInput, version: Option<&Version>) -> Fields {
    let objects = input.view.acl(input.tenant());
    let mut fields = version.map(|version| fields(version, objects)).unwrap_or_default();

    if let Some(Version::Check(check)) = version
        && let Some(ending) = Ending::of(check)
    {
        fields.insert("Program".to_owned(), ending.text);
    }
    fields
}

/// A change as the caller may see it; `None` if that is nothing.
fn shape(input: &ReadInput, subject: &Subject, change: Change) -> Option<api::Change> {
    let readable = |version: Option<Version>| version.filter(|it| may_read(input, subject, it));
    let before = readable(change.before);
    let after = readable(change.after);
    let (action, version) = match (&before, &after) {
        (None, None) => return None,
        (None, Some(after)) => (Action::Created, after),
        (Some(_), Some(after)) => (Action::Changed, after),
        (Some(before), None) => (Action::Removed, before),
    };
    let fields = differences(&fields_of(input, before.as_ref()), &fields_of(input, after.as_ref()));
    // A check is written again when the tags of its instance change, and a path when its site does.
    if fields.is_empty() && matches!(version, Version::Check(_) | Version::Route(_)) {
        return None;
    }
    let trace = authors::trace_of_entry(input, change.index, &change.entry);
    let row = identify(version);
    let text = wording::clause(&row, &action, before.as_ref(), after.as_ref());
    Some(api::Change { trace, action, row, text, fields })
}

/// Whether each of these words, which are in lower case, occurs in what the caller sees of a change.
fn has_words(change: &api::Change, words: &[&str]) -> bool {
    let api::Change { trace, row, text, fields, .. } = change;
    let author = [&trace.actor, &trace.actor_description, &trace.remote].into_iter().flatten();
    let values = fields
        .iter()
        .flat_map(|field| [Some(&field.name), field.before.as_ref(), field.after.as_ref()]);

    let parts = [text, &row.name, &row.service, &row.node]
        .into_iter()
        .chain(author)
        .chain(values.flatten());
    let parts = Vec::from_iter(parts.map(|part| part.to_lowercase()));
    words.iter().all(|word| parts.iter().any(|part| part.contains(word)))
}

fn respond<T: Serialize>(
    input: &ReadInput,
    subject: &Subject,
    since: Index,
    rows: Vec<T>,
    more: bool,
) -> Result<ReadOutput, Stop> {
    let view = input.view;
    let oldest = view.state().window().oldest;
    let has_name = !matches!(subject, Subject::Everything(_) | Subject::Sessions(_));
    let is_unknown = has_name && rows.is_empty() && !subject::is_known(input, subject)?;
    let nearest = if is_unknown { similar::name(input, subject)? } else { None };
    let response = History {
        subject: subject::kind(subject),
        since: since.max(oldest).0,
        index: view.index().0,
        oldest_index: oldest.0,
        oldest_time: time_text(view.history().next().map_or(view.time(), |(_, entry)| entry.time)),
        more,
        rows,
        is_unknown,
        nearest,
    };
    let index = view.last_change(subject)?.max(Index(1));
    Ok(ReadOutput {
        body: Body::Json(json(&response)),
        index,
        watches: subject.watches(),
        filtered: false,
    })
}
