//! Reads from the labels for HAProxy which names they ask for, and how they protect them.
//!
//! Only load balancers validate labels. A label that they refuse still holds its name, so that a typo in a deployment
//! does not give the name away.

use model::route::{Host, Network, RouteName, SiteOptions};
use model::site::Fingerprint;
use model::{DefinedApp, Folded, HAPROXY_PREFIX, Instance, Text, is_haproxy_label};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;

/// What the labels of one port ask for one host or public port, at the load balancers of one group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Label {
    /// The id by which load balancers know its author: a Marathon app, a deployment group, or else the service.
    ///
    /// It is empty, like the service, if the reader may not read that service.
    pub app: Text,
    /// The prefixes of its paths, as [`path_of_label`] writes them; empty for the whole host.
    pub path: Text,
    /// The IP address at which a port opens; empty for all addresses, and for a host.
    pub address: Text,
    /// Empty if the labels name no group.
    pub group: Text,
    /// The service of the instance or app.
    pub service: Folded,
    /// Whether its orchestrator keeps the definition without tasks, so that the end of the label is no restart.
    pub is_declared: bool,
    /// `HAPROXY_{n}_REDIRECT_TO_HTTPS`.
    pub is_https: bool,
    /// Who may use it.
    pub protection: Protection,
}

/// The restrictions of labels and routes on who may use a name. The default restricts nothing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Protection {
    /// The value of `HAPROXY_{n}_AUTH`.
    pub password: Option<Text>,
    /// Values of `HAPROXY_{n}_BACKEND_NETWORK_ALLOWED_ACL`, each of which must admit a client.
    pub networks: Vec<Text>,
    /// Whether there are restrictions that the reader may not read. A load balancer must then refuse all requests.
    pub is_hidden: bool,
    /// The password file of a route. There is no `password` then.
    pub users: Option<Fingerprint>,
    /// The networks of routes. A client must be in one network of each list.
    pub admitted: Vec<BTreeSet<Network>>,
}

impl Protection {
    /// What a route itself asks for.
    pub fn of_route(site: &SiteOptions) -> Protection {
        let admitted = (!site.networks.is_empty()).then(|| site.networks.clone());

        Protection {
            users: site.password,
            admitted: Vec::from_iter(admitted),
            ..Protection::default()
        }
    }

    /// Whether no address is in all its lists of networks.
    pub fn admits_nobody(&self) -> bool {
        // Two networks that overlap are one inside the other, so the smallest that is common to all lists is in one of them.
        let is_common =
            |network: &Network| self.admitted.iter().all(|list| has_network(list, network));

        !self.admitted.is_empty() && !self.admitted.iter().flatten().any(is_common)
    }

    /// Whether it admits only some networks.
    pub fn limits_networks(&self) -> bool {
        !self.networks.is_empty() || !self.admitted.is_empty()
    }

    /// Whether its networks include a client; `None` if that depends on labels, which only HAProxy evaluates.
    pub fn admits(&self, client: &Network) -> Option<bool> {
        if !self.admitted.iter().all(|list| has_network(list, client)) {
            return Some(false);
        }

        (self.networks.is_empty() && !self.is_hidden).then_some(true)
    }

    /// Whether a label or a route asks for a password.
    pub fn has_password(&self) -> bool {
        self.password.is_some() || self.users.is_some()
    }

    /// Whether everyone may use the name.
    pub fn is_empty(&self) -> bool {
        *self == Protection::default()
    }

    /// Adds the restrictions of a narrower name. A request has only one password, so the narrower one replaces the other.
    ///
    /// A label never replaces the password of a route, because its author needs no right to the host.
    pub fn tighten(&mut self, by: &Protection) {
        if by.users.is_some() {
            self.users = by.users;
            self.password = None;
        } else if by.password.is_some() && self.users.is_none() {
            self.password.clone_from(&by.password);
        }

        for networks in &by.admitted {
            if !self.admitted.contains(networks) {
                self.admitted.push(networks.clone());
            }
        }
        for networks in &by.networks {
            if !self.networks.contains(networks) {
                self.networks.push(networks.clone());
            }
        }
        self.is_hidden |= by.is_hidden;
    }

    /// Leaves only whether there are restrictions.
    pub(crate) fn hide(&mut self) {
        *self = Protection { is_hidden: !self.is_empty(), ..Protection::default() };
    }

