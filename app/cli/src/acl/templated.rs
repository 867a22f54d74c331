//! `rutter acl templated-policy`.

use super::api::{Api, Noun, Printing};
use super::print;
use super::{given, links};
use crate::failure::Outcome;
use crate::output::text;
use clap::Subcommand;
use gocompat::quote;
use http::Method;
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum Command {
    /// List the templated policies
    #[command(after_help = "Examples:\n  $ rutter acl templated-policy list")]
    List(Printing),
    /// Print the rules that a templated policy results in
    #[command(
        after_help = "Examples:\n  $ rutter acl templated-policy preview -name=builtin/service -var=name:web"
    )]
    Preview {
        /// The name of the templated policy
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
        /// Its variable
        #[arg(long, value_name = "name:VALUE")]
        var: Vec<String>,
        /// A file with one templated policy and its variable, in HCL or JSON
        #[arg(long, value_name = "FILE")]
        file: Option<String>,
        #[command(flatten)]
        printing: Printing,
    },
    /// Print a templated policy; with -meta also its template
    #[command(
        after_help = "Examples:\n  $ rutter acl templated-policy read -name=builtin/service -meta"
    )]
    Read {
        /// The name of the templated policy
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
        #[command(flatten)]
        printing: Printing,
    },
}

impl Command {
    pub async fn run(self) -> Outcome {
        match self {
            Command::List(printing) => {
                let all = printing.open()?.get("templated-policies").await;
                let all = all.map_err(|why| {
                    format!("Failed to retrieve the templated policies list: {why}")
                })?;
                let names =
                    all.as_object().into_iter().flatten().map(|(name, _)| format!("{name}\n"));
                printing.style.print(&all, || names.collect())
            }
            Command::Preview { name, var, file, printing } => {
                let (template, name) = match &links::templated(given(&name), given(&file), &var)?[..]
                {
                    [] => {
                        return Err(
                            "Cannot preview a templated policy without specifying -name or -file"
                                .into(),
                        );
                    }
                    [one] => (one["TemplateName"].clone(), one["TemplateVariables"].clone()),
                    _ => return Err("Can only preview a single templated policy at a time.".into()),
                };
                let name = print::variable(&name).unwrap_or_default();
                printing
                    .style
                    .one(Noun::Policy, &preview(&printing.open()?, text(&template), name).await?)
            }
            Command::Read { name, printing } => {
                let name = given(&name).ok_or("Must specify the -name parameter")?;
                let found = printing.open()?.get(&format!("templated-policy/name/{name}")).await;
                let found = found.map_err(|why| {
                    format!("cannot read templated policy {}: {why}", quote(name))
                })?;
                printing.style.print(&found, || describe(&found, printing.style.meta))
            }
        }
    }
}

/// The policy that a template results in, with `name` as its variable.
pub async fn preview(api: &Api, template: &str, name: &str) -> Result<Value, String> {
    let rest = format!("templated-policy/preview/{template}");
    let body = json!({ "Name": name });
    let policy = api.send(Method::POST, &rest, body.to_string()).await;
    policy.map_err(|why| format!("Failed to generate the templated policy preview: {why}"))
}

fn describe(template: &Value, has_meta: bool) -> String {
    let name = text(&template["TemplateName"]);
    let schema = text(&template["Schema"]);
    let (variables, flag) = match (schema, name) {
        ("", _) => (" None", ""),
        (_, "builtin/node") => {
            ("\n\tName: String - Required - The node name.", " -var name:node-1")
        }
        _ => ("\n\tName: String - Required - The name of the service.", " -var name:api"),
    };
    let mut page = format!(
        "Name:            {name}\nDescription:     {}\nInput variables:{variables}\nExample usage:\n\
         \trutter acl token create -templated-policy {name}{flag}\n",
        text(&template["Description"])
    );
    if has_meta && !schema.is_empty() {
        page += &format!("Schema:\n{schema}\n\n");
    }
    if has_meta {
        page += &format!("Raw Template:\n{}\n", text(&template["Template"]));
    }
    page
}
