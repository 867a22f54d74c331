//! Who is at each end of a connection. An address may belong to another node than it did a moment ago.
//!
//! ```text
//! client:  length 2, its identity, the datacenter and the IDs that it expects
//! server:  length 2, its identity, why it rejects the client or an empty text
//! ```
//!
//! An absent ID is a 0, and a present one a 1 and 16 bytes. Texts follow their length (2). Further bytes are ignored.

use super::NotAdmitted;
use super::handshake::{Rejection, send};
use bytes::{Buf, BufMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

/// The most bytes of a text; a longer one is cut.
const MAX_TEXT_BYTES: usize = 1024;

/// What a node states about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The ID of its cluster, once it has one.
    pub cluster: Option<u128>,
    /// The name of its datacenter.
    pub datacenter: String,
    /// The node's ID.
    pub node: u128,
    /// A server's ID in the log.
    pub log: Option<u64>,
    /// The address that a server advertises, as `ip:port`.
    pub address: String,
}

/// The server that a request is for. An ID that is `None` is not compared.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Target {
    /// Where it is expected, as `ip:port`.
    pub address: String,
    /// The ID of its cluster.
    pub cluster: Option<u128>,
    /// Its node's ID.
    pub node: Option<u128>,
    /// Its ID in the log.
    pub log: Option<u64>,
}

impl Target {
    /// Checks that a server is this one, of this datacenter. The error says what it is instead.
    pub fn check(&self, datacenter: &str, found: &Identity) -> Result<(), NotAdmitted> {
        let other = |what: String| Err(NotAdmitted(format!("the address now belongs to {what}")));
        if found.datacenter != datacenter {
            let theirs = &found.datacenter;
            return other(format!("a server of the datacenter {theirs:?}, not {datacenter:?}"));
        }
        match (self.cluster, found.cluster) {
            (Some(own), Some(theirs)) if own != theirs => {
                other(format!("a server of another cluster ({theirs:032x}, not {own:032x})"))
            }
            // A cluster adds a server by its ID in the log.
            (Some(_), None) if self.log.is_none() => other("a server without a cluster".to_owned()),
            _ if self.node.is_some_and(|id| id != found.node)
                || self.log.is_some_and(|id| Some(id) != found.log) =>
            {
                other("another server".to_owned())
            }
            _ => Ok(()),
        }
    }
}

/// States this node's identity to a server, and checks that it is the expected one.
pub(super) async fn as_client<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    own: &Identity,
    datacenter: &str,
    target: &Target,
) -> Result<(), Rejection> {
    let mut request = own.encode();
    put_text(&mut request, datacenter);
    put_ids(&mut request, [target.cluster, target.node, target.log.map(u128::from)]);
    write(stream, &request).await?;
    let response = read(stream).await?;
    let input = &mut response.as_slice();
    let (found, refusal) = Identity::decode(input).zip(text(input)).ok_or(Rejection::Protocol)?;
    target.check(datacenter, &found).map_err(|error| Rejection::Identity(error.0))?;
    if refusal.is_empty() { Ok(()) } else { Err(Rejection::Identity(refusal)) }
}

/// Checks that a client expects this server and that `admit` accepts it. Returns its identity.
pub(super) async fn as_server<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    own: &Identity,
    admit: impl FnOnce(&Identity) -> Result<(), String>,
) -> Result<Identity, Rejection> {
    let (client, datacenter, target) =
        decode_request(&mut read(stream).await?.as_slice()).ok_or(Rejection::Protocol)?;
    let checked =
        target.check(&datacenter, own).map_err(|error| error.0).and_then(|()| admit(&client));
    let mut response = own.encode();
    put_text(&mut response, checked.as_ref().err().map_or("", String::as_str));
    write(stream, &response).await?;
    checked.map(|()| client).map_err(Rejection::Identity)
}

fn decode_request(input: &mut &[u8]) -> Option<(Identity, String, Target)> {
    let client = Identity::decode(input)?;
    let datacenter = text(input)?;
    let cluster = id(input)?;
    let node = id(input)?;
    let log = id(input)?;
    Some((client, datacenter, Target { address: String::new(), cluster, node, log }))
}

impl Identity {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_ids(&mut out, [self.cluster, Some(self.node), self.log.map(u128::from)]);
        put_text(&mut out, &self.datacenter);
        put_text(&mut out, &self.address);
        out
    }

    fn decode(input: &mut &[u8]) -> Option<Identity> {
        let cluster = id(input)?;
        let node = id(input)??;
        let log = id(input)?;
        Some(Identity { cluster, node, log, datacenter: text(input)?, address: text(input)? })
    }
}

fn put_ids(out: &mut Vec<u8>, ids: [Option<u128>; 3]) {
    for id in ids {
        out.put_u8(id.is_some().into());
        out.extend(id.into_iter().flat_map(u128::to_be_bytes));
    }
}

/// The outer `None` is for invalid bytes.
fn id<T: TryFrom<u128>>(input: &mut &[u8]) -> Option<Option<T>> {
    match input.try_get_u8().ok()? {
        0 => Some(None),
        _ => input.try_get_u128().ok()?.try_into().ok().map(Some),
    }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    let bytes = &text.as_bytes()[..text.len().min(MAX_TEXT_BYTES)];
    out.put_u16(bytes.len() as u16);
    out.put_slice(bytes);
}

fn text(input: &mut &[u8]) -> Option<String> {
    let length = usize::from(input.try_get_u16().ok()?);
    Some(String::from_utf8_lossy(input.split_off(..length)?).into_owned())
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> std::io::Result<()> {
    send(stream, &[&(bytes.len() as u16).to_be_bytes(), bytes].concat()).await
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> std::io::Result<Vec<u8>> {
    let mut bytes = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut bytes).await.map(|_| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_ends_reject_a_connection_to_another_server() {
        let target = |cluster, node, log| Target { address: String::new(), cluster, node, log };
        for (datacenter, target, cluster, expected) in [
            ("dc1", target(Some(7), Some(1), None), Some(7), None),
            ("dc1", target(None, Some(1), None), Some(7), None),
            ("dc1", target(Some(7), None, Some(2)), None, None),
            ("dc2", target(None, None, None), Some(7), Some(r#"datacenter "dc1", not "dc2""#)),
            ("dc1", target(Some(8), Some(1), None), Some(7), Some("another cluster")),
            ("dc1", target(Some(7), Some(1), None), None, Some("without a cluster")),
            ("dc1", target(Some(7), Some(3), None), Some(7), Some("another server")),
            ("dc1", target(Some(7), None, Some(3)), Some(7), Some("another server")),
        ] {
            let client = Identity { node: 9, datacenter: "dc1".into(), ..Identity::default() };
            let server = Identity { cluster, node: 1, log: Some(2), ..client.clone() };
            let (mut near, mut far) = tokio::io::duplex(1024);
            let (dialled, accepted) = tokio::join!(
                as_client(&mut near, &client, datacenter, &target),
                as_server(&mut far, &server, |_| Ok(()))
            );
            for end in [dialled, accepted.map(|stated| assert_eq!(stated, client))] {
                match (end, expected) {
                    (Ok(()), None) => {}
                    (Err(why), Some(part)) if why.to_string().contains(part) => {}
                    (end, _) => panic!("{target:?}: {end:?}"),
                }
            }
        }
    }
}
