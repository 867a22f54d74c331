//! Follows `docs/manual/production.md` on four machines: from the archive, outside the checkout and without root.
//!
//! A comment `<!-- on: s1 s2 -->` in the page names the machines of the commands after it. Each machine has one shell
//! for the whole page.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Stdio};

use anyhow::{Context, Result, bail, ensure};
use blackbox::binary::{rutter, workspace};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::manual::Page;
use blackbox::netns::{Host, Network};
use blackbox::tools::{require, run};
use nix::unistd::geteuid;
use tempfile::TempDir;

const MACHINES: [&str; 4] = ["s1", "s2", "s3", "a1"];

/// The user and group `nobody`.
const USER: u32 = 65534;

/// Ends the output of a command.
const MARK: &str = "-----8<-----";

/// How long a shell lives, in seconds. The guide's commands wait without a limit of their own.
const LIMIT: &str = "400";

/// Stands for `scp FILE MACHINE:PATH`. The home directories are next to each other.
const SCP: &str = r#"#!/bin/sh
exec cp "$1" "$HOME/../${2%%:*}/${2#*:}"
"#;

/// A host with the shell of an ordinary user. All that the shell has started ends with it.
struct Machine {
    shell: Child,
    output: BufReader<ChildStdout>,
    home: PathBuf,
    _host: Host,
}

impl Machine {
    fn log_in(host: Host, home: PathBuf, tools: &Path) -> Result<Machine> {
        let mut command = host.command(&["timeout", "--signal=KILL", LIMIT]);
        command.args(["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        // The first process stays, because a change of the user would clear its signal for the parent's end.
        command.args(["sh", "-c", "\"$@\"; exit", "sh", "setpriv"]);
        if geteuid().is_root() {
            std::os::unix::fs::chown(&home, Some(USER), Some(USER))?;
            command.args([format!("--reuid={USER}"), format!("--regid={USER}")]);
            command.arg("--clear-groups");
        }
        command.args(["--bounding-set=-all", "--no-new-privs", "env", "--ignore-environment"]);
        command.arg(format!("HOME={}", home.display()));
        command.arg(format!("PATH={}:/usr/bin:/bin", tools.display()));
        command.args(["sh", "-c", "cd && exec sh 2>&1"]);
        let mut shell = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(shell.stdout.take().context("stdout is piped")?);
        Ok(Machine { shell, output, home, _host: host })
    }

    /// The output of a command, with its status as the manual writes it.
    fn run(&mut self, command: &str) -> Result<String> {
        let status = "status=$?; test $status = 0 || echo \"(status $status)\"";
        let input = self.shell.stdin.as_mut().context("stdin is piped")?;
        writeln!(input, "{{ {command}\n}} < /dev/null\n{status}\necho '{MARK}'")?;
        let mut output = String::new();
        while self.output.read_line(&mut output)? > 0 {
            if let Some(output) = output.trim_end().strip_suffix(MARK) {
                return Ok(output.to_owned());
            }
        }
        bail!("`{command}` did not end:\n{output}")
    }

    /// The last error of a command that was repeated, and the agent's log.
    fn logs(&self) -> String {
        let read = |name| std::fs::read_to_string(self.home.join(name)).unwrap_or_default();
        format!("==== {}\n{}{}", self.home.display(), read("errors"), read("rutter.log"))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // `wait` closes the shell's input, at which it ends.
        let _ = self.shell.wait();
    }
}

type Machines = BTreeMap<&'static str, Machine>;

/// The archive that `RUTTER_ARCHIVE` names, or else a new one with the program under test.
fn archive(directory: &Path) -> Result<PathBuf> {
    if let Some(released) = std::env::var_os("RUTTER_ARCHIVE") {
        return Ok(workspace().join(released));
    }

    let program = format!("BINARY={}", rutter().display());
    let output = format!("OUTPUT={}", directory.display());
    let files = run(&["make", "-C", &workspace().to_string_lossy(), "release", &program, &output])?;
    Ok(files.lines().find(|it| it.ends_with(".tar.gz")).context("no archive")?.into())
}

/// Machines whose home directories are in `homes` and contain only the archive.
fn machines(network: &Network, homes: &Path) -> Result<Machines> {
    let archive = archive(homes)?;
    let tools = homes.join("tools");
    std::fs::create_dir(&tools)?;
    std::fs::write(tools.join("scp"), SCP)?;
    for path in [homes, &tools, &tools.join("scp")] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755))?;
    }
    let machine = |(name, number)| {
        let host = network.host(name, Ipv4Addr::new(10, 0, 0, number))?;
        let home = homes.join(name);
        std::fs::create_dir(&home)?;
        std::fs::copy(&archive, home.join(archive.file_name().context("it has a name")?))?;
        Ok((name, Machine::log_in(host, home, &tools)?))
    };
    MACHINES.into_iter().zip(1..).map(machine).collect()
}

