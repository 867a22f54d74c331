//! The messages of virtual IPs. Since format 9.

use super::super::error::Fault;
use crate::vip;
use model::Timestamp;
use prost::Message;
use std::str::FromStr;

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Range {
    /// `FIRST-LAST`.
    #[prost(string, tag = "1")]
    pub range: String,
    #[prost(int64, tag = "2")]
    pub hold_ns: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Assignment {
    #[prost(string, tag = "1")]
    pub address: String,
    #[prost(uint64, optional, tag = "2")]
    pub unused_since: Option<u64>,
}

/// Reads a range or an address.
pub(in crate::format) fn parse<T: FromStr>(text: &str) -> Result<T, Fault> {
    text.parse().map_err(|_| Fault::Damaged(format!("{text:?} for the addresses of virtual IPs")))
}

impl From<&vip::Assignment> for Assignment {
    fn from(row: &vip::Assignment) -> Self {
        let unused_since = row.unused_since.map(|time| time.0);
        Assignment { address: row.address.to_string(), unused_since }
    }
}

impl TryFrom<Assignment> for vip::Assignment {
    type Error = Fault;

    fn try_from(row: Assignment) -> Result<Self, Fault> {
        let unused_since = row.unused_since.map(Timestamp);
        Ok(vip::Assignment { address: parse(&row.address)?, unused_since })
    }
}
