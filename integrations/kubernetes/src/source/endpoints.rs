//! The endpoints of a slice, in a compact form: they are most of what the source keeps.
//!
//! The Pods of a workload have names that differ only after the last hyphen, such as `web-7d9f8b6c5d-x2k4p`, and many
//! Pods run on each Node. Storing those common parts once leaves about 40 bytes for each endpoint.

use super::objects::Endpoint;
use crate::Readiness;
use model::Text;
use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;

/// Further endpoints of a slice are left out. The API server accepts only 1,000.
const MAX_ENDPOINTS: usize = u16::MAX as usize;

/// The endpoints of a slice, in their original order.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Endpoints {
    entries: Box<[Entry]>,
    groups: Box<[Group]>,
    /// For each entry, what follows the last hyphen in its target's name, and then a hyphen as the separator.
    suffixes: Box<str>,
}

#[derive(Debug, Clone, PartialEq)]
struct Entry {
    address: IpAddr,
    readiness: Readiness,
    uid: u32,
    /// An index into `groups`.
    group: u16,
    location: Arc<Location>,
}

/// The fields that are usually equal in all endpoints of a slice.
#[derive(Debug, Clone, PartialEq)]
struct Group {
    kind: Text,
    /// The target's name up to and including its last hyphen.
    stem: Text,
    hostname: Option<Box<Text>>,
}

/// Where an endpoint runs. A field is empty if the slice does not state it.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Location {
    pub node: Text,
    pub zone: Text,
}

/// An [`Endpoint`] that is borrowed from [`Endpoints`].
#[derive(Clone, Copy)]
pub struct EndpointRef<'e> {
    pub address: IpAddr,
    pub readiness: Readiness,
    pub uid: u32,
    pub location: &'e Location,
    group: &'e Group,
    suffix: &'e str,
}

impl Endpoints {
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = EndpointRef<'_>> {
        self.entries.iter().zip(self.suffixes.split('-')).map(|(entry, suffix)| EndpointRef {
            address: entry.address,
            readiness: entry.readiness,
            uid: entry.uid,
            location: &entry.location,
            group: &self.groups[usize::from(entry.group)],
            suffix,
        })
    }

    /// Shares the memory of the locations that are `known` from other slices, and adds the new locations to that set.
    pub fn share_locations(&mut self, known: &mut HashSet<Arc<Location>>) {
        for entry in &mut self.entries {
            match known.get(&entry.location) {
                Some(location) => entry.location = Arc::clone(location),
                None => _ = known.insert(Arc::clone(&entry.location)),
            }
        }
    }
}

impl FromIterator<Endpoint> for Endpoints {
    fn from_iter<I: IntoIterator<Item = Endpoint>>(endpoints: I) -> Endpoints {
        let mut entries = Vec::new();
        let mut groups = Vec::new();
        let mut suffixes = String::new();

        for endpoint in endpoints.into_iter().take(MAX_ENDPOINTS) {
            let Endpoint { address, readiness, target, uid, node, zone, hostname } = endpoint;

            let stem_length = target.name.rfind('-').map_or(0, |hyphen| hyphen + 1);
            let (stem, suffix) = target.name.split_at(stem_length);
            suffixes.push_str(suffix);
            suffixes.push('-');

            let group = Group { kind: target.kind, stem: stem.into(), hostname };
            let index = groups.iter().position(|known| *known == group).unwrap_or(groups.len());
            if index == groups.len() {
                groups.push(group);
            }

            let location = Arc::new(Location { node, zone });
            entries.push(Entry { address, readiness, uid, group: index as u16, location });
        }

        // These are copied, because the allocator may keep the whole block of a vector that is only shrunk.
        Endpoints {
            entries: entries.as_slice().into(),
            groups: groups.as_slice().into(),
            suffixes: suffixes.as_str().into(),
        }
    }
}

impl EndpointRef<'_> {
    /// Whether its target is a Pod that has a name.
    pub fn is_pod(&self) -> bool {
        let has_name = !self.group.stem.is_empty() || !self.suffix.is_empty();
        has_name && self.group.kind == "Pod"
    }

    pub fn target_kind(&self) -> &Text {
        &self.group.kind
    }

    pub fn target_name(&self) -> Text {
        [self.group.stem.as_str(), self.suffix].concat().into()
    }

    pub fn hostname(&self) -> Option<&Text> {
        self.group.hostname.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::objects::Target;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn any_endpoint() -> impl Strategy<Value = Endpoint> {
        let texts = ("(Pod)?", "[aé-]{0,4}", "[mn]?", "[yz]?", proptest::option::of("h?"));

        (any::<IpAddr>(), any::<u32>(), texts).prop_map(|(address, uid, texts)| {
            let (kind, name, node, zone, hostname) = texts;
            Endpoint {
                address,
                readiness: Readiness::Draining,
                target: Target { kind: kind.into(), name: name.into() },
                uid,
                node: node.into(),
                zone: zone.into(),
                hostname: hostname.map(|name| Box::new(name.into())),
            }
        })
    }

    proptest! {
        #[test]
        fn endpoints_are_read_as_they_were_stored(given in vec(any_endpoint(), 0..12)) {
            let mut stored = Endpoints::from_iter(given.clone());
            stored.share_locations(&mut HashSet::new());

            let read = stored.iter().map(|it| Endpoint {
                address: it.address,
                readiness: it.readiness,
                target: Target { kind: it.target_kind().clone(), name: it.target_name() },
                uid: it.uid,
                node: it.location.node.clone(),
                zone: it.location.zone.clone(),
                hostname: it.hostname().cloned().map(Box::new),
            });
            prop_assert_eq!(Vec::from_iter(read), given);
        }
    }
}
