//! The reasons for which an instance is withheld, and their texts.

use super::{Remedy, meant};
use crate::Health;
use crate::assessment::CheckRole;
use crate::damping;
use crate::ending::Ending;
use model::{Check, Instance, Phase, Row, Status, Text};
use std::fmt;
use std::sync::Arc;

/// A reason for which an instance is withheld from a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// Its node is in maintenance.
    NodeMaintenance(Arc<Row<Check>>),
    /// The instance is in maintenance.
    Maintenance(Arc<Row<Check>>),
    /// An operator drains the instance.
    Draining(Arc<Row<Check>>),
    /// It has failed and recovered too often.
    Flapping(Arc<Row<Check>>),
    /// The status of a check of its node is worse than accepted.
    NodeCheck(Arc<Row<Check>>),
    /// The status of one of its own checks is worse than accepted.
    Check(Arc<Row<Check>>),
    /// Its source reports that it is not running.
    Phase(Phase),
    /// It does not have the requested tag.
    Tag {
        /// The requested tag.
        asked: Text,
        /// The tags of the instance.
        has: Arc<[Text]>,
        /// The most similar one of these, if any is similar.
        meant: Option<Text>,
    },
    /// It has no port of the requested name.
    Port(Text),
    /// It does not meet a condition that only prepared queries have; with its description.
    Unselected(Text),
    /// It has no address for the requested record type.
    Address(Family),
    /// It is reached at its node, whose address is this host name, and nobody knows an address of that.
    NodeAddress(Text),
    /// Its address is a host name. Other instances have IP addresses, which take precedence.
    HostName(Text),
    /// It is not in this availability zone, which is preferred and has enough instances.
    Far(Text),
}

/// The kind of address that a query needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// A.
    V4,
    /// AAAA.
    V6,
    /// Any address.
    Any,
    /// A host name: CNAME.
    Host,
    /// None: SRV, under a name that has only addresses.
    Service,
    /// None: an address, under a name that has only SRV records.
    Below,
    /// None: a record type that services do not have.
    None,
    /// None: SOA and NS, which only the zone has.
    Zone,
}

impl Family {
    /// The text that completes "it has no …".
    pub fn as_str(self) -> &'static str {
        match self {
            Family::V4 => "IPv4 address",
            Family::V6 => "IPv6 address",
            Family::Any => "address",
            Family::Host => "host name for an address",
            Family::Service => "SRV record under this name",
            Family::Below => "address under this name",
            Family::None => "record of this type",
            Family::Zone => "record of this type: it is the zone's own",
        }
    }
}

impl Cause {
    /// The cause for an instance without the requested tag.
    pub fn lacks(asked: &str, instance: &Instance) -> Cause {
        let meant = meant(asked, &instance.tags);
        Cause::Tag { asked: asked.into(), has: Arc::clone(&instance.tags), meant }
    }

    /// The cause for a check whose status is worse than accepted.
    pub(super) fn of(check: &Arc<Row<Check>>) -> Cause {
        let check = Arc::clone(check);

        match CheckRole::of(&check) {
            CheckRole::NodeMaintenance => Cause::NodeMaintenance(check),
            CheckRole::Maintenance => Cause::Maintenance(check),
            CheckRole::Drain => Cause::Draining(check),
            CheckRole::Flapping => Cause::Flapping(check),
            CheckRole::AgentDown => Cause::NodeCheck(check),
            CheckRole::Health if check.instance.is_empty() => Cause::NodeCheck(check),
            CheckRole::Health
            | CheckRole::SourceStale
            | CheckRole::Unconfirmed(_)
            | CheckRole::UnconfirmedByMarathon
            | CheckRole::NotReady
            | CheckRole::Phase => Cause::Check(check),
        }
    }

