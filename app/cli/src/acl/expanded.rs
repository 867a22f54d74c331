//! `acl token read -expanded`: a token with all rules that apply to it.

use super::api::Api;
use super::print;
use super::templated;
use crate::failure::Outcome;
use crate::output::{escaped, items, text};
use gocompat::quote;
use serde_json::Value;
use std::collections::BTreeMap;

/// A template's name and the value of its variable.
type Use<'t> = (&'t str, &'t str);

/// Reads the token with this accessor and prints it.
pub async fn print(api: &Api, id: &str) -> Outcome {
    let token = api.get_with(&format!("token/{id}"), |query| query.with("expanded", true)).await;
    let token = token.map_err(|error| format!("cannot read token {}: {error}", quote(id)))?;
    // The response has the policies of templates too, but does not say which is whose.
    let mut rendered = BTreeMap::new();
    for holder in items(&token["ExpandedRoles"]).iter().chain([&token]) {
        for (member, _) in TEMPLATED {
            for (template, name) in items(&holder[member]).iter().map(used_template) {
                rendered.insert((template, name), templated::preview(api, template, name).await?);
            }
        }
    }
    api.style.print(&token, || {
        let mut page = Page { token: &token, rendered, text: api.style.token_head(&token) };
        page.links(&token, 0);
        page.defaults();
        page.text
    })
}

/// The members whose items get their rules from a template, with their headings.
const TEMPLATED: [(&str, &str); 3] = [
    ("ServiceIdentities", "Service Identities:"),
    ("NodeIdentities", "Node Identities:"),
    ("TemplatedPolicies", "Templated Policies:"),
];

fn used_template(link: &Value) -> Use<'_> {
    match (link["ServiceName"].as_str(), link["NodeName"].as_str()) {
        (Some(service), _) => ("builtin/service", service),
        (_, Some(node)) => ("builtin/node", node),
        _ => {
            let name = print::variable(&link["TemplateVariables"]);
            (text(&link["TemplateName"]), name.unwrap_or_default())
        }
    }
}

struct Page<'t> {
    token: &'t Value,
    rendered: BTreeMap<Use<'t>, Value>,
    text: String,
}

impl<'t> Page<'t> {
    /// The links of the token or of a role.
    fn links(&mut self, holder: &'t Value, depth: usize) {
        for policy in self.linked(holder, "Policies", depth) {
            self.named("Policy", policy, depth + 1);
            self.rules(policy, depth + 2);
        }
        for (member, heading) in TEMPLATED {
            let links = items(&holder[member]);
            if !links.is_empty() {
                self.line(depth, heading);
            }
            links.iter().for_each(|link| self.templated(member, link, depth + 1));
        }
        for role in self.linked(holder, "Roles", depth) {
            self.named("Role", role, depth + 1);
            self.links(role, depth + 2);
        }
    }

    /// Prints the heading of a list of links, and returns their objects.
    fn linked(&mut self, holder: &Value, member: &str, depth: usize) -> Vec<&'t Value> {
        let all = items(&self.token[format!("Expanded{member}")]);
        let find = |link: &Value| all.iter().find(|object| object["ID"] == link["ID"]);
        let found: Vec<_> = items(&holder[member]).iter().filter_map(find).collect();
        if !found.is_empty() {
            self.line(depth, &format!("{member}:"));
        }
        found
    }

    fn named(&mut self, noun: &str, object: &Value, depth: usize) {
        self.line(depth, &format!("{noun} Name: {}", text(&object["Name"])));
        self.line(depth + 1, &format!("ID: {}", text(&object["ID"])));
        self.description(object, depth + 1);
    }

    fn templated(&mut self, member: &str, link: &'t Value, depth: usize) {
        let lines = match member {
            "ServiceIdentities" => vec![format!("Name: {}", print::service(link))],
            "NodeIdentities" => vec![format!("Name: {}", print::node(link))],
            _ => print::templated(link, ""),
        };
        for (number, line) in lines.iter().enumerate() {
            self.line(depth + usize::from(number > 0), line);
        }
        let policy = self.rendered.get(&used_template(link)).cloned().unwrap_or_default();
        self.description(&policy, depth + 1);
        self.rules(&policy, depth + 1);
    }

    fn description(&mut self, object: &Value, depth: usize) {
        self.line(depth, &format!("Description: {}", escaped(text(&object["Description"]))));
    }

    fn rules(&mut self, policy: &Value, depth: usize) {
        self.line(depth, "Rules:");
        for line in text(&policy["Rules"]).trim_matches('\n').lines() {
            self.line(depth + 1, line);
        }
        self.line(0, "");
    }

    fn defaults(&mut self) {
        let of = |member: &str| text(&self.token[member]);
        self.text += &format!(
            "=== End of Authorizer Layer 0: Token ===\n\
             === Start of Authorizer Layer 2: Agent Configuration Defaults (Inherited) ===\n\
             Description: Settings of the agent that handled this request; those of other agents may differ\n\
             Resolved By Agent: {}\n\n\
             Default Policy: {}\n\
             \tDescription: Applies if no rule above matches (acl.default_policy)\n\n\
             Down Policy: {}\n\
             \tDescription: Applies while the agent cannot reach the servers (acl.down_policy)\n\n",
            quote(of("ResolvedByAgent")),
            of("AgentACLDefaultPolicy"),
            of("AgentACLDownPolicy"),
        );
    }

    fn line(&mut self, depth: usize, line: &str) {
        self.text += &format!("{}{line}\n", "\t".repeat(depth));
    }
}
