//! `rutter route list`: the routes whose services the token may read.

use super::{Common, ROUTES, contents, send, traffic, warn};
use crate::failure::Outcome;
use crate::{local_time, output};
use api::{ANY, OrderState, Route, RouteProtocol, RouteTraffic, WatchState};
use clap::Args;
use client::Query;
use http::Method;
use jiff::tz::TimeZone;
use model::Folded;
use serde_json::json;
use std::collections::BTreeMap;

/// The most orders whose trouble is printed below the list. `route list HOST` shows that of any host.
const MAX_TROUBLES: usize = 5;

/// The most aliases or networks that a line shows.
const MAX_VALUES: usize = 4;

#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter route list\n  $ rutter route list -service=web")]
pub struct List {
    /// List only this host with its paths, or this port
    route: Option<String>,
    /// List only the routes that lead to this service
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    #[command(flatten)]
    common: Common,
}

impl List {
    pub(super) async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let query = Query::new()
            .with_some("route", self.route.as_deref())
            .with_some("service", self.service.as_deref());

        let (routes, traffic) = tokio::join!(
            send::<Vec<Route>>(&client, Method::GET, ROUTES, &query, ""),
            traffic::fetch(&client, None)
        );
        let mut routes = routes?;

        let traffic = traffic.unwrap_or_default();
        let by_route = BTreeMap::from_iter(
            traffic.routes.iter().map(|it| ((&*it.route, it.service.clone()), it)),
        );
        let of_routes = Vec::from_iter(routes.body.iter().map(|route| {
            by_route.get(&(&*route.route, Folded::new(&route.service).to_string())).copied()
        }));
        for (position, own) in of_routes.iter().enumerate() {
            if let Some(own) = own {
                routes.json[position]["Traffic"] = json!(own);
            }
        }
        self.common.format.print(&routes.json, || table(&routes.body, &of_routes))?;

        warn(&troubles(&routes.body));
        warn(traffic::gap(&traffic).as_slice());
        Ok(())
    }
}

/// `traffic` has an entry for each route.
fn table(routes: &[Route], traffic: &[Option<&RouteTraffic>]) -> String {
    const COLUMNS: [&str; 6] = ["Route", "Service", "Tag", "Healthy", "Owner", "Options"];
    if routes.is_empty() {
        return "No route found".to_owned();
    }

    let has_https = routes.iter().any(|route| route.https || route.certificate.is_some());
    let has_traffic = traffic.iter().any(Option::is_some);

    // A new column comes last, because scripts count the others.
    let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
    if has_https {
        rows[0].push("Certificate".to_owned());
    }

    if has_traffic {
        rows[0].push("Traffic (5 min)".to_owned());
    }

    for (route, own) in routes.iter().zip(traffic) {
        let mut row = vec![
            name(route),
            route.service.clone(),
            or_else(&route.tag, ANY),
            format!("{}/{}", route.healthy_instances, route.instances),
            or_else(&route.owner, "(hidden)"),
            or_else(&options(route), "-"),
        ];
        if has_https {
            row.push(certificate(route));
        }
        if has_traffic {
            row.push(own.map_or("-".to_owned(), traffic::cell));
        }
        rows.push(row);
    }

    output::columns(&rows)
}

fn name(route: &Route) -> String {
    let mut name = route.route.clone();

    if !route.alias_of.is_empty() {
        name += &format!(" (alias of {})", route.alias_of);
    }
    if route.paused {
        name += " (paused)";
    }
    if route.watch.as_ref().is_some_and(|watch| watch.state == WatchState::Running) {
        name += " (watched)";
    }
    name
}

fn certificate(route: &Route) -> String {
    let zone = TimeZone::system();
    let expiry = route.certificate.as_ref().map(|it| local_time::time(&it.expires, &zone));

    match (expiry, &route.order) {
        (Some(expiry), None) => format!("until {expiry}"),
        (Some(expiry), Some(order)) => format!("until {expiry} (order {})", order.state),
        (None, Some(order)) => format!("none (order {})", order.state),
        (None, None) => "-".to_owned(),
    }
}

/// The reasons for the orders that do not run as they should.
fn troubles(routes: &[Route]) -> Vec<String> {
    let orders = routes.iter().filter_map(|route| route.order.as_ref());
    let stuck = orders.filter(|order| order.state != OrderState::Running);

    let mut texts = Vec::from_iter(stuck.map(api::CertificateOrder::with_remedy));
    texts.dedup();
    texts.truncate(MAX_TROUBLES);
    texts
}

fn or_else(text: &str, fallback: &str) -> String {
    if text.is_empty() { fallback.to_owned() } else { text.to_owned() }
}

/// The options that differ from their defaults, as the flags that set them.
pub(super) fn options(route: &Route) -> String {
    let mut flags = Vec::new();

    if route.https {
        flags.push("-https".to_owned());
    }
    if route.hsts {
        flags.push("-hsts".to_owned());
    }
    if !route.aliases.is_empty() {
        flags.push(format!("-alias={}", abbreviated(&route.aliases)));
    }
    if route.redirect_aliases {
        flags.push("-redirect-aliases".to_owned());
    }

    if !route.allow_from.is_empty() {
        flags.push(format!("-allow-from={}", abbreviated(&route.allow_from)));
    }
    if !route.htpasswd.is_empty() {
        flags.push(format!("-htpasswd={}", contents::reference(&route.htpasswd)));
    }
    if route.ignores_protection {
        flags.push("-protected=false".to_owned());
    } else if route.protected && route.allow_from.is_empty() && route.htpasswd.is_empty() {
        flags.push("-protected".to_owned());
    }

    if !route.page.is_empty() {
        flags.push(format!("-page={}", contents::reference(&route.page)));
    }
    if !route.target_port.is_empty() {
        flags.push(format!("-port={}", route.target_port));
    }
    if route.strip_prefix {
        flags.push("-strip-prefix".to_owned());
    }
    if !route.timeout.is_empty() {
        flags.push(format!("-timeout={}", route.timeout));
    }
    if route.sticky {
        flags.push("-sticky".to_owned());
    }
    if !route.group.is_empty() {
        flags.push(format!("-group={}", route.group));
    }
    if route.close_connections {
        flags.push("-close-connections".to_owned());
    }
    if route.never_ejects {
        flags.push("-eject=false".to_owned());
    }

    let default =
        if route.route.starts_with(':') { RouteProtocol::Tcp } else { RouteProtocol::Http };
    if route.protocol != default {
        flags.push(format!("-protocol={}", route.protocol.name()));
    }
    flags.join(" ")
}

/// The first values of a list. `route export` shows them all.
fn abbreviated(values: &[String]) -> String {
    match values.split_at_checked(MAX_VALUES) {
        Some((shown, [_, ..])) => format!("{},…", shown.join(",")),
        _ => values.join(","),
    }
}
