//! A row of any table that people look at, as it was at some index.

use crate::acl::Stored;
use crate::min_healthy::Minimum;
use crate::routes::{DomainRule, StoredRoute};
use crate::steering::Steering;
use crate::tables::history::PastRow;
use crate::tables::{Before, RowKey, shown_as_entries};
use crate::{ServiceKey, Silence, ValueDigest, View};
use model::acl::{Invitation, Object};
use model::route::Route;
use model::{
    Check, ConfigEntry, Index, Instance, KvEntry, KvKey, Node, PreparedQuery, Row, Session,
};
use std::sync::Arc;

/// One version of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Version {
    /// A node.
    Node(Arc<Row<Node>>),
    /// An instance.
    Instance(Arc<Row<Instance>>),
    /// A check.
    Check(Arc<Row<Check>>),
    /// A key. Its row may lack the value, of which history has only the digest.
    Key(KvKey, Arc<Row<KvEntry>>, ValueDigest),
    /// A session.
    Session(Arc<Row<Session>>),
    /// A prepared query.
    Query(Arc<Row<PreparedQuery>>),
    /// A config entry.
    ConfigEntry(Arc<Row<ConfigEntry>>),
    /// An invitation.
    Invitation(Arc<Row<Invitation>>),
    /// A token, a policy or a role.
    Access(Stored),
    /// A route, which may be a plain service port.
    Route(Arc<Row<Route>>),
    /// The rule for a domain.
    DomainRule(Arc<Row<DomainRule>>),
}

impl Version {
    /// The service of an instance or a route, or of the instance that a check belongs to.
    pub fn service(&self) -> Option<&str> {
        match self {
            Version::Instance(row) => Some(row.service.as_str()),
            Version::Route(row) => Some(row.service.as_str()),
            Version::Check(row) if !row.instance.is_empty() => Some(row.service.as_str()),
            _ => None,
        }
    }

    /// The index of the entry that wrote it.
    pub fn modified(&self) -> Index {
        match self {
            Version::Node(row) => row.modified,
            Version::Instance(row) => row.modified,
            Version::Check(row) => row.modified,
            Version::Key(_, row, _) => row.modified,
            Version::Session(row) => row.modified,
            Version::Query(row) => row.modified,
            Version::ConfigEntry(row) => row.modified,
            Version::Invitation(row) => row.modified,
            Version::Access(row) => row.modified,
            Version::Route(row) => row.modified,
            Version::DomainRule(row) => row.modified,
        }
    }

    /// Whether both are equal but for their indexes.
    pub(super) fn has_content_of(&self, other: &Version) -> bool {
        fn same<T: PartialEq>(one: &Row<T>, other: &Row<T>) -> bool {
            one.claim == other.claim && one.owner == other.owner
        }
        let parts = |row: &KvEntry| (row.flags, row.lock_index, row.session);
        match (self, other) {
            (Version::Node(one), Version::Node(other)) => same(one, other),
            (Version::Instance(one), Version::Instance(other)) => same(one, other),
            (Version::Check(one), Version::Check(other)) => same(one, other),
            (Version::Key(_, one, digest), Version::Key(_, other, others)) => {
                digest == others && parts(one) == parts(other)
            }
            (Version::Session(one), Version::Session(other)) => same(one, other),
            (Version::Query(one), Version::Query(other)) => same(one, other),
            (Version::ConfigEntry(one), Version::ConfigEntry(other)) => same(one, other),
            (Version::Invitation(one), Version::Invitation(other)) => same(one, other),
            (Version::Access(one), Version::Access(other)) => same(one, other),
            (Version::Route(one), Version::Route(other)) => one.claim == other.claim,
            (Version::DomainRule(one), Version::DomainRule(other)) => same(one, other),
            _ => false,
        }
    }

