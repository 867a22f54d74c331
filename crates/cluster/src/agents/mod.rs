//! What a server does for client agents: it sends them the rows that they hold, and executes their requests as it
//! would those of its own clients.
//!
//! | to find | look in |
//! |---|---|
//! | the rows and their changes | `feeds` |
//! | the messages | `wire` |
//! | the other end | `client/` |
//!
//! Decision 0022.

mod feeds;
pub(crate) mod wire;

use crate::backups::ServerBackups;
use crate::membership::Members;
use crate::network::{Handler, Kind};
use crate::writer::Writer;
use bytes::Bytes;
use catalog::format;
use model::SessionId;
use prost::Message;
use seams::{Backups, BoxFuture, CatalogAccess, Membership, ServerRef, WriteError};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use uuid::Uuid;
use wire::{Failure, Operation, Request, Response};

pub(crate) use feeds::{Feeds, HEARTBEAT};

/// Responds to the requests of client agents.
#[derive(Clone)]
pub(crate) struct Agents {
    pub access: CatalogAccess,
    pub writer: Arc<Writer>,
    pub members: Arc<Members>,
    pub feeds: Arc<Feeds>,
    pub signer: Arc<crate::authority::Signer>,
    pub backups: Arc<ServerBackups>,
    pub wan: Arc<crate::sites::pool::ServerWan>,
}

impl Handler for Agents {
    fn answer(&self, _: Kind, request: Bytes) -> BoxFuture<'static, Bytes> {
        let this = self.clone();
        Box::pin(async move {
            let failed = |failure| Response { failure: Some(failure), ..Response::default() };
            this.execute(request).await.unwrap_or_else(failed).encode_to_vec().into()
        })
    }
}

impl Agents {
    /// The changes, with what the follower needs to know about datacenters.
    async fn follow(&self, follow: wire::Follow) -> Result<Response, Failure> {
        let changes = self.feeds.follow(follow).await?;
        let clock = &self.members.clock;
        let (clock_ms, log_clock_ms) =
            (Some(clock.time_of_day().0), clock.is_known().then(|| clock.now().0));
        Ok(Response { pool: self.wan.version.load(Relaxed), clock_ms, log_clock_ms, ..changes })
    }

    async fn execute(&self, request: Bytes) -> Result<Response, Failure> {
        let Request { operation, enforces_acls } = Request::decode(request).unwrap_or_default();
        if !enforces_acls && self.access.reader.view().acl_settings().is_some() {
            let text = "the cluster has ACLs, which this agent cannot enforce; upgrade it";
            return Err(Failure::new(wire::Cause::Unsupported, text));
        }
        match operation.ok_or_else(Failure::too_new)? {
            Operation::Follow(follow) => self.follow(follow).await,
            Operation::Sites(request) => {
                self.wan.execute(request.operation.ok_or_else(Failure::too_new)?).await
            }
            Operation::NextPage(agent) => self.feeds.next_page(agent).await,
            Operation::Write(write) => {
                let committed = self.writer.relay(write.entry, write.is_repeated).await?;
                let bytes = format::encode_outcome(&committed.outcome);
                Ok(Response { index: committed.index.0, bytes, ..Response::default() })
            }
            Operation::Renew(id) => {
                let id = SessionId::from_slice(&id).map_err(|_| Failure::too_new())?;
                let renewed: Result<_, WriteError> = self.access.sessions.renew(id).await;
                // An agent that has the session's last change has its row. No row has the index 0.
                let index = renewed?.map_or(0, |row| row.modified.0);
                Ok(Response { index, ..Response::default() })
            }
            Operation::Save(save) => {
                let backup = self.backups.save(save.is_stale).await?;
                let index = backup.index.0;
                self.backups.pages.keep(save.id, backup);
                Ok(Response { index, ..Response::default() })
            }
            Operation::NextSaved(id) => {
                let piece = self.backups.pages.next(id).await?;
                let (has_more, bytes) = (piece.is_some(), piece.unwrap_or_default());
                Ok(Response { has_more, bytes, ..Response::default() })
            }
            Operation::AdmitBackup(origin) => {
                let origin = Uuid::from_slice(&origin).map_err(|_| Failure::too_new())?;
                self.backups.admit(origin).await?;
                Ok(Response::default())
            }
            Operation::ListServers(()) => {
                let servers = self.members.servers_at_leader().await?;
                let servers = servers.into_iter().map(Into::into).collect();
                Ok(Response { servers, ..Response::default() })
            }
            Operation::ListConditions(()) => {
                let bytes = crate::conditions::encode(self.members.conditions().await);
                Ok(Response { bytes, ..Response::default() })
            }
            Operation::Authority(request) => {
                let signed =
                    self.signer.for_agent(request.operation.ok_or_else(Failure::too_new)?).await?;
                Ok(Response { bytes: signed.encode_to_vec().into(), ..Response::default() })
            }
            Operation::ReadAutopilot(is_stale) => {
                let (configuration, index) = self.members.autopilot(is_stale).await?;
                let bytes = format::encode_autopilot(&configuration).into();
                Ok(Response { index: index.0, bytes, ..Response::default() })
            }
            Operation::RemoveServer(server) => {
                let server = Option::<ServerRef>::from(server).ok_or_else(Failure::too_new)?;
                self.members.remove_server(server).await?;
                Ok(Response::default())
            }
            Operation::TransferLeadership(to) => {
                self.members.transfer_leadership(to.into()).await?;
                Ok(Response::default())
            }
        }
    }
}
