//! Converts a container to instances, one for each port that clients can reach: pure.
//!
//! Names and ids are Registrator's, so that clients find the same services after a move from it.

use super::attributes::{Attributes, OfPort, is_setting};
use super::container::{Container, ImageVariables};
use super::endpoints::{Port, endpoint};
use super::{Rules, checks};
use model::{Instance, Registration, Text, TextMap, is_sink_label};
use rutter_core::Finding;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// The most instances of a container. A range of published ports would otherwise fill the catalog.
const MAX_INSTANCES: usize = 256;
/// The most bytes that the instances of a container may copy from its labels and variables.
const MAX_COPIED: usize = 32 << 20;
/// The most bytes of a name or an id.
const MAX_NAME: usize = 255;
/// Consul's limits for the metadata of a service: pairs, bytes of a key, bytes of a value.
const MAX_META_PAIRS: usize = 64;
const MAX_META_KEY: usize = 128;
const MAX_META_VALUE: usize = 512;

/// The instances of a container, and what is wrong with it.
#[derive(Debug, Default)]
pub struct Converted {
    pub registrations: Vec<Registration>,
    pub diagnostics: Vec<Finding>,
    /// The ports that cannot be reached, with the service of the first.
    pub fault: Option<(Text, Finding)>,
    /// The services that are named after its image.
    pub named_by_image: Vec<Text>,
}

/// A port that becomes an instance.
pub struct Service<'c> {
    pub container: &'c Container,
    pub port: Port,
    pub endpoint: SocketAddr,
    pub attributes: OfPort<'c>,
}

/// The cause of all diagnostics about variables and labels.
pub const INVALID: &str = "label or variable is invalid";

/// Converts a container. `network` is the one whose network namespace it has: usually itself.
pub fn convert(container: &Container, network: &Container, rules: &Rules) -> Converted {
    let attributes = Attributes::of(&container.config);
    let ports = ports(container, &attributes);
    let mut converted = Converted::default();

    if ports.is_empty() && is_selected(&attributes, None, rules) {
        let detail = format!(
            "container {}: expose or publish one, or set SERVICE_IGNORE=true",
            container.name
        );
        converted.diagnostics.push(Finding::remark("container has no port", detail));
    }

    let mut report = |cause, what: String| {
        let detail = format!("container {}: {what}", container.name);
        converted.diagnostics.push(Finding::bad_input(cause, detail));
    };

    // As in Registrator, a port that is ignored counts too.
    let reachable = ports.iter().filter(|port| endpoint(network, **port, rules).is_some()).count();
    let mut selected = Vec::new();
    let mut unreachable = Vec::new();
    for port in ports {
        let name = attributes.get(Some(port.number), "name");
        let is_named = name.is_some_and(|name| name.is_of_port);
        match endpoint(network, port, rules) {
            _ if !is_selected(&attributes, Some(port.number), rules) => {}
            Some(endpoint) => selected.push((port, endpoint)),
            // Images expose ports that most users do not need.
            None if reachable > 0 && !is_named => {}
            None => unreachable.push((port.number.to_string(), name.map(|name| name.value))),
        }
    }

    converted.fault = unreachable.first().map(|(_, name)| {
        let ports = Vec::from_iter(unreachable.iter().map(|(port, _)| port.as_str())).join(", ");
        let fix = format!(
            "publish it on {}, add its network to `networks`, or set SERVICE_IGNORE=true",
            rules.address
        );
        let detail = format!("container {}: port {ports}: {fix}", container.name);
        (
            name.unwrap_or(default_name(container)).into(),
            // A container may have ports that are not meant for clients.
            Finding::remark("port cannot be reached", detail),
        )
    });

    // Each instance gets a copy of the common attributes, so large ones leave room for fewer instances.
    let most = (MAX_COPIED / attributes.common_size().max(1)).clamp(1, MAX_INSTANCES);
    if selected.len() > most {
        let mut what = format!("only the lowest {most} of {} are registered", selected.len());
        if most < MAX_INSTANCES {
            what.push_str(", because each repeats the labels and variables; shorten those");
        }
        report("container has too many ports", what);
        selected.truncate(most);
    }

    let mut errors = BTreeSet::new();
    let registrations = selected.into_iter().filter_map(|(port, endpoint)| {
        let attributes = attributes.of_port(port.number);
        let service = Service { container, port, endpoint, attributes };
        let instance = service.instance(reachable > 1, rules, &mut errors)?;
        if !service.attributes.contains_key("name") {
            converted.named_by_image.push(instance.service.as_str().into());
        }
        let checks = checks::of(&service, &instance.id, rules, &mut errors);
        Some(Registration { instance, checks, token: None })
    });
    let registrations = registrations.collect();
    errors.into_iter().for_each(|error| report(INVALID, error));
    Converted { registrations, ..converted }
}

/// Whether a port is to be registered. `None` asks about a container without ports.
fn is_selected(attributes: &Attributes<'_>, port: Option<u16>, rules: &Rules) -> bool {
    let is_ignored = attributes.get(port, "ignore").is_some_and(|ignore| ignore.is_on());
    !is_ignored && (attributes.get(port, "name").is_some() || !rules.is_explicit)
}

