//! `rutter validate`: checks configuration files and reports every error at once.

use super::agent::allows_open_agent;
use super::failure::Outcome;
use super::flags::variable;
use super::{local_agent, next_start, output, upgrade};
use clap::Args;
use config::exposure::VARIABLE;
use config::{Format, Inputs, Loaded, Raw};
use serde::Serialize;
use std::path::PathBuf;

/// Flags of `rutter validate`.
#[derive(Args)]
#[command(
    long_about = "Checks configuration files without starting an agent and reports every error with its line. \
                  Files may define services and checks. If their agent runs on this machine, its new ports are tried.",
    after_help = "Examples:\n  $ rutter validate /etc/consul.d"
)]
pub struct ValidateFlags {
    /// Format of all files, whatever their extension: hcl or json
    #[arg(long, value_name = "LANGUAGE", value_parser = Format::named)]
    config_format: Option<Format>,
    /// Data directory, if the agent gets it as a flag instead of from the files
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Accept an agent that is open to its network, if the agent gets this flag too
    #[arg(long)]
    insecure: bool,
    /// Check the agent that runs with these files' data directory, with its own flags and variables; succeed if none runs
    #[arg(long, conflicts_with = "insecure")]
    running: bool,
    /// Print nothing if the files are valid
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    quiet: Option<bool>,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: output::Format,
    /// Configuration files, or directories of them
    #[arg(value_name = "PATH")]
    paths: Vec<PathBuf>,
}

/// The output of `-format=json`.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Report {
    is_valid: bool,
    errors: Vec<String>,
    warnings: Vec<String>,
    /// Only on a machine that has not been upgraded from 0.3.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    upgrade_steps: Vec<String>,
}

impl ValidateFlags {
    /// Loads the files and prints their errors and warnings.
    pub fn run(self, invoked_as: &str) -> Outcome {
        if self.paths.is_empty() {
            return Err("Must specify at least one config file or directory".into());
        }

        let inputs = Inputs {
            paths: self.paths,
            format: self.config_format,
            flags: Raw { data_dir: self.data_dir, ..Raw::default() },
            only_checked: true,
            insecure: self.insecure
                || allows_open_agent(invoked_as, variable(VARIABLE).as_deref())?,
            ..Inputs::default()
        };
        let is_quiet = self.quiet == Some(true);

        let loaded = if self.running {
            let Some(loaded) = load_running(&inputs) else {
                if !is_quiet {
                    output::eprint("No agent that you may inspect runs with this configuration.");
                }
                return Ok(());
            };
            loaded
        } else {
            inputs.load()
        };
        let loaded = loaded.and_then(|loaded| check_ports(&inputs, &loaded).map(|()| loaded));

        let upgrade_steps = match &loaded {
            Ok(loaded) if !is_quiet => upgrade::steps_of(loaded),
            _ => Vec::new(),
        };

        if self.format == output::Format::Json {
            let report = Report { upgrade_steps: upgrade_steps.clone(), ..Report::of(&loaded) };
            if !report.is_valid || !is_quiet {
                output::print_json(&serde_json::json!(report), "    ")?;
            }
        }

        let loaded = loaded.map_err(|error| format!("Config validation failed: {error:#}"))?;
        let prints_text = !is_quiet && self.format == output::Format::Pretty;
        if prints_text {
            for warning in &loaded.warnings {
                output::eprint(warning);
            }
            if !upgrade_steps.is_empty() {
                output::print(&upgrade::text(&upgrade_steps));
            }
        }

        if !loaded.config.errors.is_empty() {
            let errors = loaded.config.errors.join("\n");
            return Err(format!("Config validation failed: {errors}").into());
        }
        if prints_text {
            output::print("Configuration is valid!");
        }
        Ok(())
    }
}

/// The configuration of the next start of the agent that runs with the data directory in these files.
fn load_running(inputs: &Inputs) -> Option<anyhow::Result<Loaded>> {
    let data = inputs.written().data_dir?;

    next_start::load(local_agent::find(&data)?)
}

/// Fails if two listeners have one port, or if an agent runs with these files and its next start could not open a port.
///
/// Without an agent, the files may be meant for another machine, or for the time after Consul has stopped.
fn check_ports(inputs: &Inputs, loaded: &Loaded) -> anyhow::Result<()> {
    let agent = inputs.written().data_dir.and_then(|data| local_agent::find(&data));
    let Some(own_ports) = agent.and_then(local_agent::listening_ports) else {
        return server::check_ports(loaded, None);
    };

    // The agent's flags can override the ports in the files.
    match load_running(inputs) {
        Some(Ok(next)) => server::check_ports(&next, Some(&own_ports)),
        _ => server::check_ports(loaded, None),
    }
}

impl Report {
    fn of(loaded: &anyhow::Result<Loaded>) -> Report {
        match loaded {
            Ok(loaded) => Report {
                is_valid: loaded.config.errors.is_empty(),
                errors: loaded.config.errors.clone(),
                warnings: loaded.warnings.clone(),
                ..Report::default()
            },
            Err(error) => Report {
                is_valid: false,
                errors: format!("{error:#}").lines().map(str::to_owned).collect(),
                ..Report::default()
            },
        }
    }
}
