//! Checks with this program whether a running agent could start again, with its own flags and variables (decision 0070).
//!
//! An agent checks its configuration before it restarts, but only by its own rules. After an upgrade the next program may
//! refuse what the running program accepts, and the restart would then end a working agent.

use crate::agent::AgentFlags;
use crate::line::Line;
use crate::local_agent;
use anyhow::Context;
use clap::FromArgMatches;
use config::{Inputs, Loaded};
use nix::unistd::{Pid, getppid};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::{env, fs};

/// Loads the configuration that the agent's next start would load; `None` if this user may not inspect the process.
pub fn load(agent: Pid) -> Option<anyhow::Result<Loaded>> {
    let inputs = inputs_of(agent)?;

    // The agent's paths are relative to its own directory.
    let own_directory = env::current_dir().ok()?;
    env::set_current_dir(format!("/proc/{agent}/cwd")).ok()?;
    let loaded = inputs.and_then(|inputs| inputs.load());
    env::set_current_dir(own_directory).ok()?;

    Some(loaded)
}

/// Fails if this process is the trial of a restart, and the agent could not start again with this program.
///
/// `version` is the only command that an agent runs before it replaces itself, so that command calls this.
pub fn check_trial() -> anyhow::Result<()> {
    let parent = getppid();
    if local_agent::data_of(parent).is_none() {
        return Ok(());
    }

    load(parent).transpose().context("the agent could not start with this program").map(drop)
}

fn inputs_of(agent: Pid) -> Option<anyhow::Result<Inputs>> {
    let arguments = read_list(agent, "cmdline")?;
    let variables = read_list(agent, "environ")?;
    if arguments.get(1)? != "agent" {
        return None;
    }

    let prefix = format!("{}=", config::exposure::VARIABLE);
    let insecure = variables.iter().find_map(|it| it.to_str()?.strip_prefix(&prefix));
    let invoked_as = crate::invoked_as(&arguments);

    Some(parse(&invoked_as, arguments).and_then(|flags| {
        let insecure = crate::agent::allows_open_agent(&invoked_as, insecure)?;
        Ok(Inputs { insecure, ..flags.into_inputs() })
    }))
}

fn parse(invoked_as: &str, arguments: Vec<OsString>) -> anyhow::Result<AgentFlags> {
    let tree = crate::tree(invoked_as);
    let arguments = Line::read(&tree, arguments).words;

    let matches = tree.try_get_matches_from(arguments).context("the agent's flags")?;
    let matches = matches.subcommand_matches("agent").context("the process is no agent")?;
    Ok(AgentFlags::from_arg_matches(matches)?)
}

/// Reads a file of a process whose entries end with a zero byte.
fn read_list(process: Pid, name: &str) -> Option<Vec<OsString>> {
    let bytes = fs::read(format!("/proc/{process}/{name}")).ok()?;
    let entries = bytes.strip_suffix(&[0]).unwrap_or(&bytes).split(|byte| *byte == 0);

    Some(entries.map(|entry| OsStr::from_bytes(entry).to_owned()).collect())
}
