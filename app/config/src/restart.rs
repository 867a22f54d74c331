//! Finds the changed keys that a reload cannot apply.
//!
//! Values are compared as they are written, by the table of keys, so a new key needs no code here. The resolved settings
//! would not do: their `Debug` output hides secrets, and so hides changed secrets too.

use crate::keys::{self, Entry, Target, Type};
use crate::loaded::changed;
use crate::values::{Setting, Values, scalar};
use serde_json::Value as Json;

/// The keys that differ between two [`Loaded::typed`](crate::Loaded::typed) and only take effect at a start.
pub fn keys_needing_restart(started_with: &Json, reloaded: &Json) -> Vec<String> {
    let mut paths = changed(started_with, reloaded);
    paths.retain(|path| !keys::is_reloadable(path));
    paths
}

/// The value of each setting that needs a restart, by its present name.
pub(crate) fn comparable(settings: &[Setting]) -> serde_json::Map<String, Json> {
    let mut compared = serde_json::Map::new();
    let mut values = Values::new(settings);

    for Entry { path, key } in keys::all() {
        let Some(last) = values.find(path) else { continue };
        if key.target != Target::Setting || key.alias_of.is_some() || keys::is_reloadable(path) {
            continue;
        }

        let value = match key.value {
            Type::Texts => Json::from(values.appended_texts(path)),
            // These blocks are merged across files, so each occurrence counts.
            Type::Custom => settings.iter().filter(|it| it.key == *path).map(text).collect(),
            _ => Json::from(text(last)),
        };
        compared.insert(path.clone(), value);
    }

    compared
}

fn text(setting: &Setting) -> String {
    scalar(&setting.tree).unwrap_or_else(|| setting.tree.clone().json().canonical())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Inputs;

    #[track_caller]
    fn check(before: &str, after: &str, expected: &[&str]) {
        let [before, after] = [before, after].map(|text| {
            let fragments = vec!["acl { enabled = true }".to_owned(), text.to_owned()];
            Inputs { fragments, dev: true, ..Inputs::default() }.load().expect(text).typed
        });

        assert_eq!(keys_needing_restart(&before, &after), expected);
        assert_eq!(keys_needing_restart(&after, &before), expected);
    }

    #[test]
    fn a_changed_value_is_named_even_if_it_is_secret() {
        for (key, text) in [
            (
                "acl.initial_token",
                r#"acl { initial_token "a" { secret = "11111111-2222-4333-8444-55555555555#" rules = "acl = \"read\"" } }"#,
            ),
            ("acl.tokens.initial_management", r#"acl { tokens { initial_management = "s#" } }"#),
            ("acl.token_ttl", r#"acl_ttl = "1#s""#),
            (
                "config_entries.bootstrap",
                r#"config_entries { bootstrap = [{ kind = "service-defaults", name = "w#" }] }"#,
            ),
            ("connect.ca_config", r#"connect { ca_config { leaf_cert_ttl = "1#h" } }"#),
            ("telemetry.prefix_filter", r#"telemetry { prefix_filter = ["-a#"] }"#),
            ("ports.http", "ports { http = 850# }"),
        ] {
            check(&text.replace('#', "1"), &text.replace('#', "2"), &[key]);
        }
    }

    #[test]
    fn an_added_or_removed_key_is_named() {
        check("", "connect { enabled = false }", &["connect.enabled"]);
        check("", r#"default_intention_policy = "deny""#, &["default_intention_policy"]);
    }

    #[test]
    fn another_spelling_and_reloadable_keys_need_no_restart() {
        check(r#"acl_default_policy = "deny""#, "\nACL { default_policy = \"deny\" }", &[]);
        check("", r#"acl { tokens { dns = "s" } } log_level = "warn""#, &[]);
        check("", "limits { request_limits { mode = \"permissive\" read_rate = 1 } }", &[]);
    }
}
