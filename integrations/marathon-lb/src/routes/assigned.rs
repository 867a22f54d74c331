//! Ports for apps that have none: those with an address for each task, up to Marathon 1.4.
//!
//! Several routers choose the same ones, and the same as Marathon-LB, as long as no two apps want one.

use super::super::labels::Ignored;
use super::claims::Holders;
use super::plan::Plan;
use crate::Options;
use sha1::{Digest, Sha1};

/// How many ports are tried before the first free one is taken.
const TRIES: u32 = 50;

/// Chooses the missing ports of an app. If all are taken, it is reached only by host and app id.
pub fn assign(plan: &mut Plan<'_>, holders: &Holders, options: &Options) {
    let (first, last) = options.ip_per_task_ports;
    let mut own = Vec::new();
    let identities = plan.definition.port_identities();

    for port in plan.ports.iter_mut().filter(|port| port.needs_port()) {
        let index = port.route.index;
        let endpoint = plan.app.tasks.iter().find_map(|task| task.address(&identities, index));
        let Some(endpoint) = endpoint else { continue };
        let address = port.route.claimed_address();
        let is_free =
            |port: &u16| !own.contains(port) && holders.is_free(&plan.app.id, *port, address);
        let is_full = !(first..=last).any(|port| is_free(&port));
        let tries = (0..TRIES).map(|time| {
            let text = format!("{}-{}-{time}", plan.app.id, endpoint.port());
            let [a, b, c, d, ..]: [u8; 20] = Sha1::digest(text.as_bytes()).into();
            let count = u32::from(last - first) + 1;
            first
                + u16::try_from(u32::from_be_bytes([a, b, c, d]) % count).expect("below the count")
        });
        let chosen = if is_full { None } else { tries.chain(first..=last).find(is_free) };
        if let Some(chosen) = chosen {
            port.route.port = chosen;
            own.push(chosen);
        } else {
            let message =
                format!("port {index}: all ports from {first} to {last} belong to other apps");
            plan.ignored.push(Ignored::Pointless(message));
        }
    }
    plan.ports.retain(|port| port.route.is_http || !port.needs_port());
    plan.finish();
}
