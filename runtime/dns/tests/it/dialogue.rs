//! Runs the dialogues in `tests/golden`.

use harness::dns::schemes;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[test]
fn names_that_contain_an_address_return_it() {
    run("addresses");
}

#[test]
fn aliases_are_followed_within_the_zone() {
    run("aliases");
}

#[test]
fn the_zone_has_an_soa_and_name_servers() {
    run("authority");
}

#[test]
fn empty_non_terminals_exist_and_return_the_soa_of_their_zone() {
    run("empty-non-terminals");
}

#[test]
fn compression_can_be_disabled() {
    run("compression");
}

#[test]
fn the_zone_can_have_a_second_name() {
    run("domains");
}

#[test]
fn edns_is_echoed_as_consul_echoes_it() {
    run("edns");
}

#[test]
fn clients_with_edns_get_the_reason_for_an_empty_or_incomplete_response() {
    run("reasons");
}

#[test]
fn incomplete_responses_are_a_random_subset() {
    run("limits");
}

#[test]
fn unknown_and_foreign_names_are_refused_as_consul_does() {
    run("names");
}

#[test]
fn nodes_have_addresses_and_txt_records() {
    run("nodes");
}

#[test]
fn reverse_look_ups_return_the_names_of_an_address() {
    run("reverse");
}

#[test]
fn zones_can_have_their_own_naming_schemes() {
    run("schemes");
}

#[test]
fn only_healthy_instances_are_returned() {
    run("services");
}

#[test]
fn tags_select_instances() {
    run("tags");
}

#[test]
fn ports_are_queried_by_name() {
    run("ports");
}

#[test]
fn tagged_addresses_replace_the_address_of_their_family() {
    run("tagged-addresses");
}

#[test]
fn ttls_are_as_configured() {
    run("ttl");
}

#[test]
fn weights_follow_health() {
    run("weights");
}

#[test]
fn instances_in_the_own_availability_zone_are_preferred() {
    run("availability-zones");
}

#[test]
fn every_golden_file_is_tested() {
    for file in std::fs::read_dir(folder()).expect("a folder") {
        let name = file.expect("a file").file_name().into_string().expect("a name");
        let returned = format!("run({:?});", name.trim_end_matches(".txt"));
        assert!(include_str!("dialogue.rs").contains(&returned), "no test runs {name}");
    }
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden")
}

fn run(file: &str) {
    harness::dns::dialogue::run(file, |_| vec![schemes::ids(), Arc::new(schemes::Spaces)]);
}
