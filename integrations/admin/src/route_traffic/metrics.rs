//! The counters of routes in the text format of Prometheus. Pure.
//!
//! Each load balancer has series of its own. A sum would fall whenever one is missing, which Prometheus takes for a reset.

use crate::proxies::shown_name;
use crate::service_metrics::label_value;
use catalog::Authorizer;
use rutter_core::traffic::{FailureKind, RouteTraffic, Survey};
use std::collections::BTreeMap;
use std::fmt::{self, Write};

/// The traffic of one route at one load balancer.
struct Series {
    labels: String,
    traffic: RouteTraffic,
}

pub(crate) fn write(out: &mut String, survey: Survey, permissions: &Authorizer) -> fmt::Result {
    let unanswered = survey.unanswered.len();
    if survey.hosts.is_empty() && unanswered == 0 {
        return Ok(());
    }
    let all = series(survey, permissions);

    head(out, "rutter_route_requests_total", "counter", "Requests of a route that have ended.")?;
    for Series { labels, traffic } in &all {
        writeln!(
            out,
            "rutter_route_requests_total{{{labels}}} {}",
            traffic.all.total.tally().requests
        )?;
    }

    // A counter that appears with its first failure would hide that failure from `rate`.
    head(
        out,
        "rutter_route_failures_total",
        "counter",
        "Requests of a route that have failed, by kind.",
    )?;
    for Series { labels, traffic } in &all {
        for kind in FailureKind::ALL {
            let count = traffic.all.total.failed_by(kind);
            writeln!(
                out,
                r#"rutter_route_failures_total{{{labels},kind="{}"}} {count}"#,
                kind.word()
            )?;
        }
    }

    head(
        out,
        "rutter_route_response_seconds_total",
        "counter",
        "Sum of the times until the responses have begun.",
    )?;
    for Series { labels, traffic } in &all {
        writeln!(
            out,
            "rutter_route_response_seconds_total{{{labels}}} {}",
            traffic.all.total.millis as f64 / 1000.0
        )?;
    }

    head(
        out,
        "rutter_route_ejected_instances",
        "gauge",
        "Instances of a route that a load balancer avoids.",
    )?;
    for Series { labels, traffic } in &all {
        let ejected = traffic.instances.iter().filter(|instance| instance.ejection.is_some());
        writeln!(out, "rutter_route_ejected_instances{{{labels}}} {}", ejected.count())?;
    }

    head(
        out,
        "rutter_route_balancers_unanswered",
        "gauge",
        "Load balancers whose counters are missing.",
    )?;
    writeln!(out, "rutter_route_balancers_unanswered {unanswered}")
}

fn head(out: &mut String, name: &str, kind: &str, help: &str) -> fmt::Result {
    writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}")
}

/// The load balancers that the token may not read have one name, and so share their series.
fn series(survey: Survey, permissions: &Authorizer) -> Vec<Series> {
    let mut by_name: BTreeMap<String, Vec<RouteTraffic>> = BTreeMap::new();
    for host in survey.hosts {
        by_name
            .entry(label_value(shown_name(permissions, &host.node)))
            .or_default()
            .extend(host.routes);
    }

    let mut all = Vec::new();
    for (balancer, routes) in by_name {
        for traffic in RouteTraffic::summed(routes) {
            let route = label_value(&traffic.route.to_string());
            let service = label_value(traffic.service.as_str());

            let labels = format!(r#"route="{route}",service="{service}",balancer="{balancer}""#);
            all.push(Series { labels, traffic });
        }
    }
    all
}
