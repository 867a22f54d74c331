//! `GET /v1/rutter/converge`: waits until an index is applied by everything that follows the catalog on this agent.
//!
//! It also waits for each sink that has one writer for the whole cluster, wherever that runs.

use super::leases;
use super::response::seconds;
use api::{Convergence, LaggingConsumer};
use consul_api::params;
use model::Index;
use rutter_core::{Consistency, Finding, Position, SinkReport, Subscriber};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::diagnostics::by_cause;
use rutter_http::problem::Problem;
use std::time::Duration;

/// The DNS table in responses.
const DNS: &str = "dns";

/// How often the leader is asked how far the sinks on other nodes are.
const PAUSE: Duration = Duration::from_millis(250);

/// Waits for `index`, by default the newest, for `wait` at most.
pub async fn converge(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;
    let (asked, _) = params::index_and_wait(&call.query)?;
    let reader = &*call.here().reader;
    // The index, or the write that the caller means by the newest, may be from another server.
    match asked {
        0 => drop(reader.current(Consistency::Default).await),
        asked => reader.reached(Index(asked)).await,
    }
    let newest = reader.view().index();
    let index = if asked == 0 { newest } else { Index(asked) };
    if index > newest {
        let text = format!("index {index} is not in the catalog yet; the newest is {newest}");
        return Err(Problem::Bad(text));
    }
    let sinks = call.context.sinks.as_ref();
    let positions = sinks.map(|sinks| sinks.positions()).unwrap_or_default();
    let dns = reader.consumers().projections();
    let named = positions.iter().map(|(name, position)| (&**name, &**position));
    let all: Vec<(&str, &Position)> = std::iter::once((DNS, dns)).chain(named).collect();
    let subscribers = &call.context.subscribers;
    let all_reached = async {
        for (_, position) in &all {
            position.reached(index).await;
        }
        for clients in subscribers {
            super::subscribers::reached(&**clients, index).await;
        }
        while !leases::sinks_behind(&call, index).await.is_empty() {
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = all_reached => {}
        () = tokio::time::sleep(params::wait(&call)?) => {}
        () = call.draining.cancelled() => {}
    }
    let reports = sinks.map(|sinks| sinks.reports()).unwrap_or_default();
    let elsewhere = behind_elsewhere(&call, index).await;
    let missing = all.iter().filter(|(name, position)| {
        position.index(index) != Some(index) && elsewhere.iter().all(|sink| sink.name != *name)
    });
    let missing = missing.map(|(name, position)| LaggingConsumer {
        name: (*name).to_owned(),
        index: position.index(newest).map(|index| index.0),
        behind_seconds: position.behind().map(seconds),
        diagnostics: by_cause(diagnostics_of(&reports, name)),
    });
    let mut missing = Vec::from_iter(missing);
    missing.extend(elsewhere);
    missing.extend(behind_clients(&call, index));

    let protocols = subscribers.iter().map(|it| it.protocol());
    let consumers = all.iter().map(|(name, _)| *name).chain(protocols).map(str::to_owned).collect();
    Ok(Answer::json(&Convergence { index: index.0, consumers, missing }))
}

async fn behind_elsewhere(call: &Call, index: Index) -> Vec<LaggingConsumer> {
    let reports = leases::sinks_behind(call, index).await;

    let lagging = reports.iter().map(|lease| LaggingConsumer {
        name: leases::name(&lease.owner),
        index: leases::status(lease).and_then(|status| status.applied).map(|index| index.0),
        behind_seconds: leases::status(lease).and_then(|status| status.behind).map(seconds),
        diagnostics: by_cause(&leases::diagnostics(lease)),
    });
    lagging.collect()
}

fn behind_clients(call: &Call, index: Index) -> Vec<LaggingConsumer> {
    let diagnostic = |it: &Subscriber| Finding::failure("client is behind", it.to_string());

    let mut lagging = Vec::new();
    for protocol in &call.context.subscribers {
        let clients = protocol.behind(index);
        if clients.is_empty() {
            continue;
        }

        lagging.push(LaggingConsumer {
            name: protocol.protocol().to_owned(),
            index: clients.iter().map(|it| it.version).min().flatten().map(|index| index.0),
            behind_seconds: None,
            diagnostics: by_cause(&Vec::from_iter(clients.iter().map(diagnostic))),
        });
    }

    lagging
}

fn diagnostics_of<'r>(reports: &'r [SinkReport], name: &str) -> &'r [Finding] {
    let is_it = |report: &&SinkReport| name.split_once('/') == Some((report.kind, &report.name));
    reports.iter().find(is_it).map_or(&[], |report| &report.diagnostics)
}
