//! The loop of the source: it applies events and reads, and publishes what follows from them.

use super::app::Apps;
use super::events::{self, Action};
use super::known::{Known, LANES, Scope};
use super::plan::Plan;
use super::read::{DEFAULT_FRAMEWORK, Found, read};
use super::stream::{self, News};
use crate::lookups::Lookups;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::Text;
use rutter_core::{BoxFuture, Diagnostic, Part, Publisher, Unread};
use sources::deadline::Deadline;
use sources::upstream::Upstream;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// How much news is kept while other news is applied. Then the stream is no longer read, and Marathon drops events,
/// which the next full read makes up for.
const MAX_NEWS: usize = 1024;

/// After publishing, the next change waits so many times as long as that took: of many events in a row, several are
/// published together.
const REST: u32 = 4;

/// How long the first set waits for the addresses of hosts that are known by name.
const TIMEOUT: Duration = Duration::from_secs(3);

/// When an app is read again whose tasks wait for something that no event reports.
const SOON: Duration = Duration::from_secs(1);
/// The most host names that are looked up at once.
const MAX_LOOKUPS: usize = 16;

/// A read that has ended.
struct Reading {
    scope: Scope,
    began: Instant,
    result: Result<Found, Diagnostic>,
}

struct Watcher {
    upstream: Upstream,
    publisher: Publisher,
    known: Known,
    plan: Plan,
    /// What was not read since the start. Nothing is published until the apps were read and the rest was tried.
    unread: BTreeSet<Scope>,
    /// Why the pods or the name cannot be read, although the apps were.
    failures: BTreeMap<Scope, Diagnostic>,
    /// For each lane.
    deadlines: [Deadline; LANES],
    /// Why there are no events.
    silence: Option<Diagnostic>,
    lookups: Lookups,
    /// Whether there are changes that were not published.
    is_changed: bool,
    /// Whether all apps were read since a read was published.
    is_read: bool,
    /// When they may be published.
    rests_until: Instant,
    is_published: bool,
    began: Instant,
}

/// Follows Marathon for ever.
pub async fn follow(upstream: Upstream, resync: Duration, publisher: Publisher) {
    let (sender, mut news) = mpsc::channel(MAX_NEWS);
    let mut stream = pin!(stream::follow(upstream.clone(), sender));
    let mut known = Known::default();
    known.set_framework(DEFAULT_FRAMEWORK);
    known.resume(publisher.take_earlier());
    publisher.reads_every(resync);
    let mut watcher = Watcher {
        upstream,
        publisher,
        known,
        plan: Plan::new(resync, Instant::now()),
        unread: [Scope::Info, Scope::All, Scope::Pods].into(),
        silence: None,
        lookups: Lookups::new(MAX_LOOKUPS),
        is_changed: false,
        is_read: false,
        failures: BTreeMap::new(),
        deadlines: std::array::from_fn(|_| Deadline::new(resync)),
        rests_until: Instant::now(),
        is_published: false,
        began: Instant::now(),
    };
    let mut readings = FuturesUnordered::new();
    let mut batch = Vec::new();
    loop {
        let idle_until = loop {
            match watcher.plan.next(Instant::now()) {
                Ok(scope) => readings.push(watcher.begin(scope)),
                Err(next) => break next,
            }
        };
        watcher.look_up();
        let publish_at = watcher.rests_until;
        tokio::select! {
            () = &mut stream => unreachable!("the stream is followed while news are received"),
            _ = news.recv_many(&mut batch, MAX_NEWS) => watcher.apply(batch.drain(..)),
            Some(reading) = readings.next() => watcher.finish(reading),
            Some((name, addresses)) = watcher.lookups.next() => {
                watcher.resolved(&name, addresses);
            }
            () = sleep_until(publish_at), if watcher.is_changed => watcher.publish(),
            () = sleep_until(idle_until) => {}
        }
    }
}

