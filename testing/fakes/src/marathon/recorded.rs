//! The recordings of the real Marathon, whose format `testing/fixtures/marathon/recorded/README.md` describes.
//!
//! A [`Recording`] says what Marathon sent and what really ran at any time, without a clock or a socket. A [`Replay`]
//! serves it by HTTP. All times are seconds since the start of the recording.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use flate2::read::GzDecoder;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::{HEARTBEAT, render};
use crate::fixtures;
use crate::http::{Content, Reply, Request, Server};
use crate::stream::Hub;

/// How long after its cause a response was recorded, usually and at most.
const USUAL_LAG: f64 = 0.4;
const MAX_LAG: f64 = 1.0;

/// The path of the list of apps.
pub const APPS: &str = "/v2/apps";
/// The path of the list of pods.
pub const PODS: &str = "/v2/pods/::status";

/// Something with its time.
#[derive(Debug, Clone)]
pub struct Timed<T> {
    /// When it happened, or began to be true.
    pub at: f64,
    /// What happened.
    pub what: T,
}

/// What happened on the event stream.
#[derive(Debug, Clone)]
pub enum Streamed {
    /// It was opened.
    Opened,
    /// It was closed.
    Closed,
    /// It brought an event.
    Event {
        /// Its type.
        kind: String,
        /// Its JSON.
        data: String,
    },
}

/// A task as it really was.
#[derive(Debug, Clone)]
pub struct TrueTask {
    /// Its id.
    pub id: String,
    /// Its addresses, by port.
    pub at: Vec<SocketAddr>,
    /// Whether it answers requests.
    pub serves: bool,
    /// Whether it would pass its health checks.
    pub healthy: bool,
    /// Whether it is being killed.
    pub told_to_stop: bool,
    /// Whether the master has lost its host.
    pub cut_off: bool,
}

/// A response. The status 0 is a failed connection.
#[derive(Debug, Clone)]
pub struct Response {
    /// The status of HTTP.
    pub status: u16,
    /// The body; a JSON string stands for plain text.
    pub body: Arc<Value>,
}

/// One recording.
#[derive(Debug, Default)]
pub struct Recording {
    /// What the operator did.
    pub steps: Vec<Timed<String>>,
    /// The event stream.
    pub stream: Vec<Timed<Streamed>>,
    /// What really ran.
    pub truths: Vec<Timed<Vec<TrueTask>>>,
    /// The time of its last line.
    pub end: f64,
    /// By path; `None` while an app is as in the list.
    responses: BTreeMap<String, Vec<Timed<Option<Response>>>>,
}

impl Recording {
    /// Reads the recording of this name, such as `crash`.
    pub fn load(name: &str) -> Recording {
        let compressed = fixtures::bytes(&format!("marathon/recorded/{name}.jsonl.gz"));
        let mut recording = Recording::default();

        for line in BufReader::new(GzDecoder::new(&compressed[..])).lines() {
            let line = line.expect("a recording is compressed text");
            recording.add(serde_json::from_str(&line).expect("each line is JSON"));
        }
        recording.backdate_responses();
        recording
    }

    fn add(&mut self, mut line: Value) {
        let at = line["t"].as_f64().expect("each line has a time");
        self.end = self.end.max(at);

        if let Some(step) = line["step"].as_str() {
            self.steps.push(Timed { at, what: step.to_owned() });
        } else if let Some(kind) = line["event"].as_str() {
            let what = Streamed::Event { kind: kind.to_owned(), data: line["data"].to_string() };
            self.stream.push(Timed { at, what });
        } else if let Some(change) = line["stream"].as_str() {
            let what = if change == "opened" { Streamed::Opened } else { Streamed::Closed };
            self.stream.push(Timed { at, what });
        } else if let Some(tasks) = line["tasks"].as_array() {
            self.truths.push(Timed { at, what: tasks.iter().map(true_task).collect() });
        } else if let Some(path) = line["get"].as_str().map(plain_path) {
            let status = line["status"].as_u64().unwrap_or_default() as u16;
            let response = Response { status, body: Arc::new(line["body"].take()) };
            let what = line["as_listed"].is_null().then_some(response);
            self.responses.entry(path).or_default().push(Timed { at, what });
        }
    }

    /// Makes each response valid from the event that caused it. Otherwise a read after an event would get an older state.
    fn backdate_responses(&mut self) {
        for responses in self.responses.values_mut() {
            let mut previous: f64 = 0.0;
            for response in responses {
                let earliest = previous.max(response.at - MAX_LAG);
                let cause = self.stream.iter().map(|event| event.at).find(|at| *at > earliest);

                previous = response.at;
                response.at = (response.at - USUAL_LAG).min(cause.unwrap_or(f64::MAX));
            }
        }
    }

    /// The time of the first step that begins with this text.
    pub fn time_of(&self, step: &str) -> f64 {
        let found = self.steps.iter().find(|timed| timed.what.starts_with(step));
        found.unwrap_or_else(|| panic!("no step begins with {step:?}")).at
    }

    /// The tasks that really existed at a time.
    pub fn truth(&self, at: f64) -> &[TrueTask] {
        latest(&self.truths, at).map_or(&[], Vec::as_slice)
    }

    /// The bodies of all responses for a path, oldest first.
    pub fn bodies(&self, path: &str) -> impl DoubleEndedIterator<Item = Timed<&Value>> {
        let responses = self.responses.get(path).into_iter().flatten();
        responses
            .filter_map(|timed| Some(Timed { at: timed.at, what: &*timed.what.as_ref()?.body }))
    }

