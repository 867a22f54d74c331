//! The endpoints of a name in another zone than Consul's, such as a namespace of Cloud Map or `.mesos`.
//!
//! They are read from the table, because most schemes have no index in the catalog. So a client gets the instances that both
//! its own token and the token of DNS may read.

use super::Endpoint;
use crate::encoded::{CONSUL, Chunk, EncodedView, Part, Row, Target};
use crate::listing::parse;
use crate::live::Live;
use crate::naming::Lookup;
use crate::pick::RecordChoice;
use crate::zone::{Viewer, ZoneMatch};
use catalog::{Authorizer, IfCached, Watch};
use dnswire::rtype;
use model::{Folded, Index};
use std::net::IpAddr;
use std::sync::Arc;

/// A name in one of these zones, as one state of the table has it.
#[derive(Clone)]
pub struct ZoneName {
    encoded: Arc<EncodedView>,
    scheme: usize,
    key: Folded,
}

/// Why it cannot be said what a name stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Undecided {
    /// The node has not received its zones yet.
    UnknownZones,
    /// The token of DNS does not exist, so the table has no rows.
    UnknownToken,
}

impl Live {
    /// Looks a name up for a client; `None` if it is in none of these zones.
    pub fn zone_name(&self, name: &str, client: IpAddr) -> Result<Option<ZoneName>, Undecided> {
        let Some(name) = parse(name) else { return Ok(None) };
        let knows_zones = self.table.knows_zones(true);
        let encoded = Arc::clone(&self.table.load());

        let (zone, before) = match encoded.zones.find_for(&name, &Viewer::Client(Some(client))) {
            ZoneMatch::Inside(zone, before) if zone.number != CONSUL => (zone, before),
            ZoneMatch::Foreign if !knows_zones => return Err(Undecided::UnknownZones),
            _ => return Ok(None),
        };
        if encoded.has_unknown_token {
            return Err(Undecided::UnknownToken);
        }

        let (name, before) = zone.rewritten(&name, before).unwrap_or((name, before));
        if before == 0 {
            return Ok(None);
        }
        let Lookup::Rows { key, .. } = zone.look_up(&name, before, rtype::ANY) else {
            return Ok(None);
        };

        let key = Folded::new(&String::from_utf8_lossy(key));
        Ok(Some(ZoneName { scheme: zone.number, key, encoded: Arc::clone(&encoded) }))
    }

    /// Has the table encode the rows of a name. This takes as long as the name's zone is large.
    pub fn encode(&self, name: &ZoneName) -> IfCached<()> {
        self.table.with_part(&name.part()).map(drop)
    }

    /// What is touched when the rows of a name change.
    pub fn watches_of(&self, name: &ZoneName) -> Vec<Watch> {
        let encoder = self.table.encoder();
        let scheme = encoder.schemes().get(name.scheme);
        scheme.map(|it| it.watches(&name.encoded.view, &name.key)).unwrap_or_default()
    }
}

impl ZoneName {
    /// Differs for clients in different networks if the name stands for other rows for them.
    pub fn key(&self) -> &Folded {
        &self.key
    }

    /// The index of the catalog that the rows are from.
    pub fn index(&self) -> Index {
        self.encoded.view.index()
    }

    /// Whether the table has its rows. Otherwise call [`Live::encode`], and look the name up again.
    pub fn is_encoded(&self) -> bool {
        self.encoded.has(&self.part())
    }

    fn part(&self) -> Part {
        Part::of_key(self.scheme, self.key.as_str().as_bytes())
    }

    /// The targets of its SRV records. If it has none: its addresses with this port, or else with those of the instances.
    pub fn endpoints(&self, permissions: &Authorizer, port: Option<u16>) -> Vec<Endpoint> {
        let rows = self.encoded.rows(self.scheme);
        let Some(service) = rows.service(self.key.as_str().as_bytes()) else { return Vec::new() };
        let has_srv = service.answering(RecordChoice::Srv).matching(RecordChoice::Srv) > 0;
        let choice = if has_srv { RecordChoice::Srv } else { RecordChoice::Ip };

        let mut endpoints = Vec::new();
        for chunk in service.answering(choice).chunks.iter() {
            let matching = chunk.matching(choice);
            let rows = chunk.rows().iter().enumerate().filter(|(at, _)| matching >> at & 1 == 1);
            for (_, row) in rows {
                let endpoint = if has_srv { of_srv(chunk, row) } else { of_address(row, port) };
                endpoints.extend(self.completed(endpoint, row, permissions));
            }
        }

        endpoints.sort_by(|one, other| one.instance.cmp(&other.instance));
        endpoints
    }

    /// Adds what the row's instance says; `None` if the client may not read that.
    fn completed(
        &self,
        mut endpoint: Endpoint,
        row: &Row,
        permissions: &Authorizer,
    ) -> Option<Endpoint> {
        let view = &self.encoded.view;
        let Some(key) = row.instance() else {
            return permissions.node_read(row.node.key.as_str()).then_some(endpoint);
        };
        let instance = view.state().instance(&key).filter(|it| permissions.instance_read(it))?;
        let node = view.state().node(&key.node_key())?;

        if endpoint.port == 0 {
            endpoint.port = instance.port;
        }
        endpoint.zone = instance.availability_zone(node).cloned().unwrap_or_default();
        endpoint.instance = key;
        Some(endpoint)
    }
}

fn of_address(row: &Row, port: Option<u16>) -> Endpoint {
    // The addresses of an alias are only placeholders for those of its target.
    let addresses = match row.target {
        Target::Alias => Vec::new(),
        _ => [row.v4.map(IpAddr::V4), row.v6.map(IpAddr::V6)].into_iter().flatten().collect(),
    };
    let weight = if row.is_steered { row.weight } else { 1 };
    Endpoint { weight, ..Endpoint::plain(addresses, port.unwrap_or(0)) }
}

fn of_srv(chunk: &Chunk, row: &Row) -> Endpoint {
    let (numbers, _) = chunk.srv_data(row);
    let weight = u16::from_be_bytes([numbers[2], numbers[3]]);
    let port = u16::from_be_bytes([numbers[4], numbers[5]]);

    // Mesos-DNS gives all records the weight 0, which means that none is preferred (RFC 2782).
    Endpoint { weight: weight.max(1), ..of_address(row, Some(port)) }
}
