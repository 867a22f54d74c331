//! A fake Marathon, with recorded or live apps, and its event stream.

pub mod definition;
mod live;
pub mod recorded;
pub mod render;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::cluster::Handle;
use crate::fixtures;
use crate::http::{Content, Reply, Request, Server};
use crate::stream::Hub;

/// The interval of heartbeats in the event stream, as in Marathon. Clients give up after 30 s without one.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// A Marathon. Its port and connections are closed when it is dropped.
#[derive(Debug)]
pub struct Marathon {
    /// Its HTTP server, for faults, credentials and the number of requests.
    pub http: Server,
    shared: Arc<Shared>,
}

/// What all nodes of one Marathon share.
#[derive(Debug)]
struct Shared {
    apps: Apps,
    events: Hub,
    name: Mutex<String>,
    /// Until when there is no leader.
    election_end: Mutex<Option<Instant>>,
    /// The recorded apps as they were before an edit gave them another version.
    replaced: Mutex<Vec<Value>>,
}

#[derive(Debug)]
enum Apps {
    /// The response of `/v2/apps`, to the byte, and its apps.
    Recorded(Mutex<(Bytes, Arc<Vec<Value>>)>),
    Live(Handle),
}

impl Marathon {
    /// A Marathon with the recorded cluster.
    pub fn recorded(seed: u64) -> Result<Marathon> {
        Marathon::recorded_at(([127, 0, 0, 1], 0).into(), seed)
    }

    /// The same at this address, such as that of an earlier one.
    pub fn recorded_at(addr: SocketAddr, seed: u64) -> Result<Marathon> {
        let parsed =
            Arc::new(serde_json::from_value(fixtures::json("marathon/apps.json")["apps"].take())?);
        let apps =
            Apps::Recorded(Mutex::new((fixtures::bytes("marathon/apps.json").into(), parsed)));
        Marathon::start(addr, seed, apps)
    }

    /// A Marathon that runs the apps that clients post, on this cluster.
    pub fn live(addr: SocketAddr, seed: u64, cluster: &Handle) -> Result<Marathon> {
        let marathon = Marathon::start(addr, seed, Apps::Live(cluster.clone()))?;
        let shared = Arc::downgrade(&marathon.shared);
        cluster.world().listen(Box::new(move |world, change| {
            let Some(shared) = shared.upgrade() else { return };
            render::events(world, change).into_iter().for_each(|event| shared.send(event));
        }));
        Ok(marathon)
    }

    fn start(addr: SocketAddr, seed: u64, apps: Apps) -> Result<Marathon> {
        // Marathon's heartbeats are this line end, too. A client may receive the CR on its own.
        let events = Hub::new("\r\n", HEARTBEAT);
        let name = Mutex::new("marathon".to_owned());
        let shared = Arc::new(Shared {
            apps,
            events,
            name,
            election_end: Mutex::default(),
            replaced: Mutex::default(),
        });
        let of = shared.clone();
        let http = Server::start(addr, seed, Box::new(move |request| of.answer(request)))?;
        Ok(Marathon { http, shared })
    }

    /// Another node of the same Marathon, which does not lead.
    pub fn standby(&self, seed: u64) -> Result<Server> {
        let shared = self.shared.clone();
        let leader = self.http.addr;
        let answer = move |request: &Request| match request.path.as_str() {
            "/v2/events" => {
                Reply::message(302, "").header("location", format!("http://{leader}/v2/events"))
            }
            _ => shared
                .answer(request)
                .header("x-marathon-leader", format!("http://{leader}"))
                .header("x-marathon-via", format!("1.1 {leader}")),
        };
        Server::start(([127, 0, 0, 1], 0).into(), seed, Box::new(answer))
    }

    /// Loses the leader: the streams end, and every request gets 502 for this long, as from a standby.
    pub fn hold_election(&self, duration: Duration) {
        *self.shared.election_end.lock().expect("no holder panics") =
            Some(Instant::now() + duration);
        self.shared.events.cut_inside(b"");
    }

    /// Its address as clients configure it.
    pub fn url(&self) -> String {
        format!("http://{}", self.http.addr)
    }

    /// Changes the name of its framework, which is part of all DNS names.
    pub fn rename(&self, name: &str) {
        *self.shared.name.lock().expect("no holder panics") = name.to_owned();
    }

    /// Changes the recorded apps.
    ///
    /// # Panics
    ///
    /// If this Marathon is a live one.
    pub fn edit(&self, change: impl FnOnce(&mut Vec<Value>)) {
        let Apps::Recorded(bytes) = &self.shared.apps else {
            panic!("a live cluster is not edited")
        };
        let before = self.shared.shared_apps();
        let mut apps = Vec::clone(&before);
        change(&mut apps);
        self.shared.keep_replaced(&before, &apps);

        *bytes.lock().expect("no holder panics") =
            (json!({ "apps": apps }).to_string().into(), Arc::new(apps));
    }

