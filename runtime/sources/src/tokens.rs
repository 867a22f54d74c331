//! The token of a source, and those that the definitions in its files name.

use catalog::acl::{Access, Resource};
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

/// Limits a source on a server to the services that its token may write.
///
/// Servers check the writes of client agents, but not their own.
#[derive(Clone, Default)]
pub struct TokenLimit {
    token: Token,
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
        TokenLimit { token: Token::new(settings.text(&TOKEN)) }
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

        let stays =
            is_mistake(self.view, &self.limit.token) && self.is_registered(&instance.service);

        let consequence = if stays {
            "it stays because the token may write no service at all, which is taken for a mistake"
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

/// Whether a token may write no service, which is no reason to remove what a source has registered.
///
/// It may have expired, or be the wrong one. In a further datacenter, it or its policies may not have arrived yet.
fn is_mistake(view: &View, token: &Token) -> bool {
    !view.authorizer(token).allows_any(Resource::Service, Access::Write)
}

/// Whether the catalog has this instance from this source.
fn has_instance(view: &View, owner: &Owner, instance: &Instance) -> bool {
    match view.stored_of(&ServiceKey::new(Tenant::DEFAULT, &instance.service)) {
        Ok(rows) => rows.iter().any(|row| row.owner == *owner && row.id == instance.id),
        // Only a client agent lacks rows, and its server refuses the instance if it is new.
        Err(_) => true,
    }
}

/// The different tokens that the instances of a set name.
pub fn named_in(set: &Set) -> Vec<Token> {
    let named = set.instances().filter_map(|it| Some(it.registration.token.as_ref()?.0.as_str()));
    named.collect::<BTreeSet<_>>().into_iter().map(Token::new).collect()
}

/// The set without the instances whose token may not register them, and a diagnostic for each.
///
/// A registered instance whose token does not exist is reported too, but stays.
pub fn permitted(view: &View, owner: &Owner, set: &Set) -> (Set, Vec<Finding>) {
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
        if why == Denied::UnknownToken && has_instance(view, owner, instance) {
            return true;
        }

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

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Acl, Command};
    use doubles::FakeCatalog;
    use model::acl::Secret;
    use model::{Node, Registration};
    use std::sync::Arc;

    fn owner() -> Owner {
        Owner::source("file", "list")
    }

    fn listed(service: &str, token: Option<&str>) -> Listed {
        let instance = Instance {
            node: "n1".into(),
            id: service.into(),
            service: service.into(),
            ..Instance::default()
        };
        let token = token.map(|secret| Secret(secret.into()));

        Listed {
            host: "".into(),
            registration: Registration { instance, checks: Vec::new(), token },
        }
    }

    /// A catalog in which the source has registered the service `old`.
    fn view() -> Arc<View> {
        let catalog = FakeCatalog::new(Acl::DENY);
        catalog.add_token("writer", r#"service "web" { policy = "write" }"#);
        catalog.add_token("reader", r#"service_prefix "" { policy = "read" }"#);

        let node = Command::PutNode(Node { name: "n1".into(), ..Node::default() });
        let old = Command::PutInstance(Box::new(listed("old", None).registration.instance));
        catalog.write_as(owner(), vec![node, old]);

        catalog.access().reader.view()
    }

    #[test]
    fn the_token_of_a_source_is_enforced_but_a_mistake_removes_nothing() {
        let view = view();
        let owner = owner();

        for (secret, expected, reported) in
            [("", "old web", 0), ("writer", "web", 1), ("reader", "old", 2), ("expired", "old", 2)]
        {
            let limit = TokenLimit { token: Token::new(secret) };
            let mut gate = limit.gate(&view, &owner);
            let mut admitted = vec!["old", "web"];
            admitted.retain(|service| gate.admits(&listed(service, None)));

            assert_eq!(admitted.join(" "), expected, "{secret}");
            assert_eq!(gate.diagnostics.len(), reported, "{secret}");
        }
    }

    #[test]
    fn a_definition_whose_token_has_ended_stays_only_if_it_is_registered() {
        let view = view();

        for (secret, expected) in [("writer", "web"), ("expired", "old")] {
            let set = Set::from_iter(["old", "web"].map(|service| listed(service, Some(secret))));
            let (permitted, diagnostics) = permitted(&view, &owner(), &set);
            let kept = permitted.instances().map(|it| it.registration.instance.id.as_str());

            assert_eq!(Vec::from_iter(kept), [expected], "{secret}");
            assert!(!diagnostics.is_empty(), "{secret}");
        }
    }
}
