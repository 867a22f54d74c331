//! Reads the settings of a configuration block. Each key is defined once, with its description,
//! default and limits.
//!
//! The owner of a block defines its keys as constants and reads the block with them. Error messages
//! and the table in the manual are generated from the same constants.
//!
//! ```
//! use gocompat::settings::{Key, Settings};
//!
//! const PATH: Key = Key::text("path", "the directory to read");
//! const RETRIES: Key = Key::whole("retries", "how often a failed read is repeated", 3, 0, 100);
//!
//! let block = gocompat::hcl::parse(r#"path = "/etc""#).unwrap();
//! let settings = Settings::read("source", block, &[PATH, RETRIES]).unwrap();
//! assert_eq!((settings.text(&PATH), settings.whole(&RETRIES)), ("/etc", 3));
//! ```

mod adapter;
mod kind;

pub use adapter::{Adapter, ConfigError, Configured};
pub use kind::{InvalidValue, Kind};

use crate::hcl::quote;
use crate::json::Json;
use crate::tree::{Member, Place, Tree, Value};
use algorithms::spelling;
use std::collections::BTreeMap;
use std::time::Duration;

/// An error in a configuration file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    /// The position.
    pub place: Place,
    /// The problem and its solution.
    pub what: String,
}

/// A key of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Key {
    /// The name. Case is ignored in files.
    pub name: &'static str,
    /// The description for the manual, as a clause.
    pub about: &'static str,
    /// The type, default and limits of its value.
    pub form: Form,
    /// What its value means on another machine.
    pub reach: Reach,
}

/// What a value means when its block is copied to another machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// The same.
    Anywhere,
    /// Nothing, like the address of a listener.
    Machine,
    /// A file, which that machine must have too.
    File,
    /// One or more URLs, which mean the same unless they are on loopback.
    Url,
}

/// The type of a value, with its default and limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// A string, which is required and must not be empty.
    Text,
    /// A string with its default. An empty default means that none is set.
    TextOr(&'static str),
    /// A list of strings, of which at least one is required.
    Texts,
    /// A list of strings with its default.
    TextsOr(&'static [&'static str]),
    /// A block whose keys are names, each with a list of strings. Empty by default.
    TextsByName,
    /// `true` or `false`, with the default.
    Truth(bool),
    /// An integer: the default, the minimum, the maximum.
    Whole(i64, i64, i64),
    /// A duration: the default, the minimum, the maximum.
    Duration(Duration, Duration, Duration),
}

impl Key {
    const fn new(name: &'static str, about: &'static str, form: Form) -> Key {
        Key { name, about, form, reach: Reach::Anywhere }
    }

    /// This key for a value that may mean something else on another machine.
    pub const fn with_reach(self, reach: Reach) -> Key {
        Key { reach, ..self }
    }

    /// A required string.
    pub const fn text(name: &'static str, about: &'static str) -> Key {
        Key::new(name, about, Form::Text)
    }

    /// A string that may be left out.
    pub const fn text_or(name: &'static str, about: &'static str, default: &'static str) -> Key {
        Key::new(name, about, Form::TextOr(default))
    }

    /// A list of strings that must not be empty.
    pub const fn texts(name: &'static str, about: &'static str) -> Key {
        Key::new(name, about, Form::Texts)
    }

