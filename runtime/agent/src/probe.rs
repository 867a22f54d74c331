//! The kinds of checks that this agent runs: a table with a file for each.
//!
//! To add one, add a file here and a line to [`PROBES`]. If a definition matches several kinds, the
//! first in the table is used, as in Consul.

mod dial;
mod docker;
mod grpc;
mod h2ping;
mod http;
mod script;
mod tail;
mod tcp;
pub(crate) mod tls;
mod udp;

use crate::handle::Config;
use model::{CheckDefinition, Status};
use rutter_core::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// The default timeout of a probe.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// A kind of check that can be run.
pub struct Probe {
    /// Its name, as Consul's `Type`.
    pub name: &'static str,
    /// Whether a definition is of this kind.
    pub matches: fn(&CheckDefinition) -> bool,
    /// Runs the check once.
    pub run: fn(Arc<CheckDefinition>, Limits) -> BoxFuture<'static, Observation>,
}

/// All supported kinds.
pub const PROBES: &[Probe] = &[
    http::PROBE,
    tcp::PROBE,
    udp::PROBE,
    grpc::PROBE,
    docker::PROBE,
    script::PROBE,
    h2ping::PROBE,
];

/// Limits for a single run.
#[derive(Debug, Clone)]
pub struct Limits {
    /// The timeout.
    pub timeout: Duration,
    /// The most bytes of output.
    pub output: usize,
    /// The soft limit on open files for scripts; default: this process's limit.
    pub open_files: Option<u64>,
    /// Whether HTTP statuses are judged as by Route 53: passing from 200 to 399, else critical.
    pub passes_redirects: bool,
    /// The only networks to which HTTP and TCP checks may connect, also after a redirect.
    pub allowed_networks: Option<Arc<[net::Network]>>,
}

impl Limits {
    /// The limits of a check, given the agent's limit on output.
    pub fn of(definition: &CheckDefinition, output_max_size: usize) -> Limits {
        let given = usize::try_from(definition.output_max_size).unwrap_or(0);
        let usual = if is_script(definition) { script::DEFAULT_TIMEOUT } else { DEFAULT_TIMEOUT };
        Limits {
            timeout: definition.timeout.positive().unwrap_or(usual),
            output: if given == 0 { output_max_size } else { given.min(output_max_size) },
            open_files: None,
            passes_redirects: false,
            allowed_networks: None,
        }
    }
}

/// The result of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observation {
    /// The status.
    pub status: Status,
    /// The output.
    pub output: String,
}

impl Observation {
    /// A failed run.
    pub fn critical(output: impl Into<String>) -> Observation {
        Observation { status: Status::Critical, output: output.into() }
    }
}

/// A run that begins when its future is polled.
pub struct Run {
    /// The kind of the check.
    pub kind: &'static str,
    /// Returns the result.
    pub result: BoxFuture<'static, Observation>,
}

/// The output of a script check that was registered while scripts were enabled.
const SCRIPTS_OFF: &str = "Scripts are disabled on this agent; to enable, configure \
                           'enable_script_checks' or 'enable_local_script_checks' to true";

/// Prepares a run with the agent's limits. The error is the result of a check that cannot be run.
pub fn prepare(
    definition: Option<Arc<CheckDefinition>>,
    may_run_scripts: bool,
    config: &Config,
) -> Result<Run, Observation> {
    let found = definition.and_then(|definition| Some((find(&definition)?, definition)));
    let Some((probe, definition)) = found else {
        return Err(Observation::critical("the check cannot be run"));
    };
    if !may_run_scripts && is_script(&definition) {
        return Err(Observation::critical(SCRIPTS_OFF));
    }

    let limits = Limits {
        open_files: config.open_files,
        passes_redirects: config.passes_redirects,
        allowed_networks: config.allowed_networks.clone(),
        ..Limits::of(&definition, config.output_max_size)
    };
    Ok(Run { kind: probe.name, result: (probe.run)(definition, limits) })
}

/// The probe for a definition, if there is one.
pub fn find(definition: &CheckDefinition) -> Option<&'static Probe> {
    PROBES.iter().find(|probe| (probe.matches)(definition))
}

/// Whether a definition runs a program, either directly or in a container.
///
/// Such definitions are only accepted if scripts are enabled, whatever else they contain.
pub fn is_script(definition: &CheckDefinition) -> bool {
    !definition.script_args.is_empty() || !definition.docker_container_id.is_empty()
}

/// The kind of a definition that this version does not support; `None` if it can be run.
pub fn unsupported(definition: &CheckDefinition) -> Option<&'static str> {
    if find(definition).is_some() {
        return None;
    }
    (!definition.os_service.is_empty()).then_some("OSService")
}

#[cfg(test)]
mod tests;
