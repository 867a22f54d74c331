//! Translates what a container registers about itself into addresses that work outside it.
//!
//! A program knows only its container: it names no address, `localhost`, or the container's own name or address, and the
//! port on which it listens. `endpoints` decides where clients reach that port, as it does for the source.

use crate::container::Container;
use crate::endpoints::{Port, endpoint};
use crate::follow::{read, unparsed};
use crate::{FACTORY, Rules, daemon};
use algorithms::sync::lock;
use gocompat::settings::Settings;
use integration::Setup;
use model::{Check, Instance, Text};
use net::docker::{Daemon, DockerError};
use rutter_core::BoxFuture;
use rutter_http::containers::Containers;
use rutter_http::problem::Problem;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;
use tracing::debug;

/// How long the daemon may take for a response. The client waits meanwhile.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The most bytes of a response of the daemon.
const MAX_RESPONSE: usize = 64 << 20;

/// A program can send its first request before the daemon lists its container.
const LOOKUPS: usize = 5;
const LOOKUP_PAUSE: Duration = Duration::from_millis(200);

/// Asks the daemon of the agent's first Docker source, or else the default daemon.
pub struct Translator(Mutex<Source>);

#[derive(Clone)]
struct Source {
    daemon: Result<Daemon, String>,
    rules: Rules,
}

impl Source {
    fn of(setup: &Setup) -> Source {
        let configured = setup.sources.iter().find(|it| it.factory.kind == FACTORY.kind);
        let settings =
            configured.map_or_else(|| Settings::defaults(FACTORY.keys), |it| it.settings.clone());

        let rules = Rules::new(&settings, setup.dns.node.as_str().into(), setup.advertise);
        Source { daemon: daemon(&settings), rules }
    }
}

impl Translator {
    pub fn new(setup: &Setup) -> Translator {
        Translator(Mutex::new(Source::of(setup)))
    }

    pub fn reconfigure(&self, setup: &Setup) {
        *lock(&self.0) = Source::of(setup);
    }
}

impl Containers for Translator {
    fn translate<'a>(
        &'a self,
        client: IpAddr,
        instance: Option<&'a mut Instance>,
        checks: &'a mut [Check],
    ) -> BoxFuture<'a, Result<(), Problem>> {
        Box::pin(async move {
            // A container in the host's network sees the same addresses as the agent.
            if net::host::is_own(client) {
                return Ok(());
            }

            let Source { daemon, rules } = lock(&self.0).clone();
            let daemon = daemon.map_err(Problem::Invalid)?;
            let found = find(&daemon, client).await.map_err(|error| {
                Problem::Invalid(format!(
                    "nothing was registered, because {daemon} does not say how the container is reached: {error}"
                ))
            })?;
            let Some(container) = found else {
                debug!(%client, "a registration is not translated, because no container has its address");
                return Ok(());
            };

            let inside = Inside { container: &container, address: client, rules: &rules };
            if let Some(instance) = instance {
                inside.translate_instance(instance).map_err(Problem::Bad)?;
            }
            for check in checks {
                inside.translate_check(check);
            }
            Ok(())
        })
    }
}

/// The running container with this address.
async fn find(daemon: &Daemon, address: IpAddr) -> Result<Option<Container>, DockerError> {
    for _ in 0..LOOKUPS {
        let list = read(daemon, &["containers", "json"], TIMEOUT, MAX_RESPONSE).await?;
        let list: Vec<serde_json::Value> = serde_json::from_slice(&list).map_err(unparsed)?;

        let listed = list.iter().find(|container| has_address(container, address));
        if let Some(id) = listed.and_then(|container| container["Id"].as_str()) {
            let inspection =
                read(daemon, &["containers", id, "json"], TIMEOUT, MAX_RESPONSE).await?;
            return Container::parse(&inspection).map(Some).map_err(unparsed);
        }
        tokio::time::sleep(LOOKUP_PAUSE).await;
    }
    Ok(None)
}

fn has_address(listed: &serde_json::Value, address: IpAddr) -> bool {
    let Some(networks) = listed["NetworkSettings"]["Networks"].as_object() else { return false };

    networks.values().any(|network| network["IPAddress"] == address.to_string())
}

/// The container from which a registration has come. Pure.
pub struct Inside<'c> {
    pub container: &'c Container,
    /// The address from which it has reached the agent.
    pub address: IpAddr,
    pub rules: &'c Rules,
}

