//! `rutter credentials`. It works on the user's file alone, and asks no agent.

use super::failure::{CommandFailure, Outcome};
use super::output::{self, Format};
use crate::convention::is_list;
use clap::Args;
use client::credentials::{Credentials, Store};
use serde_json::{Value, json};

const AFTER_HELP: &str = "\
Commands send a saved token only to a node that proves with its certificate to be in that cluster.
If it cannot, for example with a wrong clock, pass the token yourself:
  $ CONSUL_HTTP_TOKEN=$(rutter credentials -token) rutter status

Examples:
  $ rutter credentials
  $ rutter credentials -roots > roots.pem
  $ rutter credentials -use 3f2a";

/// Show the credentials that `init` and `join` have saved.
#[derive(Args)]
#[command(after_help = AFTER_HELP)]
pub struct SavedCredentials {
    #[command(flatten)]
    action: Action,
    /// Output format of the list
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Id of a cluster, or its first characters; default: the current cluster
    cluster: Option<String>,
}

#[derive(Args)]
#[group(multiple = false, conflicts_with_all = ["format", "json"])]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag, and they exclude each other")]
struct Action {
    /// Print the token, for the web UI or another program
    #[arg(long)]
    token: bool,
    /// Print the root certificates of the cluster's CA
    #[arg(long)]
    roots: bool,
    /// Make the cluster the current one, which commands reach without -http-addr
    #[arg(long = "use", requires = "cluster")]
    make_current: bool,
    /// Remove the cluster's credentials from this machine; the token stays valid
    #[arg(long, requires = "cluster")]
    forget: bool,
}

impl SavedCredentials {
    /// Lists the clusters, or acts on one of them.
    pub fn run(self) -> Outcome {
        let store = Store::of_user().map_err(|error| error.to_string())?;
        let all = store.load().map_err(|error| error.to_string())?;
        let selected = self.select(&all, &store)?;

        if self.action.token {
            output::print(&selected.token);
        } else if self.action.roots {
            output::print(selected.roots.trim_end());
        } else if self.action.make_current {
            store.save(selected).map_err(|error| error.to_string())?;
            output::print(&format!("The current cluster is {}.", selected.cluster()));
        } else if self.action.forget {
            store.forget(&selected.cluster()).map_err(|error| error.to_string())?;
            output::print(&format!("Removed the credentials for {}.", selected.cluster()));
        } else {
            self.format.print(&without_secrets(&all), || table(&all))?;
            output::eprint(&crate::dev::way_back().unwrap_or_default());
        }

        Ok(())
    }

    fn select<'a>(
        &self,
        all: &'a [Credentials],
        store: &Store,
    ) -> Result<&'a Credentials, CommandFailure> {
        let Some(current) = all.first() else {
            let file = store.file();
            return Err(format!("No credentials are saved in {}. `rutter init` and `rutter join INVITATION` save them.", file.display()).into());
        };
        let Some(prefix) = &self.cluster else { return Ok(current) };
        if is_list(prefix) && !self.action.make_current && !self.action.forget {
            return Ok(current);
        }

        let matching: Vec<&Credentials> =
            all.iter().filter(|saved| saved.cluster().starts_with(prefix)).collect();

        match matching[..] {
            [only] => Ok(only),
            _ => Err(format!(
                "{prefix:?} matches {} of the saved clusters. `rutter credentials` lists them.",
                matching.len()
            )
            .into()),
        }
    }
}

fn without_secrets(all: &[Credentials]) -> Value {
    let describe = |(position, saved): (usize, &Credentials)| {
        json!({
            "Cluster": saved.cluster(),
            "Current": position == 0,
            "Operator": saved.is_operator,
            "Agent": saved.agent,
            "Servers": saved.addresses(),
        })
    };

    all.iter().enumerate().map(describe).collect()
}

fn table(all: &[Credentials]) -> String {
    let mut rows = vec![["Cluster", "Current", "Rights", "Address"].map(str::to_owned).to_vec()];

    for (position, saved) in all.iter().enumerate() {
        let current = if position == 0 { "yes" } else { "no" };
        let rights = if saved.is_operator { "operator" } else { "limited" };
        let address = saved.agent.clone().unwrap_or_else(|| saved.addresses().join(","));

        rows.push(vec![saved.cluster(), current.to_owned(), rights.to_owned(), address]);
    }

    output::columns(&rows)
}
