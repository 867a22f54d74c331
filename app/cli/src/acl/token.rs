//! `rutter acl token`.

use super::api::{Api, Noun, Printing};
use super::links::{self, ChangedTemplated, LinkFlags, NewTemplated};
use super::{duration, expanded, given};
use crate::failure::{CommandFailure, Outcome};
use crate::flags::ConnectionFlags;
use crate::output;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum Command {
    /// Create a token with the same permissions as another
    Clone(Duplicate),
    /// Create a token
    Create(Box<Create>),
    /// Delete a token
    #[command(after_help = "Examples:\n  $ rutter acl token delete -accessor-id=59f8")]
    Delete {
        #[command(flatten)]
        accessor: Accessor,
        #[command(flatten)]
        connection: ConnectionFlags,
    },
    /// List the tokens
    #[command(after_help = "Examples:\n  $ rutter acl token list -format=json")]
    List(Printing),
    /// Print a token
    Read(Read),
    /// Change the description or the permissions of a token
    Update(Box<Update>),
}

impl Command {
    pub async fn run(self) -> Outcome {
        match self {
            Command::Clone(command) => command.run().await,
            Command::Create(command) => command.run().await,
            Command::Delete { accessor, connection } => {
                let api = Api::open(&connection)?;
                api.delete(Noun::Token, &accessor.id(&api, MISSING).await?).await
            }
            Command::List(printing) => printing.open()?.list(Noun::Token, None).await,
            Command::Read(command) => command.run().await,
            Command::Update(command) => command.run().await,
        }
    }
}

const MISSING: &str = "Must specify the -accessor-id parameter";
const MISSING_FOR_UPDATE: &str =
    "Cannot update a token without specifying the -accessor-id parameter";

/// The flags of a command that prints a token which it has just created.
#[derive(Args)]
pub struct NewTokenOutput {
    /// Print only the token's secret, for a variable or a token file
    #[arg(long, conflicts_with_all = ["format", "json", "meta"])]
    secret_only: bool,
    #[command(flatten)]
    printing: Printing,
}

impl NewTokenOutput {
    /// Prepares requests to the agent.
    pub fn open(&self) -> Result<Api, CommandFailure> {
        self.printing.open()
    }

    /// Prints the token as the flags demand.
    pub fn print(&self, token: &Value) -> Outcome {
        if self.secret_only {
            output::print(output::text(&token["SecretID"]));
            return Ok(());
        }

        self.printing.style.one(Noun::Token, token)
    }
}

#[derive(Args)]
pub struct Accessor {
    /// The token's accessor, a unique prefix of it, or "anonymous"
    #[arg(long, value_name = "ID")]
    accessor_id: Option<String>,
    /// The former name of -accessor-id
    #[arg(long, value_name = "ID", hide = true)]
    id: Option<String>,
}

impl Accessor {
    async fn id(&self, api: &Api, missing: &str) -> Result<String, String> {
        let prefix = given(&self.accessor_id).or(given(&self.id)).ok_or(missing)?;
        if given(&self.accessor_id).is_none() {
            output::eprint("Use the -accessor-id parameter to specify token by Accessor ID");
        }
        api.id(Noun::Token, prefix).await
    }
}

#[derive(Args)]
struct Roles {
    /// The id of a role, or a unique prefix of it; may be repeated
    #[arg(long, value_name = "ID")]
    role_id: Vec<String>,
    /// The name of a role; may be repeated
    #[arg(long, value_name = "NAME")]
    role_name: Vec<String>,
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter acl token create -description=deployments -policy-name=deploy\n  \
                        $ rutter acl token create -service-identity=web -expires-ttl=8h"
)]
pub struct Create {
    /// The accessor, a UUID; default: a random one
    #[arg(long, value_name = "UUID")]
    accessor: Option<String>,
    /// The secret, a UUID; default: a random one
    #[arg(long, value_name = "UUID")]
    secret: Option<String>,
    /// What the token is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Make the token valid only in this datacenter
    #[arg(long)]
    local: bool,
    /// How long the token is valid, such as 8h; default: until it is deleted
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    expires_ttl: Option<String>,
    #[command(flatten)]
    links: LinkFlags,
    #[command(flatten)]
    roles: Roles,
    #[command(flatten)]
    templated: NewTemplated,
    #[command(flatten)]
    output: NewTokenOutput,
}

