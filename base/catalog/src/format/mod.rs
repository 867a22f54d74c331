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
mod digest;
mod entry;
mod error;
mod frame;
mod legacy;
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
pub(crate) use legacy::weight_of_output;
pub use legacy::{add_fact_of_wrapper, normalize, shows_expiry};
use legacy::{encode_name, upgrade_decoded_check, upgrade_row};
pub(crate) use replica::encode_head_for;
pub use replica::{
    decode_changes, decode_interest, encode_changes, encode_head, encode_interest, encode_items,
};
pub use snapshot::{format_of_view, read_snapshot, write_snapshot};
pub use wire::authority::{decode_authority_settings, encode_authority_settings};
pub use wire::autopilot::{decode_autopilot, encode_autopilot};

/// The newest format that this version reads. `docs/durability.md` lists the changes of each format.
pub const FORMAT: u32 = 23;

/// The newest format that the previous release reads. Everything is written in it, unless it needs a newer one.
pub const PREVIOUS_FORMAT: u32 = 21;

/// The format since which a restore can keep the tokens of the running cluster, and records when it replaces them.
const KEPT_ACCESS: u32 = 22;

/// The format since which the servers record who holds the names of labels, and paths follow their sites.
const KEPT_NAMES: u32 = 23;
