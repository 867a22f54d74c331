//! Divides a plan between the kernel and user space, and reads what they count. All calls block.
//!
//! Loopback addresses and service ports are always served in user space: the kernel leads no packet from a loopback
//! address to another machine.

use super::explanation::InEffect;
use super::kernel::{Kernel, Monitor};
use super::plan::{Front, Plan};
use super::planner::Planned;
use super::routes::Routes;
use super::settings::{Datapath, Options};
use super::user::Proxy;
use crate::local::{LocalEndpoint, LocalFront};
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;
use tracing::{info, warn};

/// The name of the table in nftables.
pub const TABLE: &str = "rutter";

const PRIVILEGES: &str =
    "give the agent CAP_NET_ADMIN, or set range = \"127.0.0.0/8\", which needs no rights";

/// The datapaths of a sink.
pub struct Datapaths {
    options: Options,
    /// The source address of connections to endpoints on this node.
    source: Option<IpAddr>,
    /// `None` if user space serves everything.
    kernel: Option<io::Result<Kernel>>,
    routes: Option<Routes>,
    proxy: Option<Proxy>,
    planned: Arc<Planned>,
    /// The fronts that are not served.
    errors: BTreeMap<Front, Finding>,
    refused: u64,
    /// What has gone wrong in [`Datapaths::open`], and lasts until the sink starts again.
    open_failure: Option<Finding>,
}

impl Datapaths {
    /// Nothing is opened yet.
    pub fn new(options: Options, source: Option<IpAddr>) -> Datapaths {
        let (kernel, routes, proxy, planned, errors) = Default::default();
        Datapaths {
            options,
            source,
            kernel,
            routes,
            proxy,
            planned,
            errors,
            refused: 0,
            open_failure: None,
        }
    }

    /// Selects the datapath. Returns what reports changes of the kernel's table by others.
    pub fn open(&mut self) -> Option<Monitor> {
        let is_loopback = self.options.is_loopback();
        self.kernel = match (self.options.datapath, Kernel::open(TABLE)) {
            (Datapath::None, _) => return None,
            (Datapath::Kernel, opened) => Some(opened),
            (Datapath::Auto, Ok(kernel)) if !is_loopback => Some(Ok(kernel)),
            (Datapath::Auto, Err(error)) if !is_loopback => {
                warn!(%error, "nftables cannot be used for virtual IPs");
                None
            }
            // The table of an earlier run would get the connections first. With a loopback range it may be another agent's.
            (_, Ok(mut kernel)) if !is_loopback => {
                if let Err(error) = kernel.remove() {
                    let detail = format!(
                        "{error}; run `nft delete table inet {TABLE}`, and restart the agent"
                    );
                    self.open_failure =
                        Some(Finding::failure("old table cannot be removed", detail));
                }
                None
            }
            _ => None,
        };
        info!(
            datapath = if self.kernel.is_some() { "kernel" } else { "user" },
            "virtual IPs are served"
        );
        let monitor = self.kernel.as_ref()?.as_ref().ok()?.monitor();
        if let Err(error) = &monitor {
            let finding =
                Finding::failure("changes of nftables cannot be followed", error.to_string());
            self.open_failure = Some(finding.into_note());
        }
        monitor.ok()
    }

    /// Makes the next call of [`Datapaths::apply`] read the routes again, and perhaps write the whole table.
    pub fn forget(&mut self, table: bool) {
        self.routes.iter_mut().for_each(Routes::forget);
        if table {
            self.kernel.iter_mut().flatten().for_each(Kernel::forget);
        }
    }