impl Create {
    async fn run(self) -> Outcome {
        let templated = self.templated.read("token")?;
        let Roles { role_id, role_name } = &self.roles;
        if self.links.is_empty()
            && templated.is_empty()
            && role_id.is_empty()
            && role_name.is_empty()
        {
            return Err(
                "Cannot create a token without specifying -policy-name, -policy-id, -role-name, \
                        -role-id, -service-identity, -node-identity, -templated-policy, or \
                        -templated-policy-file at least once"
                    .into(),
            );
        }
        let api = self.output.open()?;
        let mut token = json!({
            "AccessorID": self.accessor,
            "SecretID": self.secret,
            "Description": self.description,
            "Local": self.local,
            "ExpirationTTL": self.expires_ttl,
            "TemplatedPolicies": templated,
            "Roles": links::to(&api, Noun::Role, role_name, role_id).await?,
        });
        self.links.add_to(&mut token, &api).await?;

        let created = api.put("token", &token).await;
        self.output.print(&created.map_err(|why| format!("Failed to create new token: {why}"))?)
    }
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter acl token clone -accessor-id=59f8 -description=staging"
)]
pub struct Duplicate {
    #[command(flatten)]
    accessor: Accessor,
    /// The description of the new token; default: that of the old one
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    output: NewTokenOutput,
}

impl Duplicate {
    async fn run(self) -> Outcome {
        let api = self.output.open()?;
        let id = self.accessor.id(&api, MISSING).await?;
        let body = json!({ "Description": self.description });
        let token = api.put(&format!("token/{id}/clone"), &body).await;
        self.output.print(&token.map_err(|why| format!("cannot clone token: {why}"))?)
    }
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter acl token read -self\n  \
                        $ rutter acl token read -accessor-id=59f8 -expanded")]
pub struct Read {
    #[command(flatten)]
    accessor: Accessor,
    /// Print the token that this command is run with
    #[arg(long = "self")]
    own: bool,
    /// Also print all rules that apply to the token
    #[arg(long)]
    expanded: bool,
    #[command(flatten)]
    printing: Printing,
}

impl Read {
    async fn run(self) -> Outcome {
        let api = self.printing.open()?;
        let token = match (self.own, self.expanded) {
            (true, true) => {
                return Err("Cannot use both -expanded and -self. Instead, use -expanded and \
                            -accessor-id=<accessor id>."
                    .into());
            }
            (true, false) => {
                api.get("token/self").await.map_err(|why| format!("cannot read token: {why}"))?
            }
            (false, true) => {
                let id = self.accessor.id(&api, MISSING).await?;
                return expanded::print(&api, &id).await;
            }
            (false, false) => {
                api.read(Noun::Token, &self.accessor.id(&api, MISSING).await?).await?
            }
        };
        self.printing.style.one(Noun::Token, &token)
    }
}

#[derive(Args)]
#[command(
    after_help = "A flag such as -policy-name replaces all links of its kind; one that begins with -append \
                        adds to them.\n\n\
                        Examples:\n  $ rutter acl token update -accessor-id=59f8 -append-policy-name=metrics\n  \
                        $ rutter acl token update -accessor-id=anonymous -policy-name=discovery"
)]
pub struct Update {
    #[command(flatten)]
    accessor: Accessor,
    /// What the token is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    links: LinkFlags,
    #[command(flatten)]
    roles: Roles,
    #[command(flatten)]
    append: Append,
    #[command(flatten)]
    merge: Merge,
    #[command(flatten)]
    templated: ChangedTemplated,
    #[command(flatten)]
    printing: Printing,
}

