//! HTTPS for routes. The judges are Pebble, and curl, which verifies each chain.

mod failures;
mod orders;
mod page;
mod shop;
mod uploads;

use super::cluster::Cluster;
use anyhow::{Context, Result};
use blackbox::expect::contains;
use blackbox::pebble::{Pebble, Settings};
use blackbox::tools::run;
use std::net::Ipv4Addr;
use std::path::Path;

/// The last number of the CA's address.
const CA: u8 = 8;

fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, number)
}

/// Runs curl for a URL whose host leads to this load balancer, with this root as the only one.
fn curl(balancer: u8, root: &Path, url: &str, flags: &[&str]) -> Result<String> {
    let root = root.to_string_lossy();
    let target = format!("::{}:", address(balancer));
    let common = ["curl", "-fsS", "--noproxy", "*", "--max-time", "60", "--fail-early"];

    run(&[&common[..], &["--cacert", &root, "--connect-to", &target, url], flags].concat())
}

/// The serial number of the certificate that a load balancer presents for a host, if it is valid.
fn serial(balancer: u8, root: &Path, host: &str) -> Result<String> {
    let report = curl(balancer, root, &format!("https://{host}/"), &["--write-out", "%{certs}"])?;
    let serial = report.lines().find_map(|line| line.strip_prefix("Serial Number:"));

    Ok(serial.with_context(|| format!("no serial number in {report}"))?.to_owned())
}

impl Cluster {
    /// Runs a command of the operator that must succeed.
    fn operate(&self, line: &str) -> Result<String> {
        let outcome = self.server.outcome(line)?;

        contains(&outcome, &["status: 0"])?;
        Ok(outcome)
    }

    /// Starts a CA whose names lead to the load balancer 5, and sets the cluster up for it.
    fn with_ca(&self, lifetime_seconds: u64) -> Result<Pebble> {
        let settings = Settings { lifetime_seconds, ..Settings::for_sites_at(address(5)) };
        let pebble = self.site.pebble(CA, settings)?;

        self.set_up_ca(&pebble.flags())?;
        Ok(pebble)
    }

    fn set_up_ca(&self, flags: &str) -> Result<()> {
        let line = format!("route acme -email=ops@shop.example -agree-tos {flags}");

        self.operate(&line).map(drop)
    }
}
