//! The address that a node advertised at its last start, as a file in the data directory.
//!
//! The file is only a hint: without it, or if it is damaged, the node chooses its address again.

use std::net::IpAddr;
use std::path::Path;
use std::{fs, io};

const FILE: &str = "advertised-address";

/// Makes the node prefer this address at its next start.
pub fn store(data_dir: &Path, address: IpAddr) -> io::Result<()> {
    if !net::host::is_worth_keeping(address) || load(data_dir) == Some(address) {
        return Ok(());
    }

    os::files::replace(&data_dir.join(FILE), format!("{address}\n"))
}

/// The address of the last start; `None` if the file is missing or damaged.
pub fn load(data_dir: &Path) -> Option<IpAddr> {
    fs::read_to_string(data_dir.join(FILE)).ok()?.trim().parse().ok()
}
