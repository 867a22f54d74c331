//! The objects of access control in one table, and the secrets of tokens in another, which no agent gets.

mod invitations;

use super::rows::{Name, Needed, Rows, Touch, Visible, replace, stored_in};
use crate::Interest;
use crate::Watch;
use crate::acl::grants::Source;
use crate::acl::token_entry::{Generation, TokenEntry};
use crate::acl::{Change, Stored};
use crate::entry::Reply;
use crate::state::{State, Tx};
use imbl::{OrdMap, OrdSet};
use model::acl::{
    ANONYMOUS, AgentRules, Enabled, GLOBAL_MANAGEMENT, GLOBAL_READ_ONLY, Key, Kind, Object, Secret,
    SecretDigest, Token,
};
use model::{Folded, Index, Tenant, Timestamp};
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use uuid::Uuid;

/// The key of an object.
pub(crate) type ObjectKey = (Tenant, Key);

/// A lookup touches less memory than in a sorted map. The hasher has no random key, and nothing iterates over it.
type ByDigest<V> = imbl::GenericHashMap<
    SecretDigest,
    V,
    BuildHasherDefault<DefaultHasher>,
    imbl::shared_ptr::DefaultSharedPtr,
>;

/// Both tables, and what is derived from them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tables {
    pub objects: OrdMap<ObjectKey, Stored>,
    pub secrets: OrdMap<(Tenant, Uuid), Secret>,
    /// The key of each policy and role, by a key that has its name instead of its id.
    pub names: OrdMap<ObjectKey, Key>,
    /// A policy or a role, and a role or a token that links it.
    links: OrdSet<(ObjectKey, Key)>,
    pub policies: OrdMap<ObjectKey, Arc<Source>>,
    /// The anonymous token has the digest 0.
    pub tokens: ByDigest<Arc<TokenEntry>>,
    /// Replaced whenever an object changes on which the rules of other objects depend.
    pub generation: Generation,
    pub expiries: OrdSet<(Timestamp, Tenant, Uuid)>,
    pub enabled: Option<Enabled>,
    pub agent_rules: Option<AgentRules>,
    /// Their number, which saves most requests of agents a lookup.
    pub exclusions: usize,
    /// The node IDs of removed machines, each with the key of the exclusion that lists it.
    pub barred: OrdSet<(Uuid, Key)>,
}

impl Tables {
    /// All objects of a kind.
    pub fn of_kind(&self, tenant: Tenant, kind: Kind) -> impl Iterator<Item = &Stored> {
        let rows = self.objects.range((tenant, kind.key(""))..);
        rows.take_while(move |(key, row)| key.0 == tenant && row.kind() == kind).map(|(_, row)| row)
    }

    /// The roles and tokens that link an object, which need not exist.
    fn users_of(&self, key: ObjectKey) -> impl Iterator<Item = ObjectKey> {
        let from_key = self.links.range((key.clone(), Key::default())..);
        let of_key = from_key.take_while(move |(linked, _)| *linked == key);

        of_key.map(|((tenant, _), user)| (*tenant, user.clone()))
    }

    /// What a change of an object touches. `row` is its new version.
    pub fn watches(&self, key: &ObjectKey, row: Option<&Stored>) -> Vec<Watch> {
        let limit = Watch::TOKEN_GROUPS as usize;

        let affected: Vec<&Stored> = if key.1 == Kind::Enabled.key("") {
            self.of_kind(key.0, Kind::Token).take(limit).collect()
        } else {
            // A token links a policy directly, or through a role.
            let users = self
                .users_of(key.clone())
                .flat_map(|user| self.users_of(user.clone()).chain([user]));
            users
                .chain([key.clone()])
                .filter_map(|key| self.objects.get(&key))
                .take(limit)
                .collect()
        };

        let mut watches = vec![Watch::Acl(key.0)];
        if affected.len() < limit {
            let tokens = affected.into_iter().chain(row).filter_map(|row| row.token());
            watches.extend(tokens.map(|token| Watch::permissions(token.digest)));
        } else {
            watches.extend((0..Watch::TOKEN_GROUPS).map(Watch::Permissions));
        }
        watches
    }

