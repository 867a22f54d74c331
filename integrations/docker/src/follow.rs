//! Follows a daemon. Events and lists only name containers; what a container is comes from its inspection.
//!
//! So their order does not matter, and a container that hangs delays no other. While the daemon cannot be read, the
//! last set stays.

use super::Rules;
use super::attributes;
use super::container::{Container, ImageVariables};
use super::events::{self, StreamEvent};
use super::known::Known;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net::client::Limits;
use net::docker::{Daemon, DockerError};
use rutter_core::{BoxFuture, Finding, Publisher, Source};
use serde_json::Value;
use sources::upstream::Backoff;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::debug;

/// The most containers that are inspected at the same time.
const MAX_INSPECTIONS: usize = 16;
/// The most containers of a daemon, and the most that wait for their inspection.
const MAX_CONTAINERS: usize = 10_000;
/// The most bytes of the list of containers.
const MAX_LIST: usize = 64 << 20;
/// The most bytes of the inspection of a container.
const MAX_OBJECT: usize = 4 << 20;
/// The longest wait after a failure. The daemon has only this client, so it can be short.
const MAX_WAIT: Duration = Duration::from_secs(3);
/// When a container is inspected again that could not be, or whose health is not known yet, in case that no event reports it.
const SOON: Duration = Duration::from_secs(1);
/// How long an end waits for the inspections of new containers, which may replace it.
const PUBLISH_DELAY: Duration = Duration::from_millis(700);

/// The source for one daemon.
pub struct Containers {
    pub daemon: Daemon,
    pub rules: Rules,
    pub interval: Duration,
    pub timeout: Duration,
}

/// The result of a request.
enum Response {
    /// The names of the running containers by id.
    Listed(Result<BTreeMap<String, String>, DockerError>),
    /// A container by id; `None` if it does not exist.
    Inspected(String, Box<Result<Option<Container>, DockerError>>),
}

/// The work that is left while the daemon responds.
#[derive(Default)]
struct Work {
    /// The containers that must be inspected, again if an inspection is under way.
    due: BTreeSet<String>,
    /// The containers that are being inspected.
    under_way: BTreeSet<String>,
    /// The containers that the current read of all still needs; `None` between two reads.
    unread: Option<BTreeSet<String>>,
    /// The containers that events have named, and that may be new.
    starting: BTreeSet<String>,
    /// The last list.
    names: BTreeMap<String, String>,
    /// When the next list is due.
    next_list: Option<Instant>,
    is_listing: bool,
    /// The containers to inspect again, and when.
    again: Option<(BTreeSet<String>, Instant)>,
    /// When changes are published although inspections are under way.
    publish_at: Option<Instant>,
    /// Whether a read of all was published.
    is_complete: bool,
    /// Why there are no events.
    silence: Option<Finding>,
}

impl Source for Containers {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut known = Known::default();
            let mut backoff = Backoff::default();
            known.earlier =
                publisher.take_earlier().instances.iter().map(|row| row.id.clone()).collect();
            publisher.reads_every(self.interval);

            let began = Instant::now();
            loop {
                let Err(error) = self.follow(&mut known, &publisher, &mut backoff, began).await;
                let detail = format!("{}: {error}", self.daemon);
                publisher.fail(Finding::failure("daemon cannot be read", detail));

                let wait = backoff.next_wait().min(MAX_WAIT);
                debug!(daemon = %self.daemon, %error, ?wait, "Docker source starts over");
                sleep(wait).await;
            }
        })
    }
}

