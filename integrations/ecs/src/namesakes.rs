//! Gives services of one name in several namespaces different names in Consul's API. Pure.
//!
//! Otherwise the clients of `web` in production would also reach `web` in staging. A stored service keeps its name.
//! Only where two stored services share a name, as version 0.3 left them, one of them gets a new name.

use catalog::cloud_map::{Change, Directory, Request, distinct_name};
use catalog::{Command, IfCached, NodeKey, View};
use model::cloud_map::{Namespace, Service};
use model::{Folded, Instance, Owner, Phase, Row, ServiceName, Tenant, Text};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The services under each name in Consul's API.
pub struct Names<'v> {
    directory: Directory<'v>,
    /// How the description of each service begins that this source has created. The rest is its origin.
    own_prefix: Text,
    holders: BTreeMap<Folded, Vec<Service>>,
}

impl<'v> Names<'v> {
    /// Indexes the stored services, without those that are about to be `deleted`.
    pub fn new(directory: Directory<'v>, own_prefix: Text, deleted: &[Text]) -> Names<'v> {
        let mut names = Names { directory, own_prefix, holders: BTreeMap::new() };
        for service in directory.services().filter(|it| !deleted.contains(&it.id)) {
            names.hold(service.claim.clone());
        }
        names
    }

    /// The service with a name that no other namespace has. Later calls count that name as taken.
    pub fn assign(&mut self, namespace: &Namespace, service: Service) -> Service {
        let is_taken = |name: &ServiceName| {
            let mut holders = self.holders.get(&name.fold()).into_iter().flatten();
            holders.any(|holder| self.are_rivals(holder, &service))
        };
        let consul_name = distinct_name(namespace, &service.consul_name, is_taken);

        let service = Service { consul_name, ..service };
        self.hold(service.clone());
        service
    }

    /// The commands that rename this source's services where they share a name with a service of another namespace.
    pub fn separate(&mut self, view: &View, owner: &Owner) -> IfCached<Vec<Command>> {
        let directory = self.directory;
        let shared = Vec::from_iter(self.holders.values().filter(|it| it.len() > 1).cloned());

        let mut commands = Vec::new();
        for mut namesakes in shared {
            // Each source sorts alike, so all agree on the service that keeps the name.
            namesakes.sort_by_cached_key(|service| {
                let instances = directory.revision(&service.id).instances;
                let domain = directory.namespace(&service.namespace).map(|it| it.domain());
                (instances == 0, service.created, Reverse(instances), domain)
            });

            let keeper = namesakes.remove(0);
            for service in namesakes {
                let Some(namespace) = directory.namespace(&service.namespace) else { continue };
                let rows = view.instances_on(&NodeKey::new(Tenant::DEFAULT, &service.node()))?;

                // A source cannot rewrite the instances of other owners.
                let is_ours = if rows.is_empty() {
                    self.has_created(&service)
                } else {
                    rows.iter().all(|row| row.owner == *owner)
                };
                if is_ours && self.are_rivals(&keeper, &service) {
                    commands.extend(rename(self.assign(namespace, service), &rows));
                }
            }
        }
        Ok(commands)
    }

    fn hold(&mut self, service: Service) {
        self.holders.entry(service.consul_name.fold()).or_default().push(service);
    }

    fn has_created(&self, service: &Service) -> bool {
        service.description.as_ref().is_some_and(|it| it.starts_with(self.own_prefix.as_str()))
    }

    /// Whether two services must not share a name.
    ///
    /// One ECS service is in two namespaces if it uses Service Connect, or after a tag has moved it. It keeps its name.
    fn are_rivals(&self, one: &Service, other: &Service) -> bool {
        let has_same_origin = self.has_created(one) && one.description == other.description;

        one.namespace != other.namespace && !has_same_origin
    }
}

/// The commands that replace a stored service by `renamed`, which has the same id, and move its instances.
///
/// No change updates the name of a service, and only a service without listed instances can be deleted. So the instances
/// are unlisted meanwhile, which unlike a removal keeps their drains. Readers see nothing of that within one log entry.
fn rename(renamed: Service, rows: &[&Arc<Row<Instance>>]) -> Vec<Command> {
    let mut commands = Vec::new();
    for row in rows {
        let mut unlisted = row.claim.clone();
        unlisted.phase = Phase::Staging;
        commands.push(Command::PutInstance(Box::new(unlisted)));
    }

    // The token lets the client that has created the service still repeat its request.
    let create = Request {
        token: renamed.request.clone(),
        digest: renamed.digest,
        ..Change::CreateService(Box::new(renamed.clone())).into()
    };
    commands.push(Change::DeleteService(renamed.id.clone()).into());
    commands.push(create.into());

    if !rows.is_empty() {
        commands.push(Command::EnsureNode(renamed.node()));
    }
    for row in rows {
        let moved = Instance { service: renamed.consul_name.clone(), ..row.claim.clone() };
        commands.push(Command::PutInstance(Box::new(moved)));
    }
    commands
}
