//! Follows the catalog, and gives each plan to the datapaths.

use super::datapaths::Datapaths;
use super::explanation::InEffect;
use super::kernel::Monitor;
use super::planner::{Planned, Planner};
use super::ranges::Ranges;
use super::settings::{Datapath, Options};
use crate::local::{LocalFront, LocalVips};
use algorithms::sync::lock;
use catalog::{InstanceKey, NodeKey, View, Watch};
use gocompat::settings::Settings;
use model::Tenant;
use model::route::RouteName;
use rutter_core::{Applied, AtEdge, BoxFuture, Finding, Page, RouteAtEdge, Sink, SinkAccess};
use sinks::ports::PortWatch;
use sinks::probes::Probes;
use sinks::{Metrics, ServerState, Tools, Way};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const TENANT: Tenant = Tenant::DEFAULT;

/// The time until what failed is tried again, and the shortest between two repairs of the table.
const RETRY: Duration = Duration::from_secs(1);

/// The time between two checks of the routes, and for which a repair is reported.
const CHECK: Duration = Duration::from_secs(30);

struct VipSink {
    ranges: Ranges,
    tools: Tools,
    planner: Planner,
    ports: PortWatch,
    probes: Probes,
    access: Arc<Access>,
    monitor: Option<Monitor>,
    is_table_foreign: bool,
    repaired: Option<Instant>,
    checked: Instant,
    /// The plan that was applied last, the result, and what is wrong with single fronts.
    last: (Arc<Planned>, Result<(), Finding>, Vec<Finding>),
    /// When to apply again without a change of the catalog.
    next: Instant,
}

/// What the API can ask the running sink.
pub(crate) struct Access {
    datapaths: Arc<Mutex<Datapaths>>,
    /// A copy, because the datapaths stay locked for as long as the kernel takes.
    in_effect: Mutex<Arc<InEffect>>,
    /// Ports are served in user space, so their routes take effect even if the kernel refuses the rest of a plan.
    routes: Mutex<Vec<RouteAtEdge>>,
    options: Options,
}

pub fn open(_: &str, settings: &Settings, tools: &Tools) -> Box<dyn Sink> {
    let options = Options::of(settings).0;
    let own = net::host::addresses().unwrap_or_default();
    let source = tools.address.filter(|ip| !ip.is_loopback() && own.contains(ip));
    let datapaths = Arc::new(Mutex::new(Datapaths::new(options.clone(), source)));
    Box::new(VipSink {
        ranges: Ranges::new(&options, tools, settings),
        planner: Planner::new(
            options.clone(),
            tools.node.clone(),
            own.into_iter().chain(tools.address).collect(),
        ),
        ports: PortWatch::new(tools, settings),
        probes: Probes::default(),
        access: Arc::new(Access {
            datapaths,
            in_effect: Mutex::default(),
            routes: Mutex::default(),
            options,
        }),
        tools: tools.clone(),
        monitor: None,
        is_table_foreign: false,
        repaired: None,
        checked: Instant::now(),
        last: (Arc::default(), Ok(()), Vec::new()),
        next: Instant::now(),
    })
}

impl Sink for VipSink {
    fn watches(&self) -> Vec<Watch> {
        [Watch::Nodes, Watch::Services, Watch::Checks].map(|of| of(TENANT)).into()
    }

    /// The rules in the kernel stay, but the proxy ends with the process.
    fn outlives_agent(&self) -> bool {
        self.access.options.datapath != Datapath::User
    }

    fn begin(&mut self) -> BoxFuture<'_, Vec<Finding>> {
        Box::pin(async {
            self.monitor = self.access.with(Datapaths::open).await;
            Vec::new()
        })
    }

    fn apply<'a>(&'a mut self, view: &'a Arc<View>) -> BoxFuture<'a, Applied> {
        Box::pin(self.follow(view))
    }

    fn permissions_changed(&mut self) {
        self.planner.forget_view();
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        let table_or_clock = async {
            if !self.is_table_foreign
                && let Some(monitor) = &mut self.monitor
            {
                if tokio::time::timeout_at(self.next.into(), monitor.changed()).await.is_err() {
                    return;
                }
                self.is_table_foreign = true;
                self.next = self.repaired.map_or_else(Instant::now, |at| at + RETRY);
            }
            tokio::time::sleep_until(self.next.into()).await;
        };

        Box::pin(async {
            tokio::select! {
                () = table_or_clock => {}
                () = self.probes.changed() => {}
            }
        })
    }

    fn access(&self) -> Arc<dyn SinkAccess> {
        Arc::<Access>::clone(&self.access)
    }
}