    /// A list of strings that may be left out.
    pub const fn texts_or(
        name: &'static str,
        about: &'static str,
        default: &'static [&'static str],
    ) -> Key {
        Key::new(name, about, Form::TextsOr(default))
    }

    /// A block with a list of strings for each name.
    pub const fn texts_by_name(name: &'static str, about: &'static str) -> Key {
        Key::new(name, about, Form::TextsByName)
    }

    /// A boolean.
    pub const fn truth(name: &'static str, about: &'static str, default: bool) -> Key {
        Key::new(name, about, Form::Truth(default))
    }

    /// An integer with limits.
    pub const fn whole(
        name: &'static str,
        about: &'static str,
        default: i64,
        least: i64,
        most: i64,
    ) -> Key {
        Key::new(name, about, Form::Whole(default, least, most))
    }

    /// A duration with limits.
    pub const fn duration(
        name: &'static str,
        about: &'static str,
        default: Duration,
        least: Duration,
        most: Duration,
    ) -> Key {
        Key::new(name, about, Form::Duration(default, least, most))
    }

    /// The key's row in the manual: name, description, default.
    pub fn row(&self) -> String {
        let default = match self.form {
            Form::Text | Form::Texts => "must be given".to_owned(),
            Form::TextOr("") | Form::TextsOr([]) | Form::TextsByName => "none".to_owned(),
            Form::TextOr(default) => format!("`{default:?}`"),
            Form::TextsOr(default) => format!("`{default:?}`"),
            Form::Truth(default) => format!("`{default}`"),
            Form::Whole(default, ..) => format!("`{default}`"),
            Form::Duration(default, ..) => format!("`\"{}\"`", shown(default)),
        };
        let bounds = match self.form {
            Form::Whole(_, _, i64::MAX) => String::new(),
            Form::Whole(_, least, most) => format!("; {least} to {most}"),
            Form::Duration(_, least, most) => format!("; {} to {}", shown(least), shown(most)),
            _ => String::new(),
        };
        format!("| `{}` | {}{bounds} | {default} |", self.name, self.about)
    }

    fn kind(&self) -> Kind {
        match self.form {
            Form::Text | Form::TextOr(_) => Kind::Text,
            Form::Texts | Form::TextsOr(_) | Form::TextsByName => Kind::Texts,
            Form::Truth(_) => Kind::Truth,
            Form::Whole(..) => Kind::Whole,
            Form::Duration(..) => Kind::Duration,
        }
    }

    fn default_value(&self) -> Option<Setting> {
        match self.form {
            Form::Text | Form::Texts => None,
            Form::TextOr(default) => Some(Setting::Text(default.to_owned())),
            Form::TextsOr(default) => {
                Some(Setting::Texts(default.iter().copied().map(str::to_owned).collect()))
            }
            Form::TextsByName => Some(Setting::TextsByName(BTreeMap::new())),
            Form::Truth(default) => Some(Setting::Truth(default)),
            Form::Whole(default, ..) => Some(Setting::Whole(default)),
            Form::Duration(default, ..) => Some(Setting::Duration(default)),
        }
    }

    /// Reads the value of the key; `None` if it is `null`.
    fn read(&self, shown_as: &str, tree: Tree) -> Result<Option<Setting>, InvalidValue> {
        let out_of_range = |least: String, most: Option<String>| {
            let bounds = match most {
                Some(most) => format!("it must be between {least} and {most}"),
                None => format!("it must be at least {least}"),
            };
            Err(InvalidValue(format!("{shown_as} is out of range; {bounds}")))
        };
        if self.form == Form::TextsByName {
            return read_by_name(shown_as, tree);
        }
        match (self.form, self.kind().read(shown_as, tree)?) {
            (_, Json::Null) => Ok(None),
            (Form::Text, Json::String(text)) if text.is_empty() => {
                Err(InvalidValue(format!("{shown_as} must not be empty")))
            }
            (Form::Text | Form::TextOr(_), Json::String(text)) => Ok(Some(Setting::Text(text))),
            (Form::Texts, Json::Array(items)) if items.is_empty() => {
                Err(InvalidValue(format!("{shown_as} must not be empty")))
            }
            (Form::Texts | Form::TextsOr(_), Json::Array(items)) => {
                let texts = items.into_iter().filter_map(|item| match item {
                    Json::String(text) => Some(text),
                    _ => None,
                });
                Ok(Some(Setting::Texts(texts.collect())))
            }
            (Form::Truth(_), Json::Bool(is)) => Ok(Some(Setting::Truth(is))),
            (Form::Whole(_, least, most), Json::Number(text)) => match text.parse() {
                Ok(number) if (least..=most).contains(&number) => Ok(Some(Setting::Whole(number))),
                _ => out_of_range(least.to_string(), (most < i64::MAX).then(|| most.to_string())),
            },
            (Form::Duration(default, least, most), Json::String(text)) => {
                let nanos = crate::duration::parse(&text).unwrap_or_default();
                match u64::try_from(nanos).map(Duration::from_nanos) {
                    _ if text.is_empty() => Ok(Some(Setting::Duration(default))),
                    Ok(given) if (least..=most).contains(&given) => {
                        Ok(Some(Setting::Duration(given)))
                    }
                    _ => out_of_range(shown(least), Some(shown(most))),
                }
            }
            (_, other) => unreachable!("{:?} reads {other:?}", self.kind()),
        }
    }
}

