//! The web UI in a real browser; the steps are in `testing/clients/browser/page.js`.

mod entry_points;

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::Mutex;

use algorithms::sync::lock;
use anyhow::{Context, Result, ensure};
use blackbox::binary::{rutter, workspace};
use blackbox::own_machine::on_own_machine;
use blackbox::rng::Rng;
use blackbox::server::{Launch, Server};
use blackbox::tools::{find, installed, require};
use serde_json::{Value, json};

const ROOT: &str = "root-token";

/// Chromium without its user interface, which takes half the CPU time of the whole browser.
pub(crate) const CHROMIUM: &str = "chromium-headless-shell";

/// A browser starts a dozen processes, so only one runs at a time.
static BROWSER: Mutex<()> = Mutex::new(());

/// Runs a chapter, and stops and starts the server when it requests that.
fn browse(chapter: &str, launch: Launch, prepare: impl Fn(&Server) -> Result<()>) -> Result<()> {
    let _only = lock(&BROWSER);
    let first = ready(&launch)?;
    prepare(&first)?;

    let launch = launch.args(&["-http-port", &first.http.port().to_string()]);
    let node = chapter_at(chapter, &format!("http://{}", first.http), ROOT)?;
    let mut server = Some(first);

    attend(node, |request| {
        match request {
            "stop" => server.take().context("it is stopped")?.kill()?,
            "start" => server = Some(ready(&launch)?),
            figure => println!("{figure}"),
        }
        Ok(())
    })
}

/// The command that runs a chapter against the agent at `origin`.
pub(crate) fn chapter_at(chapter: &str, origin: &str, token: &str) -> Result<Command> {
    require(&["node", CHROMIUM]);

    let mut node = Command::new("node");
    node.arg(workspace().join("testing/clients/browser/page.js"));
    node.args([chapter, origin]).args(std::env::var_os("RUTTER_PICTURES"));
    node.env("NODE_PATH", installed("browser").join("node_modules")).env("ROOT_TOKEN", token);
    node.env("CHROMIUM", find(CHROMIUM).context("no chromium")?).env("RUTTER", rutter());
    Ok(node)
}

/// Runs a chapter to its end, and does what each line of its output requests.
pub(crate) fn attend(mut node: Command, mut serve: impl FnMut(&str) -> Result<()>) -> Result<()> {
    let errors = tempfile::NamedTempFile::new()?;
    node.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors.reopen()?);

    let mut node = node.spawn()?;
    let mut input = node.stdin.take().context("no input")?;
    for line in BufReader::new(node.stdout.take().context("no output")?).lines() {
        serve(&line?)?;
        // After its last line, it may have ended.
        let _ = writeln!(input);
    }

    ensure!(node.wait()?.success(), "{}", std::fs::read_to_string(errors)?);
    Ok(())
}

fn protected(launch: Launch) -> Launch {
    let tokens = json!({ "initial_management": ROOT });
    launch
        .config(&json!({ "acl": { "enabled": true, "default_policy": "deny", "tokens": tokens } }))
}