    /// Marathon's response at a time. What was not recorded is taken from the lists.
    pub fn get(&self, target: &str, at: f64) -> Response {
        let path = plain_path(target);
        let group = target.split(['?', '&']).find_map(|pair| pair.strip_prefix("id="));
        if group.is_none()
            && let Some(response) = self.recorded(&path, at)
        {
            return response.clone();
        }

        let list = match self.recorded(APPS, at) {
            Some(list) if list.status == 200 => list,
            Some(failure) => return failure.clone(),
            None => return Response { status: 0, body: Arc::default() },
        };
        let mut apps = items(&list.body["apps"]).iter();

        let found = if let Some(group) = group.map(plain_path) {
            let inside =
                apps.filter(|app| app["id"].as_str().is_some_and(|id| id.contains(&group)));
            Some(json!({ "apps": inside.collect::<Vec<_>>() }))
        } else if let Some((of, version)) = path.rsplit_once("versions/") {
            self.version(of.trim_end_matches(['/', ':']), version, at)
        } else {
            let id = path.strip_prefix(APPS).unwrap_or_default();
            apps.find(|app| app["id"] == id).map(|app| json!({ "app": app }))
        };

        match found {
            Some(body) => Response { status: 200, body: Arc::new(body) },
            None => Response { status: 404, body: Arc::new(json!({ "message": "not found" })) },
        }
    }

    fn recorded(&self, path: &str, at: f64) -> Option<&Response> {
        latest(self.responses.get(path)?, at)?.as_ref()
    }

    /// The definition that the app or pod at this path had in a version, from the last list with it.
    pub fn version(&self, path: &str, version: &str, at: f64) -> Option<Value> {
        let id = path.strip_prefix(APPS).or(path.strip_prefix("/v2/pods"))?;
        let apps = self
            .bodies(APPS)
            .filter(|list| list.at <= at)
            .flat_map(|list| items(&list.what["apps"]));
        let pods = self.bodies(PODS).filter(|list| list.at <= at).flat_map(|list| items(list.what));

        let mut definitions = apps.chain(pods.map(|pod| &pod["spec"]));
        let found = definitions.rfind(|one| one["id"] == id && one["version"] == version)?;
        Some(render::without(found, &["deployments", "readinessCheckResults", "tasks"]))
    }
}

/// The elements of a list; none for any other value.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn latest<T>(all: &[Timed<T>], at: f64) -> Option<&T> {
    all.iter().rfind(|timed| timed.at <= at).map(|timed| &timed.what)
}

fn plain_path(target: &str) -> String {
    let path = target.split('?').next().unwrap_or_default();
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}

fn true_task(task: &Value) -> TrueTask {
    TrueTask {
        id: task["id"].as_str().expect("a task has an id").to_owned(),
        at: serde_json::from_value(task["at"].clone()).expect("a task has a list of addresses"),
        serves: task["serves"] == true,
        healthy: task["healthy"] == true,
        told_to_stop: task["told_to_stop"] == true,
        cut_off: task["cut_off"] == true,
    }
}

/// Serves a recording on loopback. Its time stands still between calls of [`Replay::play_to`].
#[derive(Debug)]
pub struct Replay {
    /// Its HTTP server, for faults and the number of requests.
    pub http: Server,
    player: Arc<Player>,
}

#[derive(Debug)]
struct Player {
    recording: Recording,
    events: Hub,
    now: Mutex<f64>,
}

impl Replay {
    /// Starts at the beginning of a recording.
    pub fn start(recording: Recording) -> Result<Replay> {
        let events = Hub::new("\r\n", HEARTBEAT);
        let player = Arc::new(Player { recording, events, now: Mutex::new(0.0) });

        let served = Arc::clone(&player);
        let handler = Box::new(move |request: &Request| served.answer(request));
        Ok(Replay { http: Server::start(([127, 0, 0, 1], 0).into(), 0, handler)?, player })
    }

    /// Its address as clients configure it.
    pub fn url(&self) -> String {
        format!("http://{}", self.http.addr)
    }

    /// The event streams of all clients.
    pub fn events(&self) -> &Hub {
        &self.player.events
    }

    /// The time of the first step that begins with this text.
    pub fn time_of(&self, step: &str) -> f64 {
        self.player.recording.time_of(step)
    }

    /// The tasks that really exist now.
    pub fn truth(&self) -> &[TrueTask] {
        self.player.recording.truth(self.player.now())
    }

    /// Jumps to a later time, and sends all events up to it.
    pub fn play_to(&self, to: f64) {
        let Player { recording, events, now } = &*self.player;
        let from = std::mem::replace(&mut *now.lock().expect("no holder panics"), to);

        for timed in recording.stream.iter().filter(|timed| from < timed.at && timed.at <= to) {
            match &timed.what {
                Streamed::Event { kind, data } => {
                    events.send(format!("event: {kind}\r\ndata: {data}\r\n\r\n"))
                }
                Streamed::Closed => events.cut_inside(b""),
                Streamed::Opened => {}
            }
        }
    }
}

impl Player {
    fn now(&self) -> f64 {
        *self.now.lock().expect("no holder panics")
    }

    fn answer(&self, request: &Request) -> Reply {
        if request.path == "/v2/events" {
            let headers = vec![("content-type", "text/event-stream".to_owned())];
            return Reply {
                status: 200,
                headers,
                content: Content::Stream(self.events.subscribe("\r\n")),
            };
        }

        let filter: String = request.all("id").map(|id| format!("?id={id}")).collect();
        let Response { status, body } =
            self.recording.get(&format!("{}{filter}", request.path), self.now());
        match body.as_str() {
            _ if status == 0 => Reply::message(503, "Marathon does not run"),
            Some(text) => Reply::of(status, "text/plain", text.to_owned()),
            None => Reply::json(status, &body),
        }
    }
}
