//! Finds out what keeps this machine's systemd-resolved from forwarding zones, so that the advice names the step that is
//! missing. Distributions differ: RHEL 8 has an old version, and Amazon Linux turns the stub listener off.

use super::machine::{self, read};
use super::setup::Resolver;
use crate::setup::systemd_version;
use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// The first version that accepts a name server with a port.
const MIN_VERSION: u32 = 246;

/// Older versions never reach an interface's name server at `::1`, and unlike for IPv4, no route changes that.
const MIN_VERSION_FOR_IPV6: u32 = 251;

const STUB_FILE: &str = "/run/systemd/resolve/stub-resolv.conf";

/// The directories of the configuration. A file hides the files of the same name in the directories before it.
const DIRECTORIES: [&str; 5] =
    ["/lib/systemd", "/usr/lib/systemd", "/usr/local/lib/systemd", "/run/systemd", "/etc/systemd"];

/// Why programs cannot resolve the zones through systemd-resolved. It is displayed as the steps that remove it.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum Obstacle {
    #[error(
        "Install and start systemd-resolved {MIN_VERSION} or later, and link /etc/resolv.conf to {STUB_FILE}."
    )]
    Missing,
    #[error(
        "Use dnsmasq, alone or with `dns=dnsmasq` in NetworkManager.conf. systemd-resolved {version} is too \
         old: it cannot forward to a port before version {MIN_VERSION}."
    )]
    TooOld { version: u32 },
    #[error(
        "Put 127.0.0.1 first in the agent's `addresses.dns`, and restart the agent. systemd-resolved {version} \
         cannot forward a zone to ::1."
    )]
    TooOldForIpv6 { version: u32 },
    #[error("Turn on the stub listener of systemd-resolved, which DNSStubListener in {} turns off:\n      \
         mkdir -p /etc/systemd/resolved.conf.d\n      \
         printf '[Resolve]\\nDNSStubListener=yes\\n' > /etc/systemd/resolved.conf.d/zz-stub-listener.conf\n      \
         systemctl restart systemd-resolved\n      \
         ln -sf {STUB_FILE} /etc/resolv.conf", file.display())]
    StubTurnedOff { file: PathBuf },
    #[error("Start systemd-resolved, and link /etc/resolv.conf to {STUB_FILE}.")]
    Stopped,
    /// The stub listener is on, but has not got its port.
    #[error(
        "Free port 53 of 127.0.0.53, restart systemd-resolved, and link /etc/resolv.conf to {STUB_FILE}. \
         systemd-resolved runs without its stub listener; `journalctl -u systemd-resolved` says why."
    )]
    StubFailed,
    #[error("Link /etc/resolv.conf to {STUB_FILE}; systemd-resolved runs already.")]
    NotLinked,
}

/// The first obstacle between this machine's programs and the agent; `None` if systemd-resolved can be used.
pub fn obstacle(agent: SocketAddr) -> Option<Obstacle> {
    let Ok(banner) = machine::run("resolvectl", &["--version"]) else {
        return Some(Obstacle::Missing);
    };
    match systemd_version(&banner) {
        Some(version) if version < MIN_VERSION => return Some(Obstacle::TooOld { version }),
        Some(version) if version < MIN_VERSION_FOR_IPV6 && agent.ip() == Ipv6Addr::LOCALHOST => {
            return Some(Obstacle::TooOldForIpv6 { version });
        }
        _ => {}
    }

    if let Some(file) = file_that_turns_stub_off(&DIRECTORIES.map(Path::new)) {
        return Some(Obstacle::StubTurnedOff { file });
    }
    if !machine::is_active(Resolver::SystemdResolved) {
        return Some(Obstacle::Stopped);
    }
    if machine::name_server() == machine::RESOLVED_STUB {
        return None;
    }

    // Without a stub listener, systemd-resolved puts the upstream servers into this file.
    if machine::name_servers(STUB_FILE).contains(&machine::RESOLVED_STUB.into()) {
        Some(Obstacle::NotLinked)
    } else {
        Some(Obstacle::StubFailed)
    }
}

/// The file with the setting `DNSStubListener` that is in effect, if that setting closes the stub's UDP port.
fn file_that_turns_stub_off(directories: &[&Path]) -> Option<PathBuf> {
    for file in configuration_files(directories).into_iter().rev() {
        let text = read(&file);
        let mut settings = text.lines().filter_map(|line| line.split_once('='));
        let Some((_, value)) = settings.rfind(|(key, _)| key.trim() == "DNSStubListener") else {
            continue;
        };

        let value = value.trim().to_lowercase();
        let is_off = matches!(value.as_str(), "no" | "n" | "false" | "f" | "off" | "0" | "tcp");
        return is_off.then_some(file);
    }
    None
}

/// The main file and the drop-ins, in the order in which systemd-resolved reads them.
fn configuration_files(directories: &[&Path]) -> Vec<PathBuf> {
    let mut drop_ins = BTreeMap::new();
    for directory in directories {
        for entry in fs::read_dir(directory.join("resolved.conf.d")).into_iter().flatten().flatten()
        {
            drop_ins.insert(entry.file_name(), entry.path());
        }
    }
    drop_ins.retain(|_, file| file.extension().is_some_and(|extension| extension == "conf"));

    let mut main_files = directories.iter().map(|directory| directory.join("resolved.conf"));
    main_files.rfind(|file| file.exists()).into_iter().chain(drop_ins.into_values()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_setting_of_the_stub_listener_decides() {
        const VENDOR: &str = "usr/resolved.conf.d/off.conf";
        const MAIN: &str = "etc/resolved.conf";
        const OFF: (&str, &str) = (VENDOR, "DNSStubListener=no");

        for (files, expected) in [
            (vec![(MAIN, "#DNSStubListener=no\nDNSStubListenerExtra=0")], None),
            (vec![(MAIN, "DNSStubListener=yes\nDNSStubListener = False")], Some(MAIN)),
            (vec![(MAIN, "DNSStubListener=tcp")], Some(MAIN)),
            (vec![(MAIN, "DNSStubListener=yes"), OFF], Some(VENDOR)),
            (vec![OFF, ("etc/resolved.conf.d/a.conf", "DNSStubListener=yes")], Some(VENDOR)),
            (vec![OFF, ("etc/resolved.conf.d/z.conf~", "DNSStubListener=yes")], Some(VENDOR)),
            (vec![OFF, ("etc/resolved.conf.d/z.conf", "DNSStubListener=udp")], None),
            (vec![OFF, ("etc/resolved.conf.d/off.conf", "")], None),
        ] {
            let root = tempfile::tempdir().unwrap();
            let root = root.path();
            for (name, text) in &files {
                let file = root.join(name);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, text).unwrap();
            }

            let found = file_that_turns_stub_off(&[&root.join("usr"), &root.join("etc")]);

            assert_eq!(found, expected.map(|name| root.join(name)), "{files:?}");
        }
    }
}
