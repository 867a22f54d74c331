//! Executes the request of an agent that `permissions` has let pass.

use super::findings::Activity;
use super::sender::Sender;
use super::{Agents, enrolment, relay, writes};
use crate::authority::remove_foreign_names;
use crate::backups::Coverage;
use crate::backups::restoring::Destination;
use crate::protocol::agents::{
    Cause, Follow, Forwarded, Header, Operation, Relayed, Response, RpcFailure, Save, Write,
};
use crate::protocol::authority::{Operation as AuthorityOperation, Signing};
use crate::protocol::backups::{BackupOrigin, Envelope};
use crate::protocol::federation::Operation as FederationOperation;
use crate::protocol::findings::{MAX_REPORT_BYTES, decode, encode};
use bytes::Bytes;
use catalog::acl::{Access, Change, Resource};
use catalog::copies::{self, MAX_COPIED};
use catalog::{Claim, Command, Entry, Outcome, Reply, View, format};
use model::acl::{Kind, Secret};
use model::{Author, Folded, Index, Origin, Owner, SessionId, Tenant, Timestamp};
use prost::Message;
use rutter_core::{
    ApiResponse, Backup, Committed, Consistency, Credential, Denied, Proposal, SaveRequest,
    ServerRef, WriteError,
};
use std::sync::atomic::Ordering::Relaxed;
use tracing::debug;
use uuid::Uuid;

/// The agent's permissions are checked first, so the server then acts with its own.
const OWN: Credential = Credential::OWN;

impl Agents {
    /// Executes one operation. `failovers` holds the tokens of the prepared queries that fail over to this datacenter.
    /// It is empty unless a server of another datacenter has relayed the request.
    pub(super) async fn execute(
        &self,
        sender: &Sender,
        operation: Operation,
        failovers: Relayed,
    ) -> Result<Response, RpcFailure> {
        let roster = &self.liveness.roster;
        let _attending = match &operation {
            _ if sender.is_relayed || sender.is_server => None,
            Operation::Follow(follow) => roster.attend(&sender.peer, follow.vouched),
            Operation::NextPage(_) => roster.attend(&sender.peer, None),
            _ => None,
        };

        match operation {
            Operation::Follow(follow) => self.follow(sender, follow, failovers).await,
            Operation::NextPage(agent) => self.feeds.next_page(agent).await,
            Operation::Write(write) | Operation::UncheckedWrite(write) => {
                self.write(sender, write).await
            }
            Operation::Renew(id) => self.renew(sender, &id).await,
            Operation::Lease(request) => {
                self.on_lease(sender, request.operation.ok_or_else(RpcFailure::too_new)?).await
            }
            Operation::Forward(request) => self.forward(sender, request).await,
            Operation::Datacenters(request) => {
                self.for_federation(request.operation.ok_or_else(RpcFailure::too_new)?).await
            }
            Operation::Authority(request) => {
                self.for_authority(sender, request.operation.ok_or_else(RpcFailure::too_new)?).await
            }
            Operation::ReleaseName(()) => self.release_name(sender).await,
            Operation::Save(save) => self.begin_backup(save).await,
            Operation::NextSaved(id) => self.next_page_of_backup(id).await,
            Operation::AdmitBackup(origin) => self.admit_backup(&origin).await,
            Operation::SecretReplacedAt(()) => {
                let clock_ms = self.backups.secret.replaced_at().await.map(|time| time.0);
                Ok(Response { clock_ms, ..Response::default() })
            }
            Operation::OpenBackup(envelope) => self.open_backup(envelope).await,
            Operation::KeepBackupKeys(keys) => {
                self.backups.keep_backup_keys(OWN, keys).await?;
                Ok(Response::default())
            }
            Operation::KeepsAccess(backup) => self.keeps_access(backup).await,
            Operation::ListServers(()) => {
                let servers = self.membership.servers_at_leader(OWN).await?;
                let servers = servers.into_iter().map(Into::into).collect();
                Ok(Response { servers, ..Response::default() })
            }
            Operation::ListFindings(()) => Ok(self.list_findings(sender).await),
            Operation::ReportFindings(report) => self.accept_findings(sender, report),
            Operation::ReadZones(request) => self.read_zones(sender, request),
            Operation::DeliverSites(request) => self.deliver_sites(sender, request).await,
            Operation::ReadAutopilot(is_stale) => {
                let (configuration, index) = self.membership.autopilot(OWN, is_stale).await?;
                let bytes = format::encode_autopilot(&configuration).into();
                Ok(Response { index: index.0, bytes, ..Response::default() })
            }
            Operation::RemoveServer(server) => {
                let server = Option::<ServerRef>::from(server).ok_or_else(RpcFailure::too_new)?;
                self.membership.remove_server(OWN, server).await?;
                Ok(Response::default())
            }
            Operation::TransferLeadership(to) => {
                self.membership.transfer_leadership(OWN, to.into()).await?;
                Ok(Response::default())
            }
        }
    }

