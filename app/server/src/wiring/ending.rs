//! Why an agent ends, and what it tells its clients and its cluster before.

use super::restart::{self, Starter};
use super::{Role, Running};
use crate::process::Process;
use client::signals;
use config::Config;
use futures_util::future::join_all;
use rutter_core::{Credential, LEAVE_LIMIT, Lifecycle};
use std::time::Duration;
use supervisor::Supervision;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;
use tracing::{debug, info, warn};

/// How long the parts may take to stop before the process ends in any case.
const END_LIMIT: Duration = Duration::from_secs(5);

/// How long running HTTP requests, and then DNS queries, may take before a restart. New clients wait meanwhile.
const DRAIN_LIMIT: Duration = Duration::from_secs(3);

/// How long a leader tries to hand over its role.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(2);

/// For how many seconds the other members wait for a node that restarts.
const RESTART_GRACE_S: u8 = 30;

/// How an agent ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// It stays a member, and the others find out by themselves if it does not return.
    Stop,
    /// It leaves the cluster.
    Leave,
    /// It stays a member, but its instances are withdrawn at once.
    Withdraw,
    /// Another process takes over.
    Restart(Starter),
}

/// The signals of an agent. None is missed from their creation on.
pub struct Signals {
    pub stop: signals::Stop,
    reload: signals::Reload,
    restart: Signal,
}

impl Signals {
    pub fn listen() -> std::io::Result<Signals> {
        let stop = signals::Stop::listen()?;
        signals::survive_others()?;

        let restart = signal(SignalKind::from_raw(restart::SIGNAL))?;
        Ok(Signals { stop, reload: signals::Reload::listen()?, restart })
    }
}

impl Running {
    /// Handles reloads until something ends the agent.
    pub(super) async fn wait_for_end(
        &self,
        config: &Config,
        process: &Process,
        signals: &mut Signals,
        supervision: &Supervision,
    ) -> anyhow::Result<Ending> {
        loop {
            tokio::select! {
                signal = signals.stop.next() => {
                    info!(signal, "stopping");
                    return Ok(ending_at(signal, config, process));
                }
                _ = signals.restart.recv() => {
                    // A service manager waits for this process to end, and accepts no refusal.
                    if process.manager.holds_sockets() {
                        return Ok(Ending::Restart(Starter::Manager));
                    }

                    // A refusal is logged.
                    drop(process.restart().await);
                }
                // Also under a service manager, which would make the clients wait for its delay between two starts.
                () = process.restarting() => return Ok(Ending::Restart(Starter::Itself)),
                // The request has already made this node leave its cluster.
                () = process.leaving() => {
                    info!("leaving");
                    return Ok(Ending::Stop);
                }
                // The reload logs its own result.
                () = signals.reload.next() => drop(process.reload().await),
                error = self.cluster.fatal() => return Err(error.into()),
                error = self.agent.fatal() => return Err(error.into()),
                failure = supervision.fatal() => return Err(failure.into()),
            }
        }
    }

    /// Ends all parts. Each step has a time limit.
    pub(super) async fn end(mut self, ending: Ending, process: &Process) {
        if matches!(ending, Ending::Restart(_)) {
            info!("restarting");
            self.finish_requests(process).await;
        }

        let stopping = async {
            process.stop_followers().await;

            match ending {
                Ending::Stop => {}
                Ending::Leave => {
                    info!("leaving the cluster");
                    // Otherwise the others see this node as failed.
                    let _ = timeout(LEAVE_LIMIT, self.cluster.membership().leave()).await;
                }
                Ending::Withdraw => {
                    info!("the machine shuts down, withdrawing its instances");
                    announce_downtime(&self.cluster, 0).await;
                }
                Ending::Restart(_) => self.agent.prepare_restart().await,
            }

            self.stop().await;
        };

        if timeout(END_LIMIT + LEAVE_LIMIT, stopping).await.is_err() {
            warn!("the end took too long and was cut short");
        }
    }

    /// Answers all requests that this process has accepted, and leaves the others to the next process.
    async fn finish_requests(&mut self, process: &Process) {
        // While the others wait for this node at its old address, they serve that address and take the new one for a clone's.
        let grace_s = if process.is_moving() { 0 } else { RESTART_GRACE_S };

        // These steps take the longest, and no client waits for them.
        let _ = tokio::join!(
            announce_downtime(&self.cluster, grace_s),
            self.http.end_keep_alive(),
            timeout(END_LIMIT, process.stop_watches()),
        );

        if timeout(DRAIN_LIMIT, self.http.drain()).await.is_err() {
            warn!("the restart interrupts HTTP requests that take too long");
        }

        // DNS comes last, because resolvers are less patient.
        if timeout(DRAIN_LIMIT, self.dns.drain()).await.is_err() {
            warn!("the restart interrupts DNS queries that take too long");
        }
    }

    async fn stop(self) {
        // The end of the cluster must not count as joining it.
        drop(self.joining);
        drop(self.tasks);
        drop(self.snapshots);

        self.http.shutdown().await;
        self.dns.shutdown();
        self.agent.shutdown().await;
        self.cluster.shutdown().await;
    }
}

fn ending_at(signal: &str, config: &Config, process: &Process) -> Ending {
    let is_shutdown = process.manager.take_shutdown_notice();

    if config.members.leaves_on(signal) {
        Ending::Leave
    } else if is_shutdown {
        Ending::Withdraw
    } else {
        Ending::Stop
    }
}

/// Hands over the leader's role, and tells the other members how long to wait for this node.
async fn announce_downtime(cluster: &Role, grace_s: u8) {
    if cluster.access().reader.leadership().is_leader {
        let membership = cluster.membership();
        let result =
            timeout(HAND_OVER_LIMIT, membership.transfer_leadership(Credential::OWN, None)).await;
        debug!(?result, "tried to hand over the leader's role");
    }

    let pools = cluster.gossip_pools();
    join_all(pools.iter().map(|pool| pool.announce_downtime(grace_s))).await;
}
