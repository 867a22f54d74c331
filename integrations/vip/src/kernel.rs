//! The kernel datapath: one nftables table translates the first packet of a flow, and conntrack the others.
//!
//! No change of the table affects a flow that exists. That keeps connections through a restart, and it is why the flows
//! of a removed endpoint have to be deleted separately.

mod batch;
mod conntrack;
mod mappings;
mod monitor;
mod rule;
mod table;
#[cfg(test)]
mod tests;
mod withheld;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use nix::sys::socket::SockProtocol;

use self::batch::Batch;
use self::conntrack::Flow;
use self::mappings::Mappings;
pub use self::monitor::Monitor;
use self::withheld::{Route, Withheld};
use super::plan::{Front, Plan, Protocol, Target};
use sinks::netlink::Socket;

/// `NFT_TABLE_MAXNAMELEN` without the final zero.
const MAX_NAME_BYTES: usize = 255;

/// One table of the family `inet`, in the network namespace of the thread that opened it. Dropping it changes nothing.
#[derive(Debug)]
pub struct Kernel {
    socket: Socket,
    table: String,
    /// What the last successful transaction wrote.
    plan: Plan,
    addresses: BTreeSet<IpAddr>,
    /// Whether the table is believed to contain exactly that.
    is_known: bool,
    /// Whether flows may exist that lead to no target.
    needs_sweep: bool,
    /// The fronts that were removed since the last sweep.
    removed: BTreeSet<Front>,
    withheld: Withheld,
    /// What [`Kernel::resolve_mapped_ports`] has found out.
    pub mappings: Mappings,
}

impl Kernel {
    /// Changes nothing. Fails with `PermissionDenied` without `CAP_NET_ADMIN`, and otherwise without nftables.
    pub fn open(table: &str) -> io::Result<Self> {
        if !(1..=MAX_NAME_BYTES).contains(&table.len()) || table.contains('\0') {
            let message = format!("a table name must have 1 to {MAX_NAME_BYTES} non-zero bytes");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        }
        let mut socket = Socket::open(SockProtocol::NetlinkNetFilter)?;
        batch::probe(&mut socket)?;
        Ok(Self {
            socket,
            table: table.to_owned(),
            plan: Plan::new(),
            addresses: BTreeSet::new(),
            is_known: false,
            needs_sweep: false,
            removed: BTreeSet::new(),
            withheld: Withheld::default(),
            mappings: Mappings::default(),
        })
    }

    /// Writes the plan in one transaction; after an error, nothing has changed.
    ///
    /// `addresses` must be local and include those of the fronts: only flows to them are masqueraded, and rejected if
    /// they have no target. The first call, and that after an error or [`Kernel::forget`], replaces the whole table.
    pub fn apply(&mut self, plan: &Plan, addresses: &BTreeSet<IpAddr>) -> io::Result<()> {
        if std::mem::take(&mut self.is_known) {
            self.update(plan, addresses)?;
        } else {
            self.replace(plan, addresses)?;
        }
        self.removed.extend(self.plan.keys().filter(|front| !plan.contains_key(front)));
        self.needs_sweep |= !self.removed.is_empty();
        self.withheld.observe(&self.plan, plan, Instant::now());

        self.plan.clone_from(plan);
        self.addresses.clone_from(addresses);
        self.is_known = true;
        Ok(())
    }

    /// The plan with the containers in place of the mapped ports at this machine's `own` addresses.
    pub fn resolve_mapped_ports(&mut self, plan: &Plan, own: &BTreeSet<IpAddr>) -> Plan {
        self.mappings.follow(&mut self.socket, plan, own, Instant::now());
        self.mappings.translate(plan)
    }

    /// Makes the next [`Kernel::apply`] replace the whole table.
    pub fn forget(&mut self) {
        self.is_known = false;
    }

    /// When a further [`Kernel::sweep`] is needed after one at `now`, even if the plan stays the same.
    pub fn next_sweep(&self, now: Instant) -> Option<Instant> {
        self.withheld.next_due(now)
    }

