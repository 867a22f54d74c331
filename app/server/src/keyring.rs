//! The keys for messages between members, kept in the data directory as Consul keeps them.
//!
//! Once the file exists, it overrides the configured key, because an operator may have replaced that key in the whole
//! cluster. The first key encrypts, all decrypt.
//!
//! The version of the last change is in a second file, so that the first has Consul's format. It is written after the
//! keys: with a version that is too low, a node only takes the same keys from another one again.
//!
//! Source: Consul, `agent/keyring.go`.

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::KEYRING_FILE;
use config::{Config, decode_key};
use gossip::{Key, Keyring, Keys};
use os::files::replace;
use std::path::{Path, PathBuf};
use std::{fs, io};
use tracing::warn;

/// Whether a start would take the keys from the data directory instead of the configuration.
pub fn is_stored(config: &Config) -> bool {
    let has_file = config.data.as_ref().is_some_and(|data| data.join(KEYRING_FILE).exists());
    config.members.keyring_file && has_file
}

/// The keys to use; none if messages are not encrypted.
pub fn load(config: &Config) -> anyhow::Result<Keys> {
    let configured = config.members.key.clone();
    let data = match &config.data {
        Some(data) if config.members.keyring_file => data,
        _ => return Ok(Vec::from_iter(configured).into()),
    };

    let file = data.join(KEYRING_FILE);
    // Without a configured key, an empty file must not turn the encryption off.
    let is_stored =
        if configured.is_some() { os::files::has_content(&file) } else { file.exists() };
    let keyring = if is_stored {
        read(&file).with_context(|| format!("cannot use {}", file.display()))?
    } else {
        let keyring = Keyring { keys: Vec::from_iter(configured.clone()), version: 0 };
        let needs_key = config.secured.has(config::steps::Step::UseKey);
        ensure!(
            configured.is_some() || !needs_key,
            "{} is missing; copy it from another node",
            file.display()
        );
        if configured.is_some() {
            begin(&file, &keyring).with_context(|| format!("cannot write {}", file.display()))?;
        }
        keyring
    };
    if configured.is_some_and(|key| !keyring.keys.contains(&key)) {
        let file = file.display();
        warn!(%file, "the keyring does not have the configured key, and is used without it");
    }
    let store =
        move |new: &Keyring| if new.version == 0 { begin(&file, new) } else { write(&file, new) };
    let keys = Keys::new(keyring, Some(Box::new(store)));
    keys.set_plain(config.secured.plain());
    Ok(keys)
}

fn version_file(file: &Path) -> PathBuf {
    file.with_extension("version")
}

fn read(file: &Path) -> anyhow::Result<Keyring> {
    let texts: Vec<String> = serde_json::from_slice(&fs::read(file)?)
        .context("it is damaged; copy it from another node")?;
    ensure!(!texts.is_empty(), "it has no keys; copy it from another node");
    let keys = texts.iter().map(|text| decode_key(text)).collect::<Result<_, _>>()?;
    let version = fs::read_to_string(version_file(file)).ok().and_then(|it| it.trim().parse().ok());
    Ok(Keyring { keys, version: version.unwrap_or(0) })
}

/// Writes the configured key. The version of a keyring that an operator has deleted must not stay for it.
fn begin(file: &Path, keyring: &Keyring) -> io::Result<()> {
    if version_file(file).exists() {
        replace(&version_file(file), "0\n")?;
    }
    write(file, keyring)
}

/// The text of the file.
pub fn text(keyring: &Keyring) -> String {
    let text = |key: &Key| STANDARD.encode(key.bytes());
    keyring.keys.iter().map(text).collect::<serde_json::Value>().to_string()
}

/// Stores the keys and their version.
pub fn write(file: &Path, keyring: &Keyring) -> io::Result<()> {
    replace(file, text(keyring))?;
    match keyring.version {
        0 => Ok(()),
        version => replace(&version_file(file), format!("{version}\n")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{Raw, Use, resolve};
    use std::os::unix::fs::PermissionsExt;

    fn config(data: &Path, key: Option<&str>, keyring_file: bool) -> Config {
        let raw = Raw {
            data_dir: Some(data.to_owned()),
            bind_addr: Some("127.0.0.1".into()),
            server: Some(true),
            bootstrap: Some(true),
            encrypt: key.map(str::to_owned),
            disable_keyring_file: Some(!keyring_file),
            ..Raw::default()
        };
        resolve(raw, Use::Serve).expect("a valid configuration")
    }

    #[test]
    fn the_keys_in_the_data_directory_override_the_configured_one() {
        let directory = tempfile::tempdir().expect("a directory");
        let one = "i0P+gFTkLPg0h53eNYjydg==";
        let other = "AAAAAAAAAAAAAAAAAAAAAA==";
        let load = |key, file| {
            load(&config(directory.path(), key, file)).expect("readable keys").keyring().keys
        };
        let key = |text| decode_key(text).expect("a key");
        assert_eq!(load(None, true), []);
        assert_eq!(load(Some(one), false), [key(one)]);
        let file = directory.path().join(KEYRING_FILE);
        assert!(!file.exists());
        assert_eq!(load(Some(one), true), [key(one)]);
        assert_eq!(fs::read_to_string(&file).expect("written"), format!("[\"{one}\"]"));
        let mode = fs::metadata(&file).expect("written").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(load(None, true), [key(one)]);
        assert_eq!(load(Some(other), true), [key(one)]);
        fs::write(&file, format!("[\"{other}\", \"{one}\"]")).expect("written");
        assert_eq!(load(Some(one), true), [key(other), key(one)]);
        let version = |key| {
            super::load(&config(directory.path(), key, true)).expect("keys").keyring().version
        };
        write(&file, &Keyring { keys: vec![key(one), key(other)], version: 3 }).expect("written");
        assert_eq!((load(None, true), version(None)), (vec![key(one), key(other)], 3));
        fs::remove_file(&file).expect("removed");
        assert_eq!((version(Some(other)), version(None)), (0, 0));
        fs::write(&file, "[]").expect("written");
        assert!(super::load(&config(directory.path(), None, true)).is_err());
    }
}
