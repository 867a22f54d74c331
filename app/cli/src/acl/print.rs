//! Prints the objects of access control in the layout of Consul's commands, which scripts parse.

use super::api::Noun;
use crate::failure::Outcome;
use crate::output::{self, Format, escaped, items, text};
use clap::Args;
use serde_json::Value;

/// The flags that select the output.
#[derive(Args, Clone, Copy, Default)]
pub struct Style {
    /// The output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Also print the hash and the indexes
    #[arg(long)]
    pub meta: bool,
}

impl Style {
    /// Prints an object.
    pub fn one(&self, noun: Noun, object: &Value) -> Outcome {
        self.print(object, || self.describe(noun, object, false))
    }

    /// Prints a list of objects.
    pub fn list(&self, noun: Noun, list: &Value) -> Outcome {
        let each = items(list).iter().map(|object| self.describe(noun, object, true));
        let between = if noun == Noun::Token { "\n" } else { "" };
        self.print(list, || each.collect::<Vec<_>>().join(between))
    }

    /// Prints a response as JSON, or else the text that `pretty` returns.
    pub fn print(&self, response: &Value, pretty: impl FnOnce() -> String) -> Outcome {
        if self.format == Format::Json {
            return output::print_json(&with_names_of_commands(response), "    ");
        }
        let text = pretty();
        if !text.is_empty() {
            output::print(&text);
        }
        Ok(())
    }

    fn describe(&self, noun: Noun, object: &Value, is_listed: bool) -> String {
        let mut block = self.block(noun, object, is_listed);
        match noun {
            Noun::Token => block.token().links(),
            Noun::Policy => block.policy(),
            Noun::Role => {
                block.heading("Name", &["ID", "Name"]).all(&["Description"]).meta().links()
            }
            Noun::AuthMethod => block.auth_method(),
            Noun::BindingRule => block.binding_rule(),
        };
        block.text
    }

    /// The lines about a token without its links.
    pub fn token_head(&self, token: &Value) -> String {
        let mut block = self.block(Noun::Token, token, false);
        block.token();
        block.text
    }

    fn block<'o>(&self, noun: Noun, object: &'o Value, is_listed: bool) -> Block<'o> {
        let (indent, width) = match (noun, is_listed) {
            (Noun::Token, _) => ("", 18),
            (_, true) => ("   ", 14),
            (Noun::AuthMethod, false) => ("", 15),
            (_, false) => ("", 14),
        };
        Block { object, text: String::new(), indent, width, is_listed, has_meta: self.meta }
    }
}

/// The lines about one object.
struct Block<'o> {
    object: &'o Value,
    text: String,
    indent: &'static str,
    /// The column of the values, after the indent.
    width: usize,
    is_listed: bool,
    has_meta: bool,
}

