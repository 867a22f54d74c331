//! The live stand-ins of Marathon and Mesos. Their tasks are real nginx processes on the workers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::Result;
use blackbox::cluster::CLIENT;
use blackbox::wait::let_pass;
use fakes::cluster::Running;
use fakes::{Agent, Cluster, Marathon, Mesos};
use serde_json::{Value, json};

use super::{VIP_PORT, labels};
use crate::background::{for_the_day, repeat, spawn};
use crate::cast::{Node, Orchestrator, Service};
use crate::chronicle::Instance;
use crate::diary::Diary;
use crate::dice::Dice;
use crate::site::Site;

/// The host name of [`Service::Wiki`] in HAProxy.
pub const WIKI_HOST: &str = "wiki.example";

const SHOP_TASKS: usize = 2;

/// The path that nginx serves.
const GOOD_PATH: &str = "/";

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long Marathon has no leader. A longer outage is a mishap of its own.
const ELECTION: Duration = Duration::from_secs(1);

/// How often the tasks are copied into the chronicle.
const TRUTH_PAUSE: Duration = Duration::from_millis(100);

/// The apps.
#[derive(Clone, Copy)]
pub struct Apps(&'static Shared);

struct Shared {
    cluster: Cluster,
    marathon: Marathon,
    mesos: Mesos,
    seed: u64,
    diary: &'static Diary,
    /// The endpoint of every task that has run today, by its id.
    endpoints: Mutex<BTreeMap<String, SocketAddr>>,
}

impl Apps {
    pub(super) fn start(site: &Site, seed: u64, diary: &'static Diary) -> Result<Apps> {
        let agent = |worker: Node| Agent {
            enter: site.machine(worker).host.enter(),
            ..Agent::at(worker.address())
        };
        let cluster = Cluster::new(CLIENT.into(), Node::WORKERS.map(agent).into(), CHECK_INTERVAL);
        // Most days have the default configuration of Marathon.
        if seed % 4 == 3 {
            cluster.enable_task_killing();
        }

        let address = |system: Orchestrator| SocketAddr::from((CLIENT, system.port()));
        let marathon = Marathon::live(address(Orchestrator::Marathon), seed, &cluster)?;
        let mesos = Mesos::live(address(Orchestrator::Mesos), seed, &cluster)?;

        let endpoints = Mutex::default();
        let apps = Apps(for_the_day(Shared { cluster, marathon, mesos, seed, diary, endpoints }));

        apps.deploy_shop(GOOD_PATH)?;
        apps.deploy(wiki())?;
        spawn("truth", move || {
            repeat(TRUTH_PAUSE, || {
                Service::OF_MARATHON.into_iter().for_each(|service| apps.record_tasks(service));
                Ok(())
            })
        });

        Ok(apps)
    }

    fn deploy(&self, definition: Value) -> Result<()> {
        self.0.cluster.put(definition).map(drop)
    }

    fn deploy_shop(&self, checked_path: &str) -> Result<()> {
        self.deploy(app(Service::Shop, SHOP_TASKS, checked_path))
    }

    /// Deploys a version whose check never passes. Marathon keeps the old tasks, and checks them as before.
    pub fn begin_stuck_deployment(&self) -> Result<()> {
        self.deploy_shop("/misspelt")
    }

    /// Cancels that deployment, or on every other day deploys a corrected version.
    pub fn correct_deployment(&self) -> Result<()> {
        if self.0.seed.is_multiple_of(2) {
            self.0.cluster.roll_back(&format!("/{}", Service::Shop));
            return Ok(());
        }

        self.deploy_shop(GOOD_PATH)
    }

    /// Crashes all tasks of an app. Marathon starts new ones after this delay.
    pub fn crash_all(&self, service: Service, delay: Duration) {
        self.0.cluster.delay_starts(&format!("/{service}"), delay);
        self.tasks(service).iter().for_each(|task| self.crash(task));
    }

    fn crash(&self, task: &Running) {
        // The task may just have ended for another reason.
        let _ = self.0.cluster.crash(&task.id);
    }

    pub(super) fn lose_machine(&self, node: Node) {
        let tasks = Service::OF_MARATHON.into_iter().flat_map(|service| self.tasks(service));
        tasks.filter(|task| task.address == node.address()).for_each(|task| self.crash(&task));
    }

    pub(super) fn lose_agent(&self, node: Node) -> Result<()> {
        self.0.cluster.lose(&node.address().to_string())
    }

    /// Another server of Marathon becomes the leader. It has no health results until [`Apps::resume_checks`].
    pub fn elect_new_leader(&self) {
        self.0.cluster.forget_health();
        self.0.marathon.hold_election(ELECTION);
    }

    pub fn resume_checks(&self) {
        self.0.cluster.resume_checks();
    }

    pub(super) fn hang_marathon(&self, hangs: bool) {
        super::hang(&self.0.marathon.http, hangs);
        if hangs {
            self.0.marathon.events().fall_silent();
        }
    }

    pub(super) fn hang_mesos(&self, hangs: bool) {
        super::hang(&self.0.mesos.http, hangs);
        if hangs {
            self.0.mesos.events().fall_silent();
        }
    }

    pub(super) fn begin_churn(&self) {
        let apps = *self;
        let mut dice = Dice::new(self.0.seed, Service::Shop.name());

        spawn("churn", move || {
            // Somebody copies the wiki for a test and forgets its host name. The wiki had the name first, and keeps it.
            let mut copy = wiki();
            copy["id"] = "/wiki-test".into();
            copy["labels"]["HAPROXY_0_PORT"] = "10100".into();
            copy["portDefinitions"] = json!([{ "port": 0 }]);
            apps.deploy(copy)?;

            repeat(Duration::ZERO, || {
                apps.replace_one(&mut dice);
                Ok(())
            })
        });
    }

    /// Ends a task of the shop, which may fail first. Marathon starts the next one on the other worker.
    fn replace_one(&self, dice: &mut Dice) {
        let_pass(dice.seconds(5..10));

        // During a deployment, the next task might be of a version that never works.
        let mut tasks = self.tasks(Service::Shop);
        if tasks.len() != SHOP_TASKS || tasks.iter().any(|task| task.is_healthy != Some(true)) {
            return;
        }

        // The older task is mostly spared, because only an instance that lives long can be owed to a client.
        tasks.sort_by_key(|task| task.staged);
        let victim = if dice.one_in(4) { &tasks[0] } else { &tasks[1] };
        let Some(endpoint) = self.endpoints().get(&victim.id).copied() else { return };

        if dice.one_in(2) {
            self.0.diary.amend(endpoint, |truth, now| truth.failed = Some(now));
            // The task may just have ended for another reason.
            let _ = self.0.cluster.spoil(&victim.id);
            let_pass(dice.seconds(2..4));
        }

        let _ = self.0.cluster.kill(&victim.id);
    }

    fn tasks(&self, service: Service) -> Vec<Running> {
        self.0.cluster.running(&format!("/{service}"))
    }

    fn endpoints(&self) -> MutexGuard<'static, BTreeMap<String, SocketAddr>> {
        self.0.endpoints.lock().expect("no thread panics while it holds the endpoints")
    }

    fn record_tasks(&self, service: Service) {
        let diary = self.0.diary;
        let tasks = self.tasks(service);

        for task in &tasks {
            let endpoint = endpoint_of(task);

            let mut endpoints = self.endpoints();
            if endpoints.insert(task.id.clone(), endpoint).is_none() {
                let host =
                    Node::WORKERS.into_iter().find(|worker| task.address == worker.address());
                let truth = Instance::new(service, endpoint, host);
                diary.chronicle().instances.push(truth);
            }

            if task.is_healthy == Some(true) {
                diary.amend(endpoint, |truth, now| truth.ready = truth.ready.or(Some(now)));
            }
        }

        let now = diary.now();
        for truth in diary.chronicle().instances.iter_mut().filter(|truth| truth.service == service)
        {
            if truth.ended.is_none()
                && !tasks.iter().any(|task| endpoint_of(task) == truth.endpoint)
            {
                truth.ended = Some(now);
            }
        }
    }

    /// The task whose id is in this page.
    pub(super) fn author_of(&self, page: &str) -> Option<SocketAddr> {
        let recorded = page.split_whitespace().find_map(|word| self.endpoints().get(word).copied());

        // The tasks are polled, so a proxy can use a new task before it is recorded.
        recorded.or_else(|| {
            let mut running =
                Service::OF_MARATHON.into_iter().flat_map(|service| self.tasks(service));
            let author =
                running.find(|task| page.split_whitespace().any(|word| word == task.id))?;
            Some(endpoint_of(&author))
        })
    }
}

fn endpoint_of(task: &Running) -> SocketAddr {
    SocketAddr::new(task.address, task.ports[0])
}

fn wiki() -> Value {
    let mut wiki = app(Service::Wiki, 1, GOOD_PATH);
    wiki["labels"]["HAPROXY_0_VHOST"] = WIKI_HOST.into();
    wiki
}

fn app(service: Service, instances: usize, checked_path: &str) -> Value {
    let check = json!({
        "protocol": "HTTP",
        "path": checked_path,
        "intervalSeconds": CHECK_INTERVAL.as_secs(),
        "timeoutSeconds": 2,
    });
    let port = json!({ "port": 0, "labels": { "VIP_0": format!("/{service}:{VIP_PORT}") } });

    // Marathon's apps have the label of a virtual IP at their port.
    let mut labels = labels(service);
    if let Some(labels) = labels.as_object_mut() {
        labels.remove("VIP_0");
    }

    json!({
        "id": format!("/{service}"),
        "instances": instances,
        "container": { "docker": { "image": "nginx" } },
        "portDefinitions": [port],
        "healthChecks": [check],
        "labels": labels,
    })
}
