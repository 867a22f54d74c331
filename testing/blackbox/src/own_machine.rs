//! Runs a test alone on a machine of its own: in new namespaces, with the fixed ports and paths of real installations.
//!
//! The test executable starts itself again there, for this one test. Its first process ends with the test, and the
//! kernel then ends all others, so that nothing is left of a HAProxy that outlives the agent on purpose.

use std::any::type_name;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};
use tempfile::TempDir;

use crate::binary::{rutter, workspace};
use crate::tools::{require, skip};

/// Set inside, where the test itself runs.
const INSIDE: &str = "RUTTER_OWN_MACHINE";

/// How the lines of the test harness begin.
const HARNESS: &[&str] = &["running 1 test", "test result: ", "failures:"];

/// Options of `unshare`. The machine ends when `unshare` is killed, too.
const NAMESPACES: &[&str] =
    &["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];

/// Prepares the machine: addresses, empty directories, and certificates. Then it runs the test, and collects the exit
/// statuses of processes whose parents have ended.
///
/// The machine is 192.168.59.1. Programs can also listen at the other addresses of this network, which are not listed as
/// its own, as if they were other machines.
const MACHINE: &str = r#"
set -e
certificate=$1
shift
ip link set lo up
for address in 192.168.59.1 10.20.0.5; do
    ip address add $address/24 dev lo
done
for directory in /run /etc/haproxy /etc/ssl; do
    mount -t tmpfs tmpfs $directory
done
for name in cert site-a site-b payments; do
    cat "$certificate/server.pem" "$certificate/server_key.pem" > /etc/ssl/$name.pem
done
"$@" &
wait $!
"#;

/// Runs the test that calls this function on a machine of its own, or skips it if these programs or namespaces are
/// missing. The name of the test is that of the function in which the closure is written.
pub fn on_own_machine<S: FnOnce() -> Result<()>>(programs: &[&str], scenario: S) -> Result<()> {
    for_test_of(type_name::<S>(), programs, scenario)
}

/// Like [`on_own_machine`], for a helper that wraps the test's closure in another. `closure` is the type name of the
/// test's own closure.
pub(crate) fn for_test_of(
    closure: &str,
    programs: &[&str],
    scenario: impl FnOnce() -> Result<()>,
) -> Result<()> {
    if is_inside() {
        return scenario();
    }
    let name = closure.trim_end_matches("::{{closure}}");
    let test = name.split_once("::").map_or(name, |(_crate, test)| test);
    require(&[&["ip", "unshare", "setpriv"], programs].concat());
    if !namespaces().arg("true").output()?.status.success() {
        skip("no private network");
    }
    let files = TempDir::with_prefix("rutter-machine-")?;
    let mut machine = command(files.path(), rutter());
    machine.arg(std::env::current_exe()?);
    machine.args(["--include-ignored", "--exact", test, "--nocapture"]);
    let ended = machine.output()?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let out = text(&ended.stdout);
    let err = text(&ended.stderr);
    // The lines of the test harness would look like those of the outer one.
    let is_own = |line: &&str| !HARNESS.iter().any(|start| line.starts_with(start));
    let own = out.lines().filter(is_own).collect::<Vec<_>>().join("\n");
    if !ended.status.success() || !out.contains("test result: ok. 1 passed") {
        bail!("{test} on its own machine: {}\n{}\n{err}", ended.status, own.trim());
    }
    println!("{}", own.trim());
    Ok(())
}

/// A command that makes a machine, and runs its further arguments there.
///
/// `files` becomes its temporary directory, and `rutter` the program under test.
pub fn command(files: &Path, rutter: &Path) -> Command {
    let certificate = workspace().join("testing/fixtures/tls");

    let mut machine = namespaces();
    machine.args(["sh", "-c", MACHINE, "sh"]).arg(certificate);
    machine.env(INSIDE, "1").env("RUTTER_BIN", rutter).env("TMPDIR", files);
    machine.env_remove("XDG_RUNTIME_DIR");
    machine
}

/// Whether this process runs on a machine of its own.
pub(crate) fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

fn namespaces() -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "unshare"]).args(NAMESPACES);
    if !nix::unistd::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    #[ignore = "full tier: other programs"]
    fn fixed_ports_are_free_on_a_machine_of_its_own() -> Result<()> {
        on_own_machine(&[], || {
            let _shared = TcpListener::bind("192.168.59.1:80")?;
            assert!(std::process::id() < 100, "few processes run here");
            assert_eq!(std::fs::read_dir("/etc/haproxy")?.count(), 0);
            Ok(())
        })
    }

    #[test]
    #[ignore = "full tier: other programs"]
    fn a_failure_on_a_machine_of_its_own_is_a_failure_of_the_test() {
        let inside = is_inside();
        let ended = on_own_machine(&[], || bail!("with this reason"));
        if inside {
            ended.unwrap();
        } else {
            let error = ended.unwrap_err().to_string();
            assert!(
                error.contains("with this reason") && !error.contains("test result"),
                "{error}"
            );
        }
    }
}
