//! `rutter invite`: creates, lists and revokes invitations. Only the invitation goes to standard output.

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::output;
use super::requests::{Common, cannot};
use super::{local_time, status};
use api::{CreatedInvitation, InvitationRequest, InvitationRole};
use clap::{Args, Subcommand};
use client::{ClientError, Query, Typed, path};
use http::Method;
use jiff::tz::TimeZone;
use server::joining::Invitation;

const PATH: &str = "/v1/rutter/invitations";

/// Creates, lists or revokes invitations.
#[derive(Args)]
#[command(
    args_conflicts_with_subcommands = true,
    long_about = "Prints an invitation, with which `rutter join` adds a machine to this secured cluster. By default it \
                  admits one client agent within an hour. Treat it like a password.",
    after_help = "Examples:\n  $ rutter invite -server -uses=2\n  $ rutter invite -service=web -proxy\n  \
                  $ rutter invite -service=web -uses=unlimited -ttl=2160h\n  $ rutter invite -datacenter=paris\n  \
                  $ rutter invite -load-balancer\n  $ rutter invite -user -policy=settings -access-ttl=8h\n  \
                  $ rutter invite list"
)]
pub struct Invite {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    create: Create,
}

#[derive(Subcommand)]
enum Action {
    /// List the invitations, without their secrets
    List(List),
    /// Make an invitation invalid
    Revoke(Revoke),
}

