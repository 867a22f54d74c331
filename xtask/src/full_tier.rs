//! Installs what the full tier of the tests needs: Debian packages, the clients of other projects, and cargo-nextest.

use std::io::BufRead;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::packages::{self, Set, npm, pip};
use crate::shell;
use crate::tools::NEXTEST;

/// The programs that the tests call, each with its Debian package. Docker is only unpacked, among the clients.
///
/// Compilers and runtimes are not listed, because Debian's are too old. `docs/testing.md` names the versions to install.
const PROGRAMS: &str = "
    dig=bind9-dnsutils curl=curl openssl=openssl wrk=wrk chromium-headless-shell=chromium-headless-shell
    /usr/bin/python3=python3 strip=binutils
    ip=iproute2 nft=nftables setcap=libcap2-bin sysctl=procps dbus-daemon=dbus-daemon systemd-analyze=systemd
    haproxy=haproxy nginx=nginx dnsmasq=dnsmasq-base named=bind9 unbound=unbound prometheus=prometheus etcd=etcd-server
    gunicorn=gunicorn supervisord=supervisor
    prometheus-alertmanager=prometheus-alertmanager tinyproxy=tinyproxy-bin
    uwsgi=uwsgi-core uwsgi_python3=uwsgi-plugin-python3 redis-server=redis-server";

/// The programs that only the tests of `xtask/scheduled.txt` call.
const SCHEDULED_PROGRAMS: &str = "dh=debhelper pg_ctlcluster=postgresql";

/// The directory of the clients in `target`, and that of their versions.
pub const CLIENTS: &str = "clients";
const PINNED_IN: &str = "testing/clients";

const SETS: &[Set] = &[
    Set { name: "python", pins: &["requirements.txt"], install: pip },
    Set { name: "consul2", pins: &["requirements.txt"], install: pip },
    Set { name: "aws", pins: &["requirements.txt"], install: pip },
    Set { name: "grpc", pins: &["requirements.txt"], install: pip },
    Set { name: "node", pins: &["package.json", "package-lock.json"], install: npm },
    Set { name: "browser", pins: &["package.json", "package-lock.json"], install: npm },
    Set { name: "kubernetes", pins: &["packages.txt"], install: conda },
    Set { name: "helm", pins: &["packages.txt"], install: conda },
    Set { name: "pebble", pins: &["packages.txt"], install: go },
    Set { name: "docker", pins: &["packages.txt"], install: debian },
    Set { name: "resolved", pins: &["packages.txt"], install: debian },
];

/// The sets that only the tests of `xtask/scheduled.txt` need.
const SCHEDULED_SETS: &[Set] = &[
    Set { name: "stack", pins: &["packages.txt"], install: conda },
    Set { name: "java", pins: &["pom.xml"], install: maven },
    Set { name: "grpc-java", pins: &["pom.xml"], install: maven },
    Set { name: "openapi-python", pins: &["requirements.txt"], install: pip },
    Set { name: "openapi-go", pins: &["pom.xml"], install: maven },
    Set { name: "patroni", pins: &["requirements.txt"], install: pip },
    Set { name: "podman", pins: &["packages.txt"], install: debian },
    Set { name: "zookeeper", pins: &["packages.txt"], install: debian },
];

/// The sets that only benchmarks and `soak clients` need.
const BENCH_SETS: &[Set] = &[Set { name: "prometheus", pins: &["packages.txt"], install: conda }];

/// Only `soak clients` needs this set.
const RABBITMQ: Set = Set { name: "rabbitmq", pins: &["packages.txt"], install: debian };

/// For which tests to install.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// The tests that run for each change.
    FullTier,
    /// The tests of the scheduled run too.
    Everything,
}

impl Extent {
    fn programs(self) -> impl Iterator<Item = &'static str> {
        let further = match self {
            Extent::FullTier => "",
            Extent::Everything => SCHEDULED_PROGRAMS,
        };

        PROGRAMS.split_whitespace().chain(further.split_whitespace())
    }

    fn sets(self) -> impl Iterator<Item = &'static Set> {
        let further = match self {
            Extent::FullTier => &[],
            Extent::Everything => SCHEDULED_SETS,
        };

        SETS.iter().chain(further)
    }
}

/// Unpacks the Debian packages of `packages.txt`, whose installation would change the machine.
fn debian(to: &Path) -> Command {
    let mut unpack = Command::new("xargs");
    unpack.arg("--arg-file").arg(to.join("packages.txt")).arg("testing/clients/unpack").arg(to);
    unpack
}

