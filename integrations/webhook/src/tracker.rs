//! Knows for each service which alert it deserves: pure.
//!
//! Every node with the sink has a tracker, so the next holder of the lease knows the recent past too.

use crate::alarm::{Alarm, MEMORY, Verdict};
use crate::census::Census;
use crate::message::Level;
use catalog::ending::{EndingKind, PastEnding};
use catalog::why::Trace;
use catalog::{Authorizer, Interest, ServiceKey, ServiceMark, View};
use model::{Folded, Index, Tenant, Timestamp};
use rutter_core::traffic::Trouble;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// A service without any instance is forgotten after this time, unless the block names it or it states a minimum.
pub const FORGOTTEN_AFTER: Duration = Duration::from_secs(7 * 86_400);

const TENANT: Tenant = Tenant::DEFAULT;

/// The services that this node has seen.
pub struct Tracker {
    /// The services to follow; all if it is empty.
    named: BTreeSet<Folded>,
    delay: Duration,
    services: BTreeMap<Folded, Tracked>,
    /// How far the history has been read.
    read_up_to: Option<Index>,
}

/// The catalog at one moment.
pub struct Observation<'o> {
    pub view: &'o View,
    pub permissions: &'o Authorizer,
    /// What the load balancers see, for all services.
    pub troubles: &'o [Trouble],
    pub now: Instant,
    /// The same moment on the clock of the log.
    pub log_time: Timestamp,
}

struct Tracked {
    /// The state of the catalog in which the census was taken.
    mark: Option<ServiceMark>,
    census: Census,
    min_healthy: u32,
    /// Follows the times without any healthy instance.
    down: Alarm,
    /// Follows these too, and also the times below the minimum or with failing requests, and all crashes.
    degraded: Alarm,
    /// Whether something has been wrong since the alarm `down` became clear.
    is_still_degraded: bool,
    /// The last crash of the present trouble, and the last other ending after it.
    last_crash: Option<String>,
    last_stop: Option<String>,
    /// What is wrong with its requests.
    trouble: Option<String>,
    /// The number of its instances at the previous update.
    last_size: u32,
    loss: Option<Loss>,
    /// When it last had an instance, or was first seen.
    last_seen: Instant,
}

/// What a service had before its recent crashes.
#[derive(Clone, Copy)]
struct Loss {
    size_before: u32,
    last_crash: Instant,
}

/// A service that deserves another alert than the reported one.
#[derive(Debug, PartialEq, Eq)]
pub struct Change {
    pub service: Folded,
    /// `None` if it has recovered.
    pub level: Option<Level>,
}

impl Tracker {
    pub fn new(named: BTreeSet<Folded>, delay: Duration) -> Tracker {
        Tracker { named, delay, services: BTreeMap::new(), read_up_to: None }
    }

    /// Forgets everything that it has seen.
    pub fn reset(&mut self) {
        self.services.clear();
        self.read_up_to = None;
    }

    /// Follows a service from the next update on, unless the block or the token excludes it.
    pub fn add(&mut self, service: &Folded, now: Instant) {
        if !self.knows(service) && (self.named.is_empty() || self.named.contains(service)) {
            self.services.insert(service.clone(), Tracked::new(self.delay, now));
        }
    }

    pub fn knows(&self, service: &Folded) -> bool {
        self.services.contains_key(service)
    }

    pub fn update(&mut self, seen: &Observation<'_>) {
        let Observation { view, permissions, now, .. } = *seen;

        let is_first_reading = self.read_up_to.is_none();
        let mut endings = self.read_endings(seen);
        let mut troubles = seen.troubles_by_service();
        self.add_present_services(seen);

        // A program that crashes as it starts comes and goes between two updates.
        for (service, own) in &endings {
            if !is_first_reading && own.iter().any(|past| past.ending.kind.is_crash()) {
                self.add(service, now);
            }
        }

        self.services.retain(|service, tracked| {
            let key = ServiceKey { tenant: TENANT, service: service.clone() };
            // Rows that this node lacks are unknown, not absent.
            let Ok(mark) = view.service_mark(&key) else { return true };

            // A hidden service is unknown too. Without a mark it gets no alert, and no report of a recovery.
            if !permissions.service_read(service.as_str()) {
                tracked.mark = None;
                return self.named.contains(service);
            }

            if let Ok(count) = view.min_healthy(&key) {
                tracked.min_healthy = count;
            }
            if tracked.mark != Some(mark) {
                tracked.mark = Some(mark);
                tracked.replace_census(Census::take(view, permissions, &key));
            }

            for past in endings.remove(service).unwrap_or_default().iter().rev() {
                if is_first_reading {
                    tracked.recall_ending(past, seen);
                } else {
                    tracked.record_ending(past, now);
                }
            }
            tracked.trouble = troubles.remove(service);
            tracked.observe(now);

            let is_expected = tracked.min_healthy > 0 || self.named.contains(service);
            is_expected || now < tracked.last_seen + FORGOTTEN_AFTER
        });
    }

