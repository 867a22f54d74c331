//! Makes the running HAProxy match the store and the routes, and reads back what is in effect.
//!
//! Each step holds the store's lock, so it never runs during a reload, and changes a bounded number of certificates.

use super::deliveries::Received;
use super::desired::DesiredState;
use super::effect::{Certificates, Effect, Obstacle};
use super::key_store::KeyStore;
use super::leaf::now;
use super::list::{self, Entry};
use super::store::{self, Store};
use super::worker::{Entries, Listed, Worker};
use crate::process::{Process, master};
use crate::sink::old_workers;
use model::route::Host;
use model::site::Challenge;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::debug;

/// The most certificates that one step adds, and that it removes. Reloads and challenges wait for one step at most.
const PORTION: usize = 25;

/// How long HAProxy may take for a command.
const COMMAND_LIMIT: Duration = Duration::from_secs(3);

/// When a step is repeated that a worker has held up.
const RETRY: Duration = Duration::from_millis(500);

/// How often the clock, the operator's files and HAProxy are looked at while there is any certificate.
const INTERVAL: Duration = Duration::from_secs(10);

/// The task that talks to HAProxy.
pub struct Loader {
    key_store: Arc<KeyStore>,
    process: Process,
    last: Arc<Effect>,
    /// The entries that the worker of `last` takes only by a reload.
    refused: BTreeSet<Entry>,
}

/// One pass over everything.
struct Step {
    effect: Effect,
    /// When the next one is due; `None` if only a change needs one.
    next: Option<Duration>,
}

/// The difference between the list on disk and in HAProxy.
struct Difference {
    missing: Vec<Entry>,
    surplus: Vec<Listed>,
}

impl Loader {
    pub fn new(key_store: Arc<KeyStore>, process: Process) -> Loader {
        Loader { key_store, process, last: Arc::default(), refused: BTreeSet::new() }
    }

    pub async fn run(
        mut self,
        mut desired: watch::Receiver<Arc<DesiredState>>,
        mut received: watch::Receiver<Arc<Received>>,
        effects: watch::Sender<Arc<Effect>>,
    ) {
        loop {
            let effect = Effect {
                desired: Arc::clone(&desired.borrow_and_update()),
                received: Arc::clone(&received.borrow_and_update()),
                ..Effect::default()
            };
            let work = move || (self.step(effect), self);
            let Ok((Some(step), loader)) = tokio::task::spawn_blocking(work).await else { return };

            self = loader;
            self.last = Arc::new(step.effect);
            if *effects.borrow() != self.last {
                effects.send_replace(Arc::clone(&self.last));
            }

            tokio::select! {
                changed = desired.changed() => if changed.is_err() { return },
                // Without a source of certificates, this channel is closed.
                Ok(()) = received.changed() => {}
                () = tokio::time::sleep(step.next.unwrap_or_default()), if step.next.is_some() => {}
            }
        }
    }

    /// `None` if the sink has ended.
    fn step(&mut self, effect: Effect) -> Option<Step> {
        let key_store = Arc::clone(&self.key_store);
        let _lock = key_store.lock()?;

        let mut step = Step { effect, next: None };
        step.effect.obstacle = Obstacle::of(&key_store);
        step.effect.node = key_store.node.clone();
        step.effect.is_waiting = key_store.files.is_waiting();

        if let Err(error) = self.follow(&mut step) {
            debug!(%error, "HAProxy's certificates and challenges are unknown");
            step.effect.forget_worker();

            // If the sink knows that no HAProxy runs, it also tells when one runs again.
            step.next = if step.effect.desired.worker.is_some() { Some(RETRY) } else { None };
        }

        step.effect.findings = step.effect.find_problems(key_store.files.directory(), now());
        Some(step)
    }

    fn follow(&mut self, step: &mut Step) -> io::Result<()> {
        let key_store = Arc::clone(&self.key_store);
        let store = &key_store.files;
        let challenges = step.effect.received.challenges.as_deref().map(challenge_entries);
        if let Some(challenges) = &challenges {
            save_map(store, store::CHALLENGES, challenges, &mut step.effect);
        }

        step.effect.own = self.own_certificates(&step.effect.desired);
        if !step.effect.own.is_empty() {
            step.next = Some(INTERVAL);
        }

        // Without the directory, the configuration has no route and takes no delivered certificate.
        if !store.directory().exists() {
            step.effect.worker = step.effect.desired.worker;
            return Ok(());
        }

        let socket = self.process.socket();
        let query = |command: &str| master::request(&socket, command, COMMAND_LIMIT);
        let worker = Worker(&query);
        let pid = worker.pid()?;
        if self.last.worker != Some(pid) {
            self.refused.clear();
        }

        let is_done = self.follow_certificates(&worker, step)?;
        self.follow_challenges(&worker, challenges.as_ref(), step)?;

        if is_done && step.effect.received.is_whole && step.effect.desired.ports.is_some() {
            save_map(store, store::WAITING, &Entries::new(), &mut step.effect);
            step.effect.is_waiting = false;
        }
        if !step.effect.is_waiting {
            worker.follow_map(&store.path(store::WAITING), &Entries::new())?;
        }

        if worker.pid()? != pid {
            return Err(io::Error::other("somebody else has reloaded HAProxy"));
        }
        step.effect.worker = Some(pid);
        Ok(())
    }

