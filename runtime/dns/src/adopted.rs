//! The zones that a client agent serves because its servers do. Decision 0093.
//!
//! They come after the agent's own schemes, and never take a name that the agent's configuration sends elsewhere.

use crate::config::{Config, Recursors};
use crate::naming::Scheme;
use crate::zone::Apex;
use catalog::View;
use std::sync::Arc;

/// The naming schemes that a client agent has adopted from its servers.
#[derive(Debug, Clone, Default)]
pub struct Adopted {
    /// The schemes.
    pub schemes: Vec<Arc<dyn Scheme>>,
    /// Whether their zones are served although the agent has recursors for all names.
    pub precede_recursors: bool,
}

/// Who answers for an adopted zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    /// This agent.
    Served,
    /// The recursors of a zone that contains it or lies within it. An empty list of them refuses its names.
    ZoneRecursors,
    /// The recursors for all names.
    Recursors,
}

impl Adopted {
    pub(crate) fn claim(&self, apex: &Apex, recursors: &Recursors) -> Claim {
        let domain = apex.domain();
        let mut forwards_all = !recursors.servers.is_empty();

        for (zone, servers) in &recursors.zones {
            let zone = zone.trim_end_matches('.').to_ascii_lowercase();
            if zone.is_empty() {
                forwards_all |= !servers.is_empty();
            } else if is_within(&domain, &zone) || is_within(&zone, &domain) {
                return Claim::ZoneRecursors;
            }
        }

        if forwards_all && !self.precede_recursors { Claim::Recursors } else { Claim::Served }
    }
}

impl Config {
    /// An adopted zone that is left to the recursors for all names, which the operator may not have meant.
    pub(crate) fn zone_left_to_recursors(&self, view: &View) -> Option<String> {
        let mut apexes = self.adopted.schemes.iter().flat_map(|scheme| scheme.zones(view));
        let apex =
            apexes.find(|apex| self.adopted.claim(apex, &self.recursors) == Claim::Recursors)?;
        Some(apex.domain().into_owned())
    }
}

fn is_within(name: &str, zone: &str) -> bool {
    name.strip_suffix(zone).is_some_and(|below| below.is_empty() || below.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Soa;

    #[test]
    fn an_adopted_zone_takes_no_name_that_goes_to_a_recursor() {
        let apex = Apex::new("corp.example", Soa::default()).unwrap();
        let some = vec!["192.0.2.1:53".parse().unwrap()];

        for (for_all, zone, precede_recursors, expected) in [
            (false, "other", false, Claim::Served),
            (false, "orp.example", false, Claim::Served),
            (true, "other", false, Claim::Recursors),
            (false, ".", false, Claim::Recursors),
            (true, ".", true, Claim::Served),
            (false, "Corp.Example.", true, Claim::ZoneRecursors),
            (false, "example", true, Claim::ZoneRecursors),
            (true, "old.corp.example", false, Claim::ZoneRecursors),
        ] {
            let recursors = Recursors {
                servers: if for_all { some.clone() } else { Vec::new() },
                zones: [(zone.to_owned(), some.clone())].into(),
                ..Recursors::default()
            };
            let adopted = Adopted { schemes: Vec::new(), precede_recursors };
            assert_eq!(adopted.claim(&apex, &recursors), expected, "{for_all} {zone}");
        }
    }
}