    /// Sends an event to all clients.
    pub fn send(&self, event: Value) {
        self.shared.send(event);
    }

    /// Sends these recorded events, counted from 0, byte by byte as recorded, with the heartbeats between them.
    pub fn play(&self, events: Range<usize>) {
        let recorded = fixtures::bytes("marathon/events.txt");
        let mut starts: Vec<usize> =
            (0..recorded.len()).filter(|at| recorded[*at..].starts_with(b"event:")).collect();
        starts.push(recorded.len());
        let range = starts[events.start]..starts[events.end.min(starts.len() - 1)];
        self.shared.events.send(Bytes::copy_from_slice(&recorded[range]));
    }

    /// The event streams of all clients, which can be cut or silenced.
    pub fn events(&self) -> &Hub {
        &self.shared.events
    }
}

impl Shared {
    fn send(&self, event: Value) {
        self.events.send(frame(event));
    }

    /// The apps with their tasks.
    fn apps(&self) -> Vec<Value> {
        Arc::unwrap_or_clone(self.shared_apps())
    }

    fn shared_apps(&self) -> Arc<Vec<Value>> {
        match &self.apps {
            Apps::Live(cluster) => {
                let world = cluster.world();
                // A deleted app is unlisted at once, while its tasks still run.
                let listed = world.apps.values().filter(|app| !app.is_deleted);
                Arc::new(listed.map(|app| render::app(&world, app)).collect())
            }
            Apps::Recorded(both) => Arc::clone(&both.lock().expect("no holder panics").1),
        }
    }

    fn keep_replaced(&self, before: &[Value], after: &[Value]) {
        let versions: HashMap<_, _> =
            after.iter().map(|app| (app["id"].as_str(), &app["version"])).collect();
        let is_replaced = |app: &&Value| {
            versions.get(&app["id"].as_str()).is_some_and(|version| **version != app["version"])
        };

        let mut replaced = self.replaced.lock().expect("no holder panics");
        replaced.extend(before.iter().filter(is_replaced).cloned());
    }

    /// `/v2/apps/ID/versions/V`. Marathon keeps at least the versions that tasks still run with.
    fn version(&self, id: &str, version: &str) -> Reply {
        let mut known = self.replaced.lock().expect("no holder panics").clone();
        known.extend(self.shared_apps().iter().filter(|app| app["id"] == id).cloned());

        if let Apps::Live(cluster) = &self.apps
            && let Some(app) = cluster.world().apps.get(id)
        {
            known.extend(app.tasks.iter().map(|task| task.definition.clone()));
        }

        let has_version = |app: &Value| {
            app["version"] == version || app["versionInfo"]["lastConfigChangeAt"] == version
        };
        match known.iter().find(|app| app["id"] == id && has_version(app)) {
            Some(app) => {
                let of_tasks = ["deployments", "readinessCheckResults", "tasks"];
                Reply::json(200, &render::without(app, &of_tasks))
            }
            None => Reply::message(404, &format!("App '{id}' does not exist in version {version}")),
        }
    }

    fn answer(&self, request: &Request) -> Reply {
        if Some(Instant::now()) < *self.election_end.lock().expect("no holder panics") {
            return Reply::message(502, "the leader cannot be reached");
        }

        if request.method != "GET" {
            return match &self.apps {
                Apps::Live(cluster) => live::write(cluster, request),
                Apps::Recorded(_) => Reply::message(405, "a recorded cluster does not change"),
            };
        }
        let rest = |prefix: &str| request.path.strip_prefix(prefix).filter(|rest| *rest != "/");
        match request.path.trim_end_matches('/') {
            "/ping" => Reply::of(200, "text/plain", "pong"),
            "/v2/apps" => self.list(request),
            "/v2/tasks" => self.tasks(request),
            "/v2/groups" => Reply::json(200, &self.groups()),
            "/v2/info" => Reply::json(200, &self.info(request)),
            "/v2/leader" => Reply::json(200, &json!({ "leader": host(request) })),
            "/v2/events" => self.subscribe(request),
            "/v2/deployments" => Reply::json(200, &self.deployments()),
            "/v2/pods/::status" | "/v2/pods" => Reply::json(200, &json!([])),
            _ => match rest("/v2/apps/") {
                Some(app) => self.app(app),
                None => Reply::message(404, "HTTP 404 Not Found"),
            },
        }
    }

