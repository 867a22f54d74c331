//! The command `kv`: all of Consul's messages and exit codes.

use anyhow::{Result, ensure};
use blackbox::commands::{Cli, dev_agent};
use blackbox::relay::Relay;
use blackbox::server::Launch;
use serde_json::{Value, json};

#[test]
fn a_value_is_written_and_read_unchanged() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.prints(&["kv", "put", "a/b", "some value"], "Success! Data written to: a/b\n")?;
    cli.prints(&["kv", "get", "a/b"], "some value\n")?;
    cli.prints(&["kv", "get", "/a/b"], "some value\n")?;
    cli.prints(&["kv", "get", "-base64", "a/b"], "c29tZSB2YWx1ZQ==\n")?;
    cli.prints(&["kv", "put", "empty"], "Success! Data written to: empty\n")?;
    cli.prints(&["kv", "get", "empty"], "\n")?;
    cli.prints(&["kv", "put", "--", "odd", "-cas"], "Success! Data written to: odd\n")?;
    cli.prints(&["kv", "get", "odd"], "-cas\n")?;
    cli.prints(
        &["kv", "put", "-base64", "decoded", "aGk="],
        "Success! Data written to: decoded\n",
    )?;
    cli.prints(&["kv", "get", "decoded"], "hi\n")?;
    cli.prints(&["kv", "put", "a b?c#d", "x"], "Success! Data written to: a b?c#d\n")?;
    cli.prints(&["kv", "get", "a b?c#d"], "x\n")?;
    let ran = cli.run_with(&["kv", "put", "from-stdin", "-"], "line 1\nline 2\n")?;
    ensure!(ran.out == "Success! Data written to: from-stdin\n", "{ran:?}");
    cli.prints(&["kv", "get", "from-stdin"], "line 1\nline 2\n\n")?;
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("value");
    std::fs::write(&file, "of a file")?;
    let word = format!("@{}", file.display());
    cli.prints(&["kv", "put", "from-file", &word], "Success! Data written to: from-file\n")?;
    cli.prints(&["kv", "get", "from-file"], "of a file\n")?;
    server.stop()
}

#[test]
fn failed_reads_and_writes_have_consuls_messages() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.fails(&["kv", "get", "none"], 1, "No key exists at: none\n")?;
    cli.fails(&["kv", "get"], 1, "Missing KEY argument\n")?;
    cli.fails(&["kv", "get", "a", "b"], 1, "Too many arguments (expected 1, got 2)\n")?;
    cli.fails(&["kv", "put"], 1, "Missing KEY argument\n")?;
    let words = ["kv", "put", "a", "b", "c"];
    cli.fails(&words, 1, "Too many arguments (expected 1 or 2, got 3)\n")?;
    let words = ["kv", "put", "a", "@missing"];
    let diagnostic = "Failed to read file: open missing: no such file or directory\n";
    cli.fails(&words, 1, diagnostic)?;
    let ran = cli.run(&["kv", "put", "-base64", "odd", "not base 64"])?;
    let begins = "Error: Cannot base 64 decode data: ";
    ensure!(ran.code == 1 && ran.err.starts_with(begins), "{ran:?}");
    cli.fails(&["kv", "get", "odd"], 1, "No key exists at: odd\n")?;
    cli.fails(&["kv", "put", "-cas", "a", "b"], 1, "Must specify -modify-index with -cas!\n")?;
    let diagnostic = "Missing -session (required with -acquire and -release)\n";
    cli.fails(&["kv", "put", "-acquire", "a", "b"], 1, diagnostic)?;
    let diagnostic = "Failed writing data: Unexpected response code: 500 (No path to datacenter)\n";
    cli.fails(&["kv", "put", "-datacenter=nowhere", "a", "b"], 1, diagnostic)?;
    server.stop()
}

#[test]
fn a_prefix_is_listed_with_or_without_values() -> Result<()> {
    let (server, cli) = dev_agent()?;
    for (key, value) in [("a/b/c", "1"), ("a/b/d", "2"), ("a/e", "3"), ("f", "4")] {
        cli.output(&["kv", "put", key, value])?;
    }
    cli.prints(&["kv", "get", "-recurse", "a/"], "a/b/c:1\na/b/d:2\na/e:3\n")?;
    cli.prints(&["kv", "get", "-recurse", "-base64", "a/e"], "a/e:Mw==\n")?;
    cli.prints(&["kv", "get", "-keys", "a/"], "a/b/\na/e\n")?;
    cli.prints(&["kv", "get", "-keys"], "a/\nf\n")?;
    cli.prints(&["kv", "get", "-keys", "-separator=", "a/"], "a/b/c\na/b/d\na/e\n")?;
    cli.prints(&["kv", "get", "-recurse", "none"], "")?;
    cli.prints(&["kv", "get", "-keys", "none"], "")?;
    let output = cli.output(&["kv", "get", "-recurse", "-detailed", "a/b/"])?;
    ensure!(
        output.matches("CreateIndex      ").count() == 2 && output.contains("\n\nCreate"),
        "{output}"
    );
    server.stop()
}