    /// Responds with the findings of all servers, without the details that the sender's tokens may not read.
    async fn list_findings(&self, sender: &Sender) -> Response {
        let mut findings = self.membership.findings(OWN).await;

        let view = self.access.reader.view();
        for finding in &mut findings {
            finding.redact(
                |node| sender.require(&view, Resource::Agent, node, Access::Read).is_ok(),
                |service| sender.require(&view, Resource::Service, service, Access::Read).is_ok(),
            );
        }

        Response { bytes: encode(findings), ..Response::default() }
    }

    /// Replaces the findings of an agent that has proved its name.
    fn accept_findings(&self, sender: &Sender, report: Bytes) -> Result<Response, RpcFailure> {
        if sender.node(&self.access.reader.view()).is_none() {
            let text = "only a registered agent of this datacenter may report findings";
            return Err(Denied::Agent(text.to_owned()).into());
        }
        if report.len() > MAX_REPORT_BYTES {
            return Err(WriteError::TooLarge { size: report.len(), limit: MAX_REPORT_BYTES }.into());
        }

        self.findings.accept(&sender.name, decode(report));
        Ok(Response::default())
    }

    /// Begins a backup, whose chunks the agent then requests by the ID that it has chosen.
    async fn begin_backup(&self, save: Save) -> Result<Response, RpcFailure> {
        let secret = save.secret.and_then(|mut it| it.secrets.pop()).map(|it| Secret(it.into()));
        let request = SaveRequest { credential: OWN, is_stale: save.is_stale, secret };
        let coverage = if save.reads_encrypted { Coverage::Everything } else { Coverage::KeysOnly };
        let backup = self.backups.begin(request, coverage).await?;

        let index = backup.index.0;
        self.backups.pages.keep(save.id, backup);
        Ok(Response { index, ..Response::default() })
    }

    async fn next_page_of_backup(&self, id: u64) -> Result<Response, RpcFailure> {
        let chunk = self.backups.pages.next(id).await?;

        let has_more = chunk.is_some();
        Ok(Response { has_more, bytes: chunk.unwrap_or_default(), ..Response::default() })
    }

    async fn admit_backup(&self, origin: &[u8]) -> Result<Response, RpcFailure> {
        let origin = Uuid::from_slice(origin).map_err(|_| RpcFailure::too_new())?;
        Ok(Response::admitting(self.backups.admit(origin).await?))
    }

    async fn open_backup(&self, envelope: Envelope) -> Result<Response, RpcFailure> {
        let key = self.backups.open_envelope(OWN, envelope).await?;
        Ok(Response { bytes: key.0.to_vec().into(), ..Response::default() })
    }

    async fn keeps_access(&self, backup: BackupOrigin) -> Result<Response, RpcFailure> {
        let origin = Uuid::from_slice(&backup.cluster).map_err(|_| RpcFailure::too_new())?;

        let keeps_access = self.backups.keeps_access(OWN, origin, Index(backup.index)).await?;
        Ok(Response { keeps_access, ..Response::default() })
    }

