//! The instances that DNS serves for a name, for protocols that send them in another form. They come from the code that
//! encodes the rows of responses.

mod destination;
mod zone_name;

pub use destination::Destination;
pub use zone_name::{Undecided, ZoneName};

use crate::encoded::{Draft, Encoder, port_of};
use crate::live::Live;
use catalog::query::{Caller, Resolved};
use catalog::{Authorizer, IfCached, InstanceKey, NodeKey, Offer, ServiceKey, Token, View};
use model::{Folded, Node, Tenant, Text};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// An instance that is served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Its key. The id is empty for an address that belongs to no instance, such as that of a node.
    pub instance: InstanceKey,
    /// Its address, then that of the other family, which older clients ignore. None if it has only a host name.
    pub addresses: Vec<IpAddr>,
    /// The port as it was registered.
    pub port: i64,
    /// The weight for its health.
    pub weight: u16,
    /// Its availability zone; empty if it has none.
    pub zone: Text,
}

impl Live {
    /// The served instances of a service that these permissions show, by node and id. `tag` is as in a name, so it may be
    /// `PORT.port`. The view is that of `datacenter`, which is `None` for the own one.
    pub fn endpoints(
        &self,
        view: &View,
        datacenter: Option<&str>,
        service: &ServiceKey,
        tag: &str,
        permissions: &Authorizer,
    ) -> IfCached<Vec<Endpoint>> {
        let encoder = self.encoder_of(datacenter);
        let rows = encoder.rows_for(view, view.service(service)?, &service.service, permissions);
        let port = port_of(tag.as_bytes()).map(|name| Folded::new(&String::from_utf8_lossy(name)));
        let port = port.filter(|port| rows.iter().any(|(_, draft)| draft.ports.contains_key(port)));
        let hash = encoder.tag(&Folded::new(tag));
        let selected =
            rows.iter().filter(|(_, draft)| draft.is_served).filter_map(|(offer, draft)| {
                let port = match &port {
                    Some(name) => {
                        offer
                            .instance
                            .ports
                            .iter()
                            .rfind(|it| Folded::new(&it.name) == *name)?
                            .number
                    }
                    None if tag.is_empty() || draft.tags.contains(&hash) => offer.instance.port,
                    None => return None,
                };
                endpoint(*offer, draft, port)
            });
        Ok(selected.collect())
    }

    /// The instances that a prepared query finds in its view for a caller with this token, without its failover.
    pub fn endpoints_of_query(
        &self,
        view: &View,
        datacenter: Option<&str>,
        query: &Resolved<'_>,
        token: &Token,
    ) -> IfCached<Vec<Endpoint>> {
        // Judging does not sort, so it needs nothing but the token.
        let caller = Caller {
            token,
            agent: "",
            address: None,
            near: "",
            connect: false,
            limit: usize::MAX,
            random: 0,
        };
        let (judged, _) = query.judge(&caller)?;

        let encoder = self.encoder_of(datacenter);
        let mut endpoints = Vec::new();
        for (offer, verdict) in judged {
            let Ok(health) = verdict else { continue };
            let drafts = encoder.rows_of(view, offer, Ok(health));
            endpoints
                .extend(drafts.iter().filter_map(|it| endpoint(offer, it, offer.instance.port)));
        }
        Ok(endpoints)
    }

    /// A port of a node, at the addresses of the node's name.
    pub fn endpoint_of_node(&self, datacenter: Option<&str>, node: &Node, port: u16) -> Endpoint {
        let facts = self.encoder_of(datacenter).facts(node);
        let addresses = [facts.addresses.v4.map(IpAddr::V4), facts.addresses.v6.map(IpAddr::V6)];

        Endpoint::plain(addresses.into_iter().flatten().collect(), port)
    }

    /// The other datacenters, the nearest first.
    pub fn other_datacenters(&self) -> Vec<String> {
        self.settings.load().others.iter().map(|other| other.name.clone()).collect()
    }

    /// How long rows may be served without a leader, if the configuration says so.
    pub fn max_stale(&self) -> Option<Duration> {
        self.settings.load().max_stale
    }

    fn encoder_of(&self, datacenter: Option<&str>) -> Arc<Encoder> {
        let settings = self.settings.load();
        let other = settings.others.iter().find(|it| Some(it.name.as_str()) == datacenter);
        other.map_or(&self.table, |it| &it.table).encoder()
    }
}

impl Endpoint {
    /// Addresses that belong to no instance.
    pub fn plain(addresses: Vec<IpAddr>, port: u16) -> Endpoint {
        let instance = NodeKey::new(Tenant::DEFAULT, &"".into()).instance(&"".into());
        Endpoint { instance, addresses, port: port.into(), weight: 1, zone: Text::EMPTY }
    }
}

fn endpoint(
    Offer { node, instance }: Offer<'_>,
    Draft { row, srv, .. }: &Draft,
    port: i64,
) -> Option<Endpoint> {
    let mut addresses = [row.v4.map(IpAddr::V4), row.v6.map(IpAddr::V6)];
    let registered = if instance.address.is_empty() { &node.address } else { &instance.address };
    if registered.contains(':') {
        addresses.reverse();
    }
    Some(Endpoint {
        instance: row.instance()?,
        addresses: addresses.into_iter().flatten().collect(),
        port,
        weight: u16::from_be_bytes([srv[2], srv[3]]),
        zone: instance.availability_zone(node).cloned().unwrap_or_default(),
    })
}
