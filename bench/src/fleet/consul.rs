//! The Consul that `CONSUL_BIN` names, in whatever version it has.

use anyhow::{Context, Result};
use std::process::Command;

/// From this version on, a server opens port 8503 by default. Earlier versions refuse the key that closes it.
const WITH_GRPC_TLS: (u32, u32) = (1, 14);

pub fn command() -> Result<Command> {
    let program = std::env::var_os("CONSUL_BIN").context("CONSUL_BIN names no binary")?;

    let mut command = Command::new(program);
    command.env("CHECKPOINT_DISABLE", "1");
    Ok(command)
}

/// Such as `Consul v2.0.4`.
pub fn version() -> Result<String> {
    let output = command()?.arg("version").output()?;

    Ok(String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().to_owned())
}

/// What its agents need in order to share one address.
pub fn flags() -> Result<&'static [&'static str]> {
    let version = version()?;
    let mut numbers =
        version.trim_start_matches("Consul v").split('.').map_while(|it| it.parse().ok());
    let release =
        numbers.next().zip(numbers.next()).with_context(|| format!("no version in {version:?}"))?;

    Ok(if release >= WITH_GRPC_TLS { &["-hcl", "ports { grpc_tls = -1 }"] } else { &[] })
}
