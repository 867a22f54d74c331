//! The configuration of a node.

use crate::keyring::Keys;
use crate::member::Tags;
use std::fmt;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

/// The configuration of a node.
#[derive(Debug, Clone)]
pub struct Options {
    /// Its name, at most [`NAME_MAX`](crate::NAME_MAX) bytes.
    pub name: String,
    /// Its random ID, which it keeps as long as its data.
    pub id: u128,
    /// The datacenter: nodes of another one are rejected.
    pub datacenter: String,
    /// The address at which others reach it, which may differ from the bound one.
    pub advertise: SocketAddr,
    /// What it publishes about itself, at most [`TAGS_MAX`](crate::TAGS_MAX) bytes.
    pub tags: Tags,
    /// The keys of encrypted messages.
    pub keys: Keys,
    /// The TLS of its connections over TCP.
    pub tls: net::tls::Tls,
    /// Whether it exchanges messages with others. If not, it ignores all of them until
    /// [`Gossip::open`](crate::Gossip::open).
    pub is_open: bool,
    /// Whether its members are in several datacenters. It then keeps their coordinates, and does not take over their keys.
    pub is_wan: bool,
    /// Periods and time limits.
    pub timing: Timing,
}

/// The bound sockets; both have the same port.
#[derive(Debug)]
pub struct Sockets {
    /// For most messages.
    pub udp: UdpSocket,
    /// For the exchange of the full state.
    pub tcp: TcpListener,
}

/// A key of 16, 24 or 32 bytes, for AES-GCM. Its `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub struct Key(Vec<u8>);

impl Key {
    /// A key; `None` if the length is not 16, 24 or 32 bytes.
    pub fn new(bytes: &[u8]) -> Option<Key> {
        matches!(bytes.len(), 16 | 24 | 32).then(|| Key(bytes.to_vec()))
    }

    /// A text by which nodes compare keys without showing them.
    pub fn fingerprint(&self) -> String {
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &self.0);
        hex::encode(&digest.as_ref()[..8])
    }

    /// The bytes of the key.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "a key of {} bytes", self.0.len())
    }
}

/// Periods and time limits. The defaults are those of Consul in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timing {
    /// How often a member is probed.
    pub probe_period: Duration,
    /// How long a probe waits for the response before other members probe too; less than `probe_period`.
    pub probe_timeout: Duration,
    /// How often changes are sent to other members.
    pub gossip_period: Duration,
    /// How many members get the changes each time.
    pub gossip_members: usize,
    /// How many probe periods a suspected member has to respond, in a datacenter of up to 10 nodes; more with more.
    pub suspicion_multiplier: u32,
    /// How often a node repeats a change, in a datacenter of up to 9 nodes; more with more.
    pub retransmit_multiplier: u32,
    /// How often the full state is exchanged with a member.
    pub exchange_period: Duration,
    /// How often a failed member is tried again.
    pub reconnect_period: Duration,
    /// How long failed and left members are remembered.
    pub remember: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            probe_period: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            gossip_period: Duration::from_millis(200),
            gossip_members: 3,
            suspicion_multiplier: 4,
            retransmit_multiplier: 4,
            exchange_period: Duration::from_secs(30),
            reconnect_period: Duration::from_secs(30),
            remember: Duration::from_secs(72 * 3600),
        }
    }
}
