//! Lists the ports and virtual hosts that the labels of a service request.
//!
//! It reads the catalog and not a sink, because the agent that serves the web UI is rarely the load balancer. So it cannot
//! know whether a load balancer has given a host or a port to another app.

use super::{labels_of, marathon_definition, own_labels, service_definition};
use crate::app::Definition;
use crate::labels;
use crate::route::LabelRoute;
use catalog::{Offer, View};
use rutter_core::{EntryKind, EntryPoints};

/// Adds the entry points that the labels of these instances request.
pub fn add(_: &View, offers: &[Offer<'_>], found: &mut EntryPoints) {
    // A sidecar proxy inherits the tags of its service, but is never published.
    for row in offers.iter().map(|offer| offer.instance).filter(|row| row.kind.is_empty()) {
        let labels = labels_of(row.service.text(), own_labels(row), &mut Vec::new());
        let definition = match row.app() {
            Some(app) => marathon_definition(app, labels),
            None => service_definition(row, labels),
        };

        add_definition(&definition, found);
    }
}

fn add_definition(definition: &Definition, found: &mut EntryPoints) {
    let labels = labels::read(&definition.labels, definition.service_ports.len());

    for port in labels.ports.values() {
        if port.is_enabled == Some(false) || !port.errors.is_empty() {
            continue;
        }

        let note = match port.groups.as_ref().unwrap_or(&labels.groups).as_slice() {
            [] => "HAProxy".to_owned(),
            groups => format!("HAProxy group {}", groups.join(", ")),
        };
        if let Some(number @ 1..) = port.port {
            found.add(EntryKind::ServicePort, number.to_string(), &note);
        }
        for host in port.route.host_names() {
            for path in paths(&port.route) {
                found.add(EntryKind::VirtualHost, format!("{host}{path}"), &note);
            }
        }
    }
}

/// The path prefixes of a route without flags such as `-i`, or one empty prefix.
fn paths(route: &LabelRoute) -> Vec<&str> {
    let words = route.path.as_deref().unwrap_or_default().split(' ');
    let prefixes = Vec::from_iter(words.filter(|word| word.starts_with('/')));

    if prefixes.is_empty() { vec![""] } else { prefixes }
}
