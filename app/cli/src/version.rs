//! `rutter version`.

use super::failure::Outcome;
use super::output::{self, Format};
use clap::Args;
use config::{BUILD_DATE, CONSUL_VERSION};
use serde_json::json;

/// The version of rutter.
const OWN: &str = env!("CARGO_PKG_VERSION");

/// Prints the version.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter version\n  $ rutter version -format=json")]
pub struct Version {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

impl Version {
    /// Prints the version; invoked as `consul`, the four lines that scripts parse.
    pub fn run(self, invoked_as: &str, commit: &str) -> Outcome {
        crate::next_start::check_trial()?;

        if self.format == Format::Json {
            return output::print_json(
                &json!({
                    "Version": CONSUL_VERSION,
                    "Revision": revision(),
                    "Prerelease": "",
                    "BuildDate": BUILD_DATE,
                    "RPC": { "Default": 2, "Min": 2, "Max": 3 },
                    "FIPS": "",
                    "Commit": commit,
                }),
                "   ",
            );
        }
        if invoked_as != "consul" {
            output::print(&format!("rutter v{OWN}"));
            output::print(&format!("speaks the API of Consul v{CONSUL_VERSION}"));
            output::print(&format!(
                "commit {}",
                if commit.is_empty() { "unknown" } else { commit }
            ));
            return Ok(());
        }
        output::print(&format!("Consul v{CONSUL_VERSION}"));
        output::print(&format!("Revision {}", revision()));
        output::print(&format!("Build Date {BUILD_DATE}"));
        output::print(
            "Protocol 2 spoken by default, understands 2 to 3 (agent will automatically use \
             protocol >2 when speaking to compatible agents)",
        );
        Ok(())
    }
}

/// The version that an agent announces to other members. The commit tells apart builds between two releases.
pub fn with_commit(commit: &str) -> String {
    const COMMIT_DIGITS: usize = 8;

    match commit.get(..COMMIT_DIGITS) {
        Some(commit) => format!("{OWN}+{commit}"),
        None => OWN.to_owned(),
    }
}

/// Identifies rutter in the place of Consul's commit hash.
fn revision() -> String {
    format!("rutter-{OWN}")
}
