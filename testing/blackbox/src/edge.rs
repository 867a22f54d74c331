//! An agent with the sink `haproxy`, and the HAProxy that it controls, on a machine of the test's own
//! ([`on_own_machine`](crate::own_machine::on_own_machine)).

mod haproxy;

pub use haproxy::{Haproxy, end, frontend_of};

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Deref;

use anyhow::{Context, Result, ensure};
use fakes::Agent;
use fakes::cluster::Running;
use serde_json::{Value, json};

use crate::http::Http;
use crate::server::{Launch, Server};
use crate::tasks::Apps;
use crate::traffic::FOLLOWED;
use crate::wait::until;

/// The programs that all tests with an agent and HAProxy need.
pub const TOOLS: &[&str] = &["haproxy", "nginx", "wrk"];

/// The configuration file of HAProxy.
pub const CONFIG: &str = "/etc/haproxy/haproxy.cfg";

/// The keys with which the sink writes the same frontends and backends as Marathon-LB, except for passwords.
pub const AS_MARATHON_LB: &str = r#"
    trusted_services = ["*"]
    trusted_proxies = ["*"]
    reuse_connections = false
    stream_responses = false
    dual_stack = false
    appid_bind = "*:9091"
    service_port_address = "0.0.0.0"
"#;

/// The key that lets the labels of every app carry HAProxy's syntax.
pub const TRUSTS_ALL: &str = r#"trusted_services = ["*"]"#;

/// The node of the agent and HAProxy, as in the fixtures.
pub const ROUTER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 168, 59, 1));

/// The other nodes, which run tasks.
pub const NODES: [Ipv4Addr; 2] = [Ipv4Addr::new(192, 168, 59, 2), Ipv4Addr::new(192, 168, 59, 3)];

/// An agent with the sink `haproxy`, which is called `edge`.
#[derive(Debug)]
pub struct Edge {
    /// The agent.
    pub agent: Server,
    /// Starts the same agent again.
    pub launch: Launch,
    /// The HAProxy.
    pub haproxy: Haproxy,
}

impl Edge {
    /// Starts a durable agent with these `keys` in the block of the sink, and with other `blocks`.
    pub fn start(keys: &str, blocks: &str) -> Result<Edge> {
        let launch = Edge::launch(keys, blocks);
        Ok(Edge { agent: launch.start()?, haproxy: Haproxy::default(), launch })
    }

    /// How it is started. The default group is `external`.
    pub fn launch(keys: &str, blocks: &str) -> Launch {
        let groups = if keys.contains("groups") { "" } else { "groups = [\"external\"]" };
        let directory = Haproxy::default().directory;
        let sink =
            format!("sink \"haproxy\" \"edge\" {{ {groups} run_dir = {directory:?} {keys} }}");
        Launch::durable().hcl(&format!("{sink}\n{blocks}"))
    }

    /// Ends the agent with SIGKILL and starts it again.
    pub fn restart(self) -> Result<Edge> {
        self.agent.kill()?;
        Ok(Edge { agent: self.launch.start()?, ..self })
    }

    /// The state of the sink, as operators get it.
    pub fn state(&self) -> Result<Value> {
        let sinks = self.agent.client().get_json("/v1/rutter/sinks")?;
        Ok(sinks[0].clone())
    }

    /// All diagnostics of the sink as `CAUSE: DETAIL`.
    pub fn diagnostics(&self) -> Result<Vec<String>> {
        let state = self.state()?;
        let causes = state["Complaints"].as_array().into_iter().flatten();
        let details = causes.flat_map(|one| {
            let cause = one["Cause"].as_str().unwrap_or_default();
            let details = one["Details"].as_array().into_iter().flatten();
            details.map(move |detail| format!("{cause}: {}", detail.as_str().unwrap_or_default()))
        });
        Ok(details.collect())
    }

    /// Waits for a diagnostic that has all these words.
    pub fn wait_for_diagnostic(&self, words: &[&str]) -> Result<String> {
        until(&format!("a diagnostic with {words:?}"), FOLLOWED, || {
            let all = self.diagnostics()?;
            let found = all.iter().find(|one| words.iter().all(|word| one.contains(word)));
            found.cloned().with_context(|| format!("{all:#?}"))
        })
    }

