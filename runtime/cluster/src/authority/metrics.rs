//! The metrics of the authority; `docs/manual/metrics.md` lists them.

use super::{Local, Signer, seconds};
use crate::metrics::{gauge, on_scrape};
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Registry;
use std::fmt;
use std::sync::Arc;

impl Local {
    /// Adds the metrics to a registry. A client agent has no signer.
    pub fn register(self: &Arc<Self>, registry: &mut Registry, signer: Option<Arc<Signer>>) {
        let help = "Certificates that this node has received from the CA";
        registry.register("ca_certificates_issued", help, self.issued.clone());

        let help = "Certificates that the CA could not sign for this node";
        registry.register("ca_certificates_failed", help, self.failed.clone());

        let local = Arc::clone(self);
        on_scrape(registry, move |encoder| encode_expiries(encoder, &local, signer.as_deref()));
    }
}

/// Encodes the metrics that are read when they are scraped.
fn encode_expiries(
    encoder: &mut DescriptorEncoder<'_>,
    local: &Local,
    signer: Option<&Signer>,
) -> fmt::Result {
    let view = local.reader.view();
    let now = local.now();
    let root = view.authority().ok().flatten().and_then(|row| row.active());

    let leaves = local.leaves();
    let ends = leaves.values().filter_map(|it| it.issued.as_ref()).map(|it| it.not_after);
    let first_leaf_expiry = ends.filter(|end| *end > now).min().map_or(0, seconds);
    drop(leaves);

    let is_key_missing = signer.is_some_and(Signer::lacks_key);

    let gauges = [
        (
            "ca_root_expiry_timestamp_seconds",
            "When the active root expires; 0 without one",
            root.map_or(0, |it| it.not_after),
        ),
        (
            "ca_leaf_expiry_timestamp_seconds",
            "When the first valid certificate of a service on this node expires; 0 without one",
            first_leaf_expiry,
        ),
        (
            "ca_root_key_missing",
            "1 while this server lacks the key of the active root",
            is_key_missing.into(),
        ),
    ];
    for (name, help, value) in gauges {
        gauge(encoder, name, help, None, value)?;
    }

    Ok(())
}