    /// Applies a plan. The error means that the kernel's part is as before; fronts that fail alone are in
    /// [`Datapaths::diagnostics`].
    pub fn apply(&mut self, planned: Arc<Planned>) -> Result<(), Finding> {
        self.planned = Arc::clone(&planned);
        self.errors.clear();
        if self.options.datapath == Datapath::None {
            return Ok(());
        }
        let all = planned.plan.iter().map(|(front, targets)| (*front, Arc::clone(targets)));
        let (of_kernel, mut of_user): (Plan, Plan) = all.partition(|(at, _)| self.is_in_kernel(at));
        let addresses: BTreeSet<IpAddr> =
            planned.addresses.iter().filter(|ip| !ip.is_loopback()).copied().collect();
        let result = match &mut self.kernel {
            None => Ok(()),
            Some(Ok(kernel)) => {
                let resolved = kernel.resolve_mapped_ports(&of_kernel, &planned.own_addresses);
                kernel.apply(&resolved, &addresses).map_err(|error| {
                    let detail = format!("{error}; it stays as it is, and is tried again");
                    Finding::failure("kernel's table cannot be changed", detail)
                })
            }
            Some(Err(error)) => Err(Finding::failure(
                "kernel datapath cannot be used",
                format!("nftables: {error}; {PRIVILEGES}"),
            )),
        };
        if result.is_ok() {
            self.route(&addresses);
        }
        of_user.retain(|front, _| !self.errors.contains_key(front));
        self.proxy(&of_user);
        result
    }

    /// When the same plan must be applied and swept again, after a [`Datapaths::sweep`] that begins now.
    pub fn next_due(&self) -> Option<Instant> {
        let kernel = self.kernel.iter().flatten().next()?;

        kernel.next_sweep(Instant::now()).into_iter().chain(kernel.mappings.next_due()).min()
    }

    /// Ends the kernel's flows to endpoints that were removed, and the unanswered flows to withheld endpoints.
    pub fn sweep(&mut self) {
        let Some(kernel) = self.kernel.iter_mut().flatten().next() else { return };

        if let Err(error) = kernel.sweep(Instant::now()) {
            warn!(%error, "flows to removed endpoints of virtual IPs not ended");
        }
    }

    /// What is wrong with single fronts, and whether connections were refused since the last call.
    pub fn diagnostics(&mut self) -> Vec<Finding> {
        let refused = self.proxy.as_ref().map_or(0, Proxy::refused);
        let detail = "connections were refused; raise max_connections".to_owned();
        let full = (std::mem::replace(&mut self.refused, refused) < refused)
            .then_some(Finding::failure("too many connections", detail));
        self.errors.values().chain(&self.open_failure).cloned().chain(full).collect()
    }

    /// The plan that was applied last.
    pub fn planned(&self) -> Arc<Planned> {
        Arc::clone(&self.planned)
    }

    /// What the last plan has opened. A sink without a datapath is not meant to open anything.
    pub fn in_effect(&self) -> InEffect {
        if self.options.datapath == Datapath::None {
            return InEffect::default();
        }

        InEffect { planned: self.planned(), closed: self.errors.clone() }
    }

    /// The state of each front.
    pub fn fronts(&mut self) -> io::Result<BTreeMap<Front, LocalFront>> {
        let (flows, counters) = match &mut self.kernel {
            Some(Ok(kernel)) => (kernel.flows()?, kernel.counters().unwrap_or_default()),
            _ => Default::default(),
        };
        let usage = self.proxy.as_ref().map(Proxy::usage).unwrap_or_default();
        let mut fronts = BTreeMap::new();
        for (front, targets) in &self.planned.plan {
            let mut endpoints = BTreeMap::new();
            for target in targets.iter() {
                let destination = match &self.kernel {
                    Some(Ok(kernel)) => kernel.mappings.destination(target.address, front.protocol),
                    _ => target.address,
                };
                let open = flows.get(&(*front, destination)).copied().unwrap_or_default();
                endpoints.insert(
                    target.address,
                    LocalEndpoint { is_near: target.is_near, open, usage: None },
                );
            }
            let mut connections = counters.get(front).copied().unwrap_or_default();
            for used in usage.get(front).into_iter().flatten() {
                let one = endpoints.entry(used.address).or_default();
                one.open = used.open;
                one.usage = Some(*used);
                connections += used.total;
            }
            let (datapath, error) = match &self.kernel {
                _ if self.options.datapath == Datapath::None => ("none", None),
                Some(kernel) if self.is_in_kernel(front) => (
                    "kernel",
                    kernel.as_ref().err().map(|error| format!("nftables: {error}; {PRIVILEGES}")),
                ),
                _ => ("user", None),
            };
            let error = error.or_else(|| Some(self.errors.get(front)?.detail.clone()));
            fronts.insert(*front, LocalFront { datapath, error, connections, endpoints });
        }
        Ok(fronts)
    }

