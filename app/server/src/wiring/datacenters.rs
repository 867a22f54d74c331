//! Connects the other datacenters to DNS, which gets a table for each, and to the metrics.

use cluster::DatacenterOptions;
use config::{Config, Own};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use rutter_core::{
    AgentTokens, CatalogReader, FindingKind, Following, Projection, RemoteDatacenter, Reporter, Wan,
};
use std::fmt;
use std::sync::Arc;

/// How this node follows them.
pub fn options(
    config: &Config,
    own: &Own,
    table: &Arc<dns::Table>,
    tokens: &AgentTokens,
) -> DatacenterOptions {
    let table = Arc::clone(table);
    let primary = config.primary_datacenter.to_ascii_lowercase();
    DatacenterOptions {
        primary: (primary != config.datacenter && config.access.acl != catalog::Acl::Off)
            .then_some(primary),
        tokens: tokens.clone(),
        reconnect_timeout: config.wan.timing.remember,
        domain: config.dns.domain.clone(),
        idle_time: own.replica_idle_time,
        max_bytes: own.replica_max_bytes,
        translates: config.dns.translates_wan,
        projection: Some(Arc::new(move |name| table.of_datacenter(name) as Arc<dyn Projection>)),
    }
}

/// For ever: gives DNS the present list.
pub async fn follow(wan: Arc<dyn Wan>, dns: dns::Live) {
    let failure = Reporter::immediate();
    wan.known().await;

    loop {
        let datacenters = wan.remotes();
        if let Err(error) = dns.set_datacenters(readers(&datacenters)) {
            tracing::error!(%error, "DNS does not serve the other datacenters");

            let detail = format!("DNS does not serve the other datacenters: {error}");
            let remedy = "give the domain and all datacenters names that are valid in DNS";
            failure.set([FindingKind::ConfigNotApplied.finding(detail).with_remedy(remedy)]);
        } else {
            failure.clear();
        }
        wan.changed(&datacenters).await;
    }
}

/// The catalog of each datacenter, with its name.
pub fn readers(datacenters: &[Arc<RemoteDatacenter>]) -> Vec<(String, Arc<dyn CatalogReader>)> {
    datacenters.iter().map(|it| (it.name.clone(), Arc::clone(&it.access.reader))).collect()
}

/// The metric of the other datacenters, which is read when it is scraped.
pub struct Metrics(pub Arc<dyn Wan>);

impl fmt::Debug for Metrics {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Metrics")
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "1 while no server of another datacenter responds, for each `datacenter`";
        let mut family =
            encoder.encode_descriptor("datacenter_lost", help, None, MetricType::Gauge)?;
        for datacenter in self.0.remotes().iter() {
            let is_lost = datacenter.access.reader.following() == Following::Lost;
            family
                .encode_family(&[("datacenter", datacenter.name.as_str())])?
                .encode_gauge(&i64::from(is_lost))?;
        }
        Ok(())
    }
}
