//! Rebuilds a datacenter that has lost all its servers, as `backups.md` describes.

use std::time::Duration;

use anyhow::Result;
use blackbox::wait::{let_pass, until_at_ease};

use super::secondary::LONG_PERSISTENCE;
use super::{Outage, RETRY_PAUSE, Site};
use crate::cast::{Node, Protection};

/// The time that the operator takes to fetch the backup, while the other datacenter can meet the empty one.
const EMPTY_TIME: Duration = Duration::from_secs(10);

impl Site {
    /// Rebuilds dc1. `outages` keep its servers down, in their order.
    pub fn rebuild_primary(&self, outages: Vec<Outage<'_>>) -> Result<()> {
        if self.protection == Protection::Init {
            for (server, outage) in Node::SERVERS.into_iter().zip(outages) {
                if server == Node::S1 {
                    self.init_from_backup(server, &outage, &self.backup())?;
                } else {
                    outage.reinstall()?;
                    self.prepare_new_node(server)?;
                }
            }
        } else {
            outages.iter().try_for_each(Outage::reinstall)?;
            drop(outages);
            self.restore_empty_primary()?;
        }

        Node::SERVERS.into_iter().try_for_each(|server| self.wait_for_vote(server))?;
        Node::AGENTS.into_iter().try_for_each(|agent| self.wait_for_return(agent))
    }

    fn restore_empty_primary(&self) -> Result<()> {
        let token = if self.protection == Protection::None {
            String::new()
        } else {
            self.bootstrap_acls()?
        };
        let_pass(EMPTY_TIME);

        let restore = ["snapshot", "restore", "-force", &self.backup()];
        self.persist("the restore of dc1", |server| {
            // A try whose outcome was unknown may have replaced the new token by the backup's.
            self.machine(server)
                .rutter(&token, &restore)
                .or_else(|_| self.rutter(server, &restore))
                .map(drop)
        })
    }

    /// Rebuilds dc2, whose server is kept down by `outage`.
    pub fn rebuild_secondary(&self, outage: Outage<'_>) -> Result<()> {
        let backup = self.secondary_backup();

        if self.invites_secondary() {
            self.init_from_backup(Node::T1, &outage, &backup)?;
            drop(outage);
        } else {
            outage.reinstall()?;
            drop(outage);

            let_pass(EMPTY_TIME);
            self.operate_secondary(&["snapshot", "restore", "-force", &backup])?;

            // `backups.md`: a snapshot without a secret lacks the CA's key. In dc1, the operator follows that advice later.
            if self.protection == Protection::AutoEncrypt {
                self.operate_secondary(&[
                    "connect",
                    "ca",
                    "rotate",
                    "-force-without-cross-signing",
                ])?;
            }
        }

        self.wait_for_return(Node::B1)
    }

    fn init_from_backup(&self, server: Node, outage: &Outage<'_>, backup: &str) -> Result<()> {
        let machine = self.machine(server);
        let secret = machine.file("recovery.secret");
        std::fs::copy(machine.data().join("recovery.secret"), &secret)?;

        outage.reinstall()?;
        machine.set_up(&["init", "-restore", backup, "-secret-file", &secret.to_string_lossy()])
    }

    /// Waits until a client agent has found the new servers, which it must do by itself.
    fn wait_for_return(&self, agent: Node) -> Result<()> {
        until_at_ease(&format!("the return of {agent}"), LONG_PERSISTENCE, RETRY_PAUSE, || {
            if self.machine(agent).is_lost() {
                return Ok(());
            }
            self.get(agent, "/v1/catalog/nodes?consistent").map(drop)
        })
    }
}
