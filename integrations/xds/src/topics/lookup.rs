//! Finds the endpoints of a target, with the code of DNS, and notes what they depend on.

use super::Topics;
use super::lane::MAX_SMALL;
use crate::catalogs::{Caller, CallerView, Lack};
use crate::resources::{Origin, Source};
use crate::target::{Selector, Target};
use catalog::acl::{Access, Resource};
use catalog::query::{self, Resolved};
use catalog::{Authorizer, Interest, NodeKey, NotCached, ServiceKey, Watch};
use dns::{Endpoint, Undecided, ZoneName};
use model::{Index, Tenant, Text};
use rutter_core::{CatalogReader, Following};
use std::net::IpAddr;
use std::sync::Arc;

/// What a target means now, for one client.
pub(super) enum Subject<'t> {
    /// `changed` is the last change of the instances or their health.
    Service {
        service: &'t ServiceKey,
        tag: &'t str,
        changed: Index,
        instances: u64,
    },
    Query(&'t str),
    Node(&'t NodeKey),
    Address(IpAddr),
    /// A name of Cloud Map, of Mesos, or of a virtual IP.
    Zone(ZoneName),
}

impl Subject<'_> {
    /// Whether its look-up may take longer than a fraction of a millisecond.
    pub fn may_be_large(&self) -> bool {
        match self {
            Subject::Service { instances, .. } => *instances > MAX_SMALL,
            // Only the look-up itself finds out how many instances these read.
            Subject::Query(_) | Subject::Zone(_) => true,
            Subject::Node(_) | Subject::Address(_) => false,
        }
    }
}

/// The result of a look-up.
#[derive(Default)]
pub(super) struct Found {
    pub endpoints: Vec<Endpoint>,
    pub origin: Origin,
    /// The other datacenters that a failover has read, with their indexes.
    pub others: Vec<(Arc<dyn CatalogReader>, Index)>,
}

impl Found {
    fn watch(&mut self, datacenter: Option<&Text>, watches: impl IntoIterator<Item = Watch>) {
        let source = |watch| Source { datacenter: datacenter.cloned(), watch };
        self.origin.sources.extend(watches.into_iter().map(source));
    }
}

