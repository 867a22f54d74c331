//! `rutter nodes`: lists the machines of a secured cluster, changes what they may do, and removes them.

use super::failure::Outcome;
use super::local_time;
use super::output::{self, Format, escaped};
use super::requests::{Common, cannot};
use api::{
    InvitationRole, Leftover, LeftoverKind, Machine, MachineChange, MachineRights, MachineStatus,
};
use clap::{Args, Subcommand};
use client::{Query, Typed, path};
use http::Method;
use jiff::tz::TimeZone;

const LIST: &str = "/v1/rutter/nodes";

/// Manages the machines and laptops of a secured cluster.
#[derive(Subcommand)]
pub enum Nodes {
    /// List the machines and laptops with their roles and grants
    List(List),
    /// Give a machine services, policies or the keys of a group of load balancers
    #[command(after_help = "Examples:\n  $ rutter nodes grant a1 -service=db -policy=settings")]
    Grant {
        #[command(flatten)]
        rights: ChangeRights,
        /// Undo this command, as `revoke` does
        #[arg(long, help_heading = None)]
        undo: bool,
    },
    /// Take such rights from a machine, and deregister its instances of those services
    #[command(after_help = "Examples:\n  $ rutter nodes revoke a1 -service=db")]
    Revoke(ChangeRights),
    /// End all access of a machine: its vote, tokens, certificate, name and instances
    Remove(Remove),
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter nodes list\n  $ rutter nodes list -all -format=json")]
pub struct List {
    /// Also list the machines whose access has ended
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub struct ChangeRights {
    /// Name of the machine, as `rutter nodes list` shows it
    name: String,
    /// A service that the machine registers; repeatable
    #[arg(long, value_name = "NAME", value_delimiter = ',', required_unless_present_any = ["policy", "group", "load_balancer"])]
    service: Vec<String>,
    /// An ACL policy for the machine's user and its services; repeatable
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    policy: Vec<String>,
    /// For a load balancer: the private keys of this group's sites; repeatable
    #[arg(long, value_name = "GROUP", value_delimiter = ',')]
    group: Vec<String>,
    /// Only explains what to do instead, because `rutter nodes list` shows this among the grants
    #[arg(long, hide = true)]
    load_balancer: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter nodes remove a1\n  $ rutter nodes remove -force s3")]
pub struct Remove {
    /// Name of the machine, as `rutter nodes list` shows it
    name: String,
    /// Remove the node although it is alive
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    common: Common,
}

impl Nodes {
    /// Sends the request and prints its result.
    pub async fn run(self) -> Outcome {
        match self {
            Nodes::List(list) => list.run().await,
            Nodes::Grant { rights, undo: false } => rights.run(Method::PUT, "grant").await,
            Nodes::Grant { rights, undo: true } | Nodes::Revoke(rights) => {
                rights.run(Method::DELETE, "revoke").await
            }
            Nodes::Remove(remove) => remove.run().await,
        }
    }
}

impl List {
    async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let query = Query::new().with_flag("all", self.all);

        let listed = client.get_typed::<Vec<Machine>>(LIST, &query).await;
        let listed = listed.map_err(cannot("list the machines"))?;
        self.common.format.print(&listed.json, || table(&listed.body))
    }
}

impl ChangeRights {
    async fn run(self, method: Method, action: &str) -> Outcome {
        if self.load_balancer {
            let advice = load_balancer_advice(&method, &escaped(&self.name));
            return Err(format!(
                "cannot {action}: a load balancer comes with the machine's invitation; nothing changed. {advice}"
            )
            .into());
        }

        let client = self.common.client()?;
        let path = path("/v1/rutter/grants/", &self.name);
        let rights = MachineRights {
            services: self.service,
            policies: self.policy,
            groups: self.group,
            load_balancer: false,
        };

        let body = serde_json::json!(rights).to_string();
        let response = client.request(method, &path, &Query::new(), body).await;
        let change = response.and_then(|it| it.typed()).map_err(cannot(action))?;
        print(self.common.format, &change, new_rights(&change.body))
    }
}

impl Remove {
    async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let path = path("/v1/rutter/nodes/", &self.name);
        let query = Query::new().with_flag("force", self.force);

