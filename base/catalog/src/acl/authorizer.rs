//! Decides whether a token may do something, and says which rule withholds it.
//!
//! A rule for the exact name applies first, then that for the longest prefix, then the default policy.

use super::grants::{Grants, Source};
use super::namespaces::NamespaceGrant;
use super::{Acl, Token, TokenKind};
use crate::View;
use model::acl::{ANONYMOUS, Settings};
use model::{Folded, Tenant};
use policy::{Access, Quota, Resource, Rule};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use uuid::Uuid;

/// The permissions of a token in one view. Two are equal if they allow the same.
#[derive(Debug, Clone)]
pub struct Authorizer {
    tenant: Tenant,
    default: Otherwise,
    checks_key_lists: bool,
    /// Whether it reads all services and nodes, whatever the rules say.
    has_registry: bool,
    grants: Option<Arc<Grants>>,
}

/// What applies without a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Otherwise {
    /// ACLs are disabled.
    Everything,
    /// Everything except ACLs.
    Allow,
    Deny,
    /// The token does not exist or has expired.
    Unknown,
}

impl View {
    /// The settings of access control that apply; `None` if ACLs are disabled here and on the leader.
    pub fn acl_settings(&self) -> Option<Settings> {
        let leader = self.state().acl.enabled.as_ref().map(|enabled| enabled.settings);
        match (self.configured_acl(), leader) {
            (Acl::Off, leader) => leader,
            (Acl::On(own), None) => Some(own),
            (Acl::On(own), Some(leader)) => Some(Settings {
                default_allows: own.default_allows && leader.default_allows,
                checks_key_lists: own.checks_key_lists || leader.checks_key_lists,
            }),
        }
    }

    /// The permissions of a token.
    pub fn authorizer(&self, token: &Token) -> Authorizer {
        let tenant = Tenant::DEFAULT;
        let checks_key_lists = false;
        let plain = |default| Authorizer {
            tenant,
            default,
            checks_key_lists,
            has_registry: false,
            grants: None,
        };
        let Some(settings) = self.acl_settings() else { return plain(Otherwise::Everything) };
        let default = if settings.default_allows { Otherwise::Allow } else { Otherwise::Deny };
        let now = token.time.max(self.time());
        let (default, grants) = match &token.kind {
            TokenKind::Unchecked => return plain(Otherwise::Allow),
            TokenKind::Recovery(node) => (Otherwise::Deny, Arc::new(Grants::of_recovery(node))),
            TokenKind::Stored => match self.state().acl.tokens.get(&token.digest) {
                Some(found) if found.token().expires.is_none_or(|end| now < end) => {
                    (default, found.grants(&self.state().acl))
                }
                // The leader has yet to create the anonymous token.
                None if token.is_anonymous() => {
                    (default, Arc::new(Grants { accessor: ANONYMOUS, ..Grants::default() }))
                }
                _ => return plain(Otherwise::Unknown),
            },
        };
        let checks_key_lists = settings.checks_key_lists;
        Authorizer { checks_key_lists, grants: Some(grants), ..plain(default) }
    }
}

