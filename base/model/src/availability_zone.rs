//! The availability zone of nodes and instances: one rule for all that prefer near instances.

use crate::cloud_map::attribute;
use crate::{Instance, Locality, Node, Text, TextMap};

/// The key of a node's metadata that has its availability zone, if it has no locality.
const NODE_META: &str = "availability_zone";

impl Node {
    /// Its availability zone: that of its locality, else its metadata `availability_zone`. Never empty.
    pub fn availability_zone(&self) -> Option<&Text> {
        of_locality(self.locality.as_deref()).or_else(|| of_meta(self.meta.as_ref(), NODE_META))
    }
}

impl Instance {
    /// Its availability zone: that of its locality, else Cloud Map's attribute, else its node's. Never empty.
    pub fn availability_zone<'z>(&'z self, node: &'z Node) -> Option<&'z Text> {
        let attributes = if self.cloud_map.is_some() { self.meta.as_ref() } else { None };
        of_locality(self.locality.as_deref())
            .or_else(|| of_meta(attributes, attribute::AVAILABILITY_ZONE))
            .or_else(|| node.availability_zone())
    }
}

fn of_locality(locality: Option<&Locality>) -> Option<&Text> {
    Some(&locality?.availability_zone).filter(|zone| !zone.is_empty())
}

fn of_meta<'m>(meta: Option<&'m TextMap>, key: &str) -> Option<&'m Text> {
    meta?.get(key).filter(|zone| !zone.is_empty())
}
