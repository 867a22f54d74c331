//! Fails a test that starts several servers although nextest has not given it more processor time.
//!
//! nextest selects tests only by their names, so `.config/nextest.toml` has a list. This check keeps that list complete.

use std::ffi::OsString;
use std::sync::Mutex;

use algorithms::sync::lock;

use crate::server::is_running;

const GROUP: &str = "several-servers";

/// The servers that this process has launched. Under nextest it runs only one test.
static SERVERS: Mutex<Vec<u32>> = Mutex::new(Vec::new());

/// Checks a process that was just started with these arguments.
pub(crate) fn note_launch(arguments: &[OsString], pid: u32) {
    let arguments = Vec::from_iter(arguments.iter().filter_map(|argument| argument.to_str()));

    if arguments.contains(&"dev") && arguments.iter().any(|argument| starts_a_cluster(argument)) {
        require_group();
    }

    if arguments.contains(&"agent") && arguments.contains(&"-server") {
        let mut servers = lock(&SERVERS);
        let is_alone = !servers.iter().any(is_running);
        servers.push(pid);

        // Servers that know nothing of each other share no timers.
        if !is_alone && arguments.iter().any(|argument| seeks_others(argument)) {
            require_group();
        }
    }
}

/// Checks a command on a machine that `init` or `join` has set up. Only the invitation tells that a server will join.
pub(crate) fn note_command(arguments: &[&str]) {
    let is_for_server = |flag: &&str| *flag == "-server" || flag.starts_with("-datacenter");

    if arguments.first() == Some(&"invite") && arguments.iter().any(is_for_server) {
        require_group();
    }
}

/// Whether a flag of `rutter dev` asks for several servers.
fn starts_a_cluster(flag: &str) -> bool {
    is_at_least_two(flag, "-servers=") || is_at_least_two(flag, "-datacenters=")
}

fn seeks_others(flag: &str) -> bool {
    flag.starts_with("-join")
        || flag.starts_with("-retry-join")
        || is_at_least_two(flag, "-bootstrap-expect=")
}

fn is_at_least_two(flag: &str, prefix: &str) -> bool {
    let count = flag.strip_prefix(prefix).and_then(|count| count.parse::<u32>().ok());
    count.is_some_and(|count| count >= 2)
}

fn require_group() {
    // Other runners have no groups.
    let Ok(group) = std::env::var("NEXTEST_TEST_GROUP") else { return };

    assert!(
        group == GROUP,
        "this test starts several servers, so add it to the group `{GROUP}` in .config/nextest.toml"
    );
}
