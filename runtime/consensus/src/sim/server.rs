//! Starts a server on a simulated disk, in the same order as on a real one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;

use super::disk::SimDisk;
use super::runtime::Sim;
use super::wal::SimWal;
use crate::data_directory::{Identity, identify};
use crate::disk::Disk;
use crate::engine::{Parts, run};
use crate::error::StartError;
use crate::fsm::Fsm;
use crate::handle::Consensus;
use crate::log::{Mark, Wal};
use crate::options::{Limits, Options, Origin};
use crate::shared::EngineState;
use crate::snapshot::Snapshots;
use crate::space::Space;

/// The free space below which a simulated server rejects proposals.
pub const RESERVE: u64 = 1000;

/// Limits that are reached with a few commands.
pub fn small_limits() -> Limits {
    Limits {
        snapshot_log_bytes: 7000,
        disk_reserve_bytes: RESERVE,
        queue_entries: 12,
        apply_entries: 4,
        leader_wait: Duration::from_millis(300),
        ..Limits::default()
    }
}

/// Starts a server, like [`start`](crate::start()), but on a simulated disk and runtime.
pub fn start(
    disk: SimDisk,
    options: Options,
    fsm: Box<dyn Fsm>,
) -> BoxFuture<'static, Result<Consensus, StartError>> {
    Box::pin(async move { run::<Sim>(open(&disk, options, fsm)?).await })
}

/// Opens the files, as `open_files` does for a real directory.
pub(super) fn open(
    disk: &SimDisk,
    options: Options,
    mut fsm: Box<dyn Fsm>,
) -> Result<Parts, StartError> {
    let fail = |doing| move |source| StartError::Io { doing, path: "/sim".into(), source };
    let Options { format, format_of, address, origin, transport, timing, limits, .. } = options;
    let disk_here: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut random = disk.random();
    let fresh = Identity::new(random.next_u64().into(), random.next_u64(), origin == Origin::Wait);
    let identity = identify(disk_here.clone(), fresh, format)?;
    let space = Space::new(disk_here.clone(), limits.disk_reserve_bytes);
    space.prepare().map_err(fail("prepare"))?;
    let wake = Arc::new(Notify::new());
    let mark = Mark::load(disk_here.clone(), wake.clone()).map_err(fail("mark"))?;
    let mark = Arc::new(mark);
    let wal = SimWal::open(disk, mark.clone()).map_err(fail("log"))?;
    let snapshots = Snapshots::in_files(disk_here, identity.clone());
    let state = wal.state();
    let purged = state.purged.as_ref();
    let last = state.last.as_ref();
    let recovered = snapshots.recover(fsm.as_mut(), purged, last, identity.get().node)?;
    Ok(Parts {
        identity,
        format_of,
        fsm,
        wal: Box::new(wal),
        snapshots,
        recovered,
        shared: EngineState::new(Some("/sim".into()), Some(space), wake),
        mark: Some(mark),
        lock: None,
        address,
        origin,
        transport,
        timing,
        limits,
    })
}
