//! The mishaps. To add one, copy a file of this directory and list it in [`ALL`].
//!
//! A mishap reads from top to bottom: it begins a [`Trouble`], causes it, lets time pass, and repairs it. Whatever it
//! holds is released when it returns, in reverse order, so the trouble ends last.

mod bad_template;
mod clock_step;
mod cut;
mod cut_datacenters;
mod cut_from_orchestrators;
mod cut_from_servers;
mod delete_dns_token;
mod delete_service_token;
mod disk_full;
mod disk_read_only;
mod disk_rolled_back;
mod disk_wiped;
mod disks_slow;
mod drain;
mod failing_instance;
mod gossip_closed;
mod kill_agent;
mod kill_all_servers;
mod kill_secondary;
mod kill_server;
mod lose_machine;
mod lose_rack;
mod maintenance;
mod mislabelled_instance;
mod namesake;
mod new_address;
mod new_marathon_leader;
mod only_task_crashes;
mod orchestrator_down;
mod orchestrator_hangs;
mod pause;
mod rebuild_primary;
mod rebuild_secondary;
mod recover;
mod reinstall;
mod reload;
mod removal;
mod replace_all_servers;
mod replace_server;
mod restore;
mod rotate_gossip_key;
mod rotate_root;
mod rotate_secondary_root;
mod site_dns_down;
mod stop;
mod stuck_check;
mod stuck_port;
mod switch_routes;
mod takeover;
mod weight;

use std::time::Duration;

use anyhow::Result;
use blackbox::wait::let_pass;

use crate::cast::{Node, Protection};
use crate::chronicle::{Instruction, Order, Trouble};
use crate::diary::{Diary, Lasting};
use crate::dice::Dice;
use crate::judge::TROUBLED_BOUND;
use crate::site::{Firewall, Site};
use crate::stage::Stage;
use crate::world::World;

/// Processes, networks, disks, operations, the load balancer, orchestrators and datacenters, in this order.
pub static ALL: &[&Mishap] = &[
    &kill_server::MISHAP,
    &kill_agent::MISHAP,
    &stop::MISHAP,
    &pause::MISHAP,
    &reload::MISHAP,
    &takeover::MISHAP,
    &kill_all_servers::MISHAP,
    &lose_machine::MISHAP,
    &lose_rack::MISHAP,
    &cut::MISHAP,
    &gossip_closed::MISHAP,
    &cut_from_servers::MISHAP,
    &cut_from_orchestrators::MISHAP,
    &site_dns_down::MISHAP,
    &new_address::MISHAP,
    &disk_full::MISHAP,
    &disk_read_only::MISHAP,
    &disk_wiped::MISHAP,
    &disk_rolled_back::MISHAP,
    &disks_slow::MISHAP,
    &restore::MISHAP,
    &recover::MISHAP,
    &replace_server::MISHAP,
    &replace_all_servers::MISHAP,
    &reinstall::MISHAP,
    &namesake::MISHAP,
    &removal::MISHAP,
    &rotate_root::MISHAP,
    &rotate_gossip_key::MISHAP,
    &delete_dns_token::MISHAP,
    &delete_service_token::MISHAP,
    &clock_step::MISHAP,
    &drain::MISHAP,
    &maintenance::MISHAP,
    &weight::MISHAP,
    &bad_template::MISHAP,
    &mislabelled_instance::MISHAP,
    &switch_routes::MISHAP,
    &failing_instance::MISHAP,
    &orchestrator_down::MISHAP,
    &orchestrator_hangs::MISHAP,
    &new_marathon_leader::MISHAP,
    &stuck_check::MISHAP,
    &stuck_port::MISHAP,
    &only_task_crashes::MISHAP,
    &cut_datacenters::MISHAP,
    &kill_secondary::MISHAP,
    &rotate_secondary_root::MISHAP,
    &rebuild_secondary::MISHAP,
    &rebuild_primary::MISHAP,
];

/// Longer than the judge's bound, so that the cluster must cope with a trouble while it lasts.
const LONG_HOLD: Duration = TROUBLED_BOUND.saturating_add(Duration::from_secs(8));

/// Something that goes wrong.
#[derive(Debug)]
pub struct Mishap {
    /// Its name on the command line.
    pub name: &'static str,
    /// An error means that the cluster kept refusing a step.
    pub(crate) befall: fn(&mut Scene) -> Result<()>,
    needs_protection: bool,
    pub(crate) needs_secondary: bool,
    /// The names of the mishaps that no planned day combines with it.
    excluded: &'static [&'static str],
    /// Whether the operator tries it again after all other mishaps, if the cluster has refused it.
    pub(crate) is_repeatable: bool,
}

impl Mishap {
    const fn new(name: &'static str, befall: fn(&mut Scene) -> Result<()>) -> Mishap {
        Mishap {
            name,
            befall,
            needs_protection: false,
            needs_secondary: false,
            excluded: &[],
            is_repeatable: false,
        }
    }

    /// A mishap that concerns tokens, certificates or the gossip key.
    const fn with_protection(name: &'static str, befall: fn(&mut Scene) -> Result<()>) -> Mishap {
        Mishap { needs_protection: true, ..Mishap::new(name, befall) }
    }

