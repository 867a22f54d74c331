//! Which blocks are shared, and as what text.

use super::*;
use crate::Inputs;

fn blocks_of(files: &[&str]) -> ClusterBlocks {
    integration::install(bundle::ALL);
    let fragments = files.iter().map(ToString::to_string).collect();

    ClusterBlocks::of(&Inputs { fragments, dev: true, ..Inputs::default() }.load().unwrap())
}

#[track_caller]
fn check(files: &[&str], shared: &[&str], left_behind: &[&str]) {
    let blocks = blocks_of(files);
    let texts = Vec::from_iter(
        blocks.shared.iter().map(|(header, lines)| format!("{header} {{ {} }}", lines.join("\n"))),
    );

    assert_eq!(texts, shared);
    assert_eq!(blocks.left_behind, left_behind);

    // Another server that gets these texts has the same settings.
    assert_eq!(blocks_of(shared).shared, blocks.shared);
}

#[test]
fn blocks_of_the_cluster_are_merged_and_written_without_defaults() {
    check(&[], &[], &[]);
    check(&["cloud_map { region = \"us-east-1\" }"], &["cloud_map {  }"], &[]);
    check(&["mesos_dns { compat = \"all\" }"], &["mesos_dns { compat = [\"all\"] }"], &[]);
    check(
        &[
            "cloud_map { access_keys { B = \"b\" } }",
            "cloud_map { ACCESS_KEYS { A = \"${a}\\\"\" } }",
        ],
        &[r#"cloud_map { access_keys = { "A" = ["\x24{a}\""], "B" = ["b"] } }"#],
        &[],
    );
    check(
        &[r#"sink "Webhook" "chat" { url = "https://chat.example/a,b" }"#],
        &[r#"sink "webhook" "chat" { url = "https://chat.example/a,b" }"#],
        &[],
    );
}

#[test]
fn what_belongs_to_a_machine_stays_behind() {
    check(
        &["mesos_dns { http_listener = \"127.0.0.2\" }"],
        &["mesos_dns {  }"],
        &["http_listener of mesos_dns"],
    );
    check(&[r#"source "docker" "local" {}"#], &[], &[r#"source "docker" "local""#]);
    check(&[r#"watches = [{ type = "nodes", args = ["true"] }]"#], &[], &["watches"]);
    check(
        &[r#"source "marathon" "a" { urls = ["http://localhost:8080"] }"#],
        &[],
        &[r#"source "marathon" "a" (urls on loopback)"#],
    );
    check(
        &[r#"source "marathon" "a" { urls = ["http://[::1]:8080", "http://m2:8080"] }"#],
        &[r#"source "marathon" "a" { urls = ["http://m2:8080"] }"#],
        &[],
    );
}

#[test]
fn a_url_is_on_loopback_if_all_its_hosts_are() {
    for (url, expected) in [
        ("http://127.0.0.1:8080/v2", true),
        ("https://user:secret@LOCALHOST", true),
        ("http://0.0.0.0:9093", true),
        ("zk://127.0.0.1:2181,127.0.0.2:2181/mesos", true),
        ("zk://127.0.0.1:2181,10.0.0.2:2181/mesos", false),
        ("http://localhost.example/localhost", false),
        ("", false),
    ] {
        assert_eq!(is_on_loopback(url), expected, "{url}");
    }
}

#[test]
fn a_missing_file_is_named_with_its_block() {
    let block = r#"source "marathon" "a" { urls = ["https://m1"] ca_file = "/nowhere/ca.pem" }"#;
    let problems = Vec::from_iter(blocks_of(&[block]).files.iter().filter_map(NeededFile::problem));

    let expected = r#"source "marathon" "a" needs its ca_file, /nowhere/ca.pem: No such file or directory (os error 2)"#;
    assert_eq!(problems, [expected]);
}