/// The ports that a container exposes or publishes, and those that only have a name.
fn ports(container: &Container, attributes: &Attributes<'_>) -> BTreeSet<Port> {
    let known =
        container.config.exposed_ports.keys().chain(container.network_settings.ports.keys());
    let mut ports: BTreeSet<Port> = known.filter_map(|port| Port::parse(port)).collect();
    for number in attributes.named_ports().filter(|number| *number > 0) {
        if !ports.contains(&Port { number, is_udp: true }) {
            ports.insert(Port { number, is_udp: false });
        }
    }
    ports
}

impl Service<'_> {
    /// The instance; `None` if its name or id is invalid. `has_siblings` is whether the container has more ports.
    fn instance(
        &self,
        has_siblings: bool,
        rules: &Rules,
        errors: &mut BTreeSet<String>,
    ) -> Option<Instance> {
        let name = self.attributes.get("name");
        let id = self.attributes.get("id");
        let wrong = [(name, "-_."), (id, "-_.:@")].into_iter().find_map(|(attribute, signs)| {
            let attribute = attribute.filter(|attribute| !is_name(attribute.value, signs))?;
            Some(attribute.error(&format!("use at most {MAX_NAME} letters, digits and `{signs}`")))
        });
        if let Some(error) = wrong {
            errors.insert(error);
            return None;
        }

        let Port { number, is_udp } = self.port;
        let mut service = name.map_or(default_name(self.container), |name| name.value).to_owned();
        if has_siblings && !name.is_some_and(|name| name.is_of_port) {
            service = format!("{service}-{number}");
        }

        let udp = if is_udp && (has_siblings || id.is_none()) { ":udp" } else { "" };
        let id = match id {
            Some(id) if id.is_of_port || !has_siblings => format!("{}{udp}", id.value),
            Some(id) => format!("{}:{number}{udp}", id.value),
            None => format!("{}:{}:{number}{udp}", rules.node, self.container.name),
        };

        let own_tags = self.attributes.get("tags").map(|tags| tags.list()).unwrap_or_default();
        let tags =
            own_tags.iter().chain(&rules.tags).map(String::as_str).chain(is_udp.then_some("udp"));
        let ip = Some(self.endpoint.ip()).filter(|ip| *ip != rules.address);
        Some(Instance {
            id: id.as_str().into(),
            service: service.as_str().into(),
            tags: tags.map(Text::new).collect(),
            address: ip.map_or(Text::EMPTY, |ip| ip.to_string().into()),
            port: self.endpoint.port().into(),
            meta: Some(self.meta(errors)).filter(|meta| !meta.is_empty()),
            ..Instance::default()
        })
    }

    /// The other attributes, and the labels for HAProxy and virtual IPs.
    fn meta(&self, errors: &mut BTreeSet<String>) -> TextMap {
        if self.container.config.image_env == ImageVariables::Hidden {
            errors.insert(
                "its variables are omitted from the metadata, because the daemon does not show which of them come from \
                 its image; allow `GET /images`, or use labels"
                    .to_owned(),
            );
        }

        // A port that nobody has named gets nothing from the environment.
        let takes_variables = self.attributes.contains_key("name");
        let others = self.attributes.iter().filter(|(name, attribute)| {
            !is_setting(name) && (attribute.is_label || takes_variables)
        });
        let others = others.map(|(name, attribute)| (name.as_str(), attribute.value));
        let labels = self.container.config.labels.iter().filter(|(name, _)| is_sink_label(name));

        let mut meta = TextMap::new();
        for (key, value) in
            others.chain(labels.map(|(name, value)| (name.as_str(), value.as_str())))
        {
            if meta.len() < MAX_META_PAIRS
                && key.len() <= MAX_META_KEY
                && value.len() <= MAX_META_VALUE
                && is_name(key, "-_")
            {
                meta.insert(key.into(), value.into());
            } else {
                errors.insert(format!(
                    "{key:?} is omitted: metadata has at most {MAX_META_PAIRS} keys of {MAX_META_KEY} letters, digits and `-_`, \
                     with values of {MAX_META_VALUE} bytes"
                ));
            }
        }
        meta
    }
}

fn is_name(text: &str, signs: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || signs.contains(letter);
    (1..=MAX_NAME).contains(&text.len()) && text.chars().all(is_allowed)
}

/// The image's name without its registry, path and tag; the container's name if it was started by the id of its image.
fn default_name(container: &Container) -> &str {
    let image = container.config.image.as_str();
    let is_id = image.starts_with("sha256:")
        || image.len() >= 12 && image.chars().all(|c| c.is_ascii_hexdigit());
    let name = image.rsplit('/').next().and_then(|last| last.split([':', '@']).next());
    name.filter(|name| !is_id && !name.is_empty()).unwrap_or(&container.name)
}

/// The container's image without its registry and its tag.
pub fn repository(container: &Container) -> &str {
    let image = container.config.image.as_str();
    let path = image
        .split_once('/')
        .filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost")
        .map_or(image, |(_, path)| path);
    path.trim_start_matches("library/").split([':', '@']).next().unwrap_or(path)
}
