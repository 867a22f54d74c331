//! Certificates that HAProxy cannot use, and copies of those that it has used.
//!
//! A reload reads them all again, so without a copy one that has disappeared or is only half written would stop all
//! reloads.

use super::bind_lines::{BindLine, Unusable};
use super::run_directory::short_hash;
use crate::settings::DEFAULT_CERTIFICATE;
use crate::sites::leaf::{Leaf, now};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The cause of findings about a certificate that HAProxy cannot use.
pub const CAUSE: &str = "certificate cannot be used";

/// A certificate that HAProxy cannot use.
#[derive(Debug, Clone)]
pub struct BadCertificate {
    /// Why.
    pub reason: String,
    /// A copy of its last good version.
    pub copy: Option<PathBuf>,
    /// Its files as they were when it was judged; empty if it was missing.
    stamps: Vec<Stamp>,
    /// Those in its files that were not valid yet then.
    ahead: Vec<Leaf>,
}

impl BadCertificate {
    /// One without a copy, which HAProxy has rejected with this message.
    pub fn new(path: &str, message: &str) -> BadCertificate {
        let unreadable =
            fs::File::open(path).err().map(|error| format!("it cannot be read: {error}"));
        let reason = absence(path).or(unreadable).unwrap_or_else(|| message.to_owned());

        let files = entries(Path::new(path)).chain([path.into()]);
        let ahead =
            files.filter_map(|it| Leaf::read(&it)).filter(|it| it.lies_ahead(now())).collect();

        BadCertificate { reason, copy: None, stamps: stamps(path), ahead }
    }

    /// Whether its file did not exist.
    pub fn is_missing(&self) -> bool {
        self.stamps.is_empty()
    }

    /// Whether something has happened to it that may have made it good.
    pub fn has_changed(&self, path: &str) -> bool {
        stamps(path) != self.stamps || self.ahead.iter().any(|leaf| !leaf.lies_ahead(now()))
    }
}

/// Why there is no certificate at a path, if there is none.
pub fn absence(path: &str) -> Option<String> {
    // Relative paths begin in a directory that the configuration defines.
    if !path.starts_with('/') {
        return None;
    }

    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Some("it does not exist".to_owned())
        }
        Err(error) => Some(format!("it cannot be read: {error}")),
        // HAProxy's own message about an empty directory does not name it.
        Ok(found) if found.is_dir() && entries(Path::new(path)).next().is_none() => {
            Some("the directory has no certificate that can be read".to_owned())
        }
        Ok(_) => None,
    }
}

/// The files in a directory of certificates; none if it is no directory.
pub fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten().take(MAX_FILES);

    // HAProxy ignores hidden files, too.
    let visible = all.filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    visible.map(|entry| entry.path()).filter(|path| path.is_file())
}

/// What changes when a file is written or replaced, or gets another owner or other permissions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Stamp {
    inode: u64,
    changed_seconds: i64,
    changed_nanoseconds: i64,
    length: u64,
}