#[derive(Args)]
struct Append {
    /// Add the policy with this id or prefix; may be repeated
    #[arg(long, value_name = "ID")]
    append_policy_id: Vec<String>,
    /// Add the policy with this name; may be repeated
    #[arg(long, value_name = "NAME")]
    append_policy_name: Vec<String>,
    /// Add the role with this id or prefix; may be repeated
    #[arg(long, value_name = "ID")]
    append_role_id: Vec<String>,
    /// Add the role with this name; may be repeated
    #[arg(long, value_name = "NAME")]
    append_role_name: Vec<String>,
    /// Add a service to act as; may be repeated
    #[arg(long, value_name = "NAME[:DC,…]")]
    append_service_identity: Vec<String>,
    /// Add a node to act as; may be repeated
    #[arg(long, value_name = "NAME:DC")]
    append_node_identity: Vec<String>,
}

#[derive(Args)]
struct Merge {
    /// Make -policy-id and -policy-name add instead of replace
    #[arg(long)]
    merge_policies: bool,
    /// Make -role-id and -role-name add instead of replace
    #[arg(long)]
    merge_roles: bool,
    /// Make -service-identity add instead of replace
    #[arg(long)]
    merge_service_identities: bool,
    /// Make -node-identity add instead of replace
    #[arg(long)]
    merge_node_identities: bool,
}

impl Update {
    async fn run(self) -> Outcome {
        let api = self.printing.open()?;
        let id = self.accessor.id(&api, MISSING_FOR_UPDATE).await?;
        let token = api.get(&format!("token/{id}")).await;
        let mut token = token.map_err(|why| format!("cannot retrieve current token: {why}"))?;
        if let Some(description) = given(&self.description) {
            token["Description"] = description.into();
        }
        for change in self.changes(&api).await? {
            change.apply(&mut token)?;
        }
        self.templated.apply(&mut token)?;
        // The agent keeps the secret. A caller who may not write has read a placeholder for it.
        token["SecretID"] = Value::Null;
        api.update(Noun::Token, &token).await
    }

    async fn changes(&self, api: &Api) -> Result<[Change; 4], String> {
        let Update { links: new, roles, append: more, merge, .. } = self;
        Ok([
            Change {
                member: "Policies",
                flags: "policy-id/policy-name flags with append- variants",
                new: links::to(api, Noun::Policy, &new.policy_name, &new.policy_id).await?,
                more: links::to(
                    api,
                    Noun::Policy,
                    &more.append_policy_name,
                    &more.append_policy_id,
                )
                .await?,
                merges: merge.merge_policies,
            },
            Change {
                member: "Roles",
                flags: "role-id/role-name flags with append- variants",
                new: links::to(api, Noun::Role, &roles.role_name, &roles.role_id).await?,
                more: links::to(api, Noun::Role, &more.append_role_name, &more.append_role_id)
                    .await?,
                merges: merge.merge_roles,
            },
            Change {
                member: "ServiceIdentities",
                flags: "service-identity flag with append-service-identity",
                new: links::services(&new.service_identity)?,
                more: links::services(&more.append_service_identity)?,
                merges: merge.merge_service_identities,
            },
            Change {
                member: "NodeIdentities",
                flags: "node-identity flag with append-node-identity",
                new: links::nodes(&new.node_identity)?,
                more: links::nodes(&more.append_node_identity)?,
                merges: merge.merge_node_identities,
            },
        ])
    }
}

/// What the flags change in one kind of links.
struct Change {
    member: &'static str,
    /// The flags that exclude each other.
    flags: &'static str,
    /// Links that replace the old ones, unless `merges`.
    new: Vec<Value>,
    /// Links that are added.
    more: Vec<Value>,
    merges: bool,
}

impl Change {
    fn apply(self, token: &mut Value) -> Result<(), String> {
        let Change { member, flags, new, more, merges } = self;
        if !new.is_empty() && !merges {
            if !more.is_empty() {
                return Err(format!("Cannot combine the use of {flags}. Either replace or add"));
            }
            token[member] = Value::Null;
        }
        links::add(token, member, [new, more].concat());
        Ok(())
    }
}