#[derive(Args)]
struct Create {
    /// Invite servers
    #[arg(long)]
    server: bool,
    /// Give a machine without an agent, such as a laptop, a management token
    #[arg(long, conflicts_with_all = ["server", "service", "load_balancer"])]
    operator: bool,
    /// Let a machine without an agent, such as a laptop or a CI job, read services and nodes
    #[arg(long, conflicts_with_all = ["server", "operator", "datacenter", "load_balancer"])]
    user: bool,
    /// With -user or -operator: time from joining until the access ends; default: unlimited
    #[arg(long, value_name = "DURATION")]
    access_ttl: Option<String>,
    /// Invite the first server of a new datacenter with this name
    #[arg(long, value_name = "NAME", conflicts_with = "operator")]
    datacenter: Option<String>,
    /// Let the machines register this service; repeatable
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    service: Vec<String>,
    /// Give the machines this ACL policy; repeatable
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    policy: Vec<String>,
    /// Run HAProxy on the machines, and give them the private keys of their group's sites
    #[arg(long)]
    load_balancer: bool,
    /// With -load-balancer: the group that the machines serve; default: external
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Let programs on the machines reach every service port on 127.0.0.1, and the named virtual IPs
    #[arg(long, conflicts_with_all = ["operator", "user", "datacenter"])]
    proxy: bool,
    /// How many machines may join, or `unlimited`
    #[arg(long, value_name = "N", default_value = "1", value_parser = parse_uses)]
    uses: Uses,
    /// Time until the invitation expires, or `unlimited`
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    ttl: String,
    /// Where the machines reach the servers' port, in place of the servers' present addresses; repeatable
    #[arg(long, value_name = "HOST[:PORT]")]
    address: Vec<String>,
    /// What the invitation is for, as the list and the history show it
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter invite list")]
struct List {
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter invite revoke 5f0c2a9e41d7b386")]
struct Revoke {
    /// ID of the invitation, or the invitation itself
    id: String,
    #[command(flatten)]
    client: ClientFlags,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Uses {
    AtMost(u32),
    Unlimited,
}

fn parse_uses(text: &str) -> Result<Uses, &'static str> {
    match text.parse() {
        Ok(count @ 1..) => Ok(Uses::AtMost(count)),
        _ if text == "unlimited" => Ok(Uses::Unlimited),
        _ => Err("give a positive number, or `unlimited`"),
    }
}

impl Invite {
    /// Sends the request and prints its result.
    pub async fn run(self) -> Outcome {
        match self.action {
            None => self.create.run().await,
            Some(Action::List(list)) => list.run().await,
            Some(Action::Revoke(revoke)) => revoke.run().await,
        }
    }
}

impl Create {
    async fn run(self) -> Outcome {
        if self.group.is_some() && !self.load_balancer {
            return Err("-group applies only to a load balancer; add -load-balancer".into());
        }

        let role = if self.datacenter.is_some() {
            InvitationRole::Datacenter
        } else if self.server {
            InvitationRole::Server
        } else if self.operator {
            InvitationRole::Operator
        } else if self.user {
            InvitationRole::User
        } else {
            InvitationRole::Agent
        };
        let request = InvitationRequest {
            role,
            datacenter: self.datacenter,
            services: self.service,
            policies: self.policy,
            access_ttl: self.access_ttl,
            load_balancer: self.load_balancer,
            // A server of version 0.3 grants the default group, but refuses the field that names it.
            group: self.group.filter(|group| group != api::INVITED_GROUP),
            hardened: self.load_balancer,
            proxy: self.proxy,
            max_uses: if let Uses::AtMost(count) = self.uses { Some(count) } else { None },
            unlimited_uses: self.uses == Uses::Unlimited,
            ttl: Some(self.ttl),
            addresses: self.address,
            description: self.description.unwrap_or_default(),
        };

        let body = serde_json::json!(request).to_string();
        let response = self.common.client()?.request(Method::POST, PATH, &Query::new(), body).await;
        let created: Typed<CreatedInvitation> = match response.and_then(|it| it.typed()) {
            Ok(created) => created,
            // The status is that of any invalid request, so the hint cannot be certain.
            Err(error @ ClientError::ErrorStatus { code: 400, .. }) if request.group.is_some() => {
                return Err(format!(
                    "cannot create the invitation: {}\nA server of version 0.3 does not know -group; upgrade it.",
                    status::reason(error)
                )
                .into());
            }
            Err(error) => return Err(cannot("create the invitation")(error)),
        };

        let CreatedInvitation { text, proxy, invitation } = &created.body;
        let mut granted = grants(invitation);
        if *proxy {
            granted += ",proxy";
        }

        self.common.format.print(&created.json, || text.clone())?;
        output::eprint(&format!(
            "Created invitation {} (grants: {}; uses: {}; expires: {}).\nOn the new machine, run: rutter join INVITATION",
            invitation.id,
            granted,
            max_uses(invitation),
            expiry(invitation)
        ));
        Ok(())
    }
}

impl List {
    async fn run(self) -> Outcome {
        let listed =
            self.common.client()?.get_typed::<Vec<api::Invitation>>(PATH, &Query::new()).await;
        let listed = listed.map_err(cannot("list the invitations"))?;

        self.common.format.print(&listed.json, || table(&listed.body))
    }
}

impl Revoke {
    async fn run(self) -> Outcome {
        // Only the ID is sent, because the path of a request is logged.
        let id = if Invitation::is_meant(std::slice::from_ref(&self.id)) {
            let invitation = Invitation::parse(&self.id);
            invitation.map_err(|error| format!("Nothing was revoked: {error}"))?.id.to_string()
        } else {
            self.id.trim().to_owned()
        };

        let path = path("/v1/rutter/invitations/", &id);
        let revoked = self.client.client()?.request(Method::DELETE, &path, &Query::new(), "").await;
        revoked.map_err(cannot("revoke the invitation"))?;

        output::print(&format!(
            "Revoked invitation {id}. Machines that have already joined keep their access."
        ));
        Ok(())
    }
}

fn table(invitations: &[api::Invitation]) -> String {
    const COLUMNS: [&str; 7] =
        ["ID", "Status", "Grants", "Uses", "Expires", "Last used by", "Description"];
    if invitations.is_empty() {
        return "There are no invitations".to_owned();
    }

    let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
    for invitation in invitations {
        rows.push(vec![
            invitation.id.clone(),
            invitation.status.to_string(),
            grants(invitation),
            format!("{}/{}", invitation.uses, max_uses(invitation)),
            expiry(invitation),
            output::escaped(&invitation.last_used_by).into_owned(),
            output::escaped(&invitation.description).into_owned(),
        ]);
    }
    output::columns(&rows)
}

fn grants(invitation: &api::Invitation) -> String {
    if let Some(name) = &invitation.datacenter {
        return format!("datacenter={name}");
    }

    let mut parts = vec![invitation.role.to_string()];

    parts.extend(invitation.services.iter().map(|name| format!("service={name}")));
    parts
        .extend(invitation.policies.iter().map(|name| format!("policy={}", output::escaped(name))));
    if invitation.load_balancer {
        parts.push("load-balancer".to_owned());
    }
    parts.extend(invitation.groups.iter().map(|name| format!("group={}", output::escaped(name))));
    parts.extend(invitation.access_ttl.iter().map(|ttl| format!("access-ttl={ttl}")));
    parts.join(",")
}

fn max_uses(invitation: &api::Invitation) -> String {
    invitation.max_uses.map_or_else(|| "unlimited".to_owned(), |count| count.to_string())
}

fn expiry(invitation: &api::Invitation) -> String {
    match &invitation.expires {
        Some(time) => local_time::time(time, &TimeZone::system()),
        None => "never".to_owned(),
    }
}
