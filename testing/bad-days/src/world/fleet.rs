//! The instances of one service, as web servers in the test's process.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::Result;
use blackbox::wait::let_pass;
use fakes::Fault;
use fakes::http::{Reply, Server};

use crate::background::{repeat, spawn};
use crate::cast::{Node, Service};
use crate::chronicle::Instance;
use crate::diary::Diary;
use crate::dice::Dice;
use crate::site::Site;

/// How many instances a service has between two replacements.
const SIZE: usize = 2;

/// How often a publisher compares what it has told with what runs.
const PUBLISH_PAUSE: Duration = Duration::from_millis(500);

/// The addresses of the machines of ECS and Kubernetes. The test's host answers at all of them.
pub(super) const CLOUD_ADDRESSES: &str = "10.0.77.128/25";

/// The port of the instances that have an address of their own.
pub(super) const CLOUD_PORT: u16 = 80;

/// The path that checks request.
pub(super) const HEALTH_PATH: &str = "/health";

/// An instance that runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Member {
    pub number: u16,
    pub endpoint: SocketAddr,
    pub host: Option<Node>,
    pub is_healthy: bool,
}

/// Tells an agent or an orchestrator which instances run. It is called regularly, also when nothing has changed.
pub(super) type Publish = Box<dyn FnMut(&[Member]) -> Result<()> + Send>;

/// The way in of a service.
pub(super) struct Publisher {
    pub service: Service,
    /// Each of these runs on a thread of its own, so that one machine that hangs does not delay the others.
    pub steps: Vec<Publish>,
}

/// The instances of a service.
#[derive(Clone, Copy)]
pub(super) struct Fleet(&'static Shared);

struct Shared {
    service: Service,
    site: &'static Site,
    diary: &'static Diary,
    dice: Mutex<Dice>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The oldest comes first.
    members: Vec<Member>,
    /// A withdrawn instance goes on responding, so that a proxy which still uses it can be noticed.
    servers: Vec<Server>,
}

impl Fleet {
    pub(super) fn start(
        publisher: Publisher,
        site: &'static Site,
        dice: Dice,
        diary: &'static Diary,
    ) -> Result<Fleet> {
        let service = publisher.service;
        let shared =
            Shared { service, site, diary, dice: Mutex::new(dice), state: Mutex::default() };
        let fleet = Fleet(crate::background::for_the_day(shared));

        for worker in Node::WORKERS {
            fleet.start_instance(worker)?;
        }

        for mut publish in publisher.steps {
            let step = move || {
                let members = fleet.state().members.clone();
                publish(&members)
            };
            spawn(service.name(), move || repeat(PUBLISH_PAUSE, step));
        }

        Ok(fleet)
    }

    fn state(&self) -> MutexGuard<'static, State> {
        self.0.state.lock().expect("no thread panics while it holds a fleet")
    }

    fn dice(&self) -> MutexGuard<'static, Dice> {
        self.0.dice.lock().expect("no thread panics while it holds the dice")
    }

    pub(super) fn begin_churn(&self) {
        let fleet = *self;
        spawn("churn", move || repeat(Duration::ZERO, || fleet.replace_one()));
    }

    /// Starts an instance, and then ends one, which may fail first.
    fn replace_one(&self) -> Result<()> {
        self.pause();
        let worker = self.dice().pick(&Node::WORKERS);
        self.start_instance(worker)?;

        self.pause();
        let members = self.state().members.clone();
        if members.len() <= SIZE {
            return Ok(());
        }

        // The oldest instance is mostly spared, because only an instance that lives long can be owed to a client.
        let victim = if self.dice().one_in(4) { members[0] } else { members[1] };
        if self.dice().one_in(2) {
            self.fail(victim);
            self.pause();
        }

        self.withdraw(victim);
        Ok(())
    }

    fn pause(&self) {
        let pause = self.dice().seconds(2..5);
        let_pass(pause);
    }

    /// Starts an instance. It runs on the worker only if its service is registered by agents.
    fn start_instance(&self, worker: Node) -> Result<()> {
        static ON_WORKERS: AtomicU16 = AtomicU16::new(20_000);
        static IN_THE_CLOUD: AtomicU16 = AtomicU16::new(129);

        let service = self.0.service;
        let member = if Service::OF_AGENTS.contains(&service) {
            let number = ON_WORKERS.fetch_add(1, Ordering::Relaxed);
            let endpoint = SocketAddr::from((worker.address(), number));
            Member { number, endpoint, host: Some(worker), is_healthy: true }
        } else {
            let number = IN_THE_CLOUD.fetch_add(1, Ordering::Relaxed);
            let address = Ipv4Addr::new(10, 0, 77, number.try_into()?);
            Member { number, endpoint: (address, CLOUD_PORT).into(), host: None, is_healthy: true }
        };

        let endpoint = member.endpoint;
        let page = move |_: &_| Reply::of(200, "text/plain", endpoint.to_string());
        let listen = || Server::start(endpoint, 1, Box::new(page));
        let server = match member.host {
            Some(node) => self.0.site.machine(node).host.in_its_network(listen)?,
            None => listen()?,
        };

        let ready = Some(self.0.diary.now());
        let truth = Instance {
            ready,
            responds_after_its_end: true,
            ..Instance::new(service, endpoint, member.host)
        };
        self.0.diary.chronicle().instances.push(truth);

        let mut state = self.state();
        state.members.push(member);
        state.servers.push(server);
        Ok(())
    }

    fn fail(&self, victim: Member) {
        self.0.diary.amend(victim.endpoint, |truth, now| truth.failed = Some(now));

        let mut state = self.state();
        if let Some(server) = state.servers.iter().find(|server| server.addr == victim.endpoint) {
            server.fault(HEALTH_PATH, Fault::Status(500));
        }
        if let Some(member) = state.members.iter_mut().find(|member| **member == victim) {
            member.is_healthy = false;
        }
    }

    fn withdraw(&self, victim: Member) {
        self.0.diary.amend(victim.endpoint, |truth, now| truth.ended = truth.ended.or(Some(now)));
        self.state().members.retain(|member| member.endpoint != victim.endpoint);
    }

    pub(super) fn lose_machine(&self, node: Node) {
        let members = self.state().members.clone();
        for member in members.into_iter().filter(|member| member.host == Some(node)) {
            self.withdraw(member);
        }

        self.state().servers.retain(|server| server.addr.ip() != node.address());

        // The instances that were withdrawn earlier have responded until now, and fall silent with their machine too.
        for truth in &mut self.0.diary.chronicle().instances {
            if truth.service == self.0.service && truth.host == Some(node) {
                truth.responds_after_its_end = false;
            }
        }
    }
}
