//! Reads the table of names as one load balancer needs it. Pure.

use crate::plan::lookup_key;
use catalog::names::{Entry, Site};
use catalog::{IfCached, View};
use marathon_lb::Options;
use marathon_lb::routes::Names;
use model::Tenant;
use model::route::{Host, RouteName};
use std::collections::{BTreeMap, BTreeSet};

/// The entries of maps that lead to no backend.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostLookups {
    /// The keys of hosts that labels hold, also while they have no instance here.
    pub labelled: Vec<String>,
    /// The key of each path in lower case, if its host has several. A path that is stricter than its host has its real key.
    pub paths: BTreeMap<String, Option<String>>,
}

/// The entries of all hosts and ports.
pub struct Table {
    /// Those that lead to a route, by name.
    pub routed: Vec<Entry>,
    /// The hosts with routes of which nothing serves the rest.
    pub unserved: Vec<Host>,
    pub lookups: HostLookups,
    pub names: Names,
}

impl Table {
    pub fn read(view: &View, options: &Options) -> IfCached<Table> {
        let mut table = Table {
            routed: Vec::new(),
            unserved: Vec::new(),
            lookups: HostLookups::default(),
            names: Names::read(view)?,
        };

        let hosts = view.named_hosts(Tenant::DEFAULT)?;
        for host in &hosts {
            let site = view.site(Tenant::DEFAULT, host)?;

            if options.bind_http_https {
                table.names.add_labels(&host.clone().into(), &site, options);
            }
            table.add(host, site, &hosts, options);
        }

        for (port, site) in view.labelled_ports(Tenant::DEFAULT)? {
            table.names.add_labels(&port, &site, options);
        }

        table
            .routed
            .extend(view.routes_of_ports(Tenant::DEFAULT)?.into_iter().map(Entry::of_route));
        Ok(table)
    }

    fn add(&mut self, host: &Host, site: Site, all_hosts: &BTreeSet<Host>, options: &Options) {
        let root = RouteName::from(host.clone());
        let has_routes = site.entries.iter().any(|entry| entry.route().is_some());
        let has_wildcard = host.wildcard().is_some_and(|wildcard| all_hosts.contains(&wildcard));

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
            self.add_paths(&root, &site);
        }
        self.routed.extend(site.entries.into_iter().filter(|entry| entry.route().is_some()));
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
