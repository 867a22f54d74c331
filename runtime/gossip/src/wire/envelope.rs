//! The introductions before each request and response over TCP, and the probe over TCP.
//!
//! | what | bytes |
//! |---|---|
//! | request | 24 zeros, 2, the head after its length (2), then a state or another request |
//! | its head | the caller's introduction, whom it expects: a kind (1), an ID (16), a text |
//! | response | 5, the head after its length (2), then the response to that request |
//! | its head | the callee's introduction, whether it knows the caller (1), a text with an address or none |
//! | probe | 24 zeros, 3, a datagram; the response is 6 and datagrams, each after its length (2) |

use super::{Malformed, WireReader, put_block, put_text};
use crate::introduction::{Affiliation, Expected, Introduction};
use crate::member::check_name;
use std::net::SocketAddr;

/// The beginning of a challenge, without which 0.3 would send its request without a head.
pub(crate) const READS_ENVELOPES: &[u8; 4] = b"rut2";

/// After them, a state has 4 or 6, a request about keys 0, and one of the user 1.
const ZEROS: [u8; 24] = [0; 24];
const REQUEST: u8 = 2;
const PROBE: u8 = 3;

const RESPONSE: u8 = 5;
const PROBE_RESPONSE: u8 = 6;

/// What precedes a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestHead {
    pub(crate) caller: Introduction,
    pub(crate) expected: Expected,
}

/// What precedes a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResponseHead {
    pub(crate) callee: Introduction,
    /// Whether it had the caller among its members.
    pub(crate) knows_caller: bool,
    /// Another address at which it has the caller's ID as alive.
    pub(crate) holder: Option<SocketAddr>,
}

impl RequestHead {
    pub(crate) fn wrap(&self, request: &[u8]) -> Vec<u8> {
        let (kind, id, text) = match &self.expected {
            Expected::Anyone => (0, 0, ""),
            Expected::Configured => (1, 0, ""),
            Expected::NameEnding(end) => (2, 0, end.as_str()),
            Expected::Remembered => (3, 0, ""),
            Expected::Member(id, name) => (4, *id, name.as_str()),
            Expected::Exactly(id) => (5, *id, ""),
        };
        let mut head = encode(&self.caller);
        head.push(kind);
        head.extend(id.to_be_bytes());
        put_text(&mut head, text);
        let mut out = [ZEROS.as_slice(), &[REQUEST]].concat();
        put_block(&mut out, &head);
        out.extend(request);
        out
    }

    /// The head of a message, and the request.
    pub(crate) fn split(bytes: &[u8]) -> Result<(RequestHead, &[u8]), Malformed> {
        let mut outer = WireReader::new(marked(bytes, REQUEST).ok_or(Malformed)?);
        let mut head = WireReader::new(outer.block()?);
        let caller = decode(&mut head)?;
        let expected = match (head.u8()?, head.u128()?, head.text()?.to_owned()) {
            (0, ..) => Expected::Anyone,
            (1, ..) => Expected::Configured,
            (2, _, end) => Expected::NameEnding(end),
            (3, ..) => Expected::Remembered,
            (4, id, name) => Expected::Member(id, name),
            (5, id, _) => Expected::Exactly(id),
            _ => return Err(Malformed),
        };
        Ok((RequestHead { caller, expected }, outer.rest()))
    }
}

impl ResponseHead {
    pub(crate) fn wrap(&self, response: &[u8]) -> Vec<u8> {
        let mut head = encode(&self.callee);
        head.push(self.knows_caller.into());
        put_text(&mut head, &self.holder.map(|it| it.to_string()).unwrap_or_default());
        let mut out = vec![RESPONSE];
        put_block(&mut out, &head);
        out.extend(response);
        out
    }

    /// The head of a message, if it has one, and the response.
    pub(crate) fn split(bytes: &[u8]) -> Result<(Option<ResponseHead>, &[u8]), Malformed> {
        let Some(mut outer) = bytes.strip_prefix(&[RESPONSE]).map(WireReader::new) else {
            return Ok((None, bytes));
        };
        let mut head = WireReader::new(outer.block()?);
        let callee = decode(&mut head)?;
        let knows_caller = head.u8()? != 0;
        let holder = head.text()?.parse().ok();
        Ok((Some(ResponseHead { callee, knows_caller, holder }), outer.rest()))
    }
}

/// The request that carries the datagram of a probe.
pub(crate) fn encode_probe(datagram: &[u8]) -> Vec<u8> {
    [ZEROS.as_slice(), &[PROBE], datagram].concat()
}

/// The datagram of a request; `None` if that is no probe.
pub(crate) fn decode_probe(request: &[u8]) -> Option<&[u8]> {
    marked(request, PROBE)
}

/// The response to a probe.
pub(crate) fn encode_datagrams(datagrams: &[Vec<u8>]) -> Vec<u8> {
    let mut out = vec![PROBE_RESPONSE];
    datagrams.iter().for_each(|datagram| put_block(&mut out, datagram));
    out
}

/// The datagrams in the response to a probe; none if it is another response.
pub(crate) fn decode_datagrams(response: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut reader = WireReader::new(response.strip_prefix(&[PROBE_RESPONSE]).unwrap_or_default());
    std::iter::from_fn(move || reader.block().ok())
}

fn marked(bytes: &[u8], kind: u8) -> Option<&[u8]> {
    bytes.strip_prefix(&ZEROS)?.strip_prefix(&[kind])
}

/// IDs of clusters are random, and 0 stands for none.
fn encode(node: &Introduction) -> Vec<u8> {
    let Affiliation { cluster, former, server_address } = &node.affiliation;
    let ids = [node.id, cluster.unwrap_or(0), former.unwrap_or(0)];
    let mut out = ids.map(u128::to_be_bytes).concat();
    for text in [&node.name, &node.datacenter, &node.address.to_string(), server_address] {
        put_text(&mut out, text);
    }
    out
}

fn decode(reader: &mut WireReader<'_>) -> Result<Introduction, Malformed> {
    let id = reader.u128()?;
    let [cluster, former] = [reader.u128()?, reader.u128()?].map(|id| (id != 0).then_some(id));
    let name = reader.text()?.to_owned();
    let datacenter = reader.text()?.to_owned();
    check_name(&name).and(check_name(&datacenter)).map_err(|_| Malformed)?;
    let address = reader.text()?.parse().map_err(|_| Malformed)?;
    let affiliation = Affiliation { cluster, former, server_address: reader.text()?.to_owned() };
    Ok(Introduction { id, name, datacenter, address, affiliation })
}
