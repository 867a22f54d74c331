//! What to do about a permission that a machine lacks.
//!
//! People paste the commands of an error. So a grant is advised only if it reaches no further than what was refused, and a
//! permission that would give the machine power over the cluster or over other machines gets another remedy.

use crate::acl::{Access, Lack, Resource};
use algorithms::hash::fnv1;
use model::Folded;

/// The most bytes of the name of a service that can be granted.
pub const MAX_SERVICE_NAME_BYTES: usize = 256;

/// The most characters of a resource's name in the name of a suggested policy, which must stay below 128.
const MAX_NAME_IN_POLICY: usize = 64;

/// Whether a service with this name can be granted without a policy.
pub fn is_plain_service_name(name: &str) -> bool {
    let is_plain = name.chars().all(|it| it.is_alphanumeric() || "-_.".contains(it));

    is_plain && name.starts_with(char::is_alphanumeric) && name.len() <= MAX_SERVICE_NAME_BYTES
}

/// How far a permission reaches.
enum Reach {
    /// It administers the cluster, or reveals its secrets.
    Cluster,
    /// It changes everything of its kind, or reads all keys.
    AllNames,
    /// It acts as another node.
    OtherNode,
    /// It controls one service, which may be another team's.
    Service,
    /// It covers little more than the refused request.
    Narrow,
}

impl Reach {
    fn of(machine: &str, missing: &Lack) -> Reach {
        let is_write = missing.access == Access::Write;
        let is_for_all = missing.name.is_empty();
        let is_other_node = !Folded::same(&missing.name, machine);

        match missing.resource {
            // Whoever reads these learns all rules, or the gossip key.
            Resource::Acl | Resource::Keyring => Reach::Cluster,
            Resource::Operator | Resource::Mesh | Resource::Peering | Resource::Intention
                if is_write =>
            {
                Reach::Cluster
            }
            Resource::Key | Resource::Agent if is_for_all => Reach::AllNames,
            _ if is_write && is_for_all => Reach::AllNames,
            // Reading an agent shows its configuration and its log.
            Resource::Agent if is_other_node => Reach::OtherNode,
            Resource::Node | Resource::Session if is_write && is_other_node => Reach::OtherNode,
            // This service lists the servers.
            Resource::Service if is_write && Folded::same(&missing.name, "consul") => {
                Reach::Cluster
            }
            Resource::Service if is_write => Reach::Service,
            _ => Reach::Narrow,
        }
    }
}

/// A clause that tells how the machine's user gets done what needs this permission. Its commands are ready for a shell.
pub fn how_to_grant(machine: &str, missing: &Lack) -> String {
    match Reach::of(machine, missing) {
        Reach::Cluster => {
            "do this on a server, or elsewhere with an operator's token, because that permission is an \
             administrator's"
                .to_owned()
        }
        Reach::AllNames => {
            "name only what you need, or do this on a server, because the empty name stands for all names".to_owned()
        }
        Reach::OtherNode => {
            "do this on the node that it concerns, or on a server, because that permission belongs to another node"
                .to_owned()
        }
        Reach::Service => format!(
            "if {machine} is meant to run that service and to control its traffic, {}",
            commands(machine, missing)
        ),
        Reach::Narrow => commands(machine, missing),
    }
}

fn commands(machine: &str, missing: &Lack) -> String {
    let machine = shell_word(machine);

    if is_granted_as_service(missing) {
        return format!(
            "an operator can run `rutter nodes grant {machine} -service={}`",
            missing.name
        );
    }

    let policy = policy_name(missing);
    let rules = shell_word(&rule(missing));
    format!(
        "an operator can run `rutter acl policy create -name={policy} -rules={rules}` and then \
         `rutter nodes grant {machine} -policy={policy}`"
    )
}

fn is_granted_as_service(missing: &Lack) -> bool {
    missing.resource == Resource::Service
        && missing.access == Access::Write
        && is_plain_service_name(&missing.name)
}

fn rule(missing: &Lack) -> String {
    let resource = missing.resource.as_str();
    let access = missing.access.as_str();

    // Intentions have no rules of their own, and belong to the rule for their service.
    if missing.resource == Resource::Intention {
        let subject = subject_of_rule("service", missing);
        return format!("{subject} {{ policy = \"read\" intentions = \"{access}\" }}");
    }
    if !missing.resource.has_names() {
        return format!("{resource} = \"{access}\"");
    }

    let body = format!("{{ policy = \"{access}\" }}");
    let subject = subject_of_rule(resource, missing);

    // The name may be that of a key or of a folder. As a bare prefix, `app` would also open `application/`.
    if missing.resource == Resource::Key && !is_prefix(missing) {
        let folder = gocompat::hcl::quote(&format!("{}/", missing.name));
        return format!("{subject} {body} key_prefix {folder} {body}");
    }
    format!("{subject} {body}")
}

