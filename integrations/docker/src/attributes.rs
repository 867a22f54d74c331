//! The attributes of a container's services, from its variables and labels.
//!
//! | written | sets |
//! |---|---|
//! | `SERVICE_CHECK_HTTP`, or the label `rutter.check.http` | `check_http` for all ports |
//! | `SERVICE_80_CHECK_HTTP`, or the label `rutter.80.check.http` | `check_http` for port 80 |
//!
//! An attribute of a port overrides that of all ports, and a label overrides a variable. An empty value unsets it.

use super::container::Config;
use std::collections::BTreeMap;

/// How the names of variables and labels begin.
pub const PREFIX: &str = "SERVICE_";
/// The same for labels in Docker's style.
const LABEL_PREFIX: &str = "rutter.";

/// The memory that an attribute of a port needs in addition to its texts.
const ATTRIBUTE_OVERHEAD: usize = 128;

/// All attributes of a container, by port and name in lower case.
pub struct Attributes<'c>(BTreeMap<(Option<u16>, String), Attribute<'c>>);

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
        let variables = config.env.iter().filter_map(|variable| variable.split_once('='));
        let variables = variables.map(|(name, value)| (name, value, false));
        let labels =
            config.labels.iter().map(|(name, value)| (name.as_str(), value.as_str(), true));
        let all = variables.chain(labels).filter_map(|(written, value, is_label)| {
            let name = match written.strip_prefix(LABEL_PREFIX) {
                Some(dotted) => dotted.replace('.', "_").to_lowercase(),
                None => written.strip_prefix(PREFIX)?.to_lowercase(),
            };
            let of_port = name.split_once('_');
            let of_port =
                of_port.and_then(|(port, name)| Some((Some(port.parse().ok()?), name.to_owned())));
            let attribute = Attribute { written, value, is_label, is_of_port: of_port.is_some() };
            Some((of_port.unwrap_or((None, name)), attribute))
        });
        Attributes(all.collect())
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

impl Attribute<'_> {
    /// The text of an error in it.
    pub fn error(&self, why: &str) -> String {
        format!("{}={:?}: {why}", self.written, self.value)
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
