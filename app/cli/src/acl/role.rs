//! `rutter acl role`.

use super::api::{Noun, Printing};
use super::links::{ChangedTemplated, LinkFlags, NewTemplated};
use super::policy::Selection;
use super::{given, required};
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use clap::{Args, Subcommand};
use serde_json::json;

#[derive(Subcommand)]
pub enum Command {
    /// Create a role
    Create(Create),
    /// Delete a role
    #[command(after_help = "Examples:\n  $ rutter acl role delete -name=release")]
    Delete {
        #[command(flatten)]
        which: Selection,
        #[command(flatten)]
        connection: ConnectionFlags,
    },
    /// List the roles
    #[command(after_help = "Examples:\n  $ rutter acl role list")]
    List(Printing),
    /// Print a role
    #[command(after_help = "Examples:\n  $ rutter acl role read -name=release")]
    Read {
        #[command(flatten)]
        which: Selection,
        #[command(flatten)]
        printing: Printing,
    },
    /// Change a role
    Update(Update),
}

impl Command {
    pub async fn run(self) -> Outcome {
        match self {
            Command::Create(command) => command.run().await,
            Command::Delete { which, connection } => which.delete(Noun::Role, &connection).await,
            Command::List(printing) => printing.open()?.list(Noun::Role, None).await,
            Command::Read { which, printing } => which.read(Noun::Role, &printing).await,
            Command::Update(command) => command.run().await,
        }
    }
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter acl role create -name=release -policy-name=deploy \\\n      -service-identity=web"
)]
pub struct Create {
    /// The role's name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// What the role is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    links: LinkFlags,
    #[command(flatten)]
    templated: NewTemplated,
    #[command(flatten)]
    printing: Printing,
}

impl Create {
    async fn run(self) -> Outcome {
        let name = required(&self.name, "name")?;
        let templated = self.templated.read("role")?;
        if self.links.is_empty() && templated.is_empty() {
            return Err("Cannot create a role without specifying -policy-name, -policy-id, \
                        -service-identity, -node-identity, -templated-policy-file or \
                        -templated-policy at least once"
                .into());
        }
        let api = self.printing.open()?;
        let mut role = json!({ "Name": name, "Description": self.description, "TemplatedPolicies": templated });
        self.links.add_to(&mut role, &api).await?;
        api.create(Noun::Role, &role).await
    }
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter acl role update -id=57147d87 -policy-name=metrics\n  \
                        $ rutter acl role update -name=release -no-merge -policy-name=deploy"
)]
pub struct Update {
    /// The role's id, or a unique prefix of it; default: that of the role with -name
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// The role's name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// What the role is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Clear the fields that no flag sets, and replace the links instead of adding to them
    #[arg(long)]
    no_merge: bool,
    #[command(flatten)]
    links: LinkFlags,
    #[command(flatten)]
    templated: ChangedTemplated,
    #[command(flatten)]
    printing: Printing,
}

impl Update {
    async fn run(self) -> Outcome {
        if given(&self.id).or(given(&self.name)).is_none() {
            return Err("Cannot update a role without specifying the -id parameter".into());
        }
        let api = self.printing.open()?;
        let id = api.id_or_name(Noun::Role, &self.id, &self.name).await?;
        let old = api.read(Noun::Role, &id).await?;
        let mut role = if self.no_merge { json!({ "ID": id }) } else { old };
        for (member, flag) in [("Name", &self.name), ("Description", &self.description)] {
            if let Some(text) = given(flag) {
                role[member] = text.into();
            }
        }
        self.links.add_to(&mut role, &api).await?;
        self.templated.apply(&mut role)?;
        api.update(Noun::Role, &role).await
    }
}
