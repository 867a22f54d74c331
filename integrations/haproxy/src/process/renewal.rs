//! Certificates that are renewed in place. HAProxy replaces them at run time, where it can.

use super::certificates::{CertificateFile, Copies};
use super::file::{Version, version};
use super::{Inner, master};
use crate::sites::worker::Worker;
use algorithms::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long HAProxy may take for a command.
const LIMIT: Duration = Duration::from_secs(5);

/// The certificates of a configuration, and which versions of their files HAProxy has loaded.
#[derive(Debug, Clone, Default)]
pub struct Loaded {
    certificates: BTreeSet<String>,
    files: BTreeMap<PathBuf, Version>,
}

impl Loaded {
    /// The present versions.
    pub fn present(certificates: &BTreeSet<String>, copies: &Copies) -> Loaded {
        let files = certificates.iter().flat_map(|certificate| copies.files(certificate));
        let files = files.filter_map(|file| Some((version(&file.path)?, file.path)));
        Loaded {
            certificates: certificates.clone(),
            files: files.map(|(version, path)| (path, version)).collect(),
        }
    }

    /// Those that an earlier agent has loaded, as far as its copies show it.
    pub fn earlier(certificates: &BTreeSet<String>, copies: &Copies) -> Loaded {
        let mut loaded = Loaded::present(certificates, copies);
        let files = certificates.iter().flat_map(|certificate| copies.files(certificate));
        for file in files.filter(CertificateFile::differs_from_copy) {
            loaded.files.remove(&file.path);
        }
        loaded
    }

    /// Whether a file was removed from a directory of certificates, which is how an operator retires one.
    fn has_lost_a_file(&self) -> bool {
        let is_in_directory =
            |file: &Path| !self.certificates.iter().any(|it| file == Path::new(it));

        self.files.keys().any(|file| is_in_directory(file) && !file.exists())
    }

    /// The files that have another version now. Those that have disappeared are not needed before the next reload.
    fn changed(&self, copies: &Copies) -> Vec<(CertificateFile, Version)> {
        let files = self.certificates.iter().flat_map(|certificate| copies.files(certificate));
        let present = files.filter_map(|file| version(&file.path).map(|version| (file, version)));
        present.filter(|(file, version)| self.files.get(&file.path) != Some(version)).collect()
    }
}

impl Inner {
    /// The certificates that HAProxy's configuration names.
    pub(super) fn certificates(&self) -> BTreeSet<String> {
        let state = lock(&self.state);

        state.certificates.as_ref().map(|loaded| loaded.certificates.clone()).unwrap_or_default()
    }

    /// Whether HAProxy has other versions of certificates than there are now.
    pub fn has_old_certificates(&self) -> bool {
        let loaded = lock(&self.state).certificates.clone();
        loaded.is_some_and(|loaded| {
            !loaded.changed(&self.copies).is_empty() || loaded.has_lost_a_file()
        })
    }

    /// Replaces the certificates that were renewed, and returns their paths. Others remain for a reload, which also finds
    /// out what is wrong with them.
    pub fn renew_certificates(&self) -> Vec<PathBuf> {
        let Some(_changing) = self.config_lock.try_lock() else { return Vec::new() };
        let loaded = lock(&self.state).certificates.clone().unwrap_or_default();
        let query = |command: &str| master::request(&self.socket(), command, LIMIT);
        let mut renewed = Vec::new();
        for (file, version) in loaded.changed(&self.copies) {
            // HAProxy allows only one change of a certificate at a time.
            let _sites = self.sites.lock();
            if self.defect_of_replacement(&file).is_some()
                || !Worker(&query).load(&file.path).unwrap_or(false)
            {
                continue;
            }
            // Without a copy, a later version that is invalid stops the port only at the next reload.
            let _ = file.keep();
            if let Some(loaded) = &mut lock(&self.state).certificates {
                loaded.files.insert(file.path.clone(), version);
            }
            renewed.push(file.path);
        }
        renewed
    }
}