impl Watcher {
    fn begin(&mut self, scope: Scope) -> BoxFuture<'static, Reading> {
        self.known.begin_read(&scope);
        self.plan.is_busy[scope.lane()] = true;
        let began = Instant::now();
        let deadline = self.deadlines[scope.lane()].clone();
        let result =
            read(self.upstream.clone(), scope.clone(), self.known.expected(&scope), deadline);
        Box::pin(async move { Reading { scope, began, result: result.await } })
    }

    /// Takes over the result of a read.
    fn finish(&mut self, Reading { scope, began, result }: Reading) {
        self.plan.is_busy[scope.lane()] = false;
        let now = Instant::now();
        let apps = match result {
            Ok(Found::Apps(apps)) => apps,
            Ok(Found::Framework(name)) => {
                self.known.set_framework(&name);
                Apps::default()
            }
            Ok(Found::NoApp) => {
                self.plan.want(Scope::Pods, now);
                Apps::default()
            }
            Err(complaint) => {
                if scope == Scope::All {
                    self.publisher.fail(complaint);
                } else if !scope.is_single() && !self.unread.contains(&Scope::All) {
                    self.failures.insert(scope.clone(), complaint);
                    self.is_changed = true;
                }
                self.plan.failed(scope, now);
                return;
            }
        };
        let ids: Vec<Text> = apps.apps.iter().map(|app| app.id.clone()).collect();
        let lost = self.known.replace(&scope, apps, now);
        self.plan.succeeded(&scope, began, now, lost);
        for awaited in self.known.awaited(ids.iter(), self.silence.is_none()) {
            self.plan.want(awaited, now + SOON);
        }
        self.failures.remove(&scope);
        self.unread.remove(&scope);
        self.is_changed = true;
        if scope == Scope::All {
            self.is_read = true;
            self.known.forget(self.began, now);
            self.known.forget_hosts();
            self.publish();
        }
    }

    /// Applies news.
    fn apply(&mut self, batch: impl Iterator<Item = News>) {
        let now = Instant::now();
        for news in batch {
            let wanted = match news {
                News::Opened => {
                    self.silence = None;
                    vec![Scope::Info, Scope::All, Scope::Pods]
                }
                News::Closed(complaint) => {
                    self.silence = Some(complaint);
                    vec![Scope::All]
                }
                News::Event(event) => {
                    // What cannot be read may have been about anything.
                    let action = events::action(&event.kind, &event.data);
                    self.known.apply(action.unwrap_or(Action::ReadAll), now)
                }
            };
            wanted.into_iter().for_each(|scope| self.plan.want(scope, now));
        }
        self.is_changed = true;
    }

    /// Publishes what is known. Only a full read confirms that instances are gone.
    fn publish(&mut self) {
        self.is_changed = false;
        if self.unread.iter().any(|scope| !self.failures.contains_key(scope)) {
            return;
        }
        let began = Instant::now();

        let mut set = self.known.set();
        let patient_until = self.began + TIMEOUT;
        if !self.is_published && self.known.is_resolving() && began < patient_until {
            self.is_changed = true;
            self.rests_until = patient_until;
            return;
        }
        set.notes.extend(self.silence.iter().chain(self.failures.values()).cloned());
        if let Some(failure) = self.failures.get(&Scope::Pods) {
            let unread = self
                .unread
                .contains(&Scope::Pods)
                .then(|| Unread::new([], |_, row| row.app().is_none()));
            set.parts.insert("pods".into(), Part { error: Some(failure.detail.clone()), unread });
        }
        if std::mem::take(&mut self.is_read) {
            self.publisher.publish(set);
        } else {
            self.publisher.change(set);
        }
        self.is_published = true;
        self.rests_until = began + began.elapsed() * (REST + 1);
    }

    /// Looks up the host names that are due.
    fn look_up(&mut self) {
        self.lookups.add(self.known.hosts_due(self.began.elapsed()));
    }

    /// Takes over the result of a lookup. The first set only waits for these.
    fn resolved(&mut self, name: &Text, found: Result<Vec<IpAddr>, String>) {
        if self.known.set_host(name, found, self.began.elapsed()) {
            self.is_changed = true;
            if !self.is_published {
                self.rests_until = Instant::now();
            }
        }
    }
}

#[cfg(test)]
mod tests;
