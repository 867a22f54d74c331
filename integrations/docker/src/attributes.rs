//! The attributes of a container's services, from its variables and labels.
//!
//! | written | sets |
//! |---|---|
//! | `SERVICE_CHECK_HTTP`, or the label `rutter.check.http` | `check_http` for all ports |
//! | `SERVICE_80_CHECK_HTTP`, or the label `rutter.80.check.http` | `check_http` for port 80 |
//!
//! An attribute of a port overrides that of all ports, and a label overrides a variable. An empty value unsets it.
//!
//! Programs keep secrets in variables such as `SERVICE_KEY`. So a variable that rutter does not define is an attribute only
//! if its author, who is either the image or the container's creator, has also named the service in a variable.

use super::container::{Config, ImageVariables};
use model::{is_haproxy_label, is_sink_label};
use std::collections::BTreeMap;

/// How the names of variables and labels begin.
pub const PREFIX: &str = "SERVICE_";
/// The same for labels in Docker's style.
const LABEL_PREFIX: &str = "rutter.";

/// The memory that an attribute of a port needs in addition to its texts.
const ATTRIBUTE_OVERHEAD: usize = 128;

/// The port of an attribute, and its name in lower case.
type Key = (Option<u16>, String);

/// All attributes of a container.
pub struct Attributes<'c>(BTreeMap<Key, Attribute<'c>>);

/// One attribute.
#[derive(Debug, Clone, Copy)]
pub struct Attribute<'c> {
    /// The name of its variable or label.
    pub written: &'c str,
    pub value: &'c str,
    pub is_label: bool,
    /// Whether it is set for a single port.
    pub is_of_port: bool,
}

/// The attributes that apply to one port, by name.
pub type OfPort<'c> = BTreeMap<String, Attribute<'c>>;

impl<'c> Attributes<'c> {
    /// Reads those of a container.
    pub fn of(config: &'c Config) -> Attributes<'c> {
        let consent = Consent::of(config);
        let mut all = BTreeMap::new();

        for variable in &config.env {
            if let Some((key, attribute)) = of_variable(variable)
                && (is_defined(&key.1) || consent.covers(variable))
            {
                all.insert(key, attribute);
            }
        }

        all.extend(of_labels(config));
        Attributes(all)
    }

    /// One attribute of a port, or for `None` of all ports. Unlike [`Attributes::of_port`], this copies no others.
    pub fn get(&self, port: Option<u16>, name: &str) -> Option<Attribute<'c>> {
        let own = self.0.get(&(port, name.to_owned()));
        let attribute = own.or_else(|| self.0.get(&(None, name.to_owned())))?;
        (!attribute.value.is_empty()).then_some(*attribute)
    }

    /// The approximate memory that each instance needs for the attributes that apply to all ports.
    pub fn common_size(&self) -> usize {
        let common = self.0.iter().take_while(|((port, _), _)| port.is_none());
        let texts: usize = common
            .map(|((_, name), attribute)| ATTRIBUTE_OVERHEAD + name.len() + attribute.value.len())
            .sum();

        let tags = self.get(None, "tags").map_or(0, |tags| tags.value.split(',').count());
        texts + tags * size_of::<String>()
    }

    /// The attributes of a port.
    pub fn of_port(&self, port: u16) -> OfPort<'c> {
        // Those of all ports come first, and are replaced.
        let all = self.0.iter().filter(|((of, _), _)| of.is_none_or(|of| of == port));
        let mut all: OfPort<'c> =
            all.map(|((_, name), attribute)| (name.clone(), *attribute)).collect();
        all.retain(|_, attribute| !attribute.value.is_empty());
        all
    }

    /// The ports that have a name of their own.
    pub fn named_ports(&self) -> impl Iterator<Item = u16> {
        let names = self.0.iter().filter(|((_, name), is)| name == "name" && !is.value.is_empty());
        names.filter_map(|((port, _), _)| *port)
    }
}

/// Who has asked that their variables become metadata.
struct Consent<'c> {
    of_image: bool,
    of_creator: bool,
    image_env: &'c [String],
}

