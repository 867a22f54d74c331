//! `?at=`, and the commands `history`, `diff` and `blame`.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

/// Registers `web-1` on `n2`, and returns the index of that.
fn register_web(at: &Server, port: u16, status: &str) -> Result<u64> {
    let service = json!({ "ID": "web-1", "Service": "web", "Port": port });
    let check = json!({ "CheckID": "up", "ServiceID": "web-1", "Status": status });
    let body = json!({ "Node": "n2", "Address": "10.0.0.2", "Service": service, "Check": check });
    at.client().register_in_catalog(&body)?;
    at.client().get("/v1/health/service/web")?.index()
}

fn put(at: &Server, key: &str, value: &str) -> Result<u64> {
    at.client().put_ok(&format!("/v1/kv/{key}"), value)?;
    at.client().get(&format!("/v1/kv/{key}"))?.index()
}

/// Writes at one agent, and reads the past at another.
fn check_past(writes: &Server, reads: &Server) -> Result<()> {
    let paths = [
        "health/service/web?passing&",
        "catalog/service/web?",
        "catalog/node/n2?",
        "health/checks/web?",
    ];
    let mut states = Vec::new();
    for (port, status) in [(80, "passing"), (81, "critical"), (82, "passing")] {
        let index = register_web(writes, port, status)?;
        let read = |path: &str| writes.client().get_json(&format!("/v1/{path}"));
        states.push((index, paths.into_iter().map(read).collect::<Result<Vec<_>>>()?));
    }
    writes.client().deregister_from_catalog(r#"{"Node": "n2"}"#)?;
    for (index, responses) in &states {
        for (path, expected) in paths.iter().zip(responses) {
            // With an index, a read of the present would wait.
            let found = reads.client().get(&format!("/v1/{path}at={index}&index=999999"))?;
            ensure!(found.json()? == *expected, "{path}at={index}: {}", found.text());
            ensure!(found.header("x-rutter-at") == Some(index.to_string().as_str()));
        }
    }
    let why = reads.client().get_json(&format!("/v1/rutter/why/web?at={}", states[1].0))?;
    ensure!(why["Instances"][0]["Verdicts"][0]["Causes"][0]["Name"] == "check", "{why}");
    let changes = reads.client().get_json("/v1/rutter/history/web")?;
    ensure!(
        changes["Rows"][0]["Action"] == "removed" && changes["Subject"] == "service",
        "{changes}"
    );
    ensure!(reads.client().get_json("/v1/health/service/web")? == json!([]));
    Ok(())
}

#[test]
fn a_read_at_an_index_has_the_response_of_then_also_after_a_restart() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    check_past(&server, &server)?;
    let rows = server.client().get_json("/v1/rutter/history/web")?["Rows"].take();
    server.kill()?;
    ensure!(launch.start()?.client().get_json("/v1/rutter/history/web")?["Rows"] == rows);
    Ok(())
}

#[test]
fn a_client_agent_reads_the_past_of_rows_that_it_never_held() -> Result<()> {
    let server = Launch::durable().start()?;
    let agent = Launch::client_of(&server, "c1")
        .start_until("a leader", |agent| agent.client().get_json("/v1/catalog/nodes"))?;
    check_past(&server, &agent)?;
    let near = agent.client().get_json("/v1/rutter/history/wbe")?;
    ensure!(near["Nearest"] == "web", "{near}");
    let first = put(&server, "k", "one")?;
    put(&server, "k", "three")?;
    ensure!(agent.client().get_json(&format!("/v1/kv/k?at={first}"))?[0]["ValueSize"] == 3);
    ensure!(
        agent
            .cli()
            .output(&["history", "k"])?
            .contains("Value: 3 bytes, SHA-256 7692c3ad3540 -> 5 bytes")
    );
    Ok(())
}

#[test]
fn a_past_value_that_is_lost_is_never_returned_as_empty() -> Result<()> {
    let server = Launch::dev().start()?;
    put(&server, "a/same", "kept")?;
    let then = put(&server, "a/lost", "one")?;
    put(&server, "a/lost", "two")?;
    let mut http = server.client();
    let list = http.get_json(&format!("/v1/kv/a/?recurse&at={then}"))?;
    ensure!(
        list[0]["Value"].is_null() && list[0]["ValueHash"] == "7692c3ad3540bb803c020b3aee66cd88",
        "{list}"
    );
    ensure!(list[1]["Value"] == "a2VwdA==" && list[1]["ValueHash"].is_null(), "{list}");
    http.get(&format!("/v1/kv/a/lost?raw&at={then}"))?.expect_status(410)?;
    http.get(&format!("/v1/kv/a/lost?at={}", then - 1))?.expect_status(404)?;
    ensure!(http.get("/v1/kv/a/lost?raw&at=now")?.text() == "two");
    http.get("/v1/kv/a/lost?at=1h")?.expect_status(404)?;
    Ok(())
}

