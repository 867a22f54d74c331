//! Writes the data directory of a node that joins a secured cluster, by an invitation or by `operator secure -prepare`.

use crate::admission::Cache;
use crate::tls::issued::{self, Own};
use config::steps;
use model::acl::Secret;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

pub use cluster::invitations::{
    Applicant, Invitation, InvitationError, Patience, RedeemError, Welcome, redeem,
};
pub use model::acl::{InvitationId, InvitedRole};

/// A client agent later proves its name with the secret in this file.
const SECRET_FILE: &str = "node-secret";

/// The secret by which servers recognise this machine. It is created and synced at the first call.
pub fn machine_secret(directory: &Path) -> io::Result<Secret> {
    let file = directory.join(SECRET_FILE);
    match fs::read_to_string(&file) {
        Ok(stored) if !stored.is_empty() => return Ok(Secret(stored.into())),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(at(&file, &error)),
        _ => {}
    }

    let secret = uuid::Uuid::new_v4().to_string();
    os::files::replace(&file, &secret).map_err(|error| at(&file, &error))?;
    Ok(Secret(secret.into()))
}

/// Writes the gossip keys, the certificate and the security settings of an invited node.
pub fn write_welcome(data: &Path, welcome: &Welcome) -> io::Result<()> {
    let own = Own {
        roots: welcome.roots.clone(),
        peer_roots: welcome.peers.iter().map(|peer| peer.roots.as_str()).collect(),
        chain: welcome.chain.clone(),
        key: welcome.key.0.to_string(),
    };

    let mut files = welcome.files.clone();
    files.push((issued::FILE.to_owned(), own.text()));
    write_files(data, files).map(drop)
}

/// The ID with which a node will start; `None` if it gets a random one.
pub fn node_id(config: &config::Config) -> Option<uuid::Uuid> {
    if config.node_id_given {
        return Some(config.node_id);
    }

    let text = fs::read_to_string(config.data.as_ref()?.join(crate::identity::FILE)).ok()?;
    text.trim().parse().ok()
}

/// Whether a node that is set up could not reach its cluster with what it has, and so needs the files of this welcome.
///
/// `configured` are the addresses in its `retry_join`.
pub fn is_cut_off(data: &Path, configured: &[String], welcome: &Welcome) -> bool {
    let last_known = Cache::in_directory(data).servers();
    let knows_server =
        configured.iter().chain(&last_known).any(|it| welcome.gossip_addresses.contains(it));

    let has_roots = crate::data_directory::roots(data).is_ok_and(|roots| roots == welcome.roots);

    let keyring = welcome.files.iter().find(|(name, _)| name == config::KEYRING_FILE);
    let has_keys = keyring
        .is_none_or(|(name, text)| fs::read_to_string(data.join(name)).is_ok_and(|it| it == *text));

    !(knows_server && has_roots && has_keys)
}

/// Writes texts to their paths in a data directory, and returns the files. An error names its file.
///
/// The file with the steps is written last, so that it proves that the others exist.
pub fn write_files(data: &Path, mut files: Vec<(String, String)>) -> io::Result<Vec<PathBuf>> {
    for (name, _) in &files {
        if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(io::Error::other(format!("{name:?}: it is no file of a data directory")));
        }
    }
    files.sort_by_key(|(name, _)| name == steps::FILE);

    let mut written = Vec::new();
    for (name, text) in files {
        let file = data.join(name);
        os::files::replace(&file, text).map_err(|error| at(&file, &error))?;
        written.push(file);
    }
    Ok(written)
}

fn at(file: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", file.display()))
}