    /// Closes the listeners, and removes the table and the routes if so configured.
    pub fn end(&mut self) {
        self.proxy = None;
        if self.options.removes_on_exit {
            let routes = self.routes.iter_mut().flat_map(|routes| routes.sync(&BTreeSet::new()));
            let table = self.kernel.iter_mut().flatten().filter_map(|kernel| kernel.remove().err());
            for error in routes.map(|(_, error)| error).chain(table) {
                warn!(%error, "virtual IPs not removed from the kernel");
            }
        }
        // A call that is still on its way must not write anything again.
        self.options.datapath = Datapath::None;
    }

    fn is_in_kernel(&self, front: &Front) -> bool {
        let ip = front.address.ip();
        self.kernel.is_some() && !ip.is_loopback() && self.planned.addresses.contains(&ip)
    }

    fn route(&mut self, addresses: &BTreeSet<IpAddr>) {
        if self.routes.is_none() && self.options.is_loopback() && addresses.is_empty() {
            return;
        }
        let failed: BTreeMap<IpAddr, String> =
            match self.routes.take().map_or_else(|| Routes::open(self.source), Ok) {
                Ok(routes) => self
                    .routes
                    .insert(routes)
                    .sync(addresses)
                    .into_iter()
                    .map(|(ip, error)| (ip, explain(&error)))
                    .collect(),
                Err(error) => addresses.iter().map(|ip| (*ip, explain(&error))).collect(),
            };
        for front in self.planned.plan.keys() {
            if let Some(why) = failed.get(&front.address.ip()) {
                let finding = failure_of(&self.planned, front, "address cannot be added", why);
                self.errors.insert(*front, finding);
            }
        }
    }

    fn proxy(&mut self, plan: &Plan) {
        if self.proxy.is_none() && plan.is_empty() {
            return;
        }
        let failed =
            match self.proxy.take().map_or_else(|| Proxy::start(self.options.user.clone()), Ok) {
                Ok(proxy) => {
                    proxy.set_idle_timeouts(self.planned.idle_timeouts().collect());
                    self.proxy.insert(proxy).apply(plan)
                }
                Err(error) => plan.keys().map(|front| (*front, error.kind().into())).collect(),
            };
        for (front, error) in failed {
            let fix = match error.kind() {
                io::ErrorKind::PermissionDenied => {
                    "; give the agent CAP_NET_BIND_SERVICE, or use a higher port"
                }
                io::ErrorKind::AddrInUse => "; end the program that has it, or use another port",
                _ => "",
            };
            let why = format!("{error}{fix}");
            let finding = failure_of(&self.planned, &front, "port cannot be opened", &why);
            self.errors.insert(front, finding);
        }
    }
}

fn explain(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied => format!("{error}; {PRIVILEGES}"),
        _ => error.to_string(),
    }
}

/// The finding for a front that is closed. It names the service, so that the service's owner sees it.
fn failure_of(planned: &Planned, front: &Front, cause: &'static str, why: &str) -> Finding {
    let finding = Finding::failure(cause, format!("{}: {why}", describe(planned, front)));

    match planned.served.get(front).and_then(|served| served.endpoints.first()) {
        Some(endpoint) => finding.about_service(endpoint.instance.service.as_str()),
        None => finding,
    }
}

/// A front with its virtual IP or app.
fn describe(planned: &Planned, front: &Front) -> String {
    let served = planned.served.get(front);
    match (served.and_then(|it| it.key.as_ref()), served.and_then(|it| it.endpoints.first())) {
        (Some(key), _) => format!("{key} at {front}"),
        (_, Some(endpoint)) => format!("app {} at {front}", endpoint.app()),
        _ => front.to_string(),
    }
}