impl<'c> Consent<'c> {
    fn of(config: &'c Config) -> Consent<'c> {
        match &config.image_env {
            ImageVariables::Known(image_env) if is_named_by_variable(config) => Consent {
                of_image: image_env.iter().any(|variable| gives_name(variable)),
                of_creator: config.env.iter().any(|it| gives_name(it) && !image_env.contains(it)),
                image_env,
            },
            _ => Consent { of_image: false, of_creator: false, image_env: &[] },
        }
    }

    fn covers(&self, variable: &String) -> bool {
        if self.image_env.contains(variable) { self.of_image } else { self.of_creator }
    }
}

/// Whether a container's attributes depend on which of its variables come from its image.
pub fn depend_on_image(config: &Config) -> bool {
    let mut variables = config.env.iter().filter_map(|variable| of_variable(variable));

    is_named_by_variable(config) && variables.any(|((_, name), _)| !is_defined(&name))
}

/// Beside a label with the name, a variable `SERVICE_NAME` is likely the program's own setting.
fn is_named_by_variable(config: &Config) -> bool {
    let has_label = of_labels(config).any(|((_, name), _)| name == "name");

    !has_label && config.env.iter().any(|variable| gives_name(variable))
}

fn gives_name(variable: &str) -> bool {
    of_variable(variable).is_some_and(|((_, name), it)| name == "name" && !it.value.is_empty())
}

/// Whether an attribute describes the instance or its check, and so is no metadata.
pub fn is_setting(name: &str) -> bool {
    matches!(name, "name" | "id" | "tags" | "ignore") || name.starts_with("check_")
}

/// Whether rutter gives this attribute a meaning. To drop one could serve an instance without its check or its password.
fn is_defined(name: &str) -> bool {
    if is_haproxy_label(name) {
        // `SERVICE_HAPROXY_PASSWORD` is none of them.
        let word = name.split('_').nth(1).unwrap_or_default();
        return matches!(word, "group" | "deployment") || word.parse::<u16>().is_ok();
    }

    is_setting(name) || is_sink_label(name)
}

fn of_variable(variable: &str) -> Option<(Key, Attribute<'_>)> {
    let (written, value) = variable.split_once('=')?;
    let key = key(written)?;

    let attribute = Attribute { written, value, is_label: false, is_of_port: key.0.is_some() };
    Some((key, attribute))
}

fn of_labels(config: &Config) -> impl Iterator<Item = (Key, Attribute<'_>)> {
    config.labels.iter().filter_map(|(written, value)| {
        let key = key(written)?;

        let attribute = Attribute { written, value, is_label: true, is_of_port: key.0.is_some() };
        Some((key, attribute))
    })
}

/// `None` if a variable or label with this name is no attribute.
fn key(written: &str) -> Option<Key> {
    let name = match written.strip_prefix(LABEL_PREFIX) {
        Some(dotted) => dotted.replace('.', "_").to_lowercase(),
        None => written.strip_prefix(PREFIX)?.to_lowercase(),
    };

    if let Some((port, rest)) = name.split_once('_')
        && let Ok(port) = port.parse()
    {
        return Some((Some(port), rest.to_owned()));
    }
    Some((None, name))
}

impl Attribute<'_> {
    /// The text of an error in it. That reaches the catalog, so it does not quote a variable, which may be a secret.
    pub fn error(&self, why: &str) -> String {
        if self.is_label {
            format!("{}={:?}: {why}", self.written, self.value)
        } else {
            format!("variable {}: {why}", self.written)
        }
    }

    /// Whether it switches something on. As in Registrator any text does, but not one that means "false".
    pub fn is_on(&self) -> bool {
        gocompat::number::parse_bool(self.value).unwrap_or(true)
    }

    /// Its words, which commas separate unless a backslash precedes them.
    pub fn list(&self) -> Vec<String> {
        let escaped = self.value.replace("\\,", "\0");
        let words = escaped.split(',').map(str::trim).filter(|word| !word.is_empty());
        words.map(|word| word.replace('\0', ",")).collect()
    }
}
