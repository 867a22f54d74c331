//! The check with which the leader goes on withholding a source's instance after the failure of its node has ended.
//!
//! An agent vouches only for its own rows. While its node had failed, the instances of a source on that node were withheld
//! too, and they may have ended since. Only the source can tell. If nobody reads the source at that moment, the end of the
//! failure would bring dead instances back. So they get this check first, and lose it when their source is current again.

use crate::assessment::role::{CheckRole, id_for_leader};
use crate::why::{LIVENESS, is_agent_down};
use crate::{Command, IfCached, NodeKey, View};
use model::{Check, CheckId, Instance, NodeName, Owner, Row, Status, Tenant, Text};

/// Why an instance may have ended. It decides how long the instance waits for its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// The same agent is back. Usually only the agent was away, so the instance waits for a limited time.
    AgentReturned,
    /// The node was removed, or another machine has its name. The instance waits until its source is read.
    MachineGone,
}

impl Doubt {
    pub(crate) const ALL: [Doubt; 2] = [Doubt::AgentReturned, Doubt::MachineGone];

    /// Follows the id of the instance in the id of its check.
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Doubt::AgentReturned => ":agent-returned",
            Doubt::MachineGone => ":machine-gone",
        }
    }

    fn check(self, id: CheckId, instance: &Row<Instance>) -> Check {
        let event = match self {
            Doubt::AgentReturned => "its node has just returned from a failure",
            Doubt::MachineGone => "the machine on which it ran is gone",
        };
        let source = &instance.owner;

        Check {
            node: instance.node.clone(),
            id,
            name: Text::new("Source"),
            status: Status::Critical,
            output: format!(
                "{event}, and {source} has not confirmed it since; see `rutter sources`"
            )
            .into(),
            instance: instance.id.clone(),
            ..Check::default()
        }
    }
}

/// The commands that must come before the end of a node's failure. There are none if the node has not failed, so this
/// never withholds an instance that is being served.
pub fn doubts(
    view: &View,
    node: &NodeName,
    doubt: Doubt,
    is_current: impl Fn(&Owner) -> bool,
) -> IfCached<Vec<Command>> {
    let key = NodeKey::new(Tenant::DEFAULT, node);
    let liveness = view.check(&key.check(&CheckId::from(LIVENESS)))?;
    if !liveness.is_some_and(|check| is_agent_down(check)) {
        return Ok(Vec::new());
    }

    let mut commands = Vec::new();
    for instance in view.stored_on(&key)? {
        if !is_confirmed(view, instance, &is_current) {
            let id = id_for_leader(view, instance, doubt.suffix())?;
            commands.push(Command::PutCheck(Box::new(doubt.check(id, instance))));
        }
    }

    Ok(commands)
}

/// What is to be done about the checks of one node.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// The commands that remove the checks that are no longer needed.
    pub removals: Vec<Command>,
    /// Whether other checks stay, so that the node has to be reviewed again.
    pub is_waiting: bool,
}

/// Finds the checks of a node whose doubt is over. `has_waited` says whether the time for [`Doubt::AgentReturned`] is up.
pub fn review(
    view: &View,
    node: &NodeName,
    has_waited: bool,
    is_current: impl Fn(&Owner) -> bool,
) -> IfCached<Review> {
    let key = NodeKey::new(Tenant::DEFAULT, node);
    let mut review = Review::default();

    for check in view.checks_on(&key)?.value {
        let CheckRole::Unconfirmed(doubt) = CheckRole::of(check) else { continue };
        let Some(instance) = view.instance(&key.instance(&check.instance))? else { continue };

        let has_expired = has_waited && doubt == Doubt::AgentReturned;
        if has_expired || is_confirmed(view, instance, &is_current) {
            review.removals.push(Command::RemoveCheck(node.clone(), check.id.clone()));
        } else {
            review.is_waiting = true;
        }
    }

    Ok(review)
}

/// The node of each such check. A new leader continues from these.
pub fn nodes(view: &View) -> IfCached<impl Iterator<Item = &NodeName>> {
    let failing = view.failing_checks(Tenant::DEFAULT)?;
    let doubts = failing.filter(|check| matches!(CheckRole::of(check), CheckRole::Unconfirmed(_)));

    Ok(doubts.map(|check| &check.node))
}

/// Whether a current source lists the instance, or no source could ever confirm it.
///
/// For a task that Marathon and Mesos both list, one current source is enough, because its verdict counts for both rows.
fn is_confirmed(
    view: &View,
    instance: &Row<Instance>,
    is_current: impl Fn(&Owner) -> bool,
) -> bool {
    if !instance.owner.is_source_of_cluster() {
        return true;
    }

    // The loss guard keeps rows that their source no longer lists.
    let is_listed = |row: &Row<Instance>| {
        let key = NodeKey::new(Tenant::DEFAULT, &row.node).instance(&row.id);
        is_current(&row.owner) && !view.state().holds.contains_key(&key)
    };

    let other_row = view.state().other_row(Tenant::DEFAULT, instance);
    is_listed(instance) || other_row.is_some_and(|row| is_listed(row))
}