    const fn with_secondary(self) -> Mishap {
        Mishap { needs_secondary: true, ..self }
    }

    const fn never_with(self, excluded: &'static [&'static str]) -> Mishap {
        Mishap { excluded, ..self }
    }

    /// Whether a planned day may have both mishaps.
    pub(crate) fn can_meet(&self, other: &Mishap) -> bool {
        self.name != other.name
            && !self.excluded.contains(&other.name)
            && !other.excluded.contains(&self.name)
    }

    const fn repeatable(self) -> Mishap {
        Mishap { is_repeatable: true, ..self }
    }

    /// Finds a mishap. The error lists all names.
    pub fn named(name: &str) -> Result<&'static Mishap, String> {
        let found = ALL.iter().copied().find(|mishap| mishap.name == name);
        let names = || Vec::from_iter(ALL.iter().map(|mishap| mishap.name)).join(", ");

        found.ok_or_else(|| format!("there is no such mishap; these exist: {}", names()))
    }

    pub(crate) fn can_befall(&self, protection: Protection) -> bool {
        // The backup of such a cluster lacks its keys, so the rebuilt cluster would be a stranger to dc2.
        if self.name == rebuild_primary::MISHAP.name && protection == Protection::OperatorSecure {
            return false;
        }

        // The machines of other clusters come without an invitation.
        if [removal::MISHAP.name, namesake::MISHAP.name].contains(&self.name) {
            return protection == Protection::Init;
        }

        !self.needs_protection || protection != Protection::None
    }
}

/// What one mishap works with.
pub(crate) struct Scene {
    site: &'static Site,
    world: &'static World,
    diary: &'static Diary,
    dice: Dice,
    /// The only server that loses data today. A cluster promises nothing after it has lost the data of a majority.
    unlucky_server: Node,
    /// The only worker that may die for good today, so that the applications can move to the other worker.
    unlucky_worker: Node,
}

impl Scene {
    pub(crate) fn new(stage: Stage, seed: u64, mishap: &str) -> Scene {
        let Stage { site, world, diary } = stage;
        let unlucky_server = Dice::new(seed, "unlucky server").pick(&Node::SERVERS);
        let unlucky_worker = Dice::new(seed, "unlucky worker").pick(&Node::WORKERS);

        Scene { site, world, diary, dice: Dice::new(seed, mishap), unlucky_server, unlucky_worker }
    }

    /// The time from the morning to the start of the mishap. It decides the order of a day's mishaps.
    pub(crate) fn delay(&mut self) -> Duration {
        self.dice.seconds(1..9)
    }

    fn stage(&self) -> Stage {
        Stage { site: self.site, world: self.world, diary: self.diary }
    }

    fn begin(&self, trouble: Trouble) -> Lasting<'static> {
        self.diary.begin(trouble)
    }

    fn hold(&self) {
        let_pass(LONG_HOLD);
    }

    /// Lets a machine die with everything on it.
    fn lose_for_good(&self, node: Node) -> Result<()> {
        let machine = self.site.machine(node);
        if machine.is_lost() {
            return Ok(());
        }
        self.diary.begin_for_good(Trouble::Lost(node));

        // The network goes first, because a machine that loses power does not close its connections.
        std::mem::forget(Firewall::on(&machine.host, "drop", "drop")?);
        std::mem::forget(machine.kill()?);

        self.world.lose_machine_for_good(node)
    }

    /// Gives an instruction, holds it, and revokes it. Each command gets a working server, and is retried until it succeeds.
    fn instruct(
        &self,
        instruction: Instruction,
        give: impl FnMut(Node) -> Result<String>,
        revoke: impl FnMut(Node) -> Result<String>,
    ) -> Result<()> {
        let mut order =
            Order { instruction, first_try: self.diary.now(), in_force: None, revoked: None };

        let given = self.site.persist(&format!("{instruction:?}"), give);
        if given.is_ok() {
            let confirmed = self.diary.now();
            self.diary.note(format!("{instruction:?} is in force"));
            self.hold();
            order.in_force = Some(self.diary.since(confirmed));
        }

        let revoked = self.site.persist(&format!("the end of {instruction:?}"), revoke);
        if revoked.is_ok() {
            self.diary.note(format!("{instruction:?} is revoked"));
            order.revoked = Some(self.diary.now());
        }

        self.diary.chronicle().orders.push(order);
        given.and(revoked).map(drop)
    }

    /// A brief trouble ends before the others have noticed it, and while the other mishaps of the day last.
    fn hold_briefly_or_long(&mut self) {
        match self.dice.one_in(2) {
            true => let_pass(self.dice.seconds(1..12)),
            false => self.hold(),
        }
    }

    fn server_that_may_lose_data(&self) -> Node {
        self.unlucky_server
    }

    fn server_that_keeps_its_data(&self) -> Node {
        Node::SERVERS[(self.unlucky_server as usize + 1) % Node::SERVERS.len()]
    }

    fn worker_that_survives(&self) -> Node {
        if self.unlucky_worker == Node::A1 { Node::A2 } else { Node::A1 }
    }

    fn node_that_may_lose_data(&mut self) -> Node {
        match self.dice.one_in(2) {
            true => self.unlucky_server,
            false => self.dice.pick(&Node::AGENTS),
        }
    }
}