impl Containers {
    /// Follows the daemon until a list fails.
    async fn follow(
        &self,
        known: &mut Known,
        publisher: &Publisher,
        backoff: &mut Backoff,
        began: Instant,
    ) -> Result<std::convert::Infallible, DockerError> {
        let (sender, mut receiver) = mpsc::channel(MAX_INSPECTIONS);
        let mut events = pin!(events::follow(&self.daemon, self.timeout, sender));
        let mut requests: FuturesUnordered<BoxFuture<'_, Response>> = FuturesUnordered::new();
        let mut work = Work { next_list: Some(Instant::now()), ..Work::default() };

        loop {
            let wake = work.next_wakeup();
            let is_changed = tokio::select! {
                () = &mut events => false,
                Some(event) = receiver.recv(), if work.due.len() < 2 * MAX_CONTAINERS => {
                    work.on_event(event, known)
                }
                Some(response) = requests.next() => work.on_response(response, known)?,
                () = sleep_until(wake.unwrap_or(began)), if wake.is_some() => false,
            };

            let now = Instant::now();
            if !work.is_listing && work.next_list.is_some_and(|at| at <= now) {
                work.next_list = Some(now + self.interval);
                work.is_listing = true;
                requests.push(Box::pin(async { Response::Listed(self.list().await) }));
            }
            if let Some((ids, _)) = work.again.take_if(|(_, at)| *at <= now) {
                work.due.extend(ids);
            }
            while let Some(id) = work.next_inspection() {
                requests.push(Box::pin(async move {
                    let inspected = self.inspect(&id).await;
                    Response::Inspected(id, Box::new(inspected))
                }));
            }

            if !work.is_due(is_changed, known, now) {
                continue;
            }

            let unread = work.unread.take();
            for id in unread.iter().flatten() {
                if !known.has(id) {
                    debug!(
                        container = id,
                        "Docker source publishes without waiting for a container"
                    );
                    known.fail(id, work.names.get(id).map(String::as_str), None);
                }
            }

            let mut set = known.set(&self.rules, began.elapsed());
            set.notes.extend(work.silence.clone());
            if unread.is_some() {
                publisher.publish(set)
            } else {
                publisher.change(set)
            }

            work.publish_at = None;
            work.is_complete = true;
            backoff.reset();
        }
    }

    async fn get(&self, path: &[&str], most: usize) -> Result<Vec<u8>, DockerError> {
        read(&self.daemon, path, self.timeout, most).await
    }

    async fn list(&self) -> Result<BTreeMap<String, String>, DockerError> {
        let list = self.get(&["containers", "json"], MAX_LIST).await?;
        let list: Vec<Value> = serde_json::from_slice(&list).map_err(unparsed)?;
        if list.len() > MAX_CONTAINERS {
            return Err(failed(format!("it has more than {MAX_CONTAINERS} containers")));
        }
        let named = list.iter().map(|container| {
            let id = container["Id"]
                .as_str()
                .ok_or_else(|| failed("it lists a container without an id"))?;
            let name = container["Names"][0].as_str().unwrap_or(id).trim_start_matches('/');
            Ok((id.to_owned(), name.to_owned()))
        });
        named.collect()
    }

    async fn inspect(&self, id: &str) -> Result<Option<Container>, DockerError> {
        let mut container = match self.get(&["containers", id, "json"], MAX_OBJECT).await {
            Err(DockerError::Status { status: 404, .. }) => return Ok(None),
            body => Container::parse(&body?).map_err(unparsed)?,
        };

        if !container.image.is_empty() && attributes::depend_on_image(&container.config) {
            container.config.image_env = self.image_variables(&container.image).await?;
        }
        Ok(Some(container))
    }

    async fn image_variables(&self, image: &str) -> Result<ImageVariables, DockerError> {
        match self.get(&["images", image, "json"], MAX_OBJECT).await {
            // A proxy in front of the socket may allow only containers. That must not cost the whole instance.
            Err(DockerError::Status { status: 400..=499, .. }) => Ok(ImageVariables::Hidden),
            body => ImageVariables::parse(&body?).map_err(unparsed),
        }
    }
}

impl Work {
    /// The earliest time at which a list, an inspection or a publication is due.
    fn next_wakeup(&self) -> Option<Instant> {
        let list_at = if self.is_listing { None } else { self.next_list };
        let inspect_at = self.again.as_ref().map(|(_, at)| *at);

        [list_at, self.publish_at, inspect_at].into_iter().flatten().min()
    }