/// Formats a duration in the usual way: `10s`, `1h`.
fn shown(duration: Duration) -> String {
    let text = crate::duration::format(duration.as_nanos().try_into().unwrap_or(i64::MAX));
    let text = text.strip_suffix("m0s").map(|text| format!("{text}m")).unwrap_or(text);
    text.strip_suffix("h0m").map(|text| format!("{text}h")).unwrap_or(text)
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Setting {
    Text(String),
    Texts(Vec<String>),
    TextsByName(BTreeMap<String, Vec<String>>),
    Truth(bool),
    Whole(i64),
    Duration(Duration),
}

/// Reads a block of lists. If a name is repeated, its last list counts.
fn read_by_name(shown_as: &str, tree: Tree) -> Result<Option<Setting>, InvalidValue> {
    if tree.value == Value::Null {
        return Ok(None);
    }
    let members =
        members(tree).ok_or_else(|| InvalidValue(format!("{shown_as} must be a block")))?;
    let mut found = BTreeMap::new();
    for Member { key, tree, .. } in members {
        let list = Key::texts_or("", "", &[]).read(&format!("{shown_as}.{key}"), tree)?;
        if let Some(Setting::Texts(texts)) = list {
            found.insert(key, texts);
        }
    }
    Ok(Some(Setting::TextsByName(found)))
}

impl Setting {
    /// The value as a file has it.
    fn hcl(&self) -> String {
        match self {
            Setting::Text(text) => quote(text),
            Setting::Texts(texts) => {
                let texts: Vec<String> = texts.iter().map(|text| quote(text)).collect();
                format!("[{}]", texts.join(", "))
            }
            Setting::TextsByName(lists) => {
                let lists = lists.iter().map(|(name, texts)| {
                    format!("{} = {}", quote(name), Setting::Texts(texts.clone()).hcl())
                });
                format!("{{ {} }}", lists.collect::<Vec<_>>().join(", "))
            }
            Setting::Truth(is) => is.to_string(),
            Setting::Whole(number) => number.to_string(),
            Setting::Duration(duration) => quote(&shown(*duration)),
        }
    }
}

/// The values of a block, which are within their limits. Missing keys have their defaults.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Settings(BTreeMap<&'static str, Setting>);

impl Settings {
    /// The defaults of all keys that have one.
    pub fn defaults(keys: &[Key]) -> Settings {
        let default = keys.iter().filter_map(|key| Some((key.name, key.default_value()?)));
        Settings(default.collect())
    }

    /// Sets a key to a value; a map is merged by name, and `null` changes nothing. Error messages call the key `shown_as`.
    pub fn set(&mut self, key: &Key, shown_as: &str, tree: Tree) -> Result<(), InvalidValue> {
        match (key.read(shown_as, tree)?, self.0.get_mut(key.name)) {
            (None, _) => {}
            (Some(Setting::TextsByName(added)), Some(Setting::TextsByName(earlier))) => {
                earlier.extend(added);
            }
            (Some(value), _) => drop(self.0.insert(key.name, value)),
        }
        Ok(())
    }

    /// Reads a block, which error messages call `block`. Returns all errors in it.
    ///
    /// If a key is repeated, the last value counts. A block may also be a list of blocks.
    pub fn read(block: &str, tree: Tree, keys: &[Key]) -> Result<Settings, Vec<Diagnostic>> {
        let place = tree.place;
        let Some(members) = members(tree) else {
            return Err(vec![Diagnostic { place, what: format!("{block} must be a block") }]);
        };
        let mut settings = Settings::defaults(keys);
        let mut diagnostics = Vec::new();
        let mut refused = Vec::new();
        for Member { key, place, tree } in members {
            let shown_as = format!("{block}: {key}");
            let Some(known) = keys.iter().find(|known| known.name.eq_ignore_ascii_case(&key))
            else {
                let nearest = spelling::nearest(&key, keys.iter().map(|known| known.name));
                refused.extend(nearest);
                diagnostics.push(Diagnostic { place, what: unknown(&shown_as, nearest) });
                continue;
            };
            if let Err(InvalidValue(what)) = settings.set(known, &shown_as, tree) {
                refused.push(known.name);
                diagnostics.push(Diagnostic { place, what });
            }
        }
        let missing = keys.iter().filter(|key| !settings.0.contains_key(key.name));
        for key in missing.filter(|key| !refused.contains(&key.name)) {
            let what = format!("{block} needs {}: {}", key.name, key.about);
            diagnostics.push(Diagnostic { place, what });
        }
        if diagnostics.is_empty() { Ok(settings) } else { Err(diagnostics) }
    }

    /// The string value of a key; empty if none is set.
    ///
    /// # Panics
    /// Like all methods that return a value: if the block was not read with this key, or the key
    /// has another type.
    pub fn text(&self, key: &Key) -> &str {
        match self.get(key) {
            Setting::Text(text) => text,
            other => panic!("{} is {other:?}", key.name),
        }
    }

    /// The list of strings of a key.
    pub fn texts(&self, key: &Key) -> &[String] {
        match self.get(key) {
            Setting::Texts(texts) => texts,
            other => panic!("{} is {other:?}", key.name),
        }
    }

    /// The lists of strings of a key, by name.
    pub fn texts_by_name(&self, key: &Key) -> &BTreeMap<String, Vec<String>> {
        match self.get(key) {
            Setting::TextsByName(lists) => lists,
            other => panic!("{} is {other:?}", key.name),
        }
    }

    /// The boolean value of a key.
    pub fn truth(&self, key: &Key) -> bool {
        match self.get(key) {
            Setting::Truth(is) => *is,
            other => panic!("{} is {other:?}", key.name),
        }
    }

    /// The integer value of a key.
    pub fn whole(&self, key: &Key) -> i64 {
        match self.get(key) {
            Setting::Whole(number) => *number,
            other => panic!("{} is {other:?}", key.name),
        }
    }

    /// The duration value of a key.
    pub fn duration(&self, key: &Key) -> Duration {
        match self.get(key) {
            Setting::Duration(duration) => *duration,
            other => panic!("{} is {other:?}", key.name),
        }
    }

    /// The lines of a file for all keys whose values differ from their defaults, in the order of `keys`.
    pub fn changed(&self, keys: &[Key]) -> Vec<String> {
        let line = |key: &Key| {
            let value = self.0.get(key.name)?;
            let is_changed = key.default_value().as_ref() != Some(value);
            is_changed.then(|| format!("{} = {}", key.name, value.hcl()))
        };
        keys.iter().filter_map(line).collect()
    }

    fn get(&self, key: &Key) -> &Setting {
        self.0.get(key.name).unwrap_or_else(|| panic!("{} is no key of this block", key.name))
    }
}

/// The members of a block, or of all blocks in a list.
pub fn members(tree: Tree) -> Option<Vec<Member>> {
    match tree.value {
        Value::Object(members) => Some(members),
        Value::List(blocks) => {
            blocks.into_iter().map(members).collect::<Option<Vec<_>>>().map(|all| all.concat())
        }
        _ => None,
    }
}

/// The error message for an unknown key, with the name that was probably intended.
pub fn unknown(key: &str, nearest: Option<&str>) -> String {
    match nearest {
        Some(name) => format!("invalid config key {key}; did you mean {name}?"),
        None => format!("invalid config key {key}"),
    }
}

#[cfg(test)]
mod tests;