#[test]
fn a_point_outside_of_the_history_is_answered_with_its_range() -> Result<()> {
    let server = Launch::dev().start()?;
    let cli = server.cli();
    let mut http = server.client();
    let early = put(&server, "k", "first")?;
    let refusal = "Invalid entries: it must be from 1000 to 1000000; nothing changed\n";
    cli.fails(&["operator", "history", "-entries=5"], 1, refusal)?;
    cli.prints(
        &["operator", "history", "-entries=1000"],
        "Entries = 1000\nBytes = 8388608\nAge = 24h0m0s\n",
    )?;
    (0..1001).try_for_each(|number| http.put_ok("/v1/kv/k", number.to_string()).map(drop))?;
    for (at, status, words) in [
        (early.to_string(), 410, "is too long ago: history reaches from index"),
        ("1h".to_owned(), 410, "and in time from 20"),
        ("999999".to_owned(), 400, "does not exist yet"),
        ("noon".to_owned(), 400, "Invalid at: \"noon\" is neither an index"),
    ] {
        for path in ["kv/k?at", "rutter/diff?since"] {
            let text = http.get(&format!("/v1/{path}={at}"))?.expect_status(status)?.text();
            ensure!(text.replace("since", "at").contains(words), "{text}");
        }
    }
    let old = cli.clone().env("TZ", "ABC-5").run(&["diff", "-since=2020-01-01 12:00:00 ABC"])?;
    ensure!(old.err.contains(": 2020-01-01 12:00:00 ABC is too long ago"), "{old:?}");
    ensure!(old.err.ends_with(" ABC\n"), "{old:?}");
    ensure!(cli.output(&["operator", "history", "-age=7d"])?.ends_with("Age = 168h0m0s\n"));
    let all = cli.output(&["history", "-since=1d", "-limit=5000"])?;
    ensure!(all.matches("~ key k").count() == 1000 && all.contains("History begins after index"));
    ensure!(cli.output(&["history", "-limit=2", "k"])?.contains("Older changes: -until="));
    Ok(())
}

#[test]
fn the_commands_show_changes_differences_and_authors() -> Result<()> {
    let server = Launch::dev().start()?;
    let cli = server.cli().env("TZ", "ABC-5");
    let first = register_web(&server, 80, "passing")?;
    let second = register_web(&server, 81, "critical")?;
    let third = register_web(&server, 81, "passing")?;
    let history = cli.output(&["history", "web@n2"])?;
    let line = format!(" ABC  index {second}  by anonymous through HTTP from 127.0.0.1:");
    ensure!(
        history.contains(&line) && history.contains("      Status: passing -> critical\n"),
        "{history}"
    );

    let since = format!("-since={first}");
    let diff = cli.run(&["diff", "-exit-code", &since, "web"])?;
    ensure!(
        diff.code == 2
            && diff.out.ends_with(":\n~ instance web-1 of web on n2\n    Port: 80 -> 81\n"),
        "{diff:?}"
    );
    let until = format!("-until={first}");
    cli.prints(
        &["diff", "-exit-code", &since, &until],
        &format!("No difference from index {first} to {first}\n"),
    )?;

    let blame: Value = serde_json::from_str(&cli.output(&["blame", "-format=json", "web"])?)?;
    let set = |row: usize, name: &str| {
        let mut fields = blame["Rows"][row]["Fields"].as_array().into_iter().flatten();
        fields
            .find(|field| field["Name"] == name)
            .and_then(|it| it["Set"]["Index"].as_u64())
            .context("no field")
    };
    ensure!(
        [set(0, "Address")?, set(1, "Service")?, set(1, "Port")?, set(2, "Status")?]
            == [first, first, second, third]
    );
    ensure!(cli.run(&["blame", "nothing"])?.code == 2);

    let time = server.client().get_json("/v1/rutter/history/web")?["Rows"][0]["Time"].take();
    let at = server
        .client()
        .get(&format!("/v1/catalog/service/web?at={}", time.as_str().context("no time")?))?;
    ensure!(at.header("x-rutter-at").and_then(|at| at.parse().ok()) >= Some(third), "{at:?}");
    Ok(())
}

