//! `rutter route list`: the routes whose services the token may read.

use super::{Common, ROUTES, send, warn};
use crate::failure::Outcome;
use crate::{local_time, output};
use api::{ANY, OrderState, PortProtocol, Route};
use clap::Args;
use client::Query;
use http::Method;
use jiff::tz::TimeZone;

/// The most orders whose trouble is printed below the list. `route list HOST` shows that of any host.
const MAX_TROUBLES: usize = 5;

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

        let routes = send::<Vec<Route>>(&client, Method::GET, ROUTES, &query, "").await?;
        self.common.format.print(&routes.json, || table(&routes.body))?;

        warn(&troubles(&routes.body));
        Ok(())
    }
}

fn table(routes: &[Route]) -> String {
    const COLUMNS: [&str; 6] = ["Route", "Service", "Tag", "Healthy", "Owner", "Options"];
    if routes.is_empty() {
        return "No route found".to_owned();
    }

    let has_https = routes.iter().any(|route| route.https || route.certificate.is_some());
    let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
    if has_https {
        rows[0].push("Certificate".to_owned());
    }

    for route in routes {
        let mut row = vec![
            route.route.clone(),
            route.service.clone(),
            or_else(&route.tag, ANY),
            format!("{}/{}", route.healthy_instances, route.instances),
            or_else(&route.owner, "(hidden)"),
            or_else(&options(route), "-"),
        ];
        if has_https {
            row.push(certificate(route));
        }
        rows.push(row);
    }

    output::columns(&rows)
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

    // A host always carries HTTP.
    if route.route.starts_with(':') && route.protocol != PortProtocol::Tcp {
        flags.push(format!("-protocol={}", route.protocol.name()));
    }
    flags.join(" ")
}
