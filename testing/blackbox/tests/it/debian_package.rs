//! The Debian package on a test machine: installed, run as its unit defines, upgraded, removed and purged.
//!
//! The test machine has this machine's files under a writable layer in memory, a private network and no service
//! manager. The test starts the service as the unit defines.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use blackbox::binary::{rutter, workspace};
use blackbox::expect::contains;
use blackbox::netns::Host;
use blackbox::server::Process;
use blackbox::tools::{printed, require, skip};
use blackbox::wait::{SOON, until};
use nix::sys::signal::Signal;
use nix::unistd::geteuid;
use tempfile::TempDir;

const UNIT: &str = "lib/systemd/system/rutter.service";

/// Mounts `$1/root` so that everything written below it stays in memory.
const LAYER: &str = r#"
set -e
mount -t tmpfs tmpfs "$1"
mkdir "$1/upper" "$1/work" "$1/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" "$1/root"
mount --bind /dev "$1/root/dev"
mount -t proc proc "$1/root/proc"
mount -t tmpfs tmpfs "$1/root/run"
# With this file, each installation indexes all manual pages of the machine.
rm -f "$1/root/var/lib/man-db/auto-update"
"#;

struct Machine {
    host: Host,
    directory: TempDir,
}

impl Machine {
    fn new() -> Result<Machine> {
        let machine = Machine { host: Host::alone("box")?, directory: TempDir::new()? };
        let directory = machine.directory.path().to_str().context("a path in UTF-8")?;
        machine.host.run(&["sh", "-c", LAYER, "sh", directory])?;
        Ok(machine)
    }

    /// The path of the machine's file, as this test reaches it.
    fn path(&self, path: &str) -> PathBuf {
        let inside = self.directory.path().strip_prefix("/").expect("it is absolute");
        Path::new("/proc")
            .join(self.host.pid().to_string())
            .join("root")
            .join(inside)
            .join("root")
            .join(path)
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = self.host.command(&["chroot"]);
        command.arg(self.directory.path().join("root")).args(words);
        command
    }

    fn run(&self, words: &[&str]) -> Result<String> {
        let mut command = self.command(words);
        command.env("DEBIAN_FRONTEND", "noninteractive").stdin(Stdio::null());
        printed(command)
    }

    fn install(&self, package: &Path) -> Result<()> {
        std::fs::copy(package, self.path("tmp/rutter.deb"))?;
        self.run(&["dpkg", "--install", "/tmp/rutter.deb"]).map(drop)
    }

    /// The value of a line of the unit.
    fn unit(&self, name: &str) -> Result<String> {
        let unit = std::fs::read_to_string(self.path(UNIT))?;
        let line = unit.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        Ok(line.with_context(|| format!("no {name} in:\n{unit}"))?.to_owned())
    }

    /// Starts the service as its unit defines, and waits for its notification that it is ready.
    fn start(&self) -> Result<Service> {
        ensure!(self.unit("Type")? == "notify");
        let socket = self.path("run/notify");
        let _ = std::fs::remove_file(&socket);
        let manager = UnixDatagram::bind(&socket)?;
        std::fs::set_permissions(&socket, Permissions::from_mode(0o777))?;
        manager.set_read_timeout(Some(SOON))?;
        let user = self.unit("User")?;
        let group = self.unit("Group")?;
        let capability = self.unit("AmbientCapabilities")?.to_lowercase().replace("cap_", "+");
        let line = format!(
            "setpriv --reuid={user} --regid={group} --clear-groups --no-new-privs \
             --inh-caps={capability} --ambient-caps={capability} {}",
            self.unit("ExecStart")?
        );
        let mut service = self.command(&line.split(' ').collect::<Vec<_>>());
        service.env("NOTIFY_SOCKET", "/run/notify").stdin(Stdio::null()).stdout(Stdio::null());
        let service = Service(Process::spawn(&mut service)?);
        let mut message = [0; 64];
        let length = manager.recv(&mut message).context("the service did not become ready")?;
        ensure!(&message[..length] == b"READY=1", "{:?}", String::from_utf8_lossy(&message));
        Ok(service)
    }
}

/// The service's process, killed when this value is dropped.
struct Service(Process);

impl Service {
    fn stop(mut self) -> Result<()> {
        self.0.signal(Signal::SIGTERM)?;
        let ended = self.0.wait_end(SOON)?;
        ensure!(ended.success(), "{ended}");
        Ok(())
    }
}

/// Runs `make package` with the program under test.
fn package() -> Result<PathBuf> {
    let mut make = Command::new("make");
    make.args(["--no-print-directory", "package"]).current_dir(workspace());
    make.arg(format!("BINARY={}", rutter().display())).env("DPKG_DEB_COMPRESSOR_TYPE", "none");
    let output = printed(make)?;
    Ok(output.lines().last().context("it names the package")?.into())
}

