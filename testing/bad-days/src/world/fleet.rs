//! The instances of one service, as web servers in the test's process.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result};
use blackbox::wait::let_pass;
use fakes::Fault;
use fakes::http::{Reply, Server};

use crate::background::{repeat, spawn};
use crate::cast::{Node, Service};
use crate::chronicle::Instance;
use crate::diary::Diary;
use crate::dice::Dice;
use crate::judge::TROUBLED_BOUND;
use crate::site::Site;

/// How many instances a service has between two replacements, besides the long-lived ones.
const SIZE: usize = 2;

/// How long a long-lived instance is healthy, and how long it then stays registered with a failing check.
const LONG_LIFE: Duration = TROUBLED_BOUND.saturating_add(Duration::from_secs(14));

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
    pub role: Role,
}

/// The course of an instance's life.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It is usually replaced within seconds.
    ShortLived,
    /// It outlasts the judge's deadlines, first for a new instance and then for a failed instance.
    LongLived,
    /// It runs all day, and the interval of its check is longer than that. A result that is lost is therefore missed.
    RarelyChecked,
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
            fleet.start_instance(worker, Role::ShortLived)?;
        }
        fleet.start_anywhere(Role::LongLived)?;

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

        // The first run of a check may take its whole interval, so an instance that already passes gets the long one.
        if self.0.service == Service::Billing {
            let chosen = self.dice().below(SIZE as u64) as usize;
            self.state().members[chosen].role = Role::RarelyChecked;
        }

        let first_failure = self.dice().seconds(4..10);
        spawn("churn", move || {
            let_pass(first_failure);
            repeat(LONG_LIFE, || fleet.replace_long_lived())
        });
        spawn("churn", move || repeat(Duration::ZERO, || fleet.replace_one()));
    }

    fn replace_long_lived(&self) -> Result<()> {
        let members = self.state().members.clone();

        for member in members.into_iter().filter(|member| member.role == Role::LongLived) {
            if member.is_healthy {
                self.fail(member);
            } else {
                self.withdraw(member);
            }
        }

        self.start_anywhere(Role::LongLived)
    }

    /// Starts an instance, and then ends one, which may fail first.
    fn replace_one(&self) -> Result<()> {
        self.pause();
        self.start_anywhere(Role::ShortLived)?;

        self.pause();
        let mut members = self.state().members.clone();
        members.retain(|member| member.role != Role::LongLived);
        if members.len() <= SIZE {
            return Ok(());
        }

        members.retain(|member| member.role == Role::ShortLived);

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

    fn start_anywhere(&self, role: Role) -> Result<()> {
        let worker = self.dice().pick(&Node::WORKERS);

        self.start_instance(worker, role)
    }

    /// Starts an instance. It runs on a worker only if its service is registered by agents.
    fn start_instance(&self, preferred: Node, role: Role) -> Result<()> {
        static ON_WORKERS: AtomicU16 = AtomicU16::new(20_000);
        static IN_THE_CLOUD: AtomicU16 = AtomicU16::new(129);

        // Under the lock, so that a machine which dies meanwhile takes this instance with it.
        let mut state = self.state();
        let mut workers = [preferred].into_iter().chain(Node::WORKERS);
        let worker = workers.find(|worker| !self.0.site.machine(*worker).is_lost());
        let worker = worker.context("all workers are lost")?;

        let service = self.0.service;
        let member = if Service::OF_AGENTS.contains(&service) {
            let number = ON_WORKERS.fetch_add(1, Ordering::Relaxed);
            let endpoint = SocketAddr::from((worker.address(), number));
            Member { number, endpoint, host: Some(worker), is_healthy: true, role }
        } else {
            let number = IN_THE_CLOUD.fetch_add(1, Ordering::Relaxed);
            let address = Ipv4Addr::new(10, 0, 77, number.try_into()?);
            Member {
                number,
                endpoint: (address, CLOUD_PORT).into(),
                host: None,
                is_healthy: true,
                role,
            }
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