        let response = client.request(Method::DELETE, &path, &query, "").await;
        let change = response.and_then(|it| it.typed()).map_err(cannot("remove the machine"))?;
        print(self.common.format, &change, removal(&change.body))
    }
}

fn print(format: Format, change: &Typed<MachineChange>, text: String) -> Outcome {
    format.print(&change.json, || text)?;

    for warning in &change.body.warnings {
        output::eprint(&format!("Warning: {}", escaped(warning)));
    }
    Ok(())
}

fn load_balancer_advice(method: &Method, name: &str) -> String {
    if method == Method::PUT {
        return format!(
            "Run `rutter invite -load-balancer`, and `rutter join` with that invitation on {name}."
        );
    }

    format!("To end it, run `rutter reset -load-balancer` on {name}, which also stops its HAProxy.")
}

fn new_rights(change: &MachineChange) -> String {
    let MachineChange { machine, changed, .. } = change;
    let name = escaped(&machine.name);
    let rights = match grants(machine) {
        none if none.is_empty() => "no grants".to_owned(),
        some => some,
    };

    let done = if *changed {
        format!("{name} now has {rights}.")
    } else {
        format!("Nothing changed: {name} has {rights}.")
    };
    done + &consequences(change)
}

/// The lines about what has gone with the machine, and what has not.
fn consequences(MachineChange { deregistered, left_behind, .. }: &MachineChange) -> String {
    let mut text = String::new();
    if !deregistered.is_empty() {
        text += &format!("\nDeregistered its instances: {}.", escaped(&deregistered.join(", ")));
    }

    for same_kind in left_behind.chunk_by(|one, other| one.kind == other.kind) {
        let heading = match same_kind[0].kind {
            LeftoverKind::Instance => "The instances that its user has registered are still served",
            LeftoverKind::SiteKey => "It had the private keys of these sites",
            LeftoverKind::Token => "The tokens that its user has created still work",
            LeftoverKind::Invitation => "The invitations that its user has created are still valid",
            LeftoverKind::Laptop => "The people whom its user has invited still have access",
            LeftoverKind::Other(_) => "It has also left these behind",
        };
        let rows = Vec::from_iter(same_kind.iter().map(|Leftover { name, command, .. }| {
            vec![format!("  {}", escaped(name)), escaped(command).into_owned()]
        }));

        text += &format!("\n{heading}. To end them:\n{}", output::columns(&rows).trim_end());
    }
    text
}

fn removal(change: &MachineChange) -> String {
    let name = escaped(&change.machine.name);
    let mut done = if change.changed {
        format!("Removed {name}.")
    } else {
        format!("{name} was already removed.")
    };
    done += &consequences(change);

    let advice = match change.machine.role {
        InvitationRole::Server => {
            "If you do not trust that machine, replace what every server knows:\n\n  \
             the gossip key       rutter keyring -install, -use and -remove\n  \
             the CA's root        rutter connect ca rotate -force-without-cross-signing\n  \
             the recovery secret  rutter operator recovery-secret -replace, on a server of each datacenter\n  \
             all other tokens     rutter acl token list\n  \
             the invitations      rutter invite list"
        }
        InvitationRole::Agent => {
            "If you do not trust that machine, replace the gossip key with `rutter keyring`, and any other token that was\n\
             used on it."
        }
        InvitationRole::Operator => {
            "If you do not trust its user, also check `rutter acl token list`. An operator can have read all other tokens and\n\
             the gossip key, and can have used them to create more."
        }
        _ => return done,
    };
    format!("{done}\n{advice}")
}

fn table(machines: &[Machine]) -> String {
    const COLUMNS: [&str; 6] = ["Name", "Role", "Status", "Grants", "Version", "Last contact"];
    let zone = TimeZone::system();

    let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
    for machine in machines {
        let last_contact = match &machine.last_contact {
            _ if machine.status == MachineStatus::Alive => "now".to_owned(),
            Some(time) => local_time::time(time, &zone),
            None => String::new(),
        };

        let mut granted =
            if machine.has_record { grants(machine) } else { "(no record)".to_owned() };
        if let Some(time) = &machine.expires {
            granted =
                format!("{granted} until {}", local_time::time(time, &zone)).trim().to_owned();
        }

        let name = escaped(&machine.name).into_owned();
        let version = escaped(&machine.version).into_owned();
        let cells = [
            name,
            machine.role.to_string(),
            machine.status.to_string(),
            granted,
            version,
            last_contact,
        ];
        rows.push(cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }).to_vec());
    }
    output::columns(&rows)
}

fn grants(machine: &Machine) -> String {
    let mut parts = Vec::from_iter(machine.services.iter().map(|name| format!("service={name}")));
    parts.extend(machine.policies.iter().map(|name| format!("policy={name}")));
    parts.extend(machine.groups.iter().map(|name| format!("group={name}")));

    if machine.load_balancer {
        parts.push("load-balancer".to_owned());
    }
    escaped(&parts.join(",")).into_owned()
}
