//! Decides which instances a response contains, and why others are withheld.
//!
//! DNS builds its records with a [`Judge`], and the HTTP APIs filter with the same [`Terms`], so an
//! explanation always agrees with the response. Permissions are not checked here: callers check the
//! authorizer first, and explain only rows that the token may read.
//!
//! | stage | withheld because of | causes |
//! |---|---|---|
//! | 1 | maintenance of the node or the instance | [`Cause::NodeMaintenance`], [`Cause::Maintenance`] |
//! | 1 | an operator drains the instance | [`Cause::Draining`] |
//! | 1 | the instance flaps | [`Cause::Flapping`] |
//! | 2 | health of the node, then of the instance | [`Cause::NodeCheck`], [`Cause::Check`] |
//! | 3 | the phase that its source reports | [`Cause::Phase`] |
//! | 4 | the requested tag or named port | [`Cause::Tag`], [`Cause::Port`] |
//! | 4 | the other conditions of a prepared query | [`Cause::Unselected`] |
//! | 5 | the requested record type | [`Cause::Address`], [`Cause::NodeAddress`], [`Cause::HostName`] |
//! | 6 | enough instances are in the preferred availability zone | [`Cause::Far`] |
//!
//! The first three are evaluated when a row changes, the others for each request.

mod cause;
mod judge;
mod nearness;
mod remedy;
mod traces;

pub use algorithms::spelling::names::nearest;
pub use cause::{Cause, Family};
pub use judge::{Causes, Judge, MAX_CAUSES, MAX_EXPLAINED};
pub use nearness::{FAR_PRIORITY, Nearness, Preference};
pub use remedy::Remedy;
pub use traces::{Gone, Trace};

use crate::{Health, View};
use model::{Check, Folded, Instance, Phase, Status, Tenant, Text, escaped};

/// The conditions that an instance must meet to be in a response.
///
/// They are the fast form of Consul's [policies](crate::assessment::policy), and must be changed together with those.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terms {
    /// The worst health that an instance may have.
    pub worst: Health,
    /// Whether the instance must be running, according to its source (invariant 1).
    pub running: bool,
    /// The tags that the instance must have. No instance has an empty tag.
    pub tags: Vec<Folded>,
}

impl Terms {
    /// The conditions for DNS. It checks tags later, for each query.
    pub fn dns(only_passing: bool) -> Terms {
        let worst = if only_passing { Health::Passing } else { Health::Warning };
        Terms { worst, running: true, tags: Vec::new() }
    }

    /// The health of an instance that meets the conditions; `None` for others. If every health is
    /// accepted, the result is [`Health::Critical`] and no check is read.
    pub fn admit(&self, view: &View, tenant: Tenant, instance: &Instance) -> Option<Health> {
        let runs = !self.running || instance.phase == Phase::Running;
        if !runs || !self.tags.iter().all(|tag| has_tag(instance, tag)) {
            return None;
        }
        if self.worst == Health::Critical {
            return Some(Health::Critical);
        }
        Some(view.health(tenant, instance)).filter(|health| *health <= self.worst)
    }
}

/// Whether an instance has a tag, ignoring case.
pub fn has_tag(instance: &Instance, tag: &Folded) -> bool {
    !tag.is_empty() && instance.tags.iter().any(|own| Folded::new(own) == *tag)
}

/// The maximum length in bytes of the text about a withheld instance, because DNS responses contain it.
pub const MAX_SENTENCE: usize = 120;

/// A text that says which instance is withheld, and why; for DNS responses and explanations. Terminal
/// controls are escaped, because names and ids can contain any character.
pub fn sentence(instance: &Instance, cause: &Cause) -> String {
    let text = format!("{} on {}: {cause}", instance.id, instance.node);
    let mut text = escaped(&text).into_owned();
    if text.len() > MAX_SENTENCE {
        text.truncate(text.floor_char_boundary(MAX_SENTENCE - 3));
        text.push('…');
    }
    text
}

/// The id of the check with which the leader records whether the agent of a node is alive.
pub const LIVENESS: &str = "serfHealth";

/// Whether a check says that the agent of its node has died.
pub fn is_agent_down(check: &Check) -> bool {
    check.status == Status::Critical && check.instance.is_empty() && check.id.as_str() == LIVENESS
}

/// The tag of an instance that is most similar to a requested one.
fn meant(tag: &str, tags: &[Text]) -> Option<Text> {
    nearest(tag, tags.iter().map(Text::as_str)).map(Text::new)
}

#[cfg(test)]
mod tests;
