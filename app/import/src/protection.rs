//! Whether a system has ACLs, and whether they may hide rows from the token.
//!
//! Consul marks filtered lists only since 1.11, and never for the anonymous token. So the token's own rules are read and
//! evaluated. If that is not possible either, rows may be hidden.

use super::inventory::items;
use super::row::{Part, text};
use super::system::{Error, System, is_unknown_endpoint};
use catalog::acl::{Access, Change, Resource};
use catalog::{Acl, Authorizer, Command, Entry, View};
use http::StatusCode;
use model::acl::{Links, Object, Policy, Secret, Settings, Token};
use serde_json::Value;

/// The ACLs of a system, as its token sees them.
pub struct Protection {
    /// Whether it is known to allow what no rule denies.
    pub default_allows: bool,
    /// The token's own description from the API; null for the anonymous token.
    token: Value,
}

impl Protection {
    /// Asks a system about the token in use. Returns `None` if the system has no ACLs.
    pub async fn of(system: &System) -> Result<Option<Protection>, Error> {
        if system.lacks_acl_api.get() {
            return Ok(None);
        }

        let response = system.get("/v1/acl/token/self").await?;
        system.lacks_acl_api.set(is_unknown_endpoint(response.status));
        // A system whose ACLs are disabled responds with 401.
        if system.lacks_acl_api.get() || response.status == StatusCode::UNAUTHORIZED {
            return Ok(None);
        }

        let policy = response.headers.get("x-consul-default-acl-policy");
        let default_allows = policy.is_some_and(|it| it == "allow");
        Ok(Some(Protection { default_allows, token: response.json().unwrap_or_default() }))
    }

    /// The permissions of the token; `None` if it may not read its own rules.
    async fn permissions(&self, system: &System) -> Result<Option<Authorizer>, Error> {
        let mut links = Vec::from_iter(items(self.token["Policies"].clone()));
        for role in items(self.token["Roles"].clone()) {
            let path = format!("/v1/acl/role/{}", text(&role["ID"]));
            let Some(mut role) = system.find(&path).await? else {
                return Ok(None);
            };
            links.extend(items(role["Policies"].take()));
        }

        let mut rules = Vec::new();
        for link in links {
            let path = format!("/v1/acl/policy/{}", text(&link["ID"]));
            let Some(policy) = system.find(&path).await? else {
                return Ok(None);
            };

            let only_in = policy["Datacenters"].as_array().filter(|it| !it.is_empty());
            if let Some(only_in) = only_in
                && !only_in.contains(&system.datacenter().await?.into())
            {
                continue;
            }
            rules.push(text(&policy["Rules"]).to_owned());
        }
        Ok(Some(authorizer(rules, self.default_allows)))
    }
}

/// Whether ACLs may remove rows from the lists of a part without the response header that says so.
pub async fn may_hide(system: &System, part: Part, prefixes: &[String]) -> Result<bool, Error> {
    let Some(protection) = Protection::of(system).await? else { return Ok(false) };
    if !protection.token.is_object() {
        return Ok(true);
    }

    let shows_all = |permissions: Authorizer| {
        let reads = |resource, prefix: &str| permissions.allows_all(resource, prefix, Access::Read);
        match part {
            Part::Catalog => permissions.reads_registry(),
            Part::Keys => prefixes.iter().all(|prefix| reads(Resource::Key, prefix)),
            // Queries without a name are shown only to management tokens.
            Part::Queries | Part::Acl => permissions.acl_write(),
            Part::Config => reads(Resource::Service, "") && reads(Resource::Intention, ""),
        }
    };
    if protection.permissions(system).await?.is_some_and(shows_all) {
        return Ok(false);
    }

    Ok(!marks_filtered(system).await?)
}

/// Whether the system is known to be at least Consul 1.11, which marks filtered lists.
async fn marks_filtered(system: &System) -> Result<bool, Error> {
    for (path, at) in [
        ("/v1/agent/self", "/Config/Version"),
        ("/v1/catalog/service/consul", "/0/ServiceMeta/version"),
    ] {
        if let Some(version) = system.find(path).await?.unwrap_or_default().pointer(at) {
            let numbers = text(version).split('.').map_while(|it| it.parse::<u32>().ok());
            return Ok(numbers.ge([1, 11]));
        }
    }
    Ok(false)
}

/// Evaluates policies as a server does, by creating them and a token for them in an empty catalog.
fn authorizer(rules: Vec<String>, default_allows: bool) -> Authorizer {
    let policy = |rules: String| {
        let id = uuid::Uuid::new_v4();
        Policy { id, name: id.to_string().into(), rules: rules.into(), ..Policy::default() }
    };

    let policies: Vec<_> = rules.into_iter().map(policy).collect();
    let links = Links { policies: policies.iter().map(|it| it.id).collect(), ..Links::default() };
    let token = Change::Create(
        Object::Token(Token { links, ..Token::default() }),
        Some(Secret("own".into())),
    );

    let changes =
        policies.into_iter().map(|it| Change::Create(Object::Policy(it), None)).chain([token]);
    let entry = Entry::new(Default::default(), changes.map(|it| Command::Acl(it.into())).collect());
    let empty = View::new(Acl::On(Settings { default_allows, checks_key_lists: false }));
    catalog::apply(&empty, [(model::Index(1), entry)]).view.authorizer(&catalog::Token::new("own"))
}
