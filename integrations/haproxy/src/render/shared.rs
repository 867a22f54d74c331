//! The frontends that all apps share: ports 80 and 443 by host, port 9091 by app.

use super::grouped::Groups;
use super::hosts::{PortRules, Rules};
use super::port::Port;
use super::sites;
use crate::configuration::Map;
use crate::route::Route;
use crate::settings::Options;
use crate::templates::{Placeholder, Templates, Value, Values, modernised, quote};
use model::Text;
use std::collections::HashSet;

/// The rules of all ports.
pub struct SharedFrontends<'a> {
    options: &'a Options,
    templates: &'a Templates,
    /// The app whose port came last, if it was an HTTP port.
    last_app: Option<Text>,
    /// Each with its weight, and whether a host has a port: that is more specific than the same host without one.
    ports: Vec<((i64, bool), PortRules)>,
    groups: Groups,
    /// The rules for the routes of the catalog, if one has a host.
    lookup: Option<Rules>,
    /// See [`Configuration::vacant_rules`](crate::configuration::Configuration::vacant_rules).
    pub vacant_rules: HashSet<String>,
    hosts: Vec<(String, String)>,
    apps: Vec<(String, String)>,
}

/// The address on which a frontend listens.
#[derive(Clone, Copy)]
struct Bind<'a> {
    /// The address in the built-in template of the frontend's head.
    built_in: &'static str,
    /// The address that replaces it, unless the operator has replaced the whole template.
    configured: &'a str,
}

