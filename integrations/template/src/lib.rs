//! `sink "template"`: a file that is rendered from the catalog, validated, replaced, and followed by a command.
//!
//! | step | module |
//! |---|---|
//! | settings of the block | `settings` |
//! | file → parsed template → text | `source`, `jinja`, `lang::template` |
//! | what a template reads, which decides when it is rendered again | `reading` |
//! | rows → the data of consul-template, and of nixy and bamboo | `consul`, `certificates`, `marathon` |
//! | text → a valid file, a reload | `install`, `command` |
//! | all of it, for each change | `sink`, `pages` |
//! | all of it once, outside of an agent | `once` |
//!
//! Decision 0025.

pub mod api;
mod certificates;
mod cli;
mod command;
mod consul;
mod install;
mod jinja;
mod marathon;
mod once;
mod pages;
mod reading;
mod settings;
mod shared;
mod sink;
mod source;

pub use once::Once;
pub use settings::{Api, apis};
pub use shared::{Agent, Identity, Shared};

use integration::{Command, Integration};
use sinks::Plug;

/// What it adds to the program.
pub const INTEGRATION: Integration = Integration {
    sinks: &[PLUG],
    commands: &[Command::of::<cli::Template>(
        "template",
        "Render a template once, into its file or to the standard output",
    )],
    ..Integration::new("template")
};

/// `sink "template"`.
pub const PLUG: Plug = Plug {
    kind: "template",
    about: "renders a file from the catalog, and runs a command when it changes",
    keys: settings::KEYS,
    exclusive: |_| vec![settings::DESTINATION],
    compares_paths: true,
    only_one: None,
    check: |settings| settings::Options::read(settings).err().into_iter().collect(),
    open: sink::open,
};
