//! Settings that can be changed while the server runs.
//!
//! Each batch of queries loads the current settings with an atomic pointer, without a lock. Replaced settings
//! are kept until no batch uses them, and are freed by the caller of `reconfigure`, never by a DNS thread.

use crate::adopted::Adopted;
use crate::config::Config;
use crate::options::Options;
use crate::other::Other;
use crate::recurse::Recursion;
use crate::staleness::Staleness;
use crate::table::Table;
use crate::zone::BadDomain;
use algorithms::sync::lock;
use arc_swap::{ArcSwap, Guard};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

/// The current settings.
#[derive(Debug)]
pub(crate) struct Settings {
    options: ArcSwap<Options>,
    retired: Mutex<Vec<Arc<Options>>>,
    pub staleness: Staleness,
    /// False until a client agent has asked its servers for their zones.
    pub zones_settled: watch::Sender<bool>,
}

impl Settings {
    pub fn new(options: Options) -> Settings {
        Settings {
            options: ArcSwap::from_pointee(options),
            retired: Mutex::default(),
            staleness: Staleness::default(),
            zones_settled: watch::Sender::new(true),
        }
    }

    pub fn load(&self) -> Guard<Arc<Options>> {
        self.options.load()
    }

    fn replace(&self, options: Options) {
        let mut retired = lock(&self.retired);
        retired.push(self.options.swap(Arc::new(options)));
        retired.retain(|options| Arc::strong_count(options) > 1);
        self.staleness.settings_changed();
    }
}

/// A handle to the settings of a running DNS face.
#[derive(Debug, Clone)]
pub struct Live {
    pub(crate) settings: Arc<Settings>,
    pub(crate) table: Arc<Table>,
    /// Held while the settings are replaced.
    pub(crate) changing: Arc<Mutex<()>>,
    /// The addresses that the server listens on.
    pub(crate) own: Vec<SocketAddr>,
    /// Whether it also has a listener for the public zones alone.
    pub(crate) has_public_listener: bool,
    /// What forwards queries; `None` without sockets.
    pub(crate) recursion: Option<Arc<Recursion>>,
    /// The other datacenter whose table this is, if it only explains the names of that.
    pub(crate) elsewhere: Option<String>,
    /// This node's datacenter, to which the queries of other datacenters can fail over; `None` without sockets.
    pub(crate) own_datacenter: Option<Other>,
}

impl Live {
    /// Gives all clients the permissions of another token.
    pub fn set_token(&self, token: catalog::Token) {
        self.table.reconfigure(&self.table.encoder().config_with(token));
    }

    /// Replaces the zones that come from the servers.
    pub fn set_adopted(&self, adopted: Adopted) {
        let _changing = lock(&self.changing);
        let encoder = self.table.encoder();
        self.table.reconfigure(&Config { adopted, ..encoder.config().clone() });
    }

    /// Says whether this node has asked its servers for their zones. Until then, a list of its zones is delayed.
    pub fn set_zones_settled(&self, is_settled: bool) {
        self.settings.zones_settled.send_replace(is_settled);
    }

    /// Settings for a table without sockets, to explain names with.
    pub fn over(config: &Config, table: &Arc<Table>) -> Result<Live, BadDomain> {
        let options = Options::new(config, Vec::new(), &[])?;
        let settings = Arc::new(Settings::new(options));
        Ok(Live {
            settings,
            table: Arc::clone(table),
            changing: Arc::default(),
            own: Vec::new(),
            has_public_listener: false,
            recursion: None,
            elsewhere: None,
            own_datacenter: None,
        })
    }

    /// Replaces the other datacenters, the nearest first. Names in unknown ones do not exist.
    pub fn set_datacenters(
        &self,
        all: Vec<(String, Arc<dyn rutter_core::CatalogReader>)>,
    ) -> Result<(), BadDomain> {
        let _changing = lock(&self.changing);
        let other = |(name, reader): (String, _)| Other {
            table: self.table.of_datacenter(&name),
            name,
            reader,
        };
        let mut options = Options::new(
            self.table.encoder().config(),
            all.into_iter().map(other).collect(),
            &self.own,
        )?;
        let before = Arc::clone(&self.settings.load());
        options.routes.keep_known(&before.routes);
        self.settings.replace(options);
        self.recursion
            .iter()
            .for_each(|it| it.reroute(&before.routes, &self.settings.load().routes));
        Ok(())
    }

    /// Replaces the settings. Sockets, threads and limits stay as they are.
    pub fn reconfigure(&self, config: &Config) -> Result<(), BadDomain> {
        let _changing = lock(&self.changing);
        let before = Arc::clone(&self.settings.load());

        let mut options = Options::new(config, before.others.clone(), &self.own)?;
        options.awaits_others = before.awaits_others;
        options.routes.keep_known(&before.routes);

        self.table.reconfigure(config);
        self.settings.replace(options);
        if let Some(recursion) = &self.recursion {
            recursion.reroute(&before.routes, &self.settings.load().routes);
        }
        Ok(())
    }
}
