//! `source "docker"`: the running containers of this node's Docker daemon, by the conventions of Registrator.
//!
//! | file | does |
//! |---|---|
//! | `events` | reads the daemon's events |
//! | `follow` | lists the containers, and inspects those that lists and events name |
//! | `known` | keeps the containers, and makes the set of all their instances |
//! | `container` | parses what the daemon reports of a container |
//! | `attributes` | reads its `SERVICE_*` variables and labels |
//! | `endpoints` | decides at which address and port it is reached |
//! | `instances`, `checks` | convert it to instances with checks |
//! | `bridge` | the block `containers`, with which containers reach the agent |
//! | `token_file` | keeps the token that they mount |
//! | `self_registration` | translates the addresses that they register |
//!
//! Decision 0023.

mod attributes;
mod bridge;
mod checks;
mod container;
mod endpoints;
mod events;
mod follow;
mod instances;
mod known;
mod self_registration;
mod token_file;

use follow::Containers;
use gocompat::settings::{Key, Settings};
use integration::{ConfigError, Integration};
use model::NodeName;
use net::docker::Daemon;
use rutter_core::Source;
use sources::tokens::TOKEN;
use sources::{Scope, SourceFactory, Tools};
use std::net::IpAddr;
use std::time::Duration;

const HOST: Key = Key::text_or(
    "host",
    "the daemon, as `unix://PATH` or `tcp://HOST:PORT`, instead of that of `DOCKER_HOST` or `/var/run/docker.sock`",
    "",
);
const NETWORKS: Key = Key::texts_or(
    "networks",
    "Docker networks in which clients reach containers directly, the preferred one first; `*` is any",
    &[],
);
const EXPLICIT: Key =
    Key::truth("explicit", "whether only ports with a `SERVICE_NAME` become instances", true);
const TAGS: Key = Key::texts_or("tags", "tags that all instances get", &[]);
const HOST_SCRIPTS: Key = Key::truth(
    "host_scripts",
    "whether `SERVICE_CHECK_SCRIPT` is run, which lets every image run programs as the agent",
    false,
);
const INTERVAL: Key = Key::duration(
    "interval",
    "how often all containers are read again, in case an event was missed",
    Duration::from_secs(30),
    Duration::from_secs(1),
    Duration::from_secs(3600),
);
const TIMEOUT: Key = Key::duration(
    "timeout",
    "how long the daemon may take for a response",
    Duration::from_secs(10),
    Duration::from_secs(1),
    Duration::from_secs(300),
);

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    sources: &[FACTORY],
    block: Some(bridge::BLOCK),
    extension: bridge::extension,
    ..Integration::new("docker")
};

/// The source.
const FACTORY: SourceFactory = SourceFactory {
    kind: "docker",
    about: "the containers of a Docker daemon",
    scope: Scope::Node,
    stale_after: None,
    holds: &[],
    keys: &[HOST, NETWORKS, EXPLICIT, TAGS, HOST_SCRIPTS, INTERVAL, TIMEOUT, TOKEN],
    check: |settings| ConfigError::each(daemon(settings).err()),
    open,
};

/// How containers become instances.
#[derive(Debug, Clone)]
struct Rules {
    node: NodeName,
    /// The address that the node advertises.
    address: IpAddr,
    networks: Vec<String>,
    is_explicit: bool,
    tags: Vec<String>,
    runs_host_scripts: bool,
    /// Whether the agent's Docker checks use the daemon of this source.
    is_daemon_of_checks: bool,
}

impl Rules {
    fn new(settings: &Settings, node: NodeName, address: IpAddr) -> Rules {
        let daemons = Daemon::from_environment().ok().zip(daemon(settings).ok());

        Rules {
            node,
            address,
            networks: settings.texts(&NETWORKS).to_vec(),
            is_explicit: settings.truth(&EXPLICIT),
            tags: settings.texts(&TAGS).to_vec(),
            runs_host_scripts: settings.truth(&HOST_SCRIPTS),
            is_daemon_of_checks: daemons.is_some_and(|(of_checks, own)| is_same(&of_checks, &own)),
        }
    }
}

fn daemon(settings: &Settings) -> Result<Daemon, String> {
    match settings.text(&HOST) {
        "" => Daemon::from_environment().map_err(|error| error.to_string()),
        host => Daemon::parse(host).map_err(|why| format!("host: {why}")),
    }
}

fn open(settings: &Settings, tools: Tools) -> Box<dyn Source> {
    let daemon = daemon(settings).expect("the settings were checked");
    let rules = Rules::new(settings, tools.node, tools.address);
    let interval = settings.duration(&INTERVAL);
    let timeout = settings.duration(&TIMEOUT);
    Box::new(Containers { daemon, rules, interval, timeout })
}

/// Whether two addresses are those of one daemon. `/var/run` is a link to `/run`.
fn is_same(one: &Daemon, other: &Daemon) -> bool {
    let shown = |daemon: &Daemon| daemon.to_string().replace("///var/run/", "///run/");
    shown(one) == shown(other)
}

#[cfg(test)]
mod tests;
