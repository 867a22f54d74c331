//! Host names outside our zones that instances and nodes have as their addresses.

use super::message::{Age, Query, Response};
use super::{Recursion, Routes};
use dnswire::{Name, rtype};
use domain::base::name::ToName;
use domain::base::{Message, Rtype};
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
    resolved: BTreeMap<Box<[u8]>, Vec<HostRecord>>,
    /// Whether names that are not resolved yet have no records.
    pub is_final: bool,
}

/// An address of a host, or a CNAME record that leads to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostRecord {
    /// Its owner in wire form.
    pub owner: Box<[u8]>,
    /// A, AAAA or CNAME.
    pub rtype: u16,
    /// What is left of its TTL.
    pub ttl: u32,
    /// Its data in wire form, without compression.
    pub data: Box<[u8]>,
}

impl Hosts {
    /// No host name has records.
    pub fn unresolved() -> Hosts {
        Hosts { is_final: true, ..Hosts::default() }
    }

    /// The records of a host name; `None` if it was not resolved yet. A name that does not exist has none.
    pub fn find(&self, name: &[u8]) -> Option<&[HostRecord]> {
        let records = self.resolved.get(&*name.to_ascii_lowercase()).map(Vec::as_slice);
        records.or(self.is_final.then_some(&[]))
    }

    /// Resolves further host names, all at once. Clients that want IPv6 addresses get only these; others get IPv4
    /// addresses if there are any.
    pub async fn resolve(
        &mut self,
        names: Vec<Box<[u8]>>,
        qtype: u16,
        (recursion, routes): (&Arc<Recursion>, &Routes),
        client: IpAddr,
    ) {
        let mut pending = JoinSet::new();
        for (nth, name) in names.into_iter().enumerate() {
            let route = Name::parse(&name).ok().and_then(|name| routes.find(&name));
            let Some(route) = route.filter(|_| nth < MAX_NAMES) else {
                self.resolved.insert(name.to_ascii_lowercase().into(), Vec::new());
                continue;
            };
            let recursion = Arc::clone(recursion);
            pending.spawn(async move {
                let types: &[u16] = match qtype {
                    rtype::AAAA => &[rtype::AAAA],
                    rtype::A => &[rtype::A],
                    _ => &[rtype::A, rtype::AAAA],
                };
                let mut records = Vec::new();
                for rtype in types {
                    let query = Query::own(&name, *rtype);
                    let obtained = recursion.obtain(route.clone(), &query, client).await;
                    let Ok((response, age)) = obtained else { break };
                    records = read(&response, age).unwrap_or_default();
                    if records.iter().any(|record| record.rtype == *rtype) {
                        break;
                    }
                }
                (name, records)
            });
        }
        while let Some(resolved) = pending.join_next().await {
            if let Ok((name, records)) = resolved {
                self.resolved.insert(name.to_ascii_lowercase().into(), records);
            }
        }
    }
}

/// The addresses and CNAME records in a response; `None` if it is malformed.
fn read(response: &Response, age: Age) -> Option<Vec<HostRecord>> {
    let message = Message::from_octets(response.message()).ok()?;
    let mut records = Vec::new();
    for record in message.answer().ok()?.limit_to::<AllRecordData<_, _>>() {
        let record = record.ok()?;
        let data: Box<[u8]> = match record.data() {
            AllRecordData::A(a) => a.addr().octets().into(),
            AllRecordData::Aaaa(aaaa) => aaaa.addr().octets().into(),
            AllRecordData::Cname(cname) => cname.cname().to_vec().as_slice().into(),
            _ => continue,
        };
        let owner = record.owner().to_vec().as_slice().into();
        let ttl = age.left(record.ttl().as_secs());
        records.push(HostRecord { owner, rtype: Rtype::to_int(record.rtype()), ttl, data });
    }
    Some(records)
}
