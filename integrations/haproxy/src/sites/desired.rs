//! What the routes ask of HTTPS, and what the sink knows of HAProxy's ports. Pure.

use super::store::REDIRECTED;
use crate::plan::lookup_key;
use crate::process::Omissions;
use crate::render::sites::{self, SharedPort};
use crate::routes::{Placed, Placement};
use crate::settings::Options;
use model::route::{Group, Host, RouteName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The value for a path that is not redirected, although a shorter path of its host may be.
const NOT_REDIRECTED: &str = "http";

/// The state of HTTPS that the last view asks for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DesiredState {
    /// The worker that has last responded. Another one has lost what was not on disk.
    pub worker: Option<u32>,
    /// `None` until this agent has loaded or adopted HAProxy.
    pub ports: Option<Ports>,
    /// The routes with HTTPS that this load balancer serves, each with its group.
    pub secured: BTreeMap<RouteName, Option<Group>>,
    /// The other routes of the same hosts.
    plain: Vec<RouteName>,
}

/// The shared ports of the running HAProxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ports {
    pub is_http_open: bool,
    pub is_https_open: bool,
    /// Why the HTTPS port cannot be opened, even with a certificate.
    pub https_obstacle: Option<String>,
    /// See [`sites::lack_of_place`].
    pub lack_of_place: Option<&'static str>,
    /// The operator's files and directories for that port.
    pub own_certificates: Vec<String>,
}

impl DesiredState {
    pub fn new(
        routes: &[Arc<Placed>],
        options: &Options,
        omissions: Option<&Omissions>,
        worker: Option<u32>,
    ) -> DesiredState {
        let is_secured =
            |it: &&Arc<Placed>| it.is_https && matches!(it.placement, Placement::Lane { .. });
        let secured: BTreeMap<RouteName, Option<Group>> = routes
            .iter()
            .filter(is_secured)
            .map(|it| (it.name.clone(), it.group.clone()))
            .collect();

        let hosts: BTreeSet<&Host> = secured.keys().filter_map(RouteName::host).collect();
        let is_plain = |name: &&RouteName| {
            name.host().is_some_and(|host| hosts.contains(host)) && !secured.contains_key(*name)
        };
        let plain = routes.iter().map(|it| &it.name).filter(is_plain).cloned().collect();

        let ports = omissions.map(|omissions| Ports::new(options, omissions));
        DesiredState { worker, ports, secured, plain }
    }

    /// The map of redirects, which has only the hosts with a certificate.
    pub fn redirects(&self, has_certificate: impl Fn(&Host) -> bool) -> BTreeMap<String, String> {
        let secured = self.secured.keys().map(|name| (name, REDIRECTED));
        let plain = self.plain.iter().map(|name| (name, NOT_REDIRECTED));

        let all =
            secured.chain(plain).filter(|(name, _)| name.host().is_some_and(&has_certificate));
        all.map(|(name, value)| (lookup_key(name), value.to_owned())).collect()
    }

    /// The routes that ask for HTTPS in only one of both.
    pub fn changed_redirects(&self, before: &DesiredState) -> Vec<RouteName> {
        let set = self.secured.keys().filter(|name| !before.secured.contains_key(*name));
        let cleared = before.secured.keys().filter(|name| !self.secured.contains_key(*name));

        set.chain(cleared).cloned().collect()
    }
}

impl Ports {
    fn new(options: &Options, omissions: &Omissions) -> Ports {
        let http = SharedPort::http(&options.router);
        let https = SharedPort::https(&options.router);
        let obstacle = omissions.blocked.get(&https.address);

        Ports {
            is_http_open: !omissions.closed.contains(&http.address),
            is_https_open: !omissions.closed.contains(&https.address)
                && !options.router.passes_tls_on(),
            https_obstacle: obstacle.map(|reason| format!("{}: {reason}", https.address)),
            lack_of_place: sites::lack_of_place(options),
            own_certificates: [https.certificates, options.router.ssl_certs.clone()].concat(),
        }
    }
}