impl<'a> SharedFrontends<'a> {
    /// Without the rules of labels.
    pub fn new(
        options: &'a Options,
        templates: &'a Templates,
        lookup: Option<Rules>,
    ) -> SharedFrontends<'a> {
        SharedFrontends {
            options,
            templates,
            last_app: None,
            ports: Vec::new(),
            groups: Groups::default(),
            lookup,
            vacant_rules: HashSet::new(),
            hosts: Vec::new(),
            apps: Vec::new(),
        }
    }

    /// Whether no other HTTP port of the app was added: requests with the app's id go to the first.
    pub fn is_first_http_port(&self, route: &Route) -> bool {
        route.variant_of.is_none() && self.last_app.as_ref() != Some(&route.app)
    }

    /// Adds the rules of a port.
    pub fn add(&mut self, port: &Port<'_>, mut rules: PortRules) {
        let route = port.route;
        if route.is_http {
            self.last_app = Some(route.app.clone());
        }

        if route.is_vacant {
            let all = [&rules.http].into_iter().chain(&rules.https);
            let texts = all.flat_map(|rules| [&rules.requests, &rules.redirects, &rules.routes]);
            self.vacant_rules.extend(texts.flat_map(|text| text.lines()).map(str::to_owned));
        } else if rules.maps_http || rules.maps_https {
            self.hosts.extend(route.hosts.iter().map(|host| (host.clone(), route.backend.clone())));
        }
        if rules.maps_app {
            self.apps.push((route.app.to_lowercase(), route.backend.clone()));
        }
        if self.options.group_https_by_vhost && self.options.bind_http_https {
            self.groups.add(port, std::mem::take(&mut rules.https));
        }
        self.ports.push(((route.weight, route.host_names().any(|it| it.contains(':'))), rules));
    }

    /// The text of the frontends, and the maps.
    pub fn finish(mut self) -> (Vec<String>, Vec<Map>) {
        let options = self.options;
        let rules = self.ports.iter().map(|(_, rules)| &rules.app);
        let bind = Bind { built_in: "*:9091", configured: &options.appid_bind };
        let apps =
            self.frontend("HTTP_FRONTEND_APPID_HEAD", bind, rules, "MAP_HTTP_FRONTEND_APPID_ACL");
        // The sort is stable: ports of one weight stay sorted by app.
        self.ports.sort_by_key(|(weight, _)| std::cmp::Reverse(*weight));
        let mut texts = Vec::new();
        if options.bind_http_https {
            texts.push(self.http_frontend());
        }
        texts.push(apps);
        if options.bind_http_https && options.group_https_by_vhost {
            texts.extend(self.groups.texts(options, self.templates, self.lookup.as_ref()));
        } else if options.bind_http_https {
            // A frontend that only passes TLS on cannot see the host.
            let lookup = if options.passes_tls_on() { None } else { self.lookup.as_ref() };
            let of_labels = self.ports.iter().flat_map(|(_, rules)| &rules.https);
            let rules = lookup.into_iter().chain(of_labels);
            texts.push(self.frontend(
                "HTTPS_FRONTEND_HEAD",
                Bind { built_in: "*:443", configured: &options.https_bind },
                rules,
                "MAP_HTTPS_FRONTEND_ACL",
            ));
        }
        let maps = [("domain2backend.map", self.hosts), ("app2backend.map", self.apps)];
        let maps = maps.into_iter().map(|(name, entries)| Map { name: name.to_owned(), entries });
        (texts, if options.haproxy_map { maps.collect() } else { Vec::new() })
    }

    /// The frontend of port 80. Only routes have challenges and redirects, so a file without routes has no rules for them.
    fn http_frontend(&self) -> String {
        let options = self.options;
        let bind = Bind { built_in: "*:80", configured: &options.http_bind };
        let of_labels = self.ports.iter().map(|(_, rules)| &rules.http);
        let Some(lookup) = &self.lookup else {
            return self.frontend("HTTP_FRONTEND_HEAD", bind, of_labels, "MAP_HTTP_FRONTEND_ACL");
        };

        let redirect = Rules { requests: sites::redirect_rule(options), ..Rules::default() };
        let rules = [lookup, &redirect].into_iter().chain(of_labels);
        let text = self.frontend("HTTP_FRONTEND_HEAD", bind, rules, "MAP_HTTP_FRONTEND_ACL");

        sites::answering_challenges(&text, options)
    }

    fn frontend<'r>(
        &self,
        head: &'static str,
        bind: Bind<'_>,
        rules: impl Iterator<Item = &'r Rules> + Clone,
        map: &'static str,
    ) -> String {
        let certificates = sites::all_certificates(self.options);
        let mut values = Values::default();
        values.set(Placeholder::SslCerts, Value::Text(&certificates));
        let mut text = write(self.templates, head, &values);
        if self.templates.replacement(head).is_none() {
            text = text.replacen(bind.built_in, bind.configured, 1);
        }
        push_rules(&mut text, rules);
        let is_mapped = |(_, rules): &(_, PortRules)| match head {
            "HTTP_FRONTEND_HEAD" => rules.maps_http,
            "HTTPS_FRONTEND_HEAD" => rules.maps_https,
            _ => rules.maps_app,
        };
        // The sink adds entries without a reload, so it needs the rule before the first one.
        let is_needed = !self.options.is_standalone() || self.ports.iter().any(is_mapped);
        if self.options.haproxy_map && is_needed {
            text.push_str(&map_lookup(self.options, self.templates, map));
        }
        text
    }
}

/// Writes a template of all apps.
pub fn write(templates: &Templates, name: &'static str, values: &Values<'_>) -> String {
    let mut text = String::new();
    // Only long lists of values can make a line too long; HAProxy reports such a line by its number.
    let _ = templates.get(name).write(&mut text, values);
    if templates.replacement(name).is_some() { modernised(&text) } else { text }
}

/// Writes rules in the order in which HAProxy evaluates them.
pub fn push_rules<'r>(text: &mut String, rules: impl Iterator<Item = &'r Rules> + Clone) {
    rules.clone().for_each(|rules| text.push_str(&rules.requests));
    rules.clone().for_each(|rules| text.push_str(&rules.redirects));
    rules.for_each(|rules| text.push_str(&rules.routes));
}

/// The rule that looks up the backend in a map file.
fn map_lookup(options: &Options, templates: &Templates, name: &'static str) -> String {
    let mut values = Values::default();
    values
        .set(Placeholder::HaproxyDir, Value::Word(options.directory.to_str().unwrap_or_default()));
    write(templates, name, &values)
}

/// `crt A crt B`.
pub fn certificates(files: &[String]) -> String {
    quote::join(files.iter().flat_map(|file| ["crt", file]))
}
