//! Compares answers with what really ran.
//!
//! A task must be served if it has worked for as long as its checks take to notice that. It may be served only if it worked
//! a moment ago, and only at the port that belongs to the route. The judge reads neither events nor health results;
//! [`UNREVEALED`] lists the times at which Marathon did not tell the truth.

use crate::Trouble;
use crate::readers::RESYNC;
use crate::routes::{Answers, Purpose, Route};
use fakes::marathon::recorded::{Recording, TrueTask};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;

/// How long answers are judged after the last line of a recording. Like all times here, it is in seconds.
pub const AFTERMATH: f64 = 8.0;

/// How long Marathon takes to report a change by an event.
const EVENT_DELAY: f64 = 0.75;

/// How long a change takes that has to be read: an app is read at most once a second.
const READ_DELAY: f64 = 1.75;

/// How long rutter keeps the last task of an app while a successor starts.
const HANDOVER: f64 = 1.5;

/// How much earlier than the truth a replayed response can be.
const LEAD: f64 = 1.0;

/// A time in which Marathon hid the state of a task.
struct Unrevealed {
    recording: &'static str,
    /// A part of the ids of the tasks.
    task: &'static str,
    during: Range<f64>,
    /// If set, only the event at this time revealed it, so the excuse holds only for a reader that lacks that event.
    only_event: Option<f64>,
}

const UNREVEALED: &[Unrevealed] = &[
    // Without `task_killing`, nothing announces a kill by an operator.
    Unrevealed { recording: "scaling", task: "d0e11-", during: 22.7..26.5, only_event: None },
    // Outside a deployment, Marathon runs no readiness check.
    Unrevealed { recording: "readiness", task: "._app.2", during: 76.0..82.5, only_event: None },
    // The leader was killed before it had checked the new tasks.
    Unrevealed { recording: "restart", task: "3663b-", during: 72.0..96.5, only_event: None },
    Unrevealed { recording: "restart", task: "3db6", during: 72.0..96.5, only_event: None },
    // Marathon stopped before the next full read.
    Unrevealed { recording: "restart", task: "dd26", during: 6.0..34.0, only_event: Some(6.1) },
    // A deleted app has no rows from which a restarted source could learn of the kill, and is then created again.
    Unrevealed { recording: "groups", task: "e5083-", during: 31.4..37.0, only_event: Some(31.4) },
    // These tasks work, but their check has a wrong path.
    Unrevealed { recording: "rollback", task: "1112", during: 40.0..f64::MAX, only_event: None },
    // The recording begins with running apps, so no event announces them.
    Unrevealed { recording: "networks", task: "", during: 0.0..27.5, only_event: None },
    // A replacement's own success differs from the inherited one only in its time, so that response was not recorded.
    Unrevealed {
        recording: "crash",
        task: "._app.2",
        during: 30.0..f64::MAX,
        only_event: Some(30.7),
    },
    Unrevealed { recording: "health", task: "._app.2", during: 31.0..42.0, only_event: Some(31.3) },
    Unrevealed {
        recording: "readiness",
        task: "._app.2",
        during: 82.0..f64::MAX,
        only_event: Some(76.6),
    },
    Unrevealed {
        recording: "scaling",
        task: "._app.2",
        during: 28.0..36.0,
        only_event: Some(28.6),
    },
    Unrevealed {
        recording: "scaling-task-killing",
        task: "._app.2",
        during: 36.0..45.0,
        only_event: Some(38.0),
    },
];

/// Everything that was true of one task.
struct Life {
    id: String,
    purpose: Purpose,
    periods: Vec<Period>,
}

struct Period {
    during: Range<f64>,
    task: TrueTask,
}

pub struct Judge {
    lives: Vec<Life>,
    routes: BTreeSet<Route>,
    unrevealed: Vec<&'static Unrevealed>,
}

