//! Lists that can be rendered in pieces. Each piece begins where the previous one ended.

use crate::answer::append;
use model::KvKey;
use serde::Serialize;

/// The position in a list at which a piece begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Position {
    /// The number of rows before it.
    pub rows: usize,
    /// The last key before it, for lists that are read from the view by key.
    pub after: Option<KvKey>,
}

/// A list of immutable rows, so that a piece is the same whenever it is rendered.
pub trait List: Send + Sync {
    /// The number of rows.
    fn count(&self) -> usize;

    /// The number of JSON lists and objects that contain the rows.
    fn depth(&self) -> usize {
        1
    }

    /// Appends at least one row, and more until `out` has `enough` bytes. Returns the position of the next
    /// piece, if there is one. The first piece includes the opening brackets and the last one the closing
    /// brackets.
    fn append(&self, from: &Position, out: &mut Vec<u8>, enough: usize) -> Option<Position>;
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

    fn append(&self, from: &Position, out: &mut Vec<u8>, enough: usize) -> Option<Position> {
        if from.rows == 0 {
            out.extend_from_slice(&self.opening);
        }
        for (row, at) in self.rows[from.rows..].iter().zip(from.rows..) {
            if at > 0 {
                out.push(b',');
            }
            (self.render)(row, out);
            if out.len() >= enough && at + 1 < self.rows.len() {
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
