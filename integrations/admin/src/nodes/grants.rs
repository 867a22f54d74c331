//! `/v1/rutter/grants/NAME`: gives a machine services, policies and groups, and takes them away.

use super::instances::Instances;
use super::leftovers;
use super::list::Roster;
use super::{Amended, amend, rights};
use crate::invitations::log_time;
use api::{MachineChange, MachineRights};
use catalog::View;
use catalog::acl::machines::{Machine, Mint};
use catalog::acl::{Access, Resource};
use model::acl::{Admission, GLOBAL_MANAGEMENT, InvitedRole, Right, TokenPurpose};
use model::{Instance, Tenant};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use uuid::Uuid;

/// The most services and policies of one machine. Each is a link in two of its tokens.
const MAX_RIGHTS: usize = 1024;

/// `PUT :name`.
pub async fn grant(mut call: Call) -> Result<Answer, Problem> {
    let request = Request::read(&mut call).await?;
    if request.named.load_balancer {
        return Err(Problem::bad(
            "only an invitation makes a load balancer; run `rutter invite -load-balancer`",
        ));
    }
    let datacenter = call.context.datacenters.own();

    let amended = amend(&call, |view, now| {
        let rights = request.rights(view)?;
        let record = request.admitted(&call, view)?;
        let machine = Machine::new(view, &record);
        check_grant(machine, &rights)?;

        // All tokens of a machine belong to the datacenter that has admitted it.
        let home = machine.tokens().next().map_or("", |held| held.token.home.as_str());
        Ok(Some(machine.grant(&rights, Mint { datacenter, home, now, random_id: &Uuid::new_v4 })))
    });
    let amended = amended.await?;

    Ok(Answer::json(&request.result(&call, &amended)?))
}

/// `DELETE :name`. The machine's instances of the services that it loses are deregistered.
pub async fn revoke(mut call: Call) -> Result<Answer, Problem> {
    let request = Request::read(&mut call).await?;
    if request.named.load_balancer {
        return end_load_balancer(&call, &request).await;
    }

    let amended = amend(&call, |view, now| {
        let rights = request.rights(view)?;
        let record = request.admitted(&call, view)?;
        check_revocation(&record, &rights)?;
        Ok(Some(Machine::new(view, &record).revoke(&rights, now)))
    });
    let amended = amended.await?;

    let view = &amended.after;
    let rights = request.rights(view)?;
    let record = request.admitted(&call, view)?;
    let machine = Machine::new(view, &record);

    let mut result = request.result(&call, &amended)?;
    result.warnings = remaining_ways(&call, view, machine, &rights);

    // This does not depend on the machine's earlier tokens, so that a repeated request completes an interrupted one.
    let is_forbidden = |instance: &Instance| {
        let service = instance.service.as_str();
        rights.iter().any(|right| covers(view, right, service)) && !machine.registers(service)
    };
    let mut forbidden = Instances::of(view, &record);
    forbidden.retain(is_forbidden);

    forbidden.withdraw(&call, view, &mut result).await?;
    Ok(Answer::json(&result))
}

async fn end_load_balancer(call: &Call, request: &Request) -> Result<Answer, Problem> {
    if !is_only_load_balancer(&request.named) {
        return Err(Problem::bad("revoke the load balancer in a request of its own"));
    }

    let amended = amend(call, |view, now| {
        let record = request.admitted(call, view)?;
        Ok(record
            .grant
            .is_load_balancer
            .then(|| Machine::new(view, &record).end_load_balancer(now)))
    });
    Ok(Answer::json(&request.result(call, &amended.await?)?))
}

/// The machine and the rights that an operator has named.
struct Request {
    name: String,
    named: MachineRights,
}

impl Request {
    async fn read(call: &mut Call) -> Result<Request, Problem> {
        // The user of a node may give up its load balancer, which that user can stop anyway.
        let is_operator = call.authorizer().acl_write();
        Problem::unless(is_operator || is_from_user_of_node(call), "acl:write", "")?;
        let name = call.required_name("machine")?;

        let named: MachineRights = serde_json::from_slice(&call.body().await?)
            .map_err(|error| Problem::Decode(error.to_string()))?;
        Problem::unless(is_operator || is_only_load_balancer(&named), "acl:write", "")?;

        if named == MachineRights::default() {
            return Err(Problem::bad("name at least one service, policy or group"));
        }
        Ok(Request { name, named })
    }

    fn rights(&self, view: &View) -> Result<Vec<Right>, Problem> {
        let mut rights = rights::parse(view, &self.named.services, &self.named.policies)?;

        for name in &self.named.groups {
            rights.push(Right::Group(crate::routes::parse(name)?));
        }
        Ok(rights)
    }

    /// The machine's record, unless it has none or its access has ended.
    fn admitted(&self, call: &Call, view: &View) -> Result<Admission, Problem> {
        let roster = Roster::of(call, view);
        let record = roster.find(&self.name)?;
        let name = &self.name;

        if roster.stored(&record).is_none() {
            return Err(Problem::Bad(format!(
                "{name} was set up by hand, so the servers do not know its tokens; nothing changed. Change them with \
                 `rutter acl token update`"
            )));
        }
        if record.end.is_some() {
            return Err(Problem::Bad(format!(
                "{name} was removed or reset, and has no access; nothing changed. To admit it again, run `rutter invite`"
            )));
        }
        Ok(record)
    }

