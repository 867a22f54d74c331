//! Reads the inventory of a part through the endpoints that every version of Consul has.
//!
//! No endpoint lists all instances, so there is a request for each service. Their results are kept while the index of
//! `/v1/catalog/services` stays the same: a change of a check then costs three requests.

use super::acl;
use super::inventory::{Inventory, KINDS, LIVENESS, is_check, items};
use super::protection::may_hide;
use super::row::{AclKind, Digest, HIDDEN, Id, Part, Row, text};
use super::snapshot::Snapshot;
use super::system::{AT_ONCE, Error, Listing, Product, System};
use client::path;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use serde_json::Value;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// The list of nodes.
pub const NODES: &str = "/v1/catalog/nodes";
/// The list of checks.
pub const CHECKS: &str = "/v1/health/state/any";
/// The names of services.
pub const SERVICES: &str = "/v1/catalog/services";
/// All nodes with their instances. Consul has it for its web UI, and does not promise to keep it.
const NODE_DUMP: &str = "/v1/internal/ui/nodes";
/// The list of prepared queries.
pub const QUERIES: &str = "/v1/query";
/// The list of all config entries, which older versions of Consul do not have.
pub const ENTRIES: &str = "/v1/config/";

/// The list of intentions, which are config entries since Consul 1.9.
pub const INTENTIONS: &str = "/v1/connect/intentions";

/// Up to this number of services, the instances are not cached but read again in each round.
const FEW_SERVICES: usize = 32;

/// The list of the keys with a prefix.
pub fn keys_path(prefix: &str) -> String {
    format!("{}?recurse", path("/v1/kv/", prefix))
}

/// Whether every Consul can be asked for a service of this name. Consul refuses a path with an unprintable character,
/// and older versions redirect a request for `/a/b` to the service `a/b`, however it is escaped.
pub fn fits_in_path(name: &str) -> bool {
    let mut segments = name.strip_suffix('/').unwrap_or(name).split('/');
    segments.all(|it| !matches!(it, "" | "." | "..")) && name.chars().all(model::is_printable)
}

/// ACL objects by the digest of their entry in a list. `None` for one that is built in, or was deleted meanwhile.
type Objects = BTreeMap<u64, Option<(Id, Row)>>;
type Instances = Vec<(Id, Row)>;

/// All instances, with the list of services and its index at the time when they were read.
struct CachedInstances {
    index: u64,
    services: Value,
    instances: Instances,
}

/// Reads a system, and caches what takes many requests.
pub struct InventoryReader {
    pub system: System,
    /// If set, this snapshot is read instead of the running system.
    pub snapshot: Option<Snapshot>,
    /// The objects of access control that need a request of their own, by the digest of their entry in the list.
    objects: RefCell<BTreeMap<&'static AclKind, Objects>>,
    instances: RefCell<Option<CachedInstances>>,
}

impl InventoryReader {
    /// A reader that has read nothing.
    pub fn new(system: System, snapshot: Option<Snapshot>) -> InventoryReader {
        InventoryReader {
            system,
            snapshot,
            objects: RefCell::default(),
            instances: RefCell::default(),
        }
    }

    /// Makes the next read request all instances.
    pub fn forget_instances(&self) {
        self.instances.take();
    }

