//! `/v1/rutter/nodes`: joins the records of machines with what gossip knows, and finds a machine by its name.

use super::rights;
use crate::invitations::log_time;
use api::{InvitationRole, MachineStatus};
use catalog::acl::machines::Machine;
use catalog::timeline::{Subject, Version};
use catalog::why::LIVENESS;
use catalog::{NodeKey, View};
use consul_api::members;
use model::acl::{
    Admission, EndCause, GLOBAL_MANAGEMENT, Grant, InvitationId, InvitedRole, Kind, TokenPurpose,
};
use model::{Folded, Index, Tenant, Timestamp};
use rutter_core::{Consistency, Member, MemberStatus};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::time_text;
use std::collections::BTreeMap;

const TENANT: Tenant = Tenant::DEFAULT;

/// The digits of a laptop's ID that follow its name, where that name is not unique.
const ID_DIGITS: usize = 8;

/// `GET`: all machines by name. Those whose access has ended are listed only with `?all`.
pub async fn list(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().acl_read(), "acl:read", "")?;
    let view = call.here().reader.current(Consistency::Default).await?;
    let roster = Roster::of(&call, &view);

    let mut records = Vec::from_iter(roster.records().cloned());
    if !crate::agents::flag(&call, "all")? {
        records.retain(|record| roster.has_access(record));
    }

    let unrecorded = roster.members.values().filter(|it| it.status != MemberStatus::Left);
    let unrecorded = unrecorded.filter(|it| roster.record_of_member(it).is_none());
    records.extend(unrecorded.map(stand_in));

    let mut machines = Vec::from_iter(records.iter().map(|record| roster.describe(record)));
    machines.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Answer::json(&machines))
}

/// The machines in one view.
pub(super) struct Roster<'v> {
    view: &'v View,
    members: BTreeMap<Folded, Member>,
    /// How many machines with access have each name.
    namesakes: BTreeMap<Folded, usize>,
    now: Timestamp,
}

impl<'v> Roster<'v> {
    pub fn of(call: &Call, view: &'v View) -> Roster<'v> {
        let members = members::of_datacenter(&call.context).into_iter();
        let mut roster = Roster {
            view,
            members: members.map(|member| (Folded::new(&member.name), member)).collect(),
            namesakes: BTreeMap::new(),
            now: log_time(call, view),
        };

        let mut namesakes = BTreeMap::new();
        for record in roster.records().filter(|record| roster.has_access(record)) {
            *namesakes.entry(Folded::new(&record.name)).or_default() += 1;
        }
        roster.namesakes = namesakes;
        roster
    }

    /// The founder of a datacenter is listed there, as a server.
    fn records(&self) -> impl Iterator<Item = &'v Admission> + use<'v> {
        let all = self.view.acl(TENANT).all(Kind::Admission).filter_map(|row| row.admission());
        all.filter(|record| record.grant.role != InvitedRole::Datacenter)
    }

    fn has_access(&self, record: &Admission) -> bool {
        let mut tokens = Machine::new(self.view, record).tokens();

        record.end.is_none()
            && (record.grant.role.is_member()
                || tokens.any(|held| held.token.expires.is_none_or(|end| self.now < end)))
    }

    /// The member that gossip knows under a node's name.
    pub fn member(&self, record: &Admission) -> Option<&Member> {
        if !record.grant.role.is_member() {
            return None;
        }
        self.members.get(&Folded::new(&record.name))
    }

    /// A machine that was set up by hand may have taken the name of a machine that was reset.
    fn record_of_member(&self, member: &Member) -> Option<&'v Admission> {
        let record = self.view.acl(TENANT).admission(&member.name)?;
        let is_former = record.end.is_some() && member.status != MemberStatus::Left;

        if is_former { None } else { Some(record) }
    }

    /// The record of the machine that an operator has named, or a stand-in for a node without a record.
    pub fn find(&self, name: &str) -> Result<Admission, Problem> {
        let member = self.members.get(&Folded::new(name));
        let node = match member {
            Some(member) => {
                Some(self.record_of_member(member).cloned().unwrap_or_else(|| stand_in(member)))
            }
            None => self.view.acl(TENANT).admission(name).cloned(),
        };

        let is_meant =
            |it: &&Admission| Folded::same(&it.name, name) || Folded::same(&with_id(it), name);
        let laptops = Vec::from_iter(self.view.acl(TENANT).remote_admissions().filter(is_meant));
        let active = Vec::from_iter(laptops.iter().filter(|it| self.has_access(it)));

        match (node, &active[..]) {
            // A repeated removal must not go on to a laptop of the same name.
            (Some(node), _) => Ok(node),
            (None, [only]) => Ok((**only).clone()),
            (None, []) => {
                let newest = laptops.iter().max_by_key(|it| it.created);
                newest.map(|it| (*it).clone()).ok_or_else(|| {
                    Problem::Absent(format!(
                        "no machine is named {name:?}; `rutter nodes list` shows the names"
                    ))
                })
            }
            (None, several) => Err(Problem::Bad(format!(
                "several machines are named {name:?}, and nothing changed; name one of these: {}",
                Vec::from_iter(several.iter().map(|it| with_id(it))).join(", ")
            ))),
        }
    }

