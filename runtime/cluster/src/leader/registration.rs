//! Writes the catalog rows of the gossip members. `member_sync` computes which rows should exist.
//!
//! The leader writes the rows of all members. Other members publish only a part of their node's row by gossip, and
//! correct the rest themselves.

use super::member_sync::{Agent, SyncState, fail};
use super::own_node::{self, OwnNode};
use super::renamed::FormerName;
use super::{CHECKS_AT_ONCE, RENAMED_AT_ONCE, Runner};
use crate::member_rows::{ServerRow, agent_rows, has_predecessor};
use catalog::acl::Change;
use catalog::unconfirmed::Doubt;
use catalog::{Command, View};
use futures_util::future::join_all;
use model::acl::Kind;
use model::{NodeName, Tenant};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

/// How many client agents are registered concurrently, so that their log entries share one sync to disk.
const AGENTS_AT_ONCE: usize = 64;

impl Runner {
    /// Makes the catalog match the members. Failed nodes come first, because it is urgent that their services become
    /// critical. An error means that a write has failed.
    pub(super) async fn follow_members(&self, state: &mut SyncState) -> Result<(), ()> {
        let view = self.access.reader.view();
        // The view of a server is complete, so these lookups cannot fail.
        let expected = self.member_sync.expected(&view, state, Instant::now()).unwrap_or_default();

        for names in expected.failed.chunks(CHECKS_AT_ONCE) {
            self.write(names.iter().map(fail).collect()).await?;
            for node in names {
                info!(%node, "member unreachable, its services are critical");
            }
        }

        // A member whose rows are refused, for example on a full disk, must not hold up the others.
        let mut done = Ok(());

        for server in &expected.alive {
            done = done.and(self.register(server).await);
        }

        for name in expected.gone {
            done = done.and(self.remove(name, Doubt::MachineGone).await);
        }

        for agents in expected.agents.chunks(AGENTS_AT_ONCE) {
            let registered = join_all(agents.iter().map(|agent| self.register_agent(agent))).await;
            done = registered.into_iter().fold(done, Result::and);
        }

        done
    }

    /// Registers a client agent under its present name, and removes the rows under its former name.
    async fn register_agent(&self, Agent { node, former, liveness }: &Agent) -> Result<(), ()> {
        if let Some(former) = former {
            self.remove(former.clone(), Doubt::AgentReturned).await?;
            info!(node = %node.name, %former, "node renamed");
        }

        if has_predecessor(node, &self.access.reader.view()) == Ok(true) {
            self.free_name(&node.name).await?;
            self.remove(node.name.clone(), Doubt::MachineGone).await?;
            info!(node = %node.name, "a new machine has the name of a former one, and starts without its instances");
        }

        if liveness.is_some() {
            self.doubt_instances_on(&node.name, Doubt::AgentReturned).await?;
        }

        let view = self.access.reader.view();
        let commands = agent_rows(node, liveness.as_ref(), &view).unwrap_or_default();
        drop(view);
        self.write(commands).await?;

        let silent_since = liveness.as_ref().and_then(model::Check::silent_since);
        match silent_since {
            Some(_) => {
                warn!(node = %node.name, "member gossips, but reaches no server; its results are old")
            }
            None => info!(node = %node.name, "member alive"),
        }
        Ok(())
    }

    /// Lets the next machine with a name get a certificate for it, unless the cluster has ACLs.
    ///
    /// Without ACLs, whoever can gossip can also run `force-leave`, so waiting for an operator protects nothing. With
    /// ACLs, the new machine proves its right to the name with a token for the node.
    async fn free_name(&self, node: &NodeName) -> Result<(), ()> {
        let view = self.access.reader.view();
        let is_enrolled = view.acl(Tenant::DEFAULT).enrolment(node.as_str()).is_some();
        if !is_enrolled || view.acl_settings().is_some() {
            return Ok(());
        }

        let removal = Change::Remove(Kind::Enrolment.key(node.as_str()));
        self.write(vec![Command::Acl(removal.into())]).await
    }

