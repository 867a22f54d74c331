//! The permissions that each command needs, for the HTTP APIs and for what client agents send.
//!
//! A command that replaces a row also needs the permission for the old one. The `match` in `Decision::command` has no
//! default, so a new command does not compile without its rule.

use super::{Access, Authorizer, Change, Resource, config_entries};
use crate::{
    Command, NodeKey, NotCached, Operation, RowName, Selection, View, cloud_map, routes, steering,
};
use model::acl::Kind;
use model::route::RouteName;
use model::{Check, Folded, Instance, Node, NodeName, PreparedQuery, QueryId, SessionId, Text};
use std::sync::LazyLock;

/// A permission that a token lacks.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("permission '{}' on {name:?}", self.right())]
pub struct Lack {
    /// The kind of resource, such as keys or services.
    pub resource: Resource,
    /// What was needed.
    pub access: Access,
    /// The name; empty for a resource without names, and for all names.
    pub name: String,
}

/// Why a command is not permitted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Forbidden {
    /// The token lacks a permission.
    #[error("the token lacks {0}")]
    Lacks(#[from] Lack),
    /// The decision needs rows that must be fetched first.
    #[error(transparent)]
    NotCached(#[from] NotCached),
}

impl Lack {
    /// The permission as in errors, such as `key:write`.
    pub fn right(&self) -> &'static str {
        static NAMES: LazyLock<[[String; 4]; Resource::ALL.len()]> = LazyLock::new(|| {
            Resource::ALL.map(|of| Access::ALL.map(|it| format!("{}:{}", of.as_str(), it.as_str())))
        });
        &NAMES[self.resource as usize][self.access as usize]
    }

    /// Parses a permission in the form that [`Lack::right`] returns.
    pub fn named(right: &str, name: &str) -> Option<Lack> {
        let (resource, access) = right.split_once(':')?;
        Some(Lack {
            resource: Resource::named(resource)?,
            access: Access::named(access)?,
            name: name.to_owned(),
        })
    }
}

impl Authorizer {
    /// Checks that the token has this access.
    pub fn require(&self, resource: Resource, name: &str, access: Access) -> Result<(), Lack> {
        match self.allows(resource, name, access) {
            true => Ok(()),
            false => Err(Lack { resource, access, name: name.to_owned() }),
        }
    }

    /// Checks that the token has this access to all names with a prefix.
    pub fn require_all(
        &self,
        resource: Resource,
        prefix: &str,
        access: Access,
    ) -> Result<(), Lack> {
        match self.allows_all(resource, prefix, access) {
            true => Ok(()),
            false => Err(Lack { resource, access, name: prefix.to_owned() }),
        }
    }

    /// Checks the permission to write an instance. A proxy receives the traffic of its destination, so it also needs
    /// the permission to write that service.
    pub fn require_for_instance(&self, instance: &Instance) -> Result<(), Lack> {
        let write = |name: &str| self.require(Resource::Service, name, Access::Write);
        write(instance.service.as_str())?;
        if let Some(destination) = crate::mesh::destination(instance) {
            write(&destination)?;
        }
        Ok(())
    }

    /// Checks the permission to write a check of `service`. An empty `service` means a check of the node itself.
    pub fn require_for_check(&self, node: &str, service: &str) -> Result<(), Lack> {
        match service {
            "" => self.require(Resource::Node, node, Access::Write),
            _ => self.require(Resource::Service, service, Access::Write),
        }
    }
}

impl View {
    /// Checks that a token may send a command, which follows `earlier` in its entry.
    pub fn permit(
        &self,
        permissions: &Authorizer,
        earlier: &[Command],
        command: &Command,
    ) -> Result<(), Forbidden> {
        if !permissions.is_enforced() {
            return Ok(());
        }
        Decision { view: self, permissions, earlier, operations: &[] }.command(command)
    }

    /// Checks that a token may send all commands of an entry.
    pub fn permit_all(
        &self,
        permissions: &Authorizer,
        commands: &[Command],
    ) -> Result<(), Forbidden> {
        // Only earlier instances matter. If each check searched the checks before it too, the time would be quadratic.
        let mut earlier: &[Command] = &[];
        for (at, command) in commands.iter().enumerate() {
            self.permit(permissions, earlier, command)?;
            if matches!(command, Command::PutInstance(_)) {
                earlier = &commands[..=at];
            }
        }
        Ok(())
    }
}

type Permitted = Result<(), Forbidden>;

/// What the decision on one command depends on. Its methods are the rules for each kind of row.
#[derive(Clone, Copy)]
struct Decision<'d> {
    view: &'d View,
    permissions: &'d Authorizer,
    /// The commands before this one in its entry. The view does not show their effects yet.
    earlier: &'d [Command],
    /// Likewise, the operations before this one in its transaction.
    operations: &'d [Operation],
}

