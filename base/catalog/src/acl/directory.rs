//! Finds tokens, policies, roles, auth methods and binding rules. A client agent has only those of the tokens that it
//! has presented.

use super::{Change, Rules, Token};
use crate::tables::acl::Tables;
use crate::{IfCached, Interest, View};
use model::acl::{
    Admission, AgentRules, Enabled, Enrolment, Exclusion, Invitation, InvitationId, Key, Kind,
    Object, Secret,
};
use model::{Index, Row, Tenant, Timestamp};
use std::sync::Arc;
use uuid::Uuid;

/// An object with its indexes.
pub type Stored = Arc<Row<Object>>;

/// The objects of access control of one tenant in a view.
#[derive(Debug, Clone, Copy)]
pub struct Directory<'v> {
    tables: &'v Tables,
    tenant: Tenant,
    index: Index,
}

impl View {
    /// The objects of access control. `Watch::Acl` is touched when one changes.
    pub fn acl(&self, tenant: Tenant) -> Directory<'_> {
        Directory { tables: &self.state().acl, tenant, index: self.tables().acl.max(Index(1)) }
    }

    /// The secret of a token.
    pub fn secret_of(&self, tenant: Tenant, accessor: Uuid) -> IfCached<Option<&Secret>> {
        self.holds(|| Interest::Secrets(tenant))?;
        Ok(self.state().acl.secrets.get(&(tenant, accessor)))
    }
}

impl<'v> Directory<'v> {
    /// The index of the last change of any object.
    pub fn index(self) -> Index {
        self.index
    }

    /// The leader's settings; `None` if it has ACLs disabled.
    pub fn enabled(self) -> Option<&'v Enabled> {
        self.tables.enabled.as_ref()
    }

    /// What an operator has set for client agents.
    pub fn agent_rules(self) -> Option<AgentRules> {
        self.tables.agent_rules
    }

    /// Which agent gets the certificates of a node.
    pub fn enrolment(self, node: &str) -> Option<&'v Enrolment> {
        let Object::Enrolment(found) = &self.get(Kind::Enrolment.key(node))?.claim else {
            return None;
        };
        Some(found)
    }

    /// An invitation, which may no longer be valid.
    pub fn invitation(self, id: InvitationId) -> Option<&'v Invitation> {
        self.get(Kind::Invitation.key(id))?.invitation()
    }

    /// The record of the invitation by which a node has joined.
    pub fn admission(self, node: &str) -> Option<&'v Admission> {
        self.get(Admission::key_of_node(node))?.admission()
    }

    /// Whether a node is or was shut out.
    pub fn exclusion(self, node: &str) -> Option<&'v Exclusion> {
        if self.tables.exclusions == 0 {
            return None;
        }
        let Object::Exclusion(found) = &self.get(Kind::Exclusion.key(node))?.claim else {
            return None;
        };
        Some(found)
    }

    /// The names of the nodes that are shut out now.
    pub fn shut_out(self) -> impl Iterator<Item = &'v str> {
        self.all(Kind::Exclusion).filter_map(|row| match &row.claim {
            Object::Exclusion(Exclusion { node, lifted: None }) => Some(node.as_str()),
            _ => None,
        })
    }

    /// The change that creates or replaces an object other than a token.
    pub fn put(self, object: Object) -> Change {
        match self.get(object.key()) {
            Some(_) => Change::Update(object),
            None => Change::Create(object, None),
        }
    }

    /// An object by its key. A token may have expired.
    pub fn get(self, key: Key) -> Option<&'v Stored> {
        self.tables.objects.get(&(self.tenant, key))
    }

    /// The parsed rules of the policy with this id.
    pub fn rules(self, policy: Uuid) -> Option<&'v Rules> {
        let source = self.tables.policies.get(&(self.tenant, Kind::Policy.key(policy)))?;
        Some(&source.rules)
    }

    /// A policy or a role by its name, in any case.
    pub fn named(self, kind: Kind, name: &str) -> Option<&'v Stored> {
        self.get(self.tables.names.get(&(self.tenant, kind.key(name)))?.clone())
    }

    /// The token with a secret, which may have expired.
    pub fn presented(self, token: &Token) -> Option<&'v Stored> {
        self.get(Kind::Token.key(self.tables.tokens.get(&token.digest)?.token().accessor))
    }

    /// The number of objects of all kinds and tenants, without counting them.
    pub fn count(self) -> usize {
        self.tables.objects.len()
    }

    /// All objects of a kind, by id.
    pub fn all(self, kind: Kind) -> impl Iterator<Item = &'v Stored> {
        self.tables.of_kind(self.tenant, kind)
    }

    /// The index of the last bootstrap; 0 if there was none.
    pub fn bootstrapped(self) -> Index {
        self.get(Object::Bootstrapped.key()).map_or(Index(0), |row| row.modified)
    }

    /// The tokens that expire, the earliest first.
    pub fn expiries(self) -> impl Iterator<Item = (Timestamp, Uuid)> + 'v {
        let all = self.tables.expiries.iter().filter(move |(_, tenant, _)| *tenant == self.tenant);
        all.map(|(time, _, accessor)| (*time, *accessor))
    }
}