/// The same package with a later version.
fn later(package: &Path, directory: &Path) -> Result<PathBuf> {
    let files = directory.join("files");
    let control = files.join("DEBIAN/control");
    let dpkg_deb = |words: &[&str], from: &Path, to: &Path| {
        let mut command = Command::new("dpkg-deb");
        command.args(words).arg(from).arg(to);
        printed(command)
    };
    dpkg_deb(&["--raw-extract"], package, &files)?;
    let text = std::fs::read_to_string(&control)?;
    let version = text.lines().find(|line| line.starts_with("Version: ")).context("a version")?;
    std::fs::write(&control, text.replace(version, &format!("{version}+later")))?;
    let later = directory.join("later.deb");
    dpkg_deb(&["-Znone", "--build"], &files, &later)?;
    Ok(later)
}

#[test]
#[ignore = "full tier: other programs"]
fn the_package_is_installed_run_upgraded_with_its_data_removed_and_purged() -> Result<()> {
    require(&["dh", "dpkg-buildpackage", "adduser", "unshare", "ip", "curl", "dig"]);
    if !geteuid().is_root() {
        skip("only root installs packages");
    }
    let machine = Machine::new()?;
    let package = package()?;
    machine.install(&package)?;
    let pages = machine.run(&["sh", "-c", "zcat /usr/share/man/man1/rutter-agent.1.gz"])?;
    ensure!(pages.contains(r"\-data\-dir"), "{pages}");
    for shell in ["bash-completion/completions/rutter", "zsh/vendor-completions/_rutter"] {
        ensure!(machine.path("usr/share").join(shell).is_file(), "{shell}");
    }
    for example in ["distributed_app", "ecs", "edge", "mesos", "service-ports"] {
        machine.run(&["test", "-x", &format!("/usr/share/rutter/examples/{example}/play")])?;
    }
    ensure!(machine.path("usr/share/rutter/examples/marathon_stand_in.py").is_file());
    ensure!(machine.path("lib/systemd/system/rutter-run@.service").is_file());

    let service = machine.start()?;
    machine.host.curl(&["-X", "PUT", "-d", "kept", "http://127.0.0.1:8500/v1/kv/a"])?;
    let web = r#"{"Name":"web","Port":80}"#;
    machine.host.curl(&[
        "-X",
        "PUT",
        "-d",
        web,
        "http://127.0.0.1:8500/v1/agent/service/register",
    ])?;
    let served = ["dig", "@127.0.0.1", "-p", "8600", "web.service.consul", "SRV", "+short"];
    until("web in the DNS", SOON, || {
        let served = machine.host.run(&served)?;
        ensure!(served.starts_with("1 1 80 "), "{served:?}");
        Ok(())
    })?;

    // The upgrade stops before it would restart the service with a configuration that is refused.
    let configuration = machine.path("etc/rutter/rutter.hcl");
    let text = std::fs::read_to_string(&configuration)?;
    std::fs::write(&configuration, format!("{text}\nclient_addr = \"0.0.0.0\"\n"))?;
    let refusal = machine.install(&later(&package, machine.path("tmp").as_path())?);
    let refusal = format!("{:#}", refusal.err().context("the upgrade has succeeded")?);
    contains(&refusal, &["open to its network", "was not replaced"])?;

    std::fs::write(&configuration, format!("{text}\nports {{ http = 8501 dns = 53 }}\n"))?;
    machine.run(&["dpkg", "--configure", "rutter"])?;
    service.stop()?;
    let service = machine.start()?;
    let kept = machine.host.curl(&["http://127.0.0.1:8501/v1/kv/a?raw"])?;
    ensure!(kept == "kept", "{kept}");
    contains(&machine.host.run(&["dig", "@127.0.0.1", "n1.node.consul"])?, &["flags: qr aa"])?;
    service.stop()?;

    let there = |path: &str| machine.path(path).exists();
    let of_its_own = ["usr/bin/rutter", UNIT, "var/lib/rutter", "etc/rutter/rutter.hcl"];
    machine.run(&["dpkg", "--remove", "rutter"])?;
    ensure!(of_its_own.map(there) == [false, false, true, true]);
    machine.run(&["dpkg", "--purge", "rutter"])?;
    ensure!(of_its_own.map(there) == [false; 4]);
    ensure!(!there("etc/rutter"));
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn the_package_does_not_take_the_compression_of_the_machine_that_builds_it() -> Result<()> {
    let mut rules = Command::new("make");
    rules.args(["--dry-run", "--file=packaging/debian/rules", "override_dh_builddeb"]);
    rules.current_dir(workspace()).env_remove("DPKG_DEB_COMPRESSOR_TYPE");

    contains(&printed(rules)?, &["dh_builddeb -- -Zxz"])
}
