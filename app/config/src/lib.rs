//! Configuration: as written ([`Raw`]), and resolved ([`Config`]).
//!
//! A key is applied, or accepted with a warning because its feature does not exist yet, or rejected, because it is
//! unknown or enables protection that this version does not have (invariant 11).
//!
//! | step | module |
//! |---|---|
//! | the table of all keys | `keys` |
//! | one file is read by that table | `reader` |
//! | the files and flags are merged | `inputs` |
//! | the values become a [`Config`] | `resolve`, and a module for each feature, such as `acl` or `ports` |
//! | what parses but misses its aim is reported | `near_misses` |
//! | an agent that strangers could use is refused | `exposure` |
//! | rutter's own blocks become an [`Own`] | `blocks` |
//! | which of them concern the whole cluster | `cluster_blocks` |
//! | blocks for one thing in several files are merged | `layers` |
//! | what the previous release needs: its names, and the steps of an upgrade | `retired`, `upgrade` |

mod acl;
mod addresses;
mod audit;
mod autopilot;
mod blocks;
pub mod cluster_blocks;
mod config;
mod connect;
mod definitions;
mod diagnostics;
pub mod entries;
pub mod exposure;
mod extras;
mod flap_damping;
mod format;
mod http_api;
mod initial_tokens;
mod inputs;
mod keys;
pub mod last_address;
mod layers;
mod listed;
mod loaded;
mod log;
mod members;
mod near_misses;
mod own_address;
mod ports;
mod prefer;
mod protection;
mod raw;
mod reader;
mod recursors;
mod registrations;
mod resolve;
mod restart;
pub mod retired;
mod snapshot;
mod socket_mode;
pub mod steps;
pub mod tls;
mod tls_checks;
pub mod upgrade;
mod values;
mod wan;
pub mod watches;

pub use acl::AccessControl;
pub use addresses::InvalidHttpsAddresses;
pub use audit::AuditFile;
pub use blocks::{Own, ServerZones};
pub use config::Config;
pub use format::{Format, UnknownFormat};
pub use http_api::SocketAccess;
pub use initial_tokens::InitialToken;
pub use inputs::{Inputs, Invalid};
pub use listed::read as read_definitions;
pub use loaded::{Fingerprint, Loaded};
pub use log::{LogTo, Rotation};
pub use members::key as decode_key;
pub use raw::{Raw, RawHttp, RawPorts};
pub use registrations::Registrations;
pub use resolve::{Use, resolve};
pub use restart::keys_needing_restart;
pub use snapshot::Schedule;

use gocompat::tree::Tree;

/// The release of Consul whose API is implemented; clients enable features by it.
pub const CONSUL_VERSION: &str = "1.22.0";
/// Clients parse it. A constant instead of the real date, so that builds are reproducible.
pub const BUILD_DATE: &str = "1970-01-01T00:00:00Z";
/// The file in the data directory, as Consul names it.
pub const KEYRING_FILE: &str = "serf/local.keyring";

/// What is wrong with one file, as far as that needs no other file and nothing of this machine. For the fuzzer.
pub fn diagnostics_about(file: Tree) -> Vec<String> {
    let reader::Contents { mut diagnostics, definitions, settings, .. } =
        reader::read_tree(file, "file");
    for definitions::Definition { defined, .. } in definitions {
        match defined {
            definitions::Defined::Service(service) => {
                diagnostics.extend(service.sidecar(&[]).err().map(|error| error.to_string()))
            }
            definitions::Defined::Check(check) => assert!(!check.name.is_empty()),
        }
    }
    [diagnostics, protection::refusals(&settings)].concat()
}

#[cfg(test)]
mod tests;
