//! How many servers of each backend are in which state. It is counted again only for the backends that change. Pure.

use super::state::{Mode, Running, Servers};
use crate::configuration::Configuration;
use imbl::OrdMap;
use sinks::ServerState;
use std::collections::HashSet;

/// The servers of a running HAProxy. A copy shares its memory.
#[derive(Debug, Clone, Default)]
pub struct ServerCounts(OrdMap<String, Counts>);

#[derive(Debug, Clone, Default)]
struct Counts {
    /// Whether the backend is that of an app or a route, and not one of the head.
    is_rendered: bool,
    up: usize,
    down: usize,
    draining: usize,
    in_maintenance: usize,
}

impl ServerCounts {
    pub fn new(running: &Running, configuration: &Configuration) -> ServerCounts {
        let rendered: HashSet<&String> = configuration.backends().map(|it| &it.name).collect();
        let backends = running.backends.iter();

        let counts = backends
            .map(|(name, servers)| (name.clone(), Counts::of(servers, rendered.contains(name))));
        ServerCounts(counts.collect())
    }

    pub fn count_again(&mut self, backend: &str, running: &Running) {
        if let Some(counts) = self.0.get_mut(backend)
            && let Some(servers) = running.backends.get(backend)
        {
            *counts = Counts::of(servers, counts.is_rendered);
        }
    }

    /// How many servers of a backend serve new clients.
    pub fn serving(&self, backend: &str) -> usize {
        self.0.get(backend).map_or(0, |counts| counts.up)
    }

    /// How many servers of apps and routes are in a state.
    pub fn total(&self, state: ServerState) -> usize {
        let rendered = self.0.values().filter(|counts| counts.is_rendered);

        rendered
            .map(|counts| match state {
                ServerState::Up => counts.up,
                ServerState::Down => counts.down,
                ServerState::Draining => counts.draining,
                ServerState::Maintenance => counts.in_maintenance,
            })
            .sum()
    }
}

impl Counts {
    fn of(servers: &Servers, is_rendered: bool) -> Counts {
        let mut counts = Counts { is_rendered, ..Counts::default() };

        for server in servers.values() {
            match server.mode {
                Mode::Ready if server.is_up => counts.up += 1,
                Mode::Ready => counts.down += 1,
                Mode::Draining => counts.draining += 1,
                Mode::Maintenance => counts.in_maintenance += 1,
            }
        }
        counts
    }
}
