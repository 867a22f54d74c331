//! Reads the table of names as one load balancer needs it. Pure.

use crate::plan::lookup_key;
use catalog::names::{Entry, Site};
use catalog::{IfCached, View};
use marathon_lb::Options;
use marathon_lb::routes::Names;
use model::Tenant;
use model::route::{Host, RouteName};
use std::collections::BTreeMap;

/// The entries of maps that lead to no backend.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostLookups {
    /// The keys of hosts that labels hold, also while they have no instance here.
    pub labelled: Vec<String>,
    /// The key of each path in lower case, if its host has several. A path that is stricter than its host has its real key.
    pub paths: BTreeMap<String, Option<String>>,
}

/// The sites that need more than the entry of one route: those with labels or paths, and wildcards. By host or port.
#[derive(Default)]
pub struct Table(BTreeMap<RouteName, Site>);

/// What the sites of a [`Table`] add to the routes.
pub struct Summary {
    /// The hosts with routes of which nothing serves the rest.
    pub unserved: Vec<Host>,
    pub lookups: HostLookups,
    pub names: Names,
}

impl Table {
    /// Reads a host or port again, and returns its entries.
    pub fn read(&mut self, view: &View, root: &RouteName) -> IfCached<Vec<Entry>> {
        let site = view.site_at(Tenant::DEFAULT, root)?;

        let is_wildcard = root.host().is_some_and(Host::is_wildcard);
        let is_plain = site.holds.is_empty()
            && site.refusals.is_empty()
            && site.entries.iter().all(|entry| entry.name == *root && !is_wildcard);
        if is_plain {
            self.0.remove(root);
        } else {
            self.0.insert(root.clone(), site.clone());
        }
        Ok(site.entries)
    }

    pub fn summary(&self, view: &View, options: &Options) -> IfCached<Summary> {
        let mut summary = Summary {
            unserved: Vec::new(),
            lookups: HostLookups::default(),
            names: Names::read(view)?,
        };

        for (root, site) in &self.0 {
            if options.bind_http_https || root.port().is_some() {
                summary.names.add_labels(root, site, options);
            }
            if let Some(host) = root.host() {
                let wildcard = host.wildcard().map(RouteName::from);
                let has_wildcard = wildcard.is_some_and(|wildcard| self.0.contains_key(&wildcard));
                summary.add(host, site, has_wildcard, options);
            }
        }
        Ok(summary)
    }
}

impl Summary {
    fn add(&mut self, host: &Host, site: &Site, has_wildcard: bool, options: &Options) {
        let root = RouteName::from(host.clone());
        let has_routes = site.entries.iter().any(|entry| entry.route().is_some());

        // The labels of a trusted service can have their own rules for paths.
        let has_strict_label = options.trusts_no_service()
            && site
                .entries
                .iter()
                .any(|entry| !entry.protection.is_empty() && site.is_stricter(entry));

        // Without an entry for the root, its requests would reach the wildcard.
        if site.entry_at("").is_none_or(|entry| entry.route().is_none()) {
            if site.holds.is_empty() && has_routes {
                self.unserved.push(host.clone());
            } else if !site.holds.is_empty() && (has_routes || has_wildcard || has_strict_label) {
                self.lookups.labelled.push(lookup_key(&root));
            }
        }

        if has_strict_label || (has_routes && site.entries.iter().any(|entry| entry.name != root)) {
            self.add_paths(&root, site);
        }
    }

    fn add_paths(&mut self, root: &RouteName, site: &Site) {
        let paths = &mut self.lookups.paths;
        paths.insert(lookup_key(root), None);

        for entry in &site.entries {
            let key = lookup_key(&entry.name);
            let value = paths.entry(key.to_ascii_lowercase()).or_default();

            if site.is_stricter(entry) {
                *value = Some(key);
            }
        }
    }
}
