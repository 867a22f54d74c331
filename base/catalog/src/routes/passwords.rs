//! The password files of routes. A route has only a fingerprint, so that no agent, history or export gets a hash.

use super::Change;
use crate::View;
use crate::state::{State, Tx};
use crate::tables::sites::Passwords;
use model::Tenant;
use model::route::{Group, Route, RouteName, Users};
use model::site::Fingerprint;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The name under which the servers store a password file. The salts in it keep the name from betraying a password.
pub fn fingerprint_of(users: &Users) -> Fingerprint {
    Fingerprint(Sha256::digest(users.file().0.as_bytes()).into())
}

/// On a client agent, these lookups find nothing. Their results change with [`Watch::Sites`](crate::Watch::Sites).
impl View {
    /// A stored password file.
    pub fn password(&self, tenant: Tenant, fingerprint: Fingerprint) -> Option<&Arc<Users>> {
        self.state().sites.passwords.get(&(tenant, fingerprint))
    }

    /// The password files that a load balancer needs. `serves` says whether it may have the secrets of a group.
    pub fn passwords_to_deliver(
        &self,
        tenant: Tenant,
        serves: impl Fn(Option<&Group>) -> bool,
    ) -> BTreeMap<Fingerprint, Arc<Users>> {
        let state = self.state();
        if state.sites.passwords.is_empty() {
            return BTreeMap::new();
        }

        let guarded = state.routes.by_name.iter().filter(|((of, _), route)| {
            *of == tenant && route.options.site.is_guarded() && route.alias_of.is_none()
        });
        let hosts = BTreeSet::from_iter(guarded.filter_map(|((_, name), _)| name.host()));

        // A path can have the password of its host, and another group.
        let sites = hosts.into_iter().filter_map(|host| self.site(tenant, host).ok());
        let served =
            sites.flat_map(|site| site.entries).filter(|it| serves(it.exposure.group.as_ref()));

        let needed = served.filter_map(|entry| entry.protection.users);
        needed.filter_map(|it| Some((it, Arc::clone(self.password(tenant, it)?)))).collect()
    }
}

impl State {
    /// Whether a route names a password file that is not stored.
    pub(crate) fn lacks_password(&self, tenant: Tenant, route: &Route) -> bool {
        let password = route.options.site.password;

        password.is_some_and(|it| !self.sites.passwords.contains_key(&(tenant, it)))
    }

    /// Whether a change can take a password from a route. A new alias replaces the route of its name.
    pub(crate) fn may_drop_password(&self, tenant: Tenant, change: &Change) -> bool {
        let password_of =
            |name: RouteName| self.routes.by_name.get(&(tenant, name))?.options.site.password;

        match change {
            Change::Set(Route { name, options, .. }, _) => {
                password_of(name.clone()).is_some_and(|old| Some(old) != options.site.password)
                    || options
                        .site
                        .aliases
                        .iter()
                        .any(|it| password_of(it.clone().into()).is_some())
            }
            Change::Remove(name) => password_of(name.clone()).is_some(),
            _ => false,
        }
    }
}

impl Tx<'_> {
    pub(crate) fn store_password(&mut self, users: Users) {
        let key = (self.tenant, fingerprint_of(&users));

        if !self.state.sites.passwords.contains_key(&key) {
            self.write::<Passwords>(&key, Some(Arc::new(users)));
        }
    }

    /// Reads all routes, so call it only if a route may have lost its password.
    pub(crate) fn drop_unused_passwords(&mut self) {
        let mut unused = BTreeSet::from_iter(self.state.sites.passwords.keys().copied());
        if unused.is_empty() {
            return;
        }

        for ((tenant, _), route) in &self.state.routes.by_name {
            if let Some(fingerprint) = route.options.site.password {
                unused.remove(&(*tenant, fingerprint));
            }
        }
        for key in unused {
            self.write::<Passwords>(&key, None);
        }
    }
}
