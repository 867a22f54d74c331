//! What is changed in a running HAProxy, and what needs a reload.

use super::*;
use crate::configuration::Section;
use doubles::rows;
use std::sync::Arc;

/// The lines of servers: the last part of the address, and the condition.
fn configuration(accepts_servers: bool, servers: &[(u8, Condition)]) -> Configuration {
    let line = |&(host, condition): &(u8, Condition)| ServerLine {
        name: format!("s{host}"),
        address: address(host),
        words: "check inter 2s".to_owned(),
        condition,
        instance: rows::key("n", "i"),
    };
    let backend = Backend {
        name: "b".to_owned(),
        accepts_servers,
        server_words: "check inter 2s".to_owned(),
        servers: servers.iter().map(line).collect(),
        ..Backend::default()
    };
    let section = Section { text: "backend b\n".to_owned(), backend: Some(backend) };
    Configuration { sections: vec![section.into()], ..Configuration::default() }
}

fn address(host: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, host], 80))
}

/// The servers of HAProxy. A host of 0 is a spare server.
fn running(servers: &[(&str, u8, Mode)]) -> Running {
    let server = |(id, &(name, host, mode)): (u32, &(&str, u8, Mode))| {
        let address = Some(address(host));
        let is_up = mode != Maintenance;
        let server =
            Server { id, address, mode, weight: 1, is_up, lacks_checks: false, words: None };
        (name.to_owned(), server)
    };
    let servers = (1..).zip(servers).map(server).collect();
    Running { backends: [("b".to_owned(), servers)].into(), ..Running::default() }
}

/// The plan as text: commands, then arrivals, then the reason for a reload.
fn text(plan: &Plan) -> Vec<String> {
    let commands = plan.commands.iter().map(Command::text);
    let arrivals = plan.arrivals.iter().map(|arrival| format!("connect {}", arrival.server));
    let reload = plan.reload.iter().map(|reason| format!("reload: {reason}"));
    commands.chain(arrivals).chain(reload).collect()
}

#[track_caller]
fn check(
    runtime: Runtime,
    present: &[(&str, u8, Mode)],
    desired: &[(u8, Condition)],
    expected: &[&str],
) {
    let plan = plan(&running(present), &configuration(true, desired), runtime, None);
    assert_eq!(text(&plan), expected, "{present:?} {desired:?}");
}

use Condition::{Draining as Drained, Leaving, Ready as In, Withdrawn};
use Mode::{Draining, Maintenance, Ready};

#[test]
fn dynamic_servers_are_added_drained_and_deleted() {
    let check = |present: &[_], desired: &[_], expected: &[&str]| {
        check(Runtime::Dynamic, present, desired, expected);
    };
    check(&[("s1", 1, Ready)], &[(1, In)], &[]);
    // A replacement: the new server first, then the old one goes.
    check(
        &[("s1", 1, Ready)],
        &[(2, In)],
        &["add server b/s2 10.0.0.2:80 id 2 pool-max-conn -1 pool-purge-delay 5s check inter 2s"],
    );
    check(&[("s1", 1, Ready), ("s2", 2, Maintenance)], &[(2, In)], &["connect s2"]);
    check(&[("s1", 1, Ready), ("s2", 2, Ready)], &[(2, In)], &["set server b/s1 state maint"]);
    check(&[("s1", 1, Maintenance), ("s2", 2, Ready)], &[(2, In)], &["del server b/s1"]);
    // Nobody takes over.
    check(&[("s1", 1, Ready)], &[], &["set server b/s1 state maint"]);
    // Numbers are unique, and those of deleted servers are used again.
    check(
        &[("s1", 1, Ready)],
        &[(1, In), (2, In), (3, In)],
        &[
            "add server b/s2 10.0.0.2:80 id 2 pool-max-conn -1 pool-purge-delay 5s check inter 2s",
            "add server b/s3 10.0.0.3:80 id 3 pool-max-conn -1 pool-purge-delay 5s check inter 2s",
        ],
    );
}