    /// The operator's certificates that HAProxy has loaded for the HTTPS port.
    fn own_certificates(&self, desired: &DesiredState) -> Certificates {
        let mut certificates = Certificates::default();
        let Some(ports) = desired.ports.as_ref().filter(|ports| ports.is_https_open) else {
            return certificates;
        };

        for copy in ports.own_certificates.iter().flat_map(|it| self.process.loaded_copies(it)) {
            if let Some(leaf) = self.key_store.files.leaf(&copy) {
                certificates.add(&leaf.names, &leaf);
            }
        }
        certificates
    }

    /// Returns whether HAProxy has all certificates that it can get.
    fn follow_certificates(&mut self, worker: &Worker<'_>, step: &mut Step) -> io::Result<bool> {
        let key_store = Arc::clone(&self.key_store);
        let store = &key_store.files;
        let desired = store.newest_entries()?;
        if !desired.is_empty() {
            step.sooner(INTERVAL);
        }

        let loaded = self.process.delivered();
        if let Some(loaded) = &loaded
            && loaded.is_outdated(store, &desired)
        {
            step.effect.yielded = Some(loaded.names.clone());
            step.effect.reload = Some("a delivered certificate has the name of one in `ssl_certs`");
        }

        let Some(listed) = worker.certificates(store)? else {
            if !desired.is_empty() && loaded.is_some_and(|loaded| loaded.names.is_empty()) {
                step.effect.reload = Some("the first certificate opens the HTTPS port");
            }

            // The first redirects wait for the reload that opens the HTTPS port. If the port cannot be opened, they do not.
            let certificates = match step.effect.reload {
                Some(_) => Certificates::default(),
                None => self.presented(desired.iter()),
            };
            follow_redirects(worker, store, &certificates, &mut step.effect)?;
            return Ok(step.effect.reload.is_none());
        };

        // A certificate goes only after its successor has come, and after the redirects that are no longer asked for.
        let listed = self.add_portion(worker, &desired, listed)?;
        let Difference { missing, mut surplus } = Difference::new(&desired, &listed);
        let mut awaited: Vec<Host> = missing.iter().flat_map(|it| it.names.clone()).collect();
        if step.effect.yielded.is_some() {
            awaited.extend(step.effect.own.names().cloned());
        }
        surplus.retain(|old| !list::overlap(&old.entry.names, &awaited));

        let leaving = BTreeSet::from_iter(surplus.iter().map(|it| &it.entry));
        let staying = listed.iter().map(|it| &it.entry).filter(|entry| !leaving.contains(entry));
        follow_redirects(worker, store, &self.presented(staying), &mut step.effect)?;

        let listed = remove_portion(worker, store, &surplus, step)?.unwrap_or(listed);
        step.effect.delivered = self.presented(listed.iter().map(|it| &it.entry));

        if missing.iter().any(|entry| !self.refused.contains(entry)) {
            step.sooner(Duration::ZERO);
        } else if !missing.is_empty() {
            step.effect.reload = Some("HAProxy does not take a certificate at run time");
        }
        Ok(missing.is_empty() && step.effect.reload.is_none())
    }

    /// Adds some of the missing entries, and returns the list that HAProxy has then.
    fn add_portion(
        &mut self,
        worker: &Worker<'_>,
        desired: &[Entry],
        listed: Vec<Listed>,
    ) -> io::Result<Vec<Listed>> {
        let store = &self.key_store.files;
        let mut portion = Difference::new(desired, &listed).missing;
        portion.retain(|entry| !self.refused.contains(entry));
        portion.truncate(PORTION);
        if portion.is_empty() {
            return Ok(listed);
        }

        worker.abort_leftover(store)?;
        for entry in &portion {
            debug!(fingerprint = %entry.fingerprint, "HAProxy gets a certificate");
            worker.add(entry, store)?;
        }

        let listed = worker.certificates(store)?.unwrap_or_default();
        self.refused.extend(Difference::new(&portion, &listed).missing);
        Ok(listed)
    }

