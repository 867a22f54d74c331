//! The catalog's authorizer judges the decision, from every start and at every point where a run can be interrupted.

use super::*;
use catalog::acl::{Access, Change, templates};
use catalog::{Acl, Command, Entry, View};
use config::steps::{Step, Steps};
use model::acl::{Enabled, Links, Object, Policy, Secret, Settings, Token};
use std::collections::BTreeSet;

const ALLOW: Acl = Acl::On(Settings { default_allows: true, checks_key_lists: false });
const STARTS: [Acl; 3] = [Acl::Off, ALLOW, Acl::DENY];

type Permissions = BTreeSet<(Resource, &'static str, Access)>;

/// What a token with these policies may do at a node.
fn permissions(own: Acl, leader: Acl, policies: &[String]) -> Permissions {
    let mut changes = Vec::new();
    if let Acl::On(settings) = leader {
        let enabled = Enabled { settings, datacenter: "dc1".into() };
        changes.push(Change::Create(Object::Enabled(enabled), None));
    }

    let mut links = Links::default();
    for rules in policies {
        let id = uuid::Uuid::new_v4();
        let name = id.to_string().into();
        let policy = Policy { id, name, rules: rules.as_str().into(), ..Policy::default() };
        changes.push(Change::Create(Object::Policy(policy), None));
        links.policies.push(id);
    }
    let token = Object::Token(Token { links, ..Token::default() });
    changes.push(Change::Create(token, Some(Secret("secret".into()))));

    let commands = changes.into_iter().map(|it| Command::Acl(it.into())).collect();
    let entry = Entry::new(Default::default(), commands);
    let view = catalog::apply(&View::new(own), [(model::Index(1), entry)]).view;
    let authorizer = view.authorizer(&catalog::Token::new("secret"));
    assert!(!authorizer.is_unknown());

    let mut all = Permissions::new();
    for resource in Resource::ALL {
        for name in ["", "db", "db-2", "web"] {
            all.extend([Access::Read, Access::List, Access::Write].map(|it| (resource, name, it)));
        }
    }
    all.retain(|(resource, name, access)| authorizer.allows(*resource, name, *access));
    all
}

fn after(step: Step, start: Acl) -> Acl {
    Steps { done: Step::all().filter(|it| *it <= step).collect() }.acl(start)
}

/// The rules of the templated policy for DNS.
fn dns_rules() -> String {
    let rules = templates::named("builtin/dns").unwrap().rules("");
    let written = Resource::ALL.into_iter().filter(|it| *it != Resource::Intention);
    written.flat_map(|it| rules.of(it)).map(|rule| format!("{rule}\n")).collect()
}

/// Secures a cluster whose first node leads, and whose anonymous token has the `existing` rules.
fn check(nodes: &[Acl], existing: &str) {
    let leader = nodes[0];
    let denying = (0..nodes.len()).filter(|n| nodes[*n] == Acl::DENY);
    let transition = decide(&Situation {
        denying_nodes: denying.map(|n| format!("n{n}")).collect(),
        leader: "n0".to_owned(),
        has_begun: false,
        anonymous_rules: vec![Rules::parse(existing).unwrap()],
    });
    let case = format!("{nodes:?} with {existing:?}: {transition:?}");

    let mut policies = vec![existing.to_owned()];
    if let Transition::Grant { rules } = &transition {
        policies.extend([rules.clone(), dns_rules()]);
    }
    let stops = matches!(transition, Transition::Conflict { .. });
    assert_eq!(stops, leader != Acl::DENY && nodes.contains(&Acl::DENY), "{case}");

    for node in nodes {
        let before = permissions(*node, leader, &policies[..1]);
        for own_step in Step::ACL {
            for leader_step in Step::ACL {
                let now =
                    permissions(after(own_step, *node), after(leader_step, leader), &policies);
                assert_eq!(now.difference(&before).next(), None, "gained by {case}");

                // Stored rules that were dormant without ACLs may take permissions away, but the decision must not.
                if !stops && (leader != Acl::Off || existing.is_empty()) {
                    let lost = before.difference(&now).find(|(resource, ..)| resource.has_names());
                    assert_eq!(lost, None, "lost by {case}");
                }
            }
        }
    }
}

#[test]
fn no_combination_of_default_policies_gains_a_permission() {
    for leader in STARTS {
        for follower in STARTS {
            for agent in STARTS {
                for existing in ["", r#"key_prefix "" { policy = "read" } operator = "deny""#] {
                    check(&[leader, follower, agent], existing);
                }
            }
        }
    }
}

#[test]
fn no_rule_of_the_anonymous_token_is_overridden() {
    for resource in Resource::ALL {
        for access in ["read", "write", "deny"] {
            let (kind, body) = match resource {
                Resource::Intention => {
                    ("service", format!("policy = \"write\" intentions = {access:?}"))
                }
                _ => (resource.as_str(), format!("policy = {access:?}")),
            };

            if resource.has_names() {
                for target in [r#"_prefix """#, r#"_prefix "db""#, r#" "db""#, r#" """#] {
                    check(&[ALLOW], &format!("{kind}{target} {{ {body} }}"));
                }
            } else {
                check(&[ALLOW], &format!("{kind} = {access:?}"));
            }
        }
    }
}

#[test]
fn a_last_step_that_reached_only_some_nodes_is_continued() {
    let situation = Situation {
        denying_nodes: vec!["agent".to_owned()],
        leader: "server".to_owned(),
        has_begun: true,
        anonymous_rules: Vec::new(),
    };
    assert_eq!(decide(&situation), Transition::Unchanged);
}