    fn result(
        &self,
        call: &Call,
        Amended { before, after }: &Amended,
    ) -> Result<MachineChange, Problem> {
        let old = self.admitted(call, before)?;
        let new = self.admitted(call, after)?;

        Ok(MachineChange {
            changed: !has_same_rights(Machine::new(before, &old), Machine::new(after, &new)),
            machine: Roster::of(call, after).describe(&new),
            ..MachineChange::default()
        })
    }
}

/// Whether the request has the token of the user of the node that it names.
fn is_from_user_of_node(call: &Call) -> bool {
    let view = call.here().reader.view();
    let user = Machine::node(&view, &call.name()).and_then(|it| it.token(TokenPurpose::User));

    user.is_some_and(|held| call.authorizer().accessor() == Some(held.token.accessor))
}

fn is_only_load_balancer(named: &MachineRights) -> bool {
    *named == MachineRights { load_balancer: true, ..MachineRights::default() }
}

fn has_same_rights(old: Machine<'_>, new: Machine<'_>) -> bool {
    old.tokens().map(|held| &held.token.links).eq(new.tokens().map(|held| &held.token.links))
        && old.groups() == new.groups()
}

fn check_grant(machine: Machine<'_>, rights: &[Right]) -> Result<(), Problem> {
    let name = &machine.record.name;

    // A grant must not readmit a machine whose tokens an operator has deleted.
    let identity = match machine.record.grant.role {
        InvitedRole::Agent => machine.token(TokenPurpose::Agent),
        _ => machine.tokens().next(),
    };
    if identity.is_none() {
        return Err(Problem::Bad(format!(
            "the tokens of {name} were deleted or have expired; nothing changed. Run `rutter join` there with a valid \
             invitation"
        )));
    }

    let names_service = rights.iter().any(|right| matches!(right, Right::Service(_)));
    if names_service && machine.record.grant.role == InvitedRole::Operator {
        return Err(Problem::Bad(format!(
            "{name} is an operator, and may already register every service; nothing changed"
        )));
    }

    let names_group = rights.iter().any(|right| matches!(right, Right::Group(_)));
    if names_group && machine.token(TokenPurpose::LoadBalancer).is_none() {
        return Err(Problem::Bad(format!(
            "{name} is no load balancer, so it needs no keys of sites; nothing changed. To make it one, run `rutter \
             invite -load-balancer`, and `rutter join` there"
        )));
    }

    let mut all = machine.rights();
    all.extend(rights.iter().cloned());
    if all.len() > MAX_RIGHTS {
        return Err(Problem::Bad(format!(
            "a machine has at most {MAX_RIGHTS} services, policies and groups; nothing changed. Grant one policy for many services"
        )));
    }
    Ok(())
}

/// What a role brings is no grant. Without it, an operator would lock itself out, and still be listed as an operator.
fn check_revocation(record: &Admission, rights: &[Right]) -> Result<(), Problem> {
    let manages = matches!(record.grant.role, InvitedRole::Server | InvitedRole::Operator);
    let of_role = if manages { Some(GLOBAL_MANAGEMENT) } else { record.policy };

    if of_role.is_some_and(|id| rights.contains(&Right::Policy(id))) {
        return Err(Problem::Bad(format!(
            "that policy comes with the role of {name}; nothing changed. Run `rutter nodes remove {name}`, and invite \
             the machine again with a narrower role",
            name = record.name
        )));
    }
    Ok(())
}

/// Whether a right lets its holder register this service.
fn covers(view: &View, right: &Right, service: &str) -> bool {
    let service = service.to_lowercase();

    match right {
        Right::Service(name) => {
            service.strip_suffix("-sidecar-proxy").unwrap_or(&service) == name.as_str()
                || *name == *service
        }
        Right::Policy(id) => {
            let Some(rules) = view.acl(Tenant::DEFAULT).rules(*id) else { return false };
            let exact = rules.exact(Resource::Service, service.as_bytes());
            let rule =
                exact.or_else(|| rules.longest_prefix(Resource::Service, service.as_bytes()));

            rule.is_some_and(|rule| rule.access.includes(Access::Write))
        }
        Right::Group(_) => false,
    }
}

/// The ways in which the machine can still do what an operator has just revoked.
fn remaining_ways(
    call: &Call,
    view: &View,
    machine: Machine<'_>,
    revoked: &[Right],
) -> Vec<String> {
    let name = &machine.record.name;
    let mut warnings = Vec::new();

    if matches!(machine.record.grant.role, InvitedRole::Server | InvitedRole::Operator) {
        warnings.push(format!(
            "The user of {name} has a management token, which may still do everything."
        ));
    }

    for right in revoked {
        if let Right::Service(service) = right
            && machine.registers(service)
        {
            warnings
                .push(format!("{name} may still register {service}, through a policy or a role."));
        }
    }

    let is_revoked = |service: &str| revoked.iter().any(|right| covers(view, right, service));
    for token in leftovers::created_tokens(view, machine.record, log_time(call, view)) {
        if let Some(identity) = token.links.services.iter().find(|it| is_revoked(&it.name)) {
            warnings.push(format!(
                "A token that its user has created may still register {}. To end it, run `{}`.",
                identity.name,
                leftovers::deletion(token)
            ));
        }
    }

    let mut invitations = super::removal::valid_invitations(call, view, machine.record);
    invitations.retain(|it| it.grant.rights().any(|right| revoked.contains(&right)));

    for invitation in invitations {
        warnings.push(format!(
            "The invitation {id} is still valid, and grants the same to machines with other names. To prevent that, run \
             `rutter invite revoke {id}`.",
            id = invitation.id
        ));
    }
    warnings
}
