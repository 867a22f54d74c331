//! The critical check with which the leader withholds an instance that flaps.
//!
//! Its owner is the leader, so agents and sources neither remove nor replace it; it is removed together with the
//! instance. Its output is for people. Its [`Mark`] has the numbers, from which the next leader continues.

use super::Settings;
use crate::assessment::CheckRole;
use crate::{View, fact_texts};
use model::damping::{Mark, Suppression};
use model::{Check, CheckId, Fact, Instance, InstanceId, Row, Status, Tenant, Text, Timestamp};
use std::sync::Arc;

/// The start of the id of the check; the instance's id follows.
pub(crate) const PREFIX: &str = "_flapping:";

/// The name of the check.
pub const CHECK_NAME: &str = "Flap damping";

/// Whether this is the check that withholds an instance because it flaps.
pub(crate) fn is_damping(check: &Row<Check>) -> bool {
    CheckRole::of(check) == CheckRole::Flapping
}

impl View {
    /// The check that withholds an instance because it flaps, if there is one.
    pub fn damping(&self, tenant: Tenant, instance: &Instance) -> Option<&Arc<Row<Check>>> {
        self.own_checks(tenant, instance).find(|check| is_damping(check))
    }
}

/// The id of the check of an instance.
pub(super) fn check_id(instance: &InstanceId) -> CheckId {
    CheckId::new(format!("{PREFIX}{instance}"))
}

/// The check for an instance.
pub(super) fn check(mark: Mark, instance: &Instance, settings: &Settings) -> Check {
    let Suppression { failures, first, .. } = mark.suppression;
    let stable = i64::try_from(settings.stable_time.as_nanos()).unwrap_or(i64::MAX);
    let output = format!(
        "{failures} failures since {}; withheld until it has been up for {}, at most until {}",
        written(first),
        gocompat::duration::format(stable),
        written(settings.latest(&mark.suppression))
    );

    let mut check = Check {
        node: instance.node.clone(),
        id: check_id(&instance.id),
        name: Text::new(CHECK_NAME),
        status: Status::Critical,
        output: Text::from(output),
        instance: instance.id.clone(),
        ..Check::default()
    };

    fact_texts::set_fact(&mut check, Fact::Flapping(mark));
    check
}

/// How often the instance of the check failed and until when it is withheld; short, because DNS responses contain it.
pub(crate) fn summary(check: &Check) -> String {
    let Some(Mark { suppression, end, .. }) = check.damping() else {
        return "it flapped".to_owned();
    };
    let how = if suppression.up_since.is_some() { "withheld" } else { "withheld at most" };
    format!("it flapped {} times, {how} until {}", suppression.failures, written(end))
}

fn written(time: Timestamp) -> String {
    let second = i64::try_from(time.0 / 1000).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(second).unwrap_or(jiff::Timestamp::MAX).to_string()
}
