//! `rutter haproxy`: the state, the configuration and the reload of a HAProxy that the agent controls.

use clap::{Args, Subcommand};
use client::failure::{CommandFailure, Outcome};
use client::flags::ClientFlags;
use client::output::{self, Format, cell, items};
use client::status;
use client::{Client, Query, path};
use serde_json::Value;

/// Shows or reloads a HAProxy that the agent controls.
#[derive(Args)]
#[command(arg_required_else_help = true)]
pub struct Haproxy {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Show the processes, the last reload and the servers
    #[command(
        after_help = "Examples:\n  $ rutter haproxy status\n  $ rutter haproxy status edge -format=json"
    )]
    Status(Status),
    /// Print the configuration that the catalog results in now
    #[command(after_help = "Examples:\n  $ rutter haproxy render\n  $ rutter haproxy render edge")]
    Render(Sink),
    /// Read the templates again, reload HAProxy, and wait for the result
    #[command(after_help = "Examples:\n  $ rutter haproxy reload\n  $ rutter haproxy reload edge")]
    Reload(Sink),
}

#[derive(Args)]
struct Status {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    sink: Sink,
}

/// The sink that a command is about.
#[derive(Args)]
struct Sink {
    /// The name of the sink; needed only if there are several
    name: Option<String>,
    #[command(flatten)]
    client: ClientFlags,
}

impl integration::Run for Haproxy {
    /// Prints a page of the sink.
    fn execute(self) -> Outcome {
        client::run(async {
            match self.command {
                Command::Render(sink) => {
                    output::print(sink.page("_haproxy_getrender").await?.trim_end());
                }
                Command::Reload(sink) => output::print(sink.page("reload").await?.trim_end()),
                Command::Status(Status { format, sink }) => {
                    let text = sink.page("status").await?;
                    let found: Value = serde_json::from_str(&text)
                        .map_err(|error| format!("The agent's response is no JSON: {error}"))?;
                    format.print(&found, || describe(&found))?;
                }
            }
            Ok(())
        })
    }
}

impl Sink {
    async fn page(&self, page: &str) -> Result<String, CommandFailure> {
        let client = self.client.client()?;
        let name = match &self.name {
            Some(name) => name.clone(),
            None => only_sink(&client).await?,
        };
        let path = path("/v1/rutter/sinks/haproxy/", &format!("{name}/{page}"));
        let page = client.get(&path, &Query::new()).await.map_err(status::reason)?;
        Ok(String::from_utf8_lossy(&page.body).into_owned())
    }
}

/// The name of the agent's only HAProxy.
async fn only_sink(client: &Client) -> Result<String, CommandFailure> {
    let sinks = client
        .get_typed::<Vec<api::Sink>>("/v1/rutter/sinks", &Query::new())
        .await
        .map_err(status::reason)?;
    let sinks = sinks.body.into_iter().filter(|sink| sink.kind == "haproxy");
    let names: Vec<String> = sinks.map(|sink| sink.name).collect();
    match &names[..] {
        [name] => Ok(name.clone()),
        [] => Err("No sink \"haproxy\" is configured".into()),
        names => Err(format!("There are several; name one of {}", names.join(", ")).into()),
    }
}

/// A JSON object as text: values one per line, then each list of objects as a table.
///
/// It names no field of [`api::HaproxyStatus`], so it also prints those that a newer agent has added.
fn describe(object: &Value) -> String {
    let members = object.as_object().into_iter().flatten();
    let is_table =
        |value: &Value| value.as_array().is_some_and(|rows| rows.iter().any(Value::is_object));
    let (tables, values): (Vec<_>, Vec<_>) = members.partition(|(_, value)| is_table(value));
    let line = |(key, value): (&String, &Value)| vec![words(key), one_line(value)];
    let mut text = output::columns(&values.into_iter().map(line).collect::<Vec<_>>());
    for (key, rows) in tables {
        let rows = items(rows);
        let first = rows.first().and_then(|row| row.as_object()).into_iter().flatten();
        let keys: Vec<&String> = first.map(|(key, _)| key).collect();
        let mut table = vec![keys.iter().map(|key| words(key)).collect()];
        table.extend(rows.iter().map(|row| {
            keys.iter().map(|key| one_line(&row[key.as_str()])).collect::<Vec<String>>()
        }));
        text.push_str(&format!("\n\n{}\n{}", words(key), output::columns(&table)));
    }
    text
}

/// A value on one line; `-` for nothing.
fn one_line(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Array(all) if all.is_empty() => "-".to_owned(),
        Value::Array(all) => all.iter().map(one_line).collect::<Vec<_>>().join(", "),
        Value::Object(all) => {
            let member =
                |(key, value): (&String, &Value)| format!("{}={}", words(key), one_line(value));
            all.iter().map(member).collect::<Vec<_>>().join(" ")
        }
        value => cell(value),
    }
}

/// `LastReload` or `last_reload` in words: `Last reload`.
fn words(key: &str) -> String {
    let mut text = String::new();
    for letter in key.chars() {
        match letter {
            '_' => text.push(' '),
            _ if text.is_empty() => text.extend(letter.to_uppercase()),
            _ if letter.is_uppercase() && text.ends_with(char::is_lowercase) => {
                text.push(' ');
                text.extend(letter.to_lowercase());
            }
            _ => text.push(letter),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_state_is_a_list_of_values_followed_by_tables() {
        let found = json!({
            "LastReload": {"Outcome": "done", "Seconds": 0.2}, "Refused": [], "Version": "2.6.12",
            "Workers": [{"is_old": false, "pid": 7}, {"is_old": true, "pid": 5}],
        });
        let expected = "Last reload  Outcome=done Seconds=0.2\nRefused      -\nVersion      2.6.12\n\n\
                        Workers\nIs old  Pid\nfalse   7\ntrue    5";
        assert_eq!(describe(&found), expected);
    }
}
