//! The labels of apps, which say how HAProxy publishes them.
//!
//! The names and meanings are Marathon-LB's. A bad value there stops the updates of all apps; here it costs only the
//! app that has it.

mod syntax;
mod table;
pub mod values;

pub use syntax::{needing_trust, needs_trust};
pub use table::{LABELS, Label};
pub use values::host_doubt;

use super::route::LabelRoute;
use super::templates;
use algorithms::spelling;
use model::{HAPROXY_PREFIX as PREFIX, Text, TextMap, is_haproxy_label};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

/// The most characters of a value that a message contains.
const MAX_SHOWN: usize = 60;

/// The labels of a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortLabels {
    /// `HAPROXY_{n}_GROUP`; `None` if the groups of the app are meant.
    pub groups: Option<Vec<String>>,
    /// `HAPROXY_{n}_ENABLED`.
    pub is_enabled: Option<bool>,
    /// `HAPROXY_{n}_PORT`.
    pub port: Option<u16>,
    /// `HAPROXY_{n}_MODE`.
    pub is_http: Option<bool>,
    /// `HAPROXY_{n}_BACKEND_HEALTHCHECK_PORT_INDEX`.
    pub check_index: Option<usize>,
    /// All others.
    pub route: LabelRoute,
    /// Why some values were probably not meant so.
    pub doubts: Vec<String>,
    /// Why some cannot be used. Then the port must not be published with them.
    pub errors: Vec<String>,
}

impl Default for PortLabels {
    fn default() -> PortLabels {
        let route = LabelRoute {
            balance: "roundrobin".into(),
            bind_address: "*".into(),
            ..LabelRoute::default()
        };
        PortLabels {
            groups: None,
            is_enabled: None,
            port: None,
            is_http: None,
            check_index: None,
            route,
            doubts: Vec::new(),
            errors: Vec::new(),
        }
    }
}

/// The labels of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AppLabels {
    /// `HAPROXY_GROUP`.
    pub groups: Vec<String>,
    /// Those of each port that has any. They are large, so the map has only pointers.
    pub ports: BTreeMap<usize, Box<PortLabels>>,
    /// Labels that have no effect.
    pub ignored: Vec<Ignored>,
}

/// Why a label has no effect. The message is made when it is needed, because it takes long to find a similar name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ignored {
    /// There is no label of this name.
    Unknown(Text),
    /// The app has no port of this index.
    NoPort(Text, usize),
    /// Another label is missing, or excludes this one.
    Pointless(String),
    /// The value was probably not meant so.
    Doubtful(String),
}

impl Ignored {
    /// What is wrong in general.
    pub fn cause(&self) -> &'static str {
        match self {
            Ignored::Doubtful(_) => "label has a doubtful value",
            _ => "label has no effect",
        }
    }
}

/// Reads the labels of an app with this number of ports. Their names must be in capitals.
pub fn read(labels: &TextMap, ports: usize) -> AppLabels {
    let mut read = AppLabels::default();
    for (name, value) in labels {
        let Some(rest) = name.strip_prefix(PREFIX) else { continue };
        match indexed(rest) {
            Some((index, _)) if index >= ports => {
                read.ignored.push(Ignored::NoPort(name.clone(), index));
            }
            Some((index, key)) => {
                let port = read.ports.entry(index).or_default();
                let doubts = port.doubts.len();
                let result = read_port(port, key, value);
                for doubt in port.doubts.iter_mut().skip(doubts) {
                    *doubt = format!("label {name}: {doubt}");
                }
                match result {
                    Ok(true) => {}
                    Ok(false) => read.ignored.push(Ignored::Unknown(name.clone())),
                    Err(why) => port.errors.push(format!("label {name}: {why}")),
                }
            }
            None if rest == "GROUP" => read.groups = values::list(value),
            None => match LABELS.iter().find(|label| label.name == name.as_str()) {
                Some(label) => read.ignored.extend(label.doubt(value).map(Ignored::Doubtful)),
                None => read.ignored.push(Ignored::Unknown(name.clone())),
            },
        }
    }
    read
}