    /// Reads all rows of a part. Keys are read only if they begin with one of the `prefixes`.
    pub async fn read(&self, part: Part, prefixes: &[String]) -> Result<Inventory, Error> {
        if let Some(snapshot) = &self.snapshot {
            return Ok(snapshot.read(part, prefixes));
        }

        // This is asked before and after, because the token's permissions may change while the lists are read.
        let did_hide = self.may_hide(part, prefixes).await?;

        let mut found = Inventory::default();
        match part {
            Part::Catalog => self.catalog(&mut found).await?,
            Part::Keys => {
                for prefix in prefixes {
                    let path = keys_path(prefix);
                    let listing = self.system.read_each(&path, |key| found.add_key(key)).await?;
                    self.record_listing(&path, listing, &mut found)?;
                }
            }
            Part::Queries => {
                for query in items(self.list(QUERIES, &mut found).await?) {
                    found.add(Row::query(query));
                }
            }
            Part::Config => self.entries(&mut found).await?,
            // Tokens are read first and policies last, so that a link never points to an object that was created after
            // its list was read.
            Part::Acl => {
                for kind in acl::KINDS.into_iter().rev() {
                    self.objects(kind, &mut found).await?;
                }
            }
        }

        if found.filtered.is_empty() && (did_hide || self.may_hide(part, prefixes).await?) {
            self.forget_instances();
            found.filtered.push(format!(
                "{}: its rules do not allow all of it, or cannot be read; use a management token",
                part.name()
            ));
        }
        Ok(found)
    }

    async fn may_hide(&self, part: Part, prefixes: &[String]) -> Result<bool, Error> {
        match self.system.product {
            Product::Consul => may_hide(&self.system, part, prefixes).await,
            Product::Rutter => Ok(false),
        }
    }

    /// Reads only the checks of the catalog.
    pub async fn checks(&self) -> Result<Inventory, Error> {
        let mut found = Inventory::default();
        for check in items(self.list(CHECKS, &mut found).await?) {
            found.add(Row::check(check));
        }
        Ok(found)
    }

    /// Reads the ACL objects of one kind. An object is requested again only if its entry in the list has changed.
    async fn objects(&self, kind: &'static AclKind, found: &mut Inventory) -> Result<(), Error> {
        let mut known = self.objects.borrow_mut().remove(kind).unwrap_or_default();
        let listed = items(self.list(kind.list, found).await?).map(|listed| {
            let digest = Digest::new().bytes(listed.to_string().as_bytes()).finish();
            let known = known.remove(&digest);
            async move {
                let row = match known {
                    Some(row) => row,
                    None => self.object(kind, listed).await?,
                };
                Ok::<_, Error>((digest, row))
            }
        });
        let mut all: Objects = stream::iter(listed).buffered(AT_ONCE).try_collect().await?;

        let count = all.len();
        all.retain(|_, it| it.as_ref().is_none_or(|(_, row)| row.text("SecretID") != HIDDEN));
        if all.len() < count {
            found.filtered.push("the secrets of tokens, which need acl:write".to_owned());
        }

        found.rows.extend(all.values().flatten().cloned());
        self.objects.borrow_mut().insert(kind, all);
        Ok(())
    }

    /// Converts an entry of a list to a row, and requests the full object if the list omits a field. Returns `None` if
    /// the object is built in or was deleted in the meantime.
    async fn object(
        &self,
        kind: &'static AclKind,
        listed: Value,
    ) -> Result<Option<(Id, Row)>, Error> {
        let id = text(&listed[kind.id]);
        let is_whole = kind
            .unlisted
            .is_none_or(|field| listed.get(field).is_some() && listed["Legacy"] != true);
        if is_whole || id.is_empty() {
            return Ok(acl::row(kind, listed));
        }

        let path = path(&format!("/v1/acl/{}/", kind.name), id);
        let response = self.system.get(&path).await?;
        if let Some(object) = response.json().ok().filter(|it| it.get(kind.id).is_some()) {
            return Ok(acl::row(kind, object));
        }

        // Consul answers "ACL not found" both for a deleted object and when our own token has expired. So the object
        // counts as deleted only if our token still works.
        let is_gone = response.status == StatusCode::NOT_FOUND
            || self.system.error_text(&response).contains("ACL not found");
        if is_gone && self.system.find("/v1/acl/token/self").await?.is_some() {
            return Ok(None);
        }

        Err(self.system.rejected("GET", &path, &self.system.diagnostic(&response)))
    }

    /// Reads a list, and notes its index and whether it is complete.
    async fn list(&self, path: &str, found: &mut Inventory) -> Result<Value, Error> {
        self.record_listing(path, self.system.read(path).await?, found)
    }