    /// Waits until HAProxy matches the catalog.
    pub fn is_current(&self) -> Result<()> {
        until("HAProxy to match the catalog", FOLLOWED, || {
            let state = self.state()?;
            ensure!(state["State"] == "current", "{state:#}");
            Ok(())
        })
    }

    /// The state of HAProxy, as `rutter haproxy status` shows it.
    pub fn status(&self) -> Result<Value> {
        self.agent.client().get_json("/v1/rutter/sinks/haproxy/edge/status")
    }

    /// Waits until a request to a port of the router has a response with this text.
    pub fn serves(&self, port: u16, text: &str) -> Result<()> {
        serves((ROUTER, port).into(), text)
    }
}

/// Waits until a request has a response with this text.
pub fn serves(at: SocketAddr, text: &str) -> Result<()> {
    until(&format!("{text:?} from {at}"), FOLLOWED, || {
        let page = Http::new(at).get("/")?.expect_status(200)?.text();
        ensure!(page.contains(text), "{page}");
        Ok(())
    })
}

/// Waits until an address refuses connections.
pub fn refuses(at: SocketAddr) -> Result<()> {
    until(&format!("{at} to be closed"), FOLLOWED, || {
        let refused = std::net::TcpStream::connect(at).err().map(|error| error.kind());
        ensure!(refused == Some(std::io::ErrorKind::ConnectionRefused), "{refused:?}");
        Ok(())
    })
}

/// A cluster: a router that runs Marathon, and two nodes that run tasks.
#[derive(Debug)]
pub struct Site {
    /// The agent and HAProxy.
    pub edge: Edge,
    apps: Apps,
}

/// The address of the app `nginx2`, wherever it runs.
pub const NGINX2: SocketAddr = SocketAddr::new(ROUTER, 10000);

impl Deref for Site {
    type Target = Apps;

    fn deref(&self) -> &Apps {
        &self.apps
    }
}

impl Site {
    /// Starts it with these keys in the block of the sink. Marathon is not polled, so only its events report changes.
    pub fn start(keys: &str) -> Result<Site> {
        let apps = Apps::start((ROUTER, 8080).into(), NODES.map(Agent::at).into())?;
        let url = apps.marathon.url();
        let source = format!("source \"marathon\" \"main\" {{ urls = [{url:?}] resync = \"1h\" }}");
        Ok(Site { edge: Edge::start(keys, &source)?, apps })
    }

    /// Posts the app `nginx2`, and waits until its clients reach it.
    pub fn nginx2(&self) -> Result<Vec<Running>> {
        self.example("nginx2.json")?;
        let tasks = self.new_tasks("/nginx2", 1, &[])?;
        serves(NGINX2, &tasks[0].id)?;
        Ok(tasks)
    }

    /// Posts an app that runs nginx, with this service port and other labels than the group.
    pub fn nginx(&self, id: &str, port: u16, labels: &Value) -> Result<()> {
        let mut labels = labels.clone();
        labels["HAPROXY_GROUP"] = json!("external");
        let ports = json!([{ "containerPort": 80, "hostPort": 0, "servicePort": port }]);
        let docker = json!({ "image": "nginx", "network": "BRIDGE", "portMappings": ports });
        let container = json!({ "type": "DOCKER", "docker": docker });
        let checks = json!([{ "path": "/", "intervalSeconds": 1, "timeoutSeconds": 5 }]);
        let app = json!({
            "id": id, "labels": labels, "container": container, "healthChecks": checks,
        });
        self.post(&app.to_string()).map(drop)
    }

    /// Replaces all tasks of an app by new ones at other addresses, and waits until these run.
    pub fn moves(&self, app: &str) -> Result<Vec<Running>> {
        let before = self.cluster.running(app);
        let version = json!({ "env": { "RELEASE": before[0].id } });
        self.put(app.trim_start_matches('/'), &version)?;
        self.new_tasks(app, before.len(), &before)
    }
}
