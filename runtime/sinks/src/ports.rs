//! Who owns the TCP ports of this machine. Both proxies ask before they open a port (decision 0096).
//!
//! `owners` decides, `local` finds the instances on this machine, `routes` the routes of ports, and `reach` what an
//! address means here; all are pure. This file gives them the catalog, the clock and the machine's addresses, and keeps the ports of local instances across a restart.

mod local;
mod owners;
mod reach;
mod routes;
#[cfg(test)]
mod tests;

pub use owners::{Denial, Owners};
pub use reach::Reach;
pub use routes::PortRoutes;

use crate::Tools;
use crate::permissions::Permissions;
use algorithms::sync::lock;
use catalog::View;
use gocompat::settings::Settings;
use local::{LocalPort, LocalPorts, Machine};
use rutter_core::{CatalogReader, LoadBalancer, LoadBalancers};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tracing::warn;

/// How long the machine's addresses are cached. Listing them is slow on a host with many containers.
const ADDRESS_LIFETIME: Duration = Duration::from_secs(30);

/// The service ports that the operator allows, as an entry of [`Tools::shared`].
#[derive(Debug, Clone)]
pub struct AllowedPorts(pub RangeInclusive<u16>);

/// What all proxies of an agent know about its ports.
#[derive(Default)]
pub struct NodePorts {
    /// A sink's own view lacks what its token may not read, but hidden services own their ports too.
    reader: Option<Arc<dyn CatalogReader>>,
    listeners: Vec<SocketAddr>,
    load_balancers: Option<Arc<dyn LoadBalancers>>,
    file: Option<PathBuf>,
    local: Mutex<LocalPorts>,
    /// Writes of the file take turns, so that the last write has the newest ports.
    saving: Mutex<()>,
}

impl NodePorts {
    /// For an agent that listens at these addresses. Reads the ports that were saved in its data directory.
    pub fn open(
        reader: Arc<dyn CatalogReader>,
        listeners: Vec<SocketAddr>,
        load_balancers: Option<Arc<dyn LoadBalancers>>,
        data: Option<&Path>,
    ) -> NodePorts {
        let file = data.map(|data| data.join("local-ports"));

        // Without the file, only the instances that are stopped right now lose their protection.
        let saved =
            file.as_ref().and_then(|file| std::fs::read_to_string(file).ok()).unwrap_or_default();
        let local = LocalPorts::restore(saved.lines().filter_map(LocalPort::parse));

        NodePorts {
            reader: Some(reader),
            listeners,
            load_balancers,
            file,
            local: Mutex::new(local),
            saving: Mutex::default(),
        }
    }

    fn save(&self) {
        let Some(file) = &self.file else { return };
        let _turn = lock(&self.saving);

        let text: String = lock(&self.local).all().map(LocalPort::line).collect();
        if let Err(error) = os::files::replace(file, text) {
            warn!(file = %file.display(), %error, "ports of local instances not saved");
        }
    }
}

/// Follows the owners of ports for one proxy.
#[derive(Clone)]
pub struct PortWatch {
    node: Arc<NodePorts>,
    machine: Machine,
    advertised: Option<IpAddr>,
    addresses_read: Option<Instant>,
    allowed: Option<RangeInclusive<u16>>,
    permissions: Permissions,
    routes: PortRoutes,
    next_release: Option<Instant>,
    /// As of the last call of [`PortWatch::reach`].
    load_balancers: Vec<LoadBalancer>,
}

impl PortWatch {
    /// For the sink with these settings.
    pub fn new(tools: &Tools, settings: &Settings) -> PortWatch {
        let own_app = std::env::var("FRAMEWORK_NAME").ok().map(|name| format!("/{name}"));
        let machine = Machine {
            node: tools.node.clone(),
            addresses: BTreeSet::new(),
            own_task: std::env::var("MESOS_TASK_ID").ok(),
            own_app: std::env::var("MARATHON_APP_ID").ok().or(own_app),
        };

        PortWatch {
            node: Arc::clone(&tools.ports),
            machine,
            advertised: tools.address,
            addresses_read: None,
            allowed: tools.allowed_ports(),
            permissions: tools.tokens.of_sink(settings),
            routes: PortRoutes::default(),
            next_release: None,
            load_balancers: Vec::new(),
        }
    }

    /// The owners now, for a sink that is applying this view.
    pub fn owners(&mut self, view: &Arc<View>) -> Owners {
        let now = Instant::now();
        if self.addresses_read.is_none_or(|read| now > read + ADDRESS_LIFETIME) {
            let of_interfaces = net::host::addresses().unwrap_or_default();
            self.machine.addresses = of_interfaces.into_iter().chain(self.advertised).collect();
            self.addresses_read = Some(now);
        }

        // The view is loaded under the lock, so that two proxies never follow views in the wrong order.
        let mut local = lock(&self.node.local);
        let view =
            self.node.reader.as_ref().map_or_else(|| Arc::clone(view), |reader| reader.view());
        if let Ok(registered) = self.machine.ports(&view) {
            let has_changed = local.follow(registered, now);
            if has_changed {
                let node = Arc::clone(&self.node);
                tokio::task::spawn_blocking(move || node.save());
            }
        }
        self.next_release = local.next_release().filter(|at| *at > now);

        self.routes.follow(&view);

        let permissions = self.permissions.authorizer(&view);
        let allowed = self.allowed.clone();
        Owners::of(&view, &self.routes, &self.node.listeners, &local, allowed, |service| {
            permissions.service_read(service)
        })
    }

    /// This machine, as of the last call of [`PortWatch::owners`]; `None` for a proxy without an agent.
    pub fn reach(&mut self) -> Option<Reach> {
        self.load_balancers = self.node.load_balancers.iter().flat_map(|it| it.all()).collect();

        Some(Reach {
            node: self.machine.node.fold(),
            addresses: self.machine.addresses.clone(),
            is_whole_cluster: self.advertised?.is_loopback(),
            listeners: self.node.listeners.clone(),
            load_balancers: self.load_balancers.clone(),
        })
    }

    /// Resolves when [`PortWatch::reach`] would have other load balancers. Can be dropped at any time.
    pub async fn load_balancers_changed(&self) {
        match &self.node.load_balancers {
            Some(announced) => announced.changed(&self.load_balancers).await,
            None => std::future::pending().await,
        }
    }

    /// When the owners change although the catalog does not, because a stopped instance loses its port.
    pub fn next_release(&self) -> Option<Instant> {
        self.next_release
    }
}
