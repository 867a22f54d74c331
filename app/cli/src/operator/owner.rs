//! Lets root change a data directory as the user of its agent, who could not read root's private files.
//!
//! The process changes its user, instead of changing the owner of the files afterwards. So an interruption leaves no file
//! to root, and a link in the directory cannot make root write elsewhere.

use anyhow::Context;
use nix::unistd::{Gid, Uid, getegid, geteuid, setegid, seteuid};
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Entries that only an agent creates. They name its user even if the directory is a volume of another user.
const OF_AGENT: [&str; 2] = ["node-id", "log"];

/// Runs `work` as the agent's user if this process is root's. `work` gets the path by which it reaches the directory.
///
/// This may change the current directory of the process.
pub fn as_agent_of<T>(
    data: &Path,
    work: impl FnOnce(&Path) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let owned = owned_by_agent(data).filter(|it| geteuid().is_root() && it.uid() != 0);
    let Some(owned) = owned else { return work(data) };

    let user = owned.uid();
    let shown = data.display();
    let own_group = getegid();
    let absolute = std::path::absolute(data)?;

    // The user may be unable to pass the parents of the directory, as with the volume of a container.
    std::env::set_current_dir(data).with_context(|| format!("cannot enter {shown}"))?;
    setegid(Gid::from_raw(owned.gid())).and_then(|()| seteuid(Uid::from_raw(user))).with_context(
        || format!("cannot become the user {user}, who owns {shown}; run the command as that user"),
    )?;

    let result = work(if absolute.is_dir() { &absolute } else { Path::new(".") });

    seteuid(Uid::from_raw(0))?;
    setegid(own_group)?;
    result.map_err(|error| anyhow::anyhow!("{error:#} (as the user {user}, who owns the data)"))
}

fn owned_by_agent(data: &Path) -> Option<Metadata> {
    let entry = OF_AGENT.iter().find_map(|name| fs::symlink_metadata(data.join(name)).ok());

    match entry {
        // A link could name any user's file.
        Some(entry) if !entry.is_symlink() => Some(entry),
        _ => fs::metadata(data).ok(),
    }
}