    /// The row that history has recorded.
    pub(super) fn past(row: &PastRow) -> Option<Version> {
        match row {
            PastRow::Kv(key, past) => {
                let (row, digest) = past.as_deref()?;
                Some(Version::Key(key.key.clone(), Arc::new(row.clone()), *digest))
            }
            PastRow::Row(Before::Node(_, row)) => row.clone().map(Version::Node),
            PastRow::Row(Before::Instance(_, row)) => row.clone().map(Version::Instance),
            PastRow::Row(Before::Check(_, row)) => row.clone().map(Version::Check),
            PastRow::Row(Before::Session(_, row)) => row.clone().map(Version::Session),
            PastRow::Row(Before::Query(_, row)) => row.clone().map(Version::Query),
            PastRow::Row(Before::ConfigEntry(_, row)) => row.clone().map(Version::ConfigEntry),
            PastRow::Row(Before::Acl(_, row)) => Version::of_object(row.as_ref()?),
            PastRow::Row(Before::Minimum(key, row)) => {
                Some(Version::of_minimum(key, row.as_ref()?))
            }
            PastRow::Row(Before::Silence(_, row)) => row.as_deref().map(Version::of_silence),
            PastRow::Row(Before::Route(_, row)) => row.clone().map(Version::Route),
            PastRow::Row(Before::Steering(key, row)) => Version::of_steering(key, row.as_ref()?),
            PastRow::Row(Before::DomainRule(_, row)) => row.clone().map(Version::DomainRule),
            PastRow::Row(_) => None,
        }
    }

    fn of_minimum(key: &ServiceKey, row: &Row<Minimum>) -> Version {
        Version::ConfigEntry(Arc::new(row.with_claim(shown_as_entries::minimum(key, row))))
    }

    fn of_silence(row: &Row<Silence>) -> Version {
        Version::ConfigEntry(Arc::new(row.with_claim(shown_as_entries::silence(row))))
    }

    /// Of the settings of a service, only its port has versions.
    fn of_steering(key: &ServiceKey, row: &Row<Steering>) -> Option<Version> {
        let route = StoredRoute::of_steering(key, row)?.route;

        Some(Version::Route(Arc::new(row.with_claim(route))))
    }

    /// The other objects of access control have no versions. Some of them contain secrets.
    fn of_object(row: &Stored) -> Option<Version> {
        match &row.claim {
            Object::Token(_) | Object::Policy(_) | Object::Role(_) => {
                Some(Version::Access(Arc::clone(row)))
            }
            _ => Some(Version::Invitation(Arc::new(row.with_claim(row.invitation()?.clone())))),
        }
    }

    /// The row that a view has.
    pub(super) fn present(view: &View, key: &RowKey) -> Option<Version> {
        let state = view.state();
        match key {
            RowKey::Kv(key) => {
                let row = state.kv.get(key)?;
                let digest = view.lost_value(key).unwrap_or_else(|| ValueDigest::of(&row.value));
                Some(Version::Key(key.key.clone(), Arc::clone(row), digest))
            }
            RowKey::Node(key) => state.nodes.get(key).cloned().map(Version::Node),
            RowKey::Instance(key) => state.instance(key).cloned().map(Version::Instance),
            RowKey::Check(key) => state.check(key).cloned().map(Version::Check),
            RowKey::Session(key) => state.sessions.get(key).cloned().map(Version::Session),
            RowKey::Acl(key) => Version::of_object(state.acl.objects.get(key)?),
            RowKey::Query(key) => state.queries.get(key).cloned().map(Version::Query),
            RowKey::ConfigEntry(key) => {
                state.config_entries.get(key).cloned().map(Version::ConfigEntry)
            }
            RowKey::Route(key) => state.routes.by_name.get(key).cloned().map(Version::Route),
            RowKey::Steering(key) => Version::of_steering(key, state.steering.get(key)?),
            RowKey::DomainRule(key) => {
                state.routes.rules.get(key).cloned().map(Version::DomainRule)
            }
            RowKey::Minimum(key) => Some(Version::of_minimum(key, state.minimums.get(key)?)),
            RowKey::Silence(key) => Some(Version::of_silence(state.silences.get(key)?)),
            _ => None,
        }
    }
}
