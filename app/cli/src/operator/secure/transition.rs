//! Decides which permissions requests without a token keep when ACLs begin to deny by default. Pure.
//!
//! The anonymous token is the same on all nodes, while each node has its own default policy. So the token may get a rule
//! only where every node has so far allowed the request for lack of a rule.

use catalog::acl::{Resource, Rules};

/// The name of the policy with the permissions that are kept.
pub(super) const POLICY: &str = catalog::acl::TRANSITION_POLICY;

/// All that programs did without a token, but nothing that changes the cluster or its protection.
const RULES: [(Resource, &str); 9] = [
    (Resource::Agent, r#"agent_prefix "" { policy = "write" }"#),
    (Resource::Event, r#"event_prefix "" { policy = "write" }"#),
    (Resource::Key, r#"key_prefix "" { policy = "write" }"#),
    (Resource::Node, r#"node_prefix "" { policy = "write" }"#),
    (Resource::Query, r#"query_prefix "" { policy = "write" }"#),
    (Resource::Service, r#"service_prefix "" { policy = "write" intentions = "write" }"#),
    (Resource::Session, r#"session_prefix "" { policy = "write" }"#),
    (Resource::Mesh, r#"mesh = "read""#),
    (Resource::Operator, r#"operator = "read""#),
];

/// The cluster before the last step.
#[derive(Debug)]
pub(super) struct Situation {
    /// The nodes that deny by default, because of their configuration or of an earlier run.
    pub denying_nodes: Vec<String>,
    /// The name of the leader, whose default policy all nodes enforce besides their own.
    pub leader: String,
    /// Whether the anonymous token has [`POLICY`] from an earlier run.
    pub has_begun: bool,
    /// The rules of the anonymous token, from all its policies, roles and identities.
    pub anonymous_rules: Vec<Rules>,
}

/// What happens to the anonymous token.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Transition {
    /// It stays as it is.
    Unchanged,
    /// It gets a policy with these rules, and the permissions that DNS needs.
    Grant { rules: String },
    /// Only the operator can decide: rules would open this node, and without them the clients of other nodes fail.
    Conflict { denying_node: String },
}

pub(super) fn decide(situation: &Situation) -> Transition {
    if situation.has_begun || situation.denying_nodes.contains(&situation.leader) {
        return Transition::Unchanged;
    }
    if let Some(node) = situation.denying_nodes.first() {
        return Transition::Conflict { denying_node: node.clone() };
    }

    let mut rules = String::new();
    for (resource, rule) in RULES {
        // An existing rule for a longer name wins over ours. For the same name, our `write` would win over its `read`.
        if !situation.anonymous_rules.iter().any(|it| covers_all_names(it, resource)) {
            rules.push_str(rule);
            rules.push('\n');
        }
    }
    Transition::Grant { rules }
}

/// Whether the rules leave nothing about a resource to the default policy.
fn covers_all_names(rules: &Rules, resource: Resource) -> bool {
    rules.longest_prefix(resource, b"").is_some()
        || resource == Resource::Mesh && covers_all_names(rules, Resource::Operator)
}

#[cfg(test)]
mod tests;
