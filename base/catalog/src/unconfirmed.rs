//! The check with which the leader goes on withholding a source's instance after the failure of its node has ended.
//!
//! An agent vouches only for its own rows. While its node had failed, the instances of a source on that node were withheld
//! too, and they may have ended since. Only the source can tell. If nobody reads the source at that moment, the end of the
//! failure would bring dead instances back. So they get this check first, and lose it when their source is current again.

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
    /// What this check doubts; `None` for any other kind of check.
    pub fn of(check: &Check) -> Option<Doubt> {
        let suffix = check.id.as_str().strip_prefix(check.instance.as_str())?;

        [Doubt::AgentReturned, Doubt::MachineGone]
            .into_iter()
            .find(|doubt| doubt.suffix() == suffix)
    }

    /// Follows the id of the instance in the id of its check.
    fn suffix(self) -> &'static str {
        match self {
            Doubt::AgentReturned => ":agent-returned",
            Doubt::MachineGone => ":machine-gone",
        }
    }

    fn check(self, instance: &Row<Instance>) -> Check {
        let event = match self {
            Doubt::AgentReturned => "its node has just returned from a failure",
            Doubt::MachineGone => "the machine on which it ran is gone",
        };
        let source = &instance.owner;

        Check {
            node: instance.node.clone(),
            id: CheckId::new(format!("{}{}", instance.id, self.suffix())),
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

/// Whether this is such a check. Whoever treats a dead agent's tasks as a last resort must treat these the same.
pub fn is_unconfirmed(check: &Check) -> bool {
    check.status == Status::Critical && Doubt::of(check).is_some()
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

    let instances = view.instances_on(&key)?.into_iter();
    let unconfirmed = instances.filter(|instance| !is_confirmed(view, instance, &is_current));

    Ok(unconfirmed.map(|instance| Command::PutCheck(Box::new(doubt.check(instance)))).collect())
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
        let Some(doubt) = of_leader(check) else { continue };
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

    Ok(failing.filter(|check| of_leader(check).is_some()).map(|check| &check.node))
}

/// A client may give its own check any id, and the leader must leave that check alone.
fn of_leader(check: &Row<Check>) -> Option<Doubt> {
    if check.owner == Owner::leader() { Doubt::of(check) } else { None }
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
