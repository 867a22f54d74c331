//! Checks that written ids, names and keys fit into the path of later requests. The limit is that of
//! [`model::check_in_path`]; this module defines which fields it applies to.
//!
//! Unprintable characters are rejected only in keys, as `PUT` rejects them in the path. Ids and names with
//! such characters are accepted, as in Consul, because paths that name a stored object are accepted.

use model::{Check, Instance, NodeName, PathError, Registration, check_in_path};
use rutter_http::context::Settings;
use rutter_http::problem::Problem;

/// Rejects a key that `PUT` could not write.
pub fn check_key(settings: &Settings, key: &[u8]) -> Result<(), Problem> {
    match check_in_path(key) {
        Err(PathError::Unprintable(_)) if !settings.printable_paths => Ok(()),
        checked => checked.map_err(|error| Problem::Bad(format!("key {error}"))),
    }
}

fn check(field: &str, text: &str) -> Result<(), Problem> {
    match check_in_path(text.as_bytes()) {
        Err(error @ PathError::TooLong { .. }) => Err(Problem::Bad(format!("{field} {error}"))),
        Err(PathError::Unprintable(_)) | Ok(()) => Ok(()),
    }
}

/// Rejects a node whose name is too long.
pub fn check_node(name: &NodeName) -> Result<(), Problem> {
    check("node name", name.as_str())
}

/// Rejects an instance whose service name or id is too long.
pub fn check_instance(instance: &Instance) -> Result<(), Problem> {
    check("service name", instance.service.as_str())?;
    check("service ID", instance.id.as_str())
}

/// Rejects a check whose id is too long.
pub fn check_check(given: &Check) -> Result<(), Problem> {
    check("check ID", given.id.as_str())
}

/// Rejects a registration if one of its names or ids is too long.
pub fn check_registration(registration: &Registration) -> Result<(), Problem> {
    check_instance(&registration.instance)?;
    registration.checks.iter().try_for_each(check_check)
}
