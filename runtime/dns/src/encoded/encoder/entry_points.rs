//! Lists the names of instances in all zones.
//!
//! The names come from the rows that the schemes encode for responses, so a new scheme is listed without further code. Health
//! is ignored, because a service keeps its names while it is down.

use super::Encoder;
use crate::encoded::{CONSUL, Draft, RecordKinds, Target};
use crate::listing::parse;
use crate::naming::{Lookup, RowInput, Rows, Subject};
use crate::zone::{Apex, Viewer, ZoneMatch, Zones};
use catalog::{Health, Offer, View};
use dnswire::rtype;
use model::{Folded, Instance};
use rutter_core::{EntryKind, EntryPoint, EntryPoints};

impl Encoder {
    /// Adds the names of these instances. `elsewhere` names their datacenter, unless it is the agent's own.
    pub fn add_entry_points(
        &self,
        view: &View,
        offers: &[Offer<'_>],
        elsewhere: Option<&str>,
        found: &mut EntryPoints,
    ) {
        for apex in self.schemes[CONSUL].zones(view) {
            for offer in offers {
                self.add_consul_names(&apex, offer.instance, elsewhere, found);
            }
        }

        // Only Consul's names can select another datacenter.
        if elsewhere.is_some() {
            return;
        }

        let zones = self.zones(view);
        for scheme in (0..self.schemes.len()).filter(|scheme| *scheme != CONSUL) {
            let apexes = self.schemes[scheme].zones(view);
            let rows = offers.iter().flat_map(|offer| self.rows_if_healthy(view, scheme, *offer));

            for (key, draft) in rows {
                let names = apexes.iter().filter_map(|apex| name_of_key(apex, key.as_str()));
                for name in names.filter(|name| is_answered_by(scheme, name, &zones)) {
                    add_row(name, &draft, found);
                }
            }
        }
    }

    /// Adds the name of the service, and a name for each tag and each named port.
    fn add_consul_names(
        &self,
        apex: &Apex,
        instance: &Instance,
        elsewhere: Option<&str>,
        found: &mut EntryPoints,
    ) {
        let mut selectors = vec![(String::new(), instance.port)];
        selectors.extend(instance.tags.iter().map(|tag| (format!("{tag}."), instance.port)));
        selectors.extend(instance.ports.iter().map(|it| (format!("{}.port.", it.name), it.number)));

        let service = instance.service.fold();
        let datacenter = elsewhere.map(|name| format!(".{name}")).unwrap_or_default();
        for (selector, port) in selectors {
            let below = format!("{selector}{service}.service{datacenter}").to_lowercase();
            if !is_host_name(&below) || !apex.has_room_for(&below) || !self.finds(&below, &service)
            {
                continue;
            }

            let address = format!("{below}.{}", apex.domain());
            let entry = EntryPoint { kind: EntryKind::Dns, address, note: String::new() };
            found.add_with_port(entry, u16::try_from(port).ok().filter(|port| *port > 0));
        }
    }

    /// Whether a name below Consul's domain means this service. `a.b.service` does not mean the service `a.b`.
    fn finds(&self, below: &str, service: &Folded) -> bool {
        let Some(name) = parse(below) else { return false };
        let lookup = self.schemes[CONSUL].look_up(&name, name.labels(), rtype::SRV);

        matches!(lookup, Lookup::Rows { key, .. } if key == service.as_str().as_bytes())
    }

    fn rows_if_healthy(
        &self,
        view: &View,
        scheme: usize,
        offer: Offer<'_>,
    ) -> Vec<(Folded, Draft)> {
        let node = &self.facts_of(Some(offer.node));
        let judged = Some((&offer.instance.claim, Ok(Health::Passing)));
        let input = RowInput { view, node, hasher: &self.hasher, judged };

        let mut rows = Rows::at(&input, None);
        self.schemes[scheme].rows(Subject::Instance(offer.node, offer.instance), &mut rows);
        rows.into_drafts().filter(|(_, draft)| draft.missing.is_none()).collect()
    }
}

fn add_row(address: String, draft: &Draft, found: &mut EntryPoints) {
    let is_srv = draft.row.kinds == RecordKinds::Srv && draft.row.target != Target::Nothing;
    // A withheld row holds the reason in place of its SRV data.
    let port = match draft.srv[..] {
        [_, _, _, _, high, low, ..] if is_srv && draft.is_served => {
            Some(u16::from_be_bytes([high, low]))
        }
        _ => None,
    };

    let note = if is_srv { "SRV" } else { "" };
    found.add_with_port(EntryPoint { kind: EntryKind::Dns, address, note: note.to_owned() }, port);
}

/// The full name of a key; `None` if the key belongs to a zone with another scope.
fn name_of_key(apex: &Apex, key: &str) -> Option<String> {
    let domain = apex.domain();
    let Some(scope) = &apex.scope else { return Some(format!("{key}.{domain}")) };

    match key.rsplit_once('.') {
        Some((below, last)) if *last.as_bytes() == **scope => Some(format!("{below}.{domain}")),
        None if *key.as_bytes() == **scope => Some(domain.into_owned()),
        _ => None,
    }
}

/// Whether the name is valid, and no zone of another scheme hides it.
fn is_answered_by(scheme: usize, name: &str, zones: &Zones) -> bool {
    let Some(name) = parse(name) else { return false };

    matches!(zones.find_for(&name, &Viewer::Operator), ZoneMatch::Inside(zone, _) if zone.number == scheme)
}

/// Resolvers reject other names, such as those made from the tag `traefik.enable=true`.
fn is_host_name(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}