impl Inside<'_> {
    /// Fails if no client could reach the instance.
    pub fn translate_instance(&self, instance: &mut Instance) -> Result<(), String> {
        let host = instance.address.as_str();
        if !self.is_itself(host) || !instance.socket_path.is_empty() {
            return Ok(());
        }

        let outside = match u16::try_from(instance.port) {
            Ok(0) | Err(_) => SocketAddr::new(self.rules.address, 0),
            Ok(port) => match self.outside(port, &[false, true]) {
                Some(outside) => outside,
                // The user may have routes to the containers.
                None if self.is_own_address(host) => return Ok(()),
                None => {
                    return Err(format!(
                        "nothing was registered, because other machines cannot reach port {port} of the container {}. \
                         Publish it with `-p {port}`, or add the container's network to `networks` of the Docker source",
                        self.container.name
                    ));
                }
            },
        };

        // An instance without an address follows its node to a new one.
        let is_at_node = outside.ip() == self.rules.address;
        let address = if is_at_node { Text::EMPTY } else { outside.ip().to_string().into() };
        if instance.address == address && instance.port == i64::from(outside.port()) {
            return Ok(());
        }

        // DNS prefers the tagged copies of the address.
        if let Some(mut tagged) = instance.tagged_addresses.take() {
            tagged.retain(|_, copy| copy.address != instance.address);
            instance.tagged_addresses = Some(tagged).filter(|tagged| !tagged.is_empty());
        }
        instance.address = address;
        instance.port = outside.port().into();
        Ok(())
    }

    pub fn translate_check(&self, check: &mut Check) {
        let Some(definition) = check.definition.as_deref_mut() else { return };

        if let Some(url) = self.translated_url(&definition.http) {
            definition.http = url.into();
        }
        for (target, is_udp) in [
            (&mut definition.tcp, false),
            (&mut definition.grpc, false),
            (&mut definition.h2ping, false),
            (&mut definition.udp, true),
        ] {
            if let Some(translated) = self.translated_target(target, None, is_udp) {
                *target = translated.into();
            }
        }
    }

    fn translated_url(&self, url: &str) -> Option<String> {
        let (scheme, rest) = url.split_once("://")?;
        let default_port = if scheme.eq_ignore_ascii_case("https") { 443 } else { 80 };

        Some(format!("{scheme}://{}", self.translated_target(rest, Some(default_port), false)?))
    }

    /// Translates `[USER@]HOST[:PORT][/REST]`; `None` if it does not lead to the container.
    fn translated_target(
        &self,
        target: &str,
        default_port: Option<u16>,
        is_udp: bool,
    ) -> Option<String> {
        let (authority, rest) = target.split_at(target.find(['/', '?']).unwrap_or(target.len()));
        let (user, place) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        let (host, port) = match place.rsplit_once(':') {
            Some((host, port)) if !place.ends_with(']') => (host, port.parse().ok()?),
            _ => (place, default_port?),
        };
        if !self.is_itself(host) {
            return None;
        }

        // The clients' way comes first, because another container may get this one's address. The agent also reaches a
        // port that is not published, such as one for health checks alone.
        let outside = self.outside(port, &[is_udp]).unwrap_or(SocketAddr::new(self.address, port));
        Some(format!("{user}{outside}{rest}"))
    }

    /// Where clients reach a port, by the first of these protocols that has a way.
    fn outside(&self, number: u16, udp_choices: &[bool]) -> Option<SocketAddr> {
        let reach = |port| endpoint(self.container, port, self.rules);
        let own = udp_choices.iter().find_map(|&is_udp| reach(Port { number, is_udp }));

        // The user may have told the program on which port it is published.
        let known = self.container.network_settings.ports.keys().filter_map(|it| Port::parse(it));
        own.or_else(|| known.filter_map(reach).find(|published| published.port() == number))
    }

    /// Whether a host means this container to the programs in it.
    fn is_itself(&self, host: &str) -> bool {
        if let Ok(ip) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
            return ip.is_loopback() || ip.is_unspecified() || self.is_own_address(host);
        }

        let Container { name, config, network_settings, .. } = self.container;
        let aliases = network_settings.networks.values().flat_map(|network| &network.aliases);
        let mut names = [name, &config.hostname].into_iter().chain(aliases);

        host.is_empty()
            || host.eq_ignore_ascii_case("localhost")
            || names.any(|name| name.eq_ignore_ascii_case(host))
    }

    fn is_own_address(&self, host: &str) -> bool {
        let host = host.trim_matches(['[', ']']);
        let mut networks = self.container.network_settings.networks.values();

        !host.is_empty() && networks.any(|network| network.ipv4 == host || network.ipv6 == host)
    }
}