#[test]
fn detailed_prints_all_fields_of_a_key() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.output(&["kv", "put", "-flags=42", "a", "value"])?;
    let row = server.client().get_json("/v1/kv/a")?[0].clone();
    let created = &row["CreateIndex"];
    let modified = &row["ModifyIndex"];
    let expected = format!(
        "CreateIndex      {created}\nFlags            42\nKey              a\nLockIndex        0\n\
         ModifyIndex      {modified}\nSession          -\nValue            value\n"
    );
    cli.prints(&["kv", "get", "-detailed", "a"], &expected)?;
    server.stop()
}

#[test]
fn a_key_is_written_and_removed_only_at_the_given_index() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.output(&["kv", "put", "a", "1"])?;
    let row = server.client().get_json("/v1/kv/a")?[0].clone();
    let index = format!("-modify-index={}", row["ModifyIndex"]);
    cli.prints(&["kv", "put", "-cas", &index, "a", "2"], "Success! Data written to: a\n")?;
    let diagnostic = "Did not write to a: CAS failed\n";
    cli.fails(&["kv", "put", "-cas", &index, "a", "3"], 1, diagnostic)?;
    let diagnostic = "Did not delete key a: CAS failed\n";
    cli.fails(&["kv", "delete", "-cas", &index, "a"], 1, diagnostic)?;
    cli.prints(&["kv", "get", "a"], "2\n")?;
    let row = server.client().get_json("/v1/kv/a")?[0].clone();
    let index = format!("-modify-index={}", row["ModifyIndex"]);
    cli.prints(&["kv", "delete", "-cas", &index, "a"], "Success! Deleted key: a\n")?;
    server.stop()
}

#[test]
fn keys_are_removed_one_by_one_or_below_a_prefix() -> Result<()> {
    let (server, cli) = dev_agent()?;
    for key in ["a", "ab", "b"] {
        cli.output(&["kv", "put", key, "x"])?;
    }
    cli.prints(&["kv", "delete", "b"], "Success! Deleted key: b\n")?;
    cli.prints(&["kv", "delete", "b"], "Success! Deleted key: b\n")?;
    cli.prints(&["kv", "delete", "-recurse", "a"], "Success! Deleted keys with prefix: a\n")?;
    cli.prints(&["kv", "get", "-recurse"], "")?;
    cli.fails(&["kv", "delete"], 1, "Missing KEY argument\n")?;
    cli.fails(
        &["kv", "delete", "-recurse", "-cas", "-modify-index=1", "a"],
        1,
        "Cannot specify both -cas and -recurse!\n",
    )?;
    cli.fails(
        &["kv", "delete", "-modify-index=1", "a"],
        1,
        "Cannot specify -modify-index without -cas!\n",
    )?;
    cli.fails(
        &["kv", "delete", "-cas", "a"],
        1,
        "Cannot delete a key that does not exist. Provide a -modify-index greater than than 0.\n",
    )?;
    server.stop()
}

#[test]
fn a_lock_is_acquired_and_released_by_its_session() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let session = server.client().put_ok("/v1/session/create", "{}")?;
    let id = session.json()?["ID"].as_str().unwrap_or_default().to_owned();
    let session = format!("-session={id}");
    let taken = "Success! Lock acquired on: a\n";
    cli.prints(&["kv", "put", "-acquire", &session, "a", "me"], taken)?;
    let output = cli.output(&["kv", "get", "-detailed", "a"])?;
    ensure!(output.contains(&format!("Session          {id}\n")), "{output}");
    let other = server.client().put_ok("/v1/session/create", "{}")?.json()?;
    let other = format!("-session={}", other["ID"].as_str().unwrap_or_default());
    cli.fails(&["kv", "put", "-acquire", &other, "a"], 1, "Did not acquire lock\n")?;
    cli.fails(&["kv", "put", "-release", &other, "a"], 1, "Did not release lock\n")?;
    let given = "Success! Lock released on: a\n";
    cli.prints(&["kv", "put", "-release", &session, "a", "me"], given)?;
    server.stop()
}

