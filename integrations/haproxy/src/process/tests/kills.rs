//! Ends this side at random steps.

use super::super::validate::validate;
use super::edge::{App, Edge, State, build, end, get, open};
use crate::configuration::Map;
use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Set for the process that is killed: the directory of its HAProxy, and the ports of its apps.
const VICTIM: &str = "RUTTER_TEST_VICTIM";

const KILLS: usize = 25;

/// How long a victim lives at most. A deploy takes less than half of it.
const MAX_MS: u64 = 400;

#[test]
#[ignore = "full tier: other programs"]
fn a_valid_file_and_a_running_haproxy_remain_when_we_are_killed() {
    if let Ok(place) = std::env::var(VICTIM) {
        return deploy_for_ever(&place);
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let edge = Edge::new();
    edge.set(vec![App::new("/a"), App::new("/b"), App::new("/c")]);
    runtime.block_on(edge.deploy()).unwrap();
    let ports = ["/a", "/b", "/c"].map(|app| edge.port(app).to_string()).join(" ");

    let seed: u64 = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = fastrand::Rng::with_seed(seed);
    for round in 0..KILLS {
        // In some rounds HAProxy has to be started again.
        let has_ended = round % 5 == 4;
        if has_ended {
            end(&edge.config());
        }
        let mut victim = Command::new(std::env::current_exe().unwrap())
            .args(["--include-ignored", "--exact", "process::tests::kills::a_valid_file_and_a_running_haproxy_remain_when_we_are_killed"])
            .arg("--nocapture")
            .env(VICTIM, format!("{} {ports}", edge.place.path().display()))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // It has written its first line: it begins.
        victim.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let life = Duration::from_micros(random.u64(0..MAX_MS * 1000));
        std::thread::sleep(life);
        victim.kill().unwrap();
        assert!(!victim.wait().unwrap().success(), "it has not run this test");
        let case = format!("SEED={seed}, round {round}, killed after {life:?}");
        if has_ended && edge.process.outdated().is_some() {
            runtime.block_on(edge.deploy()).unwrap();
        }
        check(&edge, &case);
    }
    edge.set(vec![App::new("/last")]);
    runtime.block_on(edge.deploy()).unwrap();
    assert_eq!(get(edge.port("/last")), "/last");
}

#[track_caller]
fn check(edge: &Edge, case: &str) {
    assert_eq!(get(edge.port("/a")), "/a", "{case}");
    assert_eq!(validate("haproxy", edge.place.path(), &edge.config()), Ok(Ok(())), "{case}");
    // Each host has a backend.
    let text = fs::read_to_string(edge.config()).unwrap();
    for rest in text.split("map(").skip(1) {
        let map = fs::read_to_string(rest.split(')').next().unwrap()).unwrap();
        for backend in map.lines().filter_map(|line| line.split(' ').nth(1)) {
            assert!(
                text.contains(&format!("\nbackend {backend}\n")),
                "{case}: no backend {backend}"
            );
        }
    }
}

/// The host belongs to another app after each deploy, and the app before has gone.
fn deploy_for_ever(victim: &str) {
    let mut words = victim.split(' ');
    let place = Path::new(words.next().unwrap());
    let ports: Vec<u16> = words.map(|port| port.parse().unwrap()).collect();
    let rule = format!("use_backend %[req.hdr(host),map({}/hosts.map)]", place.display());
    let app = |id: &str, port: u16| App { port, rule: rule.clone(), ..App::new(id) };
    let process = open(place, true).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    println!("begin");
    for (id, port) in [("/b", ports[1]), ("/c", ports[2])].into_iter().cycle() {
        let backend = format!("{}_{port}", id.trim_start_matches('/'));
        let map = Map {
            name: "hosts.map".into(),
            entries: vec![("host".into(), backend)],
            ..Map::default()
        };
        let state = State {
            apps: vec![app("/a", ports[0]), app(id, port)],
            maps: vec![map],
            ..State::default()
        };
        let socket = process.socket();
        runtime
            .block_on(process.deploy(build(&state, &socket, &BTreeSet::new()), "victim".into()))
            .unwrap();
    }
}