/// The time of a comparison.
struct Moment<'a> {
    now: f64,
    trouble: &'a Trouble,
    answers: &'a [&'a Answers],
    /// The further delay that dropped events cause.
    slack: f64,
}

impl Judge {
    pub fn new(name: &str, recording: &Recording) -> Judge {
        let mut lives: BTreeMap<&str, Life> = BTreeMap::new();
        let ends = recording.truths.iter().skip(1).map(|next| next.at).chain([f64::MAX]);

        for (truth, end) in recording.truths.iter().zip(ends) {
            for task in truth.what.iter().filter(|task| !task.at.is_empty()) {
                let life = lives.entry(&task.id).or_insert_with(|| Life {
                    id: task.id.clone(),
                    purpose: Purpose::of(task, recording),
                    periods: Vec::new(),
                });
                life.periods.push(Period { during: truth.at..end, task: task.clone() });
            }
        }

        Judge {
            routes: lives.values().flat_map(|life| life.purpose.routes.keys()).cloned().collect(),
            lives: lives.into_values().collect(),
            unrevealed: UNREVEALED.iter().filter(|excuse| excuse.recording == name).collect(),
        }
    }

    /// The routes that any task ever had.
    pub fn routes(&self) -> &BTreeSet<Route> {
        &self.routes
    }

    /// What is wrong with the answers at a time.
    pub fn complaints(&self, answers: &[&Answers], now: f64, trouble: &Trouble) -> Vec<String> {
        let resync = RESYNC.as_secs_f64();
        let is_behind =
            trouble.dropped_events.iter().any(|time| time.start <= now && now < time.end + resync);
        let moment = Moment { now, trouble, answers, slack: if is_behind { resync } else { 0.0 } };
        let mut complaints = Vec::new();

        for (route, addresses) in answers.iter().copied().flatten() {
            for address in addresses {
                complaints.extend(self.objection(route, address, &moment));
            }
        }

        for life in self.lives.iter().filter(|life| life.is_owed(&moment)) {
            for route in life.purpose.routes.keys() {
                if !life.is_served(route, &moment)
                    && !self.is_excused(life, route, &moment)
                    && !self.is_in_transition(life, route, &moment)
                {
                    complaints.push(format!("{route:?} lacks {}", life.id));
                }
            }
        }
        complaints
    }

    /// Why a route must not lead to an address.
    fn objection(&self, route: &Route, address: &SocketAddr, moment: &Moment) -> Option<String> {
        let mut candidate = None;
        for life in self.lives.iter().filter(|life| life.purpose.routes.get(route) == Some(address))
        {
            if life.is_tolerated(route, moment)
                || self.is_excused(life, route, moment)
                || self.is_last_resort(life, route, moment)
            {
                return None;
            }
            candidate = Some(&life.id);
        }

        Some(match candidate {
            Some(task) => format!("{route:?} serves {task}, which does not work"),
            None => format!("{route:?} leads to {address}, which is another port"),
        })
    }

    fn is_excused(
        &self,
        life: &Life,
        route: &Route,
        Moment { now, trouble, slack, .. }: &Moment,
    ) -> bool {
        let memory_losses =
            if matches!(route, Route::MarathonLb(_)) { &trouble.command_restarts[..] } else { &[] };

        self.unrevealed.iter().any(|excuse| {
            let lacks_event = excuse.only_event.is_none_or(|at| {
                trouble.drops_event(at)
                    || trouble
                        .source_restarts
                        .iter()
                        .any(|restart| (at..at + READ_DELAY).contains(restart))
                    || memory_losses.iter().any(|loss| (at..*now).contains(loss))
            });
            lacks_event
                && life.id.contains(excuse.task)
                && (excuse.during.start..excuse.during.end + slack).contains(now)
        })
    }

