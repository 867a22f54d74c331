//! `rutter keygen`.

use super::failure::Outcome;
use super::output;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;

const ACL_BLOCK: &str = "\
acl {
  enabled = true
  default_policy = \"deny\"
  enable_token_persistence = true
}";

/// Generates a key for gossip encryption.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter keygen\n  $ rutter keygen -config > protection.hcl")]
pub struct Keygen {
    /// Print a configuration file with the key, which also enables ACLs that deny by default
    #[arg(long)]
    config: bool,
}

impl Keygen {
    /// Prints 32 random bytes in base 64.
    pub fn run(self) -> Outcome {
        let key = random_key().map_err(|error| format!("cannot read random data: {error}"))?;

        output::print(&match self.config {
            true => format!("encrypt = {key:?}\n{ACL_BLOCK}"),
            false => key,
        });
        Ok(())
    }
}

/// A new gossip key in base 64, as the configuration key `encrypt` takes it.
pub(crate) fn random_key() -> Result<String, getrandom::Error> {
    let mut key = [0; 32];
    getrandom::fill(&mut key)?;

    Ok(STANDARD.encode(key))
}
