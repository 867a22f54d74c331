//! Lists the virtual IPs and the service ports of a service. They come from the catalog, so every agent knows them.

use catalog::{Offer, View};
use model::Tenant;
use model::vip::Host;
use rutter_core::{EntryKind, EntryPoints};
use std::net::SocketAddr;

/// Adds the entry points that these instances declare.
pub fn add(view: &View, offers: &[Offer<'_>], found: &mut EntryPoints) {
    for offer in offers {
        add_virtual_ips(view, offer, found);

        let reserved = offer.instance.steered.service_port.map(u16::from);
        let of_app = offer.instance.app().into_iter().flat_map(|app| &app.service_ports);
        for port in of_app.copied().chain(reserved).filter(|port| *port > 0) {
            found.add(EntryKind::ServicePort, port.to_string(), "");
        }
    }
}

fn add_virtual_ips(view: &View, offer: &Offer<'_>, found: &mut EntryPoints) {
    for (key, port) in offer.instance.vips().into_iter().filter_map(|label| label.read.ok()) {
        let protocol = key.protocol.to_string().to_uppercase();
        found.add(EntryKind::VirtualIp, key.to_string(), &protocol);

        let Host::Name(name) = &key.host else { continue };
        let endpoints = crate::endpoints::addresses(offer.node, offer.instance, port);
        for (range, _) in view.vip_ranges(Tenant::DEFAULT) {
            // A virtual IP leads only to endpoints of its own address family.
            if let Some(ip) = view.vip_address(Tenant::DEFAULT, range, name)
                && endpoints.iter().any(|endpoint| endpoint.is_ipv4() == ip.is_ipv4())
            {
                found.add(
                    EntryKind::VirtualIp,
                    SocketAddr::new(ip, key.port).to_string(),
                    &protocol,
                );
            }
        }
    }
}