    /// Notes in `found` the index of a list, and whether it is missing or filtered. Returns its body.
    fn record_listing(
        &self,
        path: &str,
        listing: Option<Listing>,
        found: &mut Inventory,
    ) -> Result<Value, Error> {
        let Some(Listing { body, index, is_filtered }) = listing else {
            found.missing.push(path.to_owned());
            return Ok(Value::Null);
        };

        let has_expected_type = if path == SERVICES { body.is_object() } else { body.is_array() };
        if !has_expected_type && !body.is_null() {
            return Err(self.system.rejected("GET", path, "the response is not the expected list"));
        }

        if is_filtered {
            found.filtered.push(path.to_owned());
        }
        if index > 0 {
            found.indexes.insert(path.to_owned(), index);
        }
        Ok(body)
    }

    async fn catalog(&self, found: &mut Inventory) -> Result<(), Error> {
        // In this order, checks are never older than the instances that they are combined with.
        let nodes = self.list(NODES, found).await?;
        let checks = self.list(CHECKS, found).await?;
        let services = self.list(SERVICES, found).await?;

        // Every cluster lists at least one server, so an empty list must have been filtered by ACLs. Older versions of
        // Consul do not say so in a header.
        for (path, list) in [(NODES, &nodes), (SERVICES, &services)] {
            if list.as_array().is_some_and(Vec::is_empty)
                || list.as_object().is_some_and(|it| it.is_empty())
            {
                found.filtered.push(path.to_owned());
            }
        }

        let names = service_names(&services, &checks);

        for node in items(nodes) {
            found.add(Row::node(node));
        }
        for check in items(checks) {
            found.add(Row::check(check));
        }

        let index = found.indexes.get(SERVICES).copied().unwrap_or(0);
        let services = sorted_tags(services);
        let cached = self
            .instances
            .take()
            .filter(|it| it.index == index && it.services == services && found.is_complete());
        let instances = match cached {
            Some(cached) => cached.instances,
            None => self.instances(names.values(), found).await?,
        };

        found.rows.extend(instances.iter().cloned());
        if index > 0 && names.len() > FEW_SERVICES && found.is_complete() {
            self.instances.replace(Some(CachedInstances { index, services, instances }));
        }

        found.drop_orphans();
        Ok(())
    }

    /// Reads the instances of services. Their nodes and checks are added to `found`.
    async fn instances(
        &self,
        names: impl Iterator<Item = &String>,
        found: &mut Inventory,
    ) -> Result<Instances, Error> {
        let (names, unusual): (Vec<_>, Vec<_>) =
            names.partition(|name| self.system.product == Product::Rutter || fits_in_path(name));
        if !unusual.is_empty() {
            self.add_instances_without_path(found).await?;
        }

        let mut lists = stream::iter(names).map(|name| self.service(name)).buffered(AT_ONCE);
        while let Some((path, list)) = lists.try_next().await? {
            let Some(list) = list else {
                found.missing.push(path);
                continue;
            };
            if list.is_filtered {
                found.filtered.push(path);
            }
            for entry in items(list.body) {
                found.add_entry(entry);
            }
        }

        // After a restore in the meantime, the missing instances would look like ordinary removals.
        let after = self.system.read(SERVICES).await?.map(|list| list.index);
        if after.zip(found.indexes.get(SERVICES)).is_some_and(|(after, before)| after < *before) {
            let name = self.system.product;
            return Err(Error::Unavailable(format!("the index of {name} fell while it was read")));
        }
        Ok(found.instances().map(|(id, row, _)| (id.clone(), row.clone())).collect())
    }

