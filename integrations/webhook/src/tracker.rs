//! Knows for each service whether it is down, and since when: pure.

use catalog::why::{Judge, Terms};
use catalog::{ServiceKey, ServiceMark, View};
use model::{Folded, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// A service without any instance is forgotten after this time, unless the block names it.
pub const FORGOTTEN_AFTER: Duration = Duration::from_secs(7 * 86_400);

/// The most characters of a check's output in a cause.
const MAX_OUTPUT: usize = 300;

/// The services that this node has seen.
#[derive(Default)]
pub struct Tracker(BTreeMap<Folded, Tracked>);

struct Tracked {
    /// The state of the catalog in which it was judged.
    mark: Option<ServiceMark>,
    cause: Option<String>,
    /// When it went down or up, or was first seen.
    since: Instant,
}

/// A service whose state differs from the reported one.
#[derive(Debug, PartialEq, Eq)]
pub struct Change {
    pub service: Folded,
    /// Why it is down; `None` if it has recovered.
    pub cause: Option<String>,
}

impl Tracker {
    /// Judges the `named` services, or all if none is named.
    pub fn update(&mut self, view: &View, named: &BTreeSet<Folded>, now: Instant) {
        let mut add = |service: &Folded| {
            self.0.entry(service.clone()).or_insert(Tracked {
                mark: None,
                cause: None,
                since: now,
            });
        };
        if named.is_empty() {
            view.service_keys(Tenant::DEFAULT)
                .into_iter()
                .flatten()
                .for_each(|key| add(&key.service));
        } else {
            named.iter().for_each(add);
        }

        self.0.retain(|service, tracked| {
            let key = ServiceKey { tenant: Tenant::DEFAULT, service: service.clone() };
            // Rows that this node lacks are unknown, not absent.
            let Ok(mark) = view.service_mark(&key) else { return true };

            if tracked.mark != Some(mark) {
                let cause = cause_of_outage(view, &key);
                if cause.is_some() != tracked.cause.is_some() {
                    tracked.since = now;
                }
                tracked.cause = cause;
                tracked.mark = Some(mark);
            }

            mark.count > 0 || named.contains(service) || now < tracked.since + FORGOTTEN_AFTER
        });
    }

    /// What must be sent to a receiver that takes the services in `reported` for down.
    pub fn changes(
        &self,
        reported: &BTreeSet<Folded>,
        delay: Duration,
        now: Instant,
    ) -> Vec<Change> {
        let settled = self
            .0
            .iter()
            .filter(|(_, tracked)| tracked.mark.is_some() && now >= tracked.since + delay);
        let changed = settled
            .filter(|(service, tracked)| tracked.cause.is_some() != reported.contains(*service));

        changed
            .map(|(service, tracked)| Change {
                service: service.clone(),
                cause: tracked.cause.clone(),
            })
            .collect()
    }

    pub fn knows(&self, service: &Folded) -> bool {
        self.0.contains_key(service)
    }
}

/// Why no instance of a service is served, by the judge of `rutter why`; `None` if one is.
fn cause_of_outage(view: &View, key: &ServiceKey) -> Option<String> {
    let judge = Judge::new(Terms::dns(false), view, key.tenant);
    let mut offers = view.service(key).unwrap_or_default();
    offers.retain(|offer| view.served_instead(key.tenant, offer.instance).is_none());

    let Some((first, others)) = offers.split_first() else {
        return Some("no instance is registered".to_owned());
    };
    let cause = judge.judge(first.instance).err()?;
    if others.iter().any(|offer| judge.judge(offer.instance).is_ok()) {
        return None;
    }

    let mut text = format!("{} on {}: {cause}", first.instance.id, first.instance.node);
    if let Some(output) = cause.check().and_then(|check| check.output.lines().next()) {
        text += ": ";
        text.extend(output.chars().take(MAX_OUTPUT));
    }
    if !others.is_empty() {
        text += &format!(" (all {} instances are withheld)", offers.len());
    }

    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Acl, Command};
    use doubles::FakeCatalog;
    use model::{Check, Instance, Status};

    /// Each letter is a second in which the only instance passes, warns, is critical or is gone. In the result, `D` and `U`
    /// are the seconds in which the service is reported as down and as up, with a delay of two seconds.
    fn reports(states: &str) -> String {
        let catalog = FakeCatalog::new(Acl::Off);
        let instance = Instance {
            node: "n1".into(),
            id: "web".into(),
            service: "web".into(),
            ..Instance::default()
        };
        let with_status = |status| {
            let check = Check {
                node: "n1".into(),
                id: "c".into(),
                instance: "web".into(),
                status,
                ..Check::default()
            };
            vec![
                Command::EnsureNode("n1".into()),
                Command::PutInstance(Box::new(instance.clone())),
                Command::PutCheck(Box::new(check)),
            ]
        };

        let mut tracker = Tracker::default();
        let mut reported = BTreeSet::new();
        let mut now = Instant::now();

        let step = |state| {
            catalog.write(match state {
                'p' => with_status(Status::Passing),
                'w' => with_status(Status::Warning),
                'c' => with_status(Status::Critical),
                _ => vec![Command::RemoveNode("n1".into())],
            });
            now += Duration::from_secs(1);
            tracker.update(&catalog.access().reader.view(), &BTreeSet::new(), now);

            let Some(change) = tracker.changes(&reported, Duration::from_secs(2), now).pop() else {
                return '.';
            };
            if change.cause.is_some() {
                reported.insert(change.service);
                'D'
            } else {
                reported.clear();
                'U'
            }
        };
        states.chars().map(step).collect()
    }

    #[test]
    fn only_a_state_that_lasts_is_reported_and_only_once() {
        for (states, expected) in [
            ("pppwwww", "......."),
            ("pccpccp", "......."),
            ("pccccpppp", "...D...U."),
            ("cccpcpccc", "..D......"),
            ("pcgggppp", "...D...U"),
        ] {
            assert_eq!(reports(states), expected, "{states}");
        }
    }
}
