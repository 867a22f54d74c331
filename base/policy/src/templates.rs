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
    /// Each rule with the suffix of the variable that it is for, or with `None` for all names.
    rules: &'static [(Resource, Option<&'static str>, Access)],
}

/// What a service identity stands for.
pub const SERVICE: Template = Template {
    name: "builtin/service",
    description: "Registers one service, and finds all services and nodes.",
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
    rules: &[(Node, Some(""), Write), (Service, None, Read)],
};

/// All templates.
pub const ALL: &[Template] = &[
    Template {
        name: "builtin/api-gateway",
        description: "Registers one gateway, and finds all services and nodes.",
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
        rules: &[(Node, None, Read), (Service, None, Read), (Query, None, Read)],
    },
    NODE,
    Template {
        name: "builtin/nomad-client",
        description: "Registers any service, and reads agents, nodes and keys, as a client of Nomad does.",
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
    ALL.iter().find(|template| template.name == name)
}

impl Template {
    /// Whether it needs a name as its variable.
    pub fn has_variable(&self) -> bool {
        self.rules.iter().any(|(_, suffix, _)| suffix.is_some())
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
    Template { name: "", description: "", rules }.rules(node)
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