    /// Whether it has each kind of restriction that the other has.
    pub fn covers(&self, other: &Protection) -> bool {
        let is_within = |outer: &BTreeSet<Network>| {
            self.admitted.iter().any(|own| own.iter().all(|network| has_network(outer, network)))
        };

        (self.has_password() || !other.has_password())
            && other.admitted.iter().all(is_within)
            && other.networks.iter().all(|networks| self.networks.contains(networks))
            && (self.is_hidden || !other.is_hidden)
    }
}

fn has_network(list: &BTreeSet<Network>, network: &Network) -> bool {
    list.contains(network) || list.iter().any(|own| own.contains(network))
}

impl Label {
    /// Whether both are the same claim, whatever their settings are.
    pub(super) fn is_same_claim(&self, other: &Label) -> bool {
        self.app == other.app
            && self.path == other.path
            && self.address == other.address
            && self.group == other.group
    }

    /// Whether another app asks for the same requests or connections, so that one load balancer cannot serve both.
    pub(super) fn competes_with(&self, other: &Label) -> bool {
        let shares_address =
            self.address == other.address || self.address.is_empty() || other.address.is_empty();

        self.app != other.app && self.path == other.path && shares_address
    }

    /// Its prefixes. It has only the empty one if it asks for the whole host, or has flags that could match anything.
    pub(super) fn prefixes(&self) -> Vec<&str> {
        let words = Vec::from_iter(self.path.split(' '));

        if words.iter().all(|word| word.starts_with('/')) { words } else { vec![""] }
    }

    /// The label as a reader sees it who may not read its service.
    pub(crate) fn hide(&mut self) {
        self.app = Text::EMPTY;
        self.service = Folded::default();
        self.protection.hide();
    }
}

/// The value of `HAPROXY_{n}_PATH` in one spelling. The prefix `/` is the whole host, and so is empty.
pub fn path_of_label(value: &str) -> Text {
    let words = Vec::from_iter(value.split_whitespace());

    if words.contains(&"/") { Text::EMPTY } else { words.join(" ").into() }
}

/// The labels of an instance or app, by their names in capitals and without `HAPROXY_`.
pub(crate) struct Labels<'r>(BTreeMap<String, &'r str>);

/// What the labels of a row declare.
#[derive(Default)]
pub(crate) struct Declared {
    /// Its hosts and ports.
    pub names: Vec<(RouteName, Label)>,
    /// Whether its default port is protected. That applies to the routes to the instance.
    pub is_protected: bool,
}

impl<'r> Labels<'r> {
    pub fn of_instance(instance: &'r Instance) -> Labels<'r> {
        let meta =
            instance.meta.iter().flatten().map(|(name, value)| (name.as_str(), value.as_str()));
        let tags = instance.tags.iter().filter_map(|tag| tag.split_once('='));

        Labels::read(meta.chain(tags))
    }

    /// Of several spellings of a name, the one that sorts first counts, as at the load balancers.
    fn read(pairs: impl Iterator<Item = (&'r str, &'r str)>) -> Labels<'r> {
        let trimmed = pairs.map(|(name, value)| (name.trim(), value.trim()));
        let mut own = Vec::from_iter(trimmed.filter(|(name, _)| is_haproxy_label(name)));
        own.sort_unstable();

        let mut labels = BTreeMap::new();
        for (name, value) in own {
            labels.entry(name[HAPROXY_PREFIX.len()..].to_ascii_uppercase()).or_insert(value);
        }
        Labels(labels)
    }

