//! Configuration: as written ([`Raw`]), and resolved ([`Config`]).
//!
//! A key is applied, or accepted with a warning because its feature does not exist yet, or rejected, because it is
//! unknown or enables protection that this version does not have (invariant 11).

mod acl;
mod addresses;
mod autopilot;
mod blocks;
mod complaints;
mod connect;
mod definitions;
pub mod entries;
mod flap_damping;
mod http_api;
mod initial_tokens;
mod inputs;
mod keys;
mod kind;
mod last_values;
mod lenient;
mod listed;
mod loaded;
mod log;
mod members;
mod own;
mod ports;
mod prefer;
mod protection;
mod raw;
mod recursors;
mod registrations;
mod resolve;
mod snapshot;
mod sort;
pub mod steps;
pub mod tls;
mod unused;
mod wan;
pub mod watches;

pub use acl::AccessControl;
pub use blocks::Own;
pub use http_api::SocketAccess;
pub use initial_tokens::InitialToken;
pub use inputs::{Fingerprint, Format, Inputs};
pub use listed::read as read_definitions;
pub use loaded::{Loaded, changed};
pub use log::{LogTo, Rotation};
pub use members::key as decode_key;
pub use raw::{Raw, RawHttp, RawPorts};
pub use registrations::Registrations;
pub use resolve::Config;
pub use resolve::{Use, resolve};
pub use snapshot::Schedule;

use blocks::Typed;
use complaints::Missed;
use definitions::Definition;
use gocompat::tree::{SyntaxError, Tree};
use protection::Guard;
use std::path::Path;

/// The release of Consul whose API is implemented; clients enable features by it.
pub const CONSUL_VERSION: &str = "1.22.0";
/// Clients parse it. A constant instead of the real date, so that builds are reproducible.
pub const BUILD_DATE: &str = "1970-01-01T00:00:00Z";
/// The file in the data directory, as Consul names it.
pub const KEYRING_FILE: &str = "serf/local.keyring";

/// The contents of a file or of the flags.
#[derive(Debug, Default)]
struct Read {
    raw: Raw,
    /// A warning for each key that has no effect.
    warnings: Vec<String>,
    definitions: Vec<Definition>,
    /// The position of each key that is applied, as `FILE:LINE`.
    places: Vec<(String, String)>,
    /// Keys that may enable protection.
    guards: Vec<Guard>,
    /// Keys and blocks that Consul does not have.
    own: Vec<Typed>,
    /// All errors, each with its line.
    complaints: Vec<String>,
    /// Keys that the file contains but does not set.
    missed: Missed,
}

impl Read {
    /// A file that cannot be parsed.
    fn refused(complaint: String) -> Read {
        let missed = Missed { whole_files: true, ..Missed::default() };
        Read { complaints: vec![complaint], missed, ..Read::default() }
    }
}

/// Reads a file in the given format; without one, a name that ends in `.json` means JSON, any other HCL.
fn read_file(file: &Path, format: Option<Format>) -> Read {
    let shown = file.display();
    let text = match std::fs::read(file) {
        Ok(bytes) => gocompat::text::decode(bytes),
        Err(error) => return Read::refused(format!("cannot read {shown}: {error}")),
    };
    let text = match text {
        Ok(text) => text,
        Err(error) => return Read::refused(format!("{shown}:{}: {error}", error.line())),
    };
    let json = file.extension().is_some_and(|ending| ending == "json");
    let format = format.unwrap_or(if json { Format::Json } else { Format::Hcl });
    parse(&text, format.reader(), &shown.to_string())
}

/// Parses the text of a file; `shown` is its name in messages.
fn parse(text: &str, read: fn(&str) -> Result<Tree, SyntaxError>, shown: &str) -> Read {
    if text.is_empty() {
        return Read::default(); // also for JSON, as in Consul
    }
    match read(text) {
        Ok(tree) => sort(tree, shown),
        Err(error) => {
            let place = error.place;
            Read::refused(format!("{shown}:{}:{}: {}", place.line, place.column, error.why))
        }
    }
}

/// Sorts the keys of a file; `shown` is its name in messages.
fn sort(tree: Tree, shown: &str) -> Read {
    let sorted = sort::sort_out(tree);
    let complaint =
        |is: gocompat::settings::Diagnostic| format!("{shown}:{}: {}", is.place.line, is.what);
    let mut complaints: Vec<String> = sorted.complaints.into_iter().map(complaint).collect();
    let known = serde_json::Value::Object(sorted.known);
    let raw = serde_json::from_value(known).unwrap_or_else(|error| {
        complaints.push(format!("{shown} is not taken: {error}"));
        Raw::default()
    });
    let places = sorted.places.into_iter();
    let places = places.map(|(key, place)| (key, format!("{shown}:{}", place.line))).collect();
    let guards = sorted.guards.into_iter();
    let guards = guards.map(|(key, place, tree)| Guard {
        key,
        place: format!("{shown}:{}", place.line),
        tree,
    });
    let guards = guards.collect();
    let own = sorted.own.into_iter().map(|member| Typed { file: shown.to_owned(), member });
    let own = own.collect();
    let warnings = sorted.warnings;
    let definitions = sorted.definitions;
    let missed = Missed { keys: sorted.missed, whole_files: false };
    Read { raw, warnings, definitions, places, guards, own, complaints, missed }
}

/// What is wrong with one file, as far as that needs no other file and nothing of this machine. For the fuzzer.
pub fn complaints_about(file: Tree) -> Vec<String> {
    let Read { mut complaints, definitions, guards, .. } = sort(file, "file");
    for Definition { defined, .. } in definitions {
        match defined {
            definitions::Defined::Service(service) => complaints.extend(service.sidecar(&[]).err()),
            definitions::Defined::Check(check) => assert!(!check.name.is_empty()),
        }
    }
    [complaints, protection::refusals(&guards)].concat()
}

#[cfg(test)]
mod tests;
