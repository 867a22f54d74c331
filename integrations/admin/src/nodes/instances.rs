//! The instances that a machine or its user has registered, and what becomes of them when its access ends.

use super::leftovers;
use crate::why::quoting::shell_word;
use api::{Leftover, LeftoverKind, MachineChange};
use catalog::{Command, GuestChange, NodeKey, View};
use model::acl::{Admission, InvitedRole};
use model::{Folded, Instance, Row, Tenant};
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// The most instances that one entry deregisters.
const DEREGISTERED_AT_ONCE: usize = 256;

/// The instances of one machine.
#[derive(Default)]
pub(super) struct Instances<'v> {
    /// Registered by its agent, on its own node.
    of_agent: Vec<&'v Row<Instance>>,
    /// Registered with its tokens in any other way.
    of_user: Vec<&'v Row<Instance>>,
    /// Operators register external databases, which must not go with the person who has typed the command.
    is_operator: bool,
}

impl<'v> Instances<'v> {
    /// Reads all instances of the catalog.
    pub fn of(view: &'v View, record: &Admission) -> Instances<'v> {
        let role = record.grant.role;
        let own_node = role.is_member().then(|| Folded::new(&record.name));
        let mut found = Instances {
            is_operator: matches!(role, InvitedRole::Server | InvitedRole::Operator),
            ..Instances::default()
        };

        let access = view.acl(Tenant::DEFAULT);
        for row in view.services(Tenant::DEFAULT).map(|all| all.value).unwrap_or_default() {
            let registrant = row.owner.as_agent().or_else(|| row.owner.as_source()?.node);

            if own_node.is_some() && registrant == own_node {
                found.of_agent.push(row);
            } else if leftovers::is_by(record, row.author.map(|author| access.principal(author))) {
                found.of_user.push(row);
            }
        }
        found
    }

    /// Keeps those that are to end.
    pub fn retain(&mut self, ends: impl Fn(&Instance) -> bool) {
        self.of_agent.retain(|row| ends(row));
        self.of_user.retain(|row| ends(row));
    }

    /// Leaves out those on the machine's own node, which the leader removes together with that node.
    pub fn without_own_node(mut self, record: &Admission) -> Instances<'v> {
        if record.grant.role.is_member() {
            self.retain(|instance| !Folded::same(instance.node.as_str(), &record.name));
        }
        self
    }

    /// Deregisters them, or lists them if they are an operator's, and reports that in `result`.
    pub async fn withdraw(
        mut self,
        call: &Call,
        view: &View,
        result: &mut MachineChange,
    ) -> Result<(), Problem> {
        if self.is_operator {
            let listed = self.of_user.drain(..).map(leftover);
            leftovers::report(result, LeftoverKind::Instance, listed.collect());
        }

        let all = [&self.of_agent[..], &self.of_user].concat();
        result.warnings.extend(lost_routes(call, view, &all)?);
        result.deregistered = all.iter().map(|row| row.id.to_string()).collect();

        // If a program has registered one of these with a token of its own, the agent puts the instance back.
        let mut removals = Vec::from_iter(self.of_agent.into_iter().map(removal));
        for row in self.of_user {
            removals.extend(release(call, view, row).await?);
        }

        // `acl:write` can create any token, so it needs no further permission for this.
        let unchecked = View::default().authorizer(&catalog::Token::default());
        for some in removals.chunks(DEREGISTERED_AT_ONCE) {
            call.write(call.here(), &unchecked, some.to_vec(), "").await?;
        }
        Ok(())
    }
}

/// Makes the agent that has a registration forget it, where that is possible. Returns what is left to write.
async fn release(
    call: &Call,
    view: &View,
    row: &Row<Instance>,
) -> Result<Option<Command>, Problem> {
    if row.owner.as_agent() == Some(call.context.identity.node_name.fold()) {
        call.context.registrar.deregister(row.id.clone(), call.author()).await?;
        return Ok(None);
    }

    let key = NodeKey::new(Tenant::DEFAULT, &row.node).instance(&row.id);
    Ok(Some(match view.guest(&key) {
        Some(guest) if !guest.is_released => {
            Command::Guest(row.node.clone(), row.id.clone(), GuestChange::Release)
        }
        // An agent that still has the registration cannot write it again with that token.
        _ => removal(row),
    }))
}

fn removal(row: &Row<Instance>) -> Command {
    Command::RemoveInstance(row.node.clone(), row.id.clone())
}

fn leftover(row: &Row<Instance>) -> Leftover {
    let node = shell_word(row.node.as_str());
    let id = shell_word(row.id.as_str());

    let command = match row.owner.as_agent() {
        Some(_) => format!("rutter services deregister -id={id}  # on {node}"),
        None => format!("rutter services deregister -node={node} -id={id}"),
    };
    Leftover {
        kind: LeftoverKind::Instance,
        name: format!("{}@{}", row.service, row.node),
        command,
    }
}

/// A sentence for each route that has no healthy instance without these.
fn lost_routes(
    call: &Call,
    view: &View,
    instances: &[&Row<Instance>],
) -> Result<Vec<String>, Problem> {
    let permissions = call.authorizer();
    let services = instances.iter().map(|instance| instance.service.fold()).collect();
    let goes =
        |other: &Instance| instances.iter().any(|it| it.node == other.node && it.id == other.id);

    let lost =
        crate::routes::withdrawal::routes_without(view, permissions.tenant(), services, goes)?;
    let effect = rutter_http::effect::describe(&lost, &permissions, |_| false);
    Ok(effect.consequences.into_iter().map(|consequence| consequence.text).collect())
}
