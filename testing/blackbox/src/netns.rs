//! Hosts of a private network. Each has its own namespaces, host name, addresses and `resolv.conf`, so that fixed ports
//! cannot clash and names are resolved as on a real machine.
//!
//! A host exists as long as its keeper, a shell that waits for the end of its stdin; programs enter its namespaces with
//! `nsenter`. Without root all hosts of a network share the user namespace of their bridge.

use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, setns};
use tempfile::TempDir;

use crate::tools::{self, printed};

/// Sets the host name, the loopback interface and the files for name resolution, and then waits.
///
/// `/etc/resolv.conf` may be a link, so the file that it refers to is mounted over. The machine's name cache (nscd)
/// would answer for another network, so its socket is hidden.
const KEEP: &str = r#"
set -e
hostname "$1"
ip link set lo up
for file in resolv.conf nsswitch.conf hosts; do
    mount --bind "$2/$file" "$(readlink -f /etc/$file)"
done
if [ -d /run/nscd ]; then mount -t tmpfs tmpfs /run/nscd; fi
echo kept
read line
"#;

/// One host. When it is dropped, its namespaces end with the last program in them.
#[derive(Debug)]
pub struct Host {
    keeper: Child,
    files: TempDir,
    as_root: bool,
}

impl Host {
    /// A host with only a loopback interface. Fails if namespaces are not allowed.
    pub fn alone(name: &str) -> Result<Host> {
        let as_root = nix::unistd::geteuid().is_root();
        let mut command = Command::new("unshare");
        command.arg(if as_root { "-nmu" } else { "-Urnmu" });
        Host::keep(command, name, as_root)
    }

    fn keep(mut unshare: Command, name: &str, as_root: bool) -> Result<Host> {
        let files = TempDir::with_prefix("rutter-host-")?;
        std::fs::write(files.path().join("resolv.conf"), "")?;
        std::fs::write(files.path().join("nsswitch.conf"), "passwd: files\nhosts: files dns\n")?;
        std::fs::write(files.path().join("hosts"), format!("127.0.0.1 localhost {name}\n"))?;
        unshare.args(["sh", "-c", KEEP, "sh", name]).arg(files.path());
        let mut keeper = unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = keeper.stdout.take().context("stdout is piped")?;
        let host = Host { keeper, files, as_root };
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line)?;
        ensure!(line == "kept\n", "the host {name} was not made");
        Ok(host)
    }

    /// Replaces the host's `resolv.conf`.
    pub fn resolv_conf(&self, text: &str) -> Result<()> {
        // Written in place, because this file itself is mounted.
        Ok(std::fs::write(self.files.path().join("resolv.conf"), text)?)
    }

    /// The process id of the keeper, for `nsenter`.
    pub fn pid(&self) -> u32 {
        self.keeper.id()
    }

    /// Arguments that run a program on this host when they precede its command line. It starts in `/`.
    pub fn enter(&self) -> Vec<String> {
        let pid = self.keeper.id().to_string();
        let how: &[&str] =
            if self.as_root { &["-n", "-m", "-u"] } else { &["-U", "-n", "-m", "-u"] };
        let mut words = vec!["nsenter".to_owned(), "-t".to_owned(), pid];
        words.extend(how.iter().map(|&w| w.to_owned()));
        if !self.as_root {
            words.push("--preserve-credentials".to_owned());
        }
        words.push("--".to_owned());
        words
    }

    /// A program on this host.
    pub fn command(&self, words: &[&str]) -> Command {
        let enter = self.enter();
        let mut command = Command::new(&enter[0]);
        command.args(&enter[1..]).args(words);
        command
    }

    /// The output of a program on this host, which must end with status 0.
    pub fn run(&self, words: &[&str]) -> Result<String> {
        printed(self.command(words))
    }

    /// Moves the calling thread into the host's network. Needs root, or a machine of the test's own.
    pub fn enter_its_network(&self) -> Result<()> {
        let network = std::fs::File::open(format!("/proc/{}/ns/net", self.pid()))?;
        setns(network, CloneFlags::CLONE_NEWNET).context("enter the network of a host")
    }

    /// Does something in the host's network. The sockets that it opens stay there.
    pub fn in_its_network<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| self.enter_its_network().and_then(|()| work()));
            thread.join().expect("the work does not panic")
        })
    }

    /// Replaces the address of a host of a [`Network`].
    pub fn change_address(&self, address: Ipv4Addr) -> Result<()> {
        self.run(&["ip", "-4", "address", "flush", "dev", "eth0"])?;
        self.run(&["ip", "address", "add", &format!("{address}/24"), "dev", "eth0"]).map(drop)
    }

    /// Changes the rules of the host's packet filter.
    pub fn nft(&self, commands: &str) -> Result<()> {
        let nft = tools::find("nft").context("nft is not installed")?;
        self.run(&[&nft.display().to_string(), commands]).map(drop)
    }

    /// A container on this host, connected as Docker does it: it is 172.17.0.2, its packets leave with the host's
    /// address, and these ports of the host lead to it. Needs root, or a machine of the test's own.
    pub fn container(&self, name: &str, published: &[u16]) -> Result<Host> {
        let container = Host::alone(name)?;
        let outside = format!(
            "ip link add docker0 type veth peer name eth0 netns {}
             ip address add 172.17.0.1/16 dev docker0
             ip link set docker0 up
             echo 1 > /proc/sys/net/ipv4/ip_forward",
            container.pid()
        );
        self.run(&["sh", "-ec", &outside])?;
        let inside = "ip address add 172.17.0.2/16 dev eth0
                      ip link set eth0 up
                      ip route add default via 172.17.0.1";
        container.run(&["sh", "-ec", inside])?;
        let ports = published.iter().map(u16::to_string).collect::<Vec<_>>().join(", ");
        self.nft(&format!(
            "add table ip nat
             add chain ip nat incoming {{ type nat hook prerouting priority -100; }}
             add chain ip nat outgoing {{ type nat hook postrouting priority 100; }}
             add rule ip nat incoming iifname eth0 meta l4proto {{ tcp, udp }} th dport {{ {ports} }} dnat to 172.17.0.2
             add rule ip nat outgoing oifname eth0 masquerade"
        ))?;
        Ok(container)
    }

    /// The body that `curl` receives on this host, with status 200.
    pub fn curl(&self, args: &[&str]) -> Result<String> {
        let curl = ["curl", "--noproxy", "*", "--silent", "--show-error", "--fail-with-body"];
        self.run(&[&curl[..], &["--max-time", "20"], args].concat())
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ = self.keeper.kill();
        let _ = self.keeper.wait();
    }
}

