//! `rutter sources`: lists the sources that import services into the catalog, and their errors.

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::output;
use super::requests::{Common, cannot};
use super::status;
use api::{Source, SourceRemoval, SourceState};
use clap::{Args, Subcommand};
use client::{Query, path};
use http::Method;

/// The most parts of a source in the table.
const MAX_PARTS: usize = 20;

/// Lists the sources of the agent with their age, counts and errors.
#[derive(Args)]
#[command(
    long_about = "Lists the sources of the agent, and those that other nodes run for the cluster: when each was last \
                  read, how many instances it lists, and what is wrong, by cause. Exits with 2 if one of them cannot be \
                  read or has a complaint.",
    after_help = "Examples:\n  $ rutter sources\n  $ rutter sources -format=json\n  $ rutter sources remove marathon/old",
    args_conflicts_with_subcommands = true
)]
pub struct Sources {
    #[command(subcommand)]
    command: Option<SourcesCommand>,
    #[command(flatten)]
    common: Common,
}

#[derive(Subcommand)]
enum SourcesCommand {
    /// Remove the instances of a source that no node will run again
    Remove(Remove),
}

/// Removes the rows of a source that is gone for good.
#[derive(Args)]
#[command(
    long_about = "Removes the instances and apps of a source that no node runs any more, for example because its node \
                  was replaced or its block was renamed. It refuses while a node runs the source.",
    after_help = "Examples:\n  $ rutter sources remove marathon/old\n  $ rutter sources remove -node=n7 file/static"
)]
struct Remove {
    /// The source, as `rutter sources` lists it
    #[arg(value_name = "KIND/NAME")]
    source: String,
    /// The node, for a source that each node reads for itself
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    #[command(flatten)]
    client: ClientFlags,
}

impl Remove {
    async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let path = path("/v1/rutter/sources/", &self.source);
        let query = Query::new().with_some("node", self.node.as_deref());

        let response = client.request(Method::DELETE, &path, &query, "").await;
        let removed = response.and_then(|response| response.parse::<SourceRemoval>());
        let removed = removed.map_err(cannot("remove the source"))?;

        output::print(&format!(
            "Removed {} with its instances ({})",
            self.source, removed.instances
        ));
        Ok(())
    }
}

impl Sources {
    /// Prints a table, followed by the errors.
    pub async fn run(self) -> Outcome {
        if let Some(SourcesCommand::Remove(remove)) = self.command {
            return remove.run().await;
        }

        let client = self.common.client()?;
        let found = client.get_typed::<Vec<Source>>("/v1/rutter/sources", &Query::new()).await;
        let found = found.map_err(|why| format!("cannot list sources: {why}"))?;
        let sources = &found.body;
        self.common.format.print(&found.json, || table(sources))?;
        status::outcome(sources.iter().any(|source| !source.diagnostics.is_empty()))
    }
}

fn name(source: &Source) -> String {
    format!("{}/{}", source.kind, source.name)
}

fn table(sources: &[Source]) -> String {
    if sources.is_empty() {
        return "No source is configured".to_owned();
    }
    let header = ["Source", "State", "Read", "Listed", "In catalog", "Held"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    for source in sources {
        rows.push(vec![
            name(source),
            source.state.to_string(),
            read_at(source),
            source.listed.to_string(),
            source.in_catalog.to_string(),
            source.retained.to_string(),
        ]);
        for part in source
            .parts
            .iter()
            .filter(|it| it.state != SourceState::Current || !it.complete)
            .take(MAX_PARTS)
        {
            let listed = if part.complete { "-" } else { "in part" };
            rows.push(vec![
                format!("  {}", part.name),
                part.state.to_string(),
                ago(part.age_seconds),
                listed.into(),
                "-".into(),
                "-".into(),
            ]);
        }
    }
    let mut text = output::columns(&rows);
    for source in sources {
        status::add_diagnostics(&mut text, &name(source), &source.diagnostics);
    }
    text
}

/// When a source was read last, and by which node if that is another one.
fn read_at(source: &Source) -> String {
    match (&source.runs_on, source.age_seconds) {
        (Some(node), None) => format!("by {node}"),
        (Some(node), age) => format!("{} by {node}", ago(age)),
        (None, None) if source.state == SourceState::Vacant => "-".to_owned(),
        (None, age) => ago(age),
    }
}

fn ago(seconds: Option<f64>) -> String {
    seconds.map_or("never".to_owned(), |seconds| format!("{} ago", status::time(seconds)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn diagnostics_stand_below_the_table() {
        let sources = json!([
            {"Kind": "file", "Name": "a", "State": "current", "AgeSeconds": 61.0, "Listed": 2,
             "InCatalog": 2, "Held": 0, "Complaints": []},
            {"Kind": "file", "Name": "b", "State": "reading", "AgeSeconds": null, "Listed": 0,
             "InCatalog": 0, "Held": 0,
             "Complaints": [{"Cause": "file is no text", "Count": 1, "Details": ["b.txt:1: \u{1b}"]}]},
            {"Kind": "mesos", "Name": "c", "State": "standby", "RunsOn": "n2", "AgeSeconds": null,
             "Listed": 0, "InCatalog": 7, "Held": 0, "Complaints": []},
        ]);
        let expected = "Source   State    Read    Listed  In catalog  Held\n\
                        file/a   current  1m ago  2       2           0\n\
                        file/b   reading  never   0       0           0\n\
                        mesos/c  standby  by n2   0       7           0\n\n\
                        file/b: file is no text (1)\n  b.txt:1: \\x1b";
        assert_eq!(table(&serde_json::from_value::<Vec<_>>(sources).unwrap()), expected);
    }
}