    fn add_present_services(&mut self, seen: &Observation<'_>) {
        let Observation { view, permissions, now, .. } = *seen;
        if !self.named.is_empty() {
            return self.named.clone().iter().for_each(|service| self.add(service, now));
        }

        for key in view.service_keys(TENANT).into_iter().flatten() {
            if self.knows(&key.service) || !permissions.service_read(key.service.as_str()) {
                continue;
            }

            let offers = view.service(key).unwrap_or_default();
            if offers.iter().any(|offer| permissions.instance_read(offer.instance)) {
                self.add(&key.service, now);
            }
        }

        for (service, _) in view.all_min_healthy(TENANT).into_iter().flatten() {
            self.add(&Folded::new(service), now);
        }
    }

    /// The endings since the last update that the token may read, by service and newest first.
    fn read_endings<'o>(
        &mut self,
        seen: &Observation<'o>,
    ) -> BTreeMap<Folded, Vec<PastEnding<'o>>> {
        let mut endings: BTreeMap<_, Vec<_>> = BTreeMap::new();
        if seen.view.require(Interest::History).is_err() {
            return endings;
        }

        for past in seen.view.endings(TENANT, self.read_up_to.unwrap_or_default()) {
            if seen.permissions.service_read(past.check.service.as_str())
                && seen.permissions.node_read(past.check.node.as_str())
            {
                endings.entry(past.check.service.fold()).or_default().push(past);
            }
        }

        self.read_up_to = Some(seen.view.index());
        endings
    }

    /// What must be sent to a receiver that has got the `reported` alerts.
    pub fn changes(
        &self,
        reported: impl Fn(&Folded) -> Option<Level>,
        now: Instant,
    ) -> Vec<Change> {
        let mut changes = Vec::new();

        for (service, tracked) in self.services.iter().filter(|(_, it)| it.mark.is_some()) {
            let before = reported(service);
            let level = tracked.level(before, now);
            if level != before {
                changes.push(Change { service: service.clone(), level });
            }
        }
        changes
    }

    /// Explains the alert of a service; `None` if the service is not followed.
    pub fn cause(&self, service: &Folded, now: Instant) -> Option<String> {
        let tracked = self.services.get(service).filter(|tracked| tracked.mark.is_some())?;

        let mut parts = Vec::from_iter(tracked.census.shortage(tracked.min_healthy));
        parts.extend(tracked.trouble.clone());
        parts.extend(tracked.degraded.repetition(now).or_else(|| tracked.down.repetition(now)));
        if parts.is_empty() {
            parts.push("it has not fully recovered yet".to_owned());
        }

        parts.extend(tracked.last_crash.clone());
        parts.extend(tracked.last_stop.clone());
        Some(parts.join("; "))
    }
}

impl Observation<'_> {
    /// Describes the first trouble of each service, without the instances that the token may not read.
    fn troubles_by_service(&self) -> BTreeMap<Folded, String> {
        let mut texts = BTreeMap::new();

        for trouble in self.troubles {
            texts.entry(trouble.service.clone()).or_insert_with(|| {
                let mut readable = trouble.clone();
                readable.instance.take_if(|it| !self.permissions.node_read(it.key.node.as_str()));
                readable.describe(self.view)
            });
        }
        texts
    }
}

