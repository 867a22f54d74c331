//! Connects the other datacenters to DNS: each gets a table, and DNS learns which there are.

use crate::config::{Config, Own};
use cluster::SiteOptions;
use seams::{Projection, Wan};
use std::sync::Arc;

/// How this node follows them.
pub fn options(config: &Config, own: &Own, table: &Arc<dns::Table>) -> SiteOptions {
    let (table, primary) = (Arc::clone(table), config.primary_datacenter.to_ascii_lowercase());
    SiteOptions {
        primary: (primary != config.datacenter && config.access.acl != catalog::Acl::Off)
            .then_some(primary),
        domain: config.dns.domain.clone(),
        idle_time: own.replica_idle_time,
        projection: Some(Arc::new(move |name| table.of_datacenter(name) as Arc<dyn Projection>)),
    }
}

/// For ever: gives DNS the present list.
pub async fn follow(wan: Arc<dyn Wan>, dns: dns::Live) {
    let mut sites = wan.sites();
    if sites.is_empty() {
        wan.changed(&sites).await;
    }
    loop {
        sites = wan.sites();
        let readers = sites.iter().map(|site| (site.name.clone(), Arc::clone(&site.access.reader)));
        if let Err(error) = dns.set_datacenters(readers.collect()) {
            tracing::error!(%error, "DNS does not serve the other datacenters");
        }
        wan.changed(&sites).await;
    }
}
