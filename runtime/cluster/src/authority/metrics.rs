//! The metrics of the authority; `docs/manual/metrics.md` lists them.

use super::{Local, Signer, seconds};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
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

        registry.register_collector(Box::new(Expiries { local: Arc::clone(self), signer }));
    }
}

/// The metrics that are read when they are scraped.
struct Expiries {
    local: Arc<Local>,
    signer: Option<Arc<Signer>>,
}

impl fmt::Debug for Expiries {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Expiries")
    }
}

impl Collector for Expiries {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let view = self.local.reader.view();
        let now = self.local.now();
        let root = view.authority().ok().flatten().and_then(|row| row.active());

        let leaves = self.local.leaves();
        let ends = leaves.values().filter_map(|it| it.issued.as_ref()).map(|it| it.not_after);
        let first_leaf_expiry = ends.filter(|end| *end > now).min().map_or(0, seconds);
        drop(leaves);

        let is_key_missing = self.signer.as_ref().is_some_and(|signer| signer.lacks_key());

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
            let gauge = ConstGauge::new(value);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }

        Ok(())
    }
}