/// A bridge and the hosts connected to it.
#[derive(Debug)]
pub struct Network {
    switch: Host,
}

impl Network {
    /// An empty network. Fails if namespaces or bridges are not allowed.
    pub fn new() -> Result<Network> {
        let switch = Host::alone("switch")?;
        switch.run(&["ip", "link", "add", "br0", "type", "bridge"])?;
        switch.run(&["ip", "link", "set", "br0", "up"])?;
        Ok(Network { switch })
    }

    /// A host with an address in the network's /24.
    pub fn host(&self, name: &str, address: Ipv4Addr) -> Result<Host> {
        let mut unshare = Command::new("unshare");
        if !self.switch.as_root {
            let pid = self.switch.keeper.id().to_string();
            unshare = Command::new("nsenter");
            unshare.args(["-t", &pid, "-U", "--preserve-credentials", "unshare"]);
        }
        unshare.arg("-nmu");
        let host = Host::keep(unshare, name, self.switch.as_root)?;
        self.connect(name, host.pid(), address, |words| host.run(words))?;
        Ok(host)
    }

    /// Gives the calling process an address in the network. Only for a test on a machine of its own.
    pub fn connect_this_process(&self, address: Ipv4Addr) -> Result<()> {
        ensure!(crate::own_machine::is_inside(), "this would change the real machine's network");
        self.connect("test", std::process::id(), address, tools::run)
    }

    /// Connects the namespace of a process, in which `run` runs programs, to the bridge.
    fn connect(
        &self,
        name: &str,
        pid: u32,
        address: Ipv4Addr,
        run: impl Fn(&[&str]) -> Result<String>,
    ) -> Result<()> {
        let port = format!("to-{name}");
        let pair = ["ip", "link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns"];
        self.switch.run(&[&pair[..], &[&pid.to_string()]].concat())?;
        self.switch.run(&["ip", "link", "set", &port, "master", "br0", "up"])?;
        run(&["ip", "address", "add", &format!("{address}/24"), "dev", "eth0"])?;
        run(&["ip", "link", "set", "eth0", "up"]).map(drop)
    }
}
