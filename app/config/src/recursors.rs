//! Recursors: the resolvers for names outside our zones, for all names and for single zones.
//!
//! Source: Consul, "recursors".

use anyhow::Context;
use gocompat::json::Json;
use gocompat::settings::{Diagnostic, Kind, members};
use gocompat::tree::{Member, Tree};
use integration::addresses::{is_inside, resolvers};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Resolvers for single zones, by the zone's name.
pub type Zones = BTreeMap<String, Vec<SocketAddr>>;

/// Reads a block `KEY { "ZONE" = ["ADDRESS", …] }` into `zones`. An empty list means that names in the zone are REFUSED.
pub fn read_zones(key: &str, tree: Tree, zones: &mut Zones) -> Result<(), Vec<Diagnostic>> {
    let place = tree.place;
    let Some(members) = members(tree) else {
        let what = format!("{key} must be a block: {key} {{ \"corp.example\" = [\"10.0.0.53\"] }}");
        return Err(vec![Diagnostic { place, what }]);
    };
    let mut diagnostics = Vec::new();
    for Member { key: zone, place, tree } in members {
        match read_zone(key, &zone, tree) {
            Ok(recursors) => drop(zones.insert(zone.to_lowercase(), recursors)),
            Err(error) => diagnostics.push(Diagnostic { place, what: format!("{error:#}") }),
        }
    }
    if diagnostics.is_empty() { Ok(()) } else { Err(diagnostics) }
}

fn read_zone(key: &str, zone: &str, tree: Tree) -> anyhow::Result<Vec<SocketAddr>> {
    let shown = format!("{key}: {zone}");
    dns::Apex::new(zone, dns::Soa::default()).with_context(|| key.to_owned())?;
    let Json::Array(items) = Kind::Texts.read(&shown, tree)? else {
        return Ok(Vec::new());
    };
    let texts = items.into_iter().filter_map(|item| match item {
        Json::String(text) => Some(text),
        _ => None,
    });
    resolvers(&shown, &texts.collect::<Vec<_>>())
}

/// A warning for each zone that is in one of our own, whose names never reach a recursor.
pub fn unused(zones: &Zones, domains: &[&str]) -> Vec<String> {
    let trimmed = |name: &str| name.trim_end_matches('.').to_lowercase();
    let is_in = |zone: &str, domain: &str| zone == domain || is_inside(zone, domain);
    let domains: Vec<String> = domains.iter().map(|domain| trimmed(domain)).collect();
    let unused = zones.keys().filter_map(|zone| {
        let domain = domains.iter().find(|domain| is_in(&trimmed(zone), domain))?;
        Some(format!("zone_recursors: {zone} has no effect: names in {domain} are answered here"))
    });
    unused.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_have_a_port_and_be_a_template() {
        let check = |text: &str, expected: &str| {
            let found = resolvers("recursors", &[text.to_owned()]);
            let found =
                found.map(|found| found.iter().map(|at| format!("{at} ")).collect::<String>());
            match found {
                Ok(found) => assert_eq!(found.trim(), expected, "{text}"),
                Err(error) => assert!(format!("{error:#}").contains(expected), "{text}: {error:#}"),
            }
        };
        check("10.0.0.2", "10.0.0.2:53");
        check("10.0.0.2:5353", "10.0.0.2:5353");
        check("::1", "[::1]:53");
        check("[::1]", "[::1]:53");
        check("[::1]:54", "[::1]:54");
        check("{{ GetInterfaceIP \"lo\" }}", "127.0.0.1:53");
        check("{{ GetInterfaceIP \"lo\" }}:54", "127.0.0.1:54");
        check("dns.example", "recursors: \"dns.example\" is not an IP address");
        check("10.0.0.2:0", "has no port");
        check(" ", "recursors has an empty address");
    }

    #[test]
    fn zones_have_recursors_of_their_own() {
        let read = |text: &str| {
            let mut zones = Zones::new();
            let tree = gocompat::hcl::parse(text).expect(text);
            let read = read_zones("zone_recursors", tree, &mut zones);
            read.map(|()| zones).map_err(|wrong| wrong[0].what.clone())
        };
        let zones = read("\"Corp.example\" = [\"10.0.0.2\", \"10.0.0.2:53\"]\nnone.example = []");
        let expected = [
            ("corp.example".to_owned(), vec![SocketAddr::from(([10, 0, 0, 2], 53))]),
            ("none.example".to_owned(), vec![]),
        ];
        assert_eq!(zones, Ok(expected.into()));
        for (text, expected) in [
            ("\"a..b\" = [\"10.0.0.2\"]", "`a..b` is not a domain name"),
            ("a = [\"x\"]", "zone_recursors: a: \"x\" is not an IP address"),
            ("a = 5", "zone_recursors: a must be"),
        ] {
            let error = read(text).expect_err(text);
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn a_zone_inside_of_ours_is_reported() {
        let zones = ["consul", "a.consul", "xconsul", "example"];
        let zones = zones.map(|zone| (zone.to_owned(), Vec::new())).into();
        let unused = unused(&zones, &["Consul."]);
        assert_eq!(unused.len(), 2, "{unused:?}");
    }
}
