//! Keeps the servers of a Kubernetes StatefulSet from creating more than one cluster.
//!
//! All Pods share one `bootstrap_expect`, and `kubectl scale` does not update it. With a value of 1, each new Pod would
//! create a cluster of its own. So only Pod 0 may bootstrap, and without data it first waits for all Pods that the
//! headless Service lists. If any of those Pods belongs to a cluster, Pod 0 joins that cluster instead.

use super::flags::variable;
use anyhow::{Context, ensure};
use config::{Config, Inputs};
use std::collections::BTreeSet;
use std::net::{IpAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

/// Holds the DNS name of the headless Service. Unlike a flag or a key, a variable does not stop an older image.
const SERVICE_VARIABLE: &str = "RUTTER_HEADLESS_SERVICE";

/// How long DNS may take to list a new Pod. CoreDNS usually caches the previous answer for up to 30 s.
const LISTING_TIMEOUT: Duration = Duration::from_secs(120);

/// The pause between two lookups.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);

/// Overrides `bootstrap_expect` if this server is a Pod of a StatefulSet. Blocks for up to [`LISTING_TIMEOUT`].
pub fn restrict_bootstrap(inputs: &mut Inputs) -> anyhow::Result<()> {
    let Some(service) = variable(SERVICE_VARIABLE) else { return Ok(()) };
    let config = inputs.load()?.config;

    if let Some(count) = servers_to_expect(&config, &service)? {
        inputs.fragments.push(format!("bootstrap = false\nbootstrap_expect = {count}"));
    }
    Ok(())
}

/// The `bootstrap_expect` of this Pod; `None` if the configured value stands.
fn servers_to_expect(config: &Config, service: &str) -> anyhow::Result<Option<usize>> {
    let Some(data) = &config.data else { return Ok(None) };
    let Some(ordinal) = ordinal(config.node.name.as_str()) else { return Ok(None) };

    if ordinal > 0 {
        return Ok(Some(0));
    }
    if !cluster::lacks_catalog(data) {
        return Ok(None);
    }

    Ok(match config.members.expect {
        cluster::Expect::Unknown => None,
        cluster::Expect::Alone => Some(wait_until_listed(service)?),
        // This server waits for others in any case, so slow DNS need not delay its start.
        cluster::Expect::Servers(configured) => {
            count_pods(service).ok().filter(|listed| *listed > configured as usize)
        }
    })
}

/// The number at the end of a Pod's name.
fn ordinal(pod: &str) -> Option<u32> {
    pod.rsplit_once('-')?.1.parse().ok()
}

/// Waits until the Service lists this Pod, and returns the number of its Pods.
fn wait_until_listed(service: &str) -> anyhow::Result<usize> {
    let deadline = Instant::now() + LISTING_TIMEOUT;

    let mut listed = count_pods(service);
    if listed.is_err() {
        eprintln!("==> Waiting until {service} lists this Pod");
    }
    while listed.is_err() && Instant::now() < deadline {
        std::thread::sleep(LOOKUP_INTERVAL);
        listed = count_pods(service);
    }

    listed.with_context(|| {
        format!(
            "no cluster was created, because other servers may exist. Check the cluster's DNS, and that \
             {SERVICE_VARIABLE} names the headless Service of this Pod; it is {service}"
        )
    })
}

/// Counts the Pods of the Service. An answer without this Pod is an error, because it is outdated.
fn count_pods(service: &str) -> anyhow::Result<usize> {
    let own = net::host::addresses().context("cannot list the addresses of this Pod")?;
    let listed: BTreeSet<IpAddr> = (service, 0).to_socket_addrs()?.map(|it| it.ip()).collect();
    ensure!(own.iter().any(|address| listed.contains(address)), "DNS lists only {listed:?}");

    // A dual-stack Service lists each Pod once for each address family.
    let ipv4 = listed.iter().filter(|address| address.is_ipv4()).count();
    Ok(ipv4.max(listed.len() - ipv4))
}
