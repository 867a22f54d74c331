//! Serves the names and the HTTP API of Mesos-DNS, as the block says.

use super::{MesosDns, keys};
use crate::dns_api;
use integration::{Block, ConfigError, Extension, Port, Schemes, Setup};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

pub const BLOCK: Block = Block {
    name: super::BLOCK,
    read: |tree, blocks| MesosDns::read(tree).map(|block| _ = blocks.insert(block)),
    domain: |blocks| blocks.get().map(|block: &MesosDns| block.zone.domain.clone()),
    cluster_keys: keys::KEYS,
    fixed: &[keys::DOMAIN, keys::HTTP_PORT, keys::HTTP_LISTENER],
    holds: &[catalog::Interest::Registry(model::Tenant::DEFAULT)],
};

struct Served {
    at_start: MesosDns,
    api: Arc<dns_api::MesosDns>,
}

pub fn new(setup: &Setup) -> Option<Box<dyn Extension>> {
    let at_start = setup.blocks.get::<MesosDns>()?.clone();
    Some(Box::new(Served {
        api: Arc::new(dns_api::MesosDns::new(at_start.report(setup))),
        at_start,
    }))
}

/// Serves the zone of the servers, without the HTTP API.
pub fn adopt_names(description: &Value, setup: &Setup) -> anyhow::Result<Schemes> {
    let zone = crate::MesosDns::deserialize(description)?;
    Ok(vec![scheme(zone, setup)?])
}

/// The scheme of a zone whose name server is this node.
fn scheme(
    mut zone: crate::MesosDns,
    setup: &Setup,
) -> Result<Arc<dyn dns::Scheme>, dns::BadDomain> {
    zone.listeners.clone_from(&setup.dns_addresses);
    zone.listeners.retain(|ip| !ip.is_unspecified());
    if zone.listeners.is_empty() {
        zone.listeners.push(setup.advertise);
    }

    zone.scheme()
}

impl Extension for Served {
    fn check(&self, setup: &Setup) -> Result<(), ConfigError> {
        self.add_names(setup, &mut setup.dns.clone())
            .map_err(|why| ConfigError(why.to_string()))?;
        let domain = &self.at_start.zone.domain;
        let is_same = |other: &String| other.trim_end_matches('.').eq_ignore_ascii_case(domain);
        if is_same(&setup.dns.domain) || setup.dns.alt_domain.as_ref().is_some_and(is_same) {
            return Err(ConfigError(format!(
                "domain {domain:?} is the domain of the agent's own names"
            )));
        }
        Ok(())
    }

    fn ports(&self, setup: &Setup) -> Vec<Port> {
        let MesosDns { http_addresses, http_port, .. } = &self.at_start;
        vec![Port {
            addresses: setup.listeners(http_addresses.as_ref(), *http_port),
            block: BLOCK.name.to_owned(),
            keys: &[keys::HTTP_PORT.name, keys::HTTP_LISTENER.name],
            dialects: vec![self.api.clone()],
            banner: None,
        }]
    }

    /// Also adds the resolvers of other zones, unless `zone_recursors` has them.
    fn add_names(&self, setup: &Setup, dns: &mut dns::Config) -> Result<(), dns::BadDomain> {
        let MesosDns { zone, zone_resolvers, .. } = self.at_start.reloaded(setup.blocks.get());
        dns.schemes.push(scheme(zone, setup)?);
        for (zone, resolvers) in zone_resolvers {
            dns.recursors.zones.entry(zone).or_insert(resolvers);
        }
        Ok(())
    }

    fn describe_names(&self, setup: &Setup, _: Option<&catalog::View>) -> Option<Value> {
        serde_json::to_value(self.at_start.reloaded(setup.blocks.get()).zone).ok()
    }

    fn reconfigure(&self, setup: &Setup) {
        self.api.reconfigure(&self.at_start.reloaded(setup.blocks.get()).report(setup));
    }
}
