//! Commands accept ids and keys with any characters.

use anyhow::{Context, Result, ensure};
use blackbox::commands::{Cli, Recorder, dev_agent};
use blackbox::expect::equals;
use serde_json::{Value, json};

/// Ids and keys with characters that are special in paths and URLs.
const ODD: [&str; 12] = [
    "/area/team/web",
    "a//b",
    "./c",
    "a/../b/..",
    "..",
    "//",
    "tail//",
    "a%2Fb%",
    "a?b=c&d#e",
    "with a blank ",
    "Öffnung/日",
    "two\nlines",
];

#[test]
fn a_service_with_any_id_is_removed() -> Result<()> {
    let (server, cli) = dev_agent()?;
    for id in ODD {
        let web = json!({ "ID": id, "Name": "web" }).to_string();
        server.client().register_service(web)?;
        if id.chars().all(|letter| !letter.is_control()) {
            cli.output(&["maint", "-enable", "-service", id]).with_context(|| format!("{id:?}"))?;
        }
        let done = format!("Deregistered service: {id}\n");
        cli.prints(&["services", "deregister", "-id", id], &done)?;
    }
    equals(server.client().get_json("/v1/agent/services")?, json!({}))?;
    server.stop()
}

#[test]
fn any_key_is_written_read_and_removed() -> Result<()> {
    let (server, cli) = dev_agent()?;
    for key in ODD.into_iter().filter(|key| !key.contains('\n')) {
        // A leading slash on the command line is ignored.
        let typed = format!("/{key}");
        cli.prints(&["kv", "put", &typed, key], &format!("Success! Data written to: {key}\n"))?;
        cli.prints(&["kv", "get", &typed], &format!("{key}\n"))?;
        equals(server.client().get_json("/v1/kv/?keys")?, json!([key]))?;
        cli.prints(&["kv", "delete", &typed], &format!("Success! Deleted key: {key}\n"))?;
    }
    ensure!(server.client().get_json("/v1/kv/?keys")? == json!([]), "all were removed");
    server.stop()
}

#[test]
fn any_key_is_exported_and_imported() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let keys: Vec<&str> = ODD.into_iter().filter(|key| !key.contains('\n')).collect();
    let rows: Vec<Value> = keys.iter().map(|key| json!({ "key": key, "value": "dg==" })).collect();
    let ran = cli.run_with(&["kv", "import", "-"], &Value::from(rows).to_string())?;
    ensure!(ran.code == 0, "{ran:?}");
    let exported = cli.output(&["kv", "export"])?;
    let deleted = cli.run(&["kv", "delete", "-all"])?;
    ensure!(deleted.code == 0, "{deleted:?}");
    let ran = cli.run_with(&["kv", "import", "-"], &exported)?;
    ensure!(ran.code == 0, "{ran:?}");
    let mut sorted = keys;
    sorted.sort_unstable();
    ensure!(server.client().get_json("/v1/kv/?keys")? == json!(sorted), "{exported}");
    server.stop()
}

#[test]
fn a_redirected_write_is_repeated_with_its_body() -> Result<()> {
    let agent = Recorder::start("200 OK", "true")?;
    let status = format!("307 Temporary Redirect\r\nLocation: http://{}/v1/kv/b?x", agent.addr);
    let before = Recorder::start(status.leak(), "")?;
    let written = "Success! Data written to: a\n";
    Cli::of(before.addr)
        .env("CONSUL_HTTP_TOKEN", "s")
        .prints(&["kv", "put", "a", "value"], written)?;
    let head = agent.last().to_lowercase();
    ensure!(head.starts_with("put /v1/kv/b?x http/1.1\r\n"), "{head}");
    ensure!(
        head.contains("content-length: 5\r\n") && head.contains("x-consul-token: s\r\n"),
        "{head}"
    );
    let round = Recorder::start("307 Temporary Redirect\r\nLocation: /v1/kv/a", "")?;
    let at = round.addr;
    let diagnostic = format!(
        "cannot query the agent: Get \"http://{at}/v1/kv/a\": stopped after 10 redirects\n"
    );
    Cli::of(at).fails(&["kv", "get", "a"], 1, &diagnostic)
}