/// Builds programs in Go that Debian has only in a version that is too old.
fn go(to: &Path) -> Command {
    let mut install = Command::new("xargs");
    install.arg("--arg-file").arg(to.join("packages.txt")).args(["go", "install"]);
    install.env("GOBIN", to);
    install
}

/// Installs programs from conda-forge.
fn conda(to: &Path) -> Command {
    let mut micromamba = Command::new("micromamba");
    micromamba
        .args([
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel=conda-forge",
            "--prefix",
        ])
        .arg(to.join("programs"))
        .arg("--file")
        .arg(to.join("packages.txt"));
    micromamba
}

/// Maven stores all downloads, its own plugins too, next to the libraries, and so within `target`.
fn maven(to: &Path) -> Command {
    let property =
        |name: &str, directory: &str| format!("-D{name}={}", to.join(directory).display());
    let mut maven = Command::new("mvn");
    maven.args([
        "--quiet",
        "--batch-mode",
        "dependency:copy-dependencies",
        "-DincludeScope=runtime",
    ]);
    maven.arg(property("outputDirectory", "lib")).arg(property("maven.repo.local", "repository"));
    maven.current_dir(to);
    maven
}

/// Lists what is missing, prompts unless `CI` is set, and installs it. What cannot be installed is a warning, and its tests
/// are skipped; if all downloads are required, it is an error.
pub fn install(extent: Extent) -> Result<()> {
    let root = shell::target_directory()?.join(CLIENTS);
    let missing = missing(extent, &root)?;
    if missing.is_empty() {
        return Ok(());
    }
    eprintln!(
        "The full tier will install:\n{missing}Its tests also download Go modules into target/go."
    );
    if !shell::is_ci() {
        eprint!("Go on? [y/N] ");
        ensure!(agrees(std::io::stdin().lock()), "nothing was installed; answer y, or set CI=1");
    }
    shell::run(Command::new(".ci/need").args(extent.programs()))?;
    for set in extent.sets() {
        packages::install(set, Path::new(PINNED_IN), &root, shell::requires_what_is_fetched())?;
    }
    NEXTEST.install().map(drop)
}

/// Unpacks RabbitMQ, if it is missing.
pub fn install_rabbitmq() -> Result<()> {
    let root = shell::target_directory()?.join(CLIENTS);
    packages::install(&RABBITMQ, Path::new(PINNED_IN), &root, true).map(drop)
}

/// Installs a set from conda-forge, if it is missing, and returns the directory of its programs.
pub fn programs(name: &str) -> Result<std::path::PathBuf> {
    let root = shell::target_directory()?.join(CLIENTS);
    let mut sets = Extent::Everything.sets().chain(BENCH_SETS);
    let set = sets.find(|set| set.name == name).expect("it is in the list");
    packages::install(set, Path::new(PINNED_IN), &root, true)?;
    Ok(root.join(name).join("programs/bin"))
}

/// A line for each kind of which something is missing.
fn missing(extent: Extent, clients: &Path) -> Result<String> {
    let programs = extent.programs().filter_map(|pair| pair.split_once('='));
    let programs = programs.filter(|(program, _)| shell::find(program).is_none());
    let sets =
        extent.sets().filter(|set| !packages::is_installed(set, Path::new(PINNED_IN), clients));
    let kinds: [(&str, Vec<&str>); 3] = [
        (
            "as root, Debian packages, which may start daemons",
            programs.map(|(_, package)| package).collect(),
        ),
        (
            "into target/clients, the packages listed in testing/clients",
            sets.map(|set| set.name).collect(),
        ),
        ("into target/tools", Vec::from_iter(NEXTEST.find()?.is_none().then_some("cargo-nextest"))),
    ];
    let kinds = kinds.iter().filter(|(_, names)| !names.is_empty());
    Ok(kinds.map(|(kind, names)| format!("  {kind}: {}\n", names.join(" "))).collect())
}

fn agrees(input: impl BufRead) -> bool {
    let answer = input.lines().next().and_then(Result::ok).unwrap_or_default();
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yes_allows_the_installation() {
        assert!(["y\n", " Yes\r\n"].iter().all(|input| agrees(input.as_bytes())));
        assert!(!["", "\n", "n\ny\n", "yesterday\n"].iter().any(|input| agrees(input.as_bytes())));
    }
}
