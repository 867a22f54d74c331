//! The token of a source, and those that the definitions in its files name.

use catalog::{Holdings, ServiceKey, Token, View};
use gocompat::settings::{Key, Settings};
use model::{Instance, Owner, ServiceName, Tenant};
use rutter_core::{Denied, Finding, Listed, Set};
use std::collections::{BTreeMap, BTreeSet};

/// The key of every source for its token.
pub const TOKEN: Key = Key::text_or(
    "token",
    "with ACLs, the secret of the token with which the source writes; without it, the permissions of the agent and the machine's grants",
    "",
);

/// The key of every source that makes its token binding for the services that it already has.
pub const ENFORCE_PERMISSIONS: Key = Key::truth(
    "enforce_permissions",
    "on a server, whether services that `token` may not write are removed, instead of only reported",
    false,
);

/// Limits a source on a server to the services that its token may write.
///
/// Servers check the writes of client agents, but not their own. Older versions therefore ignored the token on a server,
/// and an upgrade must not remove what they have registered. So those services stay until the limit is enforced.
#[derive(Clone, Default)]
pub struct TokenLimit {
    token: Token,
    is_enforced: bool,
}

/// Applies a [`TokenLimit`] to instances in one view.
pub(crate) struct Gate<'v> {
    limit: &'v TokenLimit,
    view: &'v View,
    owner: &'v Owner,
    /// Whether each service that was seen is admitted.
    verdicts: BTreeMap<ServiceName, bool>,
    /// One for each service that the token may not write.
    pub diagnostics: Vec<Finding>,
}

impl TokenLimit {
    /// The limit of the source with this block.
    pub fn of(settings: &Settings) -> TokenLimit {
        TokenLimit {
            token: Token::new(settings.text(&TOKEN)),
            is_enforced: settings.truth(&ENFORCE_PERMISSIONS),
        }
    }

    /// Whether the source's block names a token.
    pub(crate) fn has_token(&self) -> bool {
        !self.token.is_anonymous()
    }

    /// Whether the limit allows the instances of a service, as long as they are not proxies.
    pub(crate) fn permits(&self, view: &View, service: &ServiceName) -> bool {
        if self.token.is_anonymous() {
            return true;
        }

        let instance = Instance { service: service.clone(), ..Instance::default() };
        Denied::unless(view, &self.token, |token| token.require_for_instance(&instance)).is_ok()
    }

    pub(crate) fn gate<'v>(&'v self, view: &'v View, owner: &'v Owner) -> Gate<'v> {
        Gate { limit: self, view, owner, verdicts: BTreeMap::new(), diagnostics: Vec::new() }
    }
}

impl Gate<'_> {
    /// Whether an instance may be in the catalog. One that names a token of its own is left to [`permitted`].
    pub fn admits(&mut self, listed: &Listed) -> bool {
        let is_server = matches!(self.view.holdings(), Holdings::Everything);
        if !is_server || self.limit.token.is_anonymous() || listed.registration.token.is_some() {
            return true;
        }

        let instance = &listed.registration.instance;
        if let Some(is_admitted) = self.verdicts.get(&instance.service) {
            return *is_admitted;
        }

        let is_admitted = self.judge(instance);
        self.verdicts.insert(instance.service.clone(), is_admitted);
        is_admitted
    }

    fn judge(&mut self, instance: &Instance) -> bool {
        let checked = Denied::unless(self.view, &self.limit.token, |token| {
            token.require_for_instance(instance)
        });
        let Err(why) = checked else { return true };

        // The end of a token is not the end of the services that were registered with it.
        let may_stay = !self.limit.is_enforced || why == Denied::UnknownToken;
        let stays = may_stay && self.is_registered(&instance.service);

        let consequence = if stays {
            "it stays only because the source already has instances of it"
        } else {
            "it is left out"
        };
        let detail = format!("service {}: {why}; {consequence}", instance.service);
        self.diagnostics.push(Finding::failure("permission denied", detail));

        stays
    }

    fn is_registered(&self, service: &ServiceName) -> bool {
        let key = ServiceKey { tenant: Tenant::DEFAULT, service: service.fold() };
        let rows = self.view.stored_of(&key).unwrap_or_default();

        rows.iter().any(|row| row.owner == *self.owner)
    }
}

/// The different tokens that the instances of a set name.
pub fn named_in(set: &Set) -> Vec<Token> {
    let named = set.instances().filter_map(|it| Some(it.registration.token.as_ref()?.0.as_str()));
    named.collect::<BTreeSet<_>>().into_iter().map(Token::new).collect()
}

/// The set without the instances whose token may not register them, and a diagnostic for each.
pub fn permitted(view: &View, set: &Set) -> (Set, Vec<Finding>) {
    let mut permitted = set.clone();
    let mut diagnostics = Vec::new();
    let mut denied = Vec::new();
    let mut is_permitted = |listed: &Listed| {
        let instance = &listed.registration.instance;
        let Some(token) = &listed.registration.token else {
            return true;
        };
        let Err(why) =
            Denied::unless(view, &Token::new(&token.0), |it| it.require_for_instance(instance))
        else {
            return true;
        };
        diagnostics.push(Finding::failure(
            "permission denied",
            format!("instance {}: {why}", instance.id),
        ));
        denied.push(instance.id.clone());
        false
    };
    for (key, _, item) in set.changes(&Set::default()) {
        let mut item = item.cloned().unwrap_or_default();
        item.instances.retain(&mut is_permitted);
        permitted.put(key, item);
    }
    permitted.ended.extend(denied);
    (permitted, diagnostics)
}
