//! What the integrations serve in this agent, with their ports.

use crate::process::Process;
use crate::zones::Descriptions;
use anyhow::Context;
use integration::{Extension, Integration, OwnPorts, Parts, Port, Setup};
use rutter_core::{Lifecycle, Subscribers};
use rutter_http::Listener;
use rutter_http::dialect::Dialect;
use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::Arc;
use supervisor::Task;
use tokio::task::JoinSet;

/// The extensions of all integrations.
pub struct Extensions {
    all: Vec<(&'static Integration, Box<dyn Extension>)>,
    /// The settings at the start.
    pub setup: Setup,
}

/// A port with the addresses that were bound.
pub struct BoundPort {
    pub of: &'static Integration,
    pub port: Port,
    pub has_tls: bool,
    sockets: Vec<TcpListener>,
}

impl Extensions {
    pub fn new(setup: Setup) -> Extensions {
        let all = integration::all().iter().filter_map(|&of| Some((of, (of.extension)(&setup)?)));
        Extensions { all: all.collect(), setup }
    }

    /// Their ports, as configured.
    pub fn ports(&self) -> impl Iterator<Item = Port> {
        self.all.iter().flat_map(|(_, extension)| extension.ports(&self.setup))
    }

    /// Binds their ports; `with_tls` is `tls.dialects`.
    pub fn bind(
        &self,
        with_tls: &[String],
        handover: &mut net::Handover,
    ) -> anyhow::Result<Vec<BoundPort>> {
        let mut bound = Vec::new();
        for (of, extension) in &self.all {
            let has_tls = with_tls.iter().any(|name| of.tls_name == Some(name));
            for mut port in extension.ports(&self.setup) {
                let sockets =
                    Result::from_iter(port.addresses.iter().map(|it| handover.listen(*it)));
                let what = || {
                    let protocol = if port.dialects.is_empty() { "port" } else { "HTTP" };
                    format!("{protocol} of {} ({})", port.block, port.keys.join(", "))
                };
                let sockets: Vec<_> = sockets.with_context(what)?;
                port.addresses = crate::sockets::local_addresses(&sockets)?;
                bound.push(BoundPort { of, port, has_tls, sockets });
            }
        }
        Ok(bound)
    }

    /// Where the agent serves the machine's containers.
    pub fn bridge(&self) -> Option<integration::Bridge> {
        self.all.iter().find_map(|(_, it)| it.bridge())
    }

    pub fn add_names(&self, setup: &Setup, dns: &mut dns::Config) -> Result<(), dns::BadDomain> {
        self.all.iter().try_for_each(|(_, it)| it.add_names(setup, dns))
    }

    /// Describes the names that this node serves by its own configuration.
    pub fn describe_names(&self, setup: &Setup, view: Option<&catalog::View>) -> Descriptions {
        let described = self.all.iter().filter_map(|(of, extension)| {
            Some((of.name.to_owned(), extension.describe_names(setup, view)?))
        });
        described.collect()
    }

    pub fn reconfigure(&self, setup: &Setup) {
        self.all.iter().for_each(|(_, it)| it.reconfigure(setup));
    }

    /// The keys of sinks' ports that differ from the start. A reload applies the rest of a sink, but binds no port.
    pub fn changed_ports(&self, setup: &Setup) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();

        // An integration with a block of its own lists the keys of its ports there.
        for (_, extension) in self.all.iter().filter(|(of, _)| of.block.is_none()) {
            let [bound, configured] = [&self.setup, setup].map(|setup| {
                let ports = extension.ports(setup).into_iter();
                BTreeSet::from_iter(ports.map(|port| (port.keys, port.block, port.addresses)))
            });

            for (names, block, _) in bound.symmetric_difference(&configured) {
                keys.insert(format!("{} of {block}", names.join(" or ")));
            }
        }

        keys
    }

    /// Their APIs for the agent's own ports.
    pub fn dialects(&self) -> impl Iterator<Item = Arc<dyn Dialect>> {
        self.all.iter().flat_map(|(_, it)| it.dialects())
    }

    /// Starts their tasks. Also returns what the sinks share.
    pub fn start(
        &self,
        ports: &[BoundPort],
        access: &rutter_core::CatalogAccess,
        sources: Arc<dyn rutter_core::Sources>,
        agent: &agent::Config,
        process: &Arc<Process>,
    ) -> (JoinSet<()>, http::Extensions) {
        let mut shared = http::Extensions::new();
        let sources = &sources;
        let tokens = &process.tokens();
        let lifecycle: &Arc<dyn Lifecycle> = &(Arc::clone(process) as _);

        let tasks = self.all.iter().filter_map(|(of, extension)| {
            let own = ports.iter().filter(|it| it.of.name == of.name);
            let addresses = own.flat_map(|it| it.port.addresses.clone()).collect();
            let parts = Parts {
                access,
                sources,
                agent,
                tokens,
                lifecycle,
                addresses,
                for_sinks: &mut shared,
            };
            let work = extension.start(&self.setup, parts)?;

            Some(Task::reported("integration").supervise(work))
        });
        (tasks.collect(), shared)
    }

    /// Starts those that have a protocol of their own, and returns their clients.
    pub fn serve(
        &self,
        ports: &mut [BoundPort],
        tasks: &mut JoinSet<()>,
        parts: OwnPorts<'_>,
    ) -> anyhow::Result<Vec<Arc<dyn Subscribers>>> {
        let mut all = Vec::new();
        for (of, extension) in &self.all {
            let own =
                ports.iter_mut().filter(|it| it.of.name == of.name && it.port.dialects.is_empty());
            let sockets: Vec<_> = own.flat_map(|it| it.sockets.drain(..)).collect();
            if sockets.is_empty() {
                continue;
            }
            let connections = parts.connections.clone();
            let dns = parts.dns.clone();
            let own =
                OwnPorts { sockets, connections, dns, registry: &mut *parts.registry, ..parts };
            if let Some((task, subscribers)) =
                extension.serve(own).with_context(|| format!("cannot serve {}", of.name))?
            {
                tasks.spawn(Task::fatal("integration-listener").supervise(task));
                all.push(subscribers);
            }
        }
        Ok(all)
    }
}

impl BoundPort {
    /// Gives its sockets to the HTTP server.
    pub fn take_listeners(&mut self, tls: &net::tls::Tls) -> impl Iterator<Item = Listener> {
        let dialects = &self.port.dialects;
        let tls = self.has_tls.then_some(tls);
        self.sockets.drain(..).map(move |it| Listener::new(it, dialects.clone()).secured(tls))
    }
}
