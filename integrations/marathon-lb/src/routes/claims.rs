//! Which app has a port, a host or a name that several apps want.

use super::super::app::App;
use super::super::route::LabelRoute;
use super::plan::Plan;
use crate::Options;
use crate::diagnostic::EdgeDiagnostic;
use crate::templates::lines::{arguments, unquoted};
use model::Text;
use rutter_core::Finding;
use sinks::ports::{Denial, Owners};
use std::collections::{HashMap, HashSet};
use std::net::{Ipv4Addr, SocketAddr};

/// What only one app can have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Claim {
    /// A port that is opened at an address.
    Port(u16, String),
    /// The requests for a host, followed by the path if they are restricted to one.
    Host(String),
    /// The name of a backend.
    Name(String),
}

impl Claim {
    /// The ports that a route opens. HAProxy would share one with another app without a word.
    fn ports(route: &LabelRoute) -> Vec<Claim> {
        let own = format!("{}:{}", route.claimed_address(), route.port);
        let mut binds =
            Vec::from_iter((!route.templates.contains_key("FRONTEND_HEAD")).then_some(own));
        // servicerouter's redirect is meant to open port 80 again.
        for (_, text) in route.templates.iter().filter(|(name, _)| !name.contains("REDIRECT")) {
            let text = text
                .replace("{bindAddr}", route.claimed_address())
                .replace("{servicePort}", &route.port.to_string());
            binds.extend(
                arguments(&text.replace('{', " {"), "bind")
                    .filter_map(|it| it.split_whitespace().next().map(unquoted)),
            );
        }
        let claim = |bind: &str| {
            let (address, port) = bind.rsplit_once(':')?;
            let (first, last) = port.split_once('-').unwrap_or((port, port));
            let address = address.to_owned();
            Some(
                (first.parse::<u16>().ok()?.max(1)..=last.parse().ok()?)
                    .map(move |port| Claim::Port(port, address.clone())),
            )
        };
        binds.iter().flat_map(|it| it.split(',')).filter_map(claim).flatten().collect()
    }

    /// Why the owners of the machine's ports do not let an app have this.
    pub(super) fn denial(&self, app: &str, owners: &Owners) -> Option<Denial> {
        let Claim::Port(port, host) = self else { return None };

        // A name can stand for any address.
        let ip = sinks::outside::hosts::address(host).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        owners.denial(SocketAddr::new(ip, *port), app)
    }

    /// The requests for a host.
    pub(super) fn host(host: &str, path: Option<&str>) -> Claim {
        let path = path.map(|path| format!(" {path}")).unwrap_or_default();
        Claim::Host(format!("{host}{path}"))
    }
}

/// Everything that a plan claims, with the index of the port that needs it.
pub fn claims_of(plan: &Plan<'_>, options: &Options) -> Vec<(Claim, usize)> {
    let mut claims = Vec::with_capacity(3 * plan.ports.len());
    for route in plan.ports.iter().map(|port| &port.route) {
        claims.extend(Claim::ports(route).into_iter().map(|claim| (claim, route.index)));
        if options.bind_http_https {
            let path = route.path.as_deref();
            claims.extend(route.host_names().map(|host| (Claim::host(host, path), route.index)));
        }
        claims.push((Claim::Name(route.backend.clone()), route.index));
        let named = route
            .templates
            .values()
            .flat_map(|text| arguments(text, "backend"))
            .filter(|name| !name.contains('{'));
        claims.extend(named.map(|name| (Claim::Name(unquoted(name)), route.index)));
    }
    claims
}

/// The end of a diagnostic about a port that a template may have opened.
pub fn label_with_bind(plan: &Plan<'_>) -> Option<String> {
    plan.ports.iter().find_map(|port| {
        let (name, _) = port
            .route
            .templates
            .iter()
            .find(|(_, text)| arguments(text, "bind").next().is_some())?;
        Some(format!(", or change the `bind` in {}", port.route.label(name)))
    })
}

/// Who has something.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Holder {
    App(Text),
    /// HAProxy's shared ports, or the agent.
    Reserved(&'static str),
}

