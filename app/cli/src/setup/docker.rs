//! The steps of `-docker`, which connects the machine's containers to its agent (decision 0023).
//!
//! `docker-host.hcl` is written once, and then belongs to its user. All else follows from its block `containers`.

use super::configuration::DOCKER_HOST;
use super::installation::Installation;
use super::place::Place;
use super::state::{ContainerPorts, Owed, State};
use super::systemd;
use crate::output;
use anyhow::{Context, ensure};
use client::Client;
use config::{Config, Loaded};
use integration::Bridge;
use nix::unistd::Group;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Command;

const GROUP: &str = "docker";

/// Gives the service the group. A drop-in ends with the node, unlike a change of the user `rutter`.
pub const DROP_IN: &str = "docker-host.conf";
const DROP_IN_TEXT: &str =
    "# Written by `-docker` of `rutter init` or `rutter join`, and removed by `rutter reset`.
[Service]
SupplementaryGroups=docker
";

/// The port of the API for containers, and the one to use if that is taken.
const HTTP_PORT: u16 = 8500;
const SECOND_HTTP_PORT: u16 = 8504;
const DNS_PORT: u16 = 53;

const HEADER: &str = "# From `-docker` of `rutter init` or `rutter join`. You may edit this file; joining again keeps your edits.\n";

const SOURCE: &str = r#"
# Registers the containers that have the label or the variable SERVICE_NAME.
source "docker" "local" {}
"#;

/// Drafts the file unless the machine has one, and lets the service use Docker's socket.
pub fn prepare(installation: &mut Installation, state: &mut State) -> anyhow::Result<()> {
    if !installation.place.config().join(DOCKER_HOST).exists() {
        draft(installation, state)?;
    }

    if installation.place == Place::Service && !systemd::drop_in(DROP_IN).exists() {
        // Recorded first, so that a repeated command still restarts the service.
        state.owed = Some(Owed::Restart);
        if let Some(earlier) = installation.member() {
            State { owed: state.owed, ..earlier }.store(&installation.place)?;
        }
        add_group().context("the service did not get the group docker; rerun the command")?;
    }

    state.container_ports = bridge(&installation.load_as(state)?).map(|bridge| ContainerPorts {
        http: bridge.http_port.map(|port| SocketAddr::new(bridge.address, port)),
        dns: bridge.dns_port.map(|port| SocketAddr::new(bridge.address, port)),
    });
    Ok(())
}

/// Writes the blocks that the user's own files lack.
fn draft(installation: &mut Installation, state: &State) -> anyhow::Result<()> {
    let loaded = installation.load_as(state)?;
    let mut text = HEADER.to_owned();

    if !loaded.own.sources.iter().any(|source| source.factory.kind == "docker") {
        text += SOURCE;
    }

    if bridge(&loaded).is_none() {
        // The block itself knows best where the bridge is.
        installation.files.insert(DOCKER_HOST, "containers {}\n".to_owned());
        let address =
            bridge(&installation.load_as(state)?).context("Docker is not supported")?.address;

        // An agent in a container sees the bridge only if it shares the host's network.
        if !installation.is_in_image || net::host::is_own(address) {
            text += &block(address, &loaded.config, &installation.place);
        }
    }

    installation.files.insert(DOCKER_HOST, text);
    Ok(())
}

fn block(address: IpAddr, config: &Config, place: &Place) -> String {
    let usual = SocketAddr::new(address, HTTP_PORT);
    let is_taken = server::covers(&config.http, config.ports.http, usual) || !is_free(usual);
    let http_port = if is_taken { SECOND_HTTP_PORT } else { HTTP_PORT };

    let dns = SocketAddr::new(address, DNS_PORT);
    let serves_dns = server::covers(&config.dns_addresses, config.ports.dns, dns)
        // At boot, the agent could take the port before the machine's own resolver does.
        || is_free(dns) && !(*place == Place::Service && crate::dns::has_dnsmasq());
    let dns_port = if serves_dns { i32::from(DNS_PORT) } else { -1 };

    format!(
        "
# Containers reach the agent on these ports of Docker's bridge; -1 turns a port off. The API there demands a token.
containers {{
  http_port = {http_port}
  dns_port  = {dns_port}
}}
"
    )
}

