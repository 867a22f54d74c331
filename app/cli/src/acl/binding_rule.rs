//! `rutter acl binding-rule`.

use super::api::{Api, Noun, Printing};
use super::{given, required};
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum Command {
    /// Create a binding rule
    #[command(
        after_help = "Examples:\n  $ rutter acl binding-rule create -method=ci -bind-type=service \\\n      -bind-name='${value.job}'\n  \
                            $ rutter acl binding-rule create -method=ci -bind-type=role \\\n      -bind-name=release -selector='value.branch == main'"
    )]
    Create {
        /// The name of the rule's auth method
        #[arg(long, value_name = "NAME")]
        method: Option<String>,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        printing: Printing,
    },
    /// Delete a binding rule
    #[command(after_help = "Examples:\n  $ rutter acl binding-rule delete -id=0ec1")]
    Delete {
        /// The rule's id, or a unique prefix of it
        #[arg(long, value_name = "ID")]
        id: Option<String>,
        #[command(flatten)]
        connection: ConnectionFlags,
    },
    /// List the binding rules
    #[command(after_help = "Examples:\n  $ rutter acl binding-rule list -method=ci")]
    List {
        /// List only the rules of this auth method
        #[arg(long, value_name = "NAME")]
        method: Option<String>,
        #[command(flatten)]
        printing: Printing,
    },
    /// Print a binding rule
    #[command(after_help = "Examples:\n  $ rutter acl binding-rule read -id=0ec1")]
    Read {
        /// The rule's id, or a unique prefix of it
        #[arg(long, value_name = "ID")]
        id: Option<String>,
        #[command(flatten)]
        printing: Printing,
    },
    /// Change a binding rule
    #[command(
        after_help = "Examples:\n  $ rutter acl binding-rule update -id=0ec1 -selector='admins in list.groups'"
    )]
    Update {
        /// The rule's id, or a unique prefix of it
        #[arg(long, value_name = "ID")]
        id: Option<String>,
        /// Clear the fields that no flag sets
        #[arg(long)]
        no_merge: bool,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        printing: Printing,
    },
}

impl Command {
    pub async fn run(self) -> Outcome {
        const NOUN: Noun = Noun::BindingRule;
        const MISSING: &str = "Must specify the -id parameter";
        match self {
            Command::Create { method, fields, printing } => {
                let new = json!({ "AuthMethod": required(&method, "method")? });
                printing.open()?.create(NOUN, &fields.over(new)?).await
            }
            Command::Delete { id, connection } => {
                let api = Api::open(&connection)?;
                api.delete(NOUN, &api.id(NOUN, given(&id).ok_or(MISSING)?).await?).await
            }
            Command::List { method, printing } => printing.open()?.list(NOUN, given(&method)).await,
            Command::Read { id, printing } => {
                let api = printing.open()?;
                let id = api.id(NOUN, given(&id).ok_or(MISSING)?).await?;
                printing.style.one(NOUN, &api.read(NOUN, &id).await?)
            }
            Command::Update { id, no_merge, fields, printing } => {
                let missing = "Cannot update a binding rule without specifying the -id parameter";
                let api = printing.open()?;
                let id = api.id(NOUN, given(&id).ok_or(missing)?).await?;
                let old = api.read(NOUN, &id).await?;
                let old = if no_merge { json!({ "ID": id }) } else { old };
                api.update(NOUN, &fields.over(old)?).await
            }
        }
    }
}

#[derive(Args)]
pub struct Fields {
    /// What the rule is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// A filter expression on value.NAME and list.NAME that a login must match; default: all logins
    #[arg(long, value_name = "EXPRESSION")]
    selector: Option<String>,
    /// What a login gets: service (the default), node, role, policy or templated-policy
    #[arg(long, value_name = "TYPE")]
    bind_type: Option<String>,
    /// The name of that, which may contain ${value.NAME}
    #[arg(long, value_name = "NAME")]
    bind_name: Option<String>,
    /// The variable of a templated policy, which may contain ${value.NAME}
    #[arg(long, value_name = "name=VALUE")]
    bind_vars: Vec<String>,
}

impl Fields {
    /// The rule with the fields that flags set.
    fn over(&self, mut rule: Value) -> Result<Value, String> {
        if let Some(description) = given(&self.description) {
            rule["Description"] = description.into();
        }
        if let Some(selector) = &self.selector {
            rule["Selector"] = selector.as_str().into();
        }
        if given(&self.bind_type).is_some() || rule["BindType"].is_null() {
            rule["BindType"] = given(&self.bind_type).unwrap_or("service").into();
        }
        if given(&self.bind_name).is_some() || rule["BindName"].is_null() {
            rule["BindName"] = required(&self.bind_name, "bind-name")?.into();
        }
        if rule["BindType"] != "templated-policy" {
            if !self.bind_vars.is_empty() {
                return Err(
                    "Cannot specify -bind-vars when -bind-type is not templated-policy".into()
                );
            }
            rule["BindVars"] = Value::Null;
        }
        for variable in &self.bind_vars {
            match variable.split_once('=') {
                Some((key, value)) if key.eq_ignore_ascii_case("name") => {
                    rule["BindVars"] = json!({ "Name": value });
                }
                _ => return Err("Failed to decode '-bind-vars': expected name=VALUE".into()),
            }
        }
        Ok(rule)
    }
}