    /// Registers a server under its present name, and removes its former names.
    async fn register(&self, server: &ServerRow) -> Result<(), ()> {
        let view = self.access.reader.view();
        if has_predecessor(&server.node, &view) == Ok(true) {
            // Another machine had this name. Its instances are removed, but its sessions must survive, as when a backup
            // is restored onto new servers.
            self.remove_instances(&FormerName(server.node.name.clone()), &view).await?;
            self.doubt_instances_on(&server.node.name, Doubt::MachineGone).await?;
        } else {
            self.doubt_instances_on(&server.node.name, Doubt::AgentReturned).await?;
        }

        let is_former = |node: &_| self.member_sync.is_former_name(server, node);
        let former = FormerName::all(&view, is_former).unwrap_or_default();
        let mut commands = Vec::new();
        for name in &former {
            self.doubt_instances_on(name.as_name(), Doubt::AgentReturned).await?;
            self.remove_registrations(name, &view).await?;
            commands.extend(name.own_rows());
            commands.extend(name.node(Some(server), &view).unwrap_or_default());
        }

        let registration = server.registration(&view);
        let is_new = !registration.is_empty();
        commands.extend(registration);
        if !commands.is_empty() {
            self.write(commands).await?;
        }

        for name in &former {
            info!(node = %server.node.name, former = %name.as_name(), "node renamed");
        }
        if is_new {
            info!(node = %server.node.name, "member alive");
        }
        if is_new && server.node.name == self.member_sync.own.node.name {
            // When the program runs as `consul`, this adds the line `Synced service 'consul'`, which scripts wait for.
            info!(service = "consul", "service synced");
        }
        Ok(())
    }

    /// Removes a node that has left, with everything that its agent registered.
    async fn remove(&self, node: NodeName, doubt: Doubt) -> Result<(), ()> {
        // The instances of sources stay on the node, and its liveness check will no longer withhold them.
        self.doubt_instances_on(&node, doubt).await?;

        let name = FormerName(node);
        let view = self.access.reader.view();
        self.remove_registrations(&name, &view).await?;

        let mut commands = Vec::from(name.own_rows());
        commands.extend(name.node(None, &view).unwrap_or_default());
        self.write(commands).await?;

        info!(node = %name.as_name(), "member gone, its rows are removed");
        Ok(())
    }

    /// Ends the sessions of a name, and then removes its instances.
    async fn remove_registrations(&self, name: &FormerName, view: &View) -> Result<(), ()> {
        for commands in name.sessions(view).unwrap_or_default().chunks(RENAMED_AT_ONCE) {
            self.write(commands.to_vec()).await?;
        }

        self.remove_instances(name, view).await
    }

    /// Removes the rows that the agent and the node-local sources registered under this name. Each removal is written
    /// as the owner of the rows.
    async fn remove_instances(&self, name: &FormerName, view: &View) -> Result<(), ()> {
        for (owner, commands) in name.registrations(view).unwrap_or_default() {
            for commands in commands.chunks(RENAMED_AT_ONCE) {
                self.write_as(owner.clone(), commands.to_vec()).await?;
            }
        }
        Ok(())
    }

    /// Runs while another server leads, and never returns. The leader registers this node with what gossip carries, and
    /// this function adds the rest of the row. The server reports itself as ready once it is registered.
    pub(super) async fn follow(&self) {
        if let Some(log) = &self.member_sync.log {
            log.caught_up().await;
        }

        let (state, mut own) = watch::channel(OwnNode::default());
        let ready = async {
            // The sender lives as long as this future.
            let _ = own.wait_for(|own| own.registered.is_some()).await;
            self.ready.send_replace(true);
        };

        tokio::join!(
            own_node::follow(&self.access, self.member_sync.own_node.subscribe(), &state),
            ready
        );
    }

    /// Runs on the leader, and rewrites its node row whenever a reload of the configuration changes the row.
    pub(super) async fn follow_reloads(&self) {
        let mut own = self.member_sync.own_node.subscribe();
        while own.changed().await.is_ok() {
            while self.register(&self.member_sync.own_row()).await.is_err() {
                tokio::time::sleep(super::RETRY).await;
            }
        }
    }
}