macro_rules! permissions {
    ($($(#[$doc:meta])* $method:ident($($name:ident)?) = $resource:ident $access:ident;)*) => {
        impl Authorizer {$(
            $(#[$doc])*
            #[inline]
            pub fn $method(&self $(, $name: &str)?) -> bool {
                self.allows(Resource::$resource, [$($name,)? ""][0], Access::$access)
            }
        )*}
    };
}

permissions! {
    /// Whether the token may read tokens without their secrets, policies and roles.
    acl_read() = Acl Read;
    /// Whether the token may manage tokens, and so may see those of others.
    acl_write() = Acl Write;
    /// Whether the token may read the state of the agent on this node.
    agent_read(node) = Agent Read;
    /// Whether the token may change the state of the agent on this node.
    agent_write(node) = Agent Write;
    /// Whether the token may read user events of this name.
    event_read(name) = Event Read;
    /// Whether the token may send user events of this name.
    event_write(name) = Event Write;
    /// Whether the token may read the intentions of this destination.
    intention_read(service) = Intention Read;
    /// Whether the token may write the intentions of this destination.
    intention_write(service) = Intention Write;
    /// Whether the token may read this key.
    key_read(key) = Key Read;
    /// Whether the token may write this key.
    key_write(key) = Key Write;
    /// Whether the token may read the encryption keys of gossip.
    keyring_read() = Keyring Read;
    /// Whether the token may change the encryption keys of gossip.
    keyring_write() = Keyring Write;
    /// Whether the token may read the configuration of the mesh.
    mesh_read() = Mesh Read;
    /// Whether the token may change the configuration of the mesh.
    mesh_write() = Mesh Write;
    /// Whether the token may read this node.
    node_read(node) = Node Read;
    /// Whether the token may write this node.
    node_write(node) = Node Write;
    /// Whether the token may read the state of the cluster.
    operator_read() = Operator Read;
    /// Whether the token may change the cluster.
    operator_write() = Operator Write;
    /// Whether the token may read prepared queries of this name.
    query_read(name) = Query Read;
    /// Whether the token may write prepared queries of this name.
    query_write(name) = Query Write;
    /// Whether the token may read this service.
    service_read(service) = Service Read;
    /// Whether the token may write instances of this service.
    service_write(service) = Service Write;
    /// Whether the token may read sessions of this node.
    session_read(node) = Session Read;
    /// Whether the token may write sessions of this node.
    session_write(node) = Session Write;
}

impl Authorizer {
    /// The tenant whose tables the token gives access to.
    pub fn tenant(&self) -> Tenant {
        self.tenant
    }

    /// These permissions, and reading all services and nodes besides. It is for a reader with a second token that may.
    #[must_use]
    pub fn with_registry(self) -> Authorizer {
        // Equal permissions share their filtered views, so do not make these differ without need.
        if self.reads_registry() { self } else { Authorizer { has_registry: true, ..self } }
    }

    /// Whether ACLs are enabled.
    pub fn is_enforced(&self) -> bool {
        self.default != Otherwise::Everything
    }

    /// Whether the token does not exist or has expired. It may do nothing.
    pub fn is_unknown(&self) -> bool {
        self.default == Otherwise::Unknown
    }

    /// The token's public id; `None` without ACLs, and for a token that is not in the catalog.
    pub fn accessor(&self) -> Option<Uuid> {
        self.grants.as_ref().map(|grants| grants.accessor).filter(|id| !id.is_nil())
    }

    /// The token's quotas.
    pub fn quotas(&self) -> impl Iterator<Item = &Quota> {
        let grants = self.grants.iter().filter(|grants| grants.has_quotas);
        grants.flat_map(|grants| &grants.sources).flat_map(|source| source.rules.quotas())
    }

    /// Whether the token is confined to some namespaces in Cloud Map, whatever its rules allow elsewhere.
    pub fn is_confined(&self) -> bool {
        self.namespaces().next().is_some()
    }

    /// Whether the token is confined to namespaces, and has this access to the namespaces of this name.
    pub fn is_granted_namespace(&self, name: &str, access: Access) -> bool {
        self.namespaces().any(|grant| grant.allows(name, access))
    }

    fn namespaces(&self) -> impl Iterator<Item = &NamespaceGrant> {
        let sources = self.grants.iter().flat_map(|grants| &grants.sources);
        sources.filter_map(|source| source.namespace.as_ref())
    }

    /// Whether the token has this access. The name is ignored for a resource without names.
    #[inline]
    pub fn allows(&self, resource: Resource, name: &str, access: Access) -> bool {
        self.default == Otherwise::Everything
            || self.decide(resource, self.rule(resource, name, false), access)
    }

    /// Whether the token has this access to all names with a prefix.
    pub fn allows_all(&self, resource: Resource, prefix: &str, access: Access) -> bool {
        // Each cached read asks this. Every rule but `deny` allows reading, so the rules below mostly need no look.
        let has_denial = self.grants.as_ref().is_some_and(|grants| grants.deny_any(resource));
        if access == Access::Read && !has_denial {
            return self.decide(resource, self.rule(resource, prefix, true), access);
        }

        let below = self.rules(resource).filter(|rule| rule.name.starts_with(prefix));
        let mut names =
            below.map(|rule| (rule.name.as_str(), rule.is_prefix)).chain([(prefix, true)]);
        names.all(|(name, is_prefix)| {
            self.decide(resource, self.rule(resource, name, is_prefix), access)
        })
    }

    /// Whether the token has this access to any name.
    pub fn allows_any(&self, resource: Resource, access: Access) -> bool {
        let named = self.rules(resource).map(|rule| (rule.name.as_str(), rule.is_prefix));
        let mut names = named.chain([("", true)]);
        names.any(|(name, is_prefix)| {
            self.decide(resource, self.rule(resource, name, is_prefix), access)
        })
    }

    /// Whether the token may read any key in the folder that a prefix stands for.
    pub(super) fn reads_any_key_below(&self, prefix: &str) -> bool {
        let below = self.rules(Resource::Key).filter(|rule| rule.name.starts_with(prefix));
        let folder = as_folder(prefix);
        let mut names =
            below.map(|rule| (rule.name.as_str(), rule.is_prefix)).chain([(folder.as_str(), true)]);

        names.any(|(name, is_prefix)| {
            self.decide(Resource::Key, self.rule(Resource::Key, name, is_prefix), Access::Read)
        })
    }

    /// Whether the token may read all keys in the folder that a prefix stands for.
    pub(super) fn reads_all_keys_below(&self, prefix: &str) -> bool {
        self.allows_all(Resource::Key, &as_folder(prefix), Access::Read)
    }

    /// Whether the token may list the keys with this prefix; it gets only those that it may read.
    pub fn key_list(&self, prefix: &str) -> bool {
        !self.checks_key_lists || self.allows(Resource::Key, prefix, Access::List)
    }

    /// Whether the token may write all keys with this prefix.
    pub fn key_write_prefix(&self, prefix: &str) -> bool {
        self.allows_all(Resource::Key, prefix, Access::Write)
    }

    /// Why the token lacks this access to a name or, if it has it, to a name below. Only for those who may read ACLs.
    pub fn reason(&self, resource: Resource, name: &str, access: Access) -> String {
        let below = self.rules(resource).filter(|rule| rule.name.starts_with(name));
        let below = below.map(|rule| (rule.name.as_str(), rule.is_prefix));
        let names = [(name, false), (name, true)].into_iter().chain(below);
        let mut rules = names.map(|(name, is_prefix)| self.rule(resource, name, is_prefix));
        match rules.find(|rule| !self.decide(resource, *rule, access)).flatten() {
            Some((source, rule)) => format!("{} has the rule {rule}", source.name),
            None if self.is_unknown() => "the token does not exist or has expired".to_owned(),
            None if resource == Resource::Acl => "no rule of the token gives it".to_owned(),
            None => "no rule of the token matches, and the default policy is deny".to_owned(),
        }
    }

    fn decide(&self, resource: Resource, rule: Option<(&Source, &Rule)>, access: Access) -> bool {
        if self.has_registry
            && access == Access::Read
            && matches!(resource, Resource::Service | Resource::Node)
        {
            return true;
        }

        match (rule, self.default) {
            (Some((_, rule)), _) => rule.access.includes(access),
            (None, Otherwise::Everything) => true,
            (None, Otherwise::Allow) => resource != Resource::Acl,
            (None, Otherwise::Deny | Otherwise::Unknown) => false,
        }
    }

    fn rule(&self, resource: Resource, name: &str, is_prefix: bool) -> Option<(&Source, &Rule)> {
        let grants = self.grants.as_deref()?;
        let is_folded = || name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
        let found = match resource {
            _ if !resource.has_names() => grants.rule(resource, b"", true),
            _ if !resource.ignores_case() || is_folded() => {
                grants.rule(resource, name.as_bytes(), is_prefix)
            }
            _ => grants.rule(resource, Folded::new(name).as_str().as_bytes(), is_prefix),
        };
        match resource {
            Resource::Mesh | Resource::Peering => {
                found.or_else(|| grants.rule(Resource::Operator, b"", true))
            }
            _ => found,
        }
    }

    fn rules(&self, resource: Resource) -> impl Iterator<Item = &Rule> {
        let sources = self.grants.iter().flat_map(|grants| &grants.sources);
        sources.flat_map(move |source| source.rules.of(resource))
    }

    /// What is compared, as a value that refers to no rules.
    pub fn fingerprint(&self) -> Fingerprint {
        let rules = self.grants.as_ref().map(|grants| grants.fingerprint.to_le_bytes());
        let Authorizer { tenant, default, checks_key_lists, has_registry, .. } = *self;

        Fingerprint { tenant, default, checks_key_lists, has_registry, rules }
    }
}

/// Templates often say `tree "app"` for the folder `app/`, while rules name the folder with its slash.
fn as_folder(prefix: &str) -> String {
    if prefix.is_empty() || prefix.ends_with('/') {
        prefix.to_owned()
    } else {
        format!("{prefix}/")
    }
}

/// Equal for permissions that allow the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Fingerprint {
    tenant: Tenant,
    default: Otherwise,
    checks_key_lists: bool,
    has_registry: bool,
    rules: Option<[u8; 16]>,
}

impl PartialEq for Authorizer {
    fn eq(&self, other: &Authorizer) -> bool {
        self.fingerprint() == other.fingerprint()
    }
}

impl Eq for Authorizer {}

impl Hash for Authorizer {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.fingerprint().hash(hasher);
    }
}
