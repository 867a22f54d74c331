//! The frontends that all apps share: ports 80 and 443 by host, port 9091 by app.

use super::grouped::Groups;
use super::hosts::{PortRules, Rules};
use super::lookup::{Following, host_rules};
use super::sites;
use crate::configuration::Map;
use crate::settings::Options;
use marathon_lb::route::LabelRoute;
use marathon_lb::templates::{Placeholder, Templates, Value, Values, modernised, quote};
use model::Text;
use std::collections::HashSet;

/// Removes the dot from `Host: shop.example.`. It uses no regular expression for the requests without one.
const FINAL_DOT_RULE: &str = "  http-request replace-header Host '^(.*)[.](:[0-9]+)?$' '\\1\\2' if { req.hdr(host),field(1,:) -m end . }\n";

/// The rules of all ports.
pub struct SharedFrontends<'a> {
    options: &'a Options,
    templates: &'a Templates,
    /// The app whose port came last, if it was an HTTP port.
    last_app: Option<Text>,
    /// Each with its weight, and whether a host has a port: that is more specific than the same host without one.
    ports: Vec<((i64, bool), PortRules)>,
    groups: Groups,
    /// Whether the hosts of routes are looked up.
    has_routes: bool,
    /// See [`Configuration::vacant_rules`](crate::configuration::Configuration::vacant_rules).
    pub vacant_rules: HashSet<String>,
    hosts: Vec<(String, String)>,
    apps: Vec<(String, String)>,
}

/// The text of a frontend, or of several that belong together.
pub struct SharedFrontend {
    pub text: String,
    /// Whether it is that of port 80 or 443.
    pub reads_hosts: bool,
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
        has_routes: bool,
    ) -> SharedFrontends<'a> {
        SharedFrontends {
            options,
            templates,
            last_app: None,
            ports: Vec::new(),
            groups: Groups::default(),
            has_routes,
            vacant_rules: HashSet::new(),
            hosts: Vec::new(),
            apps: Vec::new(),
        }
    }

    /// Whether no other HTTP port of the app was added: requests with the app's id go to the first.
    pub fn is_first_http_port(&self, route: &LabelRoute) -> bool {
        route.variant_of.is_none() && self.last_app.as_ref() != Some(&route.app)
    }

    /// Adds the rules of a port.
    pub fn add(&mut self, route: &LabelRoute, bind_options: &str, mut rules: PortRules) {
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
        if self.options.router.group_https_by_vhost && self.options.router.bind_http_https {
            self.groups.add(route, bind_options, std::mem::take(&mut rules.https));
        }
        self.ports.push(((route.weight, route.host_names().any(|it| it.contains(':'))), rules));
    }

    /// The text of the frontends, and the maps.
    pub fn finish(mut self) -> (Vec<SharedFrontend>, Vec<Map>) {
        let options = self.options;
        let rules = self.ports.iter().map(|(_, rules)| &rules.app);
        let bind = Bind { built_in: "*:9091", configured: &options.router.appid_bind };
        let apps =
            self.frontend("HTTP_FRONTEND_APPID_HEAD", bind, rules, "MAP_HTTP_FRONTEND_APPID_ACL");
        // The sort is stable: ports of one weight stay sorted by app.
        self.ports.sort_by_key(|(weight, _)| std::cmp::Reverse(*weight));
        let of_hosts = |text| SharedFrontend { text, reads_hosts: true };
        let mut texts = Vec::new();
        if options.router.bind_http_https {
            texts.push(of_hosts(self.http_frontend()));
        }
        texts.push(SharedFrontend { text: apps, reads_hosts: false });
        if options.router.bind_http_https && options.router.group_https_by_vhost {
            let lookup = self.has_routes.then(|| host_rules(Following::Nothing, options));
            texts.extend(
                self.groups
                    .texts(options, self.templates, lookup.as_ref())
                    .into_iter()
                    .map(of_hosts),
            );
        } else if options.router.bind_http_https {
            let of_labels = self.ports.iter().flat_map(|(_, rules)| &rules.https);
            // A frontend that only passes TLS on cannot see the host.
            let lookup = (self.has_routes && !options.router.passes_tls_on())
                .then(|| self.lookup_before(of_labels.clone(), Following::Nothing));
            let rules = lookup.iter().chain(of_labels);
            let text = self.frontend(
                "HTTPS_FRONTEND_HEAD",
                Bind { built_in: "*:443", configured: &options.router.https_bind },
                rules,
                "MAP_HTTPS_FRONTEND_ACL",
            );

            // A CA follows the redirect of a CDN that allows only HTTPS (RFC 8555, 8.3).
            texts.push(of_hosts(if lookup.is_some() {
                sites::answering_challenges(&text, options)
            } else {
                text
            }));
        }
        let maps = [("domain2backend.map", self.hosts), ("app2backend.map", self.apps)];
        let maps = maps.into_iter().map(|(name, entries)| Map {
            name: name.to_owned(),
            entries,
            ..Map::default()
        });
        (texts, if options.router.haproxy_map { maps.collect() } else { Vec::new() })
    }

    /// The frontend of port 80. Only routes have challenges and redirects, so a file without routes has no rules for them.
    fn http_frontend(&self) -> String {
        let options = self.options;
        let bind = Bind { built_in: "*:80", configured: &options.router.http_bind };
        let of_labels = self.ports.iter().map(|(_, rules)| &rules.http);
        if !self.has_routes {
            return self.frontend("HTTP_FRONTEND_HEAD", bind, of_labels, "MAP_HTTP_FRONTEND_ACL");
        }

        let lookup = self.lookup_before(of_labels.clone(), Following::Redirect);
        let redirect = Rules { requests: sites::redirect_rule(options), ..Rules::default() };
        let rules = [&lookup, &redirect].into_iter().chain(of_labels);
        let text = self.frontend("HTTP_FRONTEND_HEAD", bind, rules, "MAP_HTTP_FRONTEND_ACL");

        sites::answering_challenges(&text, options)
    }

    /// The rules for routes, in a frontend in which the rules of labels come after those that `own` names.
    fn lookup_before<'r>(
        &self,
        of_labels: impl Iterator<Item = &'r Rules>,
        own: Following,
    ) -> Rules {
        let texts = of_labels.flat_map(|rules| [&rules.requests, &rules.routes]);
        let of_maps =
            self.options.router.templates.iter().filter(|(name, _)| name.starts_with("MAP_"));
        let has_others =
            texts.chain(of_maps.map(|(_, text)| text)).any(|text| text.contains("http-request"));

        host_rules(if has_others { Following::Others } else { own }, self.options)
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

        // Marathon-LB's rules compare the header as it is. Those of a trusted service may rely on that.
        let reads_hosts = head == "HTTP_FRONTEND_HEAD"
            || (head == "HTTPS_FRONTEND_HEAD" && !self.options.router.passes_tls_on());
        if reads_hosts
            && !self.options.router.is_standalone()
            && self.options.router.trusts_no_service()
        {
            text.push_str(FINAL_DOT_RULE);
        }

        push_rules(&mut text, rules);
        let is_mapped = |(_, rules): &(_, PortRules)| match head {
            "HTTP_FRONTEND_HEAD" => rules.maps_http,
            "HTTPS_FRONTEND_HEAD" => rules.maps_https,
            _ => rules.maps_app,
        };
        // The sink adds entries without a reload, so it needs the rule before the first one.
        let is_needed = !self.options.router.is_standalone() || self.ports.iter().any(is_mapped);
        if self.options.router.haproxy_map && is_needed {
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
