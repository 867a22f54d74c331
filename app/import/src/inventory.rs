//! The rows of one part in one system, and how those of a source are adapted before they are planned. Pure.

use super::acl;
use super::row::{HIDDEN, Id, Row, text};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The check that says whether the agent of a node is alive.
pub const LIVENESS: &str = "serfHealth";

/// The check that marks a failed node when it is copied back to Consul. It cannot be called `serfHealth`, because
/// Consul's leader removes each node that has that check without being a member of its cluster.
pub const FAILED_IN_RUTTER: &str = "rutterHealth";

/// Fields of a check that only describe how its agent runs it, and that older versions of Consul reject.
pub const NEWER_FIELDS: [&str; 3] = ["Interval", "Timeout", "ExposedPort"];

/// The name of the service under which the servers register themselves.
pub const SERVERS: &str = "consul";

/// The kinds of config entries. Each kind comes after the kinds that Consul validates it against.
pub const KINDS: [&str; 17] = [
    "proxy-defaults",
    "mesh",
    "service-defaults",
    "service-resolver",
    "service-splitter",
    "service-router",
    "jwt-provider",
    "service-intentions",
    "ingress-gateway",
    "terminating-gateway",
    "exported-services",
    "inline-certificate",
    "file-system-certificate",
    "api-gateway",
    "bound-api-gateway",
    "http-route",
    "tcp-route",
];

/// Which system is copied to the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// Consul to rutter.
    In,
    /// rutter to Consul.
    Back,
}

impl Direction {
    /// Turns Consul's and rutter's value into the source's and the target's. It is its own inverse, so it also turns those
    /// back into Consul's and rutter's.
    pub fn order<T>(self, consul: T, rutter: T) -> (T, T) {
        match self {
            Direction::In => (consul, rutter),
            Direction::Back => (rutter, consul),
        }
    }

    /// The names of source and target.
    pub fn names(self) -> (&'static str, &'static str) {
        self.order("Consul", "rutter")
    }
}

/// Why a row is never copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeftOut {
    /// It describes a server.
    Server,
    /// It is a query that ends with a session.
    BoundToSession,
    /// It is a query whose token cannot be read.
    HiddenToken,
    /// It is a config entry of a kind that only Consul Enterprise has.
    UnknownKind,
    /// It is a token with rules of its own.
    LegacyToken,
    /// The catalog sync of consul-k8s has written it.
    SyncedFromKubernetes,
    /// An agent of rutter has taken over the row's node, and has not registered the row.
    Unclaimed,
}

impl LeftOut {
    /// The reason, for a report.
    pub fn reason(self) -> &'static str {
        match self {
            LeftOut::Server => "each system has its own servers",
            LeftOut::BoundToSession => "bound to a session, which is not copied",
            LeftOut::HiddenToken => "the query has a token, and reading that needs acl:write",
            LeftOut::LegacyToken => {
                "a token from before Consul 1.4; give it policies with `consul acl token update -upgrade-legacy`"
            }
            LeftOut::UnknownKind => "rutter does not have this kind of config entry",
            LeftOut::SyncedFromKubernetes => {
                "synced by consul-k8s, which would not update it in rutter"
            }
            LeftOut::Unclaimed => {
                "withheld, because the new agent of its node has not registered it"
            }
        }
    }
}

/// What one system contains of one part of the data, such as the catalog or the keys.
#[derive(Debug, Clone, Default)]
pub struct Inventory {
    /// All rows that were read.
    pub rows: BTreeMap<Id, Row>,
    /// Rows that the system's own agents, sources or locks maintain, and that are therefore never written.
    pub managed: BTreeSet<Id>,
    /// The index of each list.
    pub indexes: BTreeMap<String, u64>,
    /// Lists from which the token's rules may have removed rows.
    pub filtered: Vec<String>,
    /// Lists that the system does not have.
    pub missing: Vec<String>,
    /// Objects of access control that have another id in the target.
    pub renamed: Vec<Id>,
    /// The fields that were removed because the target does not know them, each with the rows that had it.
    pub unknown_fields: BTreeMap<String, Vec<Id>>,
    /// Whether the objects of access control that all datacenters share were removed.
    pub lacks_global_objects: bool,
    /// Rows of Consul that nobody would keep up to date in rutter. An earlier copy of such a row is removed.
    pub excluded: BTreeMap<Id, LeftOut>,
}

impl Inventory {
    /// Adds or replaces a row.
    pub fn add(&mut self, (id, row): (Id, Row)) {
        self.rows.insert(id, row);
    }

    /// Adds a key, which is managed if it is locked.
    pub fn add_key(&mut self, key: Value) {
        let is_locked = !text(&key["Session"]).is_empty();
        let (id, row) = Row::key(key);
        if is_locked {
            self.managed.insert(id.clone());
        }
        self.add((id, row));
    }

