//! Snapshots: the whole replicated state, table by table, without derived indexes.
//!
//! Rows are written and read one by one, so that neither needs a second copy of the state in memory.
//! Equal states have the same bytes on every server.

use super::error::{Fault, SnapshotError};
use super::frame::{FrameReader, FrameWriter, Table, WHAT, damaged, next_record};
use super::record::{Owners, past_record_of, past_row_of, record_of, row_of};
use super::{KEPT_ACCESS, KEPT_NAMES, PREVIOUS_FORMAT, wire};
use crate::restore::Upload;
use crate::state::State;
use crate::tables::Before;
use crate::tables::history::HistoryEntry;
use crate::{Outcome, View};
use model::{App, Index, Instance, InstanceDetails, Rare, RequestKey, Text, Timestamp};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

/// The format in which [`write_snapshot`] writes this view. It depends only on the state, so it is equal on all servers.
pub fn format_of_view(view: &View) -> u32 {
    let state = view.state();

    if state.keeps_names() || state.has_moved_service_ports() || !state.routes.records.is_empty() {
        KEPT_NAMES
    } else if state.restores.access.is_some() {
        KEPT_ACCESS
    } else {
        PREVIOUS_FORMAT
    }
}

/// Writes a snapshot of a view. After an error, `out` has an incomplete snapshot.
pub fn write_snapshot(view: &View, out: &mut dyn io::Write) -> io::Result<()> {
    let state = view.state();
    let format = format_of_view(view);

    let mut frames = FrameWriter::begin(out, format)?;
    let head = wire::Head {
        index: state.index.0,
        time: state.time.0,
        tables: Some((&state.tables).into()),
        history_limits: Some((&state.history.limits).into()),
        history_dropped: state.history.dropped.0,
        requests_forgotten: state.requests.forgotten.map(|time| time.0),
        format,
        offset: state.restores.offset,
        restored_from: state.restores.origin.as_ref().map(wire::uuid_bytes),
        is_typed: true,
        access_import: state.restores.access.map(Into::into),
    };
    frames.record(Table::HEAD, &head)?;
    for row in state.rows() {
        let (table, record) = record_of(&row);
        frames.record(table, &record)?;
    }
    for (key, time, outcome) in state.requests.iter() {
        let request =
            wire::Request { key: Some(key.into()), time: time.0, outcome: Some(outcome.into()) };
        frames.record(Table::REQUESTS, &request)?;
    }
    write_history(state, &mut frames)?;
    if let Some(upload) = &state.restores.upload {
        for bytes in upload.chunks.iter().cloned() {
            let id = wire::uuid_bytes(&upload.id);
            let time = upload.time.0;
            frames.record(Table::UPLOAD, &wire::restore::Chunk { id, time, bytes })?;
        }
    }
    let end = wire::End { records: frames.records() };
    frames.record(Table::END, &end)?;
    frames.finish()
}

fn write_history(state: &State, frames: &mut FrameWriter<'_>) -> io::Result<()> {
    for (index, entry) in &state.history.entries {
        frames.record(Table::HISTORY, &head_of(*index, entry))?;
        for row in &entry.rows {
            frames.record(Table::PAST_ROWS, &past_record_of(row))?;
        }
    }
    Ok(())
}

/// An entry of the history without its rows.
pub(super) fn head_of(index: Index, entry: &HistoryEntry) -> wire::HistoryEntry {
    wire::HistoryEntry {
        index: index.0,
        time: entry.time.0,
        author: Some((&entry.author).into()),
        tables: Some((&entry.tables).into()),
        bytes: entry.bytes,
        rows: entry.rows.len() as u64,
    }
}

/// The entry of the history with this head, still without rows.
pub(super) fn entry_of(head: wire::HistoryEntry) -> Result<HistoryEntry, Fault> {
    Ok(HistoryEntry {
        time: Timestamp(head.time),
        author: head.author.unwrap_or_default().try_into()?,
        tables: head.tables.unwrap_or_default().into(),
        rows: Vec::new(),
        bytes: head.bytes,
    })
}