    /// Returns whether a container has changed.
    fn on_event(&mut self, event: StreamEvent, known: &mut Known) -> bool {
        match event {
            StreamEvent::Died(id) => {
                // A daemon that is shutting down ends its containers, and responds to no inspection.
                let is_changed = known.update(&id, None);
                self.due.insert(id);
                return is_changed;
            }
            StreamEvent::Changed(id) => {
                self.starting.insert(id.clone());
                self.due.insert(id);
            }
            // In both cases changes may have been missed, so a list is due.
            StreamEvent::Opened => {
                self.silence = None;
                self.next_list = Some(Instant::now());
            }
            StreamEvent::Closed(error) => {
                let detail = error.to_string();
                self.silence = Some(Finding::failure("events cannot be received", detail));
                self.next_list = Some(Instant::now());
            }
        }
        false
    }

    /// Whether a set is to be published now.
    fn is_due(&mut self, is_changed: bool, known: &Known, now: Instant) -> bool {
        if self.unread.is_some() || (is_changed && self.is_complete) {
            // The first set waits as long as inspections end.
            let extends_wait = is_changed && !self.is_complete;
            if extends_wait || self.publish_at.is_none() {
                self.publish_at = Some(now + PUBLISH_DELAY);
            }
        }

        self.starting
            .retain(|id| !known.has(id) && (self.due.contains(id) || self.under_way.contains(id)));
        let is_settled =
            self.starting.is_empty() && self.unread.as_ref().is_none_or(BTreeSet::is_empty);
        self.publish_at.is_some_and(|at| is_settled || at <= now)
    }

    /// Returns whether a container has changed. Only a failed list is an error.
    fn on_response(&mut self, response: Response, known: &mut Known) -> Result<bool, DockerError> {
        let (id, inspected) = match response {
            Response::Inspected(id, inspected) => (id, *inspected),
            Response::Listed(names) => {
                self.names = names?;
                self.is_listing = false;
                debug!(containers = self.names.len(), "Docker lists its containers");

                let all: BTreeSet<String> = self.names.keys().chain(known.ids()).cloned().collect();
                self.due.extend(all.difference(&self.under_way).cloned());
                self.unread = Some(all);
                return Ok(false);
            }
        };

        self.under_way.remove(&id);
        let is_undecided = match &inspected {
            Ok(Some(container)) => container.is_running() && container.is_starting(),
            Ok(None) => false,
            Err(_) => true,
        };
        if is_undecided {
            let (ids, _) = self.again.get_or_insert((BTreeSet::new(), Instant::now() + SOON));
            ids.insert(id.clone());
        }

        let is_changed = match inspected {
            // An event has arrived meanwhile, so this may be older than what is known.
            Ok(_) if self.due.contains(&id) => {
                debug!(container = id, "outdated inspection of a Docker container is ignored");
                return Ok(false);
            }
            Ok(container) => known.update(&id, container),
            Err(error) => {
                debug!(container = id, %error, "inspection of a Docker container will be repeated");
                known.fail(&id, self.names.get(&id).map(String::as_str), Some(error.to_string()))
            }
        };

        if let Some(unread) = &mut self.unread {
            unread.remove(&id);
        }
        Ok(is_changed)
    }

    /// The next container to inspect, if there is room for one more.
    fn next_inspection(&mut self) -> Option<String> {
        if self.under_way.len() >= MAX_INSPECTIONS {
            return None;
        }

        let id = self.due.difference(&self.under_way).next()?.clone();
        self.due.remove(&id);
        self.under_way.insert(id.clone());
        Some(id)
    }
}

fn failed(why: impl Into<String>) -> DockerError {
    DockerError::Failed(why.into())
}

/// Reads a response of at most `most` bytes.
pub async fn read(
    daemon: &Daemon,
    path: &[&str],
    timeout: Duration,
    most: usize,
) -> Result<Vec<u8>, DockerError> {
    let limits = Limits { connect: timeout, silence: timeout, total: Some(timeout) };
    Ok(daemon.get(path, &[], limits).await?.body.read(most).await?)
}

pub fn unparsed(error: serde_json::Error) -> DockerError {
    failed(format!("the response cannot be parsed: {error}"))
}
