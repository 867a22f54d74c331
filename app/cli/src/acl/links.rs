//! The flags that give permissions to a token or a role: policies, roles, identities and templated policies.

use super::api::{Api, Noun};
use super::{given, read_text};
use crate::output::items;
use clap::Args;
use gocompat::json::Json;
use gocompat::quote;
use serde_json::{Value, json};

/// The flags for policies and identities.
#[derive(Args)]
pub struct LinkFlags {
    /// The id of a policy, or a unique prefix of it; may be repeated
    #[arg(long, value_name = "ID")]
    pub policy_id: Vec<String>,
    /// The name of a policy; may be repeated
    #[arg(long, value_name = "NAME")]
    pub policy_name: Vec<String>,
    /// A service to act as, in all datacenters or in those listed; may be repeated
    #[arg(long, value_name = "NAME[:DC,…]")]
    pub service_identity: Vec<String>,
    /// A node to act as; may be repeated
    #[arg(long, value_name = "NAME:DC")]
    pub node_identity: Vec<String>,
}

impl LinkFlags {
    /// Whether none of them is given.
    pub fn is_empty(&self) -> bool {
        let all = [&self.policy_id, &self.policy_name, &self.service_identity, &self.node_identity];
        all.iter().all(|values| values.is_empty())
    }

    /// Adds the links to a token or a role.
    pub async fn add_to(&self, object: &mut Value, api: &Api) -> Result<(), String> {
        add(object, "ServiceIdentities", services(&self.service_identity)?);
        add(object, "NodeIdentities", nodes(&self.node_identity)?);
        add(object, "Policies", to(api, Noun::Policy, &self.policy_name, &self.policy_id).await?);
        Ok(())
    }
}

/// The flags for the templated policies of a new token or role.
#[derive(Args)]
pub struct NewTemplated {
    /// The name of a templated policy, such as builtin/service
    #[arg(long, value_name = "NAME")]
    templated_policy: Option<String>,
    /// A file with templated policies and their variables, in HCL or JSON
    #[arg(long, value_name = "FILE")]
    templated_policy_file: Option<String>,
    /// The variable of -templated-policy
    #[arg(long, value_name = "name:VALUE")]
    var: Vec<String>,
}

impl NewTemplated {
    /// The templated policies; `noun` is what gets them.
    pub fn read(&self, noun: &str) -> Result<Vec<Value>, String> {
        let name = given(&self.templated_policy);
        let file = given(&self.templated_policy_file);
        if name.is_some() && file.is_some() {
            return Err(format!(
                "Cannot combine the use of templated-policy flag with templated-policy-file. \
                 A {noun} gets one templated policy by the first, or several by the second"
            ));
        }
        templated(name, file, &self.var)
    }
}

/// The flags that change the templated policies of a token or role.
#[derive(Args)]
pub struct ChangedTemplated {
    /// Add this templated policy
    #[arg(long, value_name = "NAME")]
    append_templated_policy: Option<String>,
    /// Add the templated policies in this file
    #[arg(long, value_name = "FILE")]
    append_templated_policy_file: Option<String>,
    /// Replace all templated policies with this one
    #[arg(long, value_name = "NAME")]
    replace_templated_policy: Option<String>,
    /// Replace all templated policies with those in this file
    #[arg(long, value_name = "FILE")]
    replace_templated_policy_file: Option<String>,
    /// The variable of the templated policy
    #[arg(long, value_name = "name:VALUE")]
    var: Vec<String>,
}

impl ChangedTemplated {
    /// Changes a token or a role.
    pub fn apply(&self, object: &mut Value) -> Result<(), String> {
        let more =
            (given(&self.append_templated_policy), given(&self.append_templated_policy_file));
        let new =
            (given(&self.replace_templated_policy), given(&self.replace_templated_policy_file));
        let (name, file) = match (more, new) {
            (more, (None, None)) => more,
            ((None, None), new) => {
                object["TemplatedPolicies"] = Value::Null;
                new
            }
            _ => {
                return Err("Cannot combine the use of -append-templated-policy flags with \
                            replace-templated-policy. Either add templated policies or replace them"
                    .to_owned());
            }
        };
        add(object, "TemplatedPolicies", templated(name, file, &self.var)?);
        Ok(())
    }
}

