//! A data directory of an older format is opened, and all responses are as before. The previous release could open it
//! again.
//!
//! `testing/fixtures/data/format-N` has the files that the first program of that format wrote, without `lock` and
//! `reserve`, in `answers.json` its responses before it was stopped, and in `services.d` the files of its source.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use blackbox::aws::CloudMap;
use blackbox::expect::{contains, has_field, lacks};
use blackbox::files::copy_directory;
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use fakes::{Fault, Marathon, Mesos};
use serde_json::Value;

/// The directory with the files of a format.
pub(crate) fn fixture(format: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../fixtures/data/format-{format}"))
}

/// Waits until the selected paths have the responses that were recorded with the data of a format.
pub(crate) fn is_served(server: &Server, format: u32, selects: fn(&str) -> bool) -> Result<()> {
    has_answers(server, &fixture(format), selects)
}

fn has_answers(server: &Server, fixture: &Path, selects: fn(&str) -> bool) -> Result<()> {
    let mut http = server.client();
    let answers: Value = serde_json::from_slice(&fs::read(fixture.join("answers.json"))?)?;
    let answers = answers.as_object().expect("answers by path");
    answers.iter().filter(|(path, _)| selects(path)).try_for_each(|(path, expected)| {
        until(path, SOON, || {
            let response = http.get_json(path)?;
            ensure!(response == *expected, "{response}\ninstead of\n{expected}");
            Ok(())
        })
    })
}

/// Opens the data of a format and compares all responses.
fn check(format: u32) -> Result<Server> {
    check_with(format, "")
}

/// The same with more configuration.
fn check_with(format: u32, blocks: &str) -> Result<Server> {
    check_directory(&fixture(format), format, blocks)
}

fn check_directory(kept: &Path, format: u32, blocks: &str) -> Result<Server> {
    // A cluster with routes, labels or service ports goes on to a newer format, unless this key keeps the way back open.
    if format <= 21 {
        let launch = launch_on_copy(kept, blocks)?.hcl("max_format = 21");
        has_answers(&launch.start()?, kept, |_| true)?;

        let identity = fs::read_to_string(launch.dir().join("data/identity"))?;
        let has_format = |format: u32| identity.contains(&format!("\nformat {format}\n"));
        ensure!(has_format(format) || has_format(21), "0.3 could not go back: {identity}");
    }

    // A service port gets a new index when it moves into the table of routes.
    let server = launch_on_copy(kept, blocks)?.start()?;
    let selects =
        if format == 20 { |path: &str| path != "/v1/rutter/routes" } else { |_: &str| true };
    has_answers(&server, kept, selects)?;
    Ok(server)
}

