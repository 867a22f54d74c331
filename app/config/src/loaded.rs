//! A loaded configuration: its settings, and the definitions for the agent.

use crate::blocks::Own;
use crate::config::Config;
use crate::definitions::{Defined, Definition};
use crate::diagnostics::Missed;
use crate::exposure::Exposure;
use crate::values::OwnSetting;
use anyhow::anyhow;
use model::{Check, Folded, Instance};
use rutter_core::RegisterError;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The keys that allow script checks.
const SCRIPT_KEYS: [&str; 2] = ["enable_script_checks", "enable_local_script_checks"];

/// Consul's message.
const SCRIPTS_ARE_OFF: &str = "Scripts are disabled on this agent; to enable, configure \
                               'enable_script_checks' or 'enable_local_script_checks' to true";

/// The state of each file: size, inode and modification time; `None` if the file cannot be accessed, or is a
/// pipe, which cannot be read again.
pub type Fingerprint = Vec<(PathBuf, Option<(u64, u64, i64, i64)>)>;

/// A loaded configuration.
pub struct Loaded {
    /// The settings.
    pub config: Config,
    /// The settings that Consul does not have.
    pub own: Own,
    /// What strangers on the network could do with this agent.
    pub exposure: Exposure,
    /// One warning for each key that has no effect.
    pub warnings: Vec<String>,
    /// All settings as they were written, to compare them after a reload.
    pub typed: serde_json::Value,
    /// The state of the files before they were read, so that every later change is noticed.
    pub files: Fingerprint,
    /// The definitions, each with its file.
    pub(super) definitions: Vec<(String, Definition)>,
    /// rutter's own keys and blocks as they were written.
    pub(super) blocks: Vec<OwnSetting>,
}

/// An error for each check of a definition that an agent with these settings would reject.
pub(super) fn rejected_checks(
    file: &str,
    definition: &Definition,
    scripts: agent::Scripts,
    missed: &Missed,
) -> Vec<String> {
    let checks = match &definition.defined {
        Defined::Service(service) => &service.registration.checks[..],
        Defined::Check(check) => std::slice::from_ref(&**check),
    };

    let mut diagnostics = Vec::new();
    for (n, check) in checks.iter().enumerate() {
        let Some(run) = check.definition.as_deref() else { continue };
        let id = check.id.as_str();

        let needs_scripts = scripts == agent::Scripts::Off && agent::is_script(run);
        let why = if needs_scripts {
            format!("check {id:?}: {SCRIPTS_ARE_OFF}")
        } else if let Some(kind) = agent::unsupported(run) {
            format!("check {id:?}: {kind} checks are not supported")
        } else {
            continue;
        };

        // A file that could not be parsed may allow scripts, but it cannot add a kind of check.
        let may_be_allowed = needs_scripts && missed.explains(&SCRIPT_KEYS, false);
        if !may_be_allowed {
            let place = definition.checks.get(n).unwrap_or(&definition.place);
            diagnostics.push(format!("{file}:{}: {why}", place.line));
        }
    }
    diagnostics
}

impl Loaded {
    /// The definitions in the files, for an agent on which these instances are registered already.
    pub fn definitions(&self, registered: Vec<Instance>) -> anyhow::Result<agent::Definitions> {
        let mut found = agent::Definitions::default();
        let mut known = registered;
        for (_, definition) in &self.definitions {
            match &definition.defined {
                Defined::Service(service) => {
                    let sidecar = service.sidecar(&known)?;
                    found.services.push(service.registration.clone());
                    known.extend(sidecar.iter().map(|sidecar| sidecar.instance.clone()));
                    found.services.extend(sidecar);
                }
                Defined::Check(check) => {
                    found.check_tokens.extend(definition.token().map(|it| (check.id.fold(), it)));
                    found.checks.push(Check::clone(check));
                }
            }
        }
        Ok(found)
    }

    /// The agent's rejections, with the file and line of each check that they concern.
    pub fn refused(&self, error: RegisterError, registered: &[Instance]) -> anyhow::Error {
        let RegisterError::UnknownInstance(id) = &error else { return error.into() };
        let id = Folded::new(id);
        let known: BTreeSet<Folded> = registered.iter().map(|is| is.id.fold()).collect();
        let absent = self.checks_without_service().unwrap_or_default().into_iter();
        let absent = absent.filter(|(_, check)| {
            let instance = check.instance.fold();
            instance == id || !known.contains(&instance)
        });
        let found = absent.map(|(place, check)| {
            let id = check.id.as_str();
            let of = check.instance.as_str();
            format!("{place}: check {id:?}: unknown service id {of:?}")
        });
        match found.collect::<Vec<_>>() {
            found if found.is_empty() => error.into(),
            found => anyhow!(found.join("\n")),
        }
    }

    /// A warning for each check on a service that no file defines.
    pub(super) fn absent_services(&self) -> Vec<String> {
        let found = |(place, check): (String, &Check)| {
            let id = check.id.as_str();
            let of = check.instance.as_str();
            format!(
                "{place}: check {id:?}: no file defines service {of:?}; it must be registered \
                 through the API"
            )
        };
        self.checks_without_service().unwrap_or_default().into_iter().map(found).collect()
    }

    /// The checks of services that no file defines, with their positions.
    fn checks_without_service(&self) -> anyhow::Result<Vec<(String, &Check)>> {
        let defined = self.definitions(Vec::new())?.services;
        let defined: BTreeSet<Folded> = defined.iter().map(|is| is.instance.id.fold()).collect();
        let absent = self.definitions.iter().filter_map(|(file, is)| match &is.defined {
            Defined::Check(check) => {
                let absent =
                    !check.instance.is_empty() && !defined.contains(&check.instance.fold());
                absent.then(|| (format!("{file}:{}", is.place.line), &**check))
            }
            Defined::Service(_) => None,
        });
        Ok(absent.collect())
    }

    /// A warning for each name that DNS cannot serve.
    pub(super) fn undiscoverable(&self) -> Vec<String> {
        let found = |(file, is): &(String, Definition)| match &is.defined {
            Defined::Service(service) => {
                let found = agent::undiscoverable_names(&service.registration.instance).into_iter();
                found.map(|found| format!("{file}:{}: {found}", is.place.line)).collect()
            }
            Defined::Check(_) => Vec::new(),
        };
        self.definitions.iter().flat_map(found).collect()
    }
}

/// The keys whose values differ, such as `ports.http`, in the order of `new`.
pub fn changed(old: &serde_json::Value, new: &serde_json::Value) -> Vec<String> {
    use serde_json::Value::{Null, Object};
    let (Object(old), Object(new)) = (old, new) else {
        return if old == new { Vec::new() } else { vec![String::new()] };
    };
    let gone = old.keys().filter(|key| !new.contains_key(*key));
    let keys = new.keys().chain(gone);
    let below = |key: &String| {
        let inner = changed(old.get(key).unwrap_or(&Null), new.get(key).unwrap_or(&Null));
        let name = |inner: String| match inner.as_str() {
            "" => key.clone(),
            inner => format!("{key}.{inner}"),
        };
        inner.into_iter().map(name).collect::<Vec<_>>()
    };
    keys.flat_map(below).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_changed_key_is_named_with_its_blocks() {
        let old = json!({"a": 1, "b": {"c": [1], "d": {"e": 1}}, "f": null});
        assert_eq!(changed(&old, &old), Vec::<String>::new());
        let new = json!({"a": 2, "b": {"c": [1, 2], "d": {}}, "f": {"g": 1}});
        assert_eq!(changed(&old, &new), ["a", "b.c", "b.d.e", "f"]);
    }
}
