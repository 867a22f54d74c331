//! Port 443 if each host has its own certificates and options (`group_https_by_vhost`).
//!
//! Port 443 only reads the name that the client sends before the encryption begins, and passes the connection on to the
//! frontend of that host, over a socket inside this machine.

use super::head::use_defaults_for_tcp;
use super::hosts::Rules;
use super::shared::{certificates, push_rules, write};
use crate::settings::Options;
use marathon_lb::route::{LabelRoute, cleaned, is_host_name};
use marathon_lb::templates::{Placeholder, Templates, Value, Values, Words};
use sha1::{Digest, Sha1};
use std::collections::BTreeMap;

/// The longest name of a socket without a file is 107 bytes.
const MAX_NAME: usize = 107;

/// The hosts with their rules.
#[derive(Default)]
pub struct Groups(BTreeMap<String, Group>);

#[derive(Default)]
struct Group {
    rules: Vec<(i64, Rules)>,
    certificates: Vec<String>,
    bind_options: String,
}

impl Groups {
    /// Adds a port with its rules for each host.
    pub fn add(&mut self, route: &LabelRoute, bind_options: &str, rules: Vec<Rules>) {
        let mut rules = rules.into_iter();
        for host in &route.hosts {
            // A client sends the name without the port.
            let host =
                host.rsplit_once(':').map(|it| it.0).filter(|it| is_host_name(it)).unwrap_or(host);
            let group = self.0.entry(host.to_owned()).or_default();
            group.rules.extend(rules.next().map(|rules| (route.weight, rules)));
            let certificate =
                route.certificate.iter().filter(|file| !group.certificates.contains(file));
            let certificate: Vec<String> = certificate.cloned().collect();
            group.certificates.extend(certificate);
            if !group.bind_options.contains(bind_options) {
                group.bind_options.push_str(bind_options);
            }
        }
    }

    /// The frontend of port 443, then a frontend and a backend for each host. The hosts of routes, which `lookup` finds,
    /// share one frontend with the sink's certificates.
    pub fn texts(
        mut self,
        options: &Options,
        templates: &Templates,
        lookup: Option<&Rules>,
    ) -> Vec<String> {
        let head = "HTTPS_GROUPED_FRONTEND_HEAD";
        let mut first = write(templates, head, &Values::default());
        if templates.replacement(head).is_none() {
            first = first.replacen("*:443", &options.router.https_bind, 1);
            use_defaults_for_tcp(&mut first, templates);
        }
        let mut texts = Vec::with_capacity(self.0.len() + 1);
        for (host, group) in &mut self.0 {
            let name = name(host);
            let words = Words::of_acl(host.split(' ').map(str::to_owned).collect());
            let mut values = Values::default();
            values.set(Placeholder::Backend, Value::Word(&name));
            values.set(Placeholder::Name, Value::Word(&name));
            values.set(Placeholder::Host, Value::Words(&words));
            first.push_str(&write(templates, "HTTPS_GROUPED_VHOST_FRONTEND_ACL", &values));
            let own = &group.certificates;
            let files = certificates(if own.is_empty() { &options.router.ssl_certs } else { own });
            values.set(Placeholder::SslCerts, Value::Text(&files));
            values.set(Placeholder::BindOpts, Value::Text(&group.bind_options));
            let mut text = write(templates, "HTTPS_GROUPED_VHOST_FRONTEND_HEAD", &values);
            group.rules.sort_by_key(|(weight, _)| std::cmp::Reverse(*weight));
            push_rules(&mut text, group.rules.iter().map(|(_, rules)| rules));
            text.push_str(&write(templates, "HTTPS_GROUPED_VHOST_BACKEND_HEAD", &values));
            texts.push(text);
        }

        if let Some(lookup) = lookup {
            // All HAProxys of a machine share the names of sockets.
            let hash = hex::encode(&Sha1::digest(&options.router.https_bind)[..4]);
            let name = format!("routes.https.{hash}");

            first.push_str(&format!("  default_backend {name}\n"));
            texts.push(text_for_routes(&name, lookup, options, templates));
        }

        texts.insert(0, first);
        texts
    }
}

fn text_for_routes(name: &str, lookup: &Rules, options: &Options, templates: &Templates) -> String {
    let files = super::sites::all_certificates(options);
    let mut values = Values::default();
    values.set(Placeholder::Name, Value::Word(name));
    values.set(Placeholder::SslCerts, Value::Text(&files));
    values.set(Placeholder::BindOpts, Value::Text(""));

    let mut text = write(templates, "HTTPS_GROUPED_VHOST_FRONTEND_HEAD", &values);
    push_rules(&mut text, std::iter::once(lookup));
    text + &write(templates, "HTTPS_GROUPED_VHOST_BACKEND_HEAD", &values)
}

/// The name of a host's frontend, backend and socket. A hash makes it unique where its characters do not.
fn name(host: &str) -> String {
    let cleaned = cleaned(host);
    if cleaned.len() <= MAX_NAME && is_host_name(host) && !host.contains('_') {
        return cleaned;
    }
    let hash = hex::encode(&Sha1::digest(host)[..8]);
    let length = cleaned.len().min(MAX_NAME - hash.len() - 1);
    format!("{}_{hash}", &cleaned[..length])
}

#[cfg(test)]
mod tests {
    use super::name;

    #[test]
    fn names_of_sockets_are_short_and_unique() {
        assert_eq!(name("www.shop-a.example"), "www_shop-a_example");
        let long = format!("{}.example", "a.".repeat(100));
        assert_eq!(name(&long).len(), 107);
        assert_ne!(name(&long), name(&format!("{long}.b")));
        assert_ne!(name("a_b.example"), name("a.b.example"));
    }
}
