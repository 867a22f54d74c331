//! The two readers of Marathon, and the answers that follow from them.

use crate::marathon::Marathon;
use crate::routes::{Answers, Route};
use catalog::View;
use dns::{Channel, Config, Responder};
use fakes::marathon::recorded::{APPS, items};
use gocompat::settings::Settings;
use harness::dns::world::{World, hot_response};
use mesos::marathon::api::Api;
use mesos::marathon::balanced::{self, Tracker};
use mesos::{AppsConfigured, MesosDns};
use model::{Check, Index, Owner, Status, Tenant, Text};
use rutter_core::{BalancedApp, BoxFuture, Prober, Publisher, Source};
use sources::deadline::Deadline;
use sources::{Configured, Running, SourceFactory, ThisNode, Tools};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How often everything is read without an event.
pub const RESYNC: Duration = Duration::from_secs(5);

/// The source for Marathon, with the recording in place of the network.
static FACTORY: SourceFactory = SourceFactory {
    open: |_, tools| Box::new(tools.blocks.get::<Recorded>().unwrap().clone()),
    ..mesos::marathon::FACTORY
};

#[derive(Clone)]
struct Recorded(Arc<Marathon>);

impl Source for Recorded {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(mesos::marathon::follow(self.0, RESYNC, publisher))
    }
}

/// Marathon runs all checks itself.
struct NoProber;

impl Prober for NoProber {
    fn run(&self, _: &Owner, _: Vec<Check>) -> Vec<(Check, &'static str)> {
        Vec::new()
    }

    fn result(&self, _: &Owner, _: &Check) -> Option<(Status, Text)> {
        None
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }
}

/// A catalog with the source, DNS, and the tables of HAProxy and the virtual IPs.
pub struct Server {
    world: World,
    sources: Running,
    responder: Responder,
    vips: vip::Table,
    answers: Answers,
    answered_at: Index,
}

impl Server {
    pub fn start(marathon: &Arc<Marathon>) -> Server {
        let schemes = vec![MesosDns::default().scheme().unwrap()];
        let world = World::new(Config { schemes, ..Config::default() });
        let access = world.catalog.access();

        let mut blocks = http::Extensions::new();
        blocks.insert(Recorded(Arc::clone(marathon)));
        let tools = Tools {
            name: String::new(),
            definitions: |_| sources::Defined::default(),
            catalog: Arc::clone(&access.reader),
            blocks,
            node: "server".into(),
            address: Ipv4Addr::LOCALHOST.into(),
        };
        let this = ThisNode { name: "server".into(), ..ThisNode::default() };

        let server = Server {
            sources: Running::new(access, Arc::new(NoProber), this, tools),
            responder: world.responder(),
            world,
            vips: vip::Table::new(true),
            answers: Answers::new(),
            answered_at: Index(0),
        };
        server.follow();
        server
    }

    fn follow(&self) {
        let settings = Settings::defaults(FACTORY.keys);
        self.sources.follow(&[Configured { factory: &FACTORY, name: "main".to_owned(), settings }]);
    }

    pub async fn restart(&self) {
        self.sources.stop().await;
        self.follow();
    }

    /// Everything that HAProxy and the virtual IPs serve, and what DNS serves for the names among `routes`.
    pub fn answers(&mut self, routes: &BTreeSet<Route>) -> &Answers {
        let view = self.world.catalog.access().reader.view();
        if view.index() == self.answered_at {
            return &self.answers;
        }
        self.answered_at = view.index();

        let servers = marathon_lb::ready_servers(&view).into_iter();
        self.answers = servers.map(|(port, servers)| (Route::Haproxy(port), servers)).collect();
        self.add_vips(&view);
        for route in routes {
            if let Route::Dns(name) = route {
                self.answers.insert(route.clone(), resolve(&mut self.responder, name));
            }
        }
        &self.answers
    }

    fn add_vips(&mut self, view: &View) {
        self.vips.follow(view, Tenant::DEFAULT).unwrap();
        let named = self
            .vips
            .vips()
            .iter()
            .map(|(key, endpoints)| (Route::vip(&key.to_string()), &endpoints[..]));
        let ports = self.vips.services().flat_map(|service| &service.service_ports);
        let ports = ports.map(|(port, endpoints)| (Route::ServicePort(*port), &endpoints[..]));

        for (route, endpoints) in named.chain(ports) {
            let has_ready = endpoints.iter().any(|endpoint| endpoint.weight_among(true) > 0);
            let used = endpoints.iter().filter(|endpoint| endpoint.weight_among(has_ready) > 0);
            self.answers.entry(route).or_default().extend(used.map(|endpoint| endpoint.address));
        }
    }
}

/// The targets of a name's SRV records.
fn resolve(responder: &mut Responder, name: &str) -> Vec<SocketAddr> {
    let response = hot_response(responder, Channel::Tcp, &testkit::dns::query(name, "SRV"));

    let mut targets = Vec::new();
    for record in items(&response["answer"]) {
        let fields: Vec<&str> = record["rdata"].as_str().unwrap().split(' ').collect();
        let [_, _, port, target] = fields[..] else { panic!("{response}") };
        let mut additional = items(&response["additional"]).iter();
        let address = additional.find(|record| record["name"] == target && record["type"] == "A");
        let ip = address.unwrap_or_else(|| panic!("{response}"))["rdata"].as_str().unwrap();
        targets.push(format!("{ip}:{port}").parse().unwrap());
    }
    targets
}

/// The reader of `marathon-lb --sse`. HAProxy keeps its servers while the reader restarts.
pub struct Command {
    marathon: Arc<Marathon>,
    answers: watch::Sender<Answers>,
    running: JoinSet<()>,
}

impl Command {
    pub fn start(marathon: &Arc<Marathon>) -> Command {
        let answers = watch::Sender::default();
        let mut command =
            Command { marathon: Arc::clone(marathon), answers, running: JoinSet::new() };
        command.restart();
        command
    }

    pub fn restart(&mut self) {
        self.running = JoinSet::new();
        self.running.spawn(balance(Arc::clone(&self.marathon), self.answers.clone()));
    }

    pub fn answers(&self) -> Answers {
        self.answers.borrow().clone()
    }
}

async fn balance(marathon: Arc<Marathon>, answers: watch::Sender<Answers>) {
    let tracker = Tracker::default();
    let changed = Notify::new();
    let (sender, mut updates) = mpsc::channel(1);

    let hearing = async {
        while let Some(update) = updates.recv().await {
            if tracker.hear(&update) {
                changed.notify_one();
            }
        }
    };
    let reading = async {
        let mut written = Vec::new();
        loop {
            if let Some(apps) = read(&marathon, &tracker).await.filter(|apps| *apps != written) {
                let servers = marathon_lb::ready_servers_of(&apps).into_iter();
                answers.send_replace(
                    servers.map(|(port, all)| (Route::MarathonLb(port), all)).collect(),
                );
                written = apps;
            }

            let pause = if tracker.is_waiting() { Duration::from_secs(1) } else { RESYNC };
            let _ = timeout(pause, changed.notified()).await;
        }
    };
    tokio::join!(marathon.follow(sender), hearing, reading);
}

async fn read(marathon: &Marathon, tracker: &Tracker) -> Option<Vec<BalancedApp>> {
    tracker.begin_read();
    let list = marathon.get(APPS, &Deadline::new(RESYNC)).await.ok()?;
    let reading = balanced::parse(&list.body, AppsConfigured::ByLabels).unwrap();

    Some(tracker.finish_read(reading, marathon, &mut mesos::hosts::Hosts::default()).await.0)
}
