//! Follows `production.md`, and the guide for an own CA in `tls.md`, on several machines, from the archive and outside
//! the checkout.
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
use blackbox::expect::{contains, equals};
use blackbox::manual::Page;
use blackbox::netns::{Host, Network};
use blackbox::pebble::{Pebble, Settings};
use blackbox::setup::recovery_secret;
use blackbox::tools::{require, run};
use nix::unistd::geteuid;
use tempfile::TempDir;

/// Who types the commands.
#[derive(Clone, Copy)]
enum Login {
    /// An ordinary user.
    User,
    /// Root, with private system directories and a script in place of systemd.
    Root,
}

/// Gives a host its own copies of all directories that installing a service changes. `$1` is an empty directory.
const PRIVATE_SYSTEM: &str = r#"
for directory in /run /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs $directory; done
mkdir -p /run/systemd/system /run/etc /run/etc-work "$1"
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc-work overlay /etc
mount --bind "$1" /usr/local/bin
rm -rf /etc/rutter /etc/systemd/system
mkdir -p /etc/systemd/system
"#;

/// The machines of the README and of the production guide.
const FIVE_MACHINES: [(&str, Login); 5] = [
    ("s1", Login::Root),
    ("s2", Login::Root),
    ("s3", Login::Root),
    ("a1", Login::Root),
    ("lb", Login::Root),
];

/// The address of `lb`, the fifth machine.
const BALANCER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 5);

/// The user and group `nobody`.
const USER: u32 = 65534;

/// Ends the output of a command.
const MARK: &str = "-----8<-----";

/// How long a shell lives, in seconds. The guide's commands wait without a limit of their own. On a busy machine,
/// unpacking a debug program five times takes minutes of this.
const LIMIT: &str = "800";

/// Stands for `scp FILE MACHINE:PATH`. The home directories are next to each other.
const SCP: &str = r#"#!/bin/sh
exec cp "$1" "$HOME/../${2%%:*}/${2#*:}"
"#;

/// A host with the shell of a user. All that the shell has started ends with it.
struct Machine {
    shell: Child,
    output: BufReader<ChildStdout>,
    home: PathBuf,
    _host: Host,
}

