//! Makes a server the only one of its cluster, after the others were lost.
//!
//! The server must not run. It gets a new cluster's ID, so that the lost servers, if they return with
//! their data, cannot change its log, and an entry with which it is the only server.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, mpsc};

use openraft::BasicNode;
use tracing::info;

use crate::data_directory::{Identity, claim, identify};
use crate::disk::{Disk, RealDisk};
use crate::error::StartError;
use crate::log::{Chunks, Done, Mark, Wal, inspect};
use crate::options::Limits;
use crate::snapshot;
use crate::types::{Entry, Membership, Payload, Vote, log_id, term_of};

/// Makes the server with this data directory the only one of a new cluster, with all data that it has.
///
/// It may lack the last writes that were acknowledged, if it was not among the servers that had them.
/// The other servers need empty data directories to join it. `format` is
/// [`Options::format`](crate::Options::format).
///
/// # Errors
/// After an error, the call can be repeated.
pub fn recover(data: &Path, format: u32) -> Result<(), StartError> {
    let fail =
        |doing: &'static str| move |source| StartError::Io { doing, path: data.to_owned(), source };
    data.join("identity").metadata().map_err(fail("find a server's data in"))?;
    let _lock = claim(data)?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(data.to_owned()));
    let identity = identify(disk.clone(), Identity::random(true)?, format)?;
    let mark = Arc::new(Mark::load(disk.clone(), Arc::default()).map_err(fail("read"))?);
    let log = data.join("log");
    let limits = Limits::default();
    inspect(&log, &limits, mark.position())?;
    let mut wal = Chunks::open(&log, &limits, mark.clone()).map_err(fail("open the log in"))?;
    let state = wal.state();
    let last = state.last.ok_or_else(|| StartError::Engine("it is in no cluster".into()))?;
    let newest = snapshot::newest_index(disk.as_ref()).map_err(fail("list the snapshots in"))?;
    if newest > last.index {
        let problem = "it was stopped while it received a snapshot; start and stop it, then retry";
        return Err(StartError::Engine(problem.into()));
    }
    identity.succeed_cluster().map_err(fail("write the identity in"))?;
    let Identity { cluster, node, .. } = identity.get();
    snapshot::relabel(disk.as_ref(), cluster).map_err(fail("write the snapshots in"))?;
    let term = state.vote.map_or(0, |vote| vote.leader_id.term).max(term_of(&last)) + 1;
    let nodes = BTreeMap::from([(node, BasicNode::new(""))]);
    let alone = Membership::new(vec![BTreeSet::from([node])], nodes)
        .map_err(|error| StartError::Engine(error.to_string()))?;
    let entry = Entry { log_id: log_id(term, last.index + 1), payload: Payload::Membership(alone) };
    let write = || {
        synced(|done| wal.save_vote(&Vote::new(term, node), done))?;
        synced(|done| wal.append(vec![entry], done))?;
        wal.close()?;
        mark.write(true)
    };
    write().map_err(fail("write the log in"))?;
    info!(index = last.index + 1, "this server is the only one of its cluster");
    Ok(())
}

/// Waits until a write is synced.
fn synced(write: impl FnOnce(Done) -> io::Result<()>) -> io::Result<()> {
    let (sender, receiver) = mpsc::channel();
    write(Box::new(move |result| {
        let _the_receiver_waits = sender.send(result);
    }))?;
    receiver.recv().unwrap_or_else(|_| Err(io::Error::other("the log was closed")))
}