/// Who has what.
#[derive(Debug)]
pub struct Holders<'o> {
    owners: &'o Owners,
    ports: HashMap<u16, Vec<(String, Holder)>>,
    others: HashMap<Claim, Text>,
    /// Whether several apps may have a port or host, as in Marathon-LB.
    may_share: bool,
    /// The name of the app for each id that stands for one of its variants.
    variants: HashMap<Text, Text>,
    /// The values of `variants`.
    apps_with_variants: HashSet<Text>,
}

impl<'o> Holders<'o> {
    /// The ports that no app can have.
    pub fn new(options: &Options, owners: &'o Owners, apps: usize) -> Holders<'o> {
        let mut holders = Holders {
            owners,
            ports: HashMap::with_capacity(apps),
            others: HashMap::with_capacity(2 * apps),
            may_share: options.is_standalone(),
            variants: HashMap::new(),
            apps_with_variants: HashSet::new(),
        };
        let shared = [&options.http_bind, &options.https_bind];
        let shared = if options.bind_http_https { &shared[..] } else { &[] };
        let own = [&options.appid_bind, &options.admin_bind];
        for bind in shared.iter().chain(&own).flat_map(|binds| binds.split(',')) {
            let Some((address, port)) = bind.trim().rsplit_once(':') else { continue };
            let Ok(port) = port.parse() else { continue };
            let holder = Holder::Reserved("the shared ports of the router");
            holders.ports.entry(port).or_default().push((address.to_owned(), holder));
        }
        if let Some(http) = options.http {
            let address = match http.ip() {
                ip if ip.is_ipv6() => format!("[{ip}]"),
                ip => ip.to_string(),
            };
            let holder = Holder::Reserved("this agent");
            holders.ports.entry(http.port()).or_default().push((address, holder));
        }
        holders
    }

    /// Notes which app this one is a variant of, if any.
    pub(super) fn add_variant(&mut self, app: &App) {
        if let Some(name) = &app.variant_of {
            self.variants.insert(app.id.clone(), name.clone());
            self.apps_with_variants.insert(name.clone());
        }
    }

    pub(super) fn has_variants(&self, name: &Text) -> bool {
        self.apps_with_variants.contains(name)
    }

    /// Whether the claim belongs to another variant of the same app.
    pub(super) fn sibling_has(&self, app: &App, claim: &Claim) -> bool {
        match self.other_holder(&app.id, claim) {
            Some(Holder::App(holder)) => self.name_of(&holder) == app.name().as_str(),
            _ => false,
        }
    }

    /// The id by which users know the app with this id.
    fn name_of<'n>(&'n self, app: &'n str) -> &'n str {
        self.variants.get(app).map_or(app, Text::as_str)
    }

    /// Why the owners of the machine's ports do not let an app have a claim.
    fn denial(&self, app: &str, claim: &Claim) -> Option<Denial> {
        claim.denial(self.name_of(app), self.owners)
    }

    /// Whether an app may have this port, and nobody has it at an address that overlaps.
    pub(super) fn is_free(&self, app: &str, port: u16, address: &str) -> bool {
        self.holders_of_port(port, address).next().is_none()
            && self.denial(app, &Claim::Port(port, address.to_owned())).is_none()
    }

    /// Why a route of the catalog cannot have a port at all addresses. The text names no service.
    pub fn obstacle(&self, port: u16) -> Option<String> {
        if let Some(Holder::Reserved(user)) = self.holders_of_port(port, "*").next() {
            return Some(format!("port {port} belongs to {user}; choose another port"));
        }

        let denial =
            self.owners.denial_of_route(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))?;
        Some(denial.reason_without_names(port))
    }

    /// Why this machine has no room for the route's own port. A clash with a reservation or with the router's settings
    /// is a mistake in the app instead, which [`Holders::conflict`] finds.
    pub(super) fn unavailable(&self, route: &LabelRoute) -> Option<Finding> {
        let own = Claim::ports(route)
            .into_iter()
            .filter(|claim| matches!(claim, Claim::Port(port, _) if *port == route.port));
        let mut uncontested = own.filter(|claim| self.other_holder(&route.app, claim).is_none());

        match uncontested.find_map(|claim| self.denial(&route.app, &claim))? {
            Denial::Reserved(_) => None,
            denial => Some(denial.finding(route.port)),
        }
    }