    /// Adds the intentions of a Consul before 1.9 as the config entries that later versions make of them.
    pub fn add_old_intentions(&mut self, list: Value) {
        let mut all = Vec::from_iter(items(list));
        // Sorting groups the intentions by destination, and puts the wildcard source last in each group.
        all.sort_by_key(|it| {
            (
                text(&it["DestinationName"]).to_owned(),
                it["SourceName"] == "*",
                text(&it["SourceName"]).to_owned(),
            )
        });

        let source = |it: &Value| {
            json!({
                "Name": it["SourceName"],
                "Action": it["Action"],
                "Type": "consul",
                "Precedence": it["Precedence"],
                "Description": it["Description"],
                "LegacyID": it["ID"],
                "LegacyMeta": it["Meta"],
                "LegacyCreateTime": it["CreatedAt"],
                "LegacyUpdateTime": it["UpdatedAt"],
            })
        };

        for same in all.chunk_by(|one, next| one["DestinationName"] == next["DestinationName"]) {
            let name = &same[0]["DestinationName"];
            let sources = Value::from_iter(same.iter().map(source));
            self.add(Row::entry(
                json!({ "Kind": "service-intentions", "Name": name, "Sources": sources }),
            ));
        }
    }

    /// Adds an entry of `/v1/health/service` or `/v1/catalog/service`, and returns the id of its instance.
    pub fn add_entry(&mut self, entry: Value) -> Option<Id> {
        let Value::Object(entry) = entry else { return None };
        let is_flat = entry.contains_key("ServiceID");
        let mut entry = if is_flat { unflattened(entry) } else { Value::Object(entry) };

        let node = text(&entry["Node"]["Node"]).to_owned();
        let (id, row) = Row::node(entry["Node"].take());
        self.rows.entry(id).or_insert(row);
        for check in items(entry["Checks"].take()) {
            self.add(Row::check(check));
        }

        let (id, row) = Row::instance(&node, entry["Service"].take());
        self.add((id.clone(), row));
        Some(id)
    }

    /// Removes rows whose node or instance is missing, because it was removed between two requests.
    pub fn drop_orphans(&mut self) {
        let is_missing = |id: Option<Id>| id.is_some_and(|id| !self.rows.contains_key(&id));
        let orphans = self
            .rows
            .iter()
            .filter(|(id, row)| is_missing(id.host()) || is_missing(instance_of_check(id, row)));
        for id in orphans.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.rows.remove(&id);
        }
    }

    /// The instances with the names of their services, in lower case.
    pub fn instances(&self) -> impl Iterator<Item = (&Id, &Row, String)> {
        let instances = self.rows.iter().filter(|(id, _)| matches!(id, Id::Instance(..)));
        instances.map(|(id, row)| (id, row, row.text("Service").to_lowercase()))
    }

    /// Whether the system has shown all its rows.
    pub fn is_complete(&self) -> bool {
        self.filtered.is_empty() && self.missing.is_empty()
    }

    /// The status of the agent on the node of a row; `None` if the node has no agent.
    pub fn liveness(&self, id: &Id) -> Option<&str> {
        self.rows.get(&id.liveness()?).map(|check| check.text("Status"))
    }

    /// Excludes nodes and instances from the copy, together with their checks.
    pub fn exclude(&mut self, ids: &BTreeSet<Id>, why: LeftOut) {
        if ids.is_empty() {
            return;
        }

        for (id, row) in &self.rows {
            if ids.contains(id) || parents(id, row).any(|parent| ids.contains(&parent)) {
                self.excluded.insert(id.clone(), why);
            }
        }
    }

    /// Marks what Consul's leader maintains: all liveness checks, the nodes that are alive, and the servers' instances.
    pub fn add_managed_by_consul(&mut self) {
        let liveness = self.rows.iter().filter(|(id, _)| is_check(id, LIVENESS));
        let alive = liveness.clone().filter(|(_, row)| row.text("Status") == "passing");
        let servers = self.instances().filter(|(.., service)| service == SERVERS);
        let ids = liveness.map(|(id, _)| id.clone()).chain(servers.map(|(id, ..)| id.clone()));
        self.managed = ids.chain(alive.filter_map(|(id, _)| id.host())).collect();
    }

    /// The rows that are never copied.
    pub fn left_out(&self) -> BTreeMap<Id, LeftOut> {
        let of_servers = self.rows_of_servers();

        let mut all = self.excluded.clone();
        for (id, row) in &self.rows {
            if let Some(why) = why_left_out(id, row, &of_servers) {
                all.insert(id.clone(), why);
            }
        }
        all
    }

    /// The instances of the servers, and their nodes unless those have other instances too.
    fn rows_of_servers(&self) -> BTreeSet<Id> {
        let (servers, others): (Vec<_>, Vec<_>) =
            self.instances().partition(|(_, _, service)| service == SERVERS);
        let used: BTreeSet<Id> = others.iter().filter_map(|(id, ..)| id.host()).collect();

        let hosts = servers.iter().filter_map(|(id, ..)| id.host());
        let unused = hosts.filter(|node| !used.contains(node));
        unused.chain(servers.iter().map(|(id, ..)| (*id).clone())).collect()
    }

    /// Removes `DeregisterCriticalServiceAfter` from critical checks. Unlike Consul's leader, rutter's leader would
    /// apply that limit and remove the instance, which the next round would then copy again.
    pub fn drop_limits_of_critical_checks(&mut self) {
        for row in self.rows.values_mut().filter(|row| row.text("Status") == "critical") {
            row.remove("/Definition", "DeregisterCriticalServiceAfter");
        }
    }

    /// Changes the rows of a source into those that the target should have.
    pub fn adapt(&mut self, direction: Direction, target: &Inventory) {
        // If the target maintains an instance itself, it also runs the checks, so the source's checks are not copied.
        let is_taken =
            |row: &Row| row.checked_instance().is_some_and(|id| target.managed.contains(&id));
        self.rows.retain(|id, row| !(matches!(id, Id::Check(..)) && is_taken(row)));
        self.rows.retain(|id, _| !is_check(id, FAILED_IN_RUTTER));

        if direction == Direction::Back {
            self.replace_liveness(target);
        }

        // Writing a node with the id of another node would remove that other node and everything on it, so such an id
        // is left out.
        let nodes = target.rows.iter().filter(|(id, _)| matches!(id, Id::Node(_)));
        let holders: BTreeMap<&str, &Id> = nodes.map(|(id, row)| (row.text("ID"), id)).collect();
        for (id, row) in self.rows.iter_mut().filter(|(id, _)| matches!(id, Id::Node(_))) {
            if holders.get(row.text("ID")).is_some_and(|holder| *holder != id) {
                row.remove("", "ID");
            }
        }
    }

    /// Removes the liveness checks, and gives failed nodes the check [`FAILED_IN_RUTTER`] instead.
    fn replace_liveness(&mut self, target: &Inventory) {
        let checks = self.rows.extract_if(.., |id, _| is_check(id, LIVENESS)).collect::<Vec<_>>();
        for (id, row) in checks {
            // The substitute is needed only if Consul's own liveness check does not describe the same agent, and no
            // agent of Consul is alive on the node.
            let is_unknown_to_consul = self.managed.contains(&id) || !target.rows.contains_key(&id);
            let has_agent = id.host().is_some_and(|node| target.managed.contains(&node));
            if row.text("Status") == "critical" && is_unknown_to_consul && !has_agent {
                self.add(Row::check(json!({
                    "Node": row.node_name(),
                    "CheckID": FAILED_IN_RUTTER,
                    "Name": "Agent of rutter",
                    "Status": "critical",
                    "Output": row.text("Output"),
                })));
            }
        }
    }
}

