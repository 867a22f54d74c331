//! The health checks of instances.
//!
//! They are not stored as such. The id of a check is a hash of the id of its service followed by one of its
//! registration, so a registration that is repeated has a new check, as on AWS, and a check is found without reading
//! the instances of other services.

use super::error::{invalid, managed, no_such_check};
use super::input::{Input, Page};
use super::xml::Document;
use super::zones::linked_service;
use super::{Output, timestamp};
use crate::names::{PROTOCOLS, name_of};
use catalog::NodeKey;
use catalog::cloud_map::id_hash;
use jiff::Timestamp;
use model::Instance;
use model::cloud_map::{HealthConfig, HealthStatus, Namespace, Service, attribute};
use rutter_http::problem::Problem;
use uuid::Uuid;

/// The most checks of a page.
const PAGE: usize = 1000;
/// The number without `maxitems`.
const DEFAULT_PAGE: usize = 100;

/// The seconds between two probes on AWS, which is the only value of this member that Cloud Map uses.
const REQUEST_INTERVAL: u32 = 30;

/// The check of an instance.
pub struct HealthCheck<'v> {
    id: Uuid,
    namespace: &'v Namespace,
    service: &'v Service,
    instance: &'v Instance,
}

/// The id of an instance's check; `None` if it has none.
pub fn id(service: &Service, instance: &Instance) -> Option<Uuid> {
    let names = instance.listed_in_cloud_map()?;
    let has_check = match service.health {
        HealthConfig::None => false,
        HealthConfig::Custom => service.dns.is_some(),
        HealthConfig::Probed(_) => address(instance).is_some(),
    };
    let own = || hash(&[&names.instance, &names.request]);
    has_check.then(|| Uuid::from_u64_pair(hash(&[&service.id]), own()))
}

/// ListHealthChecks.
pub fn list(input: &Input) -> Output {
    let size = if input.call.query.has("maxitems") { input.page_size(PAGE)? } else { DEFAULT_PAGE };
    let marker = input.optional("marker");
    let start = marker.map(Uuid::try_parse).transpose();
    let start = start.map_err(|_| invalid("The marker is not the id of a health check"))?;
    let page = Page::of(from(input, start.unwrap_or_default(), size + 1)?, size);
    Ok(input.respond(|out| {
        out.list("HealthChecks", &page.items, |out, check| check.describe(out, input));
        out.optional("Marker", marker);
        out.text("IsTruncated", page.next.is_some());
        out.optional("NextMarker", page.next.as_ref().map(|check| check.id));
        out.text("MaxItems", size);
    }))
}

/// GetHealthCheckCount.
pub fn count(input: &Input) -> Output {
    let count = from(input, Uuid::nil(), usize::MAX)?.len();
    Ok(input.respond(|out| out.text("HealthCheckCount", count)))
}

/// GetHealthCheck.
pub fn get(input: &Input) -> Output {
    let check = find(input, input.in_path(0))?;
    Ok(input.respond(|out| check.describe(out, input)))
}

/// GetHealthCheckStatus. There is one checker. Only changes of the status are stored, so its time is now.
pub fn status(input: &Input) -> Output {
    let check = find(input, input.in_path(0))?;
    let node = NodeKey::new(input.auth.tenant(), &check.instance.node);
    let row = input.view.check(&node.check(&check.instance.cloud_map_check_id())).ok().flatten();
    let is_healthy = check.is_healthy(input);
    let (verdict, otherwise) = match is_healthy {
        true => ("Success", "the instance is healthy"),
        false => ("Failure", "the instance is unhealthy"),
    };
    // An instance that is drained is unhealthy although its own check passes.
    let agrees = row.filter(|row| (row.status == model::Status::Passing) == is_healthy);
    let output = agrees.map(|row| row.output.as_str()).filter(|output| !output.is_empty());
    Ok(input.respond(|out| {
        out.list("HealthCheckObservations", [check], |out, check| {
            out.element("HealthCheckObservation", |out| {
                out.text("Region", &check.namespace.region);
                out.text("IPAddress", input.call.context.identity.address);
                out.element("StatusReport", |out| {
                    out.text("Status", format_args!("{verdict}: {}", output.unwrap_or(otherwise)));
                    out.text("CheckedTime", timestamp(Timestamp::now().as_millisecond()));
                });
            });
        });
    }))
}

