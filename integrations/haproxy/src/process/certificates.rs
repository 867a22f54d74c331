//! Certificates that HAProxy cannot use, and copies of those that it has used.
//!
//! A reload reads them all again, so without a copy one that has disappeared or is only half written would stop all
//! reloads.

use super::run_directory::short_hash;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// A certificate that HAProxy cannot use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BadCertificate {
    /// Why.
    pub reason: String,
    /// A copy of its last good version.
    pub copy: Option<PathBuf>,
    /// When it was changed last; `None` if it is missing.
    modified: Option<SystemTime>,
}

impl BadCertificate {
    /// One without a copy, which HAProxy has rejected with this message.
    pub fn new(path: &str, message: &str) -> BadCertificate {
        let modified = modified(path);
        let reason = if modified.is_some() { message } else { "it does not exist" };
        BadCertificate { reason: reason.to_owned(), copy: None, modified }
    }

    /// Whether its file did not exist.
    pub fn is_missing(&self) -> bool {
        self.modified.is_none()
    }

    /// Whether it is another one now, which may be good.
    pub fn has_changed(&self, path: &str) -> bool {
        modified(path) != self.modified
    }
}

fn modified(path: &str) -> Option<SystemTime> {
    fs::metadata(path).and_then(|metadata| metadata.modified()).ok()
}

/// The largest file that is copied, in bytes.
const MAX_FILE: u64 = 10 << 20;

/// The most files of a directory that are copied.
const MAX_FILES: usize = 10_000;

/// The copies, in a directory that nobody else can read.
#[derive(Debug, Clone)]
pub struct Copies {
    directory: PathBuf,
}

impl Copies {
    /// The copies in this directory, which need not exist yet.
    pub fn new(directory: PathBuf) -> Copies {
        Copies { directory }
    }

    /// Those of the certificates that are missing or that HAProxy has rejected, for which `rejected` has its messages.
    pub fn bad<'a>(
        &self,
        certificates: impl Iterator<Item = &'a str>,
        rejected: &BTreeMap<String, String>,
    ) -> BTreeMap<String, BadCertificate> {
        let bad = certificates.filter_map(|path| {
            let modified = modified(path);
            // Relative paths begin in a directory that the configuration defines.
            let is_missing = modified.is_none() && path.starts_with('/');
            let reason = match rejected.get(path) {
                Some(message) => message.clone(),
                None => is_missing.then(|| "it does not exist".to_owned())?,
            };
            let copy = Some(self.place(path)).filter(|copy| copy.exists());
            Some((path.to_owned(), BadCertificate { reason, copy, modified }))
        });
        bad.collect()
    }

    /// Copies the certificates that HAProxy has loaded, and removes the copies of those that are not used.
    pub fn keep(
        &self,
        used: &BTreeSet<String>,
        bad: &BTreeMap<String, BadCertificate>,
    ) -> io::Result<()> {
        os::files::create_directory(&self.directory)?;
        let places: BTreeSet<PathBuf> = used.iter().map(|path| self.place(path)).collect();
        for copy in fs::read_dir(&self.directory)?.flatten().map(|entry| entry.path()) {
            if !places.contains(&copy) {
                let _ = fs::remove_file(&copy).or_else(|_| fs::remove_dir_all(&copy));
            }
        }
        let good = used.iter().filter(|path| !bad.contains_key(*path));
        good.flat_map(|path| self.files(path)).try_for_each(|file| file.keep())
    }

    /// Copies the good certificates that have no copy yet, before HAProxy loads them: one may disappear as soon as it
    /// is served. Other copies must stay as HAProxy has loaded them, in case the reload fails.
    pub fn keep_new(
        &self,
        used: &BTreeSet<String>,
        bad: &BTreeMap<String, BadCertificate>,
    ) -> io::Result<()> {
        os::files::create_directory(&self.directory)?;
        let is_new = |path: &&String| !bad.contains_key(*path) && !self.place(path).exists();
        used.iter()
            .filter(is_new)
            .flat_map(|path| self.files(path))
            .try_for_each(|file| file.keep())
    }

    /// The files of a certificate: itself, or those of a directory. None if it does not exist.
    pub fn files(&self, certificate: &str) -> Vec<CertificateFile> {
        let path = PathBuf::from(certificate);
        let copy = self.place(certificate);
        if !path.is_dir() {
            let file = CertificateFile { path, copy };
            return if file.path.exists() { vec![file] } else { Vec::new() };
        }
        let entries = fs::read_dir(&path).into_iter().flatten().flatten().take(MAX_FILES);
        // HAProxy ignores hidden files, too.
        let names = entries.map(|entry| entry.file_name());
        let names = names.filter(|name| !name.as_encoded_bytes().starts_with(b"."));
        let files =
            names.map(|name| CertificateFile { path: path.join(&name), copy: copy.join(name) });
        files.filter(|file| file.path.is_file()).collect()
    }

    fn place(&self, certificate: &str) -> PathBuf {
        self.directory.join(format!("{}.pem", short_hash(certificate.as_bytes())))
    }
}