    fn holders_of_port(&self, port: u16, address: &str) -> impl Iterator<Item = &Holder> {
        let holders = self.ports.get(&port).into_iter().flatten();
        holders.filter(|(other, _)| overlaps(address, other)).map(|(_, holder)| holder)
    }

    /// Gives an app what it claims, unless someone else has it.
    pub(super) fn give(&mut self, app: &Text, claim: &Claim) {
        if self.other_holder(app, claim).is_some() || self.denial(app, claim).is_some() {
            return;
        }
        match claim {
            Claim::Port(port, address) => {
                let holder = (address.clone(), Holder::App(app.clone()));
                self.ports.entry(*port).or_default().push(holder);
            }
            other => {
                self.others.insert(other.clone(), app.clone());
            }
        }
    }

    /// The first of the claims that someone else has, and a diagnostic about it.
    pub(super) fn conflict<'c>(
        &self,
        app: &Text,
        claims: &'c [(Claim, usize)],
    ) -> Option<(&'c Claim, Finding)> {
        claims.iter().find_map(|(claim, index)| {
            let Some(holder) = self.other_holder(app, claim) else {
                let Claim::Port(port, _) = claim else { return None };
                return Some((claim, self.denial(app, claim)?.finding(*port)));
            };

            (!self.is_shared(claim, &holder))
                .then(|| (claim, self.diagnostic(claim, *index, &holder)))
        })
    }

    /// The first of the claims that the app gets although another one has it too, as a diagnostic.
    pub(super) fn shared(&self, app: &Text, claims: &[(Claim, usize)]) -> Option<EdgeDiagnostic> {
        if !self.may_share {
            return None;
        }

        claims.iter().find_map(|(claim, index)| {
            let Finding { cause, detail, .. } =
                self.diagnostic(claim, *index, &self.other_holder(app, claim)?);
            let result = match claim {
                Claim::Port(..) => "each connection goes to one of them at random",
                _ => "the one with the higher weight gets all requests, else the first by id",
            };
            Some(EdgeDiagnostic::of_app(app, cause, format_args!("{detail}; until then {result}")))
        })
    }

    fn other_holder(&self, app: &Text, claim: &Claim) -> Option<Holder> {
        let is_other = |holder: &Holder| !matches!(holder, Holder::App(own) if own == app);
        match claim {
            Claim::Port(port, address) => {
                self.holders_of_port(*port, address).find(|holder| is_other(holder)).cloned()
            }
            other => self.others.get(other).cloned().map(Holder::App).filter(is_other),
        }
    }

    fn diagnostic(&self, claim: &Claim, index: usize, holder: &Holder) -> Finding {
        let holder = match holder {
            Holder::App(app) => format!("app {}", self.name_of(app).escape_debug()),
            Holder::Reserved(what) => (*what).to_owned(),
        };

        taken(claim, index, &holder)
    }

    fn is_shared(&self, claim: &Claim, holder: &Holder) -> bool {
        self.may_share && matches!(holder, Holder::App(_)) && !matches!(claim, Claim::Name(_))
    }
}

/// Whether a socket at one address would also get connections for the other.
fn overlaps(one: &str, other: &str) -> bool {
    // A name can stand for any address.
    let is_any = |host| sinks::outside::hosts::address(host).is_none_or(|ip| ip.is_unspecified());
    one == other || is_any(one) || is_any(other)
}

/// The finding that the port with this index claims what `holder` has.
pub fn taken(claim: &Claim, index: usize, holder: &str) -> Finding {
    let (cause, detail) = match claim {
        Claim::Port(port, _) => (
            "port belongs to another",
            format!("port {port} belongs to {holder}; set HAPROXY_{index}_PORT to another one"),
        ),
        Claim::Host(host) => (
            "host belongs to another app",
            format!(
                "label HAPROXY_{index}_VHOST: {} belongs to {holder}; use another host or path",
                host.escape_debug()
            ),
        ),
        Claim::Name(name) => (
            "name belongs to another app",
            format!("its backend has the same name, {name}, as that of {holder}; rename one"),
        ),
    };
    Finding::bad_input(cause, detail)
}
