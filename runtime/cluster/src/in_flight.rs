//! Entries that this server has proposed and not yet applied, so that applying them needs no decoding.
//!
//! An entry is found by the address of its encoded bytes, because the log passes on the same allocation
//! that was proposed. That allocation is kept alive here while the writer waits for the outcome, so no
//! other bytes can have the same address. Bytes that the log has read from disk have another address
//! and are decoded.

use algorithms::sync::lock;
use bytes::Bytes;
use catalog::Entry;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};

/// The entries in flight, by the address and length of their encoded bytes.
#[derive(Debug, Default)]
pub(crate) struct InFlight(Mutex<HashMap<Location, Entry>>);

/// Where encoded bytes are in memory.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Location {
    address: usize,
    length: usize,
}

/// Keeps an entry in the table, and its bytes allocated, until it is dropped.
pub(crate) struct InFlightGuard<'f> {
    in_flight: &'f InFlight,
    bytes: Bytes,
}

impl InFlight {
    /// Adds an entry; it stays until it is taken or the guard is dropped.
    pub fn insert(&self, entry: Entry, bytes: &Bytes) -> InFlightGuard<'_> {
        self.lock().insert(location(bytes), entry);
        InFlightGuard { in_flight: self, bytes: bytes.clone() }
    }

    /// Removes and returns the entry that was encoded to these bytes, if it is in the table.
    ///
    /// Equal bytes in another allocation have no entry.
    pub fn take(&self, bytes: &Bytes) -> Option<Entry> {
        let entry = self.lock().remove(&location(bytes))?;
        debug_assert_eq!(catalog::format::decode_entry(bytes).as_ref(), Ok(&entry));
        Some(entry)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Location, Entry>> {
        lock(&self.0)
    }
}

impl Drop for InFlightGuard<'_> {
    /// The bytes are freed after this; only then can other bytes get their address.
    fn drop(&mut self) {
        self.in_flight.lock().remove(&location(&self.bytes));
    }
}

fn location(bytes: &Bytes) -> Location {
    Location { address: bytes.as_ptr().addr(), length: bytes.len() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Command, format};
    use model::Timestamp;

    #[test]
    fn an_entry_is_found_once_by_its_own_bytes_while_the_guard_exists() {
        let entry = Entry::new(Timestamp(7), vec![Command::EnsureNode("n1".into())]);
        let in_flight = InFlight::default();
        let bytes = format::encode_entry(&entry);
        let copied = Bytes::copy_from_slice(&bytes);
        let guard = in_flight.insert(entry.clone(), &bytes);
        assert_eq!(in_flight.take(&copied), None, "equal bytes in another allocation");
        assert_eq!(in_flight.take(&bytes.clone()), Some(entry.clone()));
        assert_eq!(in_flight.take(&bytes), None, "a retry is decoded");
        drop(guard);
        drop(in_flight.insert(entry, &bytes));
        assert_eq!(in_flight.take(&bytes), None, "the guard was dropped");
        assert!(in_flight.lock().is_empty());
    }
}
