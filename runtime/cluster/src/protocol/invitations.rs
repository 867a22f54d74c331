//! The conversation of an invited machine with a server, within TLS. Each message follows its length in four bytes.
//!
//! ```text
//! machine:  "invited1", Hello
//! server:   Introduction
//! machine:  Application          only after it has verified the server
//! server:   Verdict
//! ```
//!
//! The messages do not implement `Debug`, so that no secret reaches a log.

use prost::{Enumeration, Message};
use std::collections::BTreeMap;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The most bytes of a message from a machine, and of one from a server.
pub(crate) const MAX_REQUEST_BYTES: u32 = 16 << 10;
pub(crate) const MAX_RESPONSE_BYTES: u32 = 512 << 10;

/// Names an invitation by its public ID.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Hello {
    #[prost(uint64, tag = "1")]
    pub invitation: u64,
}

/// What a machine needs to verify the server. All of it is public.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Introduction {
    /// The invitation's lineage and then the present roots, as PEM.
    #[prost(string, tag = "1")]
    pub roots: String,
    /// The cluster's time of day, in seconds since 1970.
    #[prost(int64, tag = "2")]
    pub time_s: i64,
    /// Always set, because a machine of 0.3 sends no [`Application::is_repeated`] without it.
    #[prost(bool, tag = "3")]
    pub knows_repetitions: bool,
}

/// Redeems the invitation.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Application {
    #[prost(string, tag = "1")]
    pub secret: String,
    /// The role that the machine expects, which must be the stored role.
    #[prost(uint32, tag = "2")]
    pub role: u32,
    #[prost(string, tag = "3")]
    pub name: String,
    /// By this secret, a server recognises a retry, and later the node.
    #[prost(string, tag = "4")]
    pub machine_secret: String,
    /// The key for a node's certificate, as a `SubjectPublicKeyInfo`.
    #[prost(bytes = "vec", tag = "5")]
    pub public_key: Vec<u8>,
    #[prost(string, repeated, tag = "6")]
    pub dns_names: Vec<String>,
    #[prost(string, repeated, tag = "7")]
    pub addresses: Vec<String>,
    /// The datacenter that the machine insists on.
    #[prost(string, optional, tag = "8")]
    pub datacenter: Option<String>,
    /// The roots of a new datacenter as PEM. Its founder applies twice, and has them only the second time.
    #[prost(string, tag = "9")]
    pub roots: String,
    /// Whether the machine has already joined with this invitation, and only asks in case it has lost its admission.
    #[prost(bool, tag = "10")]
    pub is_repeated: bool,
    /// The ID with which the node will start; empty if it gets a random one.
    #[prost(bytes = "vec", tag = "11")]
    pub node_id: Vec<u8>,
}

/// The response to an application, with one of its two fields.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Verdict {
    #[prost(message, optional, tag = "1")]
    pub granted: Option<Granted>,
    #[prost(message, optional, tag = "2")]
    pub refusal: Option<Refusal>,
}

/// What the machine gets. [`crate::invitations::Welcome`] describes the fields.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Granted {
    #[prost(string, tag = "1")]
    pub datacenter: String,
    #[prost(string, tag = "2")]
    pub domain: String,
    #[prost(string, tag = "3")]
    pub cluster_id: String,
    #[prost(string, repeated, tag = "4")]
    pub gossip_addresses: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    pub server_addresses: Vec<String>,
    #[prost(string, repeated, tag = "6")]
    pub https_addresses: Vec<String>,
    #[prost(string, tag = "7")]
    pub roots: String,
    #[prost(string, tag = "8")]
    pub chain: String,
    #[prost(btree_map = "string, string", tag = "9")]
    pub files: BTreeMap<String, String>,
    #[prost(string, repeated, tag = "10")]
    pub services: Vec<String>,
    #[prost(string, tag = "11")]
    pub user_token: String,
    #[prost(string, optional, tag = "12")]
    pub agent_token: Option<String>,
    #[prost(string, optional, tag = "13")]
    pub dns_token: Option<String>,
    #[prost(string, optional, tag = "14")]
    pub service_token: Option<String>,
    #[prost(string, optional, tag = "15")]
    pub load_balancer_token: Option<String>,
    #[prost(string, optional, tag = "16")]
    pub backup_secret: Option<String>,
    #[prost(string, optional, tag = "17")]
    pub primary: Option<String>,
    #[prost(string, repeated, tag = "18")]
    pub wan_addresses: Vec<String>,
    /// The roots of other datacenters, by their names.
    #[prost(btree_map = "string, string", tag = "19")]
    pub peers: BTreeMap<String, String>,
    /// For a server: the blocks of the other servers.
    #[prost(message, optional, tag = "20")]
    pub settings: Option<super::servers::ClusterSettings>,
}

/// Why the machine gets nothing.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Refusal {
    #[prost(enumeration = "Cause", tag = "1")]
    pub cause: i32,
    /// The cause and the remedy, for the user.
    #[prost(string, tag = "2")]
    pub text: String,
}

/// What the machine can do about a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub(crate) enum Cause {
    /// A person must act. This application has taken no use.
    Final = 0,
    /// A retry may succeed, perhaps at another server. This application may have taken a use.
    Temporary = 1,
    /// An operator has removed the machine since the invitation was created.
    Removed = 2,
    /// The invitation of a repeated application is no longer valid, but the machine needs none.
    StillAdmitted = 3,
}

impl Refusal {
    pub fn new(cause: Cause, text: impl ToString) -> Refusal {
        Refusal { cause: cause.into(), text: text.to_string() }
    }

    pub fn lasting(text: impl ToString) -> Refusal {
        Refusal::new(Cause::Final, text)
    }

    pub fn temporary(text: impl ToString) -> Refusal {
        Refusal::new(Cause::Temporary, text)
    }
}

pub(crate) async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &impl Message,
) -> io::Result<()> {
    let body = message.encode_to_vec();
    let length = (body.len() as u32).to_be_bytes();

    stream.write_all(&[&length[..], &body].concat()).await?;
    stream.flush().await
}

pub(crate) async fn receive<M: Message + Default>(
    stream: &mut (impl AsyncRead + Unpin),
    max_bytes: u32,
) -> io::Result<M> {
    let length = stream.read_u32().await?;
    if length > max_bytes {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the message is too long"));
    }

    let mut body = vec![0; length as usize];
    stream.read_exact(&mut body).await?;
    M::decode(&body[..]).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
