//! `rutter services`: lists services, and registers and deregisters them with the local agent.

pub mod check_flags;
mod deregister;
mod files;
mod find;
mod list;
pub mod min_healthy;
pub mod port;
pub mod register;
pub mod warnings;

use super::failure::Outcome;
use clap::Subcommand;
use client::{Client, KnownCause, Query, status};

/// Lists services, or registers or deregisters them with the local agent.
#[derive(Subcommand)]
pub enum Services {
    /// Deregister services from the local agent
    Deregister(Box<deregister::Deregister>),
    /// Print the addresses of the healthy instances of a service
    Find(Box<find::Find>),
    /// List the services of the datacenter, with the health of their instances
    List(Box<list::List>),
    /// Print, state or withdraw how many healthy instances a service needs
    MinHealthy(Box<min_healthy::MinHealthy>),
    /// Print, reserve or release the fixed port of a service at proxies
    Port(Box<port::Port>),
    /// Register services with the local agent
    Register(Box<register::Register>),
}

impl Services {
    /// Runs the subcommand.
    pub async fn run(self) -> Outcome {
        match self {
            Services::Deregister(command) => command.run().await,
            Services::Find(command) => command.run().await,
            Services::List(command) => command.run().await,
            Services::MinHealthy(command) => command.run().await,
            Services::Port(command) => command.run().await,
            Services::Register(command) => command.run().await,
        }
    }
}

/// `HOST:PORT`, with brackets around an IPv6 address.
pub fn host_and_port(host: &str, port: impl std::fmt::Display) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Fails on a laptop if an instance has no address. It would get that of a server, on which it does not run.
pub fn require_address(client: &Client, service: &str, address: &str) -> Result<(), String> {
    if address.is_empty() && client.is_on_laptop() {
        return Err(format!(
            "cannot register {service}: this machine has no agent, so the instance would get the address of a server. \
             Nothing was changed. Pass -address, or name an agent with -http-addr."
        ));
    }
    Ok(())
}

/// The address at which clients find the agent's instances that have none of their own.
///
/// `service` is the service that the caller is about to register.
pub async fn node_address(client: &Client, service: &str) -> Result<String, String> {
    // Unlike `/v1/agent/self`, this needs only the permission for some service.
    let response = client.get("/v1/rutter/rows", &Query::new().with_flag("identity", true)).await;
    let response = response.map_err(|error| match error.known_cause() {
        // The permission that the agent names would not be enough to register.
        Some(KnownCause::LacksServiceRead) => format!(
            "cannot register {service}: Permission denied: you need a token with 'service:write' on {service:?}; \
             pass it with -token or CONSUL_HTTP_TOKEN"
        ),
        _ => format!("cannot query the agent: {}", status::reason(error)),
    })?;

    match response.header("x-rutter-address") {
        Some(address) => Ok(address.to_owned()),
        None => Err("The agent has not named its address; use -address".to_owned()),
    }
}