impl Tracked {
    fn new(delay: Duration, now: Instant) -> Tracked {
        Tracked {
            mark: None,
            census: Census::default(),
            min_healthy: 0,
            down: Alarm::new(delay, now),
            degraded: Alarm::new(delay, now),
            is_still_degraded: false,
            last_crash: None,
            last_stop: None,
            trouble: None,
            last_size: 0,
            loss: None,
            last_seen: now,
        }
    }

    fn replace_census(&mut self, census: Census) {
        if census.withdrawn > self.census.withdrawn {
            self.excuse_outages();
        }
        self.census = census;
    }

    fn excuse_outages(&mut self) {
        self.down.excuse_outages();
        self.degraded.excuse_outages();
    }

    fn record_ending(&mut self, past: &PastEnding<'_>, now: Instant) {
        self.keep_cause(past);

        match past.ending.kind {
            EndingKind::Crashed | EndingKind::Lost => {
                self.degraded.record_crash(now);
                self.is_still_degraded = true;

                let size_before = self.loss.map_or(self.last_size, |loss| loss.size_before);
                self.loss = Some(Loss { size_before, last_crash: now });

                if self.was_last_instance(past) {
                    self.down.record_crash(now);
                }
            }
            EndingKind::Stopped => self.excuse_outages(),
            EndingKind::Finished => {}
        }
    }

    /// Records an ending from before this tracker's start, if it is recent.
    fn recall_ending(&mut self, past: &PastEnding<'_>, seen: &Observation<'_>) {
        let Trace::Known(_, entry) = seen.view.trace(past.index) else { return };
        let age = Duration::from_millis(seen.log_time.0.saturating_sub(entry.time.0));
        if age > MEMORY {
            return;
        }
        let Some(time) = seen.now.checked_sub(age) else { return };

        self.keep_cause(past);
        if past.ending.kind.is_crash() {
            self.degraded.recall_crash(time);

            if self.was_last_instance(past) {
                self.down.recall_crash(time);
            }
        }
    }

    /// A quick restart hides the outage from the census, but then no healthy instance is older than the ending.
    fn was_last_instance(&self, past: &PastEnding<'_>) -> bool {
        self.census.oldest_healthy.is_none_or(|registered| registered > past.index)
    }

    fn keep_cause(&mut self, past: &PastEnding<'_>) {
        let PastEnding { check, ending, .. } = past;
        let text = format!("{} on {} {}", check.instance, check.node, ending.text);

        if ending.kind.is_crash() {
            self.last_crash = Some(text);
            self.last_stop = None;
        } else {
            self.last_stop = Some(text);
        }
    }

    fn observe(&mut self, now: Instant) {
        let is_degraded = self.census.healthy < self.min_healthy.max(1) || self.trouble.is_some();
        self.down.observe(self.census.healthy == 0, now);
        self.degraded.observe(is_degraded, now);

        if self.down.verdict(now) != Verdict::Clear {
            self.is_still_degraded = false;
        } else if is_degraded {
            self.is_still_degraded = true;
        }

        if self.degraded.verdict(now) == Verdict::Clear && !self.awaits_replacements(now) {
            self.loss = None;
            self.last_crash = None;
            self.last_stop = None;
        }

        self.last_size = self.census.registered;
        if self.census.registered > 0 {
            self.last_seen = now;
        }
    }

    /// Whether a service without a minimum still lacks several crashed instances, so that "recovered" would be untrue.
    ///
    /// A single missing instance may be the new version of an abandoned rollout.
    fn awaits_replacements(&self, now: Instant) -> bool {
        let Some(loss) = self.loss else { return false };

        self.min_healthy == 0
            && self.census.registered + 1 < loss.size_before
            && now < loss.last_crash + MEMORY
    }