    /// Whether the manual lets a route lead to a task that does not work, because it leads to no other that does.
    fn is_last_resort(&self, life: &Life, route: &Route, moment: &Moment) -> bool {
        if matches!(route, Route::Dns(name) if name.ends_with(".mesos.")) && life.is_wanted(moment)
        {
            // Consul's names have only healthy tasks, and are judged by themselves.
            let mut namesakes =
                self.lives.iter().filter(|other| other.purpose.routes.contains_key(route));
            return !namesakes.any(|other| {
                other.purpose.routes.keys().any(|own| {
                    matches!(own, Route::Dns(name) if name.ends_with(".consul."))
                        && other.is_served(own, moment)
                })
            });
        }

        let has_successor = self.lives.iter().any(|other| {
            other.is_served(route, moment)
                && other.during(&(moment.now..moment.now + LEAD)).any(|period| period.task.serves)
        });
        !has_successor
            && life.is_tolerated(route, &Moment { slack: moment.slack + HANDOVER, ..*moment })
    }

    /// Whether a deployment adds or drops this port of HAProxy, which opens the ports of only one definition.
    fn is_in_transition(&self, life: &Life, route: &Route, moment: &Moment) -> bool {
        let around = moment.now - READ_DELAY - moment.slack..moment.now + READ_DELAY + LEAD;
        let mut siblings = self.lives.iter().filter(|other| other.purpose.app == life.purpose.app);

        matches!(route, Route::Haproxy(_) | Route::MarathonLb(_))
            && siblings.any(|other| {
                let is_balanced =
                    other.purpose.routes.keys().any(|it| matches!(it, Route::Haproxy(_)));
                is_balanced
                    && !other.purpose.routes.contains_key(route)
                    && other.during(&around).next().is_some()
            })
    }
}

impl Life {
    fn during(&self, time: &Range<f64>) -> impl Iterator<Item = &Period> {
        self.periods
            .iter()
            .filter(|period| period.during.start < time.end && time.start < period.during.end)
    }

    /// Whether the task must be served.
    fn is_owed(&self, Moment { now, slack, .. }: &Moment) -> bool {
        let time = now - self.purpose.check_interval - READ_DELAY - slack..now + LEAD;
        let exists = self.periods[0].during.start <= time.start
            && self.periods.last().is_some_and(|last| time.end <= last.during.end);

        exists
            && self.during(&time).all(|Period { task, .. }| {
                task.serves && task.healthy && !task.told_to_stop && !task.cut_off
            })
    }

    fn is_served(&self, route: &Route, moment: &Moment) -> bool {
        let mut served = moment.answers.iter().filter_map(|answers| answers.get(route)).flatten();
        served.any(|address| self.purpose.routes.get(route) == Some(address))
    }

    /// When the task was told to stop, if the event about that was dropped. It is then served until it has ended.
    fn unnoticed_stop(&self, moment: &Moment) -> Option<f64> {
        let stopped = self.periods.iter().find(|period| period.task.told_to_stop)?;
        Some(stopped.during.start).filter(|at| moment.trouble.drops_event(*at))
    }

    /// Whether the task existed a moment ago, and was not being killed.
    fn is_wanted(&self, moment: &Moment) -> bool {
        let just_now = moment.now - EVENT_DELAY - moment.slack..moment.now + LEAD;
        self.during(&just_now)
            .any(|period| !period.task.told_to_stop || self.unnoticed_stop(moment).is_some())
    }

    /// Whether the task may be served.
    fn is_tolerated(&self, route: &Route, moment: &Moment) -> bool {
        let Moment { now, slack, .. } = *moment;
        let last_check =
            self.unnoticed_stop(moment).map_or(now, |at| at.min(now)) - self.purpose.check_interval;
        let lately = last_check - EVENT_DELAY - slack..now + LEAD;

        // For Marathon-LB, one successful check is enough.
        let needs_health = !matches!(route, Route::MarathonLb(_));
        self.is_wanted(moment)
            && self
                .during(&lately)
                .any(|Period { task, .. }| task.serves && (task.healthy || !needs_health))
    }
}
