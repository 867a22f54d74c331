//! Measures what each route and each DNS name costs a server when a client agent is asked.
//!
//! The requests first run at an agent that holds nothing, which shows the interests (sets of rows) that each needs. Only the
//! server's feeds then run under callgrind. A request that the agent passes on costs what `routes` measures.

use super::callgrind::{Counter, Span};
use super::catalog::{MANAGER, crowded_node, others, subjects, unrelated_changes};
use super::{SIZES, names, routes};
use crate::support::start_with;
use catalog::acl::Change;
use catalog::format::{decode_interest, encode_interest};
use catalog::{Acl, Command, Interest, Token, Touched};
use cluster::{BareFeed, BareFeeds};
use doubles::FakeCatalog;
use harness::dns::server::serve;
use model::acl::{Enabled, Object};
use model::{Owner, Tenant};
use rutter_core::{CatalogReader, Projection};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::task::{Context, Waker};

/// A request at the agent.
struct Request {
    case: String,
    /// The size of the agent's response.
    bytes: usize,
}

/// An agent that holds what some requests need.
struct Agent {
    feed: BareFeed,
    holdings: String,
}

fn fill(catalog: &FakeCatalog, size: usize) {
    catalog.write(subjects());
    (0..size).for_each(|number| _ = catalog.write(others(number)));
    catalog.write(crowded_node(size));
}

/// What a leader writes. Without it, the agent's settings count as stricter than its server's, and it passes nothing on.
fn enable_acls(catalog: &FakeCatalog) {
    let settings = catalog.view().acl_settings().unwrap();
    let enabled = Object::Enabled(Enabled { settings, datacenter: "dc1".into() });

    catalog.write(vec![Command::Acl(Change::Create(enabled, None).into())]);
}

/// All requests with the interests that they need, as JSON for the run under callgrind.
pub fn list_requests() -> String {
    let mut requests = Vec::new();

    for size in SIZES {
        let mut list = |case: &str, bytes: usize, interests: Vec<Interest>| {
            let interests = Vec::from_iter(interests.iter().map(encode_interest));
            requests.push(
                json!({ "size": size, "case": case, "bytes": bytes, "interests": interests }),
            );
        };

        harness::dns::server::runtime().block_on(async {
            let server = start_with(Acl::DENY, |_| {});
            let agent = start_with(Acl::DENY, |context| {
                context.settings.cache_bytes = 0;
                context.settings.access.server = Some(server.server.for_agents());
            });
            for node in [&server, &agent] {
                fill(&node.catalog, size);
                enable_acls(&node.catalog);
            }

            for path in routes::paths() {
                agent.catalog.hold_nothing();
                let reply =
                    agent.ask("GET", &path, &format!("X-Consul-Token: {MANAGER}\r\n"), "").await;
                list(&path, reply.body.len(), agent.catalog.held());
            }
        });

        for name in names::names().into_iter().chain(["2.0.0.10.in-addr.arpa"]) {
            let world = names::world();
            world.write(others(0));
            world.catalog.hold_nothing();
            world.table.publish(&world.catalog.view(), &Touched::everything());
            let running = serve(world);

            names::ask(&running, name);
            list(name, 0, running.world.catalog.held());
        }

        let source = Interest::Owner(Tenant::DEFAULT, Owner::source("docker", "n1"));
        list("the start of a source", 0, vec![source]);
    }

    Value::from(requests).to_string()
}

/// Groups the listed requests by their interests, because most routes cost a server the same as some others.
fn by_interests(listed: &str, size: usize) -> BTreeMap<Vec<Interest>, Vec<Request>> {
    let listed: Vec<Value> = serde_json::from_str(listed).unwrap();

    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for request in listed.iter().filter(|request| request["size"] == size) {
        let encoded: Vec<Vec<u8>> = serde_json::from_value(request["interests"].clone()).unwrap();
        let interests = encoded.iter().map(|bytes| decode_interest(bytes).unwrap()).collect();

        groups.entry(interests).or_default().push(Request {
            case: request["case"].as_str().unwrap().to_owned(),
            bytes: request["bytes"].as_u64().unwrap().try_into().unwrap(),
        });
    }
    groups
}

/// Counts the server's part of one request of an agent.
async fn measure_request(
    feed: &mut BareFeed,
    requested: &[Interest],
    counter: &mut Counter,
) -> Span {
    counter.mark();
    let response = feed.request(requested).await;
    let span = counter.mark();

    feed.apply(&response, requested);
    span
}

/// Makes changes while all agents wait, as idle agents do. Those that the server wakes get the changes.
async fn write_while_idle(catalog: &FakeCatalog, agents: &mut [Agent], writes: usize) {
    let mut context = Context::from_waker(Waker::noop());
    let mut waiting = Vec::from_iter(
        agents.iter_mut().map(|agent| Box::pin(tokio::task::unconstrained(agent.feed.follow()))),
    );
    waiting.retain_mut(|request| request.as_mut().poll(&mut context).is_pending());

    (0..writes).for_each(|turn| _ = catalog.write(unrelated_changes(turn)));

    // The clock is paused, so this returns as soon as the dispatcher has nothing left to do.
    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    waiting.retain_mut(|request| request.as_mut().poll(&mut context).is_pending());
}

pub fn measure(size: usize, counter: &mut Counter) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        let catalog = FakeCatalog::new(Acl::DENY);
        fill(&catalog, size);
        catalog.add_token("client", r#"service "web" { policy = "read" }"#);
        let mut server = BareFeeds::start(catalog.access().reader);

        let mut agents = Vec::new();
        for (interests, requests) in by_interests(counter.input(), size) {
            let mut feed = server.agent(Token::new(MANAGER));
            feed.follow().await;

            let span = measure_request(&mut feed, &interests, counter).await;
            for Request { case, bytes } in requests {
                counter.record(&case, span, None, bytes);
            }

            let holdings = Vec::from_iter(interests.iter().map(Interest::to_string)).join(" + ");
            agents.push(Agent { feed, holdings });
        }

        // A larger catalog also changes more often.
        write_while_idle(&catalog, &mut agents, size / 10).await;

        for Agent { feed, holdings } in &mut agents {
            let span = measure_request(feed, &[], counter).await;
            counter.record(&format!("a later request with [{holdings}]"), span, None, 0);

            feed.present(Token::new("client"));
            let span = measure_request(feed, &[], counter).await;
            counter.record(&format!("a new token with [{holdings}]"), span, None, 0);
        }
    });
}
