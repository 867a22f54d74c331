//! Named ports: `PORT.port.web.service` selects the instances of `web` that have a port of this name.
//!
//! The instances with a port are stored like a service of their own, in their service's row
//! ([`ServiceRow::port`]). So queries for ports need no special handling, and queries for the service cost
//! nothing more. Source: Consul 1.22, "Consul DNS reference".

use super::view::folded;
use super::{Draft, EncodedView, ServiceRow};
use model::{Folded, NamedPort};
use std::collections::BTreeMap;

/// The port's name in `PORT.port`, which may also be a tag.
pub(crate) fn port_of(tag: &[u8]) -> Option<&[u8]> {
    tag.strip_suffix(b".port").filter(|name| !name.is_empty() && !name.contains(&b'.'))
}

/// An instance's row for each of its named ports. They differ only in the port. `identity` computes a row's
/// identity from its SRV data.
pub(crate) fn port_drafts(
    ports: &[NamedPort],
    draft: &Draft,
    identity: impl Fn(&[u8]) -> u64,
) -> BTreeMap<Folded, Draft> {
    let own = |port: &NamedPort| {
        let mut own = Draft { tags: Vec::new(), ..draft.clone() };
        // The low 16 bits of a number that is no port could be another service's port.
        own.srv[4..6].copy_from_slice(&u16::try_from(port.number).unwrap_or(0).to_be_bytes());
        own.row.identity = identity(&own.srv);
        (Folded::new(&port.name), own)
    };
    // The empty name is reserved for the fallback.
    ports.iter().filter(|port| !port.name.is_empty()).map(own).collect()
}

impl EncodedView {
    /// The rows that the labels before a service's name select: for `PORT.port` those with this port, if there
    /// are any, else those with the tag, whose hash is returned.
    pub fn selected<'p>(
        &self,
        service: &'p ServiceRow,
        tag: &[u8],
    ) -> (&'p ServiceRow, Option<u64>) {
        if tag.is_empty() {
            return (service, None);
        }
        let port = port_of(tag).and_then(|name| match name.is_ascii() {
            true => service.port(name),
            false => service.port(folded(name)?.as_str().as_bytes()),
        });
        match port {
            Some(port) => (port, None),
            None => (service, Some(self.tag(tag))),
        }
    }
}
