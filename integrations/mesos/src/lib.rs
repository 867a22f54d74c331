//! The sources for Mesos and Marathon.
//!
//! `task` converts a task of either to an instance, and `hosts` and `lookups` find the addresses of their hosts. Other
//! integrations may read Marathon with [`MarathonClient`].

pub mod dns_api;
mod hosts;
mod lookups;
mod marathon;
mod mesos;
mod naming;
mod task;

pub use marathon::{AppsConfigured, MarathonClient, MarathonEvents};
pub use naming::{Compat, IpSource, MesosDns, Quirk, UnknownQuirk};

use integration::Integration;

/// What it adds to the program.
pub const INTEGRATION: Integration =
    Integration { sources: &[marathon::PLUG, mesos::PLUG], ..Integration::new("mesos") };