    /// Responds with the changes, this server's clocks, and the version of its pool of datacenters.
    async fn follow(
        &self,
        sender: &Sender,
        follow: Follow,
        failovers: Relayed,
    ) -> Result<Response, RpcFailure> {
        let changes =
            self.feeds.follow(sender, follow, failovers).await.inspect_err(|failure| {
                debug!(node = sender.name, error = failure.text, "feed request failed");
            })?;

        let clock = &self.clock;
        let clock_ms = Some(clock.time_of_day().0);
        let log_clock_ms = clock.is_known().then(|| clock.now().0);
        Ok(Response { pool: self.wan.version.load(Relaxed), clock_ms, log_clock_ms, ..changes })
    }

    /// Authorizes and commits an agent's write. The response omits the rows that the agent may not read.
    async fn write(&self, sender: &Sender, write: Write) -> Result<Response, RpcFailure> {
        let unreadable = |error| WriteError::Unsupported(format!("write not understood: {error}"));
        let mut entry = format::decode_entry(&write.entry).map_err(unreadable)?;
        let authorized = self.decide(|view| writes::authorize(view, sender, &mut entry)).await;
        let view = self.access.reader.view();

        let mut committed = match authorized {
            Ok(()) => self.relay_write(&view, entry, write.is_repeated).await?,
            Err(mut failure) => {
                // This may be the retry of a committed write that has removed the very row or token that allowed it.
                // The agent then gets the recorded outcome.
                let Some(outcome) = entry.request.and_then(|key| view.outcome_of(&key)) else {
                    // A source writes with a token of its own. `respond` reports only refusals of the agent's token to
                    // operators, so this refusal is reported here.
                    if failure.denied().is_some() && entry.owner.is_source() {
                        let cause = writes::refusal_with_advice(&view, sender, &failure);
                        self.findings.refused(sender, Activity::Write, &cause);
                    }
                    if entry.owner.as_agent().is_some() {
                        failure.text =
                            writes::refusal_of_registration(&view, sender, &entry, &failure);
                    }
                    return Err(failure);
                };
                Committed { index: view.index(), outcome: outcome.clone() }
            }
        };

        writes::hide_rows(&view, sender, &mut committed.outcome);
        Ok(Response {
            index: committed.index.0,
            bytes: format::encode_outcome(&committed.outcome),
            ..Response::default()
        })
    }

    /// Passes an authorized write to the leader, unless it exceeds the rate limit of the HTTP API.
    async fn relay_write(
        &self,
        view: &View,
        mut entry: Entry,
        is_repeated: bool,
    ) -> Result<Committed, WriteError> {
        // A retry is exempt, because its first attempt may have been applied. So are writes that do not come from the
        // HTTP API, because the results of health checks must not be dropped.
        let is_limited = !is_repeated && entry.author.origin == Origin::Http;
        if is_limited && self.api.get().is_some_and(|api| !api.admits_write()) {
            return Err(WriteError::Busy);
        }

        // The agent may not hold the instances that the write concerns. It has checked its own registrations in full.
        // A retry is checked too: if its first attempt was applied, it adds nothing and passes.
        if entry.author.origin == Origin::Http && entry.claim == Claim::Explicit {
            copies::admit_write(view, entry.tenant, &entry.commands, &|_| true)
                .map_err(|error| WriteError::TooLarge { size: error.size, limit: MAX_COPIED })?;
        }

        // An agent must not move the time of the log, at which tokens expire.
        let latest = self.clock.now().max(Timestamp(view.time().0 + 1));
        entry.first_tried = Some(entry.first_tried.unwrap_or(entry.time).min(latest));
        self.writer.relay(entry, is_repeated).await
    }

    /// Renews a session. The response has the index of the session's last change, which the agent
    /// must reach to have its row, or 0 if the session does not exist.
    async fn renew(&self, sender: &Sender, id: &[u8]) -> Result<Response, RpcFailure> {
        let id = SessionId::from_slice(id).map_err(|_| RpcFailure::too_new())?;

        let node_in =
            |view: &View| Some(view.session(Tenant::DEFAULT, id).ok()?.value?.node.clone());
        let mut node = node_in(&self.access.reader.view());
        if node.is_none() {
            // The session may be newer than this server's view.
            let view = self.access.reader.current(Consistency::Default).await;
            let view = view.map_err(|_| WriteError::NoLeader)?;
            node = node_in(&view);
        }
        let Some(node) = node else { return Ok(Response::default()) };

        self.decide(|view| sender.require(view, Resource::Session, node.as_str(), Access::Write))
            .await?;
        let index = self.access.sessions.renew(OWN, id).await?.map_or(0, |row| row.modified.0);
        Ok(Response { index, ..Response::default() })
    }

