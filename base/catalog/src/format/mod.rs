//! Encodes and decodes log entries and snapshots.
//!
//! Both consist of protobuf messages, so that a new optional field needs no new format: older versions
//! skip it. Additions that must not be skipped (a new command, outcome or table) are rejected by
//! versions that do not know them. [`FORMAT`] is increased for each of these, and when the meaning of
//! existing data changes.
//!
//! Decision 0006.

mod acl;
mod backup;
mod claims;
mod cloud_map;
pub(crate) mod damping;
mod digest;
mod entry;
mod error;
mod frame;
pub mod legacy;
mod lowest;
mod mesos;
mod queries;
mod record;
mod replica;
mod snapshot;
mod transaction;
mod wire;

pub(crate) use backup::read_renumbered;
pub use backup::{Contents, TableSize, inspect_snapshot};
pub use claims::{decode_check, decode_instance, encode_check, encode_instance};
pub use entry::{decode_entry, decode_outcome, encode_entry, encode_outcome, format_of};
pub use error::{FormatError, SnapshotError};
pub use lowest::TYPED;
pub(crate) use lowest::{RECORDS, needs_sites};
pub(crate) use replica::encode_head_for;
pub use replica::{
    decode_changes, decode_interest, encode_changes, encode_head, encode_interest, encode_items,
};
pub use snapshot::{format_of_view, read_snapshot, write_snapshot};
pub use wire::authority::{decode_authority_settings, encode_authority_settings};
pub use wire::autopilot::{decode_autopilot, encode_autopilot};

/// The newest format that this version reads. Data is written in the lowest that can represent it
/// (`lowest`). `docs/durability.md` lists the changes of each format.
pub const FORMAT: u32 = 22;