impl Topics {
    /// Decides what a target means. A name with a dot depends on the catalog and on the client's address.
    pub(super) fn subject<'t>(
        &self,
        target: &'t Target,
        seen: &CallerView,
        caller: &Caller,
    ) -> Result<Subject<'t>, Lack> {
        // A service's mark holds the number of its instances and the index of their last change.
        let mark = |service| seen.view.service_mark(service).map_err(|it| seen.lack(it));
        let of_service = |service, tag| -> Result<Subject<'t>, Lack> {
            let mark = mark(service)?;
            Ok(Subject::Service { service, tag, changed: mark.health, instances: mark.count })
        };

        Ok(match &target.selector {
            Selector::Service { service, tag } => of_service(service, tag.as_str())?,
            Selector::Query(name) => Subject::Query(name),
            Selector::Node(node) => Subject::Node(node),
            Selector::Address(ip) => Subject::Address(*ip),
            Selector::Dotted(service) => {
                if mark(service)?.count == 0
                    && let Some(name) = self.zone_name(service.service.as_str(), caller)?
                {
                    return Ok(Subject::Zone(name));
                }
                of_service(service, "")?
            }
        })
    }

    /// Looks a name up in the DNS zones that the caller sees, other than Consul's zone.
    fn zone_name(&self, name: &str, caller: &Caller) -> Result<Option<ZoneName>, Lack> {
        match self.dns.zone_name(name, caller.address) {
            Ok(Some(name)) if !name.is_encoded() => Err(Lack::Unencoded(name)),
            Ok(found) => Ok(found),
            Err(Undecided::UnknownZones) => {
                Err(Lack::Other("this agent does not know its DNS zones yet".to_owned()))
            }
            Err(Undecided::UnknownToken) => {
                Err(Lack::Other("the DNS token of this agent does not exist".to_owned()))
            }
        }
    }

    /// The endpoints of a subject that the caller may read, with the keys to watch for changes.
    pub(super) fn look_up(
        &self,
        target: &Target,
        subject: &Subject<'_>,
        seen: &CallerView,
        caller: &Caller,
    ) -> Result<Found, Lack> {
        let datacenter = target.datacenter.as_ref();
        let port = target.port.unwrap_or(0);

        let mut found = Found::default();
        found.origin.remote = datacenter.map(|name| (name.clone(), seen.view.index()));
        found.watch(datacenter, target.service().cloned().map(Watch::Service));
        if matches!(target.selector, Selector::Dotted(_)) {
            found.watch(None, [Watch::Namespaces(Tenant::DEFAULT)]);
        }

        match subject {
            Subject::Service { service, tag, .. } => {
                let endpoints = self.dns.endpoints(
                    &seen.view,
                    target.datacenter.as_deref(),
                    service,
                    tag,
                    &seen.permissions,
                );
                found.endpoints = endpoints.map_err(|it| seen.lack(it))?;
                found.origin.service = Some((*service).clone());
                found.origin.is_denied = is_denied(service, &seen.permissions);
            }
            Subject::Query(name) => self.execute_query(name, target, seen, caller, &mut found)?,
            Subject::Node(key) => {
                let node = seen.view.node(key).map_err(|it| seen.lack(it))?.value;
                found.watch(datacenter, [Watch::Node((*key).clone())]);
                found.origin.is_denied = !seen.permissions.node_read(key.node.as_str());
                if let Some(node) = node
                    && !found.origin.is_denied
                {
                    let datacenter = target.datacenter.as_deref();
                    found.endpoints.push(self.dns.endpoint_of_node(datacenter, node, port));
                }
            }
            Subject::Address(ip) => found.endpoints.push(Endpoint::plain(vec![*ip], port)),
            Subject::Zone(name) => {
                found.endpoints = name.endpoints(&seen.permissions, target.port);
                found.watch(None, self.dns.watches_of(name));
            }
        }
        Ok(found)
    }

    /// Adds the result of a prepared query to `found`. A query that cannot be resolved has no endpoints.
    fn execute_query(
        &self,
        name: &str,
        target: &Target,
        seen: &CallerView,
        caller: &Caller,
        found: &mut Found,
    ) -> Result<(), Lack> {
        let datacenter = target.datacenter.as_ref();
        found.watch(datacenter, [Watch::Queries(Tenant::DEFAULT)]);

        let resolved = query::resolve(&seen.view, Tenant::DEFAULT, name);
        let Ok(query) = resolved.map_err(|it| seen.lack(it))? else { return Ok(()) };
        found.watch(datacenter, watches_of(&query));
        found.origin.service = Some(query.service_key());
        found.origin.is_denied =
            query.row.token.is_empty() && is_denied(&query.service_key(), &seen.permissions);

        let endpoints = self.dns.endpoints_of_query(
            &seen.view,
            target.datacenter.as_deref(),
            &query,
            &seen.token,
        );
        found.endpoints = endpoints.map_err(|it| seen.lack(it))?;

        if found.endpoints.is_empty() {
            self.fail_over(&query, target, caller, found)?;
        }
        Ok(())
    }

    /// Tries the datacenters of a query's failover in the order that DNS uses.
    ///
    /// A datacenter whose servers do not respond comes last, with its last known instances. These may well still run,
    /// while a client without any endpoints fails all its calls.
    fn fail_over(
        &self,
        query: &Resolved<'_>,
        home: &Target,
        caller: &Caller,
        found: &mut Found,
    ) -> Result<(), Lack> {
        let own = self.catalogs.datacenters.own();
        let others = self.dns.other_datacenters();
        let mut names = Vec::from_iter([own].into_iter().chain(others.iter().map(String::as_str)));
        names.retain(|name| *name != home.datacenter.as_deref().unwrap_or(own));

        // A datacenter of the failover may also be one that has not joined yet.
        found.origin.fails_over = query.service.failover != model::Failover::default();

        let mut candidates = Vec::new();
        for position in query.failover(&names) {
            let datacenter = (names[position] != own).then(|| Text::from(names[position]));
            let Ok(reader) = self.catalogs.reader(datacenter.as_deref()) else { continue };

            let is_lost = reader.following() == Following::Lost;
            candidates.push(Candidate { datacenter, reader, is_lost });
        }
        // The sort is stable, so the order of the failover holds within both groups.
        candidates.sort_by_key(|candidate| candidate.is_lost);

        let is_unknown = |name: &&Text| !names.iter().any(|known| name.eq_ignore_ascii_case(known));
        let unknown = query.listed_datacenters().filter(is_unknown);
        found.origin.unread = unknown.map(|name| name.to_ascii_lowercase().into()).collect();

        for candidate in candidates {
            self.try_datacenter(candidate, query, caller, found)?;
            if !found.endpoints.is_empty() {
                break;
            }
        }
        Ok(())
    }

    /// Adds the result of a query in one datacenter of its failover to `found`.
    fn try_datacenter(
        &self,
        candidate: Candidate,
        query: &Resolved<'_>,
        caller: &Caller,
        found: &mut Found,
    ) -> Result<(), Lack> {
        let Candidate { datacenter, reader, is_lost } = candidate;
        found.watch(datacenter.as_ref(), watches_of(query));

        // A token that this datacenter does not know finds nothing there, and is no reason to end the stream.
        let mut token = self.catalogs.token(caller);
        token.present_at(reader.now());
        reader.present(&token);

        let view = reader.view();
        let there = query.elsewhere(&view);
        match self.dns.endpoints_of_query(&view, datacenter.as_deref(), &there, &token) {
            Ok(endpoints) => found.endpoints = endpoints,
            // Nobody could send these rows, so there is no point in waiting for them.
            Err(_) if is_lost => found.origin.unread.extend(datacenter.clone()),
            Err(NotCached(rows)) => return Err(Lack::Rows(reader, rows)),
        }

        if !found.endpoints.is_empty() {
            found.origin.remote = datacenter.map(|name| (name, view.index()));
        }
        found.others.push((reader, view.index()));
        Ok(())
    }
}

/// A datacenter of a query's failover.
struct Candidate {
    /// `None` for the local datacenter.
    datacenter: Option<Text>,
    reader: Arc<dyn CatalogReader>,
    /// Whether none of its servers responds.
    is_lost: bool,
}

/// What the result of a query depends on, apart from the query itself.
fn watches_of(query: &Resolved<'_>) -> Vec<Watch> {
    // The proxies of a service are instances of other services.
    let mut watches = match query.service.connect {
        true => Interest::Registry(Tenant::DEFAULT).watches(),
        false => vec![Watch::Service(query.service_key())],
    };

    // The query may have a token of its own.
    watches.push(Watch::Acl(Tenant::DEFAULT));
    watches
}

/// Whether these permissions hide every instance: reading an instance requires access to both its service and its node.
fn is_denied(service: &ServiceKey, permissions: &Authorizer) -> bool {
    !permissions.service_read(service.service.as_str())
        || !permissions.allows_any(Resource::Node, Access::Read)
}