impl Machine {
    fn log_in(host: Host, home: PathBuf, tools: &Path, login: Login) -> Result<Machine> {
        let mut command = host.command(&["timeout", "--signal=KILL", LIMIT]);
        command.args(["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        // The first process stays, because a change of the user would clear its signal for the parent's end.
        command.args(["sh", "-c", "\"$@\"; exit", "sh", "setpriv"]);

        let mut path = format!("PATH={}:/usr/bin:/bin", tools.display());
        match login {
            Login::Root => {
                let programs = home.with_extension("bin").display().to_string();
                host.run(&["sh", "-ec", PRIVATE_SYSTEM, "sh", &programs])?;
                path = path.replacen(':', ":/usr/local/bin:", 1);
            }
            Login::User => {
                if geteuid().is_root() {
                    std::os::unix::fs::chown(&home, Some(USER), Some(USER))?;
                    command.args([format!("--reuid={USER}"), format!("--regid={USER}")]);
                    command.arg("--clear-groups");
                }
                command.arg("--bounding-set=-all");
            }
        }

        command.args(["--no-new-privs", "env", "--ignore-environment", &path]);
        command.arg(format!("HOME={}", home.display()));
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

/// Runs a scenario on machines whose home directories contain only the file that `download` returns.
fn with_machines(
    logins: &[(&'static str, Login)],
    download: fn(&Path) -> Result<PathBuf>,
    scenario: impl FnOnce(&mut Machines) -> Result<()>,
) -> Result<()> {
    in_network(logins, download, |_, machines| scenario(machines))
}

/// Like [`with_machines`], for a scenario that adds hosts of its own.
fn in_network(
    logins: &[(&'static str, Login)],
    download: fn(&Path) -> Result<PathBuf>,
    scenario: impl FnOnce(&Network, &mut Machines) -> Result<()>,
) -> Result<()> {
    require(&["haproxy", "/usr/bin/python3"]);
    require(&["curl", "dig", "ip", "make", "nsenter", "setpriv", "tar", "timeout", "unshare"]);
    if !geteuid().is_root() && logins.iter().any(|(_, login)| matches!(login, Login::Root)) {
        testkit::skip("creating the user of a service needs root");
    }

    let network = Network::new()?;
    let homes = TempDir::with_prefix("rutter-production-")?;
    ensure!(!homes.path().starts_with(workspace()), "the temporary directory is in the checkout");

    let tools = homes.path().join("tools");
    std::fs::create_dir(&tools)?;
    std::fs::write(tools.join("scp"), SCP)?;
    std::fs::write(tools.join("systemctl"), include_str!("systemctl.sh"))?;
    for path in [homes.path(), &tools, &tools.join("scp"), &tools.join("systemctl")] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755))?;
    }

    let file = download(homes.path())?;
    let mut machines = Machines::new();
    for (&(name, login), number) in logins.iter().zip(1..) {
        let host = network.host(name, Ipv4Addr::new(10, 0, 0, number))?;
        let home = homes.path().join(name);
        std::fs::create_dir(&home)?;
        std::fs::copy(&file, home.join(file.file_name().context("it has a name")?))?;
        machines.insert(name, Machine::log_in(host, home, &tools, login)?);
    }

    scenario(&network, &mut machines)
        .with_context(|| machines.values().map(Machine::logs).collect::<String>())
}

/// The program alone, which is quicker to install than an archive.
fn program(directory: &Path) -> Result<PathBuf> {
    let link = directory.join("rutter");
    std::os::unix::fs::symlink(rutter(), &link)?;
    Ok(link)
}

/// What the reader copies from the output of one command into a later command.
#[derive(Default)]
struct Clipboard {
    invitation: String,
    recovery_secret: String,
    /// The flags that put Pebble in the place of Let's Encrypt, for `rutter route acme`.
    ca_flags: String,
    /// The flags that stand for the site's public DNS record and the system's roots, for curl.
    curl_flags: String,
}

impl Clipboard {
    /// For a guide that orders a certificate for a site at [`BALANCER`].
    fn for_ca(pebble: &Pebble) -> Clipboard {
        let curl_flags = format!("--connect-to ::{BALANCER}: --cacert {}", pebble.root().display());

        Clipboard { ca_flags: pebble.flags(), curl_flags, ..Clipboard::default() }
    }

    fn copy(&mut self, output: &str) {
        if output.contains("Created invitation")
            && let Some(line) = output.lines().find(|line| !line.contains(' '))
        {
            line.clone_into(&mut self.invitation);
        }
        if let Some(secret) = recovery_secret(output) {
            self.recovery_secret = secret;
        }
    }

    fn paste(&self, command: &str) -> String {
        if command.starts_with("rutter init -restore") {
            return format!("echo {} | {command}", self.recovery_secret);
        }
        if command.starts_with("rutter route acme") {
            return format!("{command} {}", self.ca_flags);
        }
        if command.starts_with("curl") && command.contains("shop.example") {
            return format!("{command} {}", self.curl_flags);
        }
        command.replace("INVITATION", &self.invitation)
    }
}

fn start_ca(network: &Network) -> Result<Pebble> {
    let address = Ipv4Addr::new(10, 0, 0, 8);

    Pebble::start(network.host("ca", address)?, address, Settings::for_sites_at(BALANCER))
}

fn on<'m>(machines: &'m mut Machines, name: &str) -> Result<&'m mut Machine> {
    machines.get_mut(name).with_context(|| format!("there is no machine {name}"))
}

fn read_page(name: &str) -> Result<String> {
    std::fs::read_to_string(workspace().join("docs/manual").join(name)).context(name.to_owned())
}

/// The section of `tls.md` that sets a cluster up by hand, with `$` as its only prompt.
///
/// The page prints other prompts, which keep the test of the whole manual from running these commands on one machine.
fn guide_for_an_own_ca() -> Result<String> {
    let page = read_page("tls.md")?;
    let section = page.split("\n## ").find(|section| section.starts_with("Use your own CA"));
    let mut guide = section.context("tls.md has no section for an own CA")?.to_owned();

    for prompt in ["all", "servers", "srv1", "a1"] {
        guide = guide.replace(&format!("\n{prompt}$ "), "\n$ ");
    }
    Ok(guide)
}

fn follow_the_guide(machines: &mut Machines, guide: &str, mut clipboard: Clipboard) -> Result<()> {
    let mut parts = guide.split("<!-- on: ");
    let introduction = Page::read(parts.next().unwrap_or_default());
    ensure!(introduction.examples.is_empty(), "the first commands have no machine");
    for part in parts {
        let (names, text) = part.split_once(" -->").context("the comment has no end")?;
        let page = Page::read(text);
        ensure!(page.others.is_empty(), "nothing runs {:?}", page.others);
        for name in names.split(' ') {
            for example in &page.examples {
                let output = on(machines, name)?.run(&clipboard.paste(&example.for_shell()))?;
                clipboard.copy(&output);
                ensure!(example.fits(&output), "{name}: {}\n{output}", example.command);
            }
        }
    }
    Ok(())
}

/// What the guide for an own CA promises and its commands do not show.
fn check_the_result(machines: &mut Machines) -> Result<()> {
    for machine in machines.values_mut() {
        ensure!(machine.home.join("data/node-id").metadata()?.uid() != 0, "root runs the agent");
        contains(&machine.run("grep CapEff /proc/$pid/status")?, &["0000000000000000"])?;
        contains(&machine.run("CONSUL_HTTP_TOKEN= rutter kv get mode")?, &["403"])?;
        contains(&machine.logs(), &["Gossip: true", "TLS-Outgoing: true"])?;
    }
    let server = on(machines, "srv1")?;
    contains(&server.logs(), &["TLS-Incoming: true"])?;
    contains(&server.run("curl -sS http://10.0.0.2:8500/")?, &["(status 7)"])?;
    contains(&server.run("rutter operator agents")?, &["Require tokens: true"])?;
    contains(&server.run("rutter snapshot inspect $(ls backups/srv1-* | head -1)")?, &["Index"])?;
    eventually("only the real program at a server", || {
        let found = server.run("rutter services find web")?;
        // The guide's example service has the port 8080, and 8081 after the restore.
        let is_example = found.contains(":808");
        ensure!(found.starts_with("10.0.0.4:") && !is_example, "{found}");
        Ok(())
    })?;
    contains(&server.run("rutter why -as=dns web")?, &["serves 1 of 1"])?;

    // The web server must not publish the directory with the agent's tokens.
    contains(&server.run("curl -sS http://10.0.0.4:10000/config/a1.hcl")?, &["File not found"])?;

    eventually("the key of the restored root", || {
        let metrics = "curl -sS -H \"X-Consul-Token: $metrics\" http://127.0.0.1:8500/metrics";
        contains(&server.run(metrics)?, &["rutter_ca_root_key_missing 0"])
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_guide_for_an_own_ca_leads_to_a_secured_cluster_and_restores_it() -> Result<()> {
    let logins = ["srv1", "srv2", "srv3", "a1"].map(|name| (name, Login::User));

    with_machines(&logins, archive, |machines| {
        follow_the_guide(machines, &guide_for_an_own_ca()?, Clipboard::default())?;
        follow_the_guide(machines, include_str!("own_ca_in_use.md"), Clipboard::default())?;
        check_the_result(machines)
    })
}

#[test]
#[ignore = "full tier: root and other programs"]
fn the_production_guide_leads_to_a_protected_cluster_and_restores_it() -> Result<()> {
    in_network(&FIVE_MACHINES, archive, |network, machines| {
        let pebble = start_ca(network)?;
        follow_the_guide(machines, &read_page("production.md")?, Clipboard::for_ca(&pebble))?;

        for machine in machines.values_mut() {
            let exposed =
                "find /var/lib/rutter ! -user rutter; find /etc/rutter* -type f -perm /o+r";
            let exposed = machine.run(exposed)?;
            ensure!(exposed.is_empty(), "wrong owners or modes:\n{exposed}");
        }

        let server = on(machines, "s1")?;
        contains(&server.run("curl -sS http://10.0.0.2:8500/")?, &["(status 7)"])?;
        eventually("a healthy cluster after the restore", || {
            contains(&server.run("rutter status")?, &["5 alive", "Nothing needs attention"])
        })?;

        let orders = pebble.orders_for("shop.example");
        ensure!(orders.len() == 1, "the restore has ordered again: {orders:?}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: root and other programs"]
fn the_readme_leads_from_five_machines_to_a_site_with_https() -> Result<()> {
    let readme = std::fs::read_to_string(workspace().join("README.md"))?;
    let lines = readme.lines().filter_map(|line| line.strip_prefix("    ")?.split_once("# "));

    in_network(&FIVE_MACHINES, program, |network, machines| {
        let pebble = start_ca(network)?;
        let mut clipboard = Clipboard::for_ca(&pebble);
        for machine in machines.values_mut() {
            machine.run("mv rutter /usr/local/bin")?;
        }

        let mut last_output = String::new();
        for (name, command) in lines {
            // A reader types more slowly than the web server starts.
            if command.starts_with("curl") {
                on(machines, name)?.run("rutter services find web -served -wait=2m")?;
            }

            last_output = on(machines, name)?.run(&clipboard.paste(command))?;
            ensure!(!last_output.contains("(status "), "{name}: {command}\n{last_output}");
            clipboard.copy(&last_output);
        }

        contains(&last_output, &["hello"])
    })
}

/// Starts the server on loopback that the package starts, with an edit of the user and with data.
fn start_packaged_server(machine: &mut Machine) -> Result<()> {
    let package = workspace().join("packaging/debian");
    std::fs::copy(package.join("service"), machine.home.join("service"))?;
    std::fs::copy(package.join("rutter.hcl"), machine.home.join("rutter.hcl"))?;

    machine.run(
        r#"/usr/sbin/useradd --system --user-group rutter; mv rutter /usr/local/bin
           sed s,/usr/bin/rutter,/usr/local/bin/rutter, service > /etc/systemd/system/rutter.service
           echo 'node_meta { rack = "r7" }' >> rutter.hcl; install -D -m 644 -t /etc/rutter rutter.hcl
           systemctl start rutter"#,
    )?;
    eventually("the package's server", || {
        contains(&machine.run("rutter kv put owner $(hostname)")?, &["Success"])
    })
}

#[test]
#[ignore = "full tier: root and other programs"]
fn init_and_join_keep_the_data_and_the_edits_of_the_packaged_server() -> Result<()> {
    with_machines(&[("s1", Login::Root), ("a1", Login::Root)], program, |machines| {
        machines.values_mut().try_for_each(start_packaged_server)?;

        let server = on(machines, "s1")?;
        contains(&server.run("rutter init")?, &["ready as a server of dc1, at 10.0.0.1"])?;
        contains(&server.run("rutter init")?, &["already set up", "ready as a server"])?;
        ensure!(server.run("rutter kv get owner")? == "s1\n", "the data is lost");
        let invitation = server.run("rutter invite 2> errors")?;

        let agent = on(machines, "a1")?;
        contains(&agent.run(&format!("rutter join -node=s1 {invitation}"))?, &["(status 1)"])?;
        eventually("the earlier server after a refused join", || {
            equals(agent.run("rutter kv get owner")?, "a1\n")
        })?;

        contains(&agent.run(&format!("rutter join {invitation}"))?, &["ready as a client agent"])?;
        contains(&agent.run("ls /var/lib/rutter/previous.1")?, &["identity", "log"])?;

        for machine in machines.values_mut() {
            let changes = machine.run("diff rutter.hcl /etc/rutter/rutter.hcl")?;
            ensure!(changes.is_empty(), "{changes}");
            eventually("the edit in effect", || {
                let nodes = machine.run("rutter catalog nodes -node-meta=rack=r7")?;
                contains(&nodes, &["10.0.0.1", "10.0.0.2"])
            })?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_load_balancer_joins_without_root() -> Result<()> {
    with_machines(&[("s1", Login::User), ("lb", Login::User)], program, |machines| {
        let server = on(machines, "s1")?;
        contains(&server.run("./rutter init")?, &["rutter init -dir=", "(status 1)"])?;

        server.run("./rutter init -dir=node > rutter.log 2>&1 &")?;
        eventually("the server", || contains(&server.logs(), &["is ready as"]))?;
        let invitation = server.run("./rutter invite -load-balancer 2> errors")?;
        server.run(
            "mkdir site; echo hello > site/index.html
             ./rutter run -name=web -port=8080 -service-port=10000 -- python3 -m http.server -d site 8080 > errors 2>&1 &",
        )?;

        let balancer = on(machines, "lb")?;
        let join = format!("./rutter join {}", invitation.trim());
        contains(&balancer.run(&format!("{join} -dir=/node"))?, &["cannot write", "(status 1)"])?;

        balancer.run(&format!("{join} -dir=node > rutter.log 2>&1 &"))?;
        eventually("an answer", || contains(&balancer.run("curl -sS 127.0.0.1:10000")?, &["hello"]))
    })
}
