//! Finds out whether the proxies of this node have reached the goal of a rollout.

use catalog::InstanceKey;
use rutter_core::{
    AtEdge, CatalogReader, DelayCause, Finding, Position, ProxyDelay, ProxyGoal, ProxyQuestion,
    SinkAccess, Sinks,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long a question waits for this node's catalog to reach its index.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(1);

/// A sink that is behind for so long is stuck, so its position says nothing about one instance.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The most questions for which the proxies are queried at once. Further questions wait.
const MAX_QUESTIONS: usize = 8;

/// The proxies of this node.
pub(super) struct LocalProxies {
    reader: Arc<dyn CatalogReader>,
    sinks: Arc<dyn Sinks>,
    turns: Semaphore,
}

/// A sink that is a proxy.
pub(super) struct Proxy {
    name: String,
    position: Arc<Position>,
    pub access: Arc<dyn SinkAccess>,
}

impl LocalProxies {
    pub fn new(reader: Arc<dyn CatalogReader>, sinks: Arc<dyn Sinks>) -> LocalProxies {
        LocalProxies { reader, sinks, turns: Semaphore::new(MAX_QUESTIONS) }
    }

    pub fn all(&self) -> Vec<Proxy> {
        let proxies = self.sinks.positions().into_iter().filter_map(|(name, position)| {
            let (kind, own_name) = name.split_once('/')?;
            let access = self.sinks.find(kind, own_name)?;
            access.is_proxy().then_some(Proxy { name, position, access })
        });

        proxies.collect()
    }

    pub async fn delays(&self, question: &ProxyQuestion) -> Vec<ProxyDelay> {
        let index = question.index;
        let _stays_behind = timeout(CATCH_UP_LIMIT, self.reader.reached(index)).await;
        let _turn = self.turns.acquire().await;
        let newest = self.reader.view().index();

        let mut delays = Vec::new();
        for proxy in self.all() {
            let is_applied = proxy.position.index(newest) >= Some(index);
            let cause = match question.goal {
                ProxyGoal::Unused => proxy.why_in_use(&question.instances, is_applied).await,
                ProxyGoal::Served => proxy.why_not_served(&question.instances, is_applied).await,
            };

            let cause = cause
                .unwrap_or_else(|finding| Some(DelayCause::Unknown(finding.cause.to_string())));
            delays.extend(cause.map(|cause| ProxyDelay { sink: proxy.name, cause }));
        }

        delays
    }
}

impl Proxy {
    async fn why_in_use(
        &self,
        instances: &[InstanceKey],
        is_applied: bool,
    ) -> Result<Option<DelayCause>, Finding> {
        // A sink can be behind because of another service, and yet have drained these instances.
        let servers = if is_applied { Vec::new() } else { self.servers(instances).await };
        let still_serves = servers.iter().any(|server| server.is_served);

        // Counting comes second, because a count of zero is final only after the withdrawal.
        Ok(match self.connections(instances).await? {
            Some(_) if still_serves => Some(DelayCause::Unapplied),
            Some(0) if !is_applied && servers.is_empty() => Some(self.lag()),
            None | Some(0) => None,
            Some(count) => Some(DelayCause::Connections(count)),
        })
    }

    async fn why_not_served(
        &self,
        instances: &[InstanceKey],
        is_applied: bool,
    ) -> Result<Option<DelayCause>, Finding> {
        let servers = self.servers(instances).await;
        let withheld = servers.iter().find(|server| !server.is_served);
        if withheld.is_none() && (is_applied || !servers.is_empty()) {
            return Ok(None);
        }

        // This fails if the proxy does not run, which is no verdict on the instances.
        self.connections(instances).await?;

        Ok(Some(match withheld {
            Some(server) => DelayCause::Withheld(server.state.clone()),
            None => self.lag(),
        }))
    }

    /// The cause for a proxy that has not applied the index, and has no view of its own of the instances.
    fn lag(&self) -> DelayCause {
        if self.position.behind() > Some(STUCK_AFTER) {
            DelayCause::Unknown("it is stuck".to_owned())
        } else {
            DelayCause::Unapplied
        }
    }

    /// Returns `None` if the proxy routes to none of the instances.
    async fn connections(&self, instances: &[InstanceKey]) -> Result<Option<u64>, Finding> {
        let mut total = None;

        for instance in instances {
            if let Some(count) = self.access.connections(instance.clone()).await? {
                *total.get_or_insert(0) += count;
            }
        }

        Ok(total)
    }

    /// The proxy's own view of the instances. It is empty for a proxy that only follows the catalog.
    async fn servers(&self, instances: &[InstanceKey]) -> Vec<AtEdge> {
        let access = Arc::clone(&self.access);
        let instances = BTreeSet::from_iter(instances.iter().cloned());
        let found = tokio::task::spawn_blocking(move || access.explain(&instances, None)).await;

        let states = found.unwrap_or_default().into_iter().map(|(_, state)| state);
        states.filter(|state| !state.server.is_empty()).collect()
    }
}