impl VipSink {
    async fn follow(&mut self, view: &Arc<View>) -> Applied {
        let ranges = &self.access.options.ranges;
        let has_ranges = ranges.iter().all(|own| view.vip_ranges(TENANT).any(|(it, _)| it == *own));
        let mut diagnostics = Vec::from_iter(self.ranges.add_missing(view).await.err());
        let now = Instant::now();
        let repairs = std::mem::take(&mut self.is_table_foreign);
        let checks = repairs || now >= self.checked + CHECK;
        if checks {
            self.checked = now;
            if let Ok(own) = net::host::addresses() {
                self.planner.set_own(own.into_iter().chain(self.tools.address).collect());
            }
        }
        self.planner.set_machine_ports(self.ports.owners(view));
        self.planner.set_silent(self.probes.silent());
        let planned = self.planner.follow(view, now);
        if !Arc::ptr_eq(&self.last.0, &planned) {
            self.probes.watch(&planned.on_failed_nodes());
        }
        if repairs {
            self.repaired = Some(now);
        }
        let plan = Arc::clone(&planned);
        let metrics = self.tools.metrics.clone();
        let access = Arc::clone(&self.access);
        let apply = move |datapaths: &mut Datapaths| {
            let is_new = !Arc::ptr_eq(&datapaths.planned(), &plan);
            if checks {
                datapaths.forget(repairs);
            }
            let result = datapaths.apply(plan);
            access.publish(datapaths.in_effect(), &result);
            if is_new && result.is_ok() {
                metrics.applied(Way::Runtime, now.elapsed());
                count(&metrics, &datapaths.planned());
            }
            (datapaths.planned(), result, datapaths.diagnostics())
        };
        // Each change of any instance comes here, and most change no virtual IP.
        let is_due = checks || now >= self.next || !Arc::ptr_eq(&self.last.0, &planned);
        let mut next_due = None;
        if is_due {
            self.last = self.access.with(apply).await;
            next_due = self.access.with(|datapaths| datapaths.next_due()).await;
            // It goes on in the background.
            drop(self.access.with(Datapaths::sweep));
        }
        let (_, result, of_fronts) = self.last.clone();
        let is_complete = has_ranges && result.is_ok();
        diagnostics.extend(result.err().into_iter().chain(of_fronts));
        if is_due {
            let next = if diagnostics.is_empty() { self.checked + CHECK } else { now + RETRY };
            let ends = planned.leaving.values().map(|(_, until)| *until);
            self.next =
                ends.chain(self.ports.next_release()).chain(next_due).fold(next, Instant::min);
        }
        diagnostics
            .extend(planned.refused.iter().map(|(_, it)| it).chain(&planned.diagnostics).cloned());
        if self.repaired.is_some_and(|at| now < at + CHECK) {
            let detail =
                "another program changed the table `inet rutter`, and it was written again"
                    .to_owned();
            diagnostics.push(Finding::failure("kernel's table was changed", detail).into_note());
        }
        Applied { is_complete, diagnostics }
    }
}

impl Drop for VipSink {
    fn drop(&mut self) {
        lock(&self.access.datapaths).end();
    }
}

fn count(metrics: &Metrics, planned: &Planned) {
    let targets = || planned.plan.values().flat_map(|targets| targets.iter());
    metrics.set_servers(|state| match state {
        ServerState::Up => targets().filter(|it| it.weight > 0).count(),
        ServerState::Draining => targets().filter(|it| it.weight == 0).count(),
        _ => 0,
    });
}

impl Access {
    /// Makes the outcome of a plan known to those who ask.
    fn publish(&self, in_effect: InEffect, result: &Result<(), Finding>) {
        *lock(&self.routes) = in_effect.routes();

        if result.is_ok() {
            *lock(&self.in_effect) = Arc::new(in_effect);
        }
    }

    /// The state of the virtual IPs on this node.
    pub(crate) async fn vips(&self) -> Result<LocalVips, Finding> {
        let (planned, fronts) = self.fronts().await?;

        let mut local = LocalVips { ranges: self.options.ranges.clone(), ..LocalVips::default() };
        for (front, state) in fronts {
            if let Some(key) = planned.served.get(&front).and_then(|it| it.key.clone()) {
                local.fronts.entry(key).or_default().push(state);
            }
        }
        local.refused =
            planned.refused.iter().map(|(key, it)| (key.clone(), it.detail.clone())).collect();
        Ok(local)
    }

    /// Calls the datapaths on a thread that may block.
    fn with<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Datapaths) -> T + Send + 'static,
    ) -> BoxFuture<'static, T> {
        let datapaths = Arc::clone(&self.datapaths);
        let task = tokio::task::spawn_blocking(move || call(&mut lock(&datapaths)));
        Box::pin(async {
            match task.await {
                Ok(result) => result,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The runtime ends.
                Err(_) => std::future::pending().await,
            }
        })
    }

    async fn fronts(
        &self,
    ) -> Result<(Arc<Planned>, BTreeMap<super::plan::Front, LocalFront>), Finding> {
        let read =
            self.with(|datapaths| datapaths.fronts().map(|fronts| (datapaths.planned(), fronts)));
        read.await
            .map_err(|error| Finding::failure("kernel's flows cannot be read", error.to_string()))
    }
}

impl SinkAccess for Access {
    fn is_proxy(&self) -> bool {
        true
    }

    fn serves_service_ports(&self) -> bool {
        self.options.service_ports.is_some()
    }

    fn explain(
        &self,
        instances: &BTreeSet<InstanceKey>,
        datacenter: Option<&str>,
    ) -> Vec<(InstanceKey, AtEdge)> {
        if datacenter.is_some() {
            return Vec::new();
        }

        let in_effect = Arc::clone(&lock(&self.in_effect));
        in_effect.explain(instances)
    }

    fn routes(&self, names: Option<&[RouteName]>) -> Vec<RouteAtEdge> {
        let routes = lock(&self.routes);
        let asked = routes.iter().filter(|it| names.is_none_or(|names| names.contains(&it.name)));

        asked.cloned().collect()
    }

    fn connections(&self, instance: InstanceKey) -> BoxFuture<'_, Result<Option<u64>, Finding>> {
        Box::pin(async move {
            let (planned, fronts) = self.fronts().await?;
            let all = planned
                .served
                .iter()
                .flat_map(|(front, it)| it.connected().map(move |one| (front, one)));
            let own = all.filter(|(_, one)| {
                NodeKey::new(TENANT, &one.instance.node).instance(&one.instance.id) == instance
            });
            let open = own.filter_map(|(front, one)| {
                Some(fronts.get(front)?.endpoints.get(&one.address)?.open)
            });
            Ok(open.reduce(|sum, open| sum + open))
        })
    }

    fn page<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Option<Result<Page, Finding>>> {
        Box::pin(std::future::ready(None))
    }
}
