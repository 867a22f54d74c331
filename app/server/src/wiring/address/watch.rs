//! Notices that the machine has lost its advertised address, to which clients would still be sent (decision 0070).
//!
//! The node then restarts in place with the address that has replaced it. Without one, a critical check of the node
//! withdraws its instances until the address returns.

use crate::adoption::author;
use crate::process::Process;
use config::{Config, last_address};
use model::{Check, Status};
use rutter_core::{FindingKind, Lifecycle, Registrar, Reporter};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

/// The ID of the check that withdraws the node's instances.
const CHECK: &str = "_node_address";

const PERIOD: Duration = Duration::from_secs(2);

/// The period while the address is missing. It is short, so that the instances return together with the network.
const PERIOD_WHILE_LOST: Duration = Duration::from_millis(250);

/// How long the address may be missing without consequences, as when a link flaps or a DHCP client restarts.
const GRACE: Duration = Duration::from_secs(6);

/// How often a withdrawn node looks for a new address. Each attempt reads the configuration.
const MOVE_INTERVAL: Duration = Duration::from_secs(5);

/// Watches one address for as long as the process advertises it.
pub struct Watch {
    address: IpAddr,
    /// The interface that had the address when it was last seen; `None` if this process has never seen it.
    interface: Option<String>,
    /// Whether an earlier start has withdrawn the node, and the address is still missing.
    starts_withdrawn: bool,
    registrar: Arc<dyn Registrar>,
    process: Arc<Process>,
    finding: Reporter,
}

impl Watch {
    /// Ends a withdrawal whose cause is gone.
    pub async fn new(
        config: &Config,
        registrar: Arc<dyn Registrar>,
        process: Arc<Process>,
    ) -> Watch {
        let address = config.advertise;
        let interface = net::host::interface_of(address).ok().flatten();

        // Without the stored check, an address that the machine lacks is forwarded to it, as behind NAT.
        let starts_withdrawn = interface.is_none()
            && registrar.check(&CHECK.into()).is_some()
            && config.data.as_deref().and_then(last_address::load) == Some(address);

        let finding = Reporter::immediate();
        let watch = Watch { address, interface, starts_withdrawn, registrar, process, finding };
        if !starts_withdrawn {
            watch.end_withdrawal().await;
        }
        watch
    }

    /// Returns when a restart has begun, or if there is nothing to watch.
    pub async fn run(mut self) {
        if self.address.is_loopback() {
            return;
        }

        if self.starts_withdrawn {
            warn!(address = %self.address, "the machine still lacks its advertised address; its instances stay withdrawn");
        } else {
            // The address may appear late at boot. Behind NAT, it never does.
            while self.interface.is_none() && !net::host::routes_to_itself(self.address) {
                sleep(PERIOD).await;
            }
            self.wait_for_loss().await;
        }

        loop {
            match self.move_to_new_address().await {
                Ok(()) => return,
                Err(obstacle) => self.withdraw(&obstacle).await,
            }

            if self.returns_within(MOVE_INTERVAL).await {
                info!(address = %self.address, "the machine has its advertised address again");
                self.wait_for_loss().await;
            }
        }
    }

    fn is_present(&self) -> bool {
        // If the interfaces cannot be listed, as without free descriptors, the address is not known to be lost.
        net::host::routes_to_itself(self.address)
            || !matches!(net::host::interface_of(self.address), Ok(None))
    }

    /// Returns once the address has been missing for [`GRACE`].
    async fn wait_for_loss(&mut self) {
        loop {
            if let Ok(Some(interface)) = net::host::interface_of(self.address) {
                self.interface = Some(interface);
            }

            while self.is_present() {
                self.end_withdrawal().await;
                sleep(PERIOD).await;
            }

            debug!(address = %self.address, "the advertised address is missing");
            if !self.returns_within(GRACE).await {
                return;
            }
        }
    }

    async fn returns_within(&self, limit: Duration) -> bool {
        let deadline = Instant::now() + limit;

        while Instant::now() < deadline {
            sleep(PERIOD_WHILE_LOST).await;
            if self.is_present() {
                return true;
            }
        }
        false
    }

    /// Begins a restart if the next start would advertise the address's replacement.
    async fn move_to_new_address(&self) -> Result<(), Obstacle> {
        let next = self.process.successor.check().await.map_err(Obstacle::CannotRestart)?.advertise;
        if next == self.address {
            return Err(Obstacle::Configured);
        }
        if !net::host::is_worth_keeping(next) {
            return Err(Obstacle::NoAddress);
        }

        // A node keeps its new address for good, so an outage of one network must not move it into another, such as a VPN.
        if net::host::interface_of(next).ok().flatten() != self.interface {
            return Err(Obstacle::OtherInterface(next));
        }

        warn!(from = %self.address, to = %next, "the machine has a new address; restarting to advertise it");
        self.process.restart().await.map_err(|error| Obstacle::CannotRestart(error.into()))
    }

    async fn withdraw(&self, obstacle: &Obstacle) {
        let detail = format!(
            "the machine no longer has the advertised address {}, so its instances are withdrawn: {}",
            self.address,
            obstacle.cause()
        );
        self.finding
            .set([FindingKind::AddressLost.finding(&detail).with_remedy(obstacle.remedy())]);

        if self.registrar.check(&CHECK.into()).is_some() {
            return;
        }
        warn!(address = %self.address, cause = obstacle.cause(), "the machine has lost its advertised address; withdrawing its instances");

        let check = Check {
            id: CHECK.into(),
            name: "Advertised address".into(),
            status: Status::Critical,
            output: format!("The machine no longer has the address {}.", self.address).into(),
            ..Check::default()
        };
        if let Err(error) = self.registrar.register_check(check, None, author()).await {
            warn!(%error, "cannot withdraw the node's instances; retrying");
        }
    }

    async fn end_withdrawal(&self) {
        self.finding.clear();

        if self.registrar.check(&CHECK.into()).is_some()
            && let Err(error) = self.registrar.deregister_check(CHECK.into(), author()).await
        {
            warn!(%error, "cannot end the withdrawal of the node's instances");
        }
    }
}

/// Why a node does not take a new address.
enum Obstacle {
    Configured,
    NoAddress,
    OtherInterface(IpAddr),
    CannotRestart(anyhow::Error),
}

impl Obstacle {
    fn cause(&self) -> String {
        match self {
            Obstacle::Configured => "the configuration sets that address".to_owned(),
            Obstacle::NoAddress => {
                "it has no other address that other machines can reach".to_owned()
            }
            Obstacle::OtherInterface(next) => format!("its address {next} is on another interface"),
            Obstacle::CannotRestart(error) => {
                let error = format!("{error:#}");
                format!(
                    "it cannot restart with another: {}",
                    error.lines().next().unwrap_or_default()
                )
            }
        }
    }

    fn remedy(&self) -> String {
        let alternative = match self {
            Obstacle::Configured => {
                "change advertise_addr or bind_addr, and run `rutter restart` on that node"
                    .to_owned()
            }
            Obstacle::NoAddress => "connect it to a network".to_owned(),
            Obstacle::OtherInterface(next) => {
                format!("run `rutter restart` on that node to advertise {next}")
            }
            Obstacle::CannotRestart(_) => {
                "remove the cause, and run `rutter restart` on that node".to_owned()
            }
        };
        format!("give the machine that address again, or {alternative}")
    }
}
