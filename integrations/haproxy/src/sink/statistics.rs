//! What HAProxy itself says of its servers, by `show stat`.
//!
//! Source: HAProxy management guide, "CSV format".

use crate::configuration::{Backend, ServerLine};
use rutter_core::AtEdge;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The command for all servers.
pub const SERVERS: &str = "show stat -1 4 -1";

/// The command for all servers and frontends.
pub const SERVERS_AND_FRONTENDS: &str = "show stat -1 5 -1";

/// The command for all frontends.
pub const FRONTENDS: &str = "show stat -1 1 -1";

/// The command for the servers of one backend. With thousands of servers, [`SERVERS`] keeps HAProxy busy for a tenth of a second.
///
/// Pass the name of a lane, or else the [`backend_id`]. A label's backend can have the name of its frontend, and HAProxy would
/// then select the frontend.
pub fn servers_of(backend: &str) -> String {
    format!("show stat {backend} 4 -1")
}

/// The command whose response has the id of a backend.
pub fn states_of(backend: &str) -> String {
    format!("show servers state {backend}")
}

/// The id of a backend in the response to [`states_of`]; `None` if HAProxy has no server in it.
pub fn backend_id<'s>(states: &'s str, backend: &str) -> Option<&'s str> {
    states.lines().find_map(|line| {
        let (id, rest) = line.split_once(' ')?;
        (rest.split(' ').next() == Some(backend)).then_some(id)
    })
}

/// The fields of a server by their names.
pub type Row<'t> = BTreeMap<&'t str, &'t str>;

/// The servers of a backend in a response.
pub fn rows<'t>(stat: &'t str, backend: &str) -> Vec<Row<'t>> {
    rows_where(stat, |line| line.split(',').next() == Some(backend))
}

/// The servers at these addresses in a response.
pub fn rows_at<'t>(stat: &'t str, addresses: &[SocketAddr]) -> Vec<Row<'t>> {
    // A row has a hundred fields, so only those that have such a text are split.
    let texts = Vec::from_iter(addresses.iter().map(|address| format!(",{address},")));
    let mut rows = rows_where(stat, |line| texts.iter().any(|text| line.contains(text)));

    rows.retain(|row| address(row).is_some_and(|own| addresses.contains(&own)));
    rows
}

/// The row of a server in a response.
pub fn row_of<'t>(
    stat: &'t str,
    backend: &Backend,
    server: &ServerLine,
    by_address: bool,
) -> Option<Row<'t>> {
    // As in `rows_at`, only the rows that can be the server's are split.
    let text =
        if by_address { format!(",{},", server.address) } else { format!(",{},", server.name) };
    let mut rows = rows_where(stat, |line| line.contains(&text)).into_iter();

    rows.find(|row| {
        row.get("pxname") == Some(&backend.name.as_str()) && is_of(row, server, by_address)
    })
}

/// All rows of a response.
pub fn all_rows(stat: &str) -> Vec<Row<'_>> {
    rows_where(stat, |line| !line.is_empty())
}

fn rows_where<'t>(stat: &'t str, is_wanted: impl Fn(&str) -> bool) -> Vec<Row<'t>> {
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
    lines.filter(|line| is_wanted(line)).map(row).collect()
}

/// Whether the server in a row gets new clients.
pub fn is_served(row: &Row<'_>) -> bool {
    row.get("status").is_some_and(|status| status.starts_with("UP") || *status == "no check")
}

/// The address of the server in a row.
pub fn address(row: &Row<'_>) -> Option<SocketAddr> {
    row.get("addr")?.parse().ok()
}

/// Whether a row is that of a server. One that was moved to a spare one has its name.
pub fn is_of(row: &Row<'_>, server: &ServerLine, by_address: bool) -> bool {
    match by_address {
        true => address(row) == Some(server.address),
        false => row.get("svname") == Some(&&*server.name),
    }
}

/// Whether the frontend of this name refuses connections because it was disabled.
pub fn is_paused(stat: &str, frontend: &str) -> bool {
    let is_paused = |row: &Row<'_>| {
        row.get("svname") == Some(&"FRONTEND") && row.get("status") == Some(&"PAUSED")
    };

    rows(stat, frontend).iter().any(is_paused)
}

/// The state of the server in a row.
pub fn state(backend: &Backend, row: &Row<'_>) -> AtEdge {
    let field = |name| row.get(name).copied().unwrap_or_default();
    let parts = ["check_status", "check_code", "check_desc", "last_chk"]
        .map(|name| field(name).trim_start_matches("* "));
    AtEdge {
        server: format!("{}/{}", backend.name, field("svname")),
        is_served: is_served(row),
        state: field("status").to_owned(),
        last_check: Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join(", "),
        diagnostics: Vec::new(),
    }
}
