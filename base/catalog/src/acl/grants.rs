//! The rules of a token: those of its policies, identities and roles.
//!
//! They are derived at the first use after one of these has changed, so most requests need one lookup.

use super::namespaces::NamespaceGrant;
use super::templates::{self, Template};
use crate::tables::acl::Tables;
use model::acl::{Kind, Links, Object, Policy, Token};
use model::{Tenant, Text, Timestamp};
use policy::{Resource, Rule, Rules};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use uuid::Uuid;

/// The rules of a policy or an identity.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Source {
    /// What it is, for people: `policy "web"`.
    pub name: String,
    pub rules: Rules,
    /// The namespace of Cloud Map that it gives access to.
    pub namespace: Option<NamespaceGrant>,
    /// A hash of what the rules were made from.
    fingerprint: [u8; 32],
    /// The resources for which it has a rule `deny`.
    denied: Vec<Resource>,
}

/// A token with all its rules.
#[derive(Debug, PartialEq, Eq, Default)]
pub(crate) struct Grants {
    pub accessor: Uuid,
    pub expires: Option<Timestamp>,
    pub sources: Box<[Arc<Source>]>,
    /// Equal for tokens with the same rules, which can share cached responses.
    pub fingerprint: u128,
    pub has_quotas: bool,
}

impl Source {
    /// The rules of a policy. If this version cannot read them, they deny everything.
    pub fn of_policy(policy: &Policy) -> Source {
        let rules = Rules::parse(&policy.rules).unwrap_or_else(|_| {
            let name = Text::EMPTY;
            let access = super::Access::Deny;
            let deny = |resource| Rule { resource, is_prefix: true, name: name.clone(), access };
            Rules::new(Resource::ALL.map(deny).into())
        });
        let fingerprint = Sha256::digest(format!("policy {}", policy.rules)).into();
        Source::new(format!("policy {:?}", policy.name.as_str()), rules, fingerprint)
    }

    fn new(name: String, rules: Rules, fingerprint: [u8; 32]) -> Source {
        let denies = |resource: &Resource| {
            rules.of(*resource).iter().any(|rule| rule.access == super::Access::Deny)
        };
        let denied = Resource::ALL.into_iter().filter(denies).collect();

        Source { name, rules, namespace: None, fingerprint, denied }
    }

    fn of_template(what: &str, template: &Template, name: &str) -> Arc<Source> {
        let source = Source::built_in(format!("{what} {name:?}"), template.rules(name));
        let namespace =
            template.namespace_access.map(|access| NamespaceGrant { name: name.into(), access });

        Arc::new(Source { namespace, ..source })
    }

    fn built_in(name: String, rules: Rules) -> Source {
        let fingerprint = Sha256::digest(&name).into();
        Source::new(name, rules, fingerprint)
    }
}

impl Grants {
    /// The rules that a token has in the tables' datacenter.
    pub fn of(tables: &Tables, tenant: Tenant, token: &Token) -> Grants {
        let mut sources = Vec::new();
        add_sources(tables, tenant, &token.links, &mut sources);
        for id in &token.links.roles {
            let role = tables.objects.get(&(tenant, Kind::Role.key(id)));
            if let Some(links) = role.and_then(|row| row.links()) {
                add_sources(tables, tenant, links, &mut sources);
            }
        }
        Grants { accessor: token.accessor, expires: token.expires, ..Grants::from(sources) }
    }

    /// Those of the recovery token of a node.
    pub fn of_recovery(node: &str) -> Grants {
        let name = format!("the recovery token of {node:?}");
        Grants::from(vec![Arc::new(Source::built_in(name, templates::recovery(node)))])
    }

    /// Whether any rule for this resource is `deny`.
    pub fn deny_any(&self, resource: Resource) -> bool {
        self.sources.iter().any(|source| source.denied.contains(&resource))
    }

    /// The rule that applies to a name, or with `is_prefix` to the names below it that have no other.
    pub fn rule(
        &self,
        resource: Resource,
        name: &[u8],
        is_prefix: bool,
    ) -> Option<(&Source, &Rule)> {
        let matching = self.sources.iter().filter_map(|source| {
            let exact = if is_prefix { None } else { source.rules.exact(resource, name) };
            Some((&**source, exact.or_else(|| source.rules.longest_prefix(resource, name))?))
        });
        matching.max_by_key(|(_, rule)| rule.rank())
    }
}

impl From<Vec<Arc<Source>>> for Grants {
    fn from(mut sources: Vec<Arc<Source>>) -> Grants {
        sources.sort_by_key(|source| source.fingerprint);
        sources.dedup_by_key(|source| source.fingerprint);
        let hash =
            sources.iter().fold(Sha256::new(), |hash, one| hash.chain_update(one.fingerprint));
        Grants {
            fingerprint: model::acl::SecretDigest::from_bytes(hash.finalize().into()).0[0],
            has_quotas: sources.iter().any(|source| !source.rules.quotas().is_empty()),
            sources: sources.into(),
            ..Grants::default()
        }
    }
}

fn add_sources(tables: &Tables, tenant: Tenant, links: &Links, sources: &mut Vec<Arc<Source>>) {
    let here = tables.enabled.as_ref().map_or("", |enabled| enabled.datacenter.as_str());
    let applies = |datacenters: &[Text]| {
        datacenters.is_empty() || datacenters.iter().any(|one| one.eq_ignore_ascii_case(here))
    };
    for id in &links.policies {
        let key = (tenant, Kind::Policy.key(id));
        if let Some(Object::Policy(policy)) = tables.objects.get(&key).map(|row| &row.claim)
            && applies(&policy.datacenters)
        {
            sources.extend(tables.policies.get(&key).cloned());
        }
    }
    let identities = [
        ("service identity", &templates::SERVICE, &links.services),
        ("node identity", &templates::NODE, &links.nodes),
    ];
    for (what, template, all) in identities {
        let all = all.iter().filter(|identity| applies(&identity.datacenters));
        sources.extend(all.map(|identity| Source::of_template(what, template, &identity.name)));
    }
    for link in links.templated.iter().filter(|link| applies(&link.datacenters)) {
        let what = format!("templated policy {}", link.template);
        let template = templates::named(&link.template);
        sources.extend(template.map(|template| Source::of_template(&what, template, &link.name)));
    }
}