    /// The name for programs.
    pub fn name(&self) -> &'static str {
        match self {
            Cause::NodeMaintenance(_) => "node_maintenance",
            Cause::Maintenance(_) => "maintenance",
            Cause::Draining(_) => "draining",
            Cause::Flapping(_) => "flapping",
            Cause::NodeCheck(check) if warns(check) => "node_check_warning",
            Cause::NodeCheck(_) => "node_check",
            Cause::Check(check) if warns(check) => "check_warning",
            Cause::Check(_) => "check",
            Cause::Phase(_) => "phase",
            Cause::Tag { .. } => "tag",
            Cause::Port(_) => "port",
            Cause::Unselected(_) => "query",
            Cause::Address(_) => "address",
            Cause::NodeAddress(_) => "node_address",
            Cause::HostName(_) => "host_name",
            Cause::Far(_) => "far",
        }
    }

    /// The check that is the cause, if it is one.
    pub fn check(&self) -> Option<&Arc<Row<Check>>> {
        match self {
            Cause::NodeMaintenance(check)
            | Cause::Maintenance(check)
            | Cause::Draining(check)
            | Cause::Flapping(check)
            | Cause::NodeCheck(check)
            | Cause::Check(check) => Some(check),
            _ => None,
        }
    }

    /// What has to be done for the instance to be served again.
    pub fn remedy(&self) -> Remedy {
        match self {
            Cause::NodeMaintenance(check) | Cause::Maintenance(check) => {
                Remedy::of_maintenance(check)
            }
            Cause::Draining(check) => Remedy::EndDrain(Arc::clone(check)),
            Cause::Flapping(check) => Remedy::Release(Arc::clone(check)),
            Cause::NodeCheck(check) | Cause::Check(check) => Remedy::of_check(check),
            Cause::Phase(_) => Remedy::Source,
            Cause::Tag { asked, meant, .. } => {
                Remedy::Tag { asked: asked.clone(), meant: meant.clone() }
            }
            Cause::Port(asked) => Remedy::Port(asked.clone()),
            Cause::Unselected(_) => Remedy::Query,
            Cause::Address(family) => Remedy::Address(*family),
            Cause::NodeAddress(host) => Remedy::Resolve(host.clone()),
            Cause::HostName(_) => Remedy::HostName,
            Cause::Far(_) => Remedy::Far,
        }
    }
}

/// Whether a check is warning, or has an unknown status.
fn warns(check: &Check) -> bool {
    Health::of(check) == Health::Warning
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::NodeMaintenance(check) => write!(f, "node {} is in maintenance", check.node),
            Cause::Maintenance(_) => f.write_str("it is in maintenance"),
            Cause::Draining(_) => f.write_str("it is draining"),
            Cause::Flapping(check) => f.write_str(&damping::summary(check)),
            Cause::NodeCheck(check) => {
                write!(f, "check {:?} of node {} {}", check.id.as_str(), check.node, status(check))
            }
            Cause::Check(check) => match Ending::of(check) {
                Some(ending) => write!(f, "its program {}", ending.text),
                None => write!(f, "check {:?} {}", check.id.as_str(), status(check)),
            },
            Cause::Phase(phase) => write!(f, "its source says it is {}", word(*phase)),
            Cause::Tag { asked, .. } => write!(f, "it has no tag {asked:?}"),
            Cause::Port(asked) => write!(f, "it has no port named {asked:?}"),
            Cause::Unselected(why) => f.write_str(why),
            Cause::Address(family) => write!(f, "it has no {}", family.as_str()),
            Cause::NodeAddress(host) => {
                write!(f, "no address for its host {host}")
            }
            Cause::HostName(host) => {
                write!(f, "its address is the host name {host}, and IP addresses win")
            }
            Cause::Far(zone) => write!(f, "it is not in zone {zone}, which has enough instances"),
        }
    }
}

fn status(check: &Check) -> String {
    match &check.status {
        Status::Critical => "is critical".to_owned(),
        Status::Warning => "warns, and only passing instances are served".to_owned(),
        other => format!("is {:?}, and only passing instances are served", other.as_str()),
    }
}

fn word(phase: Phase) -> &'static str {
    match phase {
        Phase::Staging => "staging",
        Phase::Running => "running",
        Phase::Unhealthy => "unhealthy",
        Phase::Unreachable => "unreachable",
        Phase::Draining => "draining",
        Phase::Killing => "being killed",
    }
}