    /// The alert that the service deserves. While the alarms are undecided, that is the reported alert.
    fn level(&self, reported: Option<Level>, now: Instant) -> Option<Level> {
        match (self.down.verdict(now), self.degraded.verdict(now)) {
            (Verdict::Raised, _) => Some(Level::Down),
            _ if reported == Some(Level::Degraded) && self.awaits_replacements(now) => reported,
            (Verdict::Clear, Verdict::Clear) => None,
            // The two alarms of one outage begin and end a little apart, which must not cause further messages.
            _ if self.census.healthy == 0 => reported,
            _ if reported == Some(Level::Down) && !self.is_still_degraded => reported,
            (_, Verdict::Raised) => Some(Level::Degraded),
            _ => reported,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::min_healthy::Minimum;
    use catalog::{Acl, Command, Token};
    use doubles::FakeCatalog;
    use model::{Check, Ending, Fact, Instance, Status};

    /// In a second, an instance passes, warns, is critical or is gone. With `x` its program crashes, with `s` it is stopped,
    /// and with `r` it crashes and is back at once.
    fn enter(catalog: &FakeCatalog, node: &str, state: char) {
        let status = match state {
            'p' => Status::Passing,
            'w' => Status::Warning,
            _ => Status::Critical,
        };
        let kind = match state {
            'x' | 'r' => Some(EndingKind::Crashed),
            's' => Some(EndingKind::Stopped),
            _ => None,
        };

        let instance = Instance {
            node: node.into(),
            id: "web".into(),
            service: "web".into(),
            ..Instance::default()
        };
        let mut check = Check {
            node: node.into(),
            id: "c".into(),
            instance: "web".into(),
            status,
            ..Check::default()
        };
        check.fact = kind.map(|kind| Box::new(Fact::Ended(Ending { kind, text: String::new() })));

        catalog.write(vec![
            Command::EnsureNode(node.into()),
            Command::PutInstance(Box::new(instance)),
            Command::PutCheck(Box::new(check)),
        ]);
        if "gxsr".contains(state) {
            catalog.write(vec![Command::RemoveNode(node.into())]);
        }
        if state == 'r' {
            enter(catalog, node, 'p');
        }
    }

    /// Each word has the states of an instance. In the result, `D`, `d` and `U` are the seconds in which the service is
    /// reported as down, degraded and up, with a delay of two seconds.
    fn reports(min_healthy: u32, instances: &str, seconds: usize) -> String {
        let catalog = FakeCatalog::new(Acl::Off);
        let minimum = Minimum { count: min_healthy, stated_at: Index(0) };
        catalog.write(vec![minimum.command(Folded::new("web"))]);

        let mut tracker = Tracker::new(BTreeSet::new(), Duration::from_secs(2));
        let mut reported = None;
        let mut now = Instant::now();
        let mut result = String::new();

        for second in 0..seconds {
            for (number, states) in instances.split(' ').enumerate() {
                if let Some(state) = states.chars().nth(second) {
                    enter(&catalog, &format!("n{number}"), state);
                }
            }

            now += Duration::from_secs(1);
            let view = &catalog.access().reader.view();
            let permissions = &view.authorizer(&Token::default());
            tracker.update(&Observation {
                view,
                permissions,
                troubles: &[],
                now,
                log_time: view.time(),
            });

            let Some(change) = tracker.changes(|_| reported, now).pop() else {
                result.push('.');
                continue;
            };
            reported = change.level;
            result.push(match reported {
                Some(Level::Down) => 'D',
                Some(Level::Degraded) => 'd',
                None => 'U',
            });
        }
        result
    }

    #[test]
    fn only_a_state_that_lasts_or_repeats_is_reported_and_only_once() {
        for (min_healthy, instances, expected) in [
            (0, "pppwwww", "......."),
            (0, "pccpccp", "......."),
            (0, "pccccpppp", "...D...U."),
            (0, "cccpcpccc", "..D......"),
            (0, "pcgggppp", "...D...U"),
            (0, "pcpcpcpcp", ".....D......U"),
            // Crashes and planned stops.
            (0, "pxp", "............"),
            (0, "prprpr", "...D.........U"),
            (0, "gxxxx", "...D.."),
            (0, "p prprpr", "...d.........U"),
            (0, "p px pxggggggggggp", "...d........U"),
            (0, "pspspspsp", "............"),
            // Minimums.
            (2, "p p px", "......"),
            (2, "p px px", "...d..........."),
            (2, "p pspspspsp", "............"),
            (2, "pcccp pccccp", "...D...U"),
            (2, "pcccccccccccp ppppcccp", "...d..D..d....U"),
            (2, "", "..D"),
        ] {
            assert_eq!(reports(min_healthy, instances, expected.len()), expected, "{instances}");
        }
    }
}