fn subject_of_rule(resource: &str, missing: &Lack) -> String {
    let name = gocompat::hcl::quote(&missing.name);

    if is_prefix(missing) {
        format!("{resource}_prefix {name}")
    } else {
        format!("{resource} {name}")
    }
}

/// Whether the name stands for all names that begin with it.
fn is_prefix(missing: &Lack) -> bool {
    let is_tree = missing.access == Access::List || missing.name.ends_with('/');

    missing.name.is_empty() || missing.resource == Resource::Key && is_tree
}

/// The same rule always gets the same name, so that further machines share its policy.
fn policy_name(missing: &Lack) -> String {
    let right = missing.right().replace(':', "-");
    if missing.name.is_empty() || !missing.resource.has_names() {
        return right;
    }

    let kept = missing.name.chars().take(MAX_NAME_IN_POLICY);
    let plain = String::from_iter(kept.map(|it| if it.is_ascii_alphanumeric() { it } else { '-' }));
    if plain == missing.name {
        return format!("{right}-{plain}");
    }

    // Different names, such as `a/b` and `a.b`, must not lead to the same policy.
    let checksum = fnv1(missing.name.as_bytes()) & 0xff_ffff;
    format!("{right}-{}_{checksum:06x}", plain.trim_matches('-'))
}

/// The text as one argument of a POSIX shell.
fn shell_word(text: &str) -> String {
    if text.chars().all(|it| it.is_ascii_alphanumeric() || "-_.@".contains(it)) {
        return text.to_owned();
    }

    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::Rules;

    fn lack(right: &str, name: &str) -> Lack {
        Lack::named(right, name).unwrap()
    }

    #[test]
    fn a_service_is_granted_directly_and_everything_else_by_a_policy() {
        let cases = [
            ("service:write", "db", "`rutter nodes grant a1 -service=db`"),
            (
                "service:write",
                "db",
                "if a1 is meant to run that service and to control its traffic",
            ),
            (
                "service:read",
                "",
                r#"-name=service-read -rules='service_prefix "" { policy = "read" }'`"#,
            ),
            ("service:write", "a b", r#"-rules='service "a b" { policy = "write" }'`"#),
            (
                "operator:read",
                "",
                r#"-rules='operator = "read"'` and then `rutter nodes grant a1 -policy=operator-read`"#,
            ),
            (
                "session:write",
                "a1",
                r#"-name=session-write-a1 -rules='session "a1" { policy = "write" }'`"#,
            ),
            ("key:read", "it's/", r#"-rules='key_prefix "it'\''s/" { policy = "read" }'`"#),
            ("key:list", "app", r#"-rules='key_prefix "app" { policy = "list" }'`"#),
            (
                "key:write",
                "a",
                r#"-rules='key "a" { policy = "write" } key_prefix "a/" { policy = "write" }'`"#,
            ),
        ];

        for (right, name, expected) in cases {
            let advice = how_to_grant("a1", &lack(right, name));
            assert!(advice.contains(expected), "{advice}");
        }
    }

    #[test]
    fn a_powerful_permission_gets_another_remedy_than_a_grant() {
        let administrative = [
            "acl:read",
            "acl:write",
            "keyring:read",
            "keyring:write",
            "operator:write",
            "mesh:write",
            "peering:write",
            "intention:write",
        ];
        let wide = [
            "key:read",
            "key:list",
            "key:write",
            "service:write",
            "node:write",
            "query:write",
            "agent:read",
        ];
        let of_node = ["node:write", "session:write", "agent:read", "agent:write"];

        for (rights, name, expected) in [
            (&administrative[..], "", "an administrator's"),
            (&["intention:write", "service:write"], "Consul", "an administrator's"),
            (&wide, "", "name only what you need"),
            (&of_node, "s1", "another node"),
        ] {
            for right in rights {
                let advice = how_to_grant("a1", &lack(right, name));

                assert!(advice.contains(expected) && advice.contains("on a server"), "{advice}");
                assert!(!advice.contains("rutter "), "{right}: {advice}");
            }
        }
    }

    #[test]
    fn every_suggested_rule_is_valid() {
        for resource in Resource::ALL {
            for name in ["", "plain", "a/\"b\" ${c}\n`d`"] {
                let rule = rule(&Lack { resource, access: Access::Write, name: name.to_owned() });
                assert!(Rules::parse(&rule).is_ok(), "{rule}");
            }
        }
    }

    #[test]
    fn similar_names_get_different_policies() {
        let names = ["a/b", "a.b", "a-b", "a/b/"].map(|name| policy_name(&lack("key:read", name)));

        assert_eq!(std::collections::BTreeSet::from(names).len(), 4);
    }
}
