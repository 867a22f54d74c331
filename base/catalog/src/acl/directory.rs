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

    /// Whether the anonymous token still has the policy that `operator secure` has given it.
    pub fn is_in_transition(self) -> bool {
        let anonymous =
            self.get(Kind::Token.key(model::acl::ANONYMOUS)).and_then(|row| row.token());
        let policy = self.named(Kind::Policy, super::TRANSITION_POLICY).map(|row| &row.claim);

        match (anonymous, policy) {
            (Some(token), Some(Object::Policy(policy))) => {
                token.links.policies.contains(&policy.id)
            }
            _ => false,
        }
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

    /// The records of the machines without an agent.
    pub fn remote_admissions(self) -> impl Iterator<Item = &'v Admission> {
        let rows = self.tables.objects.range((self.tenant, Admission::prefix_of_remote())..);
        let rows = rows.take_while(move |((tenant, _), _)| *tenant == self.tenant);

        rows.map_while(|(_, row)| row.admission().filter(|it| it.grant.role.is_remote()))
    }

    /// The accessor ID of the operator's token for which this one stands in, or else its own.
    pub fn principal(self, accessor: Uuid) -> Uuid {
        let token = self.get(Kind::Token.key(accessor)).and_then(|row| row.token());

        token.and_then(|token| token.stands_in_for()).unwrap_or(accessor)
    }

    /// Whether this is the token of a laptop, or stands in for an operator's. Programs have other tokens.
    pub fn is_of_person(self, accessor: Uuid) -> bool {
        let mut of_laptops = self.remote_admissions().flat_map(|record| &record.tokens);

        self.principal(accessor) != accessor || of_laptops.any(|issued| issued.accessor == accessor)
    }

    /// The record of a node, whose access may have ended.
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
            Object::Exclusion(Exclusion { node, lifted: None, .. }) => Some(node.as_str()),
            _ => None,
        })
    }

    /// The node IDs of the machines that an operator has removed.
    pub fn barred(self) -> impl Iterator<Item = Uuid> + 'v {
        self.tables.barred.iter().map(|(id, _)| *id)
    }

    /// Whether an operator has removed the machine with this node ID.
    pub fn is_barred(self, node: Uuid) -> bool {
        let next = self.tables.barred.get_next(&(node, Key::default()));
        next.is_some_and(|(id, _)| *id == node)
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

    /// The keys of the tokens and policies that the servers have created for admitted machines. Some may be deleted.
    pub fn of_machines(self) -> impl Iterator<Item = Key> + 'v {
        self.all(Kind::Admission).filter_map(|row| row.admission()).flat_map(|admission| {
            let tokens = admission.tokens.iter().map(|token| Kind::Token.key(token.accessor));
            tokens.chain(admission.policy.map(|id| Kind::Policy.key(id)))
        })
    }

    /// Whether users have created at least `limit` objects of a kind. The objects of admitted machines do not count.
    pub fn users_have_reached(self, kind: Kind, limit: usize) -> bool {
        // Each step costs more than the step before it, and is rarely needed.
        if self.count() < limit {
            return false;
        }

        // The machines of other datacenters have their admissions there, but their tokens name that home.
        let has_no_home = |row: &&Stored| row.token().is_none_or(|token| token.home.is_empty());
        let Some(spare) = self.all(kind).filter(has_no_home).count().checked_sub(limit) else {
            return false;
        };

        let own = self.of_machines().filter(|key| key.is_of(kind));
        let own = own.filter_map(|key| self.get(key)).filter(has_no_home);
        own.take(spare + 1).count() <= spare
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::tables::rig::Rig;
    use model::acl::{IssuedToken, Policy, TokenPurpose};

    fn create(rig: &mut Rig, object: Object, secret: Option<Secret>) {
        rig.does(Command::Acl(Change::Create(object, secret).into()));
    }

    /// Creates a token and a policy, both with this ID.
    fn create_pair(rig: &mut Rig, id: Uuid) {
        let policy = Policy { id, name: id.to_string().into(), ..Policy::default() };
        create(rig, Object::Policy(policy), None);

        let token = model::acl::Token { accessor: id, ..model::acl::Token::default() };
        create(rig, Object::Token(token), Some(Secret(id.to_string().into())));
    }

    fn admit(rig: &mut Rig, id: Uuid) {
        let admission = Admission {
            name: id.to_string().into(),
            tokens: vec![IssuedToken { purpose: TokenPurpose::User, accessor: id }],
            policy: Some(id),
            ..Admission::default()
        };
        create(rig, Object::Admission(admission.into()), None);
    }

    #[test]
    fn the_objects_of_machines_are_not_the_users() {
        let mut rig = Rig::new();
        for id in (11..15).map(Uuid::from_u128) {
            create_pair(&mut rig, id);
            admit(&mut rig, id);
        }
        assert_eq!(rig.view.data_of_clients(), None);

        let accessor = Uuid::from_u128(19);
        let copy =
            model::acl::Token { accessor, home: "dc2".into(), ..model::acl::Token::default() };
        create(&mut rig, Object::Token(copy), Some(Secret("of dc2".into())));

        // The deleted objects of a machine make no room.
        admit(&mut rig, Uuid::from_u128(20));
        for id in (21..24).map(Uuid::from_u128) {
            create_pair(&mut rig, id);
        }

        assert_eq!(rig.view.data_of_clients(), Some("policies"));
        for kind in [Kind::Policy, Kind::Token] {
            let objects = rig.view.acl(Tenant::DEFAULT);
            assert_eq!([3, 4].map(|limit| objects.users_have_reached(kind, limit)), [true, false]);
        }
    }
}
