//! Sorts the definitions of configuration files with the sources of `cmd`: that crate is a program without a library,
//! and everything that it links would be compiled for the fuzzer too.

#[allow(dead_code, reason = "complaints are printed in `cmd`")]
#[path = "../../app/server/src/config/complaints.rs"]
pub mod complaints;
#[allow(dead_code, reason = "what is defined is registered in `cmd`")]
#[path = "../../app/server/src/config/definitions/mod.rs"]
pub mod definitions;
#[path = "../../app/server/src/config/keys.rs"]
pub mod keys;
#[path = "../../app/server/src/config/kind.rs"]
pub mod kind;
#[allow(dead_code, reason = "what is read is applied in `cmd`")]
#[path = "../../app/server/src/config/own.rs"]
pub mod own;
#[path = "../../app/server/src/config/protection.rs"]
pub mod protection;
#[allow(dead_code, reason = "what is read is applied in `cmd`")]
#[path = "../../app/server/src/config/raw.rs"]
pub mod raw;
#[path = "../../app/server/src/config/sort.rs"]
pub mod sort;

use lang::tree::Tree;

/// Sorts a file as `cmd` does, and returns all complaints about it.
pub fn sort(tree: Tree) -> Vec<String> {
    let sorted = sort::sort_out(tree);
    let mut complaints: Vec<String> =
        sorted.complaints.into_iter().map(|is| format!("{}: {}", is.place, is.what)).collect();
    let known = serde_json::Value::Object(sorted.known);
    if let Err(error) = serde_json::from_value::<raw::Raw>(known) {
        complaints.push(error.to_string());
    }
    for definition in sorted.definitions {
        complaints.extend(
            defined(definition.defined).err().map(|why| format!("{}: {why}", definition.place)),
        );
    }
    let guards = sorted.guards.into_iter();
    let guard = |(key, place, tree): (String, lang::tree::Place, Tree)| protection::Guard {
        key,
        place: place.to_string(),
        tree,
    };
    complaints.extend(protection::refusals(&guards.map(guard).collect::<Vec<_>>()));
    complaints
}

/// Converts a definition as at its registration.
fn defined(defined: definitions::Defined) -> Result<(), String> {
    match defined {
        definitions::Defined::Service(service) => service.sidecar(&[]).map(drop),
        definitions::Defined::Check(check) => {
            assert!(!check.name.is_empty(), "a check without a name was accepted");
            Ok(())
        }
    }
}