impl Decision<'_> {
    fn command(self, command: &Command) -> Permitted {
        let Decision { view, permissions, .. } = self;
        let text = String::from_utf8_lossy;

        match command {
            Command::PutNode(node) => self.node(node),
            Command::EnsureNode(name) if view.node(&self.node_key(name))?.value.is_some() => Ok(()),
            Command::EnsureNode(name) | Command::RemoveNode(name) => {
                self.require_write(Resource::Node, name.as_str())
            }
            Command::PutInstance(instance) => self.instance(instance),
            Command::PutCheck(check) => self.check(check),
            Command::RemoveInstance(node, id) | Command::HoldInstance(node, id) => {
                let old = view.instance(&self.node_key(node).instance(id))?;
                self.removal(node, old.map(|row| row.service.as_str()))
            }
            Command::RemoveCheck(node, id) => {
                let old = view.check(&self.node_key(node).check(id))?;
                self.removal(node, old.map(|row| row.service.as_str()))
            }
            Command::PutCoordinates(all) => {
                all.iter().try_for_each(|it| self.require_write(Resource::Node, it.node.as_str()))
            }
            Command::KvPut(write) => self.require_write(Resource::Key, &text(write.key.as_bytes())),
            Command::KvDelete(key, _) => self.require_write(Resource::Key, &text(key.as_bytes())),
            Command::KvDeleteTree(prefix) => Ok(permissions.require_all(
                Resource::Key,
                &text(prefix.as_bytes()),
                Access::Write,
            )?),
            Command::CreateSession(new) => {
                self.require_write(Resource::Session, new.node.as_str())?;
                self.session(new.id)
            }
            Command::DestroySession(id) | Command::ExpireSession(id) => self.session(*id),
            Command::Transact(operations) => self.transaction(operations),
            Command::CloudMap(request) => self.cloud_map(&request.change),
            Command::CreateQuery(new) | Command::UpdateQuery(new) => self.query(new.id, Some(new)),
            Command::RemoveQuery(id) => self.query(*id, None),
            Command::PutConfigEntry(entry, _) => Ok(config_entries::put(permissions, entry)?),
            Command::RemoveConfigEntry { kind, name, .. } => {
                Ok(config_entries::write(permissions, kind, name)?)
            }
            Command::SetMinimum(set) => self.require_write(Resource::Service, set.service.as_str()),
            Command::PutApp(app) => self.require_write(Resource::Service, app.service.as_str()),
            Command::Steer(steer) => self.steer(steer),
            Command::Route(request) => self.route(request),
            // The holder of a lease decides what becomes of all instances of its source. The other two commands remove
            // rows whose service they do not name.
            Command::TakeLease(_) | Command::RemoveApp(_) | Command::EndTask(..) => {
                Ok(permissions.require_all(Resource::Service, "", Access::Write)?)
            }
            Command::SetHistoryLimits(_)
            | Command::SetTime(_)
            | Command::PutSilence(_)
            | Command::RemoveSilence(_)
            | Command::PutAutopilot(..)
            | Command::PutVipRange(..) => self.require_write(Resource::Operator, ""),
            Command::Acl(change) => self.acl(change),
            // A restore can produce any state, including new tokens, so it needs `acl:write`. The other five commands
            // are sent only by servers, and get the same strict rule.
            Command::Restore(_)
            | Command::ReapTombstones(_)
            | Command::EndHolds(_)
            | Command::Guest(..)
            | Command::Site(_)
            | Command::PutAuthority(..) => self.require_write(Resource::Acl, ""),
        }
    }

    /// A plain service port is a route too, so it must not take a port from the labels of another service.
    fn steer(self, steer: &steering::Steer) -> Permitted {
        use steering::Change::{SetHttpPort, SetPort};

        self.require_write(Resource::Service, steer.service.as_str())?;

        let (SetPort(Some(port)) | SetHttpPort(port)) = steer.change else { return Ok(()) };
        let tenant = self.permissions.tenant();
        let name = RouteName::Port(port);
        if self.permissions.operator_write() || !self.view.is_name_free(tenant, &name)? {
            return Ok(());
        }

        for service in self.view.labelled(tenant, &name)? {
            // The service is not named, because the token may not be allowed to read it.
            if !self.permissions.service_write(service.as_str()) {
                return self.require_write(Resource::Operator, "");
            }
        }
        Ok(())
    }

    /// The catalog decides which rights a change needs when it applies it, so only the author's claim is checked here.
    fn route(self, request: &routes::Request) -> Permitted {
        if let routes::Change::Set(route, _) = &request.change {
            self.require_write(Resource::Service, route.service.as_str())?;
        }
        if let routes::Change::Batch(batch) = &request.change {
            for step in &batch.steps {
                if let routes::Step::Set(route) = step {
                    self.require_write(Resource::Service, route.service.as_str())?;
                }
            }
        }
        if request.rights.is_operator {
            self.require_write(Resource::Operator, "")?;
        }

        let mut services = request.rights.services.iter();
        services.try_for_each(|service| self.require_write(Resource::Service, service.as_str()))
    }

    fn acl(self, change: &Change) -> Permitted {
        match change {
            // Removing a node's enrolment is a part of `force-leave`, which operators may use.
            Change::Remove(key)
                if key.is_of(Kind::Enrolment) && self.permissions.operator_write() =>
            {
                Ok(())
            }
            _ => self.require_write(Resource::Acl, ""),
        }
    }

    /// A node that stays as it is needs no permission, so that a service can be registered on it.
    fn node(self, node: &Node) -> Permitted {
        // Without an id the write cannot rename another node, so no row needs to be looked up.
        if node.id.is_none() && self.permissions.node_write(node.name.as_str()) {
            return Ok(());
        }

        let old = self.view.node(&self.node_key(&node.name))?.value;
        if old.is_some_and(|old| old.claim == *node) {
            return Ok(());
        }
        self.require_write(Resource::Node, node.name.as_str())?;

        // Taking the id of another node renames that node, which needs the permission for its name too.
        if let Some(id) = node.id.filter(|id| old.is_none_or(|old| old.id != Some(*id)))
            && let Some(renamed) = self.view.node_by_id(self.permissions.tenant(), id)?
        {
            // Its name is not shown, because the token may not be allowed to read it.
            let permitted =
                self.permissions.require(Resource::Node, renamed.node.as_str(), Access::Write);
            permitted.map_err(|lack| Lack { name: id.to_string(), ..lack })?;
        }
        Ok(())
    }

    fn instance(self, instance: &Instance) -> Permitted {
        self.permissions.require_for_instance(instance)?;

        let old = self.view.instance(&self.node_key(&instance.node).instance(&instance.id))?;
        match old {
            Some(old) if old.service != instance.service => {
                self.require_write(Resource::Service, old.service.as_str())
            }
            _ => Ok(()),
        }
    }

    fn check(self, check: &Check) -> Permitted {
        let key = self.node_key(&check.node);
        let node = check.node.as_str();
        if let Some(old) = self.view.check(&key.check(&check.id))? {
            self.permissions.require_for_check(node, old.service.as_str())?;
        }

        let service = if check.instance.is_empty() {
            None
        } else if let Some(new) = self.written_earlier(&check.node, check.instance.as_str()) {
            Some(&new.service)
        } else {
            self.view.instance(&key.instance(&check.instance))?.map(|row| &row.service)
        };
        Ok(self.permissions.require_for_check(node, service.map_or("", |name| name.as_str()))?)
    }

    /// The instance with this id, if an earlier command writes it.
    fn written_earlier(&self, node: &NodeName, id: &str) -> Option<&Instance> {
        let within = self.operations.iter().filter_map(|it| it.does.as_deref());
        let mut instances = self.earlier.iter().chain(within).filter_map(|command| {
            if let Command::PutInstance(instance) = command { Some(&**instance) } else { None }
        });
        instances.rfind(|it| {
            Folded::same(it.id.as_str(), id) && Folded::same(it.node.as_str(), node.as_str())
        })
    }

    /// Removing an instance or a check needs the permission to write either its service or its node.
    ///
    /// `service` is `None` if there is no such row, and empty for a check of the node.
    fn removal(self, node: &NodeName, service: Option<&str>) -> Permitted {
        match service {
            Some(name) if !name.is_empty() && self.permissions.service_write(name) => Ok(()),
            _ => self.require_write(Resource::Node, node.as_str()),
        }
    }

    /// Ending or replacing a session needs the permission for sessions on its node. An unknown id needs none.
    fn session(self, id: SessionId) -> Permitted {
        let old = self.view.session(self.permissions.tenant(), id)?.value;
        old.map_or(Ok(()), |old| self.require_write(Resource::Session, old.node.as_str()))
    }

    /// Changing a prepared query needs the permission for its old and its new name. A query without a name may be
    /// changed by anybody who knows its id.
    fn query(self, id: QueryId, new: Option<&PreparedQuery>) -> Permitted {
        let tenant = self.permissions.tenant();
        self.view.require(crate::Interest::Queries(tenant))?;

        let old = self.view.state().queries.get(&(tenant, id)).map(|row| &row.claim);
        let mut named = old.into_iter().chain(new).filter(|query| query.is_named());
        named.try_for_each(|query| self.require_write(Resource::Query, &query.name))
    }

    fn transaction(self, operations: &[Operation]) -> Permitted {
        for (at, operation) in operations.iter().enumerate() {
            Decision { operations: &operations[..at], ..self }.operation(operation)?;
        }
        Ok(())
    }

    /// Checks one operation of a transaction. The rows that it returns are not checked here, but filtered afterwards.
    fn operation(self, operation: &Operation) -> Permitted {
        let permissions = self.permissions;
        let text = String::from_utf8_lossy;

        // `key_list` decides, because it honours `acl.enable_key_list_policy`. `require` only builds the error.
        if let Some(Selection::KvTree(prefix)) = &operation.shows
            && !permissions.key_list(&text(prefix.as_bytes()))
        {
            permissions.require(Resource::Key, &text(prefix.as_bytes()), Access::List)?;
        }

        let command = operation.does.as_deref();
        let target = command.and_then(instance_or_check_of);

        // A condition reveals something about its row, so the token must be allowed to read that row. The command's
        // own instance or check is exempt, because the command is checked below.
        match operation.expects.as_ref().map(|expected| &expected.row) {
            Some(row) if target.as_ref() == Some(row) => {}
            Some(RowName::Kv(key)) => {
                permissions.require(Resource::Key, &text(key.as_bytes()), Access::Read)?
            }
            // No node has the empty name, so it reveals nothing. A `get` with an invalid node id uses that name.
            Some(RowName::Node(node) | RowName::Instance(node, _) | RowName::Check(node, _))
                if !node.is_empty() =>
            {
                permissions.require(Resource::Node, node.as_str(), Access::Read)?
            }
            _ => {}
        }

        // Clients repeat the removal of their instances in transactions. Once the row is gone its service is unknown,
        // so the permission to write any service is enough.
        if let Some(row) = &target
            && matches!(command, Some(Command::RemoveInstance(..) | Command::RemoveCheck(..)))
            && permissions.allows_any(Resource::Service, Access::Write)
        {
            self.view.require(row.interest(permissions.tenant()))?;
            if self.view.state().row_named(permissions.tenant(), row).is_none() {
                return Ok(());
            }
        }

        command.map_or(Ok(()), |command| self.command(command))
    }

    /// A Cloud Map service is protected by its name in Consul. A namespace is a DNS zone, so only operators may
    /// change it.
    fn cloud_map(self, change: &cloud_map::Change) -> Permitted {
        use cloud_map::Change;

        let directory = self.view.cloud_map(self.permissions.tenant())?;
        if self.permissions.is_confined() {
            if self.permissions.permits_confined(directory, change) {
                return Ok(());
            }

            // No rule helps a confined token. Only someone who may manage ACLs can give it a further namespace.
            let lack = Lack { resource: Resource::Acl, access: Access::Write, name: String::new() };
            return Err(lack.into());
        }

        let require_for_service = |id: &Text| match directory.service(id) {
            Some(service) => self.require_write(Resource::Service, service.consul_name.as_str()),
            None => self.require_write(Resource::Operator, ""),
        };

        match change {
            Change::CreateService(new) => {
                self.require_write(Resource::Service, new.consul_name.as_str())
            }
            Change::Register(instance) => {
                // The node of a Cloud Map instance is named by the id of its service.
                self.instance(instance).and(require_for_service(instance.node.text()))
            }
            Change::UpdateService { id, .. }
            | Change::DeleteService(id)
            | Change::ChangeAttributes { id, .. }
            | Change::ChangeTags { id, .. }
            | Change::Deregister(id, _)
            | Change::SetHealth { service: id, .. } => require_for_service(id),
            Change::CreateNamespace(_)
            | Change::UpdateNamespace { .. }
            | Change::DeleteNamespace(_)
            | Change::AssociateVpc(..)
            | Change::DisassociateVpc(..) => self.require_write(Resource::Operator, ""),
            // These changes are duties of the leader, so they get the strict rule for commands of servers.
            Change::Probed { .. } | Change::SettleHealth => self.require_write(Resource::Acl, ""),
        }
    }

    fn require_write(self, resource: Resource, name: &str) -> Permitted {
        Ok(self.permissions.require(resource, name, Access::Write)?)
    }

    fn node_key(self, node: &NodeName) -> NodeKey {
        NodeKey::new(self.permissions.tenant(), node)
    }
}

/// The instance or check that a command writes or removes.
fn instance_or_check_of(command: &Command) -> Option<RowName> {
    match command {
        Command::PutInstance(new) => Some(RowName::Instance(new.node.clone(), new.id.clone())),
        Command::PutCheck(new) => Some(RowName::Check(new.node.clone(), new.id.clone())),
        Command::RemoveInstance(node, id) => Some(RowName::Instance(node.clone(), id.clone())),
        Command::RemoveCheck(node, id) => Some(RowName::Check(node.clone(), id.clone())),
        _ => None,
    }
}
