//! Removes the table and the routes that a sink leaves in the kernel, so that connections survive the agent's end.

use crate::datapaths::TABLE;
use crate::kernel::Kernel;
use crate::routes::Routes;
use crate::settings::{Datapath, Options};
use gocompat::settings::Settings;
use integration::sink_review::{Cleanup, CleanupError, KERNEL_MARKER};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use tracing::info;

/// Removes the block's virtual IPs from the kernel.
pub fn clean_up(settings: &Settings) -> Result<Cleanup, CleanupError> {
    // A table there is another agent's.
    if !may_use_kernel(settings) {
        return Ok(Cleanup::default());
    }

    let note = match remove() {
        Ok(()) => "Removed the virtual IPs from the kernel.".to_owned(),
        // The agent of this user has probably lacked the capability too.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => format!(
            "Only root can remove virtual IPs from the kernel. If any remain, run `sudo nft delete table inet {TABLE}` \
             and `sudo ip route flush table local proto 114`."
        ),
        Err(error) => {
            return Err(CleanupError(format!(
                "cannot remove the virtual IPs from the kernel: {error}"
            )));
        }
    };
    Ok(Cleanup { notes: vec![note], files: Vec::new() })
}

/// Removes the virtual IPs of a block that the user has deleted, also if no agent ran at that time. Blocks.
///
/// Nothing would update them any more, so they would lead to instances that are long gone.
pub fn follow_block(block: Option<&Settings>, data: &Path) -> io::Result<()> {
    let marker = data.join(KERNEL_MARKER);

    match block {
        Some(settings) if may_use_kernel(settings) && !marker.exists() => {
            std::fs::write(marker, "")
        }
        None if marker.exists() => {
            match remove() {
                Ok(()) => {
                    info!("the sink is gone, so its virtual IPs were removed from the kernel")
                }
                // This agent could not write them either.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
                Err(error) => return Err(error),
            }
            std::fs::remove_file(marker)
        }
        _ => Ok(()),
    }
}

fn may_use_kernel(settings: &Settings) -> bool {
    let (options, _) = Options::of(settings);

    !options.is_loopback() && options.datapath != Datapath::None
}

fn remove() -> io::Result<()> {
    match Kernel::open(TABLE) {
        Ok(mut kernel) => kernel.remove()?,
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Err(error),
        // A kernel without nftables has no table.
        Err(_) => {}
    }

    match Routes::open(None)?.sync(&BTreeSet::new()).pop() {
        Some((_, error)) => Err(error),
        None => Ok(()),
    }
}
