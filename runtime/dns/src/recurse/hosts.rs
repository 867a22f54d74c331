//! Host names outside our zones that instances and nodes have as their addresses.

use super::message::{Age, Query, Response};
use super::{Reason, Recursion, Route, Routes};
use dnswire::{Name, rcode, rtype};
use domain::base::Message;
use domain::base::name::ToName;
use domain::base::rdata::ComposeRecordData;
use domain::rdata::AllRecordData;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::task::JoinSet;

/// The most host names that are resolved for one response. Others have no addresses in it.
const MAX_NAMES: usize = 64;

/// The records of host names.
#[derive(Debug, Default)]
pub(crate) struct Hosts {
    /// By the lower-cased name in wire form.
    resolved: BTreeMap<Box<[u8]>, Resolution>,
    /// Whether names that are not resolved yet have no records.
    pub is_final: bool,
}

/// What recursors know of a host name.
#[derive(Debug, Default)]
pub(crate) struct Resolution {
    /// False if they deny the name, fail, or were not queried.
    pub exists: bool,
    pub records: Vec<NameRecord>,
}

static UNRESOLVED: Resolution = Resolution { exists: false, records: Vec::new() };

/// A record of a host, or a CNAME record that leads to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NameRecord {
    /// Its owner in wire form.
    pub owner: Box<[u8]>,
    /// The queried type, or CNAME.
    pub rtype: u16,
    /// What is left of its TTL.
    pub ttl: u32,
    /// Its data in wire form, without compression.
    pub data: Box<[u8]>,
}

impl Resolution {
    /// The records with this owner.
    pub fn of(&self, owner: &[u8]) -> impl Iterator<Item = &NameRecord> {
        self.records.iter().filter(move |record| record.owner.eq_ignore_ascii_case(owner))
    }
}

impl Hosts {
    /// No host name has records.
    pub fn unresolved() -> Hosts {
        Hosts { is_final: true, ..Hosts::default() }
    }

    /// What is known of a host name; `None` if it was not resolved yet.
    pub fn find(&self, name: &[u8]) -> Option<&Resolution> {
        let resolved = self.resolved.get(&*name.to_ascii_lowercase());
        resolved.or(self.is_final.then_some(&UNRESOLVED))
    }

    /// Resolves further host names, all at once.
    pub async fn resolve(
        &mut self,
        names: Vec<Box<[u8]>>,
        qtype: u16,
        recursion: &Arc<Recursion>,
        routes: &Routes,
        client: IpAddr,
    ) {
        let mut pending = JoinSet::new();
        for (nth, name) in names.into_iter().enumerate() {
            match Name::parse(&name).ok().and_then(|name| routes.find(&name)) {
                Some(route) if nth < MAX_NAMES => {
                    let recursion = Arc::clone(recursion);
                    pending.spawn(async move {
                        let resolution = recursion.resolve_host(route, &name, qtype, client).await;
                        (name, resolution)
                    });
                }
                _ => {
                    _ = self
                        .resolved
                        .insert(name.to_ascii_lowercase().into(), Resolution::default())
                }
            }
        }

        while let Some(resolved) = pending.join_next().await {
            if let Ok((name, resolution)) = resolved {
                self.resolved.insert(name.to_ascii_lowercase().into(), resolution);
            }
        }
    }
}

impl Recursion {
    /// The records of a host name for a query of this type.
    async fn resolve_host(
        self: &Arc<Self>,
        route: Route,
        name: &[u8],
        qtype: u16,
        client: IpAddr,
    ) -> Resolution {
        // These types stand for any address, and IPv4 comes first.
        let types: &[u16] = match qtype {
            rtype::ANY | rtype::SRV | rtype::CNAME => &[rtype::A, rtype::AAAA],
            _ => &[qtype],
        };

        let mut resolution = Resolution::default();
        for &rtype in types {
            let query = Query::own(name, rtype);
            let Ok((response, age)) = self.obtain_whole(&route, query, client).await else {
                break;
            };
            let Some(records) = read(&response, rtype, age) else { break };

            resolution = Resolution { exists: response.rcode() == rcode::NOERROR, records };
            if resolution.records.iter().any(|record| record.rtype == rtype) {
                break;
            }
        }
        resolution
    }

    /// Repeats a query over TCP if its response is truncated. The client cannot do that for us, and would take a
    /// truncated response for a host without addresses.
    async fn obtain_whole(
        self: &Arc<Self>,
        route: &Route,
        mut query: Query,
        client: IpAddr,
    ) -> Result<(Arc<Response>, Age), Reason> {
        let (response, age) = self.obtain(route.clone(), &query, client).await?;
        if !response.is_truncated() {
            return Ok((response, age));
        }

        query.udp_size = None;
        self.obtain(route.clone(), &query, client).await
    }
}

/// The records of this type and the CNAME records in a response; `None` if it is malformed.
fn read(response: &Response, requested: u16, age: Age) -> Option<Vec<NameRecord>> {
    let message = Message::from_octets(response.message()).ok()?;

    let mut records = Vec::new();
    for record in message.answer().ok()?.limit_to::<AllRecordData<_, _>>() {
        let record = record.ok()?;
        let rtype = record.rtype().to_int();
        if rtype != requested && rtype != rtype::CNAME {
            continue;
        }

        let mut data = Vec::new();
        record.data().compose_rdata(&mut data).ok()?;
        let owner = record.owner().to_vec().as_slice().into();
        let ttl = age.left(record.ttl().as_secs());
        records.push(NameRecord { owner, rtype, ttl, data: data.into() });
    }
    Some(records)
}
