//! The commands with which an operator gives a machine a permission that it lacks.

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

/// A clause that tells how an operator gives this permission to the machine. Its commands are ready for a shell.
pub fn how_to_grant(machine: &str, missing: &Lack) -> String {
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
        && !Folded::same(&missing.name, "consul")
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

    format!("{} {{ policy = \"{access}\" }}", subject_of_rule(resource, missing))
}

fn subject_of_rule(resource: &str, missing: &Lack) -> String {
    let name = gocompat::hcl::quote(&missing.name);

    // A request for a tree of keys names only its prefix, and the empty name stands for all names.
    if missing.resource == Resource::Key || missing.name.is_empty() {
        format!("{resource}_prefix {name}")
    } else {
        format!("{resource} {name}")
    }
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
                "",
                r#"-name=service-write -rules='service_prefix "" { policy = "write" }'`"#,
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
            ("key:read", "it's", r#"-rules='key_prefix "it'\''s" { policy = "read" }'`"#),
        ];

        for (right, name, expected) in cases {
            let advice = how_to_grant("a1", &lack(right, name));
            assert!(advice.contains(expected), "{advice}");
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