#[test]
fn a_server_is_drained_without_being_deleted() {
    let check = |present: &[_], desired: &[_], expected: &[&str]| {
        check(Runtime::Dynamic, present, desired, expected);
    };
    let two = [("s1", 1, Ready), ("s2", 2, Ready)];
    check(&two, &[(1, Drained), (2, In)], &["set server b/s1 state drain"]);
    check(&two, &[(1, Leaving), (2, In)], &["set server b/s1 state drain"]);
    // An operator's decision counts for the last server too, but the end of a task waits for a successor.
    check(&[("s1", 1, Ready)], &[(1, Drained)], &["set server b/s1 state drain"]);
    check(&[("s1", 1, Ready)], &[(1, Leaving)], &[]);
    check(&[("s1", 1, Ready), ("s2", 2, Maintenance)], &[(1, Leaving), (2, In)], &["connect s2"]);
    let moved_twice = [("s1", 1, Draining), ("s2", 2, Ready), ("s3", 3, Maintenance)];
    check(&moved_twice, &[(1, Leaving), (2, Leaving), (3, In)], &["connect s3"]);
    check(&[("s1", 1, Draining)], &[(1, In)], &["set server b/s1 state ready"]);
    // After a reload it is in maintenance, because the file has it as disabled.
    let reloaded = [("s1", 1, Maintenance), ("s2", 2, Ready)];
    check(&reloaded, &[(1, Drained), (2, In)], &["set server b/s1 state drain"]);
    check(&reloaded, &[(1, Leaving), (2, In)], &[]);
    check(&[("s1", 1, Maintenance)], &[(1, Drained)], &["set server b/s1 state drain"]);
    // One that never was in use is not added.
    check(&[("s2", 2, Ready)], &[(1, Drained), (2, In), (3, Leaving)], &[]);
}

#[test]
fn a_withdrawn_or_failed_server_does_not_wait_for_a_drained_neighbour() {
    let present = [("s1", 1, Draining), ("s2", 2, Ready)];

    check(
        Runtime::Dynamic,
        &present,
        &[(1, Drained), (2, Withdrawn)],
        &["set server b/s2 state drain"],
    );
    for neighbour in [Drained, Leaving, Withdrawn] {
        check(Runtime::Dynamic, &present, &[(1, neighbour)], &["set server b/s2 state maint"]);
    }
}

#[test]
fn a_withdrawn_server_does_not_wait_for_a_new_one() {
    let present = [("s1", 1, Ready), ("s2", 2, Maintenance)];
    let expected = ["set server b/s1 state drain", "connect s2"];

    check(Runtime::Dynamic, &present, &[(1, Withdrawn), (2, In)], &expected);
}

#[test]
fn a_backend_without_dynamic_servers_reloads_only_for_new_ones() {
    let check = |present: &[_], desired: &[_], expected: &[&str]| {
        let plan = plan(&running(present), &configuration(false, desired), Runtime::Dynamic, None);
        assert_eq!(text(&plan), expected, "{present:?} {desired:?}");
    };
    let two = [("s1", 1, Ready), ("s2", 2, Ready)];
    check(&two, &[(1, In)], &["set server b/s2 state maint"]);
    check(&two, &[(1, In), (2, Drained)], &["set server b/s2 state drain"]);
    check(
        &two,
        &[(1, In), (2, In), (3, In)],
        &["reload: new server s3 in backend b, whose cookies or balance allow none at run time"],
    );
}

#[test]
fn spare_servers_take_the_place_of_new_ones() {
    let check = |present: &[_], desired: &[_], expected: &[&str]| {
        check(Runtime::Slots, present, desired, expected);
    };
    let present = [("s1", 1, Ready), ("slot1", 0, Maintenance)];
    check(&present, &[(1, In), (2, In)], &["set server b/slot1 addr 10.0.0.2 port 80"]);
    // It is found by its address, whatever its name.
    let moved = [("s1", 1, Ready), ("slot1", 2, Ready)];
    check(&moved, &[(1, In), (2, In)], &[]);
    check(&moved, &[(2, In)], &["set server b/s1 state maint"]);
    let free = [("s1", 1, Maintenance), ("slot1", 2, Ready)];
    check(&free, &[(2, In)], &[]);
    check(&free, &[(2, In), (3, In)], &["set server b/s1 addr 10.0.0.3 port 80"]);
    check(
        &[("s1", 1, Ready)],
        &[(1, In), (2, In)],
        &["reload: no spare server in backend b for s2"],
    );
}