#[test]
fn exported_keys_are_imported() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.prints(&["kv", "export"], "[]\n")?;
    cli.output(&["kv", "put", "-flags=7", "a/b", "one"])?;
    cli.output(&["kv", "put", "a/c", ""])?;
    let exported = cli.output(&["kv", "export", "a/"])?;
    let expected = json!([
        { "key": "a/b", "flags": 7, "value": "b25l" },
        { "key": "a/c", "flags": 0, "value": "" },
    ]);
    ensure!(serde_json::from_str::<Value>(&exported)? == expected, "{exported}");
    ensure!(
        exported.starts_with("[\n\t{\n\t\t\"key\": \"a/b\",\n\t\t\"flags\": 7,\n"),
        "{exported}"
    );
    cli.output(&["kv", "delete", "-recurse", "a/"])?;
    let ran = cli.run_with(&["kv", "import", "-"], &exported)?;
    ensure!(ran.out == "Imported: a/b\nImported: a/c\n" && ran.code == 0, "{ran:?}");
    cli.prints(&["kv", "export", "a/"], &exported)?;
    cli.prints(&["kv", "import", "-prefix=x/", &exported], "Imported: x/a/b\nImported: x/a/c\n")?;
    cli.prints(&["kv", "get", "x/a/b"], "one\n")?;
    cli.fails(&["kv", "import"], 1, "Missing DATA argument\n")?;
    let ran = cli.run(&["kv", "import", "nonsense"])?;
    ensure!(ran.code == 1 && ran.err.starts_with("Error: Cannot unmarshal data: "), "{ran:?}");
    server.stop()
}

#[test]
fn a_response_of_the_api_and_a_file_in_utf_16_are_imported() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.output(&["kv", "put", "-flags=7", "a/Öl", "one"])?;
    cli.output(&["kv", "put", "a/empty"])?;
    let rows = server.client().get("/v1/kv/a/?recurse")?.text();
    let imported = "Imported: x/a/empty\nImported: x/a/Öl\n";
    cli.prints(&["kv", "import", "-prefix=x/", &rows], imported)?;
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("utf-16.json");
    let units = format!("\u{feff}{}", cli.output(&["kv", "export", "x/"])?);
    let bytes: Vec<u8> = units.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&file, bytes)?;
    cli.output(&["kv", "delete", "-recurse", "x/"])?;
    cli.prints(&["kv", "import", &format!("@{}", file.display())], imported)?;
    cli.prints(&["kv", "get", "x/a/Öl"], "one\n")?;
    ensure!(server.client().get_json("/v1/kv/x/a/%C3%96l")?[0]["Flags"] == 7, "with its flags");
    server.stop()
}

fn list(keys: impl Iterator<Item = usize>) -> String {
    Value::from_iter(keys.map(|n| json!({ "key": format!("k/{n:04}"), "value": "dg==" })))
        .to_string()
}

#[test]
fn many_keys_are_imported_in_few_requests() -> Result<()> {
    let (server, _) = dev_agent()?;
    let relay = Relay::start(server.http)?;
    let ran = Cli::of(relay.addr).run_with(&["kv", "import", "-"], &list(0..1000))?;
    let lines: Vec<String> = (0..1000).map(|n| format!("Imported: k/{n:04}\n")).collect();
    ensure!(ran.code == 0 && ran.err.is_empty() && ran.out == lines.concat(), "{ran:?}");
    ensure!(relay.taken() == 8, "{} requests", relay.taken());
    ensure!(
        server.client().get_json("/v1/kv/?keys")?.as_array().map(Vec::len) == Some(1000),
        "all"
    );
    server.stop()
}

#[test]
fn transactions_are_as_short_as_the_server_requires() -> Result<()> {
    let limits = json!({ "limits": { "txn_max_req_len": 2000, "kv_max_value_size": 2000 } });
    let server = Launch::dev().config(&limits).start()?;
    let relay = Relay::start(server.http)?;
    let ran = Cli::of(relay.addr).run_with(&["kv", "import", "-"], &list(0..200))?;
    ensure!(ran.code == 0 && ran.out.lines().count() == 200, "{ran:?}");
    ensure!(relay.taken() < 20, "{} requests", relay.taken());
    server.stop()
}

#[test]
fn keys_too_large_for_a_transaction_are_imported_one_by_one() -> Result<()> {
    let server =
        Launch::dev().config(&json!({ "http_config": { "block_endpoints": ["/v1/txn"] } }));
    let server = server.start()?;
    let relay = Relay::start(server.http)?;
    let ran = Cli::of(relay.addr).run_with(&["kv", "import", "-"], &list(0..10))?;
    ensure!(ran.code == 0 && ran.out.lines().count() == 10, "{ran:?}");
    ensure!(relay.taken() == 11, "{} requests", relay.taken());
    server.stop()
}

#[test]
fn a_failed_import_reports_which_keys_were_written() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let long = "AAAA".repeat(200 << 10);
    let row = |key: &str, value: &str| json!({ "key": key, "value": value });
    let rows = json!([row("a", "dg=="), row("b", "dg=="), row("c", &long), row("d", "dg==")]);
    let ran = cli.run_with(&["kv", "import", "-"], &rows.to_string())?;
    ensure!(ran.code == 1 && ran.out == "Imported: a\nImported: b\n", "{ran:?}");
    let begins = "Error: Failed writing data for key c: Unexpected response code: 413 (";
    let ends = ")\n2 keys were written, the last of them b.\n";
    ensure!(ran.err.starts_with(begins) && ran.err.ends_with(ends), "{}", ran.err);
    ensure!(server.client().get_json("/v1/kv/?keys")? == json!(["a", "b"]), "and no others");
    server.stop()
}
