//! Warns about names that DNS clients cannot query. They are accepted nevertheless, as in Consul.
//!
//! Source: Consul, "Agent configuration", `node_name`; the texts are Consul's.

use model::Instance;

/// The most bytes of a DNS label.
const MAX_LENGTH: usize = 63;

/// The warning about a name, if any; `kind` is `Node name`, `Service name` or `Service tag`.
pub fn undiscoverable(kind: &str, name: &str) -> Option<String> {
    let why = if name.contains(|c: char| !c.is_ascii_alphanumeric() && c != '-') {
        "invalid characters. Valid characters include all alpha-numerics and dashes."
    } else if name.len() > MAX_LENGTH {
        "it being too long. Valid lengths are between 1 and 63 bytes."
    } else {
        return None;
    };
    Some(format!("{kind} {name:?} will not be discoverable via DNS due to {why}"))
}

/// The warnings about the names of an instance: its service's name, then its tags.
pub fn undiscoverable_names(instance: &Instance) -> Vec<String> {
    let tags = instance.tags.iter().filter_map(|tag| undiscoverable("Service tag", tag));
    undiscoverable("Service name", instance.service.as_str()).into_iter().chain(tags).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_dns_cannot_serve_has_consuls_warning() {
        let fits = "a".repeat(63);
        let long = "a".repeat(64);
        for (name, warnings) in [
            ("web-1", None),
            ("WEB", None),
            ("", None),
            (&*fits, None),
            (
                "a_b",
                Some("invalid characters. Valid characters include all alpha-numerics and dashes."),
            ),
            (
                "a.b",
                Some("invalid characters. Valid characters include all alpha-numerics and dashes."),
            ),
            (
                "é",
                Some("invalid characters. Valid characters include all alpha-numerics and dashes."),
            ),
            (&*long, Some("it being too long. Valid lengths are between 1 and 63 bytes.")),
        ] {
            let warnings = warnings.map(|why| {
                format!("Node name \"{name}\" will not be discoverable via DNS due to {why}")
            });
            assert_eq!(undiscoverable("Node name", name), warnings, "{name}");
        }
    }

    #[test]
    fn an_instance_is_checked_for_its_name_and_its_tags() {
        let tags = ["ok", "v1.2"].map(model::Text::from).into();
        let instance = Instance { service: "my_web".into(), tags, ..Instance::default() };
        let warnings = undiscoverable_names(&instance);
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(warnings[0].starts_with("Service name \"my_web\" will not be"), "{warnings:?}");
        assert!(warnings[1].starts_with("Service tag \"v1.2\" will not be"), "{warnings:?}");
    }
}