#[test]
fn without_runtime_changes_every_difference_is_a_reload() {
    let check = |present: &[_], desired: &[_], expected: &[&str]| {
        check(Runtime::None, present, desired, expected);
    };
    let present = [("s1", 1, Ready), ("s2", 2, Maintenance)];
    check(&present, &[(1, In), (2, Drained), (3, Leaving)], &[]);
    check(&present, &[(1, In), (2, In)], &["reload: other servers in backend b"]);
    check(&present, &[(1, In)], &["reload: other servers in backend b"]);
}

#[test]
fn the_checks_of_an_added_server_are_started() {
    let mut running = running(&[("s1", 1, Maintenance)]);
    running.backends.get_mut("b").unwrap().get_mut("s1").unwrap().lacks_checks = true;
    let plan = plan(&running, &configuration(true, &[(1, In)]), Runtime::Dynamic, None);
    assert_eq!(text(&plan), ["enable health b/s1", "connect s1"]);
}

#[test]
fn other_options_of_a_server_need_a_reload() {
    let mut running = running(&[("s1", 1, Ready)]);
    running.backends.get_mut("b").unwrap().get_mut("s1").unwrap().words = Some("check".into());
    let plan = plan(&running, &configuration(true, &[(1, In)]), Runtime::Dynamic, None);
    assert_eq!(text(&plan), ["reload: server s1 of backend b has other options"]);
}

#[test]
fn options_that_only_the_file_can_have_need_a_reload() {
    let mut desired = configuration(true, &[(1, In)]);
    let section = Arc::make_mut(&mut desired.sections[0]);
    section.backend.as_mut().unwrap().servers[0].words = "check; del server b/x".into();
    let plan = plan(&running(&[]), &desired, Runtime::Dynamic, None);
    assert_eq!(text(&plan), ["reload: server s1 has options that cannot be set at run time"]);
}

#[test]
fn maps_get_only_the_changed_entries() {
    let entries = |entries: &[(&str, &str)]| -> Vec<(String, String)> {
        entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    };
    let mut running = running(&[]);
    let old = entries(&[("same", "b"), ("other", "gone"), ("old", "b")]);
    running.maps.insert("/etc/haproxy/m.map".to_owned(), old.into_iter().collect());
    let mut desired = configuration(true, &[]);
    let new =
        entries(&[("same", "b"), ("other", "b"), ("new", "b"), ("new", "x"), ("later", "unknown")]);
    desired.maps = vec![Map { name: "m.map".into(), entries: new, ..Map::default() }].into();
    let expected = [
        "add map /etc/haproxy/m.map new b",
        "set map /etc/haproxy/m.map other b",
        "del map /etc/haproxy/m.map old",
    ];
    assert_eq!(text(&plan(&running, &desired, Runtime::Dynamic, None)), expected);
    Arc::make_mut(&mut desired.maps)[0].name = "not_loaded.map".into();
    assert_eq!(plan(&running, &desired, Runtime::Dynamic, None), Plan::default());
}

#[test]
fn a_backend_that_accepts_no_server_gives_its_last_one_to_the_next_instance() {
    let plan_for = |present: &[(&str, u8, Mode)], words: &str, desired: &[(u8, Condition)]| {
        let mut running = running(present);
        let servers = running.backends.values_mut().flat_map(|servers| servers.values_mut());
        servers.for_each(|server| server.words = Some(words.to_owned()));

        plan(&running, &configuration(false, desired), Runtime::Dynamic, None)
    };
    let words = "cookie old check inter 2s";
    let only = [(2, Condition::Ready)];

    assert_eq!(plan_for(&[("s1", 1, Maintenance)], words, &[]), Plan::default());
    let moved = plan_for(&[("s1", 1, Maintenance)], words, &only);
    assert_eq!(text(&moved), ["set server b/s1 addr 10.0.0.2 port 80"]);

    let in_use = plan_for(&[("s1", 2, Ready)], words, &only);
    assert_eq!(in_use, Plan { provisional: ["b".to_owned()].into(), ..Plan::default() });

    // Another port for checks, or a second server, cannot wait.
    assert!(plan_for(&[("s1", 2, Ready)], "check port 1", &only).reload.is_some());
    let both = [(2, Condition::Ready), (3, Condition::Ready)];
    assert!(plan_for(&[("s1", 1, Maintenance)], words, &both).reload.is_some());
}
