//! The three kinds of names in DNS.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::packet;
use domain::base::iana::Rcode;
use domain::base::{Message, MessageBuilder, Name, ParsedName, Rtype};
use domain::rdata::{A, Srv};

use super::Endpoints;
use crate::cast::Service;
use crate::stage::Stage;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Without EDNS, a response has only three instances.
const PAYLOAD_SIZE: u16 = 4096;

/// A node that was paused answers old queries, whose ports may belong to newer queries by then.
static NEXT_ID: AtomicU16 = AtomicU16::new(0);

pub(super) fn consul_name(_: Stage, service: Service) -> Endpoints {
    endpoints(&format!("{service}.service.consul"))
}

pub(super) fn mesos_name(_: Stage, service: Service) -> Endpoints {
    endpoints(&format!("_{service}._tcp.marathon.mesos"))
}

pub(super) fn cloud_map_name(_: Stage, service: Service) -> Endpoints {
    endpoints(&format!("{service}.prod.local"))
}

pub(super) fn weights(_: Stage, service: Service) -> Result<BTreeSet<u16>> {
    let response = query(&format!("{service}.service.consul"), Rtype::SRV)?;
    let records = response.answer()?.limit_to::<Srv<ParsedName<_>>>();

    records.map(|record| Ok(record?.data().weight())).collect()
}

/// The first address of a name; `None` if it is said to have none.
pub(super) fn address(name: &str) -> Result<Option<Ipv4Addr>> {
    let response = query(name, Rtype::A)?;
    let first = response.answer()?.limit_to::<A>().next().transpose()?;

    Ok(first.map(|record| record.data().addr()))
}

pub(super) fn endpoints(name: &str) -> Endpoints {
    let response = query(name, Rtype::SRV)?;
    let addresses: Vec<_> = response.additional()?.limit_to::<A>().collect::<Result<_, _>>()?;
    let mut endpoints = BTreeSet::new();

    for record in response.answer()?.limit_to::<Srv<ParsedName<_>>>() {
        let srv = record?.into_data();
        let address = addresses.iter().find(|address| address.owner() == srv.target());
        let address = address.with_context(|| format!("{} has no address", srv.target()))?;

        endpoints.insert(SocketAddr::from((address.data().addr(), srv.port())));
    }

    Ok(endpoints)
}

/// The response of the node on this machine, if a resolver would take it for an answer.
fn query(name: &str, kind: Rtype) -> Result<Message<Vec<u8>>> {
    let mut question = MessageBuilder::new_vec().question();
    question.header_mut().set_id(NEXT_ID.fetch_add(1, Ordering::Relaxed));
    question.header_mut().set_rd(true);
    question.push((Name::vec_from_str(name)?, kind))?;

    let mut request = question.additional();
    request.opt(|options| {
        options.set_udp_payload_size(PAYLOAD_SIZE);
        Ok(())
    })?;

    let socket = packet::udp((Ipv4Addr::LOCALHOST, 8600).into(), TIMEOUT)?;
    let response = packet::query(&socket, request.as_slice())?.context("no response")?;
    let response = Message::from_octets(response)?;

    let code = response.header().rcode();
    ensure!(code == Rcode::NOERROR || code == Rcode::NXDOMAIN, "{code}");
    Ok(response)
}