/// UpdateHealthCheck and DeleteHealthCheck, which only Cloud Map may call.
pub fn refuse(input: &Input) -> Output {
    Err(find(input, input.in_path(0))?.managed(input))
}

/// A check by its id.
pub fn find<'v>(input: &'v Input, id: &str) -> Result<HealthCheck<'v>, Problem> {
    let requested = Uuid::try_parse(id).map_err(|_| no_such_check(id))?;
    let first = from(input, requested, 1)?.into_iter().next();
    first.filter(|check| check.id == requested).ok_or_else(|| no_such_check(id))
}

/// The checks from an id on, in order: all, or at least `enough`.
fn from(input: &Input, start: Uuid, enough: usize) -> Result<Vec<HealthCheck<'_>>, Problem> {
    let directory = input.directory()?;
    let checked = directory.services().filter(|service| service.health != HealthConfig::None);
    let mut services: Vec<_> = checked.map(|service| (hash(&[&service.id]), service)).collect();
    services.retain(|(hash, _)| *hash >= start.as_u64_pair().0);
    services.sort_by_key(|(hash, _)| *hash);
    let mut checks = Vec::new();
    for (_, service) in services {
        if checks.len() >= enough {
            break;
        }
        let Some(namespace) = directory.namespace(&service.namespace) else { continue };
        for instance in input.instances(service)? {
            let id = id(service, instance).filter(|id| *id >= start);
            checks.extend(id.map(|id| HealthCheck { id, namespace, service, instance }));
        }
    }
    checks.sort_by_key(|check| check.id);
    Ok(checks)
}

impl HealthCheck<'_> {
    /// The error for a change of the check.
    pub fn managed(&self, input: &Input) -> Problem {
        managed(&format!("healthcheck/{}", self.id), &self.service_arn(input))
    }

    fn service_arn(&self, input: &Input) -> String {
        input.settings.service_arn(self.namespace, &self.service.id)
    }

    fn is_healthy(&self, input: &Input) -> bool {
        let health = input.directory().map(|all| all.health(self.service, self.instance));
        health != Ok(HealthStatus::Unhealthy)
    }

    fn describe(&self, out: &mut Document, input: &Input) {
        out.element("HealthCheck", |out| {
            out.text("Id", self.id);
            out.text("CallerReference", self.id.simple());
            linked_service(out, &self.service_arn(input));
            out.element("HealthCheckConfig", |out| self.describe_config(out, input));
            out.text("HealthCheckVersion", 1);
        });
    }

    fn describe_config(&self, out: &mut Document, input: &Input) {
        let HealthConfig::Probed(probe) = &self.service.health else {
            // A custom check probes nothing: it is a calculated check without children, which passes unless it is
            // inverted.
            out.text("Type", "CALCULATED");
            out.text("Inverted", !self.is_healthy(input));
            out.text("HealthThreshold", 0);
            return;
        };
        out.optional("IPAddress", address(self.instance));
        out.text("Port", self.instance.port);
        out.text("Type", name_of(&PROTOCOLS, probe.protocol));
        out.optional("ResourcePath", Some(&probe.path).filter(|path| !path.is_empty()));
        out.text("RequestInterval", REQUEST_INTERVAL);
        out.text("FailureThreshold", probe.failure_threshold);
    }
}

/// The address that is probed.
fn address(instance: &Instance) -> Option<&str> {
    let attributes = instance.meta.as_ref()?;
    attributes.get(attribute::IPV4).or(attributes.get(attribute::IPV6)).map(|ip| ip.as_str())
}

fn hash(parts: &[&str]) -> u64 {
    u64::from_be_bytes(*id_hash(parts).first_chunk().expect("a hash has 32 bytes"))
}
