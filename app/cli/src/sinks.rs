//! `rutter sinks`: lists the sinks that update other programs from the catalog, and their errors.

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::output;
use super::requests::{Common, cannot};
use super::status;
use api::{HolderState, Sink};
use clap::{Args, Subcommand};
use client::{Query, path};
use http::Method;

/// Lists the sinks of the agent with their state and errors.
#[derive(Args)]
#[command(
    long_about = "Lists the sinks of the agent, and those that have one writer for the cluster: up to which index each \
                  has applied the catalog, how long it has been behind, and what is wrong, by cause. Exits with 2 if one \
                  of them has a complaint.",
    after_help = "Examples:\n  $ rutter sinks\n  $ rutter sinks -format=json\n  $ rutter sinks remove kubernetes/old",
    args_conflicts_with_subcommands = true
)]
pub struct Sinks {
    #[command(subcommand)]
    command: Option<SinksCommand>,
    #[command(flatten)]
    common: Common,
}

#[derive(Subcommand)]
enum SinksCommand {
    /// Forget a sink that no node will run again
    Remove(Remove),
}

/// Frees the lease of a sink that is gone for good.
#[derive(Args)]
#[command(
    long_about = "Forgets a sink with one writer that no node runs any more, so that `converge` and `drain -wait` no \
                  longer wait for it. What the sink has written stays as it is.",
    after_help = "Examples:\n  $ rutter sinks remove kubernetes/old"
)]
struct Remove {
    /// The sink, as `rutter sinks` lists it
    #[arg(value_name = "KIND/NAME")]
    sink: String,
    #[command(flatten)]
    client: ClientFlags,
}

impl Remove {
    async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let path = path("/v1/rutter/sinks/", &self.sink);

        let response = client.request(Method::DELETE, &path, &Query::new(), "").await;
        response.map_err(cannot("remove the sink"))?;

        output::print(&format!("Removed {}; what it has written stays as it is", self.sink));
        Ok(())
    }
}

impl Sinks {
    /// Prints a table, followed by the errors.
    pub async fn run(self) -> Outcome {
        if let Some(SinksCommand::Remove(remove)) = self.command {
            return remove.run().await;
        }

        let client = self.common.client()?;
        let found = client.get_typed::<Vec<Sink>>("/v1/rutter/sinks", &Query::new()).await;
        let found = found.map_err(|why| format!("cannot list sinks: {why}"))?;
        let sinks = &found.body;
        self.common.format.print(&found.json, || table(sinks))?;
        status::outcome(sinks.iter().any(|sink| !sink.diagnostics.is_empty()))
    }
}

fn name(sink: &Sink) -> String {
    format!("{}/{}", sink.kind, sink.name)
}

fn table(sinks: &[Sink]) -> String {
    if sinks.is_empty() {
        return "No sink is configured".to_owned();
    }
    let header = ["Sink", "State", "Index", "Behind"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    rows.extend(sinks.iter().map(|sink| {
        let index = sink.index.map_or("-".to_owned(), |index| index.to_string());
        let behind = sink.behind_seconds.map_or("-".to_owned(), status::time);
        vec![name(sink), sink.state.to_string(), index, behind]
    }));

    if sinks.iter().any(|sink| sink.holder.is_some()) {
        rows[0].push("Writer".to_owned());
        for (row, sink) in rows[1..].iter_mut().zip(sinks) {
            row.push(match &sink.holder {
                Some(holder) if sink.holder_state != Some(HolderState::Vacant) => holder.clone(),
                _ => "-".to_owned(),
            });
        }
    }

    let mut text = output::columns(&rows);
    for sink in sinks {
        status::add_diagnostics(&mut text, &name(sink), &sink.diagnostics);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn diagnostics_stand_below_the_table() {
        let sinks = json!([
            {"Kind": "haproxy", "Name": "edge", "State": "current", "Index": 71,
             "BehindSeconds": null, "Complaints": []},
            {"Kind": "haproxy", "Name": "test", "State": "waiting", "Index": null, "BehindSeconds": 61.0,
             "Complaints": [{"Cause": "label is invalid", "Count": 1, "Details": ["app /web: …"]}]},
        ]);
        let expected = "Sink          State    Index  Behind\n\
                        haproxy/edge  current  71     -\n\
                        haproxy/test  waiting  -      1m\n\n\
                        haproxy/test: label is invalid (1)\n  app /web: …";
        assert_eq!(table(&serde_json::from_value::<Vec<_>>(sinks).unwrap()), expected);
    }
}