    /// What clients get from these entries.
    fn presented<'l>(&self, entries: impl Iterator<Item = &'l Entry>) -> Certificates {
        let store = &self.key_store.files;
        let mut certificates = Certificates::default();

        for entry in entries {
            // The file of a certificate that is being replaced is gone already.
            let saved = store.leaf(&list::file(store.directory(), entry.fingerprint));
            let known = saved.or_else(|| Some(store.unsaved(entry.fingerprint)?.0));
            if let Some(leaf) = known.or_else(|| self.last.delivered.leaf(entry.fingerprint)) {
                certificates.add(&entry.names, &leaf);
            }
        }
        certificates
    }

    /// `desired` is `None` before the first delivery, when HAProxy keeps what it has.
    fn follow_challenges(
        &self,
        worker: &Worker<'_>,
        desired: Option<&Entries>,
        step: &mut Step,
    ) -> io::Result<()> {
        let Some(desired) = desired else { return Ok(()) };
        let map = self.key_store.files.path(store::CHALLENGES);
        let Some(mut answered) = worker.follow_map(&map, desired)? else { return Ok(()) };
        if answered != *desired {
            step.effect.reload = Some("HAProxy does not take a challenge at run time");
        }
        if desired.is_empty() && self.last.answered.is_empty() {
            return Ok(());
        }

        // A proxy in front can pass the CA's request to an old worker, on a connection that it has kept.
        let mut is_held_up = false;
        self.process.visit_old_workers(|query| {
            let ask = |command: &str| query(command).ok_or_else(|| io::Error::other("no response"));
            let has_all =
                Worker(&ask).follow_map(&map, desired).is_ok_and(|it| it.as_ref() == Some(desired));

            if !has_all && old_workers::awaits_requests(query) {
                is_held_up = true;
            }
        });

        answered.retain(|key, response| desired.get(key) == Some(response));
        if is_held_up {
            debug!("new challenges wait for the idle connections of an old worker");
            answered.retain(|key, _| self.last.answered.contains_key(key));
            step.sooner(RETRY);
        }
        step.effect.answered = answered;
        Ok(())
    }
}

impl Step {
    fn sooner(&mut self, delay: Duration) {
        self.next = Some(self.next.map_or(delay, |next| next.min(delay)));
    }
}

impl Difference {
    fn new(desired: &[Entry], listed: &[Listed]) -> Difference {
        let wanted = BTreeSet::from_iter(desired);
        let present = BTreeSet::from_iter(listed.iter().map(|it| &it.entry));

        Difference {
            missing: desired.iter().filter(|it| !present.contains(it)).cloned().collect(),
            surplus: listed.iter().filter(|it| !wanted.contains(&it.entry)).cloned().collect(),
        }
    }
}

/// Removes some of the `surplus`, and returns the list that HAProxy has then; `None` if there was nothing to do.
fn remove_portion(
    worker: &Worker<'_>,
    store: &Store,
    surplus: &[Listed],
    step: &mut Step,
) -> io::Result<Option<Vec<Listed>>> {
    if surplus.is_empty() {
        return Ok(None);
    }

    for old in surplus.iter().take(PORTION) {
        debug!(fingerprint = %old.entry.fingerprint, "HAProxy loses a certificate");
        if worker.remove(old, store)? {
            step.sooner(Duration::ZERO);
        } else {
            step.effect.reload = Some("HAProxy does not remove a certificate at run time");
        }
    }
    worker.certificates(store)
}

/// Redirects the hosts that have or have had a certificate. Only a new site is served in plain text until its first.
///
/// A certificate that has expired or is missing here makes the site fail. That is better than passwords in the open.
fn follow_redirects(
    worker: &Worker<'_>,
    store: &Store,
    delivered: &Certificates,
    effect: &mut Effect,
) -> io::Result<()> {
    // After the agent's start, HAProxy keeps its redirects until the routes and the ports are known.
    if effect.desired.ports.is_none() {
        return Ok(());
    }

    let path = store.path(store::REDIRECTS);
    let before = worker.map(&path)?.unwrap_or_default();
    let redirected = before.iter().filter(|(_, value)| *value == store::REDIRECTED);
    let redirected = BTreeSet::from_iter(redirected.filter_map(|(key, _)| key.split('/').next()));

    let has_certificate =
        |host: &Host| redirected.contains(host.as_str()) || effect.has_certificate(host, delivered);
    let redirects = effect.desired.redirects(has_certificate);

    save_map(store, store::REDIRECTS, &redirects, effect);
    let present = worker.follow_map(&path, &redirects)?;
    if present.is_some_and(|present| present != redirects) {
        effect.reload = Some("HAProxy does not take a redirect at run time");
    }
    Ok(())
}

fn challenge_entries(challenges: &[Challenge]) -> Entries {
    challenges.iter().map(|it| (Effect::key_of(it), it.response().to_owned())).collect()
}

/// A full disk must not fail the orders of the whole cluster, so the running HAProxy gets the entries in any case.
fn save_map(store: &Store, name: &str, entries: &Entries, effect: &mut Effect) {
    let text: String = entries.iter().map(|(key, value)| format!("{key} {value}\n")).collect();

    if let Err(error) = store.write(name, &text) {
        effect.unsaved = Some(error.to_string());
    }
}
