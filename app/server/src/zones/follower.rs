//! Keeps a client agent's zones current with those of its servers. It sends nothing while no digest changes.

use super::known::{Known, Offer, Terms};
use crate::process::Process;
use algorithms::sync::lock;
use catalog::Token;
use cluster::{Client, ZoneRequest, ZoneSource};
use config::ServerZones;
use futures_util::future::join_all;
use rutter_core::Reader;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;
use tokio::time::sleep;
use tracing::debug;

/// How often the agent looks at its token and its list of servers, and retries a failed request.
const PERIOD: Duration = Duration::from_secs(2);

/// The shortest time between two looks at the members, of which there may be thousands.
const PAUSE: Duration = Duration::from_millis(200);

pub struct Follower {
    pub client: Client,
    pub dns: dns::Live,
    pub process: Arc<Process>,
    pub data: Option<PathBuf>,
}

impl Follower {
    pub async fn run(self) {
        let mut members = self.client.gossip().members();
        let mut settings = self.process.zones.settings.subscribe();
        let mut stored = lock(&self.process.zones.known).clone();

        // Users query a machine right after it has joined, so the first request must not wait for a whole period.
        while self.client.server_addresses().is_empty() {
            sleep(PAUSE / 4).await;
        }

        loop {
            let known = self.refresh().await;
            self.dns.set_zones_settled(true);

            if known != stored && self.store(&known) {
                stored = known;
            }

            sleep(PAUSE).await;
            tokio::select! {
                () = sleep(PERIOD) => {}
                Ok(()) = members.changed() => {}
                Ok(()) = settings.changed() => {}
            }
        }
    }

    /// Fetches the descriptions that have changed, serves them, and returns all that the agent now knows.
    async fn refresh(&self) -> Known {
        let zones = &self.process.zones;
        let before = lock(&zones.known).clone();

        let token = self.process.tokens().of_reader(Reader::Dns);
        let Some(terms) = self.terms(&token).await else { return before };

        let mut sources = self.client.zone_sources();
        sources.retain(|source| !before.has(source.address(), &source.version, terms));
        let fetched =
            join_all(sources.iter().map(|source| self.fetch(source, &token, terms))).await;

        let mut known = before.clone();
        for (source, offer) in sources.iter().zip(fetched) {
            match offer {
                Ok(offer) => known.insert(source.address().to_owned(), offer),
                Err(error) => {
                    debug!(
                        server = source.address(),
                        error = format!("{error:#}"),
                        "zones not fetched"
                    );
                }
            }
        }
        known.keep_only(&self.client.server_addresses());

        if known != before {
            debug!("the zones of the servers have changed");

            let _turn = self.process.between_reloads().await;
            lock(&zones.known).clone_from(&known);
            self.dns.set_adopted(super::adopted(&self.process, &zones.settings()));
        }
        known
    }

    /// What the agent asks for; `None` if it should not ask.
    async fn terms(&self, token: &Token) -> Option<Terms> {
        let choice = self.process.zones.settings.borrow().choice;
        if choice == ServerZones::None {
            return None;
        }

        let reader = &*self.client.access().reader;
        if reader.view().authorizer(token).is_unknown() {
            rutter_core::introduce(reader, token).await;
        }

        // With an unknown token the zones stay, so that their names fail instead of going to the recursors.
        let permissions = reader.view().authorizer(token);
        if permissions.is_unknown() {
            return None;
        }

        Some(Terms {
            also_uninvited: choice == ServerZones::All,
            lists_namespaces: cluster::may_list_namespaces(&permissions),
        })
    }

    async fn fetch(
        &self,
        source: &ZoneSource,
        token: &Token,
        terms: Terms,
    ) -> anyhow::Result<Offer> {
        let Terms { also_uninvited, lists_namespaces } = terms;
        let request = ZoneRequest { also_uninvited, lists_namespaces };
        let received = self.client.read_zones(source, token, request).await?;

        let mut offer =
            Offer { version: received.version, terms, index: received.index.0, ..Offer::default() };
        if !received.description.is_empty() {
            offer.descriptions = serde_json::from_slice(&received.description)?;
        }
        Ok(offer)
    }

    /// Returns whether the data directory now has these descriptions.
    fn store(&self, known: &Known) -> bool {
        let Some(data) = &self.data else { return true };

        let stored = block_in_place(|| known.store(data));
        if let Err(error) = &stored {
            debug!(%error, "cannot store the zones of the servers");
        }
        stored.is_ok()
    }
}