/// A file of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFile {
    /// Where it is. HAProxy has it under this name.
    pub path: PathBuf,
    copy: PathBuf,
}

impl CertificateFile {
    /// Copies it, as HAProxy has loaded it.
    pub fn keep(&self) -> io::Result<()> {
        self.copy.parent().map_or(Ok(()), os::files::create_directory)?;
        copy_file(&self.path, &self.copy)
    }

    /// Whether there is a copy that has another content.
    pub fn differs_from_copy(&self) -> bool {
        fs::read(&self.copy).is_ok_and(|copy| !fs::read(&self.path).is_ok_and(|file| file == copy))
    }
}

/// Copies a file if its content has changed.
fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    if fs::metadata(from)?.len() > MAX_FILE {
        return Ok(());
    }
    let content = fs::read(from)?;
    if fs::read(to).is_ok_and(|present| present == content) {
        return Ok(());
    }
    os::files::replace(to, content)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_certificate_that_cannot_be_used_has_a_private_copy_of_its_last_good_version() {
        let place = tempfile::tempdir().unwrap();
        let path = |name: &str| place.path().join(name).to_str().unwrap().to_owned();
        let file = path("a.pem");
        let directory = path("all");
        let never = path("never");
        fs::write(&file, "a").unwrap();
        fs::create_dir(&directory).unwrap();
        fs::write(path("all/b.pem"), "b").unwrap();
        let copies = Copies::new(place.path().join("copies"));
        let used = BTreeSet::from([file.clone(), directory.clone(), never.clone()]);
        let bad = |rejected: &BTreeMap<String, String>| {
            copies.bad(used.iter().map(String::as_str), rejected)
        };

        let found = bad(&BTreeMap::new());
        assert_eq!(found.keys().collect::<Vec<_>>(), [&never]);
        assert!(found[&never].copy.is_none() && !found[&never].has_changed(&never));
        copies.keep(&used, &found).unwrap();

        fs::write(&file, "half").unwrap();
        fs::remove_dir_all(&directory).unwrap();
        let found = bad(&BTreeMap::from([(file.clone(), "no".into())]));
        copies.keep(&used, &found).unwrap();
        assert_eq!((found.len(), found[&file].reason.as_str()), (3, "no"));
        let copy = found[&file].copy.as_ref().unwrap();
        assert_eq!(fs::read_to_string(copy).unwrap(), "a");
        assert_eq!(fs::metadata(copy).unwrap().permissions().mode() & 0o777, 0o600);
        let copy = found[&directory].copy.as_ref().unwrap();
        assert_eq!(fs::read_to_string(copy.join("b.pem")).unwrap(), "b");

        fs::write(&never, "new").unwrap();
        assert!(found[&never].has_changed(&never) && !found[&file].has_changed(&file));
        copies.keep(&BTreeSet::new(), &BTreeMap::new()).unwrap();
        assert_eq!(fs::read_dir(place.path().join("copies")).unwrap().count(), 0);
    }

    #[test]
    fn a_new_certificate_that_disappears_during_the_reload_has_a_copy() {
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join("a.pem").to_str().unwrap().to_owned();
        let copies = Copies::new(place.path().join("copies"));
        let used = BTreeSet::from([file.clone()]);
        let none = BTreeMap::new();
        for version in ["first", "not loaded"] {
            fs::write(&file, version).unwrap();
            copies.keep_new(&used, &none).unwrap();
        }
        fs::remove_file(&file).unwrap();
        copies.keep(&used, &none).unwrap();
        let found = copies.bad([file.as_str()].into_iter(), &BTreeMap::new());
        assert_eq!(fs::read_to_string(found[&file].copy.as_ref().unwrap()).unwrap(), "first");
    }
}