/// The index and the rest of `{n}_REST`.
fn indexed(rest: &str) -> Option<(usize, &str)> {
    let (index, key) = rest.split_once('_')?;
    let is_number = !index.is_empty() && index.bytes().all(|byte| byte.is_ascii_digit());
    // A number that is too large is no port of any app.
    is_number.then(|| (index.parse().unwrap_or(usize::MAX), key))
}

/// Reads the label `HAPROXY_{n}_KEY`; returns whether there is one.
fn read_port(port: &mut PortLabels, key: &str, value: &str) -> Result<bool, String> {
    let label = LABELS.iter().find(|label| label.key() == Some(key));
    if let Some(set) = label.and_then(|label| label.set) {
        let value = &value.trim().replace('\t', " ");
        if value.chars().any(char::is_control) {
            return Err(format!("{} has a line end or another control character", shown(value)));
        }
        return set(port, value).map(|()| true);
    }
    let Some(template) = templates::of_label(key) else { return Ok(false) };
    if value.contains("insecure-password") {
        port.doubts.retain(|doubt| !doubt.contains("_AUTH: "));
    }
    port.route.templates.insert(template, value.replace("\r\n", "\n"));
    Ok(true)
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Ignored::Pointless(why) | Ignored::Doubtful(why) => return f.write_str(why),
            Ignored::NoPort(name, index) => {
                return write!(f, "label {}: the app has no port {index}", escaped(name));
            }
            Ignored::Unknown(name) => name,
        };
        write!(f, "label {}: there is no such label", escaped(name))?;
        let rest = name.strip_prefix(PREFIX).unwrap_or(name);
        let similar = match indexed(rest) {
            Some((index, key)) => spelling::nearest(key, LABELS.iter().filter_map(Label::key))
                .map(|key| format!("{index}_{key}")),
            None if key_in(rest).is_some() => key_in(rest).map(|key| format!("0_{key}")),
            None => {
                let names = LABELS.iter().filter(|label| label.key().is_none());
                let names = names.filter_map(|label| label.name.strip_prefix(PREFIX));
                spelling::nearest(rest, names).map(str::to_owned)
            }
        };
        match similar {
            Some(similar) => write!(f, "; did you mean {PREFIX}{similar}?"),
            None => Ok(()),
        }
    }
}

/// The key of a port in a name whose index is missing or no number, such as `PORT` and `O_PORT`.
fn key_in(rest: &str) -> Option<&str> {
    let after = rest.split_once('_').map(|(_, key)| key);
    let is_key = |key: &&str| LABELS.iter().any(|label| label.key() == Some(key));
    [Some(rest), after].into_iter().flatten().find(is_key)
}

/// A value in a message: quoted, without control characters, and not too long.
fn shown(value: &str) -> String {
    let short: String = value.chars().take(MAX_SHOWN).collect();
    if short.len() < value.len() { format!("{short:?}…") } else { format!("{short:?}") }
}

/// The name of a label in a message.
pub fn escaped(name: &str) -> String {
    name.chars().take(MAX_SHOWN).flat_map(char::escape_debug).collect()
}

/// The labels among these names and values, with the names in capitals. People write them in small letters, too.
///
/// Of several that differ only in case, the one in capitals counts, else the first in alphabetical order; `ignored`
/// gets a message about each of the others with another value.
pub fn normalised<'l>(
    pairs: impl Iterator<Item = (&'l str, &'l str)>,
    ignored: &mut Vec<String>,
) -> TextMap {
    let own = pairs.filter(|(name, _)| is_haproxy_label(name));
    let mut found: Vec<(Cow<'_, str>, &str, &str)> =
        own.map(|(name, value)| (in_capitals(name), name, value)).collect();
    // Capitals sort before small letters.
    found.sort_unstable();
    found.dedup_by(|later, first| {
        let is_same = later.0 == first.0;
        if is_same && later.2 != first.2 {
            let name = escaped(later.1);
            let kept = shown(first.2);
            ignored.push(format!("label {name} is given twice; {kept} is used"));
        }
        is_same
    });
    found.into_iter().map(|(name, _, value)| (Text::from(name), Text::new(value))).collect()
}

fn in_capitals(name: &str) -> Cow<'_, str> {
    match name.bytes().any(|byte| byte.is_ascii_lowercase()) {
        true => name.to_ascii_uppercase().into(),
        false => name.into(),
    }
}

#[cfg(test)]
mod tests;