/// Adds links to a member. One to the same service replaces the old one; the agent removes other duplicates.
pub fn add(object: &mut Value, member: &str, links: Vec<Value>) {
    let is_replaced = |old: &Value| {
        let name = &old["ServiceName"];
        name.is_string() && links.iter().any(|new| new["ServiceName"] == *name)
    };
    let kept: Vec<_> =
        items(&object[member]).iter().filter(|old| !is_replaced(old)).cloned().collect();
    object[member] = kept.into_iter().chain(links).collect();
}

/// Links to policies or roles.
pub async fn to(
    api: &Api,
    noun: Noun,
    names: &[String],
    prefixes: &[String],
) -> Result<Vec<Value>, String> {
    let word = noun.word();
    let mut links: Vec<_> = names.iter().map(|name| json!({ "Name": name })).collect();
    for prefix in prefixes {
        let id = api.complete(noun, prefix).await;
        let id = id.map_err(|error| format!("cannot resolve {word} ID {prefix}: {error}"))?;
        links.push(json!({ "ID": id }));
    }
    Ok(links)
}

/// Parses the values of `-service-identity`.
pub fn services(flags: &[String]) -> Result<Vec<Value>, String> {
    let parse = |flag: &String| match flag.split(':').collect::<Vec<_>>()[..] {
        [name] => Ok(json!({ "ServiceName": name })),
        [name, datacenters] => {
            let datacenters: Vec<_> = datacenters.split(',').collect();
            Ok(json!({ "ServiceName": name, "Datacenters": datacenters }))
        }
        _ => Err(format!("Malformed -service-identity argument: {}", quote(flag))),
    };
    flags.iter().map(parse).collect()
}

/// Parses the values of `-node-identity`.
pub fn nodes(flags: &[String]) -> Result<Vec<Value>, String> {
    let parse = |flag: &String| match flag.split(':').collect::<Vec<_>>()[..] {
        [name, datacenter] => Ok(json!({ "NodeName": name, "Datacenter": datacenter })),
        _ => Err(format!("Malformed -node-identity argument: {}", quote(flag))),
    };
    flags.iter().map(parse).collect()
}

/// The templated policy with this name and these values of `-var`, and those of a file.
pub fn templated(
    template: Option<&str>,
    file: Option<&str>,
    variables: &[String],
) -> Result<Vec<Value>, String> {
    let mut policies = Vec::new();
    if let Some(template) = template {
        let mut name = None;
        for variable in variables {
            let [key, value] = variable.split(':').collect::<Vec<_>>()[..] else {
                let variable = quote(variable);
                return Err(format!(
                    "malformed -var argument: {variable}, expecting VariableName:Value"
                ));
            };
            name = key.eq_ignore_ascii_case("name").then_some(value).or(name);
        }
        policies.push(templated_policy(template, name));
    }
    if let Some(file) = file {
        policies.extend(parse_templated(&read_text(&format!("@{file}"))?)?);
    }
    Ok(policies)
}

fn templated_policy(template: &str, name: Option<&str>) -> Value {
    let variables = name.map(|name| json!({ "Name": name }));
    json!({ "TemplateName": template, "TemplateVariables": variables })
}

/// Parses blocks such as `TemplatedPolicy "builtin/service" { Name = "web" }`, or the same in JSON.
fn parse_templated(text: &str) -> Result<Vec<Value>, String> {
    let file = gocompat::hcl::parse(text).map_err(|error| error.to_string())?;
    let file = config::entries::json(file);
    let blocks = members(&file).filter(|(key, _)| key.eq_ignore_ascii_case("TemplatedPolicy"));
    let mut policies = Vec::new();
    for (template, uses) in blocks.flat_map(|(_, block)| members(block)) {
        for variables in objects(uses) {
            let name = members(variables).find_map(|(key, value)| match value {
                Json::String(name) if key.eq_ignore_ascii_case("name") => Some(name.as_str()),
                _ => None,
            });
            policies.push(templated_policy(template, name));
        }
    }
    match policies.is_empty() {
        true => Err("The file of templated policies has no TemplatedPolicy block".to_owned()),
        false => Ok(policies),
    }
}

/// The items of a list, or else the value itself: a repeated block is a list.
fn objects(value: &Json) -> &[Json] {
    match value {
        Json::Array(items) => items,
        one => std::slice::from_ref(one),
    }
}

fn members(value: &Json) -> impl Iterator<Item = &(String, Json)> {
    objects(value).iter().flat_map(|object| match object {
        Json::Object(members) => members.as_slice(),
        _ => &[],
    })
}
