//! The health of Cloud Map's instances: probes those whose service has a `HealthCheckConfig`, and ends the delay of
//! custom statuses.
//!
//! The task runs on every server and works on the leader, so that each instance has one prober. A new leader goes on
//! from the statuses in the catalog.
//!
//! Source: Amazon Route 53 Developer Guide, "How Amazon Route 53 determines whether a health check is healthy".

use catalog::cloud_map::{Change, Directory};
use catalog::{Command, NodeKey, View, Watch};
use model::cloud_map::{HealthConfig, Probe, ProbeProtocol, attribute};
use model::{
    Author, Check, CheckDefinition, CheckId, Instance, Nanos, Origin, Owner, Row, Status, Tenant,
    Text,
};
use rutter_core::{CatalogAccess, Prober, Proposal};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

/// How often a server with work to do checks whether it leads, and repeats a write that failed.
const PERIOD: Duration = Duration::from_secs(1);

/// The shortest time between two passes, so that a burst of registrations causes few.
const PAUSE: Duration = Duration::from_millis(50);

/// The maximum number of statuses in one entry.
const STATUSES_AT_ONCE: usize = 64;

/// The time for connecting and for the response together, and the time for a TCP connection.
const HTTP_TIMEOUT: Nanos = Nanos::seconds(6);
const TCP_TIMEOUT: Nanos = Nanos::seconds(10);

/// Keeps the health of Cloud Map's instances up to date.
pub struct CloudMapHealth {
    /// The catalog.
    pub access: CatalogAccess,
    /// Runs the probes.
    pub prober: Arc<dyn Prober>,
    /// The time between two probes of an instance.
    pub interval: Duration,
}

/// An instance that is probed.
struct Target {
    /// The name of its namespace.
    namespace: Text,
    /// Its id in Cloud Map.
    id: Text,
    /// The check to run, with the status in the catalog.
    check: Check,
}

impl CloudMapHealth {
    /// Runs until the future is dropped.
    pub async fn run(self) {
        let reader = &self.access.reader;
        let mut was_probing = false;
        loop {
            let watched = watches(&reader.view());
            let subscription = reader.subscribe(&watched);
            let results = self.prober.changed();
            let view = reader.view();
            if watches(&view) != watched {
                continue;
            }
            let directory = view.cloud_map(Tenant::DEFAULT).ok();
            let due = directory.and_then(|all| all.pending_health().map(|(_, due)| due).min());
            let wait = due.map(|due| Duration::from_millis(due.0.saturating_sub(reader.now().0)));
            let has_work = watched.len() > 1 || wait.is_some();
            let leading = if has_work && reader.leadership().is_leader { directory } else { None };
            let targets = leading.map_or(Vec::new(), |all| targets(&view, all, self.interval));
            if was_probing || !targets.is_empty() {
                was_probing = !targets.is_empty();
                self.probe(targets).await;
            }
            if leading.is_some() && wait.is_some_and(|wait| wait.is_zero()) {
                self.write("", vec![Change::SettleHealth.into()]).await;
            }
            tokio::select! {
                () = subscription.changed() => {}
                () = results, if was_probing => {}
                () = sleep(wait.map_or(PERIOD, |wait| wait.min(PERIOD))), if has_work => {}
            }
            sleep(PAUSE).await;
        }
    }

    /// Runs the checks of these instances from now on, and writes the statuses that have changed.
    async fn probe(&self, targets: Vec<Target>) {
        let owner = Owner::cloud_map("");
        self.prober.run(&owner, targets.iter().map(|target| target.check.clone()).collect());
        let changed = targets.iter().filter_map(|Target { namespace, id, check }| {
            let (status, output) =
                self.prober.result(&owner, check).filter(|(new, _)| *new != check.status)?;
            let service = check.node.text().clone();
            let is_healthy = status == Status::Passing;
            Some((namespace, Change::Probed { service, instance: id.clone(), is_healthy, output }))
        });
        let changed: Vec<(&Text, Change)> = changed.collect();
        for of_namespace in changed.chunk_by(|one, next| one.0 == next.0) {
            for batch in of_namespace.chunks(STATUSES_AT_ONCE) {
                self.write(
                    batch[0].0,
                    batch.iter().map(|(_, change)| change.clone().into()).collect(),
                )
                .await;
            }
        }
    }

