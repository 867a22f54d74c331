//! Keeps what is known of a cluster, looks up its host names, and publishes it.
//!
//! A change is published at once. Of many changes in a row, several are published together, so that publishing takes
//! a fraction of the time at most.

use super::cluster::{Cluster, Effect};
use super::listing::Listing;
use super::loose;
use super::masters::Masters;
use super::state::{Marks, Snapshot};
use crate::hosts::Hosts;
use crate::lookups::Lookups;
use rutter_core::{Finding, Publisher};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// After publishing, the next change waits so many times as long as that took.
const REST: u32 = 4;
/// How long the first set waits for host names.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How many host names are looked up at once.
const LOOKUPS: usize = 8;
/// When host names are looked at although none is due.
const IDLE: Duration = Duration::from_secs(3600);

/// The cluster and its publisher.
pub struct Tracker {
    cluster: Cluster,
    listing: Listing,
    hosts: Hosts,
    /// The masters, which the session finds.
    pub masters: Masters,
    /// Why the last attempt to subscribe to the leader's events failed.
    pub stream_failure: Option<Finding>,
    /// What is wrong with finding the masters in ZooKeeper.
    pub discovery_failure: Option<Finding>,
    publisher: Publisher,
    began: Instant,
    lookups: Lookups,
    is_published: bool,
    /// Whether the cluster was ever read. Before that, an empty set would remove everything.
    is_known: bool,
    /// Whether the cluster was read as a whole since the last set.
    is_read: bool,
    /// When a change is published that was not yet.
    due: Option<Instant>,
    rests_until: Instant,
}

impl Tracker {
    /// Nothing is known yet.
    pub fn new(publisher: Publisher, masters: Masters) -> Tracker {
        let now = Instant::now();
        let mut cluster = Cluster::default();
        let mut listing = Listing::default();
        let mut hosts = Hosts::default();
        for row in publisher.take_earlier().instances {
            cluster.resume(&row);
            listing.resume(&row, &mut hosts);
        }

        Tracker {
            cluster,
            listing,
            hosts,
            masters,
            stream_failure: None,
            discovery_failure: None,
            publisher,
            began: now,
            lookups: Lookups::new(LOOKUPS),
            is_published: false,
            is_known: false,
            is_read: false,
            due: None,
            rests_until: now,
        }
    }

    /// The tasks of the last read by their JSON.
    pub fn marks(&self) -> Arc<Marks> {
        Arc::clone(&self.cluster.marks)
    }

    /// Whether the master still waits for its agents.
    pub fn is_recovering(&self) -> bool {
        self.cluster.is_recovering
    }

    /// Takes over a whole read, then the events that arrived while it was read, and publishes the result.
    pub fn replace(&mut self, snapshot: Snapshot, events: &[Vec<u8>]) -> Effect {
        let mut effect = self.cluster.replace(snapshot, self.began.elapsed());
        for event in events {
            let Effect { is_changed, needs_read } = self.apply(event);
            effect.is_changed |= is_changed;
            effect.needs_read |= needs_read;
        }
        let masters = Masters { leader: self.cluster.leader.clone(), ..self.masters.clone() };
        effect.is_changed |= masters != self.masters;
        self.masters = masters;
        self.is_known = true;
        self.is_read = true;
        if effect.is_changed || !self.is_published {
            self.changed();
        } else if self.due.is_none() {
            self.is_read = false;
            self.publisher.confirm();
        }
        effect
    }

    /// Takes over an event. Its change is published by [`Tracker::changed`].
    pub fn apply(&mut self, event: &[u8]) -> Effect {
        let text = String::from_utf8_lossy(event);
        match loose::parse(&text) {
            Ok(record) => self.cluster.apply(&record),
            Err(_) => Effect::UNEXPLAINED,
        }
    }

    /// For how long a task has been waiting for its start or its health, if any does.
    pub fn waiting(&self) -> Option<Duration> {
        self.cluster.waits_since.map(|since| self.began.elapsed() - since)
    }

    /// Reports that the source cannot be read.
    pub fn fail(&self, failure: Finding) {
        self.publisher.fail(failure);
    }

    /// Publishes the cluster, now or as soon as it may.
    pub fn changed(&mut self) {
        if !self.is_known {
            return;
        }
        let due = *self.due.get_or_insert(self.rests_until);
        if due <= Instant::now() {
            self.publish();
        }
    }

    /// Does `work`, and meanwhile what is due here.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                done = &mut work => return done,
                () = self.tend() => {}
            }
        }
    }

    /// Waits for the next thing that is due, and does it. Cancel safe.
    pub async fn tend(&mut self) {
        let idle = Instant::now() + IDLE;
        let lookup = self.hosts.next_due().map_or(idle, |due| self.began + due);
        let publish = self.due.unwrap_or(idle);
        tokio::select! {
            Some((name, found)) = self.lookups.next() => {
                if self.hosts.found(&name, found, self.began.elapsed()) {
                    self.cluster.is_more_changed = true;
                    // The first set only waits for this.
                    if !self.is_published { self.due = None; }
                    self.changed();
                }
                self.look_up();
            }
            () = sleep_until(publish) => self.publish(),
            () = sleep_until(lookup) => self.look_up(),
        }
    }

    fn publish(&mut self) {
        let began = Instant::now();
        let now = self.began.elapsed();
        let mut set = self.listing.set(&mut self.cluster, &self.masters, &mut self.hosts, now);
        self.look_up();
        let patient_until = self.began + TIMEOUT;
        if !self.is_published && self.hosts.is_pending() && began < patient_until {
            self.due = Some(patient_until);
            return;
        }
        set.notes.extend(self.stream_failure.clone());
        set.notes.extend(self.discovery_failure.clone());
        match std::mem::take(&mut self.is_read) {
            true => self.publisher.publish(set),
            false => self.publisher.change(set),
        }
        self.is_published = true;
        self.due = None;
        self.rests_until = Instant::now() + began.elapsed() * REST;
    }

    /// Looks up the names that are due.
    fn look_up(&mut self) {
        self.lookups.add(self.hosts.due(self.began.elapsed()));
    }
}
