//! Lists and deletes tracked TCP and UDP flows. Source: `linux/netfilter/nfnetlink_conntrack.h`.

use std::io;
use std::net::SocketAddr;

use nix::errno::Errno;

use super::{PROTOCOLS, protocol_number};
use crate::plan::Front;
use sinks::netlink::{self, DUMP, NESTED, Request, Socket, attribute};

const GET: u16 = 0x101;
const DELETE: u16 = 0x102;

const ORIGINAL_TUPLE: u16 = 1;
const REPLY_TUPLE: u16 = 2;
const PROTOCOL_INFO: u16 = 4;
const ID: u16 = 12;
const ZONE: u16 = 18;

const TUPLE_ADDRESSES: u16 = 1;
const TUPLE_PROTOCOL: u16 = 2;
const PROTOCOL_NUMBER: u16 = 1;
const TCP_INFO: u16 = 1;
const TCP_STATE: u16 = 1;
/// `TCP_CONNTRACK_SYN_SENT`.
const CONNECTING_STATE: u8 = 1;
/// `TCP_CONNTRACK_FIN_WAIT` to `TCP_CONNTRACK_CLOSE`.
const CLOSING_STATES: std::ops::RangeInclusive<u8> = 4..=8;

/// The deletions of one request. The receive buffer holds an error for each of them.
const MAX_DELETIONS: usize = 64;

/// A tracked flow.
#[derive(Debug, Clone, Copy)]
pub(super) struct Flow {
    /// Where the client sends to.
    pub(super) front: Front,
    /// The port that the client sends from.
    pub(super) client_port: u16,
    /// Where replies come from.
    pub(super) target: SocketAddr,
    /// False for a TCP connection that is closing or closed.
    pub(super) is_open: bool,
    /// Whether it is a TCP connection whose first packet has had no reply.
    pub(super) is_unanswered: bool,
}

/// The attributes of one end of a tuple.
struct End {
    ipv4: u16,
    ipv6: u16,
    port: u16,
}

const SOURCE: End = End { ipv4: 1, ipv6: 3, port: 2 };
const DESTINATION: End = End { ipv4: 2, ipv6: 4, port: 3 };

/// What identifies a flow. With its ID, a newer flow of the same tuple is not deleted in its place.
struct Key {
    family: u8,
    tuple: Vec<u8>,
    id: Option<[u8; 4]>,
    zone: Option<[u8; 2]>,
}

/// The selected flows.
pub(super) fn list(socket: &mut Socket, selects: impl Fn(&Flow) -> bool) -> io::Result<Vec<Flow>> {
    socket.dump(&all_flows(), |payload| Flow::parse(payload).filter(&selects))
}

/// Deletes the selected flows and returns their number.
pub(super) fn delete(socket: &mut Socket, selects: impl Fn(&Flow) -> bool) -> io::Result<usize> {
    let keys = socket.dump(&all_flows(), |payload| {
        Flow::parse(payload).filter(&selects).and_then(|_| Key::parse(payload))
    })?;
    let mut deleted = 0;
    for chunk in keys.chunks(MAX_DELETIONS) {
        let mut request = Request::default();
        chunk.iter().for_each(|key| key.encode_deletion(&mut request));
        let errors = socket.execute_all(&request)?;
        // A flow may have ended since the dump.
        if let Some(error) = errors.iter().find(|error| **error != Errno::ENOENT) {
            return Err((*error).into());
        }
        deleted += chunk.len().saturating_sub(errors.len());
    }
    Ok(deleted)
}

impl Flow {
    fn parse(payload: &[u8]) -> Option<Self> {
        let entry = payload.get(4..)?;
        let original = attribute(entry, ORIGINAL_TUPLE)?;
        let number = attribute(attribute(original, TUPLE_PROTOCOL)?, PROTOCOL_NUMBER)?;
        let protocol = PROTOCOLS.into_iter().find(|known| number == [protocol_number(*known)])?;
        let state = [PROTOCOL_INFO, TCP_INFO, TCP_STATE].into_iter().try_fold(entry, attribute);
        Some(Self {
            front: Front { address: DESTINATION.parse(original)?, protocol },
            client_port: SOURCE.parse(original)?.port(),
            target: SOURCE.parse(attribute(entry, REPLY_TUPLE)?)?,
            is_open: !matches!(state, Some([state]) if CLOSING_STATES.contains(state)),
            is_unanswered: matches!(state, Some([CONNECTING_STATE])),
        })
    }
}

impl End {
    fn parse(&self, tuple: &[u8]) -> Option<SocketAddr> {
        let addresses = attribute(tuple, TUPLE_ADDRESSES)?;
        let address =
            attribute(addresses, self.ipv4).or_else(|| attribute(addresses, self.ipv6))?;
        let port = attribute(attribute(tuple, TUPLE_PROTOCOL)?, self.port)?;
        Some(SocketAddr::new(netlink::address(address)?, u16::from_be_bytes(*port.first_chunk()?)))
    }
}

impl Key {
    fn parse(payload: &[u8]) -> Option<Self> {
        let ([family, ..], entry) = payload.split_first_chunk::<4>()?;
        Some(Self {
            family: *family,
            tuple: attribute(entry, ORIGINAL_TUPLE)?.to_vec(),
            id: attribute(entry, ID).and_then(|id| id.try_into().ok()),
            zone: attribute(entry, ZONE).and_then(|zone| zone.try_into().ok()),
        })
    }

    fn encode_deletion(&self, request: &mut Request) {
        request.message(DELETE, 0, &[self.family, 0, 0, 0], |out| {
            // Without a tuple, the message would delete all flows.
            out.bytes(ORIGINAL_TUPLE | NESTED, &self.tuple);
            if let Some(id) = self.id {
                out.bytes(ID, &id);
            }
            if let Some(zone) = self.zone {
                out.bytes(ZONE, &zone);
            }
        });
    }
}

fn all_flows() -> Request {
    let mut request = Request::default();
    request.message(GET, DUMP, &[0; 4], |_| {});
    request
}