    fn list(&self, request: &Request) -> Reply {
        let embedded: Vec<&str> = request.all("embed").collect();
        let has = |name: &str| embedded.iter().any(|one| one.ends_with(name));
        if let Some(unknown) =
            ["cmd", "label"].iter().find(|name| request.all(name).next().is_some())
        {
            return Reply::message(501, &format!("this Marathon does not filter by {unknown}"));
        }
        let ids: Vec<&str> = request.all("id").collect();
        match &self.apps {
            Apps::Recorded(bytes) if ids.is_empty() && has("apps.tasks") => {
                let bytes = bytes.lock().expect("no holder panics").0.clone();
                Reply::of(200, "application/json", bytes)
            }
            _ => {
                let mut apps = self.apps();
                apps.retain(|app| {
                    ids.iter().all(|id| app["id"].as_str().is_some_and(|app| app.contains(id)))
                });
                if !has("apps.tasks") && !has("apps.failures") {
                    apps.iter_mut().filter_map(Value::as_object_mut).for_each(|app| {
                        app.remove("tasks");
                    });
                }
                Reply::json(200, &json!({ "apps": apps }))
            }
        }
    }

    /// `/v2/apps/ID`, also with a second slash before the id, and `/v2/apps/ID/tasks`.
    fn app(&self, path: &str) -> Reply {
        let id = format!("/{}", path.trim_matches('/'));
        if let Some((id, version)) = id.rsplit_once("/versions/") {
            return self.version(id, version);
        }

        let apps = self.shared_apps();
        let find = |id: &str| apps.iter().find(|app| app["id"] == id);
        if let Some(app) = find(&id) {
            return Reply::json(200, &json!({ "app": app }));
        }
        let tasks_of = id.strip_suffix("/tasks").and_then(find);
        match tasks_of {
            Some(app) => Reply::json(200, &json!({ "tasks": app["tasks"] })),
            None => Reply::message(404, &format!("App '{id}' does not exist")),
        }
    }

    fn tasks(&self, request: &Request) -> Reply {
        if request.header("accept") == Some("text/plain") {
            return Reply::of(200, "text/plain", render::text(&self.apps()));
        }
        let statuses: Vec<&str> = request.all("status").chain(request.all("status[]")).collect();
        let of = |task: &Value| match task["state"].as_str() {
            Some("TASK_RUNNING") => "running",
            Some("TASK_STAGING") => "staging",
            _ => "",
        };
        let tasks = self.apps().into_iter().flat_map(|mut app| {
            app["tasks"].as_array_mut().map(std::mem::take).unwrap_or_default()
        });
        let tasks = tasks.filter(|task| statuses.is_empty() || statuses.contains(&of(task)));
        Reply::json(200, &json!({ "tasks": tasks.collect::<Vec<_>>() }))
    }

    fn groups(&self) -> Value {
        let apps = self.apps();
        let version = apps.iter().filter_map(|app| app["version"].as_str()).max();
        render::groups(&apps, &json!(version))
    }

    fn deployments(&self) -> Value {
        let apps = self.apps();
        let of = |app: &Value| {
            let id = &app["deployments"][0]["id"];
            let version = &app["version"];
            let actions = json!([{ "action": "ScaleApplication", "app": app["id"] }]);
            json!({
                "id": id, "version": version, "affectedApps": [app["id"]], "currentStep": 1,
                "totalSteps": 1, "steps": [{ "actions": actions }], "currentActions": actions,
            })
        };
        apps.iter().filter(|app| app["deployments"][0].is_object()).map(of).collect()
    }

    /// The recorded response, with this server's own address.
    fn info(&self, request: &Request) -> Value {
        let mut info = fixtures::json("marathon/info.json");
        info["leader"] = json!(host(request));
        info["marathon_config"]["framework_name"] =
            json!(*self.name.lock().expect("no holder panics"));
        if let Apps::Live(cluster) = &self.apps {
            let world = cluster.world();
            info["frameworkId"] = json!(world.framework());
            info["marathon_config"]["hostname"] = json!(world.master);
            if !world.has_task_killing {
                info["marathon_config"]["features"] = json!([]);
            }
        }
        info
    }

    fn subscribe(&self, request: &Request) -> Reply {
        // Marathon compares the header as a whole.
        if request.header("accept") != Some("text/event-stream") {
            return Reply::message(406, "the header Accept must be text/event-stream");
        }
        let attached =
            json!({ "eventType": "event_stream_attached", "remoteAddress": "127.0.0.1" });
        let content = Content::Stream(self.events.subscribe(frame(attached)));
        let headers = vec![
            ("content-type", "text/event-stream".to_owned()),
            ("connection", "close".to_owned()),
        ];
        Reply { status: 200, headers, content }
    }
}

fn host(request: &Request) -> &str {
    request.header("host").unwrap_or_default()
}

/// An event with its time, as the stream contains it.
pub fn frame(mut event: Value) -> Bytes {
    event["timestamp"] = json!(format!("{:.3}", Timestamp::now()));
    let name = event["eventType"].as_str().unwrap_or_default();
    format!("event: {name}\r\ndata: {event}\r\n\r\n").into()
}
