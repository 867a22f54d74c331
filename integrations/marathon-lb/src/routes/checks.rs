//! Which health check HAProxy runs for a port, and at which port of the task.
//!
//! HAProxy repeats the app's check from outside. Where that cannot reach the same program, it only connects to the
//! published port, because a check at the wrong place would take healthy tasks down.

use crate::app::{Definition, Kind, Network};
use model::{AppCheck, Text};

/// The time between two of HAProxy's checks of a service, in seconds. It connects to the port.
const SERVICE_INTERVAL_S: u32 = 10;

/// After how many failures in a row HAProxy regards an instance of a service as down, less one.
const SERVICE_FAILURES: u32 = 2;

/// A check that HAProxy can run.
pub(super) struct PlacedCheck {
    pub check: AppCheck,
    /// The index of the port that is checked instead of the published port.
    pub at_index: Option<usize>,
}

/// The check of a service's instances.
pub fn of_service() -> AppCheck {
    AppCheck {
        protocol: Text::new("TCP"),
        interval_s: SERVICE_INTERVAL_S,
        max_failures: SERVICE_FAILURES,
        ..AppCheck::default()
    }
}

/// The health check that the app defines for the port with this index.
pub(super) fn defined(definition: &Definition, index: usize) -> Option<AppCheck> {
    if definition.kind == Kind::Service {
        return Some(of_service());
    }

    // As in Marathon-LB, a check at a fixed port counts for all ports.
    let mut checks = definition.checks.iter();
    checks
        .find(|check| check.port.is_some() || check.port_index.map(usize::from) == Some(index))
        .cloned()
}

/// Decides where HAProxy runs `check` for the port with this `index`. `labelled` is the index that a label asks for.
pub(super) fn place(
    check: AppCheck,
    definition: &Definition,
    index: usize,
    labelled: Option<usize>,
) -> PlacedCheck {
    let network = definition.network(index);

    if let Some(other) = labelled {
        // HAProxy checks a server at the server's address, where the other port's number may belong to another program.
        let is_elsewhere = definition.ports.get(other).is_some_and(|other| {
            (other.network == Network::Container) != (network == Network::Container)
        });
        if is_elsewhere {
            return connection_only(check);
        }
        return PlacedCheck { check, at_index: labelled };
    }

    // Mesos runs its checks inside the container, so their fixed port is the container's and not the host's.
    let is_inside = check.protocol.starts_with("MESOS_") && check.port.is_some();
    if !is_inside || !matches!(network, Network::Mapped { .. }) {
        return PlacedCheck { check, at_index: None };
    }

    let mapping = Network::Mapped { container_port: check.port };
    match definition.ports.iter().position(|port| port.network == mapping) {
        Some(mapped) => PlacedCheck { check, at_index: Some(mapped) },
        None => connection_only(check),
    }
}

/// A connection to the published port, with the timing of `check`.
fn connection_only(check: AppCheck) -> PlacedCheck {
    let check = AppCheck { protocol: Text::new("TCP"), port: None, ..check };

    PlacedCheck { check, at_index: None }
}

/// Whether a check is an HTTP request.
pub(super) fn is_http(check: &AppCheck) -> bool {
    matches!(check.protocol.as_str(), "HTTP" | "HTTPS" | "MESOS_HTTP" | "MESOS_HTTPS")
}
