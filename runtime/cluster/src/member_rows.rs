//! The rows of a member: its node, the check `serfHealth` and, for a server, an instance of service `consul`.
//!
//! Source: Consul, "Servers register themselves"; shapes observed on Consul 1.21 (story 01).

use catalog::why::LIVENESS;
use catalog::{Command, IfCached, NodeKey, View};
use model::{
    Check, CheckId, Instance, InstanceId, Node, NodeName, Owner, ServiceName, Status, Tenant, Text,
    TextMap,
};
use std::time::Duration;

/// How often the rows in the catalog are compared with the expected ones.
pub(crate) const PERIOD: Duration = Duration::from_secs(60);

/// The service under which servers are registered.
pub(crate) const SERVERS: &str = "consul";

/// The data with which a server is registered.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServerRow {
    /// Its node: name, id, address, tagged addresses, meta.
    pub node: Node,
    /// The port for connections from other servers.
    pub port: u16,
    /// The version it reports.
    pub version: Text,
}

impl ServerRow {
    /// The server's address for other servers, as `ip:port`.
    pub fn address(&self) -> String {
        if self.node.address.contains(':') {
            return format!("[{}]:{}", self.node.address, self.port);
        }
        format!("{}:{}", self.node.address, self.port)
    }

    /// The commands that register the server as alive; none if its rows are up to date.
    pub(crate) fn registration(&self, view: &View) -> Vec<Command> {
        let service = self.service();
        let check = liveness(&self.node.name, Status::Passing);
        if self.is_registered(&service, &check, view) == Ok(true) {
            return Vec::new();
        }

        let mut commands = Vec::new();
        if self.is_renamed(view) {
            commands.push(Command::RemoveCheck(self.node.name.clone(), check.id.clone()));
        }
        commands.extend(release_name(&self.node, view).ok().flatten());

        commands.push(Command::PutNode(self.node.clone()));
        commands.push(Command::PutInstance(Box::new(service)));
        commands.push(Command::PutCheck(Box::new(check)));
        commands
    }

    /// Whether the catalog has exactly this server's node, with this instance and this check.
    fn is_registered(&self, service: &Instance, check: &Check, view: &View) -> IfCached<bool> {
        let key = NodeKey::new(Tenant::DEFAULT, &self.node.name);
        let node = view.node(&key)?.value;
        let instance = view.instance(&key.instance(&service.id))?;
        let alive = view.check(&key.check(&check.id))?;

        Ok(node.is_some_and(|row| row.claim == self.node)
            && instance.is_some_and(|row| row.is_registered_as(service))
            && alive.is_some_and(|row| row.claim == *check))
    }

    /// Whether the catalog has its id under another name. If the server has used its present name
    /// before, an old row with a passing liveness check may then still reserve that name.
    fn is_renamed(&self, view: &View) -> bool {
        let held = self.node.id.and_then(|id| view.node_by_id(Tenant::DEFAULT, id).ok().flatten());
        held.is_some_and(|held| held.node != self.node.name.fold())
    }

    /// The server's instance of the service `consul`, with the metadata that Consul's servers have.
    fn service(&self) -> Instance {
        let meta = [
            ("non_voter", "false"),
            ("raft_version", "3"),
            ("read_replica", "false"),
            ("serf_protocol_current", "2"),
            ("serf_protocol_max", "5"),
            ("serf_protocol_min", "1"),
            ("version", self.version.as_str()),
        ];

        Instance {
            node: self.node.name.clone(),
            id: InstanceId::from(SERVERS),
            service: ServiceName::from(SERVERS),
            port: i64::from(self.port),
            meta: Some(TextMap::from_iter(meta.map(|(k, v)| (k.into(), v.into())))),
            ..Instance::default()
        }
    }
}