    /// The stored version of a record; `None` for a stand-in.
    pub fn stored(&self, record: &Admission) -> Option<&'v Admission> {
        let stored = self.view.acl(TENANT).get(record.key())?.admission()?;
        (stored.created == record.created).then_some(stored)
    }

    pub fn describe(&self, record: &Admission) -> api::Machine {
        let machine = Machine::new(self.view, record);
        let member = self.member(record);
        let contact = record.contact.as_ref();
        let version =
            member.and_then(|it| it.version.clone()).or(contact.map(|it| it.version.to_string()));
        let expires = machine.token(TokenPurpose::User).and_then(|held| held.token.expires);

        api::Machine {
            name: self.name(record),
            role: role(machine),
            status: self.status(record),
            services: machine.services().iter().map(ToString::to_string).collect(),
            policies: rights::policy_names(self.view, machine.rights()),
            groups: machine.groups().iter().map(ToString::to_string).collect(),
            load_balancer: machine.token(TokenPurpose::LoadBalancer).is_some(),
            version: version.unwrap_or_default(),
            last_contact: self.last_contact(record).map(time_text),
            expires: expires.map(time_text),
            invitation: (record.invitation != InvitationId::default())
                .then(|| record.invitation.to_string()),
            has_record: self.stored(record).is_some(),
        }
    }

    fn name(&self, record: &Admission) -> String {
        let name = Folded::new(&record.name);
        let others =
            self.namesakes.get(&name).copied().unwrap_or(0) - usize::from(self.is_counted(record));
        let is_of_node = self.members.contains_key(&name)
            || self.view.acl(TENANT).admission(&record.name).is_some();

        if record.grant.role.is_remote() && (others > 0 || is_of_node) {
            with_id(record)
        } else {
            record.name.to_string()
        }
    }

    fn is_counted(&self, record: &Admission) -> bool {
        self.stored(record).is_some_and(|stored| self.has_access(stored))
    }

    fn status(&self, record: &Admission) -> MachineStatus {
        match record.end.map(|end| end.cause) {
            Some(EndCause::Removed) => return MachineStatus::Removed,
            Some(EndCause::Retired) => return MachineStatus::Left,
            Some(EndCause::Absent) => return MachineStatus::Expired,
            None => {}
        }

        match self.member(record).map(|member| member.status) {
            Some(MemberStatus::Alive | MemberStatus::Leaving) => MachineStatus::Alive,
            Some(MemberStatus::Failed) => MachineStatus::Failed,
            Some(MemberStatus::Left) => MachineStatus::Left,
            None if record.grant.role.is_member() => MachineStatus::Absent,
            None if self.has_access(record) => MachineStatus::Active,
            None => MachineStatus::Expired,
        }
    }

    fn last_contact(&self, record: &Admission) -> Option<Timestamp> {
        if record.grant.role.is_remote() {
            return record.contact.as_ref().map(|contact| contact.time);
        }
        if self.status(record) == MachineStatus::Alive {
            return Some(self.now);
        }

        // The leader has marked the node as failed, or removed it, within seconds of the last contact.
        let node = Subject::Node(NodeKey::new(TENANT, &record.name.as_str().into()));
        let mut changes = self.view.changes_of(&node, Index(0)).ok()?;
        let of_liveness = changes.find(
            |it| matches!(it.latest(), Version::Check(check) if check.id.as_str() == LIVENESS),
        );

        let time = of_liveness.map(|change| change.entry.time).or(record.absent_since)?;

        // A restore brings the rows of a former node back for a moment.
        Some(record.end.map_or(time, |end| end.time.min(time)))
    }
}

/// A laptop that has once joined as an operator keeps that token, whatever invitation it has redeemed since.
fn role(machine: Machine<'_>) -> InvitationRole {
    let manages =
        || machine.tokens().any(|it| it.token.links.policies.contains(&GLOBAL_MANAGEMENT));

    if machine.record.grant.role == InvitedRole::User && manages() {
        return InvitationRole::Operator;
    }
    machine.record.grant.role.as_str().into()
}

fn with_id(record: &Admission) -> String {
    format!("{}@{}", record.name, &record.remote_id()[..ID_DIGITS])
}

/// A record without tokens for a node that was set up by hand.
fn stand_in(member: &Member) -> Admission {
    let role = if members::is_server(member) { InvitedRole::Server } else { InvitedRole::Agent };

    Admission {
        name: member.name.as_str().into(),
        grant: Grant { role, ..Grant::default() },
        ..Admission::default()
    }
}
