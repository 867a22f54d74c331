//! `rutter flapping`: lists the instances that are withheld because they flap, or releases some.

use super::failure::Outcome;
use super::local_time;
use super::output::{self, cell, escaped, items};
use super::requests::{Common, send};
use super::status;
use api::FlappingRelease;
use catalog::damping::CHECK_NAME;
use clap::Args;
use client::{Client, Query, path};
use http::Method;
use serde_json::Value;

/// Lists the instances that are withheld because they flap, or releases some.
#[derive(Args)]
#[command(
    long_about = "Lists the instances that flap damping withholds. With -release, the instances of a service on a node \
                  are served again at once, and their failures are counted from zero. SERVICE may also be the id of one \
                  instance.",
    after_help = "Examples:\n  $ rutter flapping\n  $ rutter flapping -release web@n1"
)]
pub struct Flapping {
    /// Serve these instances again
    #[arg(long, value_name = "SERVICE@NODE")]
    release: Option<String>,
    #[command(flatten)]
    common: Common,
}

impl Flapping {
    /// Lists or releases.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        match &self.release {
            Some(name) => release(&client, name, self.common.format).await,
            None => list(&client, self.common.format).await,
        }
    }
}

async fn list(client: &Client, format: output::Format) -> Outcome {
    let filter = format!("Name == {CHECK_NAME:?}");
    let query = Query::new().with_some("filter", Some(filter.as_str()));
    let found =
        client.get_json("/v1/health/state/critical", &query).await.map_err(status::reason)?;
    format.print(&found, || table(items(&found)))
}

fn table(checks: &[Value]) -> String {
    if checks.is_empty() {
        return "No instance is withheld because it flaps".to_owned();
    }
    let row = |check: &Value| {
        let [service, id, node, state] =
            ["ServiceName", "ServiceID", "Node", "Output"].map(|name| cell(&check[name]));
        vec![service, id, node, local_time::sentence(&state)]
    };
    let head = ["Service", "Instance", "Node", "State"].map(str::to_owned).to_vec();
    let rows: Vec<_> = [head].into_iter().chain(checks.iter().map(row)).collect();
    output::columns(&rows)
}

async fn release(client: &Client, name: &str, format: output::Format) -> Outcome {
    let path = path("/v1/rutter/flapping/", name);
    let changed = send::<FlappingRelease>(client, Method::DELETE, &path, &Query::new(), "").await?;
    if format == output::Format::Json {
        return output::print_json(&changed.json, "    ");
    }

    for instance in &changed.body.instances {
        let state = match instance.was_withheld {
            true => "is released",
            false => "was not withheld by flap damping",
        };
        output::print(&format!("{} on {} {state}", escaped(&instance.id), escaped(&instance.node)));
    }
    Ok(())
}