#[test]
fn a_misspelt_name_gets_a_suggestion() -> Result<()> {
    let server = Launch::dev().start()?;
    let cli = server.cli();
    register_web(&server, 80, "passing")?;
    put(&server, "config/database", "x")?;
    put(&server, "config/removed", "x")?;
    cli.output(&["kv", "delete", "config/removed"])?;
    let unknown = "Nothing has this name, now or in the history";
    for (command, code) in [(&["history"][..], 0), (&["diff", "-since=1d"], 0), (&["blame"], 2)] {
        let ran = cli.run(&[command, &["wbe"]].concat())?;
        ensure!(
            ran.code == code && ran.err == format!("{unknown}; did you mean \"web\"?\n"),
            "{ran:?}"
        );
    }
    ensure!(cli.run(&["history", "zzzzzzzz"])?.err == format!("{unknown}\n"));
    // It is known, although nothing has changed since.
    ensure!(cli.output(&["history", "-since=now", "web"])?.starts_with("No changes"));
    for (request, expected) in [
        ("wbe@n2", "web@n2"),
        ("web@m2", "web@n2"),
        ("?service=wbe", "web"),
        ("?node=m2", "n2"),
        ("m2", "n2"),
        ("confg", "config"),
        ("?prefix=confg/", "config/"),
        ("confg/database", "config/database"),
        ("?key=config/Database", "config/database"),
        ("kv/config/remved", "config/removed"),
    ] {
        let found = server.client().get_json(&format!("/v1/rutter/history/{request}"))?;
        ensure!(found["Nearest"] == expected, "{request}: {found}");
    }
    Ok(())
}

#[test]
fn descriptions_of_authors_and_suggestions_need_the_right_to_read_them() -> Result<()> {
    let acl = json!({ "enabled": true, "default_policy": "deny", "tokens": { "initial_management": "root" } });
    let server = Launch::dev().config(&json!({ "acl": acl })).listen()?;
    let root = |path: &str, body: Value| {
        server.client().put_ok(&format!("/v1/{path}?token=root"), body.to_string())?.json()
    };
    let rules = r#"key_prefix "" { policy = "write" } key "secret" { policy = "deny" }
        service_prefix "" { policy = "write" } service "vault" { policy = "deny" } node_prefix "" { policy = "read" }"#;
    eventually("the first token", || root("acl/policy", json!({ "Name": "p", "Rules": rules })))?;
    let token =
        root("acl/token", json!({ "Description": "deploys", "Policies": [{ "Name": "p" }] }))?;
    root("kv/secret", json!(1))?;
    server.client().put_ok("/v1/agent/service/register?token=root", r#"{"Name": "vault"}"#)?;
    let [own, manager] = [token["SecretID"].as_str().context("no secret")?, "root"]
        .map(|secret| server.cli().env("CONSUL_HTTP_TOKEN", secret));
    own.output(&["kv", "put", "k", "v"])?;
    let author =
        format!("by {} (\"deploys\") through", token["AccessorID"].as_str().context("no id")?);
    for command in ["history", "blame"] {
        ensure!(manager.run(&[command, "k"])?.out.contains(&author), "{command}");
        let hidden = own.run(&[command, "k"])?;
        ensure!(hidden.out.contains(&author.replace(" (\"deploys\")", "")), "{hidden:?}");
    }
    for (typed, name) in [("secrte", "secret"), ("valut", "vault")] {
        ensure!(manager.run(&["history", typed])?.err.contains(name), "{typed}");
        let hidden = own.run(&["history", typed])?;
        ensure!(hidden.code == 0 && !hidden.err.contains(name), "{hidden:?}");
    }
    Ok(())
}

#[test]
fn the_past_is_read_with_the_permissions_of_the_present() -> Result<()> {
    let acl = json!({ "enabled": true, "default_policy": "deny", "tokens": { "initial_management": "root" } });
    let server = Launch::dev().config(&json!({ "acl": acl })).listen()?;
    let root = |path: &str, body: String| {
        server.client().put_ok(&format!("/v1/{path}?token=root"), body)?.json()
    };
    let policy = |prefix: &str| {
        json!({ "Name": "p", "Rules": format!("key_prefix {prefix:?} {{ policy = \"read\" }}") })
            .to_string()
    };
    let id = eventually("the first token", || root("acl/policy", policy("")))?["ID"].take();
    let token =
        root("acl/token", json!({ "Policies": [{ "Name": "p" }] }).to_string())?["SecretID"].take();
    let get = |path: &str| {
        server.client().get(&format!("/v1/{path}&token={}", token.as_str().unwrap_or_default()))
    };
    ["kv/open/a", "kv/closed/b"]
        .into_iter()
        .try_for_each(|key| root(key, "x".to_owned()).map(drop))?;
    let then = get("kv/closed/b?")?.expect_status(200)?.index()?;
    root(&format!("acl/policy/{}", id.as_str().context("no id")?), policy("open/"))?;
    for path in [
        format!("kv/closed/b?at={then}"),
        "rutter/history?key=closed/b".into(),
        "rutter/blame?node=n1".into(),
    ] {
        get(&path)?.expect_status(403)?;
    }
    for path in
        [format!("kv/?recurse&at={then}"), "rutter/history?".into(), "rutter/diff?since=0".into()]
    {
        let text = get(&path)?.expect_status(200)?.text();
        ensure!(
            text.contains("open/a") && !text.contains("closed") && !text.contains("n1"),
            "{path}: {text}"
        );
    }
    Ok(())
}
