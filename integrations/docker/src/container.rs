//! What the daemon reports of a container, as far as instances depend on it.
//!
//! Go writes `null` for empty lists and maps, and versions of Docker differ in their fields, so all are optional.
//!
//! Source: Docker Engine API, "Inspect a container".

use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;

/// The most bytes of the output of a failed `HEALTHCHECK` that are kept.
const MAX_OUTPUT: usize = 4096;

const STARTING: &str = "starting";

/// A container.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Container {
    pub id: String,
    pub name: String,
    /// The id of its image.
    pub image: String,
    /// In RFC 3339 and UTC.
    pub created: String,
    #[serde(deserialize_with = "or_default")]
    pub state: State,
    #[serde(deserialize_with = "or_default")]
    pub config: Config,
    #[serde(deserialize_with = "or_default")]
    pub host_config: HostConfig,
    #[serde(deserialize_with = "or_default")]
    pub network_settings: NetworkSettings,
}

/// Whether it runs and is healthy.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct State {
    pub running: bool,
    pub paused: bool,
    pub restarting: bool,
    pub health: Option<Health>,
    /// Its name in Podman before 4.0.
    healthcheck: Option<Health>,
}

/// The result of its `HEALTHCHECK`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Health {
    /// `starting`, `healthy`, `unhealthy` or `none`.
    pub status: String,
    #[serde(deserialize_with = "or_default")]
    pub log: Vec<HealthRun>,
}

/// One run of its `HEALTHCHECK`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HealthRun {
    pub output: String,
}

/// What its image and its creator configured.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Config {
    pub image: String,
    pub hostname: String,
    pub healthcheck: Option<HealthDefinition>,
    #[serde(deserialize_with = "or_default")]
    pub env: Vec<String>,
    /// What its image has contributed to `env`. The daemon reports that only for the image.
    #[serde(skip)]
    pub image_env: ImageVariables,
    #[serde(deserialize_with = "or_default")]
    pub labels: BTreeMap<String, String>,
    /// By `80/tcp`.
    #[serde(deserialize_with = "or_default")]
    pub exposed_ports: BTreeMap<String, serde_json::Value>,
}

/// The variables of a container's image.
#[derive(Debug, Clone, PartialEq)]
pub enum ImageVariables {
    /// Those that may be attributes, as `NAME=VALUE`. They are read only if that makes a difference.
    Known(Vec<String>),
    /// The daemon does not show the image.
    Hidden,
}

impl Default for ImageVariables {
    fn default() -> ImageVariables {
        ImageVariables::Known(Vec::new())
    }
}

impl ImageVariables {
    /// Parses the inspection of an image.
    pub fn parse(json: &[u8]) -> serde_json::Result<ImageVariables> {
        #[derive(Deserialize)]
        struct Image {
            #[serde(rename = "Config", default, deserialize_with = "or_default")]
            config: Config,
        }

        let mut variables = serde_json::from_slice::<Image>(json)?.config.env;
        variables.retain(|variable| variable.starts_with(super::attributes::PREFIX));
        Ok(ImageVariables::Known(variables))
    }
}

/// Its `HEALTHCHECK`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HealthDefinition {
    /// `NONE`, `CMD` or `CMD-SHELL`, and the arguments.
    #[serde(deserialize_with = "or_default")]
    test: Vec<String>,
}

/// How it is attached to its host.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HostConfig {
    /// `host`, `container:ID`, or the name of a network.
    pub network_mode: String,
}

/// Its ports and addresses.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NetworkSettings {
    /// Where each port is published, by `80/tcp`.
    #[serde(deserialize_with = "or_default")]
    pub ports: BTreeMap<String, Option<Vec<Binding>>>,
    #[serde(deserialize_with = "or_default")]
    pub networks: BTreeMap<String, Attachment>,
}

/// A port of the host that leads to the container.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Binding {
    pub host_ip: String,
    pub host_port: String,
}

/// Its addresses in a network; empty if it has none.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Attachment {
    #[serde(rename = "IPAddress")]
    pub ipv4: String,
    #[serde(rename = "IPPrefixLen")]
    pub ipv4_prefix: u8,
    #[serde(rename = "GlobalIPv6Address")]
    pub ipv6: String,
    #[serde(rename = "GlobalIPv6PrefixLen")]
    pub ipv6_prefix: u8,
    /// The container's further names there, such as the name of its service in Compose.
    #[serde(rename = "Aliases", deserialize_with = "or_default")]
    pub aliases: Vec<String>,
}

impl Container {
    /// Parses a response, and drops what does not matter: other variables, which may be secrets, and old results of
    /// the `HEALTHCHECK`, which would look like changes.
    pub fn parse(json: &[u8]) -> serde_json::Result<Container> {
        let mut container: Container = serde_json::from_slice(json)?;
        if container.id.is_empty() {
            return Err(serde::de::Error::missing_field("Id"));
        }

        container.name = container.name.trim_start_matches('/').to_owned();
        container.config.env.retain(|variable| variable.starts_with(super::attributes::PREFIX));

        let state = &mut container.state;
        let defined = container.config.healthcheck.take().unwrap_or_default();
        // Podman may have no status before the first run.
        let first = defined
            .test
            .first()
            .filter(|kind| *kind != "NONE")
            .map(|_| Health { status: STARTING.to_owned(), log: Vec::new() });
        state.health = state
            .health
            .take()
            .or(state.healthcheck.take())
            .filter(|it| !it.status.is_empty())
            .or(first);

        if let Some(health) = &mut container.state.health {
            let last = health.log.pop();
            health.log =
                if health.status == "unhealthy" { Vec::from_iter(last) } else { Vec::new() };
            for HealthRun { output } in &mut health.log {
                output.truncate(output.floor_char_boundary(MAX_OUTPUT));
            }
        }

        Ok(container)
    }

    /// Whether its `HEALTHCHECK` has no result yet.
    pub fn is_starting(&self) -> bool {
        self.state.health.as_ref().is_some_and(|it| it.status == STARTING)
    }

    /// Whether its process exists. Docker also reports one that waits for its restart as running.
    pub fn is_running(&self) -> bool {
        self.state.running && !self.state.restarting
    }
}

fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}
