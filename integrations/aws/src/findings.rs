//! Reports what Cloud Map has accepted but cannot carry out: zones that no client sees, and instances that it cannot probe.
//!
//! Neither can be refused when it is written. Namespaces are regional while DNS is not, a reload can change the VPCs,
//! and a service can get its health check after its instances. Only the leader reports, so each finding appears once.

use crate::{CloudMapDns, probes};
use arc_swap::ArcSwap;
use catalog::Watch;
use catalog::cloud_map::Directory;
use dns::Audience;
use model::Tenant;
use model::cloud_map::{HealthConfig, Namespace, attribute};
use rutter_core::{CatalogReader, Finding, FindingKind, Reporter};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How often leadership and the settings are checked, and the shortest time between two inspections.
const PERIOD: Duration = Duration::from_secs(1);

/// The most findings of each kind, so that they do not displace the leader's other findings.
const MAX_FINDINGS: usize = 8;

/// Keeps the findings about Cloud Map up to date.
pub struct Inspector {
    pub reader: Arc<dyn CatalogReader>,
    /// The settings with which this server serves the zones, if it does.
    pub names: Arc<ArcSwap<Option<CloudMapDns>>>,
    /// The domains of the agent itself, in lower case. DNS searches them before any namespace.
    pub reserved_domains: Vec<String>,
}

impl Inspector {
    /// Runs until the future is dropped.
    pub async fn run(self) {
        let reporter = Reporter::immediate();

        loop {
            let mut watched = probes::watches(&self.reader.view());
            watched.push(Watch::Namespaces(Tenant::DEFAULT));
            let subscription = self.reader.subscribe(&watched);

            let view = self.reader.view();
            if !watched.starts_with(&probes::watches(&view)) {
                // A service got its health check before we had subscribed.
                continue;
            }

            let names = self.names.load_full();
            let is_leader = self.reader.leadership().is_leader;
            let directory = view.cloud_map(Tenant::DEFAULT).ok();
            let is_in_use = directory.is_some_and(|all| all.namespaces().next().is_some());
            match directory {
                Some(directory) if is_leader => {
                    reporter.set(self.inspect(directory, Option::as_ref(&names)))
                }
                _ => reporter.clear(),
            }

            // An old view would keep replaced rows in memory while we wait.
            drop(view);

            if is_in_use {
                while timeout(PERIOD, subscription.changed()).await.is_err() {
                    if self.reader.leadership().is_leader != is_leader
                        || *self.names.load() != names
                    {
                        break;
                    }
                }
            } else {
                subscription.changed().await;
            }
            sleep(PERIOD).await;
        }
    }

    fn inspect(&self, directory: Directory<'_>, names: Option<&CloudMapDns>) -> Vec<Finding> {
        let mut findings = names.map_or_else(Vec::new, |names| self.hidden_zones(directory, names));
        findings.truncate(MAX_FINDINGS);

        findings.extend(unprobed_instances(directory).into_iter().take(MAX_FINDINGS));
        findings
    }

    fn hidden_zones(&self, directory: Directory<'_>, names: &CloudMapDns) -> Vec<Finding> {
        let mut oldest_first: Vec<_> =
            directory.namespaces().filter(|row| row.zone.is_some()).collect();
        oldest_first.sort_by_key(|row| row.created);

        let mut findings = Vec::new();
        let mut by_domain: BTreeMap<String, Vec<&Namespace>> = BTreeMap::new();
        for namespace in oldest_first {
            let domain = namespace.domain();

            if let Some(cause) = self.fault_of_name(&domain, names) {
                findings.push(
                    hidden(namespace, &cause).with_remedy("use a namespace with another name"),
                );
            } else if names.audience(namespace).is_empty() {
                let finding = hidden(namespace, "none of its VPCs has a network");
                findings
                    .push(finding.with_remedy("list the networks of its VPC in cloud_map.vpcs"));
            } else {
                by_domain.entry(domain).or_default().push(namespace);
            }
        }

        for namesakes in by_domain.values().filter(|namesakes| namesakes.len() > 1) {
            findings.extend(shadowed(namesakes, names));
        }
        findings
    }

    /// Why no zone with this name is served.
    fn fault_of_name(&self, domain: &str, names: &CloudMapDns) -> Option<String> {
        if names.apex(domain, None).is_err() {
            return Some("its name is not a valid domain name".to_owned());
        }

        let mut reserved = self.reserved_domains.iter();
        let parent = reserved.find(|own| domain == *own || domain.ends_with(&format!(".{own}")))?;
        Some(format!("it lies within the agent's own domain {parent}"))
    }
}

/// Reports the namespaces whose clients all get another namespace of the same name.
fn shadowed(namesakes: &[&Namespace], names: &CloudMapDns) -> Vec<Finding> {
    let audiences: Vec<_> = namesakes.iter().map(|namespace| names.audience(namespace)).collect();

    let findings =
        namesakes.iter().zip(Audience::hidden_by(&audiences)).filter_map(|(namespace, winner)| {
            let Namespace { id, region, .. } = namesakes[winner?];
            Some(hidden(
                namespace,
                &format!("{id} in {region} has the same name and takes precedence"),
            ))
        });
    findings.collect()
}

fn hidden(namespace: &Namespace, cause: &str) -> Finding {
    let Namespace { name, id, region, .. } = namespace;
    FindingKind::ZoneHidden.finding(format!(
        "no DNS client sees the namespace {name} ({id} in {region}), because {cause}"
    ))
}

/// One finding for each service whose health check misses instances.
fn unprobed_instances(directory: Directory<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();

    for service in directory.services().filter(|row| matches!(row.health, HealthConfig::Probed(_)))
    {
        let Some(namespace) = directory.namespace(&service.namespace) else { continue };

        // AWS does not probe an alias either, because its load balancer has health checks of its own.
        let mut unprobed = directory.instances(&service.id);
        unprobed.retain(|row| {
            let is_alias =
                row.meta.as_ref().is_some_and(|meta| meta.get(attribute::ALIAS).is_some());
            !is_alias && probes::address(row).is_none()
        });

        let instances = match &unprobed[..] {
            [] => continue,
            [only] => format!("instance {}", only.id),
            [first, others @ ..] => format!("instance {} and {} more", first.id, others.len()),
        };
        let detail = format!(
            "the health check of {} cannot probe {instances}, because an IP address or port is missing",
            service.domain(namespace)
        );
        findings.push(
            FindingKind::NotProbed.finding(detail).about_service(service.consul_name.as_str()),
        );
    }

    findings
}
