//! Splits a large JSON document into chunks while it arrives, so that it is never in memory as a whole.
//!
//! A [`Plan`] says which values are delivered alone, such as each task, and which are skipped, such as completed
//! tasks, which are most of the state of a busy cluster. What is left over is small and is parsed at the end.
//! Delivered and skipped values are replaced by `null`.

use algorithms::json::Scanner;
use std::mem;

/// The largest value that is delivered alone.
const MAX_CHUNK: usize = 16 << 20;
/// The most that may be left over.
const MAX_REST: usize = 64 << 20;

/// What happens with a value.
#[derive(Debug)]
pub enum Plan<K: 'static> {
    /// It is left over.
    Keep,
    /// It is dropped.
    Skip,
    /// It is delivered alone.
    Deliver(K),
    /// It is an object, some of whose values have plans of their own.
    Object(&'static [(&'static str, Plan<K>)]),
    /// It is an array, whose elements all have this plan.
    Array(&'static Plan<K>),
}

/// A value that is delivered alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chunk<'b, K> {
    /// What it is, as the plan has it.
    pub kind: K,
    /// The position of the element that it is in, in the innermost array around the array of the value itself.
    pub parent: usize,
    /// Its JSON; `None` if it is too large.
    pub json: Option<&'b [u8]>,
}

/// Why a document cannot be split.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SplitError {
    /// The text is no JSON.
    #[error("invalid JSON at byte {0}")]
    Invalid(u64),
    /// It ended too early.
    #[error("the JSON ends in the middle, after {0} bytes")]
    Cut(u64),
    /// Too much is left over.
    #[error("the JSON is too large: more than {MAX_REST} bytes besides tasks and agents")]
    TooLarge,
}

/// Splits one document.
#[derive(Debug)]
pub struct Splitter<K: 'static> {
    /// The objects and arrays around the present position that have plans.
    levels: Vec<Level<K>>,
    state: State<K>,
    value: Scanner,
    /// The part of a value that earlier chunks had, or of a key.
    held: Vec<u8>,
    rest: Vec<u8>,
    read: u64,
}

#[derive(Debug, Clone, Copy)]
enum Level<K: 'static> {
    Object(&'static [(&'static str, Plan<K>)]),
    Array { each: &'static Plan<K>, position: usize },
}

#[derive(Debug, Clone, Copy)]
enum State<K: 'static> {
    /// Before a value that has this plan. An array may end here if it has no element yet.
    Before {
        plan: &'static Plan<K>,
        may_end: bool,
    },
    /// In a value that has this plan.
    In(&'static Plan<K>),
    /// Before a key or the end of an object.
    BeforeKey {
        may_end: bool,
    },
    InKey,
    /// Between a key and its value.
    AfterKey {
        plan: &'static Plan<K>,
    },
    /// After a value.
    After,
}

impl<K: Copy> Splitter<K> {
    /// Begins a document that has this plan.
    pub fn new(plan: &'static Plan<K>) -> Splitter<K> {
        Splitter {
            levels: Vec::new(),
            state: State::Before { plan, may_end: false },
            value: Scanner::default(),
            held: Vec::new(),
            rest: Vec::new(),
            read: 0,
        }
    }