fn on<'m>(machines: &'m mut Machines, name: &str) -> Result<&'m mut Machine> {
    machines.get_mut(name).with_context(|| format!("there is no machine {name}"))
}

fn follow_the_guide(machines: &mut Machines) -> Result<()> {
    let guide = std::fs::read_to_string(workspace().join("docs/manual/production.md"))?;
    let mut parts = guide.split("<!-- on: ");
    let introduction = Page::read(parts.next().unwrap_or_default());
    ensure!(introduction.examples.is_empty(), "the first commands have no machine");
    for part in parts {
        let (names, text) = part.split_once(" -->").context("the comment has no end")?;
        let page = Page::read(text);
        ensure!(page.others.is_empty(), "nothing runs {:?}", page.others);
        for name in names.split(' ') {
            for example in &page.examples {
                let output = on(machines, name)?.run(&example.command)?;
                ensure!(example.fits(&output), "{name}: {}\n{output}", example.command);
            }
        }
    }
    Ok(())
}

/// What the guide promises and its commands do not show.
fn check_the_result(machines: &mut Machines) -> Result<()> {
    for machine in machines.values_mut() {
        ensure!(machine.home.join("data/node-id").metadata()?.uid() != 0, "root runs the agent");
        contains(&machine.run("grep CapEff /proc/$pid/status")?, &["0000000000000000"])?;
        contains(&machine.run("CONSUL_HTTP_TOKEN= rutter kv get mode")?, &["403"])?;
        contains(&machine.logs(), &["Gossip: true", "TLS-Outgoing: true"])?;
    }
    let server = on(machines, "s1")?;
    contains(&server.logs(), &["TLS-Incoming: true"])?;
    contains(&server.run("curl -sS http://10.0.0.2:8500/")?, &["(status 7)"])?;
    contains(&server.run("rutter operator agents")?, &["Require tokens: true"])?;
    contains(&server.run("rutter snapshot inspect $(ls backups/s1-* | head -1)")?, &["Index"])?;
    eventually("only the real program at a server", || {
        let found = server.run("rutter services find web")?;
        // The guide's example service has the port 8080, and 8081 after the restore.
        let is_example = found.contains(":808");
        ensure!(found.starts_with("10.0.0.4:") && !is_example, "{found}");
        Ok(())
    })?;
    contains(&server.run("rutter why -as=dns web")?, &["serves 1 of 1"])?;

    // The guide's web server must not publish the directory with the agent's tokens.
    contains(&server.run("curl -sS http://10.0.0.4:10000/config/a1.hcl")?, &["File not found"])?;

    eventually("the key of the restored root", || {
        let metrics = "curl -sS -H \"X-Consul-Token: $metrics\" http://127.0.0.1:8500/metrics";
        contains(&server.run(metrics)?, &["rutter_ca_root_key_missing 0"])
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_production_guide_leads_to_a_protected_cluster_and_restores_it() -> Result<()> {
    require(&["haproxy", "/usr/bin/python3"]);
    require(&["curl", "dig", "ip", "make", "nsenter", "setpriv", "tar", "timeout", "unshare"]);
    let network = Network::new()?;
    let homes = TempDir::with_prefix("rutter-production-")?;
    ensure!(!homes.path().starts_with(workspace()), "the temporary directory is in the checkout");
    let mut machines = machines(&network, homes.path())?;
    let result = follow_the_guide(&mut machines).and_then(|()| check_the_result(&mut machines));
    result.with_context(|| machines.values().map(Machine::logs).collect::<String>())
}