fn launch_on_copy(kept: &Path, blocks: &str) -> Result<Launch> {
    let launch = Launch::durable();
    copy_directory(&kept.join("data"), &launch.dir().join("data"))?;

    let listed = kept.join("services.d");
    if !listed.exists() {
        return Ok(launch.hcl(blocks));
    }
    copy_directory(&listed, &launch.dir().join("services.d"))?;
    Ok(launch.hcl(r#"source "file" "static" { path = "services.d" }"#))
}

#[test]
fn data_of_format_1_is_served_unchanged() -> Result<()> {
    check(1).map(drop)
}

#[test]
fn data_of_format_2_is_served_unchanged() -> Result<()> {
    check(2).map(drop)
}

#[test]
fn data_of_format_3_is_served_unchanged_with_its_held_instances() -> Result<()> {
    let server = check(3)?;
    let why = server.client().get_json("/v1/rutter/why/db?as=http")?;
    let instances = why["Instances"].as_array().expect("a list").iter();
    let held = instances.filter(|instance| !instance["Held"].is_null()).count();
    ensure!(held == 12, "{held} of the 12 held instances are still held");
    Ok(())
}

/// Its tasks do not have their apps yet.
#[test]
fn data_of_format_4_is_served_unchanged_while_marathon_and_mesos_are_down() -> Result<()> {
    check_without_marathon_and_mesos(4)
}

fn check_without_marathon_and_mesos(format: u32) -> Result<()> {
    let marathon = Marathon::recorded(1)?;
    let mesos = Mesos::recorded(2)?;
    for server in [&marathon.http, &mesos.http] {
        server.fault("/", Fault::Status(503));
    }
    let marathon = marathon.url();
    let mesos = mesos.url();
    let blocks = format!(
        "source \"marathon\" \"main\" {{ urls = [{marathon:?}] }}\n\
         source \"mesos\" \"main\" {{ masters = [{mesos:?}] }}\n"
    );
    check_with(format, &blocks).map(drop)
}

fn check_without_marathon(format: u32) -> Result<()> {
    let marathon = Marathon::recorded(1)?;
    marathon.http.fault("/", Fault::Status(503));
    let block = format!("source \"marathon\" \"main\" {{ urls = [{:?}] }}\n", marathon.url());
    check_with(format, &block).map(drop)
}

#[test]
fn data_of_format_5_is_served_unchanged_while_marathon_is_down() -> Result<()> {
    check_without_marathon(5)
}

/// Its cluster had two more servers, which forwarded writes and then left. Its source has a lease.
#[test]
fn data_of_format_6_is_served_unchanged_while_marathon_is_down() -> Result<()> {
    check_without_marathon(6)
}

/// `cloud_map.json` has calls of Cloud Map, each as its operation, its input and its response.
#[test]
fn data_of_format_7_is_served_unchanged_by_cloud_map() -> Result<()> {
    let server = check_with(7, "cloud_map { port = 0 }")?;
    let calls: Vec<(String, Value, Value)> =
        serde_json::from_slice(&fs::read(fixture(7).join("cloud_map.json"))?)?;
    let mut api = CloudMap::of(&server)?;
    calls.into_iter().try_for_each(|(operation, input, expected)| {
        let response = api.call(&operation, input)?;
        ensure!(response == expected, "{operation}: {response}\ninstead of\n{expected}");
        Ok(())
    })
}

/// Its range has two addresses, and one of its two names has no instance any more.
#[test]
fn data_of_format_9_is_served_unchanged_with_the_addresses_of_its_virtual_ips() -> Result<()> {
    check(9).map(drop)
}

/// Its log has the restore of a backup of another cluster, whose index was higher, and a write after it.
#[test]
fn data_of_format_12_is_served_unchanged_with_the_indexes_of_its_restore() -> Result<()> {
    check(12).map(drop)
}

#[test]
fn data_of_format_8_is_served_unchanged_with_its_queries_config_entries_and_coordinates()
-> Result<()> {
    check(8).map(drop)
}

#[test]
fn data_of_format_11_is_served_unchanged_to_its_token_only() -> Result<()> {
    let server = check_with(
        11,
        r#"acl { enabled = true default_policy = "deny" tokens { default = "golden" } }"#,
    )?;
    server.client().get("/v1/kv/a?token=other")?.expect_status(403).map(drop)
}

#[test]
fn data_of_format_10_is_served_unchanged_with_the_configuration_of_autopilot() -> Result<()> {
    check(10).map(drop)
}

/// Its authority has two roots, and the key of the active one is not part of the fixture.
#[test]
fn data_of_format_13_is_served_unchanged_with_the_roots_of_its_authority() -> Result<()> {
    check_with(13, "connect { enabled = true }").map(drop)
}

/// Its server ran 30 days ahead when it wrote the first key, and then its time was reset.
#[test]
fn data_of_format_14_is_served_unchanged_with_its_time_set_back() -> Result<()> {
    let server = check(14)?;
    lacks(&server.client().get_json("/v1/rutter/health")?["Findings"].to_string(), "log-time")
}

/// Its agents need tokens. One is shut out, one was admitted again, and one has a certificate.
#[test]
fn data_of_format_15_is_served_unchanged_with_its_rules_for_agents() -> Result<()> {
    check(15).map(drop)
}

/// Its Marathon has an app without tasks and still lists a task whose end Mesos has confirmed.
#[test]
fn data_of_format_16_is_served_unchanged_while_marathon_and_mesos_are_down() -> Result<()> {
    check_without_marathon_and_mesos(16)
}

/// Its service has two weights and a port. The instance on h3 was drained and then deregistered.
#[test]
fn data_of_format_16_keeps_weights_service_ports_and_drains() -> Result<()> {
    let server = check_directory(&fixture(16).with_file_name("format-16-steering"), 16, "")?;

    let drained = r#"{"Node": "h3", "Address": "10.1.0.3", "Service": {"Service": "web"}}"#;
    server.client().register_in_catalog(drained)?;

    has_field(&server.client().get_json("/v1/health/node/h3")?, "/0/Status", "critical")
}

/// It is from `rutter init`, without its keys. It has two invitations, an invited operator, and a service port for HTTP.
#[test]
fn data_of_format_17_is_served_unchanged_with_its_invitations() -> Result<()> {
    let token = "901de000-0000-4000-8000-000000000017";
    let acl = format!(
        r#"acl {{ enabled = true default_policy = "deny" tokens {{ default = "{token}" }} }}"#
    );

    check_with(17, &acl).map(drop)
}

/// It is from `rutter init`, without its keys. The agent a1 has lost one of its services, and a2 was removed.
#[test]
fn data_of_format_19_keeps_grants_revocations_and_removals() -> Result<()> {
    let token = "901de000-0000-4000-8000-000000000019";
    let acl = format!(
        r#"acl {{ enabled = true default_policy = "deny" tokens {{ default = "{token}" }} }}"#
    );
    let server = check_with(19, &acl)?;

    let machines = server.client().get_json("/v1/rutter/nodes?all")?;
    let machines = machines.as_array().into_iter().flatten();
    let summary = machines
        .map(|it| format!("{} {} {} {}", it["Name"], it["Role"], it["Services"], it["Policies"]));
    let expected = [
        r#""a1" "agent" ["web"] ["settings"]"#,
        r#""a2" "agent" [] []"#,
        r#""n1" "server" [] []"#,
        r#""pc" "user" [] ["settings"]"#,
    ];
    ensure!(summary.clone().eq(expected), "{:#?}", Vec::from_iter(summary));
    Ok(())
}

/// The service `web` has a plain port, and owns a host whose route without a path was removed.
#[test]
fn data_of_format_20_is_served_unchanged_with_its_routes_and_domains() -> Result<()> {
    check_with_names(20)
}

#[test]
fn data_of_format_21_is_served_unchanged_with_its_certificate() -> Result<()> {
    check_with_names(21)
}

/// Its log has a label with a password that has ended, a path that was handed over, and a path with exceptions.
#[test]
fn data_of_format_23_keeps_the_holder_of_a_host_and_its_protection() -> Result<()> {
    check(23).map(drop)
}

/// The same routes are listed after the cluster has begun to keep names, and has moved its service ports.
fn check_with_names(format: u32) -> Result<()> {
    check(format)?;

    let routes = |settings: &str, written: u32| {
        let launch = launch_on_copy(&fixture(format), settings)?;
        let server = launch.start()?;
        until("the format", SOON, || {
            let identity = fs::read_to_string(launch.dir().join("data/identity"))?;
            contains(&identity, &[&format!("\nformat {written}\n")])
        })?;
        server.cli().output(&["route", "list"])
    };

    let before = routes("max_format = 21", 21)?;
    let after = routes("", 23)?;
    ensure!(before == after, "{after}\ninstead of\n{before}");
    Ok(())
}

/// Its log has the restore of another cluster's backup, the deletion of a token from it, and that restore again.
#[test]
fn data_of_format_22_keeps_a_token_deleted_through_a_restore() -> Result<()> {
    let server = check_with(
        22,
        r#"acl { enabled = true default_policy = "deny" tokens { default = "golden" } }"#,
    )?;
    server
        .client()
        .get("/v1/kv/a?token=de1e7ed0-0000-4000-8000-000000000022")?
        .expect_status(403)
        .map(drop)
}

/// The release e4f95ea3 has written it, in the old encodings of what format 18 stores as types.
#[test]
fn data_of_format_16_keeps_drains_minimums_and_silences() -> Result<()> {
    has_typed_state(&fixture(16).with_file_name("format-16-untyped"), 16)
}

#[test]
fn data_of_format_18_keeps_drains_minimums_and_silences() -> Result<()> {
    has_typed_state(&fixture(18), 18)
}

/// The service `web` has a minimum, a silence, and drains of one instance and of the tag `blue`. The log also has a crash,
/// which has left the history by now.
fn has_typed_state(fixture: &Path, format: u32) -> Result<()> {
    let server = check_directory(fixture, format, "")?;
    let mut http = server.client();

    let silences = &http.get_json("/v1/rutter/health")?["Silences"];
    ensure!(silences[0]["Reason"] == "known", "{silences}");

    let blue =
        r#"{"Node": "h4", "Address": "10.1.0.4", "Service": {"Service": "web", "Tags": ["blue"]}}"#;
    http.register_in_catalog(blue)?;
    has_field(&http.get_json("/v1/health/node/h4")?, "/0/Output", "old")
}