    fn of_port(&self, port: &str, key: &str) -> Option<&'r str> {
        self.0.get(&format!("{port}_{key}")).copied()
    }

    fn protection(&self, port: &str) -> Protection {
        let given = |key| self.of_port(port, key).filter(|value| !value.is_empty()).map(Text::new);

        Protection {
            password: given("AUTH"),
            networks: Vec::from_iter(given("BACKEND_NETWORK_ALLOWED_ACL")),
            ..Protection::default()
        }
    }

    fn hosts(&self, port: &str) -> impl Iterator<Item = Host> {
        hosts_of_label(self.of_port(port, "VHOST").unwrap_or_default())
    }

    /// The protection of the default port for requests to a host.
    ///
    /// Labels for other hosts or for a path protect only those. Many programs have a private and a public site.
    pub fn protection_at(&self, host: &Host) -> Option<Protection> {
        let hosts = Vec::from_iter(self.hosts("0"));
        let has_path = self.of_port("0", "PATH").is_some_and(|it| !path_of_label(it).is_empty());
        let applies = hosts.is_empty() || (hosts.contains(host) && !has_path);

        Some(self.protection("0")).filter(|protection| applies && !protection.is_empty())
    }

    /// `service_ports` are the public ports that the orchestrator has chosen, by index.
    fn declared(&self, author: Label, service_ports: &[u16]) -> Declared {
        let mut names = Vec::new();
        let labelled = self.0.keys().filter_map(|name| name.split_once('_')?.0.parse().ok());

        for index in BTreeSet::from_iter(labelled.chain(0..service_ports.len())) {
            let port = &index.to_string();
            if self.of_port(port, "ENABLED").is_some_and(|value| !is_true(value)) {
                continue;
            }

            let for_hosts = Label {
                path: path_of_label(self.of_port(port, "PATH").unwrap_or_default()),
                is_https: self.of_port(port, "REDIRECT_TO_HTTPS").is_some_and(is_true),
                protection: self.protection(port),
                ..author.clone()
            };
            let for_port = Label { address: self.address(port), ..author.clone() };
            let number = match self.of_port(port, "PORT") {
                Some(value) => value.parse().ok(),
                None => service_ports.get(index).copied().and_then(NonZeroU16::new),
            };

            // With a host, this label means the port that all hosts share.
            let number = number.filter(|it| it.get() != 80 || self.hosts(port).next().is_none());

            for group in self.groups(port) {
                let in_group = |label: &Label| Label { group: group.into(), ..label.clone() };
                names.extend(self.hosts(port).map(|host| (host.into(), in_group(&for_hosts))));
                names.extend(number.map(|number| (RouteName::Port(number), in_group(&for_port))));
            }
        }

        Declared { names, is_protected: !self.protection("0").is_empty() }
    }

    /// A host name in place of an address can stand for any address.
    fn address(&self, port: &str) -> Text {
        let value = self.of_port(port, "BIND_ADDR").unwrap_or_default();

        match value.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) if !ip.is_unspecified() => ip.to_string().into(),
            _ => Text::EMPTY,
        }
    }

    fn groups(&self, port: &str) -> Vec<&'r str> {
        let list = self.of_port(port, "GROUP").or_else(|| self.0.get("GROUP").copied());
        let names = list.unwrap_or_default().split(',').map(str::trim);
        let groups = Vec::from_iter(names.filter(|name| !name.is_empty()));

        if groups.is_empty() { vec![""] } else { groups }
    }

    /// Load balancers join the apps of a deployment group, so blue and green are one author.
    fn author(&self, app: &model::App, service: Folded) -> Label {
        let id = match self.0.get("DEPLOYMENT_GROUP").filter(|group| !group.is_empty()) {
            Some(group) => format!("/{}", group.trim_start_matches('/')).into(),
            None => app.id.clone(),
        };

        Label { app: id, service, is_declared: true, ..Label::default() }
    }
}

impl Declared {
    pub fn by_instance(instance: &Instance) -> Declared {
        let labels = Labels::of_instance(instance);

        // A sidecar proxy inherits the tags of its service. The containers of a pod pass their hosts on to each other,
        // which only a load balancer can follow.
        let is_of_pod = instance.mesos.is_some() && instance.app().is_none();
        if labels.0.is_empty() || !instance.kind.is_empty() || is_of_pod {
            return Declared::default();
        }

        let service = instance.service.fold();
        match instance.app() {
            Some(app) => labels.declared(labels.author(app, service), &app.service_ports),
            None => {
                let author = Label { app: service.text().clone(), service, ..Label::default() };
                labels.declared(author, &[])
            }
        }
    }

    pub fn by_app(defined: &DefinedApp) -> Declared {
        let pairs = defined.labels.pairs().iter();
        let labels = Labels::read(pairs.map(|(name, value)| (name.as_str(), value.as_str())));

        if labels.0.is_empty() {
            return Declared::default();
        }

        // Only instances get the requests of routes.
        let author = labels.author(&defined.app, defined.service.fold());
        Declared { is_protected: false, ..labels.declared(author, &defined.app.service_ports) }
    }
}

/// The hosts in `HAPROXY_{n}_VHOST`, without their ports. `apply` depends on this, so it is part of the format.
pub(crate) fn hosts_of_label(value: &str) -> impl Iterator<Item = Host> {
    let words = value.split(|found: char| found == ',' || found.is_whitespace());
    let without_ports = words.filter_map(|word| word.split(':').next());

    // A label has no wildcards, so one that looks like a wildcard serves nothing.
    without_ports.filter_map(|word| word.parse::<Host>().ok()).filter(|host| !host.is_wildcard())
}

/// The words that Marathon-LB reads as true.
fn is_true(value: &str) -> bool {
    ["true", "t", "yes", "y"].iter().any(|word| value.eq_ignore_ascii_case(word))
}
