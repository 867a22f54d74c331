//! Follows a daemon. Events and lists only name containers; what a container is comes from its inspection.
//!
//! So their order does not matter, and a container that hangs delays no other. While the daemon cannot be read, the
//! last set stays.

use super::Rules;
use super::container::Container;
use super::known::Known;
use crate::upstream::Backoff;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net::client::Limits;
use net::docker::{Daemon, DockerError};
use seams::{BoxFuture, Complaint, Publisher, Source};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The events after which a container may have other instances.
const EVENTS: &str = r#"{"type":["container","network"],"event":["start","die","destroy","pause","unpause","rename","health_status","connect","disconnect"]}"#;
/// The most containers that are inspected at the same time.
const MAX_INSPECTIONS: usize = 16;
/// The most containers of a daemon, and the most that wait for their inspection.
const MAX_CONTAINERS: usize = 10_000;
/// The most bytes of the list of containers.
const MAX_LIST: usize = 64 << 20;
/// The most bytes of an event or of the inspection of a container.
const MAX_OBJECT: usize = 4 << 20;
/// The longest wait after a failure. The daemon has only this client, so it can be short.
const LONGEST_WAIT: Duration = Duration::from_secs(3);
/// A daemon may have no event for a long time. The periodic list shows whether it responds.
const EVENT_SILENCE: Duration = Duration::from_secs(365 * 86_400);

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

/// The work that is left while one stream of events lasts.
#[derive(Default)]
struct Work {
    /// The containers that must be inspected, again if an inspection is under way.
    due: BTreeSet<String>,
    /// The containers that are being inspected.
    under_way: BTreeSet<String>,
    /// The containers that the current read of all still needs; `None` between two reads.
    unread: Option<BTreeSet<String>>,
    /// The last list.
    names: BTreeMap<String, String>,
    /// The beginning of an event that is not complete.
    line: Vec<u8>,
}

impl Source for Containers {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (mut known, mut backoff) = (Known::default(), Backoff::default());
            loop {
                let Err(error) = self.follow(&mut known, &publisher, &mut backoff).await;
                let detail = format!("{}: {error}", self.daemon);
                publisher.fail(Complaint { cause: "daemon cannot be read", detail });
                sleep(backoff.next().min(LONGEST_WAIT)).await;
            }
        })
    }
}

impl Containers {
    /// Follows the daemon until it fails. Events are requested before the first list, so that no change is missed.
    async fn follow(
        &self,
        known: &mut Known,
        publisher: &Publisher,
        backoff: &mut Backoff,
    ) -> Result<std::convert::Infallible, DockerError> {
        let limits = Limits { silence: EVENT_SILENCE, total: None, ..self.limits() };
        let events = self.daemon.get(&["events"], &[("filters", EVENTS)], limits);
        let events = timeout(self.timeout, events).await;
        let mut events =
            events.map_err(|_| failed(format!("no response within {:?}", self.timeout)))??;
        let mut requests: FuturesUnordered<BoxFuture<'_, Response>> = FuturesUnordered::new();
        let (mut work, mut next_list, mut is_complete) =
            (Work::default(), Some(Instant::now()), false);
        loop {
            let is_changed = tokio::select! {
                part = events.body.next() => {
                    let part = part?.ok_or_else(|| failed("it has ended the stream of events"))?;
                    work.take_events(&part, known)?
                }
                Some(response) = requests.next() => work.take(response, known)?,
                () = sleep_until(next_list.unwrap_or_else(Instant::now)), if next_list.is_some() => {
                    next_list = None;
                    requests.push(Box::pin(async { Response::Listed(self.list().await) }));
                    false
                }
            };
            while let Some(id) = work.next_inspection() {
                requests.push(Box::pin(async move {
                    let inspected = self.inspect(&id).await;
                    Response::Inspected(id, Box::new(inspected))
                }));
            }
            if work.unread.take_if(|unread| unread.is_empty()).is_some() {
                publisher.publish(known.set(&self.rules, Instant::now()));
                (next_list, is_complete) = (Some(Instant::now() + self.interval), true);
                backoff.reset();
            } else if is_changed && is_complete {
                publisher.change(known.set(&self.rules, Instant::now()));
            }
        }
    }

    fn limits(&self) -> Limits {
        Limits { connect: self.timeout, silence: self.timeout, total: Some(self.timeout) }
    }

    async fn list(&self) -> Result<BTreeMap<String, String>, DockerError> {
        let mut response = self.daemon.get(&["containers", "json"], &[], self.limits()).await?;
        let list: Vec<Value> =
            serde_json::from_slice(&response.body.read(MAX_LIST).await?).map_err(unparsed)?;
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
        let mut response =
            match self.daemon.get(&["containers", id, "json"], &[], self.limits()).await {
                Err(DockerError::Status { status: 404, .. }) => return Ok(None),
                response => response?,
            };
        Container::parse(&response.body.read(MAX_OBJECT).await?).map(Some).map_err(unparsed)
    }
}

impl Work {
    /// Takes a part of the stream of events, which has one on each line. Returns whether a container has changed.
    fn take_events(&mut self, part: &[u8], known: &mut Known) -> Result<bool, DockerError> {
        let mut is_changed = false;
        for piece in part.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(piece);
            if self.line.len() > MAX_OBJECT || self.due.len() > 2 * MAX_CONTAINERS {
                return Err(failed("its events are too large or too many"));
            }
            if !piece.ends_with(b"\n") {
                break;
            }
            // The next list repairs what an event that cannot be parsed would have changed.
            let event: Value =
                serde_json::from_slice(&std::mem::take(&mut self.line)).unwrap_or_default();
            let actor = &event["Actor"];
            let id = if event["Type"] == "network" {
                &actor["Attributes"]["container"]
            } else {
                &actor["ID"]
            };
            let Some(id) = id.as_str() else { continue };
            // A daemon that is shutting down ends its containers, and responds to no inspection.
            if event["Action"] == "die" {
                is_changed |= known.update(id, None);
            }
            self.due.insert(id.to_owned());
        }
        Ok(is_changed)
    }

    /// Takes a response. Returns whether a container has changed.
    fn take(&mut self, response: Response, known: &mut Known) -> Result<bool, DockerError> {
        let (id, inspected) = match response {
            Response::Inspected(id, inspected) => (id, *inspected),
            Response::Listed(names) => {
                self.names = names?;
                let all: BTreeSet<String> = self.names.keys().chain(known.ids()).cloned().collect();
                self.due.extend(all.difference(&self.under_way).cloned());
                self.unread = Some(all);
                return Ok(false);
            }
        };
        self.under_way.remove(&id);
        let is_changed = match inspected {
            // An event has arrived meanwhile, so this may be older than what is known.
            Ok(_) if self.due.contains(&id) => return Ok(false),
            Ok(container) => known.update(&id, container),
            Err(error) => {
                known.fail(&id, self.names.get(&id).map(String::as_str), &error.to_string())
            }
        };
        if let Some(unread) = &mut self.unread {
            unread.remove(&id);
        }
        Ok(is_changed)
    }

    /// The next container to inspect, if there is room for one more.
    fn next_inspection(&mut self) -> Option<String> {
        let id = self.due.difference(&self.under_way).next().cloned();
        let id = id.filter(|_| self.under_way.len() < MAX_INSPECTIONS)?;
        self.due.remove(&id);
        self.under_way.insert(id.clone());
        Some(id)
    }
}

fn failed(why: impl Into<String>) -> DockerError {
    DockerError::Failed(why.into())
}

fn unparsed(error: serde_json::Error) -> DockerError {
    failed(format!("the response cannot be parsed: {error}"))
}
