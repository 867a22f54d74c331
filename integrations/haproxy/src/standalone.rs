//! HAProxy's configuration without an agent, for the commands that replace Marathon-LB, servicerouter and the bridge.
//!
//! Every change is a new file and a reload by a command. All functions block.
//!
//! | part | module |
//! |---|---|
//! | apps → a configuration that HAProxy accepts | `router`, with the options of `dialects` |
//! | the text form of `/v2/tasks` → a configuration | `bridge` |
//! | the configuration without what HAProxy rejects | `attempts` |
//! | validation, and the files on disk | `destination` |
//! | the reload | `reload` |
//! | the new servers for the worker that a reload replaces | `handover` |

mod attempts;
pub mod bridge;
mod destination;
mod dialects;
mod handover;
mod reload;
mod router;

pub use crate::process::program::find_program;
pub use destination::{Destination, Outcome, Validation, replace_file};
pub use dialects::Setup;
pub use reload::{Reload, Retries, processes, stop};
pub use router::Router;

use super::settings::manual;

/// Why HAProxy does not have the new configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UpdateError {
    /// A template of the operator is wrong. Nothing has changed.
    #[error("{0}; the configuration is unchanged")]
    Template(String),
    /// HAProxy rejects the new configuration, or cannot be run to validate it. Nothing has changed.
    #[error("the new configuration is not validated: {0}; the last one stays")]
    Invalid(String),
    /// A file cannot be written. HAProxy was not reloaded.
    #[error("the new configuration is not written: {0}")]
    NotWritten(String),
    /// The reload failed, and the file is the one that HAProxy has.
    #[error("HAProxy is not reloaded: {0}; the last configuration was restored")]
    Restored(String),
    /// The reload failed, and the file is the new one.
    #[error("HAProxy is not reloaded: {0}; the file has the new configuration")]
    NotReloaded(String),
}

/// The tables of all labels and templates, in Markdown.
pub fn reference() -> String {
    format!(
        "## Labels\n\n| label | value | effect | default |\n|---|---|---|---|\n{}\n\n\
         ## Templates\n\n| template | by a label | placeholders |\n|---|---|---|\n{}",
        manual::labels().join("\n"),
        manual::templates().join("\n")
    )
}
