//! `rutter template`: renders a template once, as `sink "template"` does, from the rows that an agent returns.

use crate::{Identity, Once};
use catalog::format::{decode_changes, encode_interest};
use catalog::{Acl, Interest, Replica, View};
use clap::Args;
use client::failure::{CommandFailure, Outcome};
use client::flags::ClientFlags;
use client::{Client, KnownCause, Query};
use client::{output, status};
use sinks::{Known, Need};
use std::io::{ErrorKind, Write};

/// The endpoint that returns rows of the catalog.
const ROWS: &str = "/v1/rutter/rows";

/// Renders a template once.
#[derive(Args)]
#[command(
    long_about = "Renders a template once, with the environment and the files of this process. With a destination, the \
                  file is validated and replaced if its text changes, and then the command of -reload runs. Without \
                  one, or with -dry, the text is printed. Jinja and the templates of consul-template, nixy and bamboo \
                  are accepted.",
    after_help = "Examples:\n  $ rutter template -dry hosts.ctmpl\n  $ rutter template -reload='nginx -s reload' \
                  builtin:nginx-services apps.conf"
)]
pub struct Template {
    /// File of the template, or `builtin:NAME`
    source: String,
    /// File to write
    destination: Option<String>,
    /// Print the text; write no file and run no command
    #[arg(long)]
    dry: bool,
    /// Only parse the template; needs no agent
    #[arg(long)]
    parse_only: bool,
    /// Print the template itself, to copy a built-in one
    #[arg(long)]
    print_source: bool,
    /// auto, jinja, consul-template, nixy or bamboo
    #[arg(long, value_name = "NAME")]
    syntax: Option<String>,
    /// Command that validates the new file; `{{.}}` is its path
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Command that runs after the file has changed
    #[arg(long, value_name = "COMMAND")]
    reload: Option<String>,
    /// Another key of `sink "template"`, such as `perms=0600`; can be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    #[command(flatten)]
    client: ClientFlags,
}

impl integration::Run for Template {
    /// Renders, and prints the text or what was done.
    fn execute(self) -> Outcome {
        let destination = if self.dry { None } else { self.destination.as_deref() };
        let flags = [
            ("source", Some(&*self.source)),
            ("destination", Some(destination.unwrap_or("-"))),
            ("syntax", self.syntax.as_deref()),
            ("check", self.check.as_deref()),
            ("reload", self.reload.as_deref()),
        ];
        let flags = flags.into_iter().filter_map(|(key, value)| Some((key, value?)));
        let others = self.set.iter().map(|pair| pair.split_once('=').unwrap_or((pair, "true")));
        let once = Once::new(flags.chain(others))?;
        if self.print_source {
            return print_exactly(once.source.text.as_bytes());
        }
        once.source.notes().iter().for_each(|note| output::eprint(&format!("Warning: {note}")));
        if self.parse_only {
            let syntax = once.source.syntax.name();
            output::print(&format!("{} is valid, with the syntax {syntax}", self.source));
            return Ok(());
        }
        let client = self.client.client()?;
        let rendered = client::run(async {
            let [node, datacenter] = client.identity().await.map_err(status::reason)?;
            once.render(
                Identity { node, datacenter },
                async |need, rows| fetch(&client, need, rows).await,
                async |datacenter, reads| permit(&client, datacenter, reads).await,
            )
            .await
            .map_err(CommandFailure::from)
        })?;
        rendered.warnings.iter().for_each(|it| output::eprint(&format!("Warning: {it}")));
        match destination {
            None => print_exactly(&rendered.text)?,
            Some(path) if once.install(&rendered.text)? => output::print(&format!("Wrote {path}")),
            Some(path) => output::print(&format!("{path} is unchanged")),
        }
        Ok(())
    }
}

/// Without a line end after it, because the output may become a file.
fn print_exactly(text: &[u8]) -> Outcome {
    let mut out = std::io::stdout().lock();
    match out.write_all(text).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(format!("the output is incomplete: {error}").into())
        }
        _ => Ok(()),
    }
}

/// What a template needs of the agent.
async fn fetch(client: &Client, need: &Need, rows: &[Interest]) -> Result<Known, String> {
    let path = match need {
        Need::Rows(name) if !rows.is_empty() => {
            return Ok(Known {
                view: Some(view(client, name, rows).await?.into()),
                ..Known::default()
            });
        }
        Need::Rows(_) | Need::Host(_) => return Ok(Known::default()),
        Need::Datacenters => "/v1/catalog/datacenters".to_owned(),
        Need::Roots => "/v1/agent/connect/ca/roots".to_owned(),
        Need::Leaf(service) => client::path("/v1/agent/connect/ca/leaf/", service),
    };
    Ok(Known {
        json: Some(client.get_json(&path, &Query::new()).await.map_err(status::reason)?),
        ..Known::default()
    })
}

/// Fails unless the token may make these reads.
async fn permit(client: &Client, datacenter: &str, reads: &[Interest]) -> Result<(), String> {
    let query = rows_query(datacenter, "require", reads).with_flag("identity", true);

    client.get(ROWS, &query).await.map(drop).map_err(status::reason)
}

/// A view with these rows.
async fn view(client: &Client, datacenter: &str, interests: &[Interest]) -> Result<View, String> {
    let response = client.get(ROWS, &rows_query(datacenter, "interest", interests)).await;
    let response = response.map_err(|error| match error.known_cause() {
        Some(KnownCause::NoPathToDatacenter) => {
            format!("there is no path to the datacenter {datacenter:?}")
        }
        _ => status::reason(error),
    })?;
    let changes = decode_changes(&response.body).map_err(|error| {
        format!("The agent's rows cannot be read: {error}; use its version of rutter")
    })?;

    let mut replica = Replica::default();
    replica.apply(changes, interests);
    Ok(replica.view(Acl::Off, interests.iter().cloned().collect()))
}

/// The query of a request to [`ROWS`], with one parameter of this name for each interest.
fn rows_query(datacenter: &str, parameter: &'static str, interests: &[Interest]) -> Query {
    let mut query = Query::new().with("dc", datacenter);
    for interest in interests {
        query = query.with(parameter, hex::encode(encode_interest(interest)));
    }
    query
}