fn why_left_out(id: &Id, row: &Row, of_servers: &BTreeSet<Id>) -> Option<LeftOut> {
    match id {
        Id::Node(_) | Id::Instance(..) | Id::Check(..) => {
            let is_of_server =
                of_servers.contains(id) || parents(id, row).any(|it| of_servers.contains(&it));
            is_of_server.then_some(LeftOut::Server)
        }
        Id::Acl(kind, _) if *kind == acl::TOKEN => {
            let is_legacy = row.text(kind.id).is_empty() || !row.text("Rules").is_empty();
            is_legacy.then_some(LeftOut::LegacyToken)
        }
        Id::Query(_) if !row.text("Session").is_empty() => Some(LeftOut::BoundToSession),
        Id::Query(_) if row.text("Token") == HIDDEN => Some(LeftOut::HiddenToken),
        Id::Entry(kind, _) if !KINDS.contains(&kind.as_str()) => Some(LeftOut::UnknownKind),
        Id::Key(_) | Id::Acl(..) | Id::Query(_) | Id::Entry(..) => None,
    }
}

/// The rows whose removal also removes this one: its node, and for a check its instance.
pub fn parents(id: &Id, row: &Row) -> impl Iterator<Item = Id> {
    [id.host(), row.checked_instance()].into_iter().flatten()
}

/// The instance that a row checks. `None` for the check of a node, and for a row that is no check.
pub fn instance_of_check(id: &Id, row: &Row) -> Option<Id> {
    match id {
        Id::Check(..) => row.checked_instance(),
        _ => None,
    }
}

/// Whether this is the check with this id, on any node.
pub fn is_check(id: &Id, name: &str) -> bool {
    matches!(id, Id::Check(_, check) if check.eq_ignore_ascii_case(name))
}

/// The objects in a list; none for any other value.
pub fn items(list: Value) -> impl Iterator<Item = Value> {
    let items = if let Value::Array(items) = list { items } else { Vec::new() };
    items.into_iter().filter(Value::is_object)
}

/// Converts an entry of `/v1/catalog/service` to one of `/v1/health/service`.
fn unflattened(entry: Map<String, Value>) -> Value {
    let mut node = Map::new();
    let mut service = Map::new();
    for (name, value) in entry {
        match name.strip_prefix("Service") {
            Some("Name") => service.insert("Service".to_owned(), value),
            Some(field) => service.insert(field.to_owned(), value),
            None if name == "NodeMeta" => node.insert("Meta".to_owned(), value),
            None => node.insert(name, value),
        };
    }
    json!({ "Node": node, "Service": service })
}