/// The stamps of everything that HAProxy reads for a certificate: the file and its separate key, or a directory's files.
fn stamps(path: &str) -> Vec<Stamp> {
    let stamp = |path: PathBuf| {
        let found = fs::metadata(path).ok()?;
        Some(Stamp {
            inode: found.ino(),
            changed_seconds: found.ctime(),
            changed_nanoseconds: found.ctime_nsec(),
            length: found.len(),
        })
    };
    let Some(own) = stamp(path.into()) else { return Vec::new() };

    let others = entries(Path::new(path)).chain([format!("{path}.key").into()]);

    let mut stamps: Vec<Stamp> = others.filter_map(stamp).chain([own]).collect();
    stamps.sort();
    stamps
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
            let message = rejected.get(path).cloned().or_else(|| absence(path))?;

            let copy = Some(self.place(path)).filter(|copy| copy.exists());
            Some((path.to_owned(), BadCertificate { copy, ..BadCertificate::new(path, &message) }))
        });
        bad.collect()
    }

    /// For each line with a new certificate that cannot be used: copies of the certificates that the line has lost since it
    /// was `loaded`. So a mistyped path takes no site away.
    pub fn stand_ins(
        &self,
        binds: &[BindLine],
        loaded: &[BindLine],
        bad: &BTreeMap<String, BadCertificate>,
    ) -> BTreeMap<(String, String), Vec<PathBuf>> {
        // Going back to the default is how an operator takes the certificates away.
        let is_lost = |path: &str| {
            path != DEFAULT_CERTIFICATE && bad.get(path).is_some_and(|it| it.copy.is_none())
        };
        let mut stand_ins = BTreeMap::new();

        for bind in binds.iter().filter(|bind| bind.certificates().any(is_lost)) {
            let Some(before) = loaded.iter().find(|line| line.has_place_of(bind)) else { continue };

            let named: Vec<PathBuf> = bind.certificates().map(|path| self.place(path)).collect();
            let copies = before.certificates().map(|path| self.place(path));
            let copies: Vec<PathBuf> =
                copies.filter(|copy| copy.exists() && !named.contains(copy)).collect();

            if !copies.is_empty() {
                stand_ins.insert((bind.section.clone(), bind.address().to_owned()), copies);
            }
        }
        stand_ins
    }

    /// Copies the certificates that HAProxy has loaded, and removes the copies of those that are not used.
    pub fn keep(&self, used: &BTreeSet<String>, unusable: &Unusable) -> io::Result<()> {
        os::files::create_directory(&self.directory)?;

        let mut places: BTreeSet<PathBuf> = used.iter().map(|path| self.place(path)).collect();
        places.extend(unusable.stand_ins.values().flatten().cloned());
        for copy in fs::read_dir(&self.directory)?.flatten().map(|entry| entry.path()) {
            if !places.contains(&copy) {
                let _ = fs::remove_file(&copy).or_else(|_| fs::remove_dir_all(&copy));
            }
        }

        let good = used.iter().filter(|path| !unusable.certificates.contains_key(*path));
        for certificate in good {
            let files = self.files(certificate);
            files.iter().try_for_each(CertificateFile::keep)?;

            // A file that was removed from a directory must not return when the copy is needed.
            let removed = self.loaded_files(certificate).into_iter().filter(|it| !it.path.exists());
            if !files.is_empty() {
                removed.into_iter().try_for_each(|file| fs::remove_file(file.copy))?;
            }
        }
        Ok(())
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

        let with_copy =
            |path: PathBuf| Some(CertificateFile { copy: copy.join(path.file_name()?), path });
        entries(&path).filter_map(with_copy).collect()
    }

    /// The files of a certificate as HAProxy has loaded them, of which only the copies may be left.
    pub fn loaded_files(&self, certificate: &str) -> Vec<CertificateFile> {
        let path = PathBuf::from(certificate);
        let copy = self.place(certificate);
        if !copy.is_dir() {
            return vec![CertificateFile { path, copy }];
        }

        let with_path =
            |copy: PathBuf| Some(CertificateFile { path: path.join(copy.file_name()?), copy });
        let mut files: Vec<CertificateFile> = entries(&copy).filter_map(with_path).collect();
        files.sort_by(|one, other| one.path.cmp(&other.path));
        files
    }

    /// Where the copy of a certificate is. A copy is its own.
    fn place(&self, certificate: &str) -> PathBuf {
        if Path::new(certificate).starts_with(&self.directory) {
            return certificate.into();
        }

        self.directory.join(format!("{}.pem", short_hash(certificate.as_bytes())))
    }
}

/// A file of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFile {
    /// Where it is. HAProxy has it under this name.
    pub path: PathBuf,
    /// Where the version is that HAProxy has loaded.
    pub copy: PathBuf,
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

    fn unusable(certificates: &BTreeMap<String, BadCertificate>) -> Unusable {
        Unusable { certificates: certificates.clone(), ..Unusable::default() }
    }

    #[test]
    fn other_permissions_or_a_new_key_give_a_certificate_another_chance() {
        let place = tempfile::tempdir().unwrap();
        let directory = place.path().to_str().unwrap();
        let file = format!("{directory}/a.pem");
        fs::write(&file, "a").unwrap();

        for path in [&*file, directory] {
            let bad = BadCertificate::new(path, "no");
            assert!(!bad.has_changed(path));

            // The kernel's clock for files ticks only every few milliseconds.
            crate::process::tests::edge::wait("the change is noticed", || {
                fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
                bad.has_changed(path)
            });
        }

        let bad = BadCertificate::new(&file, "it has no key");
        fs::write(format!("{file}.key"), "key").unwrap();
        assert!(bad.has_changed(&file));
    }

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
        copies.keep(&used, &unusable(&found)).unwrap();

        fs::write(&file, "half").unwrap();
        fs::remove_dir_all(&directory).unwrap();
        let found = bad(&BTreeMap::from([(file.clone(), "no".into())]));
        copies.keep(&used, &unusable(&found)).unwrap();
        assert_eq!((found.len(), found[&file].reason.as_str()), (3, "no"));
        let copy = found[&file].copy.as_ref().unwrap();
        assert_eq!(fs::read_to_string(copy).unwrap(), "a");
        assert_eq!(fs::metadata(copy).unwrap().permissions().mode() & 0o777, 0o600);
        let copy = found[&directory].copy.as_ref().unwrap();
        assert_eq!(fs::read_to_string(copy.join("b.pem")).unwrap(), "b");

        fs::write(&never, "new").unwrap();
        assert!(found[&never].has_changed(&never) && !found[&file].has_changed(&file));
        copies.keep(&BTreeSet::new(), &Unusable::default()).unwrap();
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
        copies.keep(&used, &Unusable::default()).unwrap();
        let found = copies.bad([file.as_str()].into_iter(), &BTreeMap::new());
        assert_eq!(fs::read_to_string(found[&file].copy.as_ref().unwrap()).unwrap(), "first");
    }
}
