//! Lists that can be rendered in chunks. Each chunk begins where the previous one ended.

use crate::answer::append;
use foldhash::quality::RandomState;
use model::KvKey;
use serde::Serialize;
use std::hash::BuildHasher;

/// The position in a list at which a chunk begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Position {
    /// The number of rows before it.
    pub rows: usize,
    /// The last key before it, for lists that are read from the view by key.
    pub after: Option<KvKey>,
}

/// Decides where chunks end.
///
/// The content of a row decides, and not its position. Otherwise one new row would shift all later chunks, and none of
/// them could be shared with the previous version of the list.
pub struct Cut<'h> {
    pub(super) hasher: &'h RandomState,
    /// A chunk ends at the latest with the row that reaches this size.
    pub(super) max_bytes: usize,
}

impl Cut<'_> {
    /// Whether a chunk ends after its last row, which begins at `row_start`.
    pub fn ends_chunk(&self, chunk: &[u8], row_start: usize) -> bool {
        // Tiny chunks would compress badly.
        let min_bytes = self.max_bytes / 8;
        if chunk.len() < min_bytes {
            return false;
        }

        // Each byte has the same chance, so an average chunk has twice the minimum, whatever the size of its rows.
        let row = &chunk[row_start..];
        let is_boundary = self.hasher.hash_one(row) % (min_bytes.max(1) as u64) < row.len() as u64;

        is_boundary || chunk.len() >= self.max_bytes
    }
}

/// A list of immutable rows, so that a chunk is the same whenever it is rendered.
pub trait List: Send + Sync {
    /// The number of rows.
    fn count(&self) -> usize;

    /// The number of JSON lists and objects that contain the rows.
    fn depth(&self) -> usize {
        1
    }

    /// Renders rows into the empty buffer `out`, until `cut` ends the chunk. Returns the position of the next chunk, if
    /// there is one. The first chunk includes the opening brackets and the last one the closing brackets.
    fn append(&self, from: &Position, out: &mut Vec<u8>, cut: &Cut) -> Option<Position>;
}

/// A list of rows in memory, and the function that renders one of them.
pub struct Rows<R, F> {
    rows: Vec<R>,
    render: F,
    opening: Vec<u8>,
    closing: &'static [u8],
}

impl<R, F: Fn(&R, &mut Vec<u8>)> Rows<R, F> {
    /// A JSON list.
    pub fn list(rows: Vec<R>, render: F) -> Rows<R, F> {
        Rows { rows, render, opening: b"[".to_vec(), closing: b"]" }
    }

    /// A JSON object. `render` appends each member with its name.
    pub fn object(rows: Vec<R>, render: F) -> Rows<R, F> {
        Rows { rows, render, opening: b"{".to_vec(), closing: b"}" }
    }

    /// Puts the list into an object as its last member; `before` is the object's text up to there.
    pub fn within(mut self, before: Vec<u8>) -> Rows<R, F> {
        self.opening.splice(0..0, before);
        self.closing = if self.closing == b"]" { b"]}" } else { b"}}" };
        self
    }
}

impl<R: Send + Sync, F: Fn(&R, &mut Vec<u8>) + Send + Sync> List for Rows<R, F> {
    fn count(&self) -> usize {
        self.rows.len()
    }

    fn depth(&self) -> usize {
        self.closing.len()
    }

    fn append(&self, from: &Position, out: &mut Vec<u8>, cut: &Cut) -> Option<Position> {
        if from.rows == 0 {
            out.extend_from_slice(&self.opening);
        }
        for (row, at) in self.rows[from.rows..].iter().zip(from.rows..) {
            if at > 0 {
                out.push(b',');
            }

            let start = out.len();
            (self.render)(row, out);
            if at + 1 < self.rows.len() && cut.ends_chunk(out, start) {
                return Some(Position { rows: at + 1, after: None });
            }
        }
        out.extend_from_slice(self.closing);
        None
    }
}

/// Appends a member of an object.
pub fn member<T: Serialize>(out: &mut Vec<u8>, name: &str, value: &T) {
    append(out, name);
    out.push(b':');
    append(out, value);
}
