//! `rutter validate`: checks configuration files and reports every error at once.

use super::failure::Outcome;
use super::output;
use clap::Args;
use config::{Format, Inputs, Raw};
use std::path::PathBuf;

/// Flags of `rutter validate`.
#[derive(Args)]
#[command(
    long_about = "Checks configuration files without starting an agent and reports every error with its line. \
                  Files may define services and checks.",
    after_help = "Examples:\n  $ rutter validate /etc/consul.d"
)]
pub struct ValidateFlags {
    /// Format of all files, whatever their extension: hcl or json
    #[arg(long, value_name = "LANGUAGE", value_parser = Format::named)]
    config_format: Option<Format>,
    /// Data directory, if the agent gets it as a flag instead of from the files
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Print nothing if the files are valid
    #[arg(long, default_missing_value = "true", num_args = 0..=1, require_equals = true, value_parser = super::go_bool)]
    quiet: Option<bool>,
    /// Configuration files, or directories of them
    #[arg(value_name = "PATH")]
    paths: Vec<PathBuf>,
}

impl ValidateFlags {
    /// Loads the files and prints their errors and warnings.
    pub fn run(self) -> Outcome {
        if self.paths.is_empty() {
            return Err("Must specify at least one config file or directory".into());
        }
        let inputs = Inputs {
            paths: self.paths,
            format: self.config_format,
            flags: Raw { data_dir: self.data_dir, ..Raw::default() },
            only_checked: true,
            ..Inputs::default()
        };
        let loaded =
            inputs.load().map_err(|error| format!("Config validation failed: {error:#}"))?;
        if self.quiet != Some(true) {
            for warning in &loaded.warnings {
                output::eprint(warning);
            }
        }
        if !loaded.config.errors.is_empty() {
            return Err(format!(
                "Config validation failed: error: {}",
                loaded.config.errors.join("\n")
            )
            .into());
        }
        if self.quiet != Some(true) {
            output::print("Configuration is valid!");
        }
        Ok(())
    }
}
