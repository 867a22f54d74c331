//! Reads the `discovery.*` settings of a task. Its tags count before the Docker labels of its containers.

use super::documents::ContainerDefinition;
use super::settings::{Mode, Rules};
use super::task::Described;
use model::{Text, is_sink_label};
use std::num::NonZeroU16;

/// The tags of a task, and the labels of its first container that names a service, or else of all containers.
pub struct Labels<'d> {
    of: Described<'d>,
    /// Without the mode `label`, a task that an event has brought is registered before its tags are known.
    reads_tags: bool,
    naming_container: Option<&'d ContainerDefinition>,
}

/// A tag or label whose value cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LabelError {
    #[error("{key} must be {expected}, not {value:?}")]
    Invalid { key: &'static str, expected: &'static str, value: Text },
    #[error("SRV records need a port mapping or discovery.port")]
    SrvWithoutPort,
}

impl<'d> Labels<'d> {
    /// The labels of a task.
    pub fn of(of: Described<'d>, rules: &Rules) -> Labels<'d> {
        let reads_tags = rules.modes.contains(&Mode::Label);
        Labels { of, reads_tags, naming_container: container_with(of, "discovery.service") }
    }

    /// The value of a tag or label.
    pub fn get(&self, key: &str) -> Option<&'d Text> {
        if self.reads_tags
            && let Some(tag) = self.of.task.tags.get(key)
        {
            return Some(tag);
        }

        self.naming_container.or_else(|| container_with(self.of, key))?.labels.get(key)
    }

    /// Parses a value, if it is set.
    pub fn parse<T>(
        &self,
        key: &'static str,
        expected: &'static str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, LabelError> {
        let Some(value) = self.get(key) else { return Ok(None) };

        match parse(value) {
            Some(parsed) => Ok(Some(parsed)),
            None => Err(LabelError::Invalid { key, expected, value: value.clone() }),
        }
    }

    /// The container's port that `discovery.port` names.
    pub fn port(&self) -> Result<Option<u16>, LabelError> {
        self.parse("discovery.port", "a port", |text| text.parse().ok().map(NonZeroU16::get))
    }

    /// The container that `discovery.container` names, or else the container that carries the labels.
    pub fn container(&self) -> Option<&'d Text> {
        let carrier = self.naming_container.or_else(|| container_with(self.of, "discovery.port"));
        self.get("discovery.container").or(carrier.map(|container| &container.name))
    }
}

/// How clearly the labels of a container ask HAProxy or a virtual IP to publish it, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Publication {
    Unlabelled,
    /// It only selects the load balancers, which says nothing about a port.
    GroupOnly,
    Port,
}

impl Publication {
    /// Reads the Docker labels of a container.
    pub fn of(container: &ContainerDefinition) -> Publication {
        let mut publication = Publication::Unlabelled;
        for (key, _) in container.labels.iter().filter(|(key, _)| is_sink_label(key)) {
            if !key.eq_ignore_ascii_case("HAPROXY_GROUP") {
                return Publication::Port;
            }
            publication = Publication::GroupOnly;
        }
        publication
    }
}

fn container_with<'d>(of: Described<'d>, key: &str) -> Option<&'d ContainerDefinition> {
    of.definition.containers.iter().find(|container| container.labels.contains_key(key))
}
