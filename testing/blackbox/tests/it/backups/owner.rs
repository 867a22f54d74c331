//! Commands that root runs on a data directory leave its files to the agent's user.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};

use anyhow::{Result, ensure};
use blackbox::files::tree;
use blackbox::setup::Site;
use blackbox::tools::skip;

const USER: u32 = 65534;

#[test]
#[ignore = "full tier: root"]
fn root_leaves_no_file_that_the_owner_cannot_read() -> Result<()> {
    if !nix::unistd::geteuid().is_root() {
        skip("only root can act as another user");
    }

    let site = Site::new()?;
    let mut server = site.first_server()?;

    let prepared = server.home().join("prepared");
    fs::create_dir(&prepared)?;
    chown(&prepared, Some(USER), Some(USER))?;
    server.rutter(&["operator", "secure", "-prepare=prepared", "-server"])?;
    ensure!(prepared.join("secure.json").exists());

    // The user cannot pass the parent of this directory.
    let data = server.dir().join("data");
    server.kill();
    tree(&data).iter().try_for_each(|path| chown(path, Some(USER), Some(USER)))?;
    server.rutter(&["operator", "raft", "recover", "-data-dir=node/data"])?;

    for path in [tree(&prepared), tree(&data)].concat() {
        let metadata = path.metadata()?;
        ensure!((metadata.uid(), metadata.gid()) == (USER, USER), "{}", path.display());
    }
    Ok(())
}
