//! A HAProxy in a temporary directory, with apps that respond with their ids.

use super::super::culprits::Subject;
use super::super::running::{self, Running};
use super::super::{Deployed, Process, Setup};
use crate::configuration::{Backend, Bind, Configuration, Map, Section};
use crate::renaming::Naming;
use crate::version::Version;
use model::Text;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;

/// How long a condition is waited for.
const LIMIT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub struct App {
    pub id: Text,
    pub port: u16,
    /// More words of its `bind` line.
    pub bind: String,
    /// One more line of its frontend.
    pub rule: String,
    /// One more line of its backend.
    pub line: String,
}

impl App {
    pub fn new(id: &str) -> App {
        App {
            id: id.into(),
            port: testkit::reserve_port(),
            bind: String::new(),
            rule: String::new(),
            line: String::new(),
        }
    }
}

impl App {
    /// An app whose connections live on after a reload, and return what they are sent.
    pub fn echo(id: &str) -> App {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let line = format!("mode tcp\n  server echo {}", server.local_addr().unwrap());
        std::thread::spawn(move || {
            for connection in server.incoming().flatten() {
                std::thread::spawn(move || std::io::copy(&mut &connection, &mut &connection));
            }
        });
        App { rule: "mode tcp".into(), line, ..App::new(id) }
    }
}

pub struct Edge {
    pub process: Process,
    pub place: TempDir,
    pub state: Arc<Mutex<State>>,
}

#[derive(Debug, Clone, Default)]
pub struct State {
    pub apps: Vec<App>,
    pub maps: Vec<Map>,
    /// More lines of the section `global`.
    pub head: String,
    /// The apps that the last deploy left out, and why.
    pub refused: BTreeMap<Text, String>,
}

struct Apps {
    state: Arc<Mutex<State>>,
    socket: PathBuf,
    refused: BTreeMap<Text, String>,
}

/// One that must work as it is.
impl Subject for Configuration {
    fn newest(&mut self) -> Configuration {
        self.clone()
    }

    fn without(&self, _: &BTreeSet<Text>) -> Configuration {
        self.clone()
    }

    fn refuse(&mut self, app: &Text, reason: &str) {
        panic!("{app}: {reason}")
    }
}

impl Subject for Apps {
    fn newest(&mut self) -> Configuration {
        self.without(&BTreeSet::new())
    }

    fn without(&self, apps: &BTreeSet<Text>) -> Configuration {
        build(
            &self.state.lock().unwrap(),
            &self.socket,
            &self.refused.keys().chain(apps).cloned().collect(),
        )
    }

    fn refuse(&mut self, app: &Text, reason: &str) {
        self.refused.insert(app.clone(), reason.to_owned());
    }
}

impl Edge {
    pub fn new() -> Edge {
        Edge::with_start(true)
    }

    /// With a HAProxy that serves this app.
    pub async fn serving(app: &str) -> Edge {
        let edge = Edge::new();
        edge.set(vec![App::new(app)]);
        edge.deploy().await.unwrap();
        edge
    }

    pub fn with_start(start: bool) -> Edge {
        let place = tempfile::tempdir().unwrap();
        let process = open(place.path(), start).unwrap();
        Edge { process, place, state: Arc::default() }
    }

    pub fn config(&self) -> PathBuf {
        self.place.path().join("haproxy.cfg")
    }

    pub fn set(&self, apps: Vec<App>) {
        self.state.lock().unwrap().apps = apps;
    }

    pub fn port(&self, app: &str) -> u16 {
        let state = self.state.lock().unwrap();
        state.apps.iter().find(|found| *found.id == *app).unwrap().port
    }

    pub fn build(&self) -> Configuration {
        build(&self.state.lock().unwrap(), &self.process.socket(), &BTreeSet::new())
    }

    /// The names in the directory of the file.
    pub fn files(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.place.path()).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    pub async fn deploy(&self) -> Result<Deployed, Finding> {
        self.deploy_with(&self.process).await
    }

    pub async fn deploy_with(&self, process: &Process) -> Result<Deployed, Finding> {
        let state = Arc::clone(&self.state);
        let socket = process.socket();
        let (deployed, apps) = process
            .deploy(Apps { state, socket, refused: BTreeMap::new() }, "test".into())
            .await
            .map_err(|error| error.finding())?;
        self.state.lock().unwrap().refused = apps.refused;
        Ok(deployed)
    }

