//! The answers of a node whose only proxy has applied the whole catalog.

use super::*;
use catalog::{Acl, NodeKey, Token};
use doubles::FakeCatalog;
use model::{Index, Tenant};
use rutter_core::{BoxFuture, Page, ProxyToken, SinkReport};
use tokio::time::Instant;

const SINK: &str = "haproxy/edge";

/// A proxy that says the same of every instance.
#[derive(Clone, Default)]
struct FakeProxy {
    states: Vec<AtEdge>,
    is_down: bool,
    findings: Vec<Finding>,
}

impl SinkAccess for FakeProxy {
    fn is_proxy(&self) -> bool {
        true
    }

    fn connections(&self, _: InstanceKey) -> BoxFuture<'_, Result<Option<u64>, Finding>> {
        let failure = Finding::failure("it does not run", String::new());
        Box::pin(std::future::ready(if self.is_down { Err(failure) } else { Ok(None) }))
    }

    fn explain(&self, _: &BTreeSet<InstanceKey>, _: Option<&str>) -> Vec<(InstanceKey, AtEdge)> {
        self.states.iter().map(|state| (instance(), state.clone())).collect()
    }

    fn page<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Option<Result<Page, Finding>>> {
        Box::pin(std::future::ready(None))
    }
}

struct OneSink {
    proxy: FakeProxy,
    position: Arc<Position>,
}

impl Sinks for OneSink {
    fn reports(&self) -> Vec<SinkReport> {
        let diagnostics = self.proxy.findings.clone();
        vec![SinkReport { kind: "haproxy", name: "edge".into(), diagnostics, ..Default::default() }]
    }

    fn positions(&self) -> Vec<(String, Arc<Position>)> {
        vec![(SINK.to_owned(), Arc::clone(&self.position))]
    }

    fn proxy_tokens(&self) -> Vec<ProxyToken> {
        vec![ProxyToken { sink: SINK.to_owned(), token: Token::default() }]
    }

    fn find(&self, _: &str, _: &str) -> Option<Arc<dyn SinkAccess>> {
        Some(Arc::new(self.proxy.clone()))
    }
}

fn instance() -> InstanceKey {
    NodeKey::new(Tenant::DEFAULT, &"n1".into()).instance(&"web1".into())
}

fn question(goal: ProxyGoal) -> ProxyQuestion {
    ProxyQuestion {
        goal,
        index: Index(0),
        instances: vec![instance()],
        services: vec!["web".into()],
        ..ProxyQuestion::default()
    }
}

async fn ask(proxy: FakeProxy, acl: Acl, question: ProxyQuestion) -> ProxyAnswer {
    let catalog = FakeCatalog::new(acl);
    let position = catalog.consumers().add(&[]);
    position.applied(catalog.view().index(), Instant::now(), true);

    LocalProxies::new(catalog, Arc::new(OneSink { proxy, position }), Vec::new())
        .answer(&question)
        .await
}

fn server(state: &str, is_served: bool) -> AtEdge {
    AtEdge { server: "web/web1".into(), state: state.into(), is_served, ..AtEdge::default() }
}

fn refusal() -> AtEdge {
    AtEdge { diagnostics: vec!["shop has the host".into()], ..AtEdge::default() }
}

#[tokio::test]
async fn an_instance_is_served_only_if_the_proxy_has_it() {
    let withheld = DelayCause::Withheld("DOWN".into());
    let refused = DelayCause::Refused(vec!["shop has the host".into()]);
    let unknown = DelayCause::Unknown("it does not run".into());

    for (state, is_down, acl, routing, cause) in [
        (Some(server("UP", true)), false, Acl::Off, Routing::Served, None),
        (Some(server("DOWN", false)), false, Acl::Off, Routing::Intended, Some(withheld)),
        (Some(server("unknown", false)), true, Acl::Off, Routing::Intended, Some(unknown)),
        (Some(refusal()), false, Acl::Off, Routing::Intended, Some(refused)),
        (None, false, Acl::Off, Routing::Absent, None),
        (None, false, Acl::DENY, Routing::Unreadable, None),
    ] {
        let proxy = FakeProxy { states: Vec::from_iter(state), is_down, ..FakeProxy::default() };
        let answer = ask(proxy, acl, question(ProxyGoal::Served)).await;

        assert_eq!(answer.routing, Some(routing), "{answer:?}");
        assert_eq!(answer.delays.first().map(|delay| &delay.cause), cause.as_ref());
    }
}

#[tokio::test]
async fn a_refusal_does_not_delay_a_drain() {
    let proxy = FakeProxy { states: vec![refusal()], ..FakeProxy::default() };

    assert_eq!(ask(proxy, Acl::Off, question(ProxyGoal::Unused)).await.delays, []);
}

#[tokio::test]
async fn only_the_findings_about_the_named_service_leave_the_node_and_without_output() {
    let findings = vec![
        Finding::bad_input("host is taken", "of web".into()).about_service("Web"),
        Finding::failure("rejected", "hunter2".into()).about_service("web").quoting_output(),
        Finding::remark("all is well", "a remark".into()).about_service("web"),
        Finding::bad_input("host is taken", "of blog".into()).about_service("blog"),
        Finding::failure("late", "of the sink".into()),
    ];
    let proxy = FakeProxy { findings, ..FakeProxy::default() };

    let answer = ask(proxy, Acl::Off, ProxyQuestion::for_findings(vec!["web".into()])).await;

    let details = Vec::from_iter(answer.findings.iter().map(|it| it.finding.detail.as_str()));
    assert_eq!(details, ["of web", "the output stays on that node"]);
}
