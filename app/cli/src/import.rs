//! `rutter import`: takes over the data or the configuration of other programs.

use clap::Subcommand;

/// Takes over the data or the configuration of other programs.
#[derive(Subcommand)]
pub enum Import {
    /// Copy a running Consul, follow it, compare, switch, and go back
    Consul(Box<import::Consul>),
}
