//! The web page in a real browser; the steps are in `testing/clients/browser/page.js`.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::eventually;
use blackbox::rng::Rng;
use blackbox::server::{Launch, Server};
use blackbox::tools::{find, installed, require};
use serde_json::{Value, json};

const ROOT: &str = "root-token";

/// A browser starts a dozen processes, so only one runs at a time.
static BROWSER: Mutex<()> = Mutex::new(());

/// Runs a chapter, and stops and starts the server when it requests that.
fn browse(chapter: &str, launch: Launch, prepare: impl Fn(&Server) -> Result<()>) -> Result<()> {
    require(&["node", "chromium"]);
    let packages = installed("browser");
    let _only = BROWSER.lock().unwrap_or_else(PoisonError::into_inner);
    let first = ready(&launch)?;
    prepare(&first)?;
    let launch = launch.args(&["-http-port", &first.http.port().to_string()]);
    let errors = launch.dir().join("errors");
    let mut node = Command::new("node");
    node.arg(workspace().join("testing/clients/browser/page.js"));
    node.args([chapter, &first.http.to_string()]).args(std::env::var_os("RUTTER_PICTURES"));
    node.env("NODE_PATH", packages.join("node_modules")).env("ROOT_TOKEN", ROOT);
    node.env("CHROMIUM", find("chromium").context("no chromium")?);
    node.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(std::fs::File::create(&errors)?);
    let mut node = node.spawn()?;
    let (mut input, mut server) = (node.stdin.take().context("no input")?, Some(first));
    for line in BufReader::new(node.stdout.take().context("no output")?).lines() {
        match line?.as_str() {
            "stop" => server.take().context("it is stopped")?.kill()?,
            "start" => server = Some(ready(&launch)?),
            figure => println!("{figure}"),
        }
        // After its last line, it may have ended.
        let _ = writeln!(input);
    }
    ensure!(node.wait()?.success(), "{}", std::fs::read_to_string(errors)?);
    Ok(())
}

fn ready(launch: &Launch) -> Result<Server> {
    let server = launch.listen()?;
    eventually("the server's own service", || {
        let path = format!("/v1/health/service/consul?passing&token={ROOT}");
        ensure!(server.client().get_json(&path)?[0].is_object());
        Ok(())
    })?;
    Ok(server)
}

#[test]
#[ignore = "full tier: other programs"]
fn the_page_alone_shows_why_a_service_is_not_served_and_mends_it() -> Result<()> {
    browse("mend", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn each_action_shows_its_effect_before_it_is_taken() -> Result<()> {
    browse("actions", Launch::dev().args(&["-hcl", "flap_damping {}"]), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn two_people_who_edit_one_key_lose_nothing() -> Result<()> {
    browse("keys", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_restart_and_the_end_of_a_token_are_reported_and_lose_nothing_typed() -> Result<()> {
    let acl = json!({ "enabled": true, "default_policy": "deny", "tokens": { "initial_management": ROOT } });
    browse("faults", Launch::durable().args(&["-ui"]).config(&json!({ "acl": acl })), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn markup_and_long_names_stay_text() -> Result<()> {
    browse("texts", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn both_themes_meet_wcag_aa_on_wide_and_narrow_screens() -> Result<()> {
    browse("looks", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn five_thousand_services_are_a_small_first_view_that_stays_live() -> Result<()> {
    browse("many", Launch::dev(), |server| {
        let (mut http, mut random) = (server.client(), Rng::new(1));
        http.put_ok("/v1/catalog/register", r#"{"Node": "big", "Address": "10.0.1.1"}"#)?;
        for _ in 0..50 {
            let operation = |_| {
                let name = format!("svc-payments-{:012x}", random.next() >> 16);
                json!({ "Service": { "Verb": "set", "Node": "big", "Service": { "ID": name, "Service": name } } })
            };
            http.put_ok("/v1/txn", (0..100).map(operation).collect::<Value>().to_string())?;
        }
        Ok(())
    })
}

#[test]
fn the_page_is_served_only_where_it_is_enabled() -> Result<()> {
    let off = Launch::durable().start()?;
    off.client().get("/ui/")?.expect_status(404)?;
    let moved = Launch::dev().args(&["-ui-content-path=/tools/rutter"]).start()?;
    let mut http = moved.client();
    ensure!(http.get("/")?.expect_status(301)?.header("location") == Some("/tools/rutter/"));
    let page = http.get("/tools/rutter/")?.expect_status(200)?;
    ensure!(page.header("x-frame-options") == Some("DENY"));
    http.get("/tools/rutter/app.js")?.expect_status(200)?;
    http.put("/tools/rutter/app.js", "")?.expect_status(405)?;
    http.get("/ui/")?.expect_status(404)?;
    Ok(())
}

#[test]
fn an_overview_with_an_index_has_only_the_rows_that_changed() -> Result<()> {
    let server = Launch::dev().start()?;
    let mut http = server.client();
    let register = |node: &str, service: &str| {
        let body =
            json!({ "Node": node, "Address": "10.0.0.1", "Service": { "Service": service } });
        server.client().put_ok("/v1/catalog/register", body.to_string()).map(drop)
    };
    [("a", "Web"), ("a", "gone"), ("b", "still")]
        .iter()
        .try_for_each(|(node, name)| register(node, name))?;
    let whole = http.get_json("/v1/rutter/overview/services")?;
    ensure!(
        whole["IsWhole"] == true && whole["Rows"][3] == json!(["web", 1, 0, 0, "Web"]),
        "{whole}"
    );
    http.put_ok("/v1/catalog/deregister", r#"{"Node": "a", "ServiceID": "gone"}"#)?;
    let check =
        r#"{"Node": "a", "SkipNodeUpdate": true, "Check": {"Name": "disk", "Status": "critical"}}"#;
    http.put_ok("/v1/catalog/register", check)?;
    let since = |list: &str| format!("/v1/rutter/overview/{list}?index={}", whole["Index"]);
    let changed = http.get_json(&since("services"))?;
    ensure!(changed["Rows"] == json!([["gone"], ["web", 0, 0, 1, "Web"]]), "{changed}");
    ensure!(http.get_json(&since("nodes"))?["Rows"] == json!([["a", "10.0.0.1", 1, 2]]));
    ensure!(http.get_json("/v1/rutter/overview/nodes?index=99999")?["IsWhole"] == true);
    Ok(())
}
