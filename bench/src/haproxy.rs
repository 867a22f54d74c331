//! The sink `haproxy`: what requests, changes and failing instances cost.

pub mod changes;
pub mod failures;
pub mod requests;
mod router;

use std::process::Command;

use anyhow::{Context, Result, ensure};

fn succeed(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("start {command:?}"))?;

    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