/// Reads a snapshot. Fails if it is damaged, truncated or of a newer format.
///
/// Reads up to the end of `source` in many small calls, so `source` should be buffered.
pub fn read_snapshot(source: &mut dyn io::Read) -> Result<State, SnapshotError> {
    read_rows(source, &mut |_, _| true).map(|(state, _)| state)
}

/// Sees each row of a snapshot, may change it, and returns whether it is added to the state.
type Visitor<'v> = &'v mut dyn FnMut(Table, &mut wire::Record) -> bool;

/// Reads a snapshot through a visitor. Returns the format too.
pub(super) fn read_rows(
    source: &mut dyn io::Read,
    visit: Visitor<'_>,
) -> Result<(State, u32), SnapshotError> {
    let mut frames = FrameReader::begin(source)?;
    let mut loader = Loader { format: frames.format, ..Loader::default() };
    loop {
        let (table, mut records) = frames.frame()?;
        if table.position() < loader.table.position()
            && !(loader.table == Table::PAST_ROWS && table == Table::HISTORY)
        {
            return Err(damaged("its tables are out of order"));
        }
        loader.table = table;
        while !records.is_empty() {
            loader.load(table, &mut records, visit).map_err(|fault| fault.of(WHAT))?;
            loader.records += 1;
        }
        loader.restore_frame();
        if table == Table::END {
            frames.end()?;
            return Ok((loader.state, loader.format));
        }
    }
}

/// How many details the loader keeps to share them.
const LOCALITIES: usize = 16;

/// Builds a state from the records of a snapshot.
#[derive(Default)]
struct Loader {
    format: u32,
    state: State,
    owners: Owners,
    /// The services read so far, with one instance of each.
    services: BTreeMap<Text, Instance>,
    /// The last different details with a locality, because the instances of a service are in several zones.
    localities: VecDeque<Rare<InstanceDetails>>,
    /// The apps read so far, by id and version.
    apps: BTreeMap<(Text, Text), Arc<App>>,
    /// The table of the current frame.
    table: Table,
    records: u64,
    has_head: bool,
    /// The rows of the current frame.
    frame: Vec<Before>,
    /// The entry of the history whose rows are being read, and their expected number.
    past: Option<(Index, HistoryEntry, u64)>,
}

impl Loader {
    fn load(&mut self, table: Table, records: &mut &[u8], visit: Visitor<'_>) -> Result<(), Fault> {
        if self.has_head == (table == Table::HEAD) {
            return Err(Fault::Damaged("its head is not where it belongs".to_owned()));
        }
        match table {
            Table::HEAD => self.head(next_record(records)?),
            Table::REQUESTS => self.request(next_record(records)?),
            Table::HISTORY => self.history(next_record(records)?),
            Table::PAST_ROWS => self.past_row(next_record(records)?),
            Table::UPLOAD => self.chunk(next_record(records)?),
            Table::END => self.end(next_record(records)?),
            _ => {
                let mut record = next_record(records)?;
                let is_kept = visit(table, &mut record);
                let mut row = row_of(table, record, &mut self.owners)?;
                if is_kept {
                    self.share(&mut row);
                    self.frame.push(row);
                }
                Ok(())
            }
        }
    }

    /// Inserts the rows of the current frame: every second one, then those in between.
    ///
    /// Inserting sorted rows in order would leave all leaves of the B-trees half full, because each
    /// full leaf is split and its first half never grows again. With this order, the second pass
    /// fills them, which saves a quarter of the memory.
    fn restore_frame(&mut self) {
        let mut between = Vec::with_capacity(self.frame.len() / 2);
        for (number, row) in self.frame.drain(..).enumerate() {
            if number % 2 == 0 {
                self.state.restore(row);
            } else {
                between.push(row);
            }
        }
        for row in between {
            self.state.restore(row);
        }
    }