    /// Adds an object to the indexes, or removes it.
    ///
    /// Rows from a server come in any order, so the name or the secret of a removed object may be another's already.
    fn derive(&mut self, key: &ObjectKey, row: &Stored, is_added: bool) {
        let tenant = key.0;
        let object = &row.claim;

        if let Some(name) = name_key(object).map(|name| (tenant, name))
            && (is_added || self.names.get(&name) == Some(&key.1))
        {
            replace(&mut self.names, &name, is_added.then(|| key.1.clone()));
        }

        if let Some(links) = object.links() {
            let policies = links.policies.iter().map(|id| Kind::Policy.key(id));
            for linked in policies.chain(links.roles.iter().map(|id| Kind::Role.key(id))) {
                set(&mut self.links, ((tenant, linked), key.1.clone()), is_added);
            }
        }

        if matches!(object, Object::Policy(_) | Object::Role(_) | Object::Enabled(_)) {
            self.generation = Generation::default();
        }

        match object {
            Object::Policy(policy) => {
                let source = is_added.then(|| Source::of_policy(policy).into());
                replace(&mut self.policies, key, source);
            }
            Object::Token(token) => {
                let holder = self.tokens.get(&token.digest).map(|entry| entry.token().accessor);
                if is_added {
                    self.tokens
                        .insert(token.digest, TokenEntry::new(tenant, Arc::clone(row)).into());
                } else if holder == Some(token.accessor) {
                    self.tokens.remove(&token.digest);
                }

                if let Some(end) = token.expires {
                    set(&mut self.expiries, (end, tenant, token.accessor), is_added);
                }
            }
            Object::Enabled(enabled) => self.enabled = is_added.then(|| enabled.clone()),
            Object::Role(_) | Object::AuthMethod(_) | Object::BindingRule(_) => {}
            Object::AgentRules(rules) => self.agent_rules = is_added.then_some(*rules),
            Object::Exclusion(exclusion) => {
                if is_added {
                    self.exclusions += 1;
                } else {
                    self.exclusions -= 1;
                }

                for id in &exclusion.barred {
                    set(&mut self.barred, (*id, key.1.clone()), is_added);
                }
            }
            Object::Bootstrapped
            | Object::Enrolment(_)
            | Object::Invitation(_)
            | Object::Admission(_) => {}
        }
    }
}

fn set<T: Ord + Clone>(set: &mut OrdSet<T>, item: T, is_added: bool) {
    let _before = if is_added { set.insert(item) } else { set.remove(&item) };
}

fn name_key(object: &Object) -> Option<Key> {
    match object {
        Object::Policy(policy) => Some(Kind::Policy.key(&policy.name)),
        Object::Role(role) => Some(Kind::Role.key(&role.name)),
        _ => None,
    }
}

/// The auth method that a token or a binding rule belongs to.
fn method_of(object: &Object) -> Option<&str> {
    match object {
        Object::Token(token) => Some(token.auth_method.as_str()).filter(|name| !name.is_empty()),
        Object::BindingRule(rule) => Some(&rule.auth_method),
        _ => None,
    }
}

/// The objects by key. In this order, all that a token links comes before it.
pub(crate) struct Objects;

impl Rows for Objects {
    stored_in!(acl.objects: ObjectKey => Stored);
    const COUNTED: Option<&'static str> = Some("acl_objects");
    const INTEREST: fn(Tenant) -> Interest = |_| Interest::Everything;
    // Every request is authorized by them, also while no server responds.
    const NEEDED: Needed<Self> = |_, _, _, _| true;
    const TOUCH: Touch<Self> = |to, key, _, new| {
        to.state.acl.watches(key, new.as_ref()).into_iter().for_each(|it| to.touch(it))
    };
    // With tokens, the `Visibility` selects the objects.
    const VISIBLE: Visible<Self> = |_, _, _| false;
    const VISIBLE_UNFILTERED: Visible<Self> = |_, (_, key), _| !key.is_of_nodes();
    const NAME: Name<Self> = |(_, key)| Some(format!("acl/{}", key.0));
    // So no node returns that was shut out since, and none is open until the leader has written its settings again.
    const KEEP: fn(&State, &mut State, u32) = |running, to, format| {
        invitations::keep_tokens_of_machines(running, to, format);

        let settings = (format >= crate::Restore::KEEPS_SETTINGS).then_some(Kind::Enabled);
        let kinds = Kind::OF_NODES.into_iter().chain(settings);
        for row in kinds.flat_map(|kind| running.acl.of_kind(Tenant::DEFAULT, kind)) {
            Objects::put(to, &(Tenant::DEFAULT, row.key()), Some(Arc::clone(row)));
        }
    };

    fn put(state: &mut State, key: &ObjectKey, row: Option<Stored>) {
        let tables = Arc::make_mut(&mut state.acl);
        if let Some(old) = replace(&mut tables.objects, key, row.clone()) {
            tables.derive(key, &old, false);
        }
        if let Some(row) = row {
            tables.derive(key, &row, true);
        }
    }

    fn weight(_: &ObjectKey, row: Option<&Stored>) -> u64 {
        row.map_or(0, |row| match &row.claim {
            Object::Policy(policy) => 256 + policy.rules.len() as u64,
            Object::AuthMethod(method) => 256 + method.config.len() as u64,
            Object::Invitation(it) => {
                256 + it.lineage.iter().map(|pem| pem.len() as u64).sum::<u64>()
            }
            _ => 256,
        })
    }
}

/// The secrets of tokens by accessor. A secret never changes, so the history has only those of removed tokens.
pub(crate) struct Secrets;