/// The commands that register a client agent, with this liveness check if any; none if its rows are up to date.
pub(crate) fn agent_rows(
    node: &Node,
    liveness: Option<&Check>,
    view: &View,
) -> IfCached<Vec<Command>> {
    let key = NodeKey::new(Tenant::DEFAULT, &node.name);
    let mut commands = Vec::new();

    if view.node(&key)?.value.is_none_or(|row| row.claim != *node) {
        commands.extend(release_name(node, view)?);
        commands.push(Command::PutNode(node.clone()));
    }

    // If a server had this name before, its instance of the service `consul` must go.
    let server = view.instance(&key.instance(&InstanceId::from(SERVERS)))?;
    if server.is_some_and(|row| row.owner == Owner::leader()) {
        commands.push(Command::RemoveInstance(node.name.clone(), InstanceId::from(SERVERS)));
    }

    if let Some(check) = liveness {
        let old = view.check(&key.check(&check.id))?;
        if old.is_none_or(|row| row.claim != *check || row.owner != Owner::leader()) {
            commands.push(Command::PutCheck(Box::new(check.clone())));
        }
    }

    Ok(commands)
}

/// Whether a member with this node's name but another ID is registered in the catalog.
pub(crate) fn has_predecessor(node: &Node, view: &View) -> IfCached<bool> {
    let row = view.node_row(&NodeKey::new(Tenant::DEFAULT, &node.name))?;
    let has_other_id =
        row.is_some_and(|row| row.id.is_some() && node.id.is_some() && row.id != node.id);

    Ok(has_other_id && is_member(view, &node.name))
}

/// The command that frees a member's name, if a node with another ID reserves it by a liveness
/// check that an API client wrote, as after an import from Consul. Making that check critical ends
/// the reservation. The same entry must then write the member's node and its passing check.
fn release_name(node: &Node, view: &View) -> IfCached<Option<Command>> {
    let key = NodeKey::new(Tenant::DEFAULT, &node.name);
    let has_other_id =
        view.node_row(&key)?.is_some_and(|row| row.id.is_some() && row.id != node.id);
    let alive = view.check(&key.check(&CheckId::from(LIVENESS)))?;
    let is_reserved = has_other_id && alive.is_some_and(|row| !row.owner.reconciles());

    Ok(is_reserved.then(|| Command::PutCheck(Box::new(liveness(&node.name, Status::Critical)))))
}

/// Whether the leader has registered a node as a member.
pub(crate) fn is_member(view: &View, node: &NodeName) -> bool {
    let key = NodeKey::new(Tenant::DEFAULT, node).check(&CheckId::from(LIVENESS));
    view.check(&key).is_ok_and(|row| row.is_some_and(|row| row.owner == Owner::leader()))
}

/// Whether the leader has registered this node as a member, and has not recorded its failure.
pub(crate) fn is_alive_in_catalog(view: &View, name: &str) -> bool {
    let key = NodeKey::new(Tenant::DEFAULT, &name.into()).check(&LIVENESS.into());
    let check = view.check(&key).ok().flatten();

    is_member(view, &name.into()) && check.is_some_and(|it| it.status != Status::Critical)
}

/// Whether a node has a liveness check that is not critical.
pub(crate) fn is_passing(name: &NodeName, view: &View) -> IfCached<bool> {
    let key = NodeKey::new(Tenant::DEFAULT, name).check(&CheckId::from(LIVENESS));
    Ok(view.check(&key)?.is_some_and(|row| row.status != Status::Critical))
}

/// The check that reports whether the node is alive. While it is critical, so are all services on the node.
pub(crate) fn liveness(node: &NodeName, status: Status) -> Check {
    let output = match status {
        Status::Critical => "Agent not live or unreachable",
        _ => "Agent alive and reachable",
    };

    Check {
        node: node.clone(),
        id: CheckId::from(LIVENESS),
        name: "Serf Health Status".into(),
        status,
        output: output.into(),
        ..Check::default()
    }
}

/// Whether the catalog has the node as a server.
pub(crate) fn is_server(name: &NodeName, view: &View) -> IfCached<bool> {
    let key = NodeKey::new(Tenant::DEFAULT, name).instance(&InstanceId::from(SERVERS));
    Ok(view.instance(&key)?.is_some_and(|row| row.owner == Owner::leader()))
}
