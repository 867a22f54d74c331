//! The rights that each command needs, for the HTTP APIs and for what client agents send.
//!
//! A command that replaces a row also needs the right for the old one. The `match` in `Decision::command` has no
//! default, so a new command does not compile without its rule.

use super::{Access, Authorizer, Change, Resource, config_entries};
use crate::{Command, NodeKey, NotHeld, Operation, RowName, Selection, View, cloud_map};
use model::acl::Kind;
use model::{Check, Folded, Instance, Node, NodeName, PreparedQuery, QueryId, SessionId, Text};
use std::sync::LazyLock;

/// A right that a token lacks.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("permission '{}' on {name:?}", self.right())]
pub struct Lack {
    /// What it is about.
    pub resource: Resource,
    /// What was needed.
    pub access: Access,
    /// The name; empty for a resource without names, and for all names.
    pub name: String,
}

/// Why a command is not permitted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Forbidden {
    /// The token lacks a right.
    #[error("the token lacks {0}")]
    Lacks(#[from] Lack),
    /// The decision needs rows that must be fetched first.
    #[error(transparent)]
    NotHeld(#[from] NotHeld),
}

impl Lack {
    /// The right as in errors, such as `key:write`.
    pub fn right(&self) -> &'static str {
        static RIGHTS: LazyLock<[[String; 4]; Resource::ALL.len()]> = LazyLock::new(|| {
            Resource::ALL.map(|of| Access::ALL.map(|it| format!("{}:{}", of.as_str(), it.as_str())))
        });
        &RIGHTS[self.resource as usize][self.access as usize]
    }

    /// The right with such a text.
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

    /// The same for all names with a prefix.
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

    /// Checks the right to write an instance. Clients find a proxy in place of its service, so it needs both.
    pub fn require_for_instance(&self, instance: &Instance) -> Result<(), Lack> {
        let write = |name: &str| self.require(Resource::Service, name, Access::Write);
        write(instance.service.as_str())?;
        crate::mesh::destination(instance).map_or(Ok(()), |to| write(&to))
    }

    /// Checks the right to write a check of a service, or with an empty name one of the node.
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
        rights: &Authorizer,
        earlier: &[Command],
        command: &Command,
    ) -> Result<(), Forbidden> {
        if !rights.is_enforced() {
            return Ok(());
        }
        Decision { view: self, rights, earlier, operations: &[] }.command(command)
    }

    /// The same for all commands of an entry.
    pub fn permit_all(&self, rights: &Authorizer, commands: &[Command]) -> Result<(), Forbidden> {
        (0..commands.len()).try_for_each(|at| self.permit(rights, &commands[..at], &commands[at]))
    }
}

type Permitted = Result<(), Forbidden>;

#[derive(Clone, Copy)]
struct Decision<'d> {
    view: &'d View,
    rights: &'d Authorizer,
    /// What is applied before the command: in its entry, and in its transaction.
    earlier: &'d [Command],
    operations: &'d [Operation],
}

