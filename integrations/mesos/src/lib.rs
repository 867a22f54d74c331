//! The sources for Mesos and Marathon, and the names (`naming`) and the API (`dns_api`) of Mesos-DNS.
//!
//! `task` converts a task of either to an instance, and `hosts` and `lookups` find the addresses of their hosts. Other
//! integrations may read Marathon with [`MarathonClient`], and copy the zone with [`MesosDns`].

pub mod dns_api;
mod dns_block;
mod dns_import;
#[doc(hidden)] // For the fuzzer.
pub mod hosts;
mod lookups;
#[doc(hidden)] // For the fuzzer.
pub mod marathon;
#[doc(hidden)] // For the fuzzer.
pub mod mesos;
mod naming;
mod port_matching;
mod task;

pub use marathon::{AppsConfigured, MarathonClient, MarathonError, MarathonEvents};
pub use naming::{Compat, IpSource, MesosDns, Quirk, UnknownQuirk};
pub use port_matching::{PortIdentity, matching_port};
pub use task::PodMember;

use integration::Integration;

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    sources: &[marathon::FACTORY, mesos::FACTORY],
    block: Some(dns_block::extension::BLOCK),
    tls_name: Some(dns_block::BLOCK),
    adopt_names: dns_block::extension::adopt_names,
    extension: dns_block::extension::new,
    importers: &[dns_import::COMMAND],
    ..Integration::new("mesos")
};
