//! A fake Mesos master, with a recorded or live state, its event stream, and its role: leading or not.

pub mod operator;
pub(crate) mod state;

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::cluster::{Change, Handle, World};
use crate::fixtures;
use crate::http::{Content, Reply, Request, Server};
use crate::stream::Hub;

/// The interval of heartbeats in the event stream, as in Mesos. Clients give up after three missing ones.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// A master. Its port and connections are closed when it is dropped.
#[derive(Debug)]
pub struct Mesos {
    /// Its HTTP server, for faults, credentials and the number of requests.
    pub http: Server,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    addr: OnceLock<SocketAddr>,
    state: State,
    events: Hub,
    role: Mutex<Role>,
}

#[derive(Debug)]
enum State {
    /// The text of `/master/state`, and whether it is as recorded.
    Recorded(Mutex<(String, bool)>),
    Live(Handle),
}

#[derive(Debug, Clone, Copy)]
enum Role {
    Leads,
    Follows(SocketAddr),
    SeesNoLeader,
}

impl Mesos {
    /// A master that shows the recorded cluster, and itself as its leader.
    pub fn recorded(seed: u64) -> Result<Mesos> {
        let text = String::from_utf8(fixtures::bytes("mesos/state.json"))?;
        let state = State::Recorded(Mutex::new((text, true)));
        let mesos = Mesos::start(([127, 0, 0, 1], 0).into(), seed, state)?;
        let addr = mesos.http.addr;
        mesos.edit(|state| {
            let pid = json!(format!("master@{addr}"));
            state["pid"] = pid.clone();
            state["leader"] = pid.clone();
            state["hostname"] = json!(addr.ip());
            let leader = &mut state["leader_info"];
            leader["pid"] = pid;
            leader["hostname"] = json!(addr.ip());
            leader["port"] = json!(addr.port());
        });
        mesos.recorded_state().1 = true;
        Ok(mesos)
    }

    /// A master that shows this cluster. If it listens on all addresses, it reports the cluster's master as its own.
    pub fn live(addr: SocketAddr, seed: u64, cluster: &Handle) -> Result<Mesos> {
        let mesos = Mesos::start(addr, seed, State::Live(cluster.clone()))?;
        let shared = Arc::downgrade(&mesos.shared);
        cluster.world().listen(Box::new(move |world, change| {
            let Some(shared) = shared.upgrade() else { return };
            event(world, change)
                .iter()
                .for_each(|event| shared.events.send(operator::record(event)));
        }));
        Ok(mesos)
    }

    fn start(addr: SocketAddr, seed: u64, state: State) -> Result<Mesos> {
        let heartbeat = operator::record(&json!({ "type": "HEARTBEAT" }));
        let events = Hub::new(heartbeat, HEARTBEAT);
        let shared = Shared { addr: OnceLock::new(), state, events, role: Mutex::new(Role::Leads) };
        let shared = Arc::new(shared);
        let of = shared.clone();
        let http = Server::start(addr, seed, Box::new(move |request| of.answer(request)))?;
        let mut reported = http.addr;
        if reported.ip().is_unspecified()
            && let State::Live(cluster) = &shared.state
        {
            reported.set_ip(cluster.world().master);
        }
        shared.addr.get_or_init(|| reported);
        Ok(Mesos { http, shared })
    }

    /// Its address as clients configure it.
    pub fn url(&self) -> String {
        format!("http://{}", self.http.addr)
    }

    /// Makes another master the leader: streams end, and requests are redirected to it.
    pub fn follow(&self, leader: &Mesos) {
        self.set_role(Role::Follows(leader.http.addr));
    }

    /// Makes this master report that there is no leader.
    pub fn lose_its_leader(&self) {
        self.set_role(Role::SeesNoLeader);
    }

    fn set_role(&self, role: Role) {
        *self.shared.role.lock().expect("no holder panics") = role;
        self.shared.events.cut_inside(b"");
    }

    /// Changes the recorded state, without an event.
    ///
    /// # Panics
    ///
    /// If this master shows a live cluster.
    pub fn edit(&self, change: impl FnOnce(&mut Value)) {
        let mut recorded = self.recorded_state();
        let mut state = serde_json::from_str(&recorded.0).expect("the state is JSON");
        change(&mut state);
        *recorded = (state.to_string(), false);
    }