fn ready(launch: &Launch) -> Result<Server> {
    launch.start_until("the server's own service", |server| {
        let path = format!("/v1/health/service/consul?passing&token={ROOT}");
        ensure!(server.client().get_json(&path)?[0].is_object());
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_first_screen_has_the_status_and_all_services_that_are_down() -> Result<()> {
    browse("summary", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_newcomer_is_asked_for_a_token_registers_a_service_and_sees_its_names() -> Result<()> {
    browse("firstService", protected(Launch::dev().hcl("xds { port = 0 }")), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_page_alone_shows_why_a_service_is_not_served_and_mends_it() -> Result<()> {
    browse("mend", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn each_action_shows_its_effect_before_it_is_taken() -> Result<()> {
    browse("actions", Launch::dev().hcl("flap_damping {}"), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn two_people_who_edit_one_key_lose_nothing() -> Result<()> {
    browse("keys", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_restart_and_the_end_of_a_token_are_reported_and_lose_nothing_typed() -> Result<()> {
    browse("faults", protected(Launch::durable().args(&["-ui"])), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_node_shows_its_role_and_its_grants_or_why_they_are_hidden() -> Result<()> {
    browse("grants", protected(Launch::dev()), |_| Ok(()))
}

#[test]
#[ignore = "full tier: root"]
fn a_route_shows_its_outage_although_its_service_has_a_healthy_instance() -> Result<()> {
    on_own_machine(&["haproxy", "node", CHROMIUM], || {
        let sink = r#"sink "haproxy" "edge" { groups = ["external"] }"#;

        browse("routes", Launch::dev().hcl(sink), |_| Ok(()))
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_dialog_has_the_effect_from_the_servers_whatever_the_page_has_filtered() -> Result<()> {
    browse("effects", protected(Launch::dev()), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn edits_and_places_survive_back_and_reload_but_not_another_token() -> Result<()> {
    browse("edits", protected(Launch::dev()), |_| Ok(()))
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
        let mut http = server.client();
        let mut random = Rng::new(1);
        http.register_in_catalog(r#"{"Node": "big", "Address": "10.0.1.1"}"#)?;
        for _ in 0..50 {
            let operation = |_| {
                let name = format!("svc-payments-{:012x}", random.next() >> 16);
                let tags = ["v1".to_owned(), format!("team-{:08x}", random.next() >> 32)];
                let service = json!({ "ID": name, "Service": name, "Tags": tags });
                json!({ "Service": { "Verb": "set", "Node": "big", "Service": service } })
            };
            http.put_ok("/v1/txn", (0..100).map(operation).collect::<Value>().to_string())?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn instances_are_a_dense_table_that_is_searched_filtered_and_sorted() -> Result<()> {
    browse("table", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn details_have_all_fields_as_text_and_never_offer_to_pass_a_check() -> Result<()> {
    browse("details", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_node_shows_its_failed_check_once_and_its_sessions() -> Result<()> {
    browse("node", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_lists_are_searched_by_tags_and_metadata() -> Result<()> {
    browse("labels", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_picture_of_healthy_instances_is_live_and_leads_to_the_past() -> Result<()> {
    browse("trend", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn five_thousand_instances_are_all_reached_with_few_elements() -> Result<()> {
    browse("crowd", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_value_has_line_numbers_and_a_check_of_json() -> Result<()> {
    browse("values", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_folder_is_deleted_without_its_neighbours() -> Result<()> {
    browse("folders", Launch::dev(), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn tokens_policies_and_roles_are_created_changed_and_deleted() -> Result<()> {
    browse("access", protected(Launch::dev()), |_| Ok(()))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_page_works_below_the_prefix_of_a_proxy() -> Result<()> {
    browse("prefix", Launch::dev(), |_| Ok(()))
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
    for file in std::fs::read_dir(workspace().join("integrations/admin/src/ui"))? {
        http.get(&format!("/tools/rutter/{}", file?.file_name().display()))?.expect_status(200)?;
    }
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
        server.client().register_in_catalog(&body)
    };
    [("a", "Web"), ("a", "gone"), ("b", "still")]
        .iter()
        .try_for_each(|(node, name)| register(node, name))?;
    let whole = http.get_json("/v1/rutter/overview/services")?;
    ensure!(
        whole["IsWhole"] == true && whole["Rows"][3] == json!(["web", 1, 0, 0, "Web"]),
        "{whole}"
    );
    http.deregister_from_catalog(r#"{"Node": "a", "ServiceID": "gone"}"#)?;
    let check =
        r#"{"Node": "a", "SkipNodeUpdate": true, "Check": {"Name": "disk", "Status": "critical"}}"#;
    http.register_in_catalog(check)?;
    let since = |list: &str| format!("/v1/rutter/overview/{list}?index={}", whole["Index"]);
    let changed = http.get_json(&since("services"))?;
    ensure!(changed["Rows"] == json!([["gone"], ["web", 0, 0, 1, "Web"]]), "{changed}");
    ensure!(http.get_json(&since("nodes"))?["Rows"] == json!([["a", "10.0.0.1", 1, 2]]));
    ensure!(http.get_json("/v1/rutter/overview/nodes?index=99999")?["IsWhole"] == true);
    Ok(())
}

/// Registers `web-1` on `a` with the tag `blue`, `web-2` on `b` with metadata, and `db` on `a`.
fn register_three(server: &Server) -> Result<()> {
    let services = [
        ("a", json!({ "ID": "web-1", "Service": "web", "Tags": ["blue"] })),
        ("b", json!({ "ID": "web-2", "Service": "web", "Meta": { "Team": "Shop" } })),
        ("a", json!({ "Service": "db", "Tags": ["blue"] })),
    ];
    for (node, service) in services {
        let body = json!({ "Node": node, "Address": "10.0.0.1", "Service": service });
        write(server, "register", &body)?;
    }
    Ok(())
}

fn write(server: &Server, verb: &str, body: &Value) -> Result<()> {
    server.client().put_ok(&format!("/v1/catalog/{verb}?token={ROOT}"), body.to_string()).map(drop)
}

/// Sets a check of an instance, or of the node if the id is empty.
fn set_check(server: &Server, node: &str, id: &str, status: &str) -> Result<()> {
    let check = json!({ "Name": format!("of {id}"), "ServiceID": id, "Status": status });
    write(server, "register", &json!({ "Node": node, "SkipNodeUpdate": true, "Check": check }))
}

/// One member of each row of a response.
fn column(server: &Server, path: &str, pointer: &str) -> Result<Value> {
    let found = server.client().get_json(&format!("/v1/rutter/{path}"))?;
    let rows = found["Rows"].as_array().context("no rows")?.iter();
    Ok(rows.map(|row| row.pointer(pointer).cloned().unwrap_or_default()).collect())
}

#[test]
fn the_rows_of_instances_begin_with_the_withheld_ones_and_have_their_causes() -> Result<()> {
    let server = Launch::dev().start()?;
    register_three(&server)?;
    set_check(&server, "a", "web-1", "warning")?;
    set_check(&server, "b", "", "critical")?;
    for (query, pointer, expected) in [
        ("service=WEB", "/ID", json!(["web-2", "web-1"])),
        ("service=web", "/Withheld/Name", json!(["node_check", null])),
        ("service=web", "/Checks", json!([[0, 0, 1], [0, 1, 0]])),
        ("service=web&passing", "/Withheld/Name", json!(["check_warning", "node_check"])),
        ("node=a&tag=green", "/Withheld/Name", json!(["tag", "tag"])),
        ("service=web&id=web-1", "/Details/Checks/0/Name", json!(["of web-1"])),
        ("node=absent", "/ID", json!([])),
    ] {
        assert_eq!(column(&server, &format!("instances?{query}"), pointer)?, expected, "{query}");
    }
    server.client().get("/v1/rutter/instances")?.expect_status(400)?;
    Ok(())
}

#[test]
fn a_trend_has_the_numbers_that_the_service_had_after_each_change() -> Result<()> {
    let server = Launch::dev().start()?;
    let mut random = Rng::new(7);
    let mut expected = vec![json!([0, 0, 0])];
    for _ in 0..150 {
        let mut one_of = |all: &[&'static str]| all[(random.next() >> 32) as usize % all.len()];
        let node = one_of(&["a", "b"]);
        let id = one_of(&["", "x", "y"]);
        let mut body = json!({ "Node": node, "Address": "10.0.0.1" });
        let status = one_of(&["passing", "warning", "critical", "passing", ""]);
        if !id.is_empty() {
            body["Service"] = json!({ "ID": id, "Service": one_of(&["web", "web", "db"]) });
        }
        body["Check"] = json!({ "Name": format!("of {id}"), "ServiceID": id, "Status": status });
        match status {
            "" => write(&server, "deregister", &json!({ "Node": node, "ServiceID": id }))?,
            _ => write(&server, "register", &body)?,
        }
        let mut counts = [0; 3];
        for checks in
            column(&server, "instances?service=web", "/Checks")?.as_array().context("no rows")?
        {
            counts[(0..3).rfind(|at| checks[at] != 0).unwrap_or(0)] += 1;
        }
        expected.push(json!(counts));
    }
    expected.dedup();
    ensure!(expected.len() > 30, "too few changes: {expected:?}");
    assert_eq!(column(&server, "trend?service=web", "/2")?, json!(expected));
    let since = &column(&server, "trend?service=web", "/1")?[20];
    let later = column(&server, &format!("trend?service=web&since={since}"), "/2")?;
    assert_eq!(later, json!(expected[20..]));
    let earlier = column(&server, &format!("trend?service=web&at={since}"), "/2")?;
    assert_eq!(earlier, json!(expected[..=20]));
    server.client().get("/v1/rutter/trend?service=web&since=x")?.expect_status(400)?;
    Ok(())
}

#[test]
fn labels_instances_and_trends_have_only_what_the_token_may_read() -> Result<()> {
    let server = ready(&protected(Launch::dev()))?;
    register_three(&server)?;
    let mut http = server.client();
    let rules = r#"service "web" { policy = "read" } node "a" { policy = "read" }"#;
    let policy = json!({ "Name": "part", "Rules": rules });
    http.put_ok(&format!("/v1/acl/policy?token={ROOT}"), policy.to_string())?;
    let secret = "5f2d1c9e-7a3b-4c8d-9e0f-1a2b3c4d5e6f";
    let token = json!({ "SecretID": secret, "Policies": [{ "Name": "part" }] });
    http.put_ok(&format!("/v1/acl/token?token={ROOT}"), token.to_string())?;
    for (path, pointer, all, part) in [
        ("labels/services?word=BLUE", "", json!(["db", "web"]), json!(["web"])),
        ("labels/services?word=team%3Dshop&word=we", "", json!(["web"]), json!([])),
        ("labels/services?word=blue&word=shop", "", json!([]), json!([])),
        ("labels/services?name=DB", "/Tags", json!([["blue"]]), json!([[]])),
        ("labels/nodes?word=10.0.0.1", "", json!(["a", "b"]), json!(["a"])),
        ("instances?service=web", "/ID", json!(["web-1", "web-2"]), json!(["web-1"])),
        ("instances?node=a", "/Service", json!(["db", "web"]), json!(["web"])),
        ("trend?service=web", "/2/0", json!([0, 1, 2]), json!([0, 1])),
    ] {
        for (token, expected) in [(ROOT, all), (secret, part)] {
            let path = format!("{path}&token={token}");
            assert_eq!(column(&server, &path, pointer)?, expected, "{path}");
        }
    }
    for path in ["instances?service=db", "instances?node=b", "trend?service=db"] {
        http.get(&format!("/v1/rutter/{path}&token={secret}"))?.expect_status(403)?;
    }
    let words = "&word=a".repeat(17);
    http.get(&format!("/v1/rutter/labels/nodes?token={ROOT}{words}"))?.expect_status(400)?;
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_crash_and_a_missed_minimum_are_shown() -> Result<()> {
    browse("crash", Launch::dev(), |_| Ok(()))
}