    /// The next pass repeats a write that failed.
    async fn write(&self, namespace: &str, commands: Vec<Command>) {
        let author = Author { actor: "leader".into(), origin: Origin::Leader, ..Author::default() };
        let proposal = Proposal::explicit(author, Owner::cloud_map(namespace), commands);
        if let Err(error) = self.access.writer.propose(proposal).await {
            warn!(%error, "health of Cloud Map instances not written");
            sleep(PERIOD).await;
        }
    }
}

/// The services, and the node of each that is probed.
pub fn watches(view: &View) -> Vec<Watch> {
    let services = view.cloud_map(Tenant::DEFAULT).into_iter().flat_map(Directory::services);
    let probed = services.filter(|service| matches!(service.health, HealthConfig::Probed(_)));
    let nodes = probed.map(|service| Watch::Node(NodeKey::new(Tenant::DEFAULT, &service.node())));
    std::iter::once(Watch::CloudMapServices(Tenant::DEFAULT)).chain(nodes).collect()
}

fn targets(view: &View, directory: Directory<'_>, interval: Duration) -> Vec<Target> {
    let mut targets = Vec::new();
    for service in directory.services() {
        let HealthConfig::Probed(probe) = &service.health else { continue };
        let Some(namespace) = directory.namespace(&service.namespace) else { continue };
        let host = service.domain(namespace);
        targets.extend(directory.instances(&service.id).into_iter().filter_map(|row| {
            let definition = definition(probe, address(row)?, &host, interval);
            let id = row.listed_in_cloud_map()?.instance.clone();
            Some(Target {
                namespace: namespace.name.clone(),
                id,
                check: check(view, row, definition),
            })
        }));
    }
    targets
}

/// The check to run for an instance. Its id changes with each registration, so that no old result applies to a new one.
fn check(view: &View, row: &Row<Instance>, definition: CheckDefinition) -> Check {
    let key = NodeKey::new(Tenant::DEFAULT, &row.node).check(&row.cloud_map_check_id());
    let is_failing =
        view.check(&key).ok().flatten().is_some_and(|known| known.status == Status::Critical);
    let id = CheckId::new(format!("{}@{}", row.id, row.modified));
    Check {
        id,
        definition: Some(Box::new(definition)),
        ..row.cloud_map_check(!is_failing, Text::EMPTY)
    }
}

/// Where an instance is probed: by IPv4 if it has both addresses. An alias is not probed.
pub fn address(instance: &Instance) -> Option<SocketAddr> {
    let attributes = instance.meta.as_ref()?;
    let ip: IpAddr =
        attributes.get(attribute::IPV4).or(attributes.get(attribute::IPV6))?.parse().ok()?;
    Some(SocketAddr::new(ip, attributes.get(attribute::PORT)?.parse().ok()?))
}

fn definition(
    probe: &Probe,
    address: SocketAddr,
    host: &str,
    interval: Duration,
) -> CheckDefinition {
    let threshold = i64::from(probe.failure_threshold);
    let common = CheckDefinition {
        interval: Nanos(i64::try_from(interval.as_nanos()).unwrap_or(i64::MAX)),
        success_before_passing: threshold,
        failures_before_warning: threshold,
        failures_before_critical: threshold,
        ..CheckDefinition::default()
    };
    let scheme = match probe.protocol {
        ProbeProtocol::Tcp => {
            return CheckDefinition {
                tcp: address.to_string().into(),
                timeout: TCP_TIMEOUT,
                ..common
            };
        }
        ProbeProtocol::Http => "http",
        ProbeProtocol::Https => "https",
    };
    // The name of an HTTP namespace need not be a host name.
    let is_host = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let host = is_host.then(|| Text::new(host));
    CheckDefinition {
        http: format!(
            "{scheme}://{address}/{}",
            probe.path.strip_prefix('/').unwrap_or(&probe.path)
        )
        .into(),
        header: host.iter().map(|host| ("Host".into(), vec![host.clone()])).collect(),
        tls_server_name: host.unwrap_or_default(),
        tls_skip_verify: true,
        disable_redirects: true,
        timeout: HTTP_TIMEOUT,
        ..common
    }
}
