//! Saves a delivery: the new certificates, the list of those that HAProxy accepts, and no others.

use super::check::{Checker, NoVerdict};
use super::key_store::KeyStore;
use super::leaf::Leaf;
use super::list::{self, Entry};
use super::store::Unsaved;
use crate::process::Process;
use model::route::Host;
use model::site::Fingerprint;
use rutter_core::DeliveredCertificate;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, MutexGuard};
use tracing::debug;

/// A delivered certificate that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejected {
    pub names: Vec<Host>,
    pub reason: String,
}

/// What has become of a delivery.
#[derive(Debug, Default)]
pub struct Saved {
    pub rejected: BTreeMap<Fingerprint, Rejected>,
    /// Whether the keys of some certificates are still to come.
    pub lacks_keys: bool,
}

/// Why a delivery is not saved. What was there before is still there.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    #[error("{0}")]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Check(#[from] NoVerdict),
    #[error("this sink may no longer have keys")]
    NotAllowed,
}

/// Saves the certificates of a delivery. `known` are those that were rejected before. Blocks.
pub fn save(
    certificates: &[DeliveredCertificate],
    known: &BTreeMap<Fingerprint, Rejected>,
    key_store: &KeyStore,
    process: &Process,
) -> Result<Saved, SaveError> {
    let result = save_to_disk(certificates, known, key_store, process);

    if matches!(result, Err(SaveError::Disk(_) | SaveError::Check(_))) {
        keep_in_memory(certificates, known, key_store)?;
    }
    result
}

/// Lets the running HAProxy judge the new certificates. Otherwise a full disk would let the old ones expire.
fn keep_in_memory(
    certificates: &[DeliveredCertificate],
    rejected: &BTreeMap<Fingerprint, Rejected>,
    key_store: &KeyStore,
) -> Result<(), SaveError> {
    let store = &key_store.files;
    let _lock = lock(key_store)?;
    let saved = store.entries()?;

    let of_entries = saved.iter().map(|entry| entry.fingerprint);
    let mut leaves = store.leaves(certificates.iter().map(|it| it.fingerprint).chain(of_entries));
    let mut in_memory = BTreeMap::new();
    for DeliveredCertificate { fingerprint, pem, .. } in certificates {
        if let Some(pem) = pem
            && let Some(leaf) = Leaf::parse(pem.0.as_bytes()).map(Arc::new)
        {
            leaves.insert(*fingerprint, Arc::clone(&leaf));
            in_memory.insert(*fingerprint, (leaf, pem.clone()));
        }
    }

    let (good, failed): (Vec<_>, Vec<_>) = certificates.iter().partition(|it| {
        leaves.contains_key(&it.fingerprint) && !rejected.contains_key(&it.fingerprint)
    });
    let good = good.into_iter().filter(|it| !it.names.is_empty()).map(entry).collect();
    let failed_names = Vec::from_iter(failed.into_iter().flat_map(|it| it.names.clone()));

    let mut entries = list::next(good, &failed_names, &saved);
    list::exclude_outranked(&mut entries, &leaves);
    store.set_unsaved(Some(Unsaved { entries, certificates: in_memory }));
    Ok(())
}

fn save_to_disk(
    certificates: &[DeliveredCertificate],
    known: &BTreeMap<Fingerprint, Rejected>,
    key_store: &KeyStore,
    process: &Process,
) -> Result<Saved, SaveError> {
    let store = &key_store.files;
    let held = store.held();

    // The lock is taken for each file, so that a reload need not wait for a thousand.
    for certificate in certificates.iter().filter(|it| !held.contains(&it.fingerprint)) {
        if let Some(pem) = &certificate.pem {
            let _lock = lock(key_store)?;
            store.save(certificate.fingerprint, &pem.0)?;
        }
    }

    let leaves = store.leaves(certificates.iter().map(|it| it.fingerprint));
    let listed = BTreeSet::from_iter(store.entries()?.into_iter().map(|it| it.fingerprint));
    let mut new = Vec::from_iter(certificates.iter().map(entry));
    new.retain(|it| leaves.contains_key(&it.fingerprint) && !listed.contains(&it.fingerprint));
    let objections = Checker::new(process.launch()).rejected(&new, store.directory())?;

    let mut saved = Saved::default();
    let mut good = Vec::new();
    let mut failed_names = Vec::new();
    for certificate in certificates {
        let fingerprint = certificate.fingerprint;
        let reason = match objections.get(&fingerprint) {
            Some(message) => Some(message.clone()),
            None if leaves.contains_key(&fingerprint) => {
                good.push(entry(certificate));
                continue;
            }
            None if certificate.pem.is_some() => Some("its text cannot be read".to_owned()),
            None => known.get(&fingerprint).map(|rejected| rejected.reason.clone()),
        };

        let names = certificate.names.clone();
        failed_names.extend_from_slice(&names);
        match reason {
            Some(reason) => {
                saved.rejected.insert(fingerprint, Rejected { names, reason });
            }
            None => saved.lacks_keys = true,
        }
    }

    // An entry without a name would be presented for all names of its certificate.
    good.retain(|entry| !entry.names.is_empty());
    replace_list(good, &failed_names, key_store)?;
    Ok(saved)
}

fn replace_list(
    good: Vec<Entry>,
    failed_names: &[Host],
    key_store: &KeyStore,
) -> Result<(), SaveError> {
    let store = &key_store.files;
    let _lock = lock(key_store)?;

    let mut entries = list::next(good, failed_names, &store.entries()?);
    let leaves = store.leaves(entries.iter().map(|entry| entry.fingerprint));
    entries.retain(|entry| leaves.contains_key(&entry.fingerprint));
    list::exclude_outranked(&mut entries, &leaves);

    debug!(listed = entries.len(), failed_names = failed_names.len(), "a delivery is saved");
    store.write_entries(&entries)?;
    store.set_unsaved(None);

    // A rejected file goes too. The next delivery then brings it again, which repairs a damaged file.
    Ok(store.keep_only(&leaves.into_keys().collect())?)
}

fn entry(certificate: &DeliveredCertificate) -> Entry {
    Entry::new(certificate.fingerprint, certificate.names.clone())
}

fn lock(key_store: &KeyStore) -> Result<MutexGuard<'_, ()>, SaveError> {
    match key_store.lock() {
        Some(guard) if key_store.may_have_keys() => Ok(guard),
        _ => Err(SaveError::NotAllowed),
    }
}
