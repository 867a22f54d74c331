//! The critical check with which the leader withholds an instance that flaps.
//!
//! Its owner is the leader, so agents and sources neither remove nor replace it; it is removed together with the
//! instance. Its output is for people. Its notes have the same in numbers, from which the next leader continues:
//! `failures=4 first=MS began=MS up_since=MS end=MS index=N`, with milliseconds since 1970, and 0 for `up_since` while
//! the instance is down.

use super::Settings;
use super::rule::Suppression;
use crate::View;
use lang::template::time;
use model::{
    Check, CheckDetails, CheckId, Index, Instance, InstanceId, Owner, Row, Status, Tenant, Text,
    Timestamp,
};
use std::sync::Arc;

/// The start of the id of the check; the instance's id follows.
pub(super) const PREFIX: &str = "_flapping:";

/// The name of the check.
pub const CHECK_NAME: &str = "Flap damping";

/// Whether this is the check that withholds an instance because it flaps.
pub fn is_damping(check: &Row<Check>) -> bool {
    check.id.as_str().starts_with(PREFIX) && check.owner == Owner::leader()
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

/// What the notes of the check say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Mark {
    pub suppression: Suppression,
    /// When the suppression ends unless the instance changes.
    pub end: Timestamp,
    /// The last entry whose events are included.
    pub index: Index,
}

impl Mark {
    /// Reads the notes; `None` if they have another form.
    pub fn of(check: &Check) -> Option<Mark> {
        let number = |name: &str| {
            let value = |word| str::strip_prefix(word, name)?.strip_prefix('=')?.parse().ok();
            check.notes.split(' ').find_map(value)
        };
        let suppression = Suppression {
            failures: u32::try_from(number("failures")?).ok()?,
            first: Timestamp(number("first")?),
            began: Timestamp(number("began")?),
            up_since: Some(Timestamp(number("up_since")?)).filter(|since| since.0 > 0),
        };
        Some(Mark { suppression, end: Timestamp(number("end")?), index: Index(number("index")?) })
    }

    /// The check for an instance.
    pub fn check(&self, instance: &Instance, settings: &Settings) -> Check {
        let Suppression { failures, first, began, up_since } = self.suppression;
        let notes = format!(
            "failures={failures} first={} began={} up_since={} end={} index={}",
            first.0,
            began.0,
            up_since.unwrap_or_default().0,
            self.end.0,
            self.index
        );
        let stable = i64::try_from(settings.stable_time.as_nanos()).unwrap_or(i64::MAX);
        let output = format!(
            "{failures} failures since {}; withheld until it has been up for {}, at most until {}",
            written(first),
            lang::duration::format(stable),
            written(self.suppression.latest(settings))
        );
        let details = CheckDetails { notes: Text::from(notes), ..CheckDetails::default() };
        Check {
            node: instance.node.clone(),
            id: check_id(&instance.id),
            name: Text::new(CHECK_NAME),
            status: Status::Critical,
            output: Text::from(output),
            instance: instance.id.clone(),
            details: details.into(),
            ..Check::default()
        }
    }
}

/// How often the instance of the check failed and until when it is withheld; short, because DNS responses contain it.
pub(crate) fn summary(check: &Check) -> String {
    let Some(Mark { suppression, end, .. }) = Mark::of(check) else {
        return "it flapped".to_owned();
    };
    let how = if suppression.up_since.is_some() { "withheld" } else { "withheld at most" };
    format!("it flapped {} times, {how} until {}", suppression.failures, written(end))
}

fn written(time: Timestamp) -> String {
    let nanos = i64::try_from(time.0).unwrap_or(i64::MAX).saturating_mul(1_000_000);
    time::format(nanos, time::RFC_3339)
}
