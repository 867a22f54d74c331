//! The local proxy of `-proxy`, through which programs reach other services at fixed ports and names.
//!
//! `proxy.hcl` is written once, and then belongs to its user. It needs no token (decision 0092).

use super::installation::Installation;
use super::place::Place;
use super::systemd;
use crate::output;
use catalog::vip::LOOPBACK_RANGE;
use config::Loaded;
use integration::sink_review::KERNEL_MARKER;
use std::fs;
use std::path::Path;

pub const FILE: &str = "proxy.hcl";

/// The drop-in that lets the system service change nftables and routes.
pub const DROP_IN: &str = "proxy.conf";

const DROP_IN_TEXT: &str = "# From -proxy of `rutter init` or `rutter join`, for virtual IPs.
[Service]
AmbientCapabilities=CAP_NET_ADMIN
";

/// The number of `CAP_NET_ADMIN` in `linux/capability.h`.
const CAP_NET_ADMIN: u32 = 12;

/// The line that opens the service ports.
const OPENS_PORTS: &str = "service_ports = true";

/// That line on a machine with a load balancer, which opens the same ports on loopback.
const LEAVES_PORTS: &str = "service_ports = false # HAProxy opens them on this machine.";

/// Drafts the proxy's file, unless the machine already has a sink for virtual IPs.
pub fn draft(installation: &mut Installation, loaded: &Loaded) {
    if installation.place.config().join(FILE).exists() {
        return;
    }

    if let Some(sink) = loaded.own.sinks.iter().find(|sink| sink.factory.kind == "vip") {
        output::eprint(&format!(
            "Warning: this machine keeps its sink \"vip\" {:?} in place of a new proxy. That sink opens the service \
             ports if it has `service_ports = true`.",
            sink.name
        ));
        return;
    }

    let has_load_balancer = loaded.own.sinks.iter().any(|sink| sink.factory.kind == "haproxy");
    let ports = if has_load_balancer { LEAVES_PORTS } else { OPENS_PORTS };
    installation.files.insert(FILE, text(ports, may_change_network()));
}

/// Leaves the service ports to a load balancer that is added to a machine with a proxy.
pub fn yield_ports(installation: &mut Installation) {
    let Ok(text) = fs::read_to_string(installation.place.config().join(FILE)) else { return };

    installation.files.insert(FILE, without_ports(&text));
}

/// Lets a proxy open the service ports again, because the load balancer is gone.
pub fn take_back_ports(place: &Place) -> anyhow::Result<()> {
    match fs::read_to_string(place.config().join(FILE)) {
        Ok(text) if text.contains(LEAVES_PORTS) => {
            place.write_config(FILE, &text.replace(LEAVES_PORTS, OPENS_PORTS))
        }
        _ => Ok(()),
    }
}

fn without_ports(text: &str) -> String {
    let mut edited = String::new();

    for line in text.split_inclusive('\n') {
        // Earlier versions aligned the line with others.
        if line.split_whitespace().eq(OPENS_PORTS.split(' ')) {
            edited += &line.replace(line.trim(), LEAVES_PORTS);
        } else {
            edited += line;
        }
    }
    edited
}

/// Gives the system service the capability that a newly drafted proxy needs.
pub fn prepare(installation: &Installation) -> anyhow::Result<()> {
    let is_new =
        installation.files.contains_key(FILE) && !installation.place.config().join(FILE).exists();

    if is_new && may_change_network() && installation.place == Place::Service {
        systemd::write_drop_in(DROP_IN, DROP_IN_TEXT)?;
    }
    Ok(())
}

/// The block of a proxy whose file the user has deleted, if that proxy may have left virtual IPs in the kernel.
pub fn deleted_block(place: &Place, data: &Path) -> Option<String> {
    let is_deleted = data.join(KERNEL_MARKER).exists() && !place.config().join(FILE).exists();

    is_deleted.then(|| text(OPENS_PORTS, true))
}

fn text(ports: &str, is_privileged: bool) -> String {
    let mut range = String::new();
    if !is_privileged {
        range = format!(
            "
  # Addresses outside of this range need the capability CAP_NET_ADMIN.
  range = \"{LOOPBACK_RANGE}\"
"
        );
    }

    format!(
        "# From -proxy of `rutter init` or `rutter join`. Programs on this machine reach each service at 127.0.0.1 and its
# -service-port, and at its named virtual IP. Edit this file, and run `rutter reload`. Joining again keeps your edits.

sink \"vip\" \"proxy\" {{
  {ports}
{range}}}
"
    )
}

/// Whether this process has `CAP_NET_ADMIN`, which root lacks in most containers.
fn may_change_network() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let effective = effective.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok());

    effective.is_some_and(|bits| bits & (1 << CAP_NET_ADMIN) != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxy_of_any_version_leaves_its_ports_to_a_new_load_balancer() {
        for written in [OPENS_PORTS, "service_ports        = true", LEAVES_PORTS] {
            assert_eq!(without_ports(&text(written, false)), text(LEAVES_PORTS, false));
        }
    }
}
