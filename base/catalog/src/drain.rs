//! Draining: an operator takes an instance out of use gracefully.
//!
//! It is a critical check of the instance in the catalog, with an id that only draining uses. So DNS and the HTTP APIs
//! withhold the instance like any other with a critical check, and the check is removed together with the instance. Its
//! owner is the HTTP API, so no reconciler removes it. A proxy must not treat such an instance as gone: open
//! connections remain, and only new ones go elsewhere.
//!
//! An operator's drain is also kept in `steering`, which writes the check again if the instance returns. `selection`
//! says which later instances it covers, `kept` stores that, and `succession` passes the drain on to them.

pub mod kept;
mod selection;
pub mod succession;

pub use selection::{Ids, Scope, Selection};

use crate::assessment::CheckRole;
use crate::{View, fact_texts};
use model::{Check, CheckId, Fact, Instance, InstanceId, Row, Status, Tenant, Text, Timestamp};
use std::sync::Arc;

/// The start of the id of the check; the instance's id follows.
pub(crate) const PREFIX: &str = "_drain:";

/// The id of the check that drains an instance.
pub fn check_id(instance: &InstanceId) -> CheckId {
    CheckId::new(format!("{PREFIX}{instance}"))
}

/// The check that drains an instance, to be written with the HTTP API as its owner. Its output is the reason.
pub fn check(instance: &Instance, reason: &str, since: Timestamp) -> Check {
    let mut check = Check {
        node: instance.node.clone(),
        id: check_id(&instance.id),
        name: Text::new("Draining"),
        status: Status::Critical,
        output: Text::new(reason),
        instance: instance.id.clone(),
        ..Check::default()
    };

    fact_texts::set_fact(&mut check, Fact::Draining { since });
    check
}

/// Whether the removal of this check ends the kept drain of its instance.
///
/// This is wider than [`CheckRole::Drain`] and must stay so: servers of all versions have to apply a log in the same way.
pub(crate) fn ends_kept_drain(check: &Check) -> bool {
    check.status == Status::Critical && check.id.as_str().starts_with(PREFIX)
}

impl View {
    /// The check that drains an instance, whose output is the reason; `None` if the instance is not draining.
    pub fn draining(&self, tenant: Tenant, instance: &Instance) -> Option<&Arc<Row<Check>>> {
        self.own_checks(tenant, instance).find(|check| CheckRole::of(check) == CheckRole::Drain)
    }

    /// Whether an instance is draining.
    pub fn is_draining(&self, tenant: Tenant, instance: &Instance) -> bool {
        self.draining(tenant, instance).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Health;
    use crate::entry::Command;
    use crate::tables::rig::{Rig, put_check, put_instance, put_node};

    fn rig() -> Rig {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        rig.does(put_instance("n1", "web-1", "web"));
        rig
    }

    fn drain(rig: &mut Rig) {
        let instance = rig.instance("n1", "web-1").expect("written");
        let check = check(instance, "new kernel", Timestamp(0));
        rig.does(Command::PutCheck(Box::new(check)));
    }

    #[track_caller]
    fn assert_state(rig: &Rig, reason: Option<&str>, health: Health) {
        let instance = rig.instance("n1", "web-1").expect("written");
        let draining = rig.view.draining(Tenant::DEFAULT, instance);
        assert_eq!(draining.map(|check| check.output.as_str()), reason);
        assert_eq!(rig.view.is_draining(Tenant::DEFAULT, instance), reason.is_some());
        assert_eq!(rig.view.health(Tenant::DEFAULT, instance), health);
    }

    #[test]
    fn a_draining_instance_is_critical() {
        let mut rig = rig();
        assert_state(&rig, None, Health::Passing);
        drain(&mut rig);
        assert_state(&rig, Some("new kernel"), Health::Critical);
        rig.does(put_check("n1", "node", "", "critical"));
        assert_state(&rig, Some("new kernel"), Health::Critical);
        rig.does(Command::RemoveCheck("n1".into(), check_id(&"WEB-1".into())));
        assert_state(&rig, None, Health::Critical);
    }

    #[test]
    fn draining_outlives_a_new_registration_and_ends_with_the_instance() {
        let mut rig = rig();
        drain(&mut rig);
        rig.reconciles("source:marathon/main", put_instance("n1", "web-1", "web"));
        assert_state(&rig, Some("new kernel"), Health::Critical);
        rig.reconciles(
            "source:marathon/main",
            Command::RemoveInstance("n1".into(), "web-1".into()),
        );
        rig.does(put_instance("n1", "web-1", "web"));
        assert_state(&rig, None, Health::Passing);
    }
}