    /// Executes a request of the HTTP API. The rest of a long response is paged like a backup.
    async fn forward(&self, sender: &Sender, request: Forwarded) -> Result<Response, RpcFailure> {
        let Some(api) = self.api.get() else {
            return Err(RpcFailure::new(Cause::Unavailable, "the server is starting"));
        };

        let id = request.id;
        let ApiResponse { status, headers, body: bytes, rest } =
            api.send(request.read(sender.peer.address)).await?;

        let index = self.access.reader.view().index();
        let has_more = rest.is_some();
        if let Some(chunks) = rest {
            self.backups.pages.keep(id, Backup { index, chunks });
        }

        let status = status.into();
        let headers = Header::all(headers);
        Ok(Response { index: index.0, bytes, has_more, status, headers, ..Response::default() })
    }

    async fn for_federation(
        &self,
        mut operation: FederationOperation,
    ) -> Result<Response, RpcFailure> {
        if let FederationOperation::Relay(request) = &mut operation {
            relay::mark(&self.access.reader.view(), request)?;
        }
        self.wan.execute(operation).await
    }

    /// Executes a request to the certificate authority. A node's certificate may enrol its name.
    async fn for_authority(
        &self,
        sender: &Sender,
        mut operation: AuthorityOperation,
    ) -> Result<Response, RpcFailure> {
        let mut enrolment = Vec::new();
        if let AuthorityOperation::Sign(signing) = &mut operation
            && signing.service.is_empty()
        {
            enrolment = self.admit_signing(sender, signing).await?;
            remove_foreign_names(&self.access.reader.view(), sender.peer.address, signing);
        }

        let signed = self.signer.for_agent(operation).await?;

        if !enrolment.is_empty() && !self.write_enrolment(sender, enrolment).await? {
            return Err(RpcFailure::new(Cause::Busy, "another request for this name was faster"));
        }

        Ok(Response { bytes: signed.encode_to_vec().into(), ..Response::default() })
    }

    /// Checks a request for a node's certificate, and returns the changes that enrol its name, if any.
    ///
    /// Without a leader nothing can be written. A renewal then skips the enrolment, so that it still succeeds.
    async fn admit_signing(
        &self,
        sender: &Sender,
        signing: &Signing,
    ) -> Result<Vec<Change>, RpcFailure> {
        let changes = self.decide(|view| enrolment::admit(view, sender, signing)).await?;

        let is_renewal =
            enrolment::has_certificate(&self.access.reader.view(), sender, &signing.node);
        let knows_leader = self.access.reader.contact().has_leader;
        if is_renewal && !knows_leader {
            return Ok(Vec::new());
        }
        Ok(changes)
    }

    /// Ends the enrolment of an agent that leaves, if it has proved to be that node.
    async fn release_name(&self, sender: &Sender) -> Result<Response, RpcFailure> {
        let view = self.access.reader.view();
        if sender.node(&view).is_some()
            && view.acl(Tenant::DEFAULT).enrolment(&sender.name).is_some()
        {
            self.write_enrolment(sender, vec![Change::Remove(Kind::Enrolment.key(&sender.name))])
                .await?;
        }
        Ok(Response::default())
    }

    /// Commits the change of an enrolment. Returns `false` if it was not applied, as when another request was faster.
    async fn write_enrolment(
        &self,
        sender: &Sender,
        changes: Vec<Change>,
    ) -> Result<bool, WriteError> {
        let actor = Owner::agent(&Folded::new(&sender.name)).as_str().into();
        let author = Author { actor, origin: Origin::Agent, ..Author::default() };
        let commands = changes.into_iter().map(|change| Command::Acl(change.into())).collect();
        let proposal = Proposal::reconcile(author, Owner::leader(), commands);

        let committed = self.access.writer.propose(proposal).await?;
        Ok(
            matches!(committed.outcome, Outcome::Done(replies) if !replies.contains(&Reply::ConditionFailed)),
        )
    }
}
