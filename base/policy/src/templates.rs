//! The policies that are built in, with and without a variable.
//!
//! Source: Consul, "Templated policies", "Service identities" and "Node identities".

use super::rules::Access::{Read, Write};
use super::rules::Resource::{Acl, Agent, Intention, Mesh, Node, Query, Service};
use super::rules::{Access, Resource, Rule, Rules};
use model::acl::{GLOBAL_MANAGEMENT, GLOBAL_READ_ONLY, Policy};
use model::{Folded, Text};

/// A policy that tokens and roles link by its name.
#[derive(Debug)]
pub struct Template {
    /// Its name, such as `builtin/service`.
    pub name: &'static str,
    /// What it is for.
    pub description: &'static str,
    /// Its access to the Cloud Map namespace that the variable names. A token with such a template is confined to its
    /// namespaces there.
    pub namespace_access: Option<Access>,
    /// Each rule with the suffix of the variable that it is for, or with `None` for all names.
    rules: &'static [(Resource, Option<&'static str>, Access)],
}

/// What a service identity stands for.
pub const SERVICE: Template = Template {
    name: "builtin/service",
    description: "Registers one service, and finds all services and nodes.",
    namespace_access: None,
    rules: &[
        (Service, Some(""), Write),
        (Service, Some("-sidecar-proxy"), Write),
        (Service, None, Read),
        (Node, None, Read),
    ],
};

/// What a node identity stands for.
pub const NODE: Template = Template {
    name: "builtin/node",
    description: "Registers one node, and finds all services.",
    namespace_access: None,
    rules: &[(Node, Some(""), Write), (Service, None, Read)],
};

/// What an access key of Cloud Map has for each of its namespaces.
pub const CLOUD_MAP: Template = Template {
    name: "rutter/cloud-map",
    description: "Creates, reads and changes one namespace of Cloud Map, with its services and instances.",
    namespace_access: Some(Write),
    rules: &[],
};

/// What a read-only access key has for each of its namespaces.
pub const CLOUD_MAP_READ_ONLY: Template = Template {
    name: "rutter/cloud-map-read-only",
    description: "Reads one namespace of Cloud Map, with its services and instances.",
    namespace_access: Some(Read),
    rules: &[],
};

/// The longest name of a namespace, as on AWS.
const MAX_NAMESPACE_BYTES: usize = 1024;

/// The templates that Consul has too, which its API lists.
pub const ALL: &[Template] = &[
    Template {
        name: "builtin/api-gateway",
        description: "Registers one gateway, and finds all services and nodes.",
        namespace_access: None,
        rules: &[
            (Mesh, None, Read),
            (Node, None, Read),
            (Service, None, Read),
            (Service, Some(""), Write),
        ],
    },
    Template {
        name: "builtin/dns",
        description: "Finds all nodes, services and prepared queries, as DNS does.",
        namespace_access: None,
        rules: &[(Node, None, Read), (Service, None, Read), (Query, None, Read)],
    },
    NODE,
    Template {
        name: "builtin/nomad-client",
        description: "Registers any service, and reads agents, nodes and keys, as a client of Nomad does.",
        namespace_access: None,
        rules: &[
            (Agent, None, Read),
            (Node, None, Read),
            (Service, None, Write),
            (Resource::Key, None, Read),
        ],
    },
    Template {
        name: "builtin/nomad-server",
        description: "Manages tokens and registers any service, as a server of Nomad does.",
        namespace_access: None,
        rules: &[
            (Acl, None, Write),
            (Agent, None, Read),
            (Node, None, Read),
            (Service, None, Write),
        ],
    },
    SERVICE,
];

/// The template with this name.
pub fn named(name: &str) -> Option<&'static Template> {
    ALL.iter().chain([&CLOUD_MAP, &CLOUD_MAP_READ_ONLY]).find(|template| template.name == name)
}

/// Rejects a text that no namespace of Cloud Map can have as its name.
pub fn check_namespace(name: &str) -> Result<(), &'static str> {
    let is_printable = name.bytes().all(|byte| byte.is_ascii_graphic());

    if name.starts_with("arn:") {
        Err("give the name of the namespace, not its ARN")
    } else if !is_printable || !(1..=MAX_NAMESPACE_BYTES).contains(&name.len()) {
        Err("the name of a namespace has 1 to 1024 printable ASCII characters, without spaces")
    } else {
        Ok(())
    }
}

impl Template {
    /// Whether it needs a name as its variable.
    pub fn has_variable(&self) -> bool {
        self.namespace_access.is_some() || self.rules.iter().any(|(_, suffix, _)| suffix.is_some())
    }

    /// Its rules in HCL, for a value of the variable.
    pub fn text(&self, name: &str) -> String {
        self.each(name).map(|rule| format!("{rule}\n")).collect()
    }

    /// Its rules, for a value of the variable.
    pub fn rules(&self, name: &str) -> Rules {
        let name = Folded::new(name);
        let mut rules: Vec<Rule> = self.each(name.as_str()).collect();
        let services = self.each(name.as_str()).filter(|rule| rule.resource == Service);
        rules.extend(services.map(|rule| Rule { resource: Intention, access: Read, ..rule }));
        Rules::new(rules)
    }

    fn each(&self, name: &str) -> impl Iterator<Item = Rule> {
        self.rules.iter().map(move |&(resource, suffix, access)| {
            let name = suffix.map_or(Text::EMPTY, |suffix| format!("{name}{suffix}").into());
            Rule { resource, is_prefix: suffix.is_none(), name, access }
        })
    }
}

/// The rules of an agent's recovery token.
pub fn recovery(node: &str) -> Rules {
    let rules = &[(Agent, Some(""), Write), (Node, None, Read)];
    Template { name: "", description: "", namespace_access: None, rules }.rules(node)
}

/// The policies that every cluster with ACLs has.
pub fn built_in_policies() -> [Policy; 2] {
    let policy = |id, name: &str, description: &str, access: &str| {
        let line = |resource: Resource| match resource {
            Intention => String::new(),
            Service => {
                format!("service_prefix \"\" {{ policy = {access:?} intentions = {access:?} }}\n")
            }
            one if one.has_names() => {
                format!("{}_prefix \"\" {{ policy = {access:?} }}\n", one.as_str())
            }
            one => format!("{} = {access:?}\n", one.as_str()),
        };
        let rules = Resource::ALL.map(line).concat().into();
        Policy {
            id,
            name: name.into(),
            description: description.into(),
            rules,
            datacenters: vec![],
        }
    };
    [
        policy(
            GLOBAL_MANAGEMENT,
            "global-management",
            "Builtin Policy that grants unlimited access",
            "write",
        ),
        policy(
            GLOBAL_READ_ONLY,
            "builtin/global-read-only",
            "Builtin Policy that grants unlimited read-only access to all components",
            "read",
        ),
    ]
}