impl Decision<'_> {
    fn command(self, command: &Command) -> Permitted {
        let Decision { view, rights, .. } = self;
        let text = String::from_utf8_lossy;
        match command {
            Command::PutNode(node) => self.node(node),
            Command::EnsureNode(name) if view.node(&self.on(name))?.value.is_some() => Ok(()),
            Command::EnsureNode(name) | Command::RemoveNode(name) => {
                self.write(Resource::Node, name.as_str())
            }
            Command::PutInstance(instance) => self.instance(instance),
            Command::PutCheck(check) => self.check(check),
            Command::RemoveInstance(node, id) | Command::HoldInstance(node, id) => {
                let old = view.instance(&self.on(node).instance(id))?;
                self.removal(node, old.map(|row| row.service.as_str()))
            }
            Command::RemoveCheck(node, id) => {
                let old = view.check(&self.on(node).check(id))?;
                self.removal(node, old.map(|row| row.service.as_str()))
            }
            Command::PutCoordinates(all) => {
                all.iter().try_for_each(|it| self.write(Resource::Node, it.node.as_str()))
            }
            Command::KvPut(write) => self.write(Resource::Key, &text(write.key.as_bytes())),
            Command::KvDelete(key, _) => self.write(Resource::Key, &text(key.as_bytes())),
            Command::KvDeleteTree(prefix) => {
                Ok(rights.require_all(Resource::Key, &text(prefix.as_bytes()), Access::Write)?)
            }
            Command::CreateSession(new) => {
                self.write(Resource::Session, new.node.as_str())?;
                self.session(new.id)
            }
            Command::DestroySession(id) | Command::ExpireSession(id) => self.session(*id),
            Command::Transact(all) => (0..all.len())
                .try_for_each(|at| Decision { operations: &all[..at], ..self }.operation(&all[at])),
            Command::CloudMap(request) => self.cloud_map(&request.change),
            Command::CreateQuery(new) | Command::UpdateQuery(new) => self.query(new.id, Some(new)),
            Command::RemoveQuery(id) => self.query(*id, None),
            Command::PutConfigEntry(entry, _) => Ok(config_entries::put(rights, entry)?),
            Command::RemoveConfigEntry { kind, name, .. } => {
                Ok(config_entries::write(rights, kind, name)?)
            }
            Command::PutApp(app) => self.write(Resource::Service, app.service.as_str()),
            Command::Steer(steer) => self.write(Resource::Service, steer.service.as_str()),
            // The holder decides what becomes of all instances of the source. The other two commands remove rows whose
            // service they do not name.
            Command::TakeLease(_) | Command::RemoveApp(_) | Command::EndTask(..) => {
                Ok(rights.require_all(Resource::Service, "", Access::Write)?)
            }
            Command::SetHistoryLimits(_)
            | Command::SetTime(_)
            | Command::PutAutopilot(..)
            | Command::PutVipRange(..) => self.write(Resource::Operator, ""),
            Command::Acl(change) => match &**change {
                // It is a part of `force-leave`.
                Change::Remove(key) if key.is_of(Kind::Enrolment) && rights.operator_write() => {
                    Ok(())
                }
                _ => self.write(Resource::Acl, ""),
            },
            // Only servers send the last four. Who may restore a backup can cause any state.
            Command::Restore(_)
            | Command::ReapTombstones(_)
            | Command::EndHolds(_)
            | Command::Guest(..)
            | Command::PutAuthority(..) => self.write(Resource::Acl, ""),
        }
    }

    /// A node that stays as it is needs no right, so that a service can be registered on it.
    fn node(self, node: &Node) -> Permitted {
        if node.id.is_none() && self.rights.node_write(node.name.as_str()) {
            return Ok(());
        }
        let old = self.view.node(&self.on(&node.name))?.value;
        if old.is_some_and(|old| old.claim == *node) {
            return Ok(());
        }
        self.write(Resource::Node, node.name.as_str())?;
        if let Some(id) = node.id.filter(|id| old.is_none_or(|old| old.id != Some(*id)))
            && let Some(renamed) = self.view.node_by_id(self.rights.tenant(), id)?
        {
            // Its name is not shown, because the token may not be allowed to read it.
            let permitted =
                self.rights.require(Resource::Node, renamed.node.as_str(), Access::Write);
            permitted.map_err(|lack| Lack { name: id.to_string(), ..lack })?;
        }
        Ok(())
    }

    fn instance(self, instance: &Instance) -> Permitted {
        self.rights.require_for_instance(instance)?;
        let old = self.view.instance(&self.on(&instance.node).instance(&instance.id))?;
        let old = old.filter(|old| old.service != instance.service);
        old.map_or(Ok(()), |old| self.write(Resource::Service, old.service.as_str()))
    }

    fn check(self, check: &Check) -> Permitted {
        let key = self.on(&check.node);
        let node = check.node.as_str();
        if let Some(old) = self.view.check(&key.check(&check.id))? {
            self.rights.require_for_check(node, old.service.as_str())?;
        }
        let service = match self.written(&check.node, check.instance.as_str()) {
            _ if check.instance.is_empty() => None,
            None => self.view.instance(&key.instance(&check.instance))?.map(|row| &row.service),
            Some(new) => Some(&new.service),
        };
        Ok(self.rights.require_for_check(node, service.map_or("", |name| name.as_str()))?)
    }

    /// The instance with this id, if an earlier command writes it.
    fn written(&self, node: &NodeName, id: &str) -> Option<&Instance> {
        let within = self.operations.iter().filter_map(|it| it.does.as_deref());
        let mut instances = self.earlier.iter().chain(within).filter_map(|command| {
            if let Command::PutInstance(instance) = command { Some(&**instance) } else { None }
        });
        instances.rfind(|it| {
            Folded::same(it.id.as_str(), id) && Folded::same(it.node.as_str(), node.as_str())
        })
    }

    /// The right to write a service includes removing its instances and their checks; `None` if there is no such row.
    fn removal(self, node: &NodeName, service: Option<&str>) -> Permitted {
        match service {
            Some(name) if !name.is_empty() && self.rights.service_write(name) => Ok(()),
            _ => self.write(Resource::Node, node.as_str()),
        }
    }

    fn session(self, id: SessionId) -> Permitted {
        let old = self.view.session(self.rights.tenant(), id)?.value;
        old.map_or(Ok(()), |old| self.write(Resource::Session, old.node.as_str()))
    }

    /// A query without a name belongs to all who know its id.
    fn query(self, id: QueryId, new: Option<&PreparedQuery>) -> Permitted {
        let tenant = self.rights.tenant();
        self.view.require(crate::Interest::Queries(tenant))?;
        let old = self.view.state().queries.get(&(tenant, id)).map(|row| &row.claim);
        let mut named = old.into_iter().chain(new).filter(|query| query.is_named());
        named.try_for_each(|query| self.write(Resource::Query, &query.name))
    }

    /// The rows that an operation returns are filtered afterwards.
    fn operation(self, operation: &Operation) -> Permitted {
        let rights = self.rights;
        let text = String::from_utf8_lossy;
        if let Some(Selection::KvTree(prefix)) = &operation.shows
            && !rights.key_list(&text(prefix.as_bytes()))
        {
            rights.require(Resource::Key, &text(prefix.as_bytes()), Access::List)?;
        }
        let command = operation.does.as_deref();
        let target = command.and_then(|command| match command {
            Command::PutInstance(it) => {
                Some((RowName::Instance(it.node.clone(), it.id.clone()), false))
            }
            Command::PutCheck(it) => Some((RowName::Check(it.node.clone(), it.id.clone()), false)),
            Command::RemoveInstance(node, id) => {
                Some((RowName::Instance(node.clone(), id.clone()), true))
            }
            Command::RemoveCheck(node, id) => {
                Some((RowName::Check(node.clone(), id.clone()), true))
            }
            _ => None,
        });
        match operation.expects.as_ref().map(|expected| &expected.row) {
            Some(row) if target.as_ref().is_some_and(|(target, _)| target == row) => {}
            Some(RowName::Kv(key)) => {
                rights.require(Resource::Key, &text(key.as_bytes()), Access::Read)?
            }
            Some(RowName::Node(node) | RowName::Instance(node, _) | RowName::Check(node, _))
                if !node.is_empty() =>
            {
                rights.require(Resource::Node, node.as_str(), Access::Read)?
            }
            _ => {}
        }
        // Clients repeat the removal of their instances in transactions, and name the service there.
        if let Some((row, true)) = &target
            && rights.allows_any(Resource::Service, Access::Write)
        {
            self.view.require(row.interest(rights.tenant()))?;
            if self.view.state().row_named(rights.tenant(), row).is_none() {
                return Ok(());
            }
        }
        command.map_or(Ok(()), |command| self.command(command))
    }

    /// A namespace is a zone of DNS, so it is for operators.
    fn cloud_map(self, change: &cloud_map::Change) -> Permitted {
        use cloud_map::Change;
        let directory = self.view.cloud_map(self.rights.tenant())?;
        let stored = |id: &Text| match directory.service(id) {
            Some(service) => self.write(Resource::Service, service.consul_name.as_str()),
            None => self.write(Resource::Operator, ""),
        };
        match change {
            Change::CreateService(new) => self.write(Resource::Service, new.consul_name.as_str()),
            Change::Register(instance) => self.instance(instance).and(stored(instance.node.text())),
            Change::UpdateService { id, .. }
            | Change::DeleteService(id)
            | Change::ChangeAttributes { id, .. }
            | Change::ChangeTags { id, .. }
            | Change::Deregister(id, _)
            | Change::SetHealth { service: id, .. } => stored(id),
            Change::CreateNamespace(_)
            | Change::UpdateNamespace { .. }
            | Change::DeleteNamespace(_)
            | Change::AssociateVpc(..)
            | Change::DisassociateVpc(..) => self.write(Resource::Operator, ""),
            Change::Probed { .. } | Change::SettleHealth => self.write(Resource::Acl, ""),
        }
    }

    fn write(self, resource: Resource, name: &str) -> Permitted {
        Ok(self.rights.require(resource, name, Access::Write)?)
    }

    fn on(self, node: &NodeName) -> NodeKey {
        NodeKey::new(self.rights.tenant(), node)
    }
}