impl Block<'_> {
    fn token(&mut self) -> &mut Self {
        let token = self.object;
        self.all(&["AccessorID", "SecretID", "Description", "Local"]);
        if let Some(method) = token["AuthMethod"].as_str() {
            self.field("Auth Method", &format!("{method} (Namespace: )"));
        }
        self.field("Create Time", &go_time(text(&token["CreateTime"])));
        if let Some(time) = token["ExpirationTime"].as_str() {
            self.field("Expiration Time", &go_time(time));
        }
        self.meta()
    }

    fn policy(&mut self) -> &mut Self {
        let policy = self.object;
        self.heading("Name", &["ID", "Name"]).all(&["Description"]);
        self.field("Datacenters", &joined(&policy["Datacenters"])).meta();
        if !self.is_listed {
            self.line("Rules:").text.push_str(text(&policy["Rules"]));
        }
        self
    }

    fn auth_method(&mut self) -> &mut Self {
        self.heading("Name", &["Name", "Type"]).present(&["DisplayName"]).all(&["Description"]);
        if self.is_listed {
            return self.meta();
        }
        let config = output::json(&self.object["Config"], "  ").unwrap_or_default();
        self.present(&["MaxTokenTTL", "TokenLocality"]).meta().line("Config:");
        self.text.push_str(&config);
        self
    }

    fn binding_rule(&mut self) -> &mut Self {
        self.heading("ID", &["ID", "AuthMethod", "Description", "BindType", "BindName"]);
        if let Some(name) = variable(&self.object["BindVars"]) {
            let indent = if self.is_listed { "   " } else { "     " };
            self.field("BindVars", "").line(&format!("{indent}- Name: {name}"));
        }
        self.all(&["Selector"]).meta()
    }

    fn links(&mut self) -> &mut Self {
        let link = |link: &Value| vec![format!("{} - {}", text(&link["ID"]), text(&link["Name"]))];
        self.section("Policies", "Policies", link).section("Roles", "Roles", link);
        self.section("Service Identities", "ServiceIdentities", |one| vec![service(one)]);
        self.section("Node Identities", "NodeIdentities", |one| vec![node(one)]);
        self.section("Templated Policies", "TemplatedPolicies", |one| templated(one, "   "))
    }

    fn section(
        &mut self,
        title: &str,
        member: &str,
        lines: fn(&Value) -> Vec<String>,
    ) -> &mut Self {
        let all = items(&self.object[member]);
        if !all.is_empty() {
            self.line(&format!("{title}:"));
        }
        for line in all.iter().flat_map(lines) {
            self.line(&format!("   {line}"));
        }
        self
    }

    /// The first members. In a list, the value of `title` is a heading above the others.
    fn heading(&mut self, title: &str, members: &[&str]) -> &mut Self {
        if !self.is_listed {
            return self.all(members);
        }
        self.text = format!("{}:\n", output::cell(&self.object[title]));
        self.all(&members.iter().copied().filter(|member| *member != title).collect::<Vec<_>>())
    }

    fn meta(&mut self) -> &mut Self {
        if !self.has_meta {
            return self;
        }
        let object = self.object;
        if let Some(hash) = object["Hash"].as_str() {
            let hash = gocompat::base64::decode(hash).unwrap_or_default();
            self.field("Hash", &hex::encode(hash));
        }
        self.field("Create Index", &output::cell(&object["CreateIndex"]));
        self.field("Modify Index", &output::cell(&object["ModifyIndex"]))
    }

    fn all(&mut self, members: &[&str]) -> &mut Self {
        for member in members {
            self.field(member, &output::cell(&self.object[member]));
        }
        self
    }

    fn present(&mut self, members: &[&str]) -> &mut Self {
        let has = |member: &&str| !text(&self.object[member]).is_empty();
        self.all(&members.iter().copied().filter(has).collect::<Vec<_>>())
    }

    fn field(&mut self, name: &str, value: &str) -> &mut Self {
        self.line(&format!("{:<width$}{value}", format!("{name}:"), width = self.width))
    }

    fn line(&mut self, line: &str) -> &mut Self {
        self.text.push_str(&format!("{}{}\n", self.indent, escaped(line)));
        self
    }
}

/// A service identity on one line.
pub fn service(identity: &Value) -> String {
    format!("{} (Datacenters: {})", text(&identity["ServiceName"]), datacenters(identity))
}

/// A node identity on one line.
pub fn node(identity: &Value) -> String {
    format!("{} (Datacenter: {})", text(&identity["NodeName"]), text(&identity["Datacenter"]))
}

/// The lines about a templated policy; all but the first begin with `indent`.
pub fn templated(policy: &Value, indent: &str) -> Vec<String> {
    let mut lines = vec![text(&policy["TemplateName"]).to_owned()];
    lines
        .extend(variable(&policy["TemplateVariables"]).map(|name| format!("{indent}Name: {name}")));
    lines.push(format!("{indent}Datacenters: {}", datacenters(policy)));
    lines
}

/// The value of the only variable of templates.
pub fn variable(variables: &Value) -> Option<&str> {
    variables["name"].as_str().or(variables["Name"].as_str()).filter(|name| !name.is_empty())
}

fn datacenters(object: &Value) -> String {
    match joined(&object["Datacenters"]) {
        all if all.is_empty() => "all".to_owned(),
        some => some,
    }
}

fn joined(list: &Value) -> String {
    items(list).iter().map(text).collect::<Vec<_>>().join(", ")
}

/// A time in RFC 3339 and UTC as Go prints it by default. Other times are not changed.
fn go_time(time: &str) -> String {
    let local = crate::local_time::formatted(time, "%F %T%.f %z %Z", &jiff::tz::TimeZone::system());
    local.unwrap_or_else(|| time.to_owned())
}

/// The JSON of Consul's commands, in which the variable of templates has a capital letter.
fn with_names_of_commands(value: &Value) -> Value {
    let member = |(key, value): (&String, &Value)| match (key.as_str(), variable(value)) {
        ("TemplateVariables" | "BindVars", Some(name)) => {
            (key.clone(), serde_json::json!({ "Name": name }))
        }
        _ => (key.clone(), with_names_of_commands(value)),
    };
    match value {
        Value::Array(items) => items.iter().map(with_names_of_commands).collect(),
        Value::Object(members) => Value::Object(members.iter().map(member).collect()),
        other => other.clone(),
    }
}
