//! Reads and validates what a token or a role links: policies, roles, identities and templated policies.

use super::super::json::FieldPath;
use super::body::{self, is_name};
use super::scope::{Scope, noun, uuid};
use catalog::acl::templates::{self, Template};
use gocompat::json::Json;
use gocompat::quote;
use model::Text;
use model::acl::{Identity, Kind, Links, Object, Templated};
use rutter_http::problem::Problem;
use uuid::Uuid;

/// The most links of one kind in a token or a role.
const MAX_LINKS: usize = 1024;

/// The longest name of a service or a node in an identity.
const MAX_IDENTITY_NAME: usize = 256;

const NAME_RULE: &str = "Only lowercase alphanumeric characters, '-' and '_' are allowed";

/// The links in a body.
#[derive(Default)]
pub struct Given {
    policies: Vec<Link>,
    roles: Vec<Link>,
    services: Vec<Identity>,
    nodes: Vec<Identity>,
    templated: Vec<Templated>,
}

/// A policy or a role. Its id counts if it has one.
#[derive(Default)]
struct Link {
    id: Text,
    name: Text,
}

impl Given {
    /// Reads a member of a token or a role; returns whether it is one of the lists of links.
    pub fn read(&mut self, at: &FieldPath, key: &str, value: &Json) -> Result<bool, Problem> {
        match key {
            "policies" => self.policies = list(at, "Policies", value, link)?,
            "roles" => self.roles = list(at, "Roles", value, link)?,
            "serviceidentities" => self.services = list(at, "ServiceIdentities", value, service)?,
            "nodeidentities" => self.nodes = list(at, "NodeIdentities", value, node)?,
            "templatedpolicies" => {
                self.templated = list(at, "TemplatedPolicies", value, templated)?
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// The valid links without duplicates; `holder` is the kind of their object.
    pub fn resolve(&self, scope: &Scope, holder: Kind) -> Result<Links, Problem> {
        let ids = |kind, links: &[Link]| -> Result<Vec<Uuid>, Problem> {
            links.iter().map(|link| link.resolve(scope, kind)).collect()
        };
        let links = Links {
            roles: ids(Kind::Role, &self.roles)?,
            policies: ids(Kind::Policy, &self.policies)?,
            services: self.services.clone(),
            nodes: self.nodes.clone(),
            templated: self.templated.clone(),
        };
        validate(&links, holder.as_str()).map_err(Problem::Invalid)?;
        Ok(without_duplicates(links))
    }
}

impl Link {
    fn resolve(&self, scope: &Scope, kind: Kind) -> Result<Uuid, Problem> {
        let (found, by, key) = match self.id.is_empty() {
            true => (scope.objects.named(kind, &self.name), "name", &self.name),
            false => {
                (uuid(&self.id).and_then(|id| scope.objects.get(kind.key(id))), "ID", &self.id)
            }
        };
        let absent = || format!("No such ACL {} with {by} {}", noun(kind), quote(key));
        found.and_then(|row| id_of(row)).ok_or_else(|| Problem::Invalid(absent()))
    }
}

/// The id of a policy or a role.
pub fn id_of(object: &Object) -> Option<Uuid> {
    match object {
        Object::Policy(policy) => Some(policy.id),
        Object::Role(role) => Some(role.id),
        _ => None,
    }
}

/// The result of reading a member; `None` if its key is unknown.
type Read = Option<Result<(), Problem>>;

/// Reads a member of an item, whose key is in lower case.
type ReadMember<T> = fn(&mut T, &FieldPath, &str, &Json) -> Read;

fn list<T: Default>(
    at: &FieldPath,
    name: &str,
    value: &Json,
    read: ReadMember<T>,
) -> Result<Vec<T>, Problem> {
    let items = at.items(name, value, &format!("structs.ACL{name}"))?.unwrap_or_default();
    if items.len() > MAX_LINKS {
        return Err(Problem::TooLarge(format!("{name} has more than {MAX_LINKS} entries")));
    }
    let at = at.inside(name, "ACLLink");
    let item = |json| {
        let mut item = T::default();
        let mut each =
            |key: &str, value: &Json| Ok(read(&mut item, &at, key, value).transpose()?.is_some());
        body::members(json, "structs.ACLLink", &mut each)?;
        Ok(item)
    };
    items.iter().map(item).collect()
}

fn link(link: &mut Link, at: &FieldPath, key: &str, value: &Json) -> Read {
    match key {
        "id" => Some(at.text("ID", value, &mut link.id)),
        "name" => Some(at.text("Name", value, &mut link.name)),
        _ => None,
    }
}

fn service(it: &mut Identity, at: &FieldPath, key: &str, value: &Json) -> Read {
    match key {
        "servicename" => Some(at.text("ServiceName", value, &mut it.name)),
        "datacenters" => Some(at.texts("Datacenters", value, &mut it.datacenters)),
        _ => None,
    }
}

fn node(it: &mut Identity, at: &FieldPath, key: &str, value: &Json) -> Read {
    match key {
        "nodename" => Some(at.text("NodeName", value, &mut it.name)),
        "datacenter" => {
            it.datacenters = vec![Text::default()];
            Some(at.text("Datacenter", value, &mut it.datacenters[0]))
        }
        _ => None,
    }
}

fn templated(it: &mut Templated, at: &FieldPath, key: &str, value: &Json) -> Read {
    match key {
        "templatename" => Some(at.text("TemplateName", value, &mut it.template)),
        "templatevariables" => Some(variable(value).map(|name| it.name = name)),
        "datacenters" => Some(at.texts("Datacenters", value, &mut it.datacenters)),
        _ => None,
    }
}

/// The variable of a template, from an object such as `{"Name": "web"}`.
pub fn variable(variables: &Json) -> Result<Text, Problem> {
    let at = FieldPath::root("ACLTemplatedPolicyVariables");
    let mut name = Text::default();
    body::members(variables, "structs.ACLTemplatedPolicyVariables", &mut |key, value| match key {
        "name" => at.text("name", value, &mut name).map(|()| true),
        _ => Ok(false),
    })?;
    Ok(name)
}

/// Whether a service or a node can have an identity with this name.
pub fn is_identity_name(name: &str) -> bool {
    let is_edge = |c: char| c.is_ascii_alphanumeric();
    is_name(name, MAX_IDENTITY_NAME)
        && name.starts_with(is_edge)
        && name.ends_with(is_edge)
        && !name.contains(char::is_uppercase)
}

fn validate(links: &Links, holder: &str) -> Result<(), String> {
    let missing = |what: &str, field: &str| {
        Err(format!("{what} is missing the {field} field on this {holder}"))
    };
    for Identity { name, .. } in &links.services {
        if name.is_empty() {
            return missing("Service identity", "service name");
        } else if !is_identity_name(name) {
            return Err(format!(
                "Service identity {} has an invalid name. {NAME_RULE}",
                quote(name)
            ));
        }
    }
    for Identity { name, datacenters } in &links.nodes {
        if name.is_empty() {
            return missing("Node identity", "node name");
        } else if datacenters.iter().all(|datacenter| datacenter.is_empty()) {
            return missing("Node identity", "datacenter");
        } else if !is_identity_name(name) {
            return Err(format!("Node identity has an invalid name. {NAME_RULE}"));
        }
    }
    for Templated { template, name, .. } in &links.templated {
        if template.is_empty() {
            return missing("templated policy", "template name");
        }
        let shown = quote(template);
        let template = templates::named(template)
            .ok_or(format!("no such ACL templated policy with Name {shown}"))?;
        check_variable(template, name)
            .map_err(|why| format!("validation error for templated policy {shown}: {why}"))?;
    }
    Ok(())
}

/// Rejects a value that a template's variable cannot have.
pub fn check_variable(template: &Template, name: &str) -> Result<(), String> {
    if template.namespace_access.is_some() {
        return Ok(templates::check_namespace(name)?);
    }

    let what = if template.name == templates::NODE.name { "node" } else { "service" };
    match name {
        _ if !template.has_variable() || is_identity_name(name) => Ok(()),
        "" => Err("name is required".to_owned()),
        _ => Err(format!("{what} identity {} has an invalid name. {NAME_RULE}", quote(name))),
    }
}

/// Keeps the first of equal links. Identities of the same service become one, with the datacenters of all.
pub fn without_duplicates(links: Links) -> Links {
    let mut services: Vec<Identity> = Vec::new();
    for service in links.services {
        match services.iter_mut().find(|first| first.name == service.name) {
            Some(first) => first.datacenters.extend(service.datacenters),
            None => services.push(service),
        }
    }
    for service in &mut services {
        service.datacenters.sort();
        service.datacenters.dedup();
    }
    let policies = distinct(links.policies);
    let roles = distinct(links.roles);
    Links {
        policies,
        roles,
        services,
        nodes: distinct(links.nodes),
        templated: distinct(links.templated),
    }
}

fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = std::collections::BTreeSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}
