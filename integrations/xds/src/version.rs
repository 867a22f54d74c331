//! The version of a response, which a client states again when it connects to another node: pure.
//!
//! A version is the index of the local catalog, followed by the index of each other datacenter from which the client
//! has endpoints, as in `120;dc2=45`.

use model::{Index, Text};
use std::collections::BTreeMap;
use std::fmt;

/// The most other datacenters that are read from a request.
const MAX_DATACENTERS: usize = 256;

/// An index for each catalog.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Version {
    own: Index,
    others: BTreeMap<Text, Index>,
}

impl Version {
    /// The index for a datacenter, which is `None` for the local datacenter.
    pub fn of(&self, datacenter: Option<&Text>) -> Index {
        match datacenter {
            None => self.own,
            Some(name) => self.others.get(name).copied().unwrap_or_default(),
        }
    }

    pub fn set(&mut self, datacenter: Option<&Text>, index: Index) {
        match datacenter {
            None => self.own = index,
            Some(name) => _ = self.others.insert(name.clone(), index),
        }
    }

    /// Sets the index for a datacenter, unless it is higher already.
    pub fn raise(&mut self, datacenter: Option<&Text>, index: Index) {
        self.set(datacenter, index.max(self.of(datacenter)));
    }

    /// Raises the indexes to those that a client has stated. A version of another control plane is ignored.
    pub fn raise_to(&mut self, stated: &str) {
        for part in stated.split(';').take(MAX_DATACENTERS) {
            let (datacenter, index) = match part.split_once('=') {
                Some((name, index)) => (Some(Text::from(name)), index),
                None => (None, part),
            };
            if let Ok(index) = index.parse() {
                self.raise(datacenter.as_ref(), Index(index));
            }
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.own)?;
        self.others.iter().try_for_each(|(name, index)| write!(out, ";{name}={index}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_the_highest_indexes_that_were_stated() {
        let mut version = Version::default();

        for (stated, expected) in [
            ("", "0"),
            ("2026-01-01T00:00:00Z/7", "0"),
            ("12", "12"),
            ("9;dc2=45", "12;dc2=45"),
            ("13;dc2=44;dc3=1;dc4=", "13;dc2=45;dc3=1"),
        ] {
            version.raise_to(stated);
            assert_eq!(version.to_string(), expected);
        }
    }
}