    pub fn refused(&self) -> BTreeMap<Text, String> {
        self.state.lock().unwrap().refused.clone()
    }

    pub fn running(&self) -> Running {
        running::find(&self.config()).expect("HAProxy runs")
    }

    pub fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.running().pid), signal).unwrap();
    }
}

impl Drop for Edge {
    fn drop(&mut self) {
        end(&self.config());
    }
}

/// Ends all that runs with the file, and waits until it has ended.
pub fn end(config: &Path) {
    wait("HAProxy ends", || {
        let Some(running) = running::find(config) else { return true };
        for pid in running::children(running.pid).into_iter().chain([running.pid]) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        false
    });
}

pub fn open(place: &Path, start: bool) -> Result<Process, Finding> {
    Process::open(setup(place, start))
}

pub fn setup(place: &Path, start: bool) -> Setup {
    Setup {
        config: place.join("haproxy.cfg"),
        replaces_others: true,
        program: "haproxy".into(),
        start,
        run_dir: Some(place.join("run")),
        reload_interval: Duration::from_millis(100),
    }
}

pub fn build(state: &State, socket: &Path, without: &BTreeSet<Text>) -> Configuration {
    let head = format!(
        "# Written by rutter\nglobal\n  stats socket {} mode 600 level admin expose-fd listeners\n{}",
        socket.display(),
        state.head
    );
    let defaults =
        "defaults\n  mode http\n  timeout connect 5s\n  timeout client 1m\n  timeout server 1m\n\n";
    let section = |text: String| Section { text, backend: None }.into();
    let mut configuration = Configuration {
        has_whole_head: false,
        name: "edge".into(),
        maxconn: 100,
        sections: vec![section(head), section(defaults.into())],
        maps: state.maps.clone().into(),
        ..Configuration::default()
    };
    let mut binds = Vec::new();
    for app in state.apps.iter().filter(|app| !without.contains(&app.id)) {
        let address = format!("127.0.0.1:{}", app.port);
        let name = format!("{}_{}", app.id.trim_start_matches('/').replace('/', "_"), app.port);
        let frontend = format!(
            "frontend {name}\n  bind {address} {}\n  {}\n  default_backend {name}\n\n",
            app.bind, app.rule
        );
        let answer =
            format!("http-request return status 200 content-type text/plain string {}", app.id);
        let answer = if app.line.contains("server ") { "" } else { answer.as_str() };
        let backend = format!("backend {name}\n  {}\n  {answer}\n", app.line);
        configuration.sections.push(section(frontend));
        let of_app = Backend { name, app: app.id.clone(), ..Backend::default() };
        configuration.sections.push(Section { text: backend, backend: Some(of_app) }.into());
        binds.push(Bind { address, app: Some(app.id.clone()), is_vacant: false });
    }
    configuration.binds = binds.into();
    configuration
}

/// The rule for names of the HAProxy that the tests run.
pub fn installed_naming() -> Naming {
    Naming::of(Version::of_program("haproxy"))
}

/// A certificate with these parts of one for tests.
pub fn certificate(parts: &[&str]) -> String {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fixtures/tls");
    let part = |name: &&str| std::fs::read_to_string(format!("{source}/{name}.pem")).unwrap();
    parts.iter().map(part).collect()
}

/// The body of a response, or what is wrong.
pub fn get(port: u16) -> String {
    let request = || {
        let mut connection = connect(port)?;
        connection.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        let mut response = String::new();
        connection.read_to_string(&mut response)?;
        Ok::<_, std::io::Error>(response)
    };
    match request() {
        Ok(response) => response.split("\r\n\r\n").nth(1).unwrap_or(&response).to_owned(),
        Err(error) => error.to_string(),
    }
}

pub fn connect(port: u16) -> std::io::Result<TcpStream> {
    let connection = TcpStream::connect(("127.0.0.1", port))?;
    connection.set_read_timeout(Some(LIMIT))?;
    Ok(connection)
}

/// Sends a byte and receives it again.
#[track_caller]
pub fn echo(connection: &mut TcpStream) {
    connection.write_all(b"x").unwrap();
    let mut response = [0];
    connection.read_exact(&mut response).unwrap();
    assert_eq!(response, *b"x");
}

#[track_caller]
pub fn wait(what: &str, condition: impl FnMut() -> bool) {
    testkit::wait::until_true(what, LIMIT, condition).unwrap();
}
