//! Rules of a packet filter that last as long as a value.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use blackbox::netns::Host;
use blackbox::tools::run;

/// A table of nftables. Each has a name of its own, so that the end of one mishap does not end another.
#[must_use]
pub struct Firewall<'h> {
    /// `None` for the test's own host.
    host: Option<&'h Host>,
    table: String,
}

impl<'h> Firewall<'h> {
    /// Applies one rule to the packets that arrive at a machine, and one to the packets that leave it.
    pub fn on(host: &'h Host, incoming: &str, outgoing: &str) -> Result<Firewall<'h>> {
        Firewall::install(Some(host), incoming, outgoing)
    }

    /// Applies a rule to the packets that arrive at the host of the orchestrators and of the site's DNS server.
    pub fn on_shared_host(incoming: &str) -> Result<Firewall<'h>> {
        Firewall::install(None, incoming, "accept")
    }

    fn install(host: Option<&'h Host>, incoming: &str, outgoing: &str) -> Result<Firewall<'h>> {
        static TABLES: AtomicUsize = AtomicUsize::new(0);
        let table = format!("mishap{}", TABLES.fetch_add(1, Ordering::Relaxed));

        let firewall = Firewall { host, table };
        firewall.nft(&format!(
            "table ip {} {{
               chain input {{ type filter hook input priority 0; iifname eth0 {incoming}; }}
               chain output {{ type filter hook postrouting priority 0; oifname eth0 {outgoing}; }}
             }}",
            firewall.table
        ))?;
        Ok(firewall)
    }

    fn nft(&self, commands: &str) -> Result<()> {
        match self.host {
            Some(host) => host.nft(commands),
            None => run(&["nft", commands]).map(drop),
        }
    }
}

impl Drop for Firewall<'_> {
    fn drop(&mut self) {
        // A rule that stayed would make the product look broken, so the day must not go on.
        let delete = format!("add table ip {0}; delete table ip {0}", self.table);
        self.nft(&delete).expect("a table can be deleted");
    }
}