    /// Adds the instances of the services whose names do not fit in a path.
    async fn add_instances_without_path(&self, found: &mut Inventory) -> Result<(), Error> {
        for mut node in items(self.list(NODE_DUMP, found).await?) {
            let instances = items(node["Services"].take());
            for instance in instances.filter(|it| !fits_in_path(text(&it["Service"]))) {
                found.add(Row::instance(text(&node["Node"]), instance));
            }

            // The instance may be newer than the list of checks, and must not be served without its checks.
            let checks = items(node["Checks"].take());
            for check in checks.filter(|it| !text(&it["ServiceID"]).is_empty()) {
                if !fits_in_path(text(&check["ServiceName"])) {
                    found.add(Row::check(check));
                }
            }
        }
        Ok(())
    }

    /// Reads the instances of a service from the health endpoint, or from the catalog endpoint if the system lacks the
    /// former. Also returns the path to name in reports.
    async fn service(&self, name: &str) -> Result<(String, Option<Listing>), Error> {
        let health = path("/v1/health/service/", name);
        let list = match self.system.read(&health).await? {
            None => self.system.read(&path("/v1/catalog/service/", name)).await?,
            list => list,
        };
        Ok((health, list))
    }

    /// Reads the config entries, both from the list of all and kind by kind.
    async fn entries(&self, found: &mut Inventory) -> Result<(), Error> {
        let paths = [""].into_iter().chain(KINDS).map(|kind| format!("{ENTRIES}{kind}"));
        for path in paths {
            for entry in items(self.list(&path, found).await?) {
                found.add(Row::entry(entry));
            }
        }

        if found.missing.iter().any(|path| path.ends_with("service-intentions"))
            && let Some(list) = self.system.read(INTENTIONS).await?
        {
            found.add_old_intentions(list.body);
        }

        // The lists count as one, which is missing only if all are: each version of Consul has other kinds.
        let is_supported = found.missing.len() <= KINDS.len();
        found.missing = if is_supported { Vec::new() } else { vec![ENTRIES.to_owned()] };

        // They also share one index.
        if let Some(&index) = found.indexes.values().min() {
            found.indexes = BTreeMap::from([(ENTRIES.to_owned(), index)]);
        }
        Ok(())
    }

    /// Adds the rows of the catalog that rutter's agents, sources and leader maintain.
    pub async fn add_managed_by_rutter(&self, found: &mut Inventory) -> Result<(), Error> {
        let path = "/v1/rutter/import/managed";
        let listing = self.system.read(path).await?;
        let body = listing.ok_or_else(|| self.system.rejected("GET", path, "status 404"))?.body;

        let api::ManagedEntries { nodes, instances, checks } = serde_json::from_value(body)
            .map_err(|error| self.system.rejected("GET", path, &error.to_string()))?;

        found.managed.extend(nodes.iter().map(|name| Id::node(name)));
        found.managed.extend(instances.iter().map(|[node, id]| Id::instance(node, id)));
        found.managed.extend(checks.iter().map(|[node, id]| Id::check(node, id)));

        // A node whose liveness check rutter maintains is a member of its cluster, so the node is managed too.
        let members = found.managed.iter().filter(|id| is_check(id, LIVENESS)).filter_map(Id::host);
        let members: BTreeSet<Id> = members.collect();
        found.managed.extend(members);
        Ok(())
    }
}

/// The names of all services by their lower case, because names that differ only in case have the same instances.
///
/// If the system has no list of services, the names are taken from the checks.
fn service_names(services: &Value, checks: &Value) -> BTreeMap<String, String> {
    let entry = |name: &str| (name.to_lowercase(), name.to_owned());

    if let Some(services) = services.as_object() {
        return services.keys().map(|name| entry(name)).collect();
    }

    let checked = checks.as_array().into_iter().flatten().map(|it| text(&it["ServiceName"]));
    checked.filter(|name| !name.is_empty()).map(entry).collect()
}

/// The list of services with sorted tags; Consul's order is random.
fn sorted_tags(mut services: Value) -> Value {
    let lists = services.as_object_mut().into_iter().flat_map(|all| all.values_mut());
    for tags in lists.filter_map(Value::as_array_mut) {
        tags.sort_by(|one, other| text(one).cmp(text(other)));
    }
    services
}
