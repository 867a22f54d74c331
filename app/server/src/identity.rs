//! What identifies this node across restarts, and is therefore kept in the data directory: its id.

use anyhow::Context;
use config::Config;
use os::files::{self, Draft};
use std::path::Path;
use std::{fs, io};
use uuid::Uuid;

/// The file in the data directory, as Consul names it.
pub(crate) const FILE: &str = "node-id";

/// Returns the id to use, and stores it: the configured one, otherwise the stored one, otherwise the random one.
///
/// If two processes start in the same new directory, both get the id of the first.
pub fn node_id(config: &Config) -> anyhow::Result<Uuid> {
    let Some(data) = config.data.as_deref() else { return Ok(config.node_id) };
    let file = data.join(FILE);
    let shown = file.display();
    crate::data_directory::prepare(data)
        .with_context(|| format!("cannot make {}", data.display()))?;
    check_owner(config, data)?;
    let line = format!("{}\n", config.node_id);
    if config.node_id_given {
        // A client agent also starts on a full or read-only disk.
        if !fs::read_to_string(&file).is_ok_and(|stored| stored == line) {
            files::replace(&file, line).with_context(|| format!("cannot write {shown}"))?;
        }
        return Ok(config.node_id);
    }
    if !file.exists() {
        create(&file, &line).with_context(|| format!("cannot write {shown}"))?;
    }

    let text = fs::read_to_string(&file).with_context(|| format!("cannot read {shown}"))?;
    if text.trim().is_empty() {
        // An empty file has no id to keep. A server has taken its id from its log above.
        files::replace(&file, line).with_context(|| format!("cannot write {shown}"))?;
        return Ok(config.node_id);
    }

    Uuid::parse_str(text.trim())
        .with_context(|| format!("{shown} holds no UUID; remove it to get a new id"))
}

/// Refuses another id for the log of a server. With it, a copy of a data directory would pass for a new server, and
/// cast the vote of the original a second time.
fn check_owner(config: &Config, data: &Path) -> anyhow::Result<()> {
    let Some(owner) = consensus::owner(data).map(Uuid::from_u128) else { return Ok(()) };
    let file = data.join(FILE);

    // Whoever wants a new ID for a copy deletes the file, so an empty one is an accident.
    if !config.node_id_given && file.exists() && !files::has_content(&file) {
        files::replace(&file, format!("{owner}\n"))
            .with_context(|| format!("cannot write {}", file.display()))?;
    }

    let stored = || fs::read_to_string(&file).ok()?.trim().parse().ok();
    let (id, remedy) = match config.node_id_given {
        true => (Some(config.node_id), "set node_id to that ID".to_owned()),
        false => (stored(), format!("write that ID into {}", file.display())),
    };
    anyhow::ensure!(
        id == Some(owner),
        "the log in {} belongs to the node with the ID {owner}, and this node does not have that ID; nothing changed. \
         If the directory is a copy of another server's, move it away and start without -bootstrap. If it is this \
         server's own, {remedy}",
        data.display()
    );
    Ok(())
}

/// Creates the file, unless another process was first.
fn create(file: &Path, line: &str) -> io::Result<()> {
    match Draft::beside(file)?.with(line)?.commit_new(file) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => files::sync_name(file),
        created => created,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{Raw, Use, resolve};

    #[test]
    fn an_id_is_kept_unless_it_is_configured() {
        let directory = tempfile::tempdir().expect("a directory");
        let config = || {
            let data_dir = Some(directory.path().to_owned());
            let raw = Raw { data_dir, bind_addr: Some("127.0.0.1".into()), ..Raw::default() };
            let raw = Raw { server: Some(true), bootstrap: Some(true), ..raw };
            resolve(raw, Use::Serve).expect("is taken")
        };
        let first = node_id(&config()).expect("is kept");
        assert_eq!(node_id(&config()).expect("is read"), first);
        let mut given = config();
        given.node_id_given = true;
        assert_eq!(node_id(&given).expect("is taken"), given.node_id);
        assert_eq!(node_id(&config()).expect("is read"), given.node_id);
        fs::write(directory.path().join(FILE), "nonsense").expect("written");
        assert!(node_id(&config()).is_err());

        for empty in ["", "\n"] {
            fs::write(directory.path().join(FILE), empty).expect("written");
            let new = node_id(&config()).expect("is replaced");

            assert_ne!(new, given.node_id);
            assert_eq!(node_id(&config()).expect("is read"), new);
        }
    }
}
