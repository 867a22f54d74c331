//! Removes the table and the routes that a sink leaves in the kernel, so that connections survive the agent's end.

use crate::datapaths::TABLE;
use crate::kernel::Kernel;
use crate::routes::Routes;
use crate::settings::{Datapath, Options};
use gocompat::settings::Settings;
use integration::sink_review::{Cleanup, CleanupError};
use std::collections::BTreeSet;
use std::io;

/// Removes the block's virtual IPs from the kernel.
pub fn clean_up(settings: &Settings) -> Result<Cleanup, CleanupError> {
    let (options, _) = Options::of(settings);

    // Such a sink writes nothing to the kernel, so a table there is another agent's.
    if options.is_loopback() || options.datapath == Datapath::None {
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