    /// Deletes the flows that lead to no target of their front, and those that a withheld target has never answered.
    /// Returns their number. It does nothing unless a change can have left such flows.
    pub fn sweep(&mut self, now: Instant) -> io::Result<usize> {
        let silent = self.withheld.take_due(now);
        if !self.needs_sweep && silent.is_empty() {
            return Ok(0);
        }

        let mut valid = HashSet::new();
        for (front, targets) in &self.plan {
            valid.extend(targets.iter().map(|it| Route { front: *front, target: it.address }));
        }

        let is_stale = |&Flow { front, target, is_unanswered, .. }: &Flow| {
            let route = Route { front, target };
            if valid.contains(&route) {
                return is_unanswered && silent.contains(&route);
            }

            self.plan.contains_key(&front)
                || self.addresses.contains(&front.address.ip())
                || (self.removed.contains(&front) && target != front.address)
        };
        let deleted = conntrack::delete(&mut self.socket, is_stale)?;

        self.needs_sweep = false;
        self.removed.clear();
        Ok(deleted)
    }

    /// Deletes the table if it exists.
    pub fn remove(&mut self) -> io::Result<()> {
        self.is_known = false;
        let mut batch = Batch::new(&self.table);
        batch.delete_table();
        batch.commit(&mut self.socket)?;
        self.removed.extend(std::mem::take(&mut self.plan).into_keys());
        self.needs_sweep |= !self.removed.is_empty();
        self.addresses.clear();
        Ok(())
    }

    /// The number of flows by front and target: TCP connections that are not closing, and UDP flows until they expire.
    pub fn flows(&mut self) -> io::Result<BTreeMap<(Front, SocketAddr), u64>> {
        let is_counted = |flow: &Flow| flow.is_open && self.plan.contains_key(&flow.front);
        let mut counts = BTreeMap::new();
        for flow in conntrack::list(&mut self.socket, is_counted)? {
            *counts.entry((flow.front, flow.target)).or_default() += 1;
        }
        Ok(counts)
    }

    /// How many flows each front has led to a target. The numbers survive a replacement of the table.
    pub fn counters(&mut self) -> io::Result<BTreeMap<Front, u64>> {
        let counters = batch::counters(&mut self.socket, &self.table)?.into_iter();
        Ok(counters.filter_map(|(name, count)| Some((table::front_named(&name)?, count))).collect())
    }

    /// Subscribes to changes of the table by other programs. Panics outside of a Tokio runtime.
    pub fn monitor(&self) -> io::Result<Monitor> {
        Monitor::open(&self.table, self.socket.port_id()?)
    }

    fn replace(&mut self, plan: &Plan, addresses: &BTreeSet<IpAddr>) -> io::Result<()> {
        // They also name the fronts of an earlier run. Their loss must not prevent the repair of the table.
        let counters = self.counters().unwrap_or_default();
        let mut batch = Batch::new(&self.table);
        batch.delete_table();
        table::create(&mut batch);
        table::change_addresses(&mut batch, &BTreeSet::new(), addresses);
        for (front, targets) in plan {
            table::add_front(&mut batch, *front, targets, counters.get(front).map_or(0, |n| *n));
        }
        batch.commit(&mut self.socket)?;
        self.removed.extend(counters.keys().filter(|front| !plan.contains_key(front)));
        self.needs_sweep = true;
        Ok(())
    }

    fn update(&mut self, plan: &Plan, addresses: &BTreeSet<IpAddr>) -> io::Result<()> {
        let mut batch = Batch::new(&self.table);
        let mut needs_sweep = false;
        table::change_addresses(&mut batch, &self.addresses, addresses);
        for front in self.plan.keys().filter(|front| !plan.contains_key(front)) {
            table::delete_front(&mut batch, *front);
        }
        for (front, targets) in plan {
            // A UDP client that was refused keeps its untranslated flow for as long as it sends.
            let is_udp = front.protocol == Protocol::Udp;
            match self.plan.get(front) {
                Some(before) if Arc::ptr_eq(before, targets) || before == targets => {}
                Some(before) => {
                    table::change_front(&mut batch, *front, before, targets);
                    let was_refusing = before.iter().all(|target| target.weight == 0);
                    needs_sweep |= loses_target(before, targets) || (is_udp && was_refusing);
                }
                None => {
                    table::add_front(&mut batch, *front, targets, 0);
                    needs_sweep |= is_udp;
                }
            }
        }
        batch.commit(&mut self.socket)?;
        self.needs_sweep |= needs_sweep;
        Ok(())
    }
}

fn loses_target(before: &[Target], after: &[Target]) -> bool {
    let kept: HashSet<SocketAddr> = after.iter().map(|target| target.address).collect();
    before.iter().any(|target| !kept.contains(&target.address))
}

/// The number of a protocol in the IP header.
fn protocol_number(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Tcp => 6,
        Protocol::Udp => 17,
    }
}

const PROTOCOLS: [Protocol; 2] = [Protocol::Tcp, Protocol::Udp];
