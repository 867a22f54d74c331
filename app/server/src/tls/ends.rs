//! When the certificates in use end: warnings and metrics.

use super::{Ports, Protection};
use net::tls::Settings;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use tracing::{error, warn};

const DAY_SECONDS: u64 = 24 * 3600;

/// From this time before its end, a certificate in a file is reported.
pub(super) const WARNING_SECONDS: u64 = 30 * DAY_SECONDS;

/// The end of each file's certificates, in seconds since 1970.
pub(super) type Ends = BTreeMap<String, u64>;

/// A chain ends with its first certificate that ends, a list of authorities with the last: during a change, it has the
/// old one too. What the cluster's authority has issued is renewed without an operator, and has metrics of its own.
pub(super) fn of(settings: &[Settings], own: &super::Own) -> Ends {
    let chains = settings.iter().filter_map(|it| it.identity.as_ref()).map(|it| &it.chain);
    let chains =
        chains.filter(|it| it.pem != own.chain).map(|it| (it, it.ends().into_iter().min()));
    let authorities = settings
        .iter()
        .flat_map(|it| &it.authorities)
        .filter(|it| it.pem != own.roots && it.pem != own.peer_roots);
    let all = authorities.map(|it| (it, it.ends().into_iter().max())).chain(chains);
    all.filter_map(|(file, end)| Some((file.origin.clone(), end?))).collect()
}

/// Logs the certificates that end soon, or have ended.
pub(super) fn report(ends: &Ends, now: u64) {
    let hint = "replace the file; it is read again within seconds";
    for (file, end) in ends {
        match end.checked_sub(now) {
            None => error!(file, hint, "certificate has expired, and others refuse it"),
            Some(left) if left < WARNING_SECONDS => {
                warn!(file, days = left / DAY_SECONDS, hint, "certificate expires soon")
            }
            Some(_) => {}
        }
    }
}

/// The metrics, which are read when they are scraped.
#[derive(Debug)]
pub(super) struct Metrics(pub Arc<Protection>);

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (ends, own) = self.0.ends();
        let help = "When the certificate or the last CA certificate in a configured file expires";
        let mut family = encoder.encode_descriptor(
            "tls_file_expiry_timestamp_seconds",
            help,
            None,
            MetricType::Gauge,
        )?;
        for (file, end) in ends {
            let file = file.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            family.encode_family(&[("file", file)])?.encode_gauge(&end.cast_signed())?;
        }
        let help =
            "When the certificate that this node has from the cluster's CA expires; 0 without one";
        let mut gauge = encoder.encode_descriptor(
            "tls_node_expiry_timestamp_seconds",
            help,
            None,
            MetricType::Gauge,
        )?;
        gauge.encode_gauge(&own.cast_signed())?;
        let help = "Connections that were refused for their TLS, or for its absence";
        let mut family = encoder.encode_descriptor(
            "tls_refused_connections",
            help,
            None,
            MetricType::Counter,
        )?;
        let Ports { http, https, dns, nodes } = &self.0.ports;
        for (port, tls) in [("http", http), ("https", https), ("dns", dns), ("nodes", nodes)] {
            family
                .encode_family(&[("port", port)])?
                .encode_counter::<prometheus_client::encoding::NoLabelSet, _, u64>(
                    &tls.refusals(),
                    None,
                )?;
        }
        Ok(())
    }
}
