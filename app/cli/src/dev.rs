//! `rutter dev`: a server for trying things out, without configuration.

mod servers;

use crate::flags::ClientFlags;
use crate::output;
use clap::Args;
use client::credentials::Store;
use config::{Inputs, Raw, RawPorts};
use server::wiring;

/// Flags of `rutter dev`.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter dev\n  $ rutter dev -servers=3\n  $ rutter dev -datacenters=2\n  $ rutter dev -no-sample -http-port=0 -dns-port=0"
)]
pub struct DevFlags {
    /// Number of servers, each a process with its own loopback address: 127.0.0.1, 127.0.0.2 …
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=servers::MOST))]
    servers: u8,
    /// Number of datacenters, each with that many servers: dc1, dc2 …
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=servers::MOST))]
    datacenters: u8,
    /// Do not register the sample service
    #[arg(long)]
    no_sample: bool,
    /// Name of this node; default: the host name
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Port for HTTP; 0 for any free port
    #[arg(long, value_name = "PORT")]
    http_port: Option<i64>,
    /// Port for DNS over UDP and TCP; 0 for any free port
    #[arg(long, value_name = "PORT")]
    dns_port: Option<i64>,
    /// Log level: trace, debug, info, warn or err
    #[arg(long, value_name = "LEVEL", default_value = "warn")]
    log_level: String,
}

/// On a laptop, sends the user's commands to the development agent, unless that leaves the default port.
pub fn become_target(http_port: Option<i64>) -> anyhow::Result<()> {
    const DEFAULT_PORT: i64 = 8500;

    let is_on_laptop = ClientFlags::default().client().is_ok_and(|client| client.is_on_laptop());
    if !is_on_laptop || http_port.is_some_and(|port| port != DEFAULT_PORT) {
        return Ok(());
    }

    Store::of_user()?.switch_to_development()?;
    output::eprint(&way_back().unwrap_or_default());
    Ok(())
}

/// How to reach the saved cluster again; `None` unless [`become_target`] has taken the commands away from it.
pub fn way_back() -> Option<String> {
    let store = Store::of_user().ok().filter(Store::is_in_development)?;
    let cluster = store.load().ok()?.first()?.cluster();

    Some(format!(
        "Your commands go to the development agent, also after it has stopped. To use your cluster again, run \
         `rutter credentials -use {cluster}`."
    ))
}

/// Runs an in-memory server with a sample service, or several servers, until it is stopped.
pub fn run(flags: DevFlags, commit: &str) -> anyhow::Result<()> {
    become_target(flags.http_port)?;

    if flags.servers > 1 || flags.datacenters > 1 {
        return servers::run(flags);
    }
    let raw = Raw {
        node_name: flags.node,
        log_level: Some(flags.log_level),
        ports: RawPorts {
            http: flags.http_port,
            dns: flags.dns_port,
            server: Some(0),
            ..RawPorts::default()
        },
        ..Raw::default()
    };
    let inputs = Inputs { flags: raw, dev: true, ..Inputs::default() };
    wiring::run(wiring::Plan {
        loaded: inputs.load()?,
        inputs,
        sample: !flags.no_sample,
        invoked_as: "rutter".to_owned(),
        version: crate::version::with_commit(commit),
    })
}
