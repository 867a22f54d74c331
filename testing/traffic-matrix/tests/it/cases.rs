//! The rows of the matrix: each kind of instance in each condition that it can have.

use catalog::assessment::Reason;

/// Who registers an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Catalog,
    Mesos,
    /// Both Marathon and Mesos list the task.
    Marathon,
    Ecs,
    /// ECS, in a service of Cloud Map that has no health check.
    EcsUnchecked,
}

impl Origin {
    pub const ALL: &[Origin] =
        &[Origin::Catalog, Origin::Mesos, Origin::Marathon, Origin::Ecs, Origin::EcsUnchecked];

    pub fn is_task(self) -> bool {
        matches!(self, Origin::Mesos | Origin::Marathon)
    }

    pub fn is_ecs(self) -> bool {
        matches!(self, Origin::Ecs | Origin::EcsUnchecked)
    }

    pub fn can_have(self, reason: Reason) -> bool {
        match reason {
            Reason::NodeMaintenance | Reason::Maintenance | Reason::Drained => true,
            Reason::Flapping | Reason::Critical | Reason::PartlyCritical | Reason::Warning => true,
            Reason::Staging | Reason::Unreachable | Reason::Killing => self != Origin::Catalog,
            Reason::NotReady | Reason::SourceStale => self != Origin::Catalog,
            // The node of a service of Cloud Map is no machine.
            Reason::AgentDown | Reason::NodeCritical | Reason::NodeWarning => !self.is_ecs(),
            Reason::Unconfirmed | Reason::NoAddress => self.is_task(),
            Reason::UnconfirmedByMarathon => self == Origin::Mesos,
            Reason::HostDraining => self == Origin::Mesos || self.is_ecs(),
            Reason::UnhealthyInMesos | Reason::DrainingInMesos => self == Origin::Marathon,
        }
    }
}

/// What is the matter with an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Healthy,
    Has(Reason),
    /// Only the row that Mesos has for a task of Marathon shows the reason.
    InMesos(Reason),
    /// A user's critical check with this id, in which `ID` stands for the instance.
    UserCheck(&'static str),
}

impl Condition {
    /// The only reason that the assessment must find.
    pub fn reason(self) -> Option<Reason> {
        match self {
            Condition::Healthy => None,
            Condition::Has(reason) | Condition::InMesos(reason) => Some(reason),
            Condition::UserCheck(_) => Some(Reason::Critical),
        }
    }
}

/// Ids that look like those of rutter's own checks.
const MISLEADING_IDS: [&str; 7] = [
    "_drain:queue",
    "_service_maintenance:db",
    "_flapping:ID",
    "ID:stale",
    "ID:machine-gone",
    "ID:phase",
    "ID:readiness",
];

/// A row of the matrix.
#[derive(Debug, Clone, Copy)]
pub struct Case {
    pub number: u8,
    pub origin: Origin,
    pub condition: Condition,
}

/// The three instances of a case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// The only instance of its service.
    Alone = 1,
    /// The instance beside the neighbour, in a second service.
    Beside = 2,
    /// A healthy instance.
    Neighbour = 3,
}

impl Case {
    pub fn all() -> Vec<Case> {
        let mut cases = Vec::new();

        for &origin in Origin::ALL {
            let reasons = Reason::ALL.iter().copied().filter(|reason| origin.can_have(*reason));
            let mut conditions = vec![Condition::Healthy];
            conditions.extend(reasons.map(Condition::Has));

            if origin == Origin::Marathon {
                let shared =
                    [Reason::Unreachable, Reason::Killing, Reason::Maintenance, Reason::Drained];
                conditions.extend(shared.map(Condition::InMesos));
                conditions.extend(MISLEADING_IDS.map(Condition::UserCheck));
            }

            for condition in conditions {
                let number = cases.len().try_into().expect("a case's number is part of an address");
                cases.push(Case { number, origin, condition });
            }
        }

        cases
    }

    pub fn title(self) -> String {
        let condition = match self.condition {
            Condition::Healthy => "healthy".to_owned(),
            Condition::Has(reason) => reason.name().to_owned(),
            Condition::InMesos(reason) => format!("{} in Mesos's row", reason.name()),
            Condition::UserCheck(id) => format!("a user's check {id}"),
        };
        format!("{:?}, {condition}", self.origin)
    }

    /// The places of the instances that have the condition.
    pub fn places(self) -> &'static [Place] {
        // The leader never damps the last instance of a service.
        if self.condition == Condition::Has(Reason::Flapping) {
            return &[Place::Beside];
        }

        &[Place::Alone, Place::Beside]
    }

    pub fn address(self, place: Place) -> String {
        format!("10.{}.{}.1", 100 + place as u8, self.number)
    }

    pub fn service_port(self, place: Place) -> u16 {
        let first = if place == Place::Alone { 10_000 } else { 11_000 };
        first + u16::from(self.number)
    }

    pub fn service(self, place: Place) -> String {
        format!("s{}", self.service_port(place))
    }
}