    /// Reads the next part, and delivers each chunk that ends in it.
    pub fn push(
        &mut self,
        part: &[u8],
        deliver: &mut impl FnMut(Chunk<'_, K>),
    ) -> Result<(), SplitError> {
        let mut at = 0;
        while at < part.len() {
            at += match self.state {
                State::In(plan) => self.value(&part[at..], plan, deliver),
                State::InKey => self.key(&part[at..]),
                _ if part[at].is_ascii_whitespace() => 1,
                _ => {
                    let used = self.delimiter(part[at]);
                    used.ok_or(SplitError::Invalid(self.read + at as u64))?
                }
            };
            if self.rest.len() > MAX_REST {
                return Err(SplitError::TooLarge);
            }
        }
        self.read += part.len() as u64;
        Ok(())
    }

    /// Ends the document and returns what is left over.
    pub fn finish(self) -> Result<Vec<u8>, SplitError> {
        let is_bare = matches!(self.state, State::In(_)) && self.value.is_bare;
        let is_whole = self.levels.is_empty() && (matches!(self.state, State::After) || is_bare);
        if is_whole { Ok(self.rest) } else { Err(SplitError::Cut(self.read)) }
    }

    /// Handles a character between values, or the first one of a value; returns how many bytes were used, and
    /// `None` if the character is invalid here.
    fn delimiter(&mut self, byte: u8) -> Option<usize> {
        match (self.state, self.levels.last_mut()) {
            (State::Before { may_end: true, .. }, _) if byte == b']' => self.leave(byte),
            (State::Before { plan, .. }, _) => return self.begin(plan, byte),
            (State::BeforeKey { may_end: true }, _) if byte == b'}' => self.leave(byte),
            (State::BeforeKey { .. }, _) if byte == b'"' => {
                self.rest.push(byte);
                self.state = State::InKey;
            }
            (State::AfterKey { plan }, _) if byte == b':' => {
                self.rest.push(byte);
                self.state = State::Before { plan, may_end: false };
            }
            (State::After, Some(Level::Object(_))) if byte == b',' => {
                self.rest.push(byte);
                self.state = State::BeforeKey { may_end: false };
            }
            (State::After, Some(Level::Array { each, position })) if byte == b',' => {
                *position += 1;
                self.state = State::Before { plan: each, may_end: false };
                self.rest.push(byte);
            }
            (State::After, Some(Level::Object(_))) if byte == b'}' => self.leave(byte),
            (State::After, Some(Level::Array { .. })) if byte == b']' => self.leave(byte),
            _ => return None,
        }
        Some(1)
    }

    /// Begins a value.
    fn begin(&mut self, plan: &'static Plan<K>, byte: u8) -> Option<usize> {
        match (plan, byte) {
            (Plan::Object(fields), b'{') => {
                self.levels.push(Level::Object(fields));
                self.state = State::BeforeKey { may_end: true };
            }
            (Plan::Array(each), b'[') => {
                self.levels.push(Level::Array { each, position: 0 });
                self.state = State::Before { plan: each, may_end: true };
            }
            _ => {
                self.value = Scanner::of(byte)?;
                self.state = State::In(plan);
                // The value is read from its first character on.
                return Some(0);
            }
        }
        self.rest.push(byte);
        Some(1)
    }

    /// Ends an object or array.
    fn leave(&mut self, byte: u8) {
        self.levels.pop();
        self.rest.push(byte);
        self.state = State::After;
    }

    /// Reads on in a key.
    fn key(&mut self, part: &[u8]) -> usize {
        let (used, is_whole) = self.value.end_of_text(part);
        self.rest.extend_from_slice(&part[..used]);
        self.held.extend_from_slice(&part[..used]);
        if is_whole {
            let key = &self.held[..self.held.len() - 1];
            let plan = match self.levels.last() {
                Some(Level::Object(fields)) => {
                    fields.iter().find(|(name, _)| name.as_bytes() == key).map(|(_, plan)| plan)
                }
                _ => None,
            };
            self.held.clear();
            self.state = State::AfterKey { plan: plan.unwrap_or(&Plan::Keep) };
        }
        used
    }

    /// Reads on in a value.
    fn value(
        &mut self,
        part: &[u8],
        plan: &Plan<K>,
        deliver: &mut impl FnMut(Chunk<'_, K>),
    ) -> usize {
        let (used, is_whole) = self.value.end(part);
        let read = &part[..used];
        match plan {
            // A value of another type than the plan expects is left over.
            Plan::Keep | Plan::Object(_) | Plan::Array(_) => self.rest.extend_from_slice(read),
            Plan::Skip => {}
            // One byte more than the limit marks a value as too large.
            Plan::Deliver(_) if !is_whole || !self.held.is_empty() => {
                let room = (MAX_CHUNK + 1).saturating_sub(self.held.len());
                self.held.extend_from_slice(&read[..used.min(room)]);
            }
            Plan::Deliver(_) => {}
        }
        if !is_whole {
            return used;
        }
        if let Plan::Deliver(kind) = *plan {
            let held = mem::take(&mut self.held);
            let json = if held.is_empty() { read } else { &held };
            let json = Some(json).filter(|json| json.len() <= MAX_CHUNK);
            deliver(Chunk { kind, parent: self.parent(), json });
            self.held = held;
            self.held.clear();
        }
        if matches!(plan, Plan::Skip | Plan::Deliver(_)) {
            self.rest.extend_from_slice(b"null");
        }
        self.state = State::After;
        used
    }

    /// The position in the array around the innermost one.
    fn parent(&self) -> usize {
        let mut positions = self.levels.iter().rev().filter_map(|level| match level {
            Level::Array { position, .. } => Some(*position),
            Level::Object(_) => None,
        });
        positions.nth(1).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
