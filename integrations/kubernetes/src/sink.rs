//! `sink "kubernetes"`: services of the catalog as Services with EndpointSlices in one namespace.
//!
//! | file | does |
//! |---|---|
//! | `settings` | reads the block |
//! | `exports` | selects the services and their endpoints from a view |
//! | `slices` | distributes endpoints over slices, so that few of them change |
//! | `objects` | makes the objects of the API |
//! | `ownership` | decides who owns a Service |
//! | `losses` | holds back the removal of endpoints when many services vanish at once |
//! | `known` | keeps the objects that exist, and writes them |
//! | `namespace` | makes the objects of one service match its export |
//! | `schedule` | decides which service is next |
//! | `writer` | follows the exports and the objects, on the node that has the lease |
//! | `running` | passes each view of the catalog to the writer |

mod exports;
#[cfg(feature = "kubernetes")]
mod known;
mod losses;
#[cfg(feature = "kubernetes")]
mod namespace;
#[cfg(feature = "kubernetes")]
mod objects;
#[cfg(feature = "kubernetes")]
mod ownership;
#[cfg(feature = "kubernetes")]
mod running;
mod schedule;
mod settings;
mod slices;
#[cfg(feature = "kubernetes")]
mod writer;

use crate::connection::Connection;
use integration::{Extension, Parts, Setup};
use rutter_core::BoxFuture;
use sinks::SinkFactory;
use tokio::sync::watch;

/// Declares `sink "kubernetes"`.
pub const FACTORY: SinkFactory = SinkFactory {
    kind: "kubernetes",
    about: "Services in a namespace of Kubernetes",
    is_for_cluster: true,
    keys: settings::KEYS,
    holds: &[catalog::Interest::Registry(model::Tenant::DEFAULT)],
    reader: rutter_core::Reader::Sink,
    exclusive: |_| Vec::new(),
    compares_paths: false,
    only_one: None,
    check: |settings| crate::refusals(settings::Config::read(settings).1),
    #[cfg(feature = "kubernetes")]
    open: running::open,
    #[cfg(not(feature = "kubernetes"))]
    open: |_, _, _| unreachable!("`check` refuses each block"),
};

/// What sinks must know of the rest of the agent's configuration.
#[derive(Clone, Default)]
pub struct Neighbours(watch::Sender<Surroundings>);

#[derive(Default, PartialEq)]
struct Surroundings {
    /// The sources for Kubernetes, by their names.
    sources: Vec<(String, Connection)>,
    /// The domain of DNS.
    domain: String,
}

impl Extension for Neighbours {
    fn start(&self, setup: &Setup, parts: Parts) -> Option<BoxFuture<'static, ()>> {
        self.reconfigure(setup);
        parts.for_sinks.insert(self.clone());
        None
    }

    fn reconfigure(&self, setup: &Setup) {
        let own = setup.sources.iter().filter(|it| it.factory.kind == crate::source::FACTORY.kind);
        // Errors in the settings are dropped here, because each source reports its own.
        let sources = own
            .map(|it| (it.name.clone(), Connection::read(&it.settings, &mut Vec::new())))
            .collect();
        self.0.send_replace(Surroundings {
            sources,
            domain: setup.dns.domain.trim_end_matches('.').to_lowercase(),
        });
    }
}
