//! The block `autopilot`: how a leader manages the servers, until an operator stores another configuration.
//!
//! A value that cannot be used is a warning and keeps its default, as the manual of 0.3 promises.
//!
//! Source: Consul, "Agents configuration file reference", `autopilot`.

use crate::values::nanos;
use model::{Autopilot, Nanos, Text};
use serde_json::Value;
use std::collections::BTreeMap;

/// The configuration, and warnings about the values that are not used.
pub(super) fn resolve(block: &BTreeMap<String, Value>) -> (Autopilot, Vec<String>) {
    let mut it = Autopilot::default();
    let mut warnings = Vec::new();
    for (key, value) in block {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        if let Err(expected) = set(&mut it, key, &text) {
            warnings
                .push(format!("autopilot.{key} = {value} has no effect: it must be {expected}"));
        }
    }
    (it, warnings)
}

/// Sets a value; the error is what it must be.
fn set(it: &mut Autopilot, key: &str, text: &str) -> Result<(), &'static str> {
    let truth = || gocompat::number::parse_bool(text).map_err(|_| "true or false");
    let count = || text.parse().map_err(|_| "a whole number from 0");
    let time = || {
        let time = nanos(text).ok().filter(|time| *time >= Nanos(0));
        time.ok_or("a duration from \"0s\"")
    };
    match key {
        "cleanup_dead_servers" => it.cleanup_dead_servers = truth()?,
        "disable_upgrade_migration" => it.disable_upgrade_migration = truth()?,
        "last_contact_threshold" => it.last_contact_threshold = time()?,
        "max_trailing_logs" => it.max_trailing_logs = count()?,
        "min_quorum" => it.min_quorum = count()?,
        "redundancy_zone_tag" => it.redundancy_zone_tag = Text::new(text),
        "server_stabilization_time" => it.server_stabilization_time = time()?,
        "upgrade_version_tag" => it.upgrade_version_tag = Text::new(text),
        _ => return Err("a key of the block"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_value_of_autopilot_that_cannot_be_used_keeps_its_default() {
        let raw =
            |block| serde_json::from_value::<BTreeMap<String, Value>>(block).expect("a block");
        let mut block =
            raw(json!({ "min_quorum": 3, "cleanup_dead_servers": false, "max_trailing_logs": -1 }));
        block.extend(raw(json!({ "min_quorum": "5", "server_stabilization_time": "1m" })));
        let expected = Autopilot {
            min_quorum: 5,
            cleanup_dead_servers: false,
            server_stabilization_time: Nanos::seconds(60),
            ..Autopilot::default()
        };
        let warning =
            "autopilot.max_trailing_logs = -1 has no effect: it must be a whole number from 0";
        assert_eq!(resolve(&block), (expected, vec![warning.to_owned()]));
        assert!(
            crate::keys::at("autopilot").unwrap().children().iter().all(|key| set(
                &mut Autopilot::default(),
                key.name,
                "0"
            )
            .is_ok())
        );
    }
}
