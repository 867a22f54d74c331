//! Finds out whether the proxies of this node have reached the goal of a rollout, and what they report about a service or route.

use super::followers::Followers;
use catalog::InstanceKey;
use model::Folded;
use rutter_core::{
    AtEdge, CatalogReader, Component, DelayCause, Finding, Position, ProxyAnswer, ProxyDelay,
    ProxyFinding, ProxyGoal, ProxyQuestion, ProxyRoutes, Routing, SinkAccess, Sinks, Subscribers,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long a question waits for this node's catalog to reach its index.
pub(super) const CATCH_UP_LIMIT: Duration = Duration::from_secs(1);

/// A sink that is behind for so long is stuck, so its position says nothing about one instance.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The most questions for which the proxies are queried at once. Further questions wait.
const MAX_QUESTIONS: usize = 8;

/// The most services whose findings one answer has. Further services are left out.
const MAX_SERVICES: usize = 64;

/// The most findings, or reasons of a refusal, that one proxy gives for a service. `rutter sinks` shows the others.
const MAX_REASONS: usize = 5;

/// The most bytes of a reason, which can quote a label of any length.
const MAX_REASON_BYTES: usize = 600;

/// The proxies of this node.
pub(super) struct LocalProxies {
    reader: Arc<dyn CatalogReader>,
    sinks: Arc<dyn Sinks>,
    pub followers: Followers,
    turns: Semaphore,
}

/// A sink that is a proxy.
pub(super) struct Proxy {
    name: String,
    position: Arc<Position>,
    pub access: Arc<dyn SinkAccess>,
}

impl LocalProxies {
    pub fn new(
        reader: Arc<dyn CatalogReader>,
        sinks: Arc<dyn Sinks>,
        subscribers: Vec<Arc<dyn Subscribers>>,
    ) -> LocalProxies {
        let followers =
            Followers { reader: Arc::clone(&reader), sinks: Arc::clone(&sinks), subscribers };

        LocalProxies { reader, sinks, followers, turns: Semaphore::new(MAX_QUESTIONS) }
    }

    pub fn are_pending(&self) -> bool {
        self.sinks.are_pending()
    }

    pub fn all(&self) -> Vec<Proxy> {
        let proxies = self.sinks.positions().into_iter().filter_map(|(name, position)| {
            let (kind, own_name) = name.split_once('/')?;
            let access = self.sinks.find(kind, own_name)?;
            access.is_proxy().then_some(Proxy { name, position, access })
        });

        proxies.collect()
    }

    pub async fn answer(&self, question: &ProxyQuestion) -> ProxyAnswer {
        let mut answer = ProxyAnswer::default();
        if !question.instances.is_empty() {
            let progress = self.add_progress(question, &mut answer);
            let ((), of_followers) = tokio::join!(progress, self.followers.delays(question));
            answer.delays.extend(of_followers);
        }

        if !question.routes.is_empty() {
            answer.routes = self.routes(question).await;
        }

        if let Some(selection) = &question.traffic {
            answer.traffic =
                self.all().iter().flat_map(|proxy| proxy.access.traffic(selection)).collect();
        }

        // The findings are read last, so that they are at least as new as the states of the instances.
        if !question.services.is_empty() {
            answer.findings = self.findings(&question.services);
        }
        answer
    }

    async fn add_progress(&self, question: &ProxyQuestion, answer: &mut ProxyAnswer) {
        let index = question.index;
        if !self.all().is_empty() {
            let _stays_behind = timeout(CATCH_UP_LIMIT, self.reader.reached(index)).await;
        }
        let _turn = self.turns.acquire().await;
        let newest = self.reader.view().index();

        let instances = &question.instances;
        let mut best_routing = Routing::Absent;
        for proxy in self.all() {
            let is_applied = proxy.position.index(newest) >= Some(index);
            let cause = match question.goal {
                ProxyGoal::Unused => proxy.why_in_use(instances, is_applied).await,
                ProxyGoal::Served => {
                    let states = proxy.states(instances).await;
                    best_routing = best_routing.max(self.routing(&proxy, question, &states));
                    proxy.why_not_served(instances, &states, is_applied).await
                }
            };

            let cause = cause
                .unwrap_or_else(|finding| Some(DelayCause::Unknown(finding.cause.to_string())));
            answer.delays.extend(cause.map(|cause| ProxyDelay { sink: proxy.name, cause }));
        }

        if question.goal == ProxyGoal::Served {
            answer.routing = Some(best_routing);
        }
    }

    async fn routes(&self, question: &ProxyQuestion) -> Vec<ProxyRoutes> {
        let _stays_behind = timeout(CATCH_UP_LIMIT, self.reader.reached(question.index)).await;
        let newest = self.reader.view().index();

        let hosts = BTreeSet::from_iter(question.routes.iter().filter_map(|name| name.host()));
        let hosts = Vec::from_iter(hosts.into_iter().cloned());

        let mut states = Vec::new();
        for Proxy { name, position, access } in self.all() {
            // The position is read first. Otherwise a route that arrives in between would seem not to be meant for the proxy.
            let is_applied = position.index(newest) >= Some(question.index);
            let routes = access.routes(Some(&question.routes));

            let is_load_balancer = access.is_load_balancer();
            if is_load_balancer || access.serves_service_ports() {
                let groups = access.groups();
                states.push(ProxyRoutes {
                    sink: name,
                    is_load_balancer,
                    knows_protection: true,
                    password_obstacle: access.password_obstacle(),
                    groups,
                    is_applied,
                    routes,
                    hosts: access.hosts(&hosts),
                });
            }
        }
        states
    }

    fn routing(&self, proxy: &Proxy, question: &ProxyQuestion, states: &[AtEdge]) -> Routing {
        if states.iter().any(|state| state.is_served) {
            Routing::Served
        } else if !states.is_empty() {
            Routing::Intended
        } else if proxy.access.serves_service_ports() && !self.may_read(proxy, question) {
            Routing::Unreadable
        } else {
            Routing::Absent
        }
    }

    /// Whether the token of a proxy may read the instances of a question.
    fn may_read(&self, proxy: &Proxy, question: &ProxyQuestion) -> bool {
        let tokens = self.sinks.proxy_tokens();
        let Some(own) = tokens.iter().find(|it| it.sink == proxy.name) else {
            // A reload has just removed the sink.
            return true;
        };
        let permissions = self.reader.view().authorizer(&own.token);

        question.services.iter().all(|service| permissions.service_read(service))
            && question.instances.iter().all(|key| permissions.node_read(key.node.as_str()))
    }

    /// The present findings of the proxies about these services. Unlike the cluster's list, they have no delay.
    fn findings(&self, services: &[String]) -> Vec<ProxyFinding> {
        let proxies = self.all();
        let mut findings = Vec::new();

        for report in self.sinks.reports() {
            let name = format!("{}/{}", report.kind, report.name);
            if !proxies.iter().any(|proxy| proxy.name == name) {
                continue;
            }

            for service in services.iter().take(MAX_SERVICES) {
                let of_service = report.diagnostics.iter().filter(|finding| {
                    finding.kind.is_listed() && Folded::same(&finding.subject.service, service)
                });
                let of_sink = of_service
                    .take(MAX_REASONS)
                    .map(|finding| finding.clone().about_component(Component::Sink(name.clone())));

                for finding in rutter_core::bounded(of_sink.collect()) {
                    findings.push(ProxyFinding { cause: finding.cause.to_owned(), finding });
                }
            }
        }
        findings
    }
}

impl Proxy {
    async fn why_in_use(
        &self,
        instances: &[InstanceKey],
        is_applied: bool,
    ) -> Result<Option<DelayCause>, Finding> {
        // A sink can be behind because of another service, and yet have drained these instances.
        let mut servers = if is_applied { Vec::new() } else { self.states(instances).await };
        servers.retain(|state| !state.is_refusal());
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
        states: &[AtEdge],
        is_applied: bool,
    ) -> Result<Option<DelayCause>, Finding> {
        if let Some(refusal) = states.iter().find(|state| state.is_refusal()) {
            return Ok(Some(DelayCause::Refused(reasons(refusal))));
        }

        let withheld = states.iter().find(|state| !state.is_served);
        if withheld.is_none() && (is_applied || !states.is_empty()) {
            return Ok(None);
        }

        // This fails if the proxy does not run, which is no verdict on the instances.
        self.connections(instances).await?;

        Ok(Some(match withheld {
            Some(server) => DelayCause::Withheld(server.state.clone()),
            None => self.lag(),
        }))
    }

    /// A load balancer that is stuck goes on serving the old state, so it holds up a wait however long that lasts.
    fn lag(&self) -> DelayCause {
        if self.access.is_load_balancer() { DelayCause::Unapplied } else { lag(&self.position) }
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

    /// The proxy's own view of the instances. It is empty if they are not meant for it.
    async fn states(&self, instances: &[InstanceKey]) -> Vec<AtEdge> {
        let access = Arc::clone(&self.access);
        let instances = BTreeSet::from_iter(instances.iter().cloned());
        let found = tokio::task::spawn_blocking(move || access.explain(&instances, None)).await;

        found.unwrap_or_default().into_iter().map(|(_, state)| state).collect()
    }
}

/// The cause for a sink that has not applied the index, and has no view of its own of the instances.
pub(super) fn lag(position: &Position) -> DelayCause {
    if position.behind() > Some(STUCK_AFTER) {
        DelayCause::Unknown("it is stuck".to_owned())
    } else {
        DelayCause::Unapplied
    }
}

fn reasons(refusal: &AtEdge) -> Vec<String> {
    let listed = refusal.diagnostics.iter().take(MAX_REASONS);
    listed.map(|reason| reason[..reason.floor_char_boundary(MAX_REASON_BYTES)].to_owned()).collect()
}

#[cfg(test)]
mod tests;
