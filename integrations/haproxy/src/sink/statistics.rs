//! What HAProxy itself says of its servers, by `show stat`.
//!
//! Source: HAProxy management guide, "CSV format".

use super::access::Snapshot;
use crate::apps::datacenters::distant;
use crate::configuration::{Backend, ServerLine};
use crate::settings::Runtime;
use catalog::InstanceKey;
use rutter_core::AtEdge;
use std::collections::{BTreeMap, BTreeSet};

/// The command for all servers.
pub const SERVERS: &str = "show stat -1 4 -1";

/// The fields of a server by their names.
type Row<'t> = BTreeMap<&'t str, &'t str>;

/// The servers of a backend in a response.
pub fn rows<'t>(stat: &'t str, backend: &str) -> Vec<Row<'t>> {
    let mut lines = stat.lines().skip_while(|line| !line.starts_with('#'));
    let names = lines.next().unwrap_or_default().trim_start_matches(['#', ' ']);
    let row = |line: &'t str| {
        let mut is_quoted = false;
        let fields = line.split(move |char| {
            is_quoted ^= char == '"';
            char == ',' && !is_quoted
        });
        names.split(',').zip(fields.map(|it| it.trim_matches('"'))).collect()
    };
    lines.filter(|line| line.split(',').next() == Some(backend)).map(row).collect()
}

/// Whether a row is that of a server. One that was moved to a spare one has its name.
pub fn is_of(row: &Row<'_>, server: &ServerLine, by_address: bool) -> bool {
    match by_address {
        true => row.get("addr").and_then(|it| it.parse().ok()) == Some(server.address),
        false => row.get("svname") == Some(&&*server.name),
    }
}

/// See [`rutter_core::SinkAccess::explain`].
pub fn explain(
    snapshot: &Snapshot,
    instances: &BTreeSet<InstanceKey>,
    datacenter: Option<&str>,
) -> Vec<(InstanceKey, AtEdge)> {
    let as_here = |key: &InstanceKey| InstanceKey {
        node: datacenter.map_or(key.node.clone(), |it| distant(&key.node, it)),
        ..key.clone()
    };
    let requested = BTreeMap::from_iter(instances.iter().map(|key| (as_here(key), key)));
    let stat = std::cell::LazyCell::new(|| snapshot.process.query(SERVERS));
    let mut found = Vec::new();
    for app in snapshot
        .apps
        .apps
        .iter()
        .filter(|app| app.tasks.iter().any(|it| requested.contains_key(&it.instance)))
    {
        let messages = snapshot.diagnostics.iter().filter_map(|it| it.message_for(&app.id));
        let diagnostics = Vec::from_iter(messages.map(str::to_owned));
        let mut add =
            |key: &InstanceKey, state: AtEdge| {
                found.extend(requested.get(key).map(|key| {
                    ((*key).clone(), AtEdge { diagnostics: diagnostics.clone(), ..state })
                }));
            };
        let backends =
            Vec::from_iter(snapshot.configuration.backends().filter(|it| it.app == app.id));
        if backends.is_empty() && !diagnostics.is_empty() {
            for task in &app.tasks {
                add(&task.instance, AtEdge { state: "not published".into(), ..AtEdge::default() });
            }
        }
        for backend in backends {
            let rows = stat.as_ref().map(|stat| rows(stat, &backend.name));
            let by_address = snapshot.options.runtime == Runtime::Slots && !backend.is_static;
            let has_outdated_route = snapshot.has_outdated_route(&backend.name);

            for server in backend.servers.iter().filter(|it| requested.contains_key(&it.instance)) {
                let unknown = |state| AtEdge {
                    server: format!("{}/{}", backend.name, server.name),
                    state,
                    ..AtEdge::default()
                };
                let state = match rows
                    .as_ref()
                    .map(|rows| rows.iter().find(|row| is_of(row, server, by_address)))
                {
                    Ok(Some(row)) => state(backend, row),
                    Ok(None) => unknown("not loaded".into()),
                    Err(error) => unknown(format!("unknown, HAProxy does not respond: {error}")),
                };
                add(&server.instance, state);

                // This is a second state, because the server keeps getting requests by the earlier route.
                if has_outdated_route {
                    add(&server.instance, unknown("new route not loaded".into()));
                }
            }
        }
    }
    found
}

fn state(backend: &Backend, row: &Row<'_>) -> AtEdge {
    let field = |name| row.get(name).copied().unwrap_or_default();
    let parts = ["check_status", "check_code", "check_desc", "last_chk"]
        .map(|name| field(name).trim_start_matches("* "));
    AtEdge {
        server: format!("{}/{}", backend.name, field("svname")),
        is_served: field("status").starts_with("UP") || field("status") == "no check",
        state: field("status").to_owned(),
        last_check: Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join(", "),
        diagnostics: Vec::new(),
    }
}