    fn recorded_state(&self) -> MutexGuard<'_, (String, bool)> {
        let State::Recorded(recorded) = &self.shared.state else {
            panic!("a live cluster is not edited")
        };
        recorded.lock().expect("no holder panics")
    }

    /// Sends an event to all clients of the stream.
    pub fn send(&self, event: &Value) {
        self.shared.events.send(operator::record(event));
    }

    /// Sends these recorded events exactly as recorded. Number 0 is the response to the subscription.
    pub fn play(&self, events: Range<usize>) {
        let all = operator::records(&fixtures::bytes("mesos/operator-stream.recordio"));
        all[events].iter().for_each(|record| self.shared.events.send(record.clone()));
    }

    /// The event streams of all clients, which can be cut or silenced.
    pub fn events(&self) -> &Hub {
        &self.shared.events
    }
}

impl Shared {
    fn addr(&self) -> SocketAddr {
        *self.addr.get().expect("no request comes before the address is known")
    }

    fn answer(&self, request: &Request) -> Reply {
        let path = request.path.as_str();
        let role = *self.role.lock().expect("no holder panics");
        let leader = match role {
            Role::Leads => self.addr(),
            Role::Follows(leader) => leader,
            Role::SeesNoLeader => return Reply::of(503, "text/plain", "No leader elected"),
        };
        // Without a scheme, as in responses of real masters.
        let redirect = |path: &str| {
            Reply::of(307, "text/plain", "").header("location", format!("//{leader}{path}"))
        };
        match (request.method.as_str(), path) {
            ("GET", "/master/redirect" | "/redirect") => redirect(""),
            _ if leader != self.addr() => redirect(path),
            ("GET", "/master/state" | "/state" | "/master/state.json" | "/state.json") => {
                Reply::of(200, "application/json", self.state().0)
            }
            ("POST", "/api/v1") => self.call(request),
            _ => Reply::of(404, "text/plain", ""),
        }
    }

    /// The state as text, and whether it is as recorded.
    fn state(&self) -> (String, bool) {
        match &self.state {
            State::Live(cluster) => {
                (state::state(&cluster.world(), self.addr()).to_string(), false)
            }
            State::Recorded(recorded) => recorded.lock().expect("no holder panics").clone(),
        }
    }

    fn call(&self, request: &Request) -> Reply {
        let call: Value = serde_json::from_slice(&request.body).unwrap_or_default();
        if call["type"] != "SUBSCRIBE" {
            return Reply::of(501, "text/plain", format!("no call of type {}", call["type"]));
        }
        if request.header("accept") != Some("application/json") {
            return Reply::of(406, "text/plain", "Expecting 'Accept' to allow application/json");
        }
        let subscription = match &self.state {
            // Under the cluster's lock, so that no change is missed between the state and the events.
            State::Live(cluster) => {
                let world = cluster.world();
                let state = state::state(&world, self.addr());
                self.events.subscribe(operator::record(&operator::subscribed(&state)))
            }
            State::Recorded(_) => match self.state() {
                (_, true) => {
                    let recorded = fixtures::bytes("mesos/operator-stream.recordio");
                    self.events.subscribe(operator::records(&recorded)[0].clone())
                }
                (text, false) => {
                    let state = serde_json::from_str(&text).expect("the state is JSON");
                    self.events.subscribe(operator::record(&operator::subscribed(&state)))
                }
            },
        };
        let headers = vec![("content-type", "application/json".to_owned())];
        Reply { status: 200, headers, content: Content::Stream(subscription) }
    }
}

fn event(world: &World, change: &Change<'_>) -> Option<Value> {
    match change {
        Change::Placed(task) => Some(operator::added(&state::task(world, task))),
        Change::State(task) => Some(operator::updated(&state::task(world, task))),
        Change::Health(task) => {
            state::is_checked_by_mesos(task).then(|| operator::updated(&state::task(world, task)))
        }
        Change::Defined(_)
        | Change::Decommissioned(_)
        | Change::Deployed(_)
        | Change::Deleted(_) => None,
    }
}
