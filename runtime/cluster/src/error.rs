//! Why a node fails to start, or cannot go on.

use crate::peers_file::PeersFileError;
use std::io;
use std::path::PathBuf;

/// Why a server or a client agent did not start; nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log could not be opened; the message says what to do.
    #[error(transparent)]
    Log(#[from] consensus::StartError),
    /// The sockets for gossip could not be used, or the node's name or tags are invalid.
    #[error(transparent)]
    Gossip(#[from] gossip::StartError),
    /// The data directory cannot be written, or the port for other servers cannot be used.
    #[error("cannot use the data directory or the port for other servers")]
    Io(#[from] io::Error),
    /// The file `raft/peers.json` is wrong, or could not be carried out.
    #[error(transparent)]
    Peers(#[from] PeersFileError),
    /// A client agent was started with the data directory of a server.
    #[error(
        "the data directory {} has the log of a server; add -server, or give the client agent another directory",
        .0.display()
    )]
    DataOfServer(PathBuf),
    /// The named server has the same identity, and goes on in place of this one.
    #[error(
        "this server is a clone of {0}: one data directory is a copy of the other, and two servers must not cast one \
         vote. To make this one a new server, move its data directory away and start it without -bootstrap and \
         -node-id. If it is the original, do that with the other one, and delete the file `clone` in the data directory \
         here"
    )]
    Clone(String),
}

/// Why a running server or client agent cannot go on. The process must exit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FatalError {
    /// The log takes no more entries.
    #[error(transparent)]
    Log(#[from] consensus::FatalError),
    /// All the attempts that `-retry-max` allows have failed.
    #[error(
        "no node could be joined in {attempts} attempts (-retry-max{flag_suffix}): {reason}; check -retry-join{flag_suffix}"
    )]
    NotJoined {
        /// How many attempts were counted.
        attempts: u32,
        /// What went wrong in the last attempt.
        reason: String,
        /// `-wan` if the node was to join other datacenters, and otherwise empty.
        flag_suffix: &'static str,
    },
    /// The named server has the same identity, and goes on in place of this one.
    #[error("{}", StartError::Clone(.0.clone()))]
    Clone(String),
}
