//! What tests and benchmarks share: a launcher, a stand-in HTTP server, a way to wait, random numbers, ports and DNS messages.
//!
//! A test may share its process with others (`cargo test`) or have its own (nextest), so nothing here relies on either.

pub mod alloc;
pub mod dns;
mod message;
pub mod process;
pub mod rng;
pub mod scheduled;
pub mod stand_in;
pub mod wait;

use std::fmt::Display;
use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::PathBuf;

/// Below the ports that the kernel assigns by itself.
const RESERVABLE_PORTS: Range<u16> = 20_000..30_000;

/// Ends a test that cannot run on this machine.
///
/// Rust's tests have no such result, so the test fails, and `cargo xtask test` counts it as skipped by this message.
#[track_caller]
pub fn skip(why: impl Display) -> ! {
    panic!("SKIPPED: {why}");
}

/// Skips the test unless these programs are installed. In `make test`, which may use none, the test fails.
#[track_caller]
pub fn require(programs: &[&str]) {
    assert!(
        std::env::var_os("RUTTER_QUICK_TIER").is_none(),
        "this test uses {programs:?}, so it needs #[ignore = \"full tier: other programs\"]"
    );
    let missing: Vec<_> = programs.iter().copied().filter(|name| find(name).is_none()).collect();
    if !missing.is_empty() {
        skip(format!("needs {}, which `make test-full` installs", missing.join(", ")));
    }
}

/// Finds a program in `PATH` or in `/usr/sbin`, which a user's `PATH` often lacks.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain(["/usr/sbin".into(), "/sbin".into()]);
    dirs.map(|dir| dir.join(program)).find(|path| path.is_file())
}

/// Whether this machine has the address `::1`. Many containers lack it, and the quick tier must pass there too.
pub fn has_ipv6() -> bool {
    UdpSocket::bind("[::1]:0").is_ok()
}

/// The loopback address of IPv4, and that of IPv6 if this machine has it.
pub fn loopbacks() -> &'static [&'static str] {
    if has_ipv6() { &["127.0.0.1", "::1"] } else { &["127.0.0.1"] }
}

/// A free port of loopback that no other test gets until this process ends, also while nothing listens on it.
pub fn reserve_port() -> u16 {
    let reserve = |port: u16| -> std::io::Result<()> {
        let name = SocketAddr::from_abstract_name(format!("rutter-test-port-{port}"))?;
        std::mem::forget(UnixDatagram::bind_addr(&name)?);
        TcpListener::bind(("127.0.0.1", port))?;
        UdpSocket::bind(("127.0.0.1", port)).map(drop)
    };
    // Each process begins elsewhere, because the programs of an earlier test may still be ending.
    let first = std::process::id() as usize * 16 % RESERVABLE_PORTS.len();
    let mut ports = RESERVABLE_PORTS.skip(first).chain(RESERVABLE_PORTS);
    ports.find(|port| reserve(*port).is_ok()).expect("one of ten thousand ports is free")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unused_port_stays_reserved() {
        assert_ne!(reserve_port(), reserve_port());
    }

    #[test]
    #[should_panic(expected = "no-such-program")]
    fn a_test_without_its_program_does_not_pass() {
        require(&["no-such-program"]);
    }
}
