//! `rutter entrypoint ARGUMENT…`: the entry point of the container image, which has no shell for a script.
//!
//! Flags without a command are those of `agent`. An agent gets the image's defaults, and reads the variables of
//! Consul's image. So do `init` and `join`, which keep their node in the volume. Other commands run unchanged.

use super::flags::variable;
use anyhow::Context;
use config::{Config, Inputs, Raw};
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// The first argument that selects this mode.
pub const WORD: &str = "entrypoint";

/// The variable that the image sets for all its processes.
const MARKER: &str = "RUTTER_IN_IMAGE";

/// Where users mount a volume.
pub const DATA: &str = "/consul/data";

/// The default of `-dir`. The volume itself is open to all users, so that `--user` works.
pub const NODE: &str = "/consul/data/node";

const CONFIGURATION: &str = "/consul/config";

/// Flags that are meant for the program, not for an agent.
const OWN_FLAGS: [&str; 6] = ["-h", "-help", "--help", "-v", "-version", "--version"];

/// The command line without [`WORD`], and with `agent` if it names no command.
pub fn command_line(mut arguments: Vec<OsString>) -> Vec<OsString> {
    arguments.remove(1);
    if arguments.get(1).is_some_and(|first| first == "consul" || first == "rutter") {
        arguments.remove(1);
    }
    let first = arguments.get(1).map(|first| first.to_string_lossy());
    if first.is_none_or(|first| first.starts_with('-') && !OWN_FLAGS.contains(&&*first)) {
        arguments.insert(1, "agent".into());
    }
    arguments
}

/// Whether this process runs in the image, whatever has started it.
pub fn has_marker() -> bool {
    variable(MARKER).is_some()
}

/// Adds the image's defaults and the variables to the inputs of an agent.
pub fn prepare(inputs: &mut Inputs) -> anyhow::Result<()> {
    add_configuration(&mut inputs.paths);
    add_settings(inputs)?;
    inputs.defaults.data_dir = Some(DATA.into());

    let mut own = net::host::addresses().context("the addresses of this container")?;
    own.push(inputs.load()?.config.advertise);
    let resolv_conf = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    inputs.defaults.recursors = Some(recursors(&resolv_conf, &own));
    Ok(())
}

/// Puts the image's directory for configuration files first, unless it has a place already.
pub fn add_configuration(paths: &mut Vec<PathBuf>) {
    let directory = PathBuf::from(CONFIGURATION);

    if directory.is_dir() && !paths.contains(&directory) {
        paths.insert(0, directory);
    }
}

/// Adds the variables, and the image's addresses and ports.
pub fn add_settings(inputs: &mut Inputs) -> anyhow::Result<()> {
    inputs.local_config = variable("CONSUL_LOCAL_CONFIG");
    let Raw { bind_addr, client_addr, .. } = &mut inputs.flags;
    for (name, flag) in
        [("CONSUL_BIND_INTERFACE", bind_addr), ("CONSUL_CLIENT_INTERFACE", client_addr)]
    {
        if flag.is_some() {
            continue;
        }
        let Some(interface) = variable(name) else { continue };

        let address =
            net::host::interface_address(&interface).context("the interfaces of this container")?;
        let address = address
            .with_context(|| format!("{name}: no interface {interface:?} has an IPv4 address"))?;
        *flag = Some(address.to_string());
    }

    inputs.defaults.client_addr = Some("0.0.0.0".to_owned());
    inputs.defaults.ports.dns = Some(53);
    Ok(())
}

/// A warning if the agent's data would be removed with the container.
pub fn without_volume(config: &Config) -> Option<String> {
    let data = config.data.as_ref()?;
    // The directory may not exist yet.
    let existing =
        std::path::absolute(data).ok()?.ancestors().find_map(|above| above.canonicalize().ok())?;
    let mounts = std::fs::read_to_string("/proc/self/mounts").ok()?;
    let data = data.display();
    (!is_on_volume(&existing, &mounts)).then(|| {
        format!("{data} is on no volume, so all data is lost when this container is removed; add -v NAME:{data}")
    })
}

fn is_on_volume(path: &Path, mounts: &str) -> bool {
    let mut points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    points.any(|point| point != "/" && path.starts_with(point.replace("\\040", " ")))
}

/// The name servers of a `resolv.conf` that are not at one of our own addresses.
fn recursors(resolv_conf: &str, own: &[IpAddr]) -> Vec<String> {
    let servers = net::ResolvConf::parse(resolv_conf).servers.into_iter();
    servers.filter(|server| !own.contains(server)).map(|server| server.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_without_a_command_are_those_of_an_agent() {
        for (typed, expected) in [
            ("", "agent"),
            ("-server -bootstrap", "agent -server -bootstrap"),
            ("agent -dev", "agent -dev"),
            ("consul agent -dev", "agent -dev"),
            ("rutter members", "members"),
            ("kv get -recurse", "kv get -recurse"),
            ("--version", "--version"),
        ] {
            let words = ["consul", WORD].into_iter().chain(typed.split_whitespace());
            let line = command_line(words.map(OsString::from).collect());
            assert_eq!(line[1..].join(" ".as_ref() as &std::ffi::OsStr), expected, "{typed}");
        }
    }

    #[test]
    fn recursors_are_the_name_servers_at_other_addresses() {
        let file = "# nameserver 1.1.1.1\nsearch a\nnameserver 10.0.0.1\nnameserver\t127.0.0.11 # x\n\
                    nameserver fe80::1%eth0\nnameserver fd00::1\nnameserver\n";
        assert_eq!(recursors(file, &[[10, 0, 0, 1].into()]), ["127.0.0.11", "fd00::1"]);
    }

    #[test]
    fn a_volume_is_a_mount_at_or_above_the_directory() {
        for (point, expected) in [
            ("/consul/my\\040data", true),
            ("/consul", true),
            ("/consul/my", false),
            ("/consul/config", false),
        ] {
            let mounts = format!("overlay / overlay rw 0 0\n/dev/sda {point} ext4 rw 0 0\n");
            assert_eq!(is_on_volume(Path::new("/consul/my data"), &mounts), expected, "{point}");
        }
    }
}
