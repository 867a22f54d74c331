//! The directory for HAProxy's sockets, its process id and the copies of certificates.
//!
//! It is the same after a restart, so that a running HAProxy is found again.

use sha1::{Digest, Sha1};
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The longest path: unix sockets have at most 107 bytes, and HAProxy adds `.PID.tmp` to a name while it opens it.
const MAX_LENGTH: usize = 107 - "/haproxy.sock.4194304.tmp".len();

/// Creates the directory: the one that is set, else one for this configuration file where it is possible.
pub fn create(set: Option<&Path>, config: &Path) -> Result<PathBuf, String> {
    if let Some(directory) = set {
        return open(directory)
            .map_err(|why| format!("{}: {why}; change `run_dir`", directory.display()));
    }
    let name = format!("haproxy-{}", short_hash(config.as_os_str().as_encoded_bytes()));
    let own = format!("rutter-{}", nix::unistd::geteuid());
    let of_user = std::env::var_os("XDG_RUNTIME_DIR")
        .map(|directory| PathBuf::from(directory).join("rutter"));
    let places = [Some("/run/rutter".into()), of_user, Some(std::env::temp_dir().join(own))];
    let mut errors = Vec::new();
    for place in places.into_iter().flatten() {
        match open(&place).and_then(|place| open(&place.join(&name))) {
            Ok(directory) => return Ok(directory),
            Err(why) => errors.push(format!("{}: {why}", place.display())),
        }
    }
    Err(format!("no directory for HAProxy's sockets: {}; set `run_dir`", errors.join(", ")))
}

/// A name for something with a long one.
pub fn short_hash(name: &[u8]) -> String {
    hex::encode(&Sha1::digest(name)[..8])
}

/// Creates one directory that nobody else can use, or checks that it is one.
fn open(directory: &Path) -> Result<PathBuf, String> {
    if directory.as_os_str().len() > MAX_LENGTH {
        return Err(format!("the path is longer than {MAX_LENGTH} bytes"));
    }
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error.to_string()),
        _ => {}
    }
    let metadata = fs::symlink_metadata(directory).map_err(|error| error.to_string())?;
    if !metadata.is_dir() {
        return Err("it is not a directory".into());
    }
    if metadata.uid() != nix::unistd::geteuid().as_raw() {
        return Err("it belongs to another user".into());
    }
    if metadata.mode() & 0o077 != 0 {
        fs::set_permissions(directory, Permissions::from_mode(0o700))
            .map_err(|error| error.to_string())?;
    }
    Ok(directory.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_is_private_and_the_same_after_a_restart() {
        let place = tempfile::tempdir().unwrap();
        let set = place.path().join("run");
        let first = create(Some(&set), Path::new("/etc/haproxy/haproxy.cfg")).unwrap();
        assert_eq!(fs::metadata(&first).unwrap().mode() & 0o777, 0o700);
        assert_eq!(create(Some(&set), Path::new("/etc/haproxy/haproxy.cfg")), Ok(first));
    }

    #[test]
    fn a_directory_that_cannot_be_used_is_reported() {
        let place = tempfile::tempdir().unwrap();
        let check = |directory: PathBuf, expected: &str| {
            let error = create(Some(&directory), Path::new("a")).unwrap_err();
            assert!(error.contains(expected) && error.contains("run_dir"), "{error}");
        };
        fs::write(place.path().join("file"), "").unwrap();
        check(place.path().join("file"), "not a directory");
        check(place.path().join("no/run"), "No such file");
        check(place.path().join("a".repeat(100)), "longer than");
    }
}