    fn head(&mut self, head: wire::Head) -> Result<(), Fault> {
        self.has_head = true;
        if head.format != if self.format < 3 { 0 } else { self.format } {
            return Err(Fault::Damaged("it names two formats".to_owned()));
        }
        self.state.index = Index(head.index);
        self.state.time = Timestamp(head.time);
        self.state.tables = head.tables.unwrap_or_default().into();
        self.state.history.limits = head.history_limits.ok_or_else(|| missing("limits"))?.into();
        self.state.history.dropped = Index(head.history_dropped);
        self.state.requests.forgotten = head.requests_forgotten.map(Timestamp);
        self.state.restores.offset = head.offset;
        self.state.restores.origin = wire::optional_uuid(head.restored_from.as_ref())?;
        self.state.restores.access = head.access_import.map(TryInto::try_into).transpose()?;
        Ok(())
    }

    fn chunk(&mut self, chunk: wire::restore::Chunk) -> Result<(), Fault> {
        let id = wire::uuid(&chunk.id)?;
        let time = Timestamp(chunk.time);
        let first = || Arc::new(Upload { id, time, chunks: Vec::new() });
        Arc::make_mut(self.state.restores.upload.get_or_insert_with(first))
            .chunks
            .push(chunk.bytes);
        Ok(())
    }

    fn request(&mut self, request: wire::Request) -> Result<(), Fault> {
        let key = RequestKey::try_from(request.key.ok_or_else(|| missing("request"))?)?;
        let outcome = Outcome::try_from(request.outcome.ok_or_else(|| missing("outcome"))?)?;
        self.state.requests.remember(key, Timestamp(request.time), &outcome);
        Ok(())
    }

    fn history(&mut self, entry: wire::HistoryEntry) -> Result<(), Fault> {
        self.close_past()?;
        let index = Index(entry.index);
        let rows = entry.rows;
        self.past = Some((index, entry_of(entry)?, rows));
        Ok(())
    }

    fn past_row(&mut self, row: wire::PastRow) -> Result<(), Fault> {
        let row = past_row_of(row, &mut self.owners)?;
        let (_, entry, _) = self.past.as_mut().ok_or_else(|| missing("entry of history"))?;
        entry.rows.push(row);
        Ok(())
    }

    fn close_past(&mut self) -> Result<(), Fault> {
        let Some((index, mut entry, rows)) = self.past.take() else { return Ok(()) };
        if entry.rows.len() as u64 != rows {
            return Err(missing("row of history"));
        }
        entry.rows.shrink_to_fit();
        self.state.history.add(index, entry);
        Ok(())
    }

    fn end(&mut self, end: wire::End) -> Result<(), Fault> {
        self.close_past()?;
        if end.records == self.records { Ok(()) } else { Err(missing("record")) }
    }

    /// Lets a row share texts and tags with other rows, as rows that are written by entries do. The state shares more
    /// when it inserts the row.
    fn share(&mut self, row: &mut Before) {
        match row {
            Before::Node(key, Some(row)) => key.node.share(row.name.text()),
            Before::Instance(_, Some(row)) => {
                Arc::get_mut(row).into_iter().for_each(|row| self.share_service(&mut row.claim));
            }
            _ => {}
        }
    }

    fn share_service(&mut self, instance: &mut Instance) {
        if let Some(app) = instance.app() {
            let known = self.apps.entry((app.id.clone(), app.version.clone()));
            let known = known.or_insert_with(|| Arc::clone(app));
            instance.share_app(known);
        }
        match self.services.get(instance.service.text()) {
            Some(sibling) => instance.share(sibling),
            None => {
                let name = instance.service.text().clone();
                self.services.insert(name, instance.clone());
            }
        }
        if instance.locality.is_some() {
            match self.localities.iter().find(|known| **known == instance.details) {
                Some(known) => instance.details = known.clone(),
                None => self.localities.push_front(instance.details.clone()),
            }
            self.localities.truncate(LOCALITIES);
        }
    }
}

fn missing(what: &str) -> Fault {
    Fault::Damaged(format!("a {what} is missing"))
}