fn is_free(address: SocketAddr) -> bool {
    let mut handover = net::Handover::default();

    handover.bind_ahead(address).is_ok() && handover.bind_with_udp(address, 1).is_ok()
}

/// What the configuration offers to containers; `None` if it lacks the block `containers`.
fn bridge(loaded: &Loaded) -> Option<Bridge> {
    let setup = loaded.own.setup(&loaded.config);

    integration::all().iter().find_map(|it| (it.extension)(&setup)?.bridge())
}

fn add_group() -> anyhow::Result<()> {
    // The service would not start without the group. Docker's packages use it if they are installed later.
    if Group::from_name(GROUP)?.is_none() {
        let status = Command::new("/usr/sbin/groupadd").args(["--system", GROUP]).status();
        let status = status.context("cannot run groupadd")?;
        ensure!(status.success(), "`groupadd --system {GROUP}` ended with {status}");
    }

    systemd::write_drop_in(DROP_IN, DROP_IN_TEXT)?;
    output::print(
        "The service now has the group docker, which is as powerful as root on this machine.",
    );
    Ok(())
}

/// Runs `dns install` for a system service, where that can work. Returns whether containers need no `--dns` now.
pub async fn connect_resolver(place: &Place, client: &Client) -> bool {
    if *place != Place::Service || !crate::dns::can_install() {
        return false;
    }

    let installed = crate::dns::install(client).await;
    if let Err(failure) = &installed {
        output::eprint(&format!(
            "Warning: this machine's resolver was not changed; `rutter dns install` tries again.\n{}",
            failure.text
        ));
    }
    installed.is_ok()
}

/// How to start a container on this machine.
pub fn next_steps(state: &State, config: &Config, has_resolver: bool) -> String {
    let service = state.services.first().map_or("NAME", String::as_str);
    let mut text = format!(
        "\nTo register a container, publish its port and name its service:\n\n  \
         docker run -d -p 80 -l SERVICE_NAME={service} IMAGE\n"
    );

    if let Some(ports) = &state.container_ports {
        text += &match ports.dns {
            _ if has_resolver => "\nContainers resolve the names of services.\n".to_owned(),
            Some(dns) if dns.port() == DNS_PORT => {
                format!("\nTo let it resolve the names of services, add --dns={}.\n", dns.ip())
            }
            _ => format!(
                "\nWarning: containers cannot resolve the names of services, because the agent does not have port 53 on \
                 the bridge.\nRun `sudo rutter dns install`, or set dns_port = 53 in {DOCKER_HOST}.\n"
            ),
        };

        if let (Some(http), Some(data)) = (ports.http, &config.data) {
            text += &format!(
                "To let it use the API, add:\n\n  \
                 -e CONSUL_HTTP_ADDR={http} -e CONSUL_HTTP_TOKEN_FILE=/run/rutter.token \\\n  \
                 -v {}:/run/rutter.token:ro\n",
                data.join(Bridge::TOKEN_FILE).display()
            );
        }
    }

    if state.services.is_empty() {
        text += &format!(
            "\nTo let this machine register a service, run `rutter nodes grant {} -service=NAME` as an operator.\n",
            state.node
        );
    }
    text
}

/// Empties the token file. It stays, because Docker would create a directory in its place for a container that restarts.
pub fn withdraw_token(data: &Path) -> anyhow::Result<()> {
    let file = data.join(Bridge::TOKEN_FILE);
    if !file.is_file() {
        return Ok(());
    }

    fs::write(&file, "").with_context(|| format!("cannot empty {}", file.display()))
}