impl Rows for Secrets {
    stored_in!(acl.secrets: (Tenant, Uuid) => Secret);
    const INTEREST: fn(Tenant) -> Interest = Interest::Secrets;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Acl);
    const VISIBLE: Visible<Self> = |_, _, _| false;

    fn put(state: &mut State, key: &(Tenant, Uuid), row: Option<Secret>) {
        replace(&mut Arc::make_mut(&mut state.acl).secrets, key, row);
    }
}

impl Tx<'_> {
    /// Changes the objects of access control.
    pub fn change_acl(&mut self, change: Change) -> Reply {
        let done = match change {
            Change::Create(object, secret) => self.create_object(object, secret),
            Change::Update(object) => self.update_object(object),
            Change::UpdateUnchanged(object, index) => self.update_unchanged(object, index),
            Change::Remove(key) => self.remove_object(key),
            Change::Bootstrap { token, secret, reset } => self.bootstrap(token, secret, reset),
            Change::Invitation(change) => self.change_invitation(change),
        };
        done.map_or(Reply::ConditionFailed, |()| Reply::Done)
    }

    fn object(&self, key: Key) -> Option<Stored> {
        Objects::get(self.state, &(self.tenant, key))
    }

    fn has_name_of_other(&self, object: &Object) -> bool {
        let holder =
            name_key(object).and_then(|name| self.state.acl.names.get(&(self.tenant, name)));
        holder.is_some_and(|key| *key != object.key())
    }

    fn create_object(&mut self, mut object: Object, secret: Option<Secret>) -> Option<()> {
        let lacks_method = method_of(&object)
            .is_some_and(|name| self.object(Kind::AuthMethod.key(name)).is_none());
        if self.object(object.key()).is_some() || self.has_name_of_other(&object) || lacks_method {
            return None;
        }
        if let Object::Token(token) = &mut object {
            let secret = secret?;
            let presented = crate::Token::new(&secret.0);
            token.digest = presented.digest();
            let is_taken = self.state.acl.tokens.contains_key(&token.digest);
            if is_taken || presented.is_anonymous() != (token.accessor == ANONYMOUS) {
                return None;
            }
            self.write::<Secrets>(&(self.tenant, token.accessor), Some(secret));
        }
        self.write_object(object.key(), Some(object));
        Some(())
    }

    fn update_object(&mut self, mut object: Object) -> Option<()> {
        let old = self.object(object.key())?;
        if self.has_name_of_other(&object) {
            return None;
        }

        if let (Object::Token(new), Some(old)) = (&mut object, old.token()) {
            new.digest = old.digest;
            new.creator = old.creator;
        }
        self.write_object(object.key(), Some(object));
        Some(())
    }

    fn update_unchanged(&mut self, object: Object, index: Index) -> Option<()> {
        if self.object(object.key())?.modified != index {
            return None;
        }
        self.update_object(object)
    }

    fn remove_object(&mut self, key: Key) -> Option<()> {
        match &self.object(key.clone())?.claim {
            Object::Token(token) if token.accessor == ANONYMOUS => return None,
            Object::Policy(it) if [GLOBAL_MANAGEMENT, GLOBAL_READ_ONLY].contains(&it.id) => {
                return None;
            }
            Object::Token(token) => self.write::<Secrets>(&(self.tenant, token.accessor), None),
            Object::Admission(admission) => {
                for owned in admission.owned_objects() {
                    self.remove_object(owned);
                }
            }
            Object::AuthMethod(method) => {
                let all = |kind| self.state.acl.of_kind(self.tenant, kind);
                let is_its =
                    |row: &&Stored| method_of(row).is_some_and(|of| Folded::same(of, &method.name));
                let rows = all(Kind::BindingRule).chain(all(Kind::Token)).filter(is_its);
                let keys: Vec<Key> = rows.map(|row| row.key()).collect();
                keys.into_iter().for_each(|key| _ = self.remove_object(key));
            }
            _ => {}
        }
        self.write_object(key, None);
        Some(())
    }

    fn bootstrap(&mut self, token: Token, secret: Secret, reset: Index) -> Option<()> {
        let key = Object::Bootstrapped.key();
        if self.object(key.clone()).map_or(Index(0), |row| row.modified) != reset {
            return None;
        }
        self.create_object(Object::Token(token), Some(secret))?;
        self.write_object(key, Some(Object::Bootstrapped));
        Some(())
    }

    fn write_object(&mut self, key: Key, object: Option<Object>) {
        let old = self.object(key.clone());
        let row = object.map(|object| Arc::new(self.row(object, old.as_deref())));
        let key = (self.tenant, key);
        for watch in self.state.acl.watches(&key, row.as_ref()) {
            self.touched.touch(watch);
        }
        self.replace::<Objects>(&key, old, row);
        self.state.tables.acl = self.index;
    }
}
