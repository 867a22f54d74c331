//! `rutter acl policy`.

use super::api::{Api, Noun, Printing};
use super::{given, required};
use crate::dialect::Dialect;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::output;
use catalog::acl::Rules;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum Command {
    /// Create a policy
    #[command(
        after_help = "Examples:\n  $ rutter acl policy create -name=deploy -rules=@deploy.hcl\n  \
                            $ rutter acl policy create -name=operators -rules='operator = \"read\"'"
    )]
    Create {
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        printing: Printing,
    },
    /// Delete a policy
    #[command(after_help = "Examples:\n  $ rutter acl policy delete -name=deploy")]
    Delete {
        #[command(flatten)]
        which: Selection,
        #[command(flatten)]
        connection: ConnectionFlags,
    },
    /// List the policies
    #[command(after_help = "Examples:\n  $ rutter acl policy list")]
    List(Printing),
    /// Print a policy with its rules
    #[command(after_help = "Examples:\n  $ rutter acl policy read -name=deploy")]
    Read {
        #[command(flatten)]
        which: Selection,
        #[command(flatten)]
        printing: Printing,
    },
    /// Change a policy
    #[command(
        after_help = "Examples:\n  $ rutter acl policy update -name=deploy -rules=@deploy.hcl\n  \
                            $ rutter acl policy update -id=06ac -name=release"
    )]
    Update {
        /// The policy's id, or a unique prefix of it; default: that of the policy with -name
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

/// The flags that select a policy or a role.
#[derive(Args)]
pub struct Selection {
    /// Its id, or a unique prefix of it
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Its name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
}

impl Selection {
    /// Prints the object.
    pub async fn read(&self, noun: Noun, printing: &Printing) -> Outcome {
        let api = printing.open()?;
        let object = match (given(&self.id), given(&self.name)) {
            (None, Some(name)) => api.read_named(noun, name).await?,
            _ => api.read(noun, &api.id_or_name(noun, &self.id, &self.name).await?).await?,
        };

        if let Some(Ok(rules)) = object["Rules"].as_str().map(Rules::parse)
            && let Some(warning) = rules.warning()
        {
            output::eprint(&format!("Warning: {warning}"));
        }
        printing.style.one(noun, &object)
    }

    /// Deletes the object.
    pub async fn delete(&self, noun: Noun, connection: &ConnectionFlags) -> Outcome {
        let api = Api::open(connection)?;
        api.delete(noun, &api.id_or_name(noun, &self.id, &self.name).await?).await
    }
}

#[derive(Args)]
pub struct Fields {
    /// The policy's name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// What the policy is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// The rules in HCL or JSON, as text, @FILE or - for stdin
    #[arg(long, value_name = "RULES")]
    rules: Option<String>,
    /// A datacenter in which the policy applies; may be repeated; default: all
    #[arg(long, value_name = "NAME")]
    valid_datacenter: Vec<String>,
}

impl Fields {
    /// The policy with the fields that flags set, also to an empty text.
    fn over(&self, mut policy: Value, dialect: Dialect) -> Result<Value, String> {
        let rules = self.rules.as_deref().map(super::read_text).transpose();
        let rules = rules.map_err(|error| format!("cannot load rules: {error}"))?;
        if dialect == Dialect::Rutter
            && let Some(Ok(rules)) = rules.as_deref().map(Rules::parse)
            && let Some(unknown) = rules.unknown_rule()
        {
            return Err(format!("{unknown}. Correct the rules; nothing was changed."));
        }

        let texts = [("Name", &self.name), ("Description", &self.description), ("Rules", &rules)];
        for (member, flag) in texts {
            if let Some(text) = flag {
                policy[member] = text.as_str().into();
            }
        }
        if !self.valid_datacenter.is_empty() {
            policy["Datacenters"] = json!(self.valid_datacenter);
        }
        Ok(policy)
    }
}

impl Command {
    pub async fn run(self, dialect: Dialect) -> Outcome {
        match self {
            Command::Create { fields, printing } => {
                required(&fields.name, "name")?;
                printing.open()?.create(Noun::Policy, &fields.over(json!({}), dialect)?).await
            }
            Command::Delete { which, connection } => which.delete(Noun::Policy, &connection).await,
            Command::List(printing) => printing.open()?.list(Noun::Policy, None).await,
            Command::Read { which, printing } => which.read(Noun::Policy, &printing).await,
            Command::Update { id, no_merge, fields, printing } => {
                let api = printing.open()?;
                let id = api.id_or_name(Noun::Policy, &id, &fields.name).await?;
                let old = match no_merge {
                    true => json!({ "ID": id }),
                    false => api.read(Noun::Policy, &id).await?,
                };
                api.update(Noun::Policy, &fields.over(old, dialect)?).await
            }
        }
    }
}
