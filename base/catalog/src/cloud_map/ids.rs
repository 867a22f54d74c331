//! The ids that are derived from names, so that all servers compute the same ones.

use model::cloud_map::{Namespace, NamespaceKind, base32, base36};
use model::{Index, InstanceId, Text, Timestamp};
use sha2::{Digest, Sha256};

/// The id of the service of this name, whether it exists or not. Only HTTP namespaces distinguish case.
///
/// A service that is deleted and created again has the same id, as on AWS.
pub fn service_id(namespace: &Namespace, name: &str) -> Text {
    let hash = match namespace.kind {
        NamespaceKind::Http => id_hash(&[&namespace.id, name]),
        _ => id_hash(&[&namespace.id, &name.to_ascii_lowercase()]),
    };
    format!("srv-{}", base32(&hash[..10])).into()
}

/// The id of the row of an instance whose own id is taken by one that differs only in case.
pub fn variant_id(instance: &str) -> InstanceId {
    InstanceId::new(format!("{instance}~{}", base32(&id_hash(&[instance])[..5])))
}

/// The beginning of the ids of all operations on a target.
pub(crate) fn operation_prefix(region: &str, target: &str) -> String {
    format!("{}-", base32(&id_hash(&[region, target])[..20]))
}

/// The id of an operation. Those of one target sort by time.
pub(crate) fn operation_id(prefix: &str, created: Timestamp) -> Text {
    format!("{prefix}{}", base36(created.0.into(), 8)).into()
}

/// The id that Route 53 has for the change made by an entry.
pub(crate) fn change_id(index: Index) -> Text {
    format!("C{}", base36(index.0.into(), 13).to_ascii_uppercase()).into()
}

/// The entry that made a change.
pub(crate) fn change_index(id: &str) -> Option<Index> {
    u64::from_str_radix(id.strip_prefix('C')?, 36).ok().map(Index)
}

/// The hash from which ids are made.
pub fn id_hash(parts: &[&str]) -> [u8; 32] {
    let add = |hash: Sha256, part: &&str| hash.chain_update(part).chain_update([0]);
    parts.iter().fold(Sha256::new(), add).finalize().into()
}
