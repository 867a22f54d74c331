//! Reads `setup.hcl`, and replaces its tokens and its servers. Whatever else a user has written into it stays. Pure.

use super::configuration::members_named;
use gocompat::settings::members;
use gocompat::tree::{Tree, Value};
use serde_json::json;
use std::collections::BTreeMap;

/// The text of the file, and the values that `join` has written into it.
pub struct MembershipFile {
    text: String,
    /// The entries of `retry_join`.
    pub servers: Vec<String>,
    /// The secrets by their keys in `acl.tokens`.
    tokens: BTreeMap<String, String>,
}

impl MembershipFile {
    /// `None` if the text is damaged, or lacks the agent's token.
    pub fn parse(text: String) -> Option<MembershipFile> {
        let file = gocompat::hcl::parse(&text).ok()?;

        let servers = match members_named(file.clone(), "retry_join").last().map(|list| list.value)
        {
            Some(Value::List(entries)) => entries.into_iter().filter_map(string).collect(),
            _ => Vec::new(),
        };

        let blocks = members_named(file, "acl").flat_map(|acl| members_named(acl, "tokens"));
        let entries = blocks.filter_map(members).flatten();
        let tokens = BTreeMap::from_iter(entries.filter_map(|it| Some((it.key, string(it.tree)?))));

        let parsed = MembershipFile { text, servers, tokens };
        (!parsed.token("agent").is_empty()).then_some(parsed)
    }

    /// The secret under a key of `acl.tokens`; empty if there is none.
    pub fn token(&self, key: &str) -> &str {
        self.tokens.get(key).map_or("", String::as_str)
    }

    /// The text with these values. An empty secret stands for a token that the node no longer has.
    pub fn with(&self, servers: &[String], tokens: &BTreeMap<&str, String>) -> String {
        let mut text = self.text.clone();

        // A list that the user has edited is laid out differently, and stays.
        if !self.servers.is_empty() {
            text = text.replace(&json!(self.servers).to_string(), &json!(servers).to_string());
        }

        // The keys that are missing go next to the agent's token, so they must come before that is replaced.
        let agent = json!(self.token("agent")).to_string();
        for (key, secret) in tokens {
            if self.token(key).is_empty() && !secret.is_empty() {
                text = text.replace(&format!("    {key} = \"\"\n"), "");
                text = text.replacen(&agent, &format!("{agent}\n    {key} = {}", json!(secret)), 1);
            }
        }

        for (key, secret) in tokens {
            let old = self.token(key);
            if !old.is_empty() {
                text = text.replace(&json!(old).to_string(), &json!(secret).to_string());
            }
        }
        text
    }
}

fn string(tree: Tree) -> Option<String> {
    if let Value::Text(text) = tree.value { Some(text) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EDITED: &str = r#"retry_join = ["10.0.0.1:8301"]
log_level = "debug" # mine
acl {
  tokens {
    agent = "a1"
    dns = "d1"
    default = "mine"
  }
}
"#;

    fn tokens(agent: &str, dns: &str, services: &str) -> BTreeMap<&'static str, String> {
        [("agent", agent.into()), ("dns", dns.into()), ("services", services.into())].into()
    }

    fn parse(text: &str) -> MembershipFile {
        MembershipFile::parse(text.to_owned()).unwrap()
    }

    #[test]
    fn the_same_values_change_nothing() {
        for text in [EDITED.to_owned(), EDITED.replace('\n', "\r\n")] {
            let file = parse(&text);
            assert_eq!(file.with(&file.servers, &tokens("a1", "d1", "")), text);
        }
    }

    #[test]
    fn tokens_come_and_go_and_the_users_settings_stay() {
        let servers = ["10.0.0.2:8301".to_owned()];
        let mut text = EDITED.to_owned();

        for services in ["s1", "", "s2"] {
            text = parse(&text).with(&servers, &tokens("a2", "d2", services));

            let file = parse(&text);
            assert_eq!(file.servers, servers);
            assert_eq!(
                ["agent", "dns", "services", "default"].map(|key| file.token(key)),
                ["a2", "d2", services, "mine"]
            );
            assert!(text.contains(r#"log_level = "debug" # mine"#), "{text}");
        }
    }

    #[test]
    fn a_file_without_the_agents_token_cannot_be_edited() {
        for text in ["", "acl {", r#"acl { tokens { dns = "d1" } }"#] {
            assert!(MembershipFile::parse(text.to_owned()).is_none(), "{text}");
        }
    }
}
