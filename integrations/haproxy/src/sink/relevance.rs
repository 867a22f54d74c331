//! Recognises the views that change nothing for HAProxy, without reading all routes and instances. Pure.
//!
//! Most services have neither a route nor a label, and their instances come and go all day.

use crate::routes::Stored;
use catalog::{ServiceKey, ServiceMark, TableIndexes, View};
use marathon_lb::apps::own_labels;
use model::Index;
use std::cmp::Ordering;

/// Whether only the instances of services without routes and labels have changed. `stored` has the routes of `before`.
pub fn is_irrelevant(before: &View, now: &View, stored: &Stored) -> bool {
    let is_relevant = |service: &ServiceKey| {
        stored.routes.iter().any(|placed| placed.service == service.service)
            || may_be_app(before, service)
            || may_be_app(now, service)
    };

    other_tables(before) == other_tables(now)
        && now.has_routes_of(before)
        && now.has_apps_of(before)
        && !changed_services(before, now).any(is_relevant)
}

/// The indexes of the tables that a load balancer reads, apart from instances and checks.
fn other_tables(view: &View) -> [Index; 6] {
    let TableIndexes { nodes, node_removed, routes, names, service_ports, restored, .. } =
        view.tables();

    [nodes, node_removed, routes, names, service_ports, restored]
}

fn may_be_app(view: &View, service: &ServiceKey) -> bool {
    let Ok(rows) = view.stored_of(service) else { return true };

    rows.iter().any(|row| {
        row.task().is_some()
            || row.steered.service_port.is_some()
            || own_labels(row).next().is_some()
    })
}

/// Merges two lists of marks, which are sorted by service.
fn changed_services<'v>(before: &'v View, now: &'v View) -> impl Iterator<Item = &'v ServiceKey> {
    let mut old = before.service_marks().peekable();
    let mut new = now.service_marks().peekable();
    let key = |(key, _): (&'v ServiceKey, ServiceMark)| key;

    std::iter::from_fn(move || {
        loop {
            let order = match (old.peek(), new.peek()) {
                (Some(old), Some(new)) => old.0.cmp(new.0),
                (Some(_), None) => Ordering::Less,
                (None, _) => Ordering::Greater,
            };

            match order {
                Ordering::Less => return old.next().map(key),
                Ordering::Greater => return new.next().map(key),
                Ordering::Equal => {
                    let (old, new) = old.next().zip(new.next())?;
                    if old.1 != new.1 {
                        return Some(key(new));
                    }
                }
            }
        }
    })
}
