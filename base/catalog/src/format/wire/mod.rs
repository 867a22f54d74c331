//! The protobuf messages, and the conversions that they share.
//!
//! The number of a field never changes. That of a removed field is not used again, and a new field
//! takes the next one; if it is absent, it must mean "not set". A missing and an empty value are only
//! distinguished if the model does so. Maps are B-trees, so that equal values have the same bytes on
//! every server.

pub(super) mod acl;
pub(super) mod authority;
pub(super) mod autopilot;
pub(super) mod cloud_map;
mod drains;
pub(super) mod facts;
pub(super) mod guests;
mod leases;
mod log;
pub(super) mod mesos;
pub(super) mod names;
pub(super) mod queries;
pub(super) mod restore;
pub(super) mod routes;
mod rows;
pub(super) mod sites;
pub(super) mod steering;
mod switch_watch;
mod tables;
mod transaction;
pub(super) mod vips;

pub(super) use leases::TakeLease;
pub(super) use log::*;
pub(super) use rows::*;
pub(super) use tables::*;
pub(super) use transaction::*;

use super::error::Fault;
use model::{Text, TextMap};
use std::sync::Arc;
use uuid::Uuid;

pub(super) fn texts(map: &TextMap) -> Texts {
    Texts {
        entries: map.iter().map(|(k, v)| (k.as_str().to_owned(), v.as_str().to_owned())).collect(),
    }
}

pub(super) fn text_map(map: Texts) -> TextMap {
    map.entries.into_iter().map(|(k, v)| (Text::from(k), Text::from(v))).collect()
}

pub(super) fn strings(list: &[Text]) -> Vec<String> {
    list.iter().map(|text| text.as_str().to_owned()).collect()
}

pub(super) fn text_list(list: Vec<String>) -> Vec<Text> {
    list.into_iter().map(Text::from).collect()
}

/// Converts tags; an empty list is not allocated.
pub(super) fn shared_tags(list: Vec<String>) -> Arc<[Text]> {
    match list.is_empty() {
        true => model::empty_tags(),
        false => text_list(list).into(),
    }
}

pub(super) fn uuid_bytes(id: &Uuid) -> Vec<u8> {
    id.as_bytes().to_vec()
}

pub(super) fn uuid(bytes: &[u8]) -> Result<Uuid, Fault> {
    Uuid::from_slice(bytes).map_err(|_| Fault::Damaged(format!("an id of {} bytes", bytes.len())))
}

pub(super) fn optional_uuid(bytes: Option<&Vec<u8>>) -> Result<Option<Uuid>, Fault> {
    bytes.map(|bytes| uuid(bytes)).transpose()
}
