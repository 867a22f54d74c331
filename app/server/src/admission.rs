//! Keeps a node current with its record on the servers: the servers' addresses, and the token of its services.
//!
//! The agent cannot write its configuration, so it keeps what it learns in its data directory (`cache`). It only reads
//! its record, and never readmits itself. Decision 0089.

mod cache;

pub(crate) use cache::{Cache, ServicesToken};

use crate::process::Process;
use crate::wiring::Role;
use algorithms::Backoff;
use anyhow::{Context, bail};
use catalog::acl::machines::Machine;
use catalog::{Token, Watch};
use cluster::Client;
use config::Config;
use model::acl::{Secret, TokenPurpose};
use model::{Index, Tenant};
use rutter_core::{
    ApiRequest, CatalogReader, Join, LEAVE_LIMIT, Lifecycle, Lookup, ServerApi, TokenUse,
};
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};
use tracing::{debug, error, warn};
use uuid::Uuid;

const REMOVED: &str = "an operator has removed this machine from its cluster";
const REMEDY: &str =
    "run `rutter reset` on it; if it is to return, then run `rutter join` with a new invitation";

/// How long a removed server keeps running, so that it can answer the request that has removed it.
const LAST_RESPONSE_TIME: Duration = Duration::from_secs(2);

/// The pauses after a failed request for the record.
const RETRIES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(60));

/// The shortest time between two looks at the members, of which there may be thousands.
const MEMBERS_PAUSE: Duration = Duration::from_secs(1);

/// The nodes that a client agent joins: the configured ones, and the servers that it has last known.
///
/// An agent follows a rebuilt cluster only from an address in this list, and `retry_join` may be years old.
pub(crate) fn join_with_last_servers(config: &Config) -> Join {
    let mut join = config.members.join.clone();
    let Some(cache) = Cache::of(config) else { return join };
    if join.addresses.is_empty() {
        return join;
    }

    let configured = join.addresses.clone();
    let find = move || {
        let servers = block_in_place(|| cache.servers());
        // An empty result would count as a failure.
        let found = if servers.is_empty() { configured.clone() } else { servers };
        Box::pin(std::future::ready(Ok(found))) as rutter_core::PendingLookup
    };

    join.lookups.push(Lookup { name: "the last known servers".to_owned(), find: Arc::new(find) });
    join
}

/// Starts the tasks of a node that may have a record.
pub(crate) fn start(config: &Config, role: &Role, process: &Arc<Process>) {
    let removal = Task::reported("removal").may_finish();
    match role {
        Role::Client(client) => {
            removal.spawn(stop_agent_once_removed(client.clone(), Arc::clone(process)))
        }
        Role::Server(_) => removal.spawn(stop_server_once_removed(
            config.node_id,
            role.clone(),
            Arc::clone(process),
        )),
    };

    let Some(cache) = Cache::of(config) else { return };
    if let (Role::Client(_), Some(gossip)) = (role, role.gossip()) {
        Task::reported("last-servers").may_finish().spawn(remember_servers(gossip, cache.clone()));
    }

    let follower = Follower {
        node: config.node.name.to_string(),
        reader: Arc::clone(&role.access().reader),
        server: role.client().map(Client::server_api),
        process: Arc::clone(process),
        cache,
    };
    Task::reported("admission").spawn(follower.run());
}

async fn remember_servers(gossip: gossip::Gossip, cache: Cache) {
    let mut members = gossip.members();
    let mut known = block_in_place(|| cache.servers());

    loop {
        let servers =
            cluster::invitations::gossip_addresses_of_servers(&members.borrow_and_update());
        if !servers.is_empty() && servers != known {
            debug!(?servers, "the servers have changed");
            if let Err(error) = block_in_place(|| cache.store_servers(&servers)) {
                warn!(%error, "cannot store the addresses of the servers");
            }
            known = servers;
        }

        sleep(MEMBERS_PAUSE).await;
        if members.changed().await.is_err() {
            return;
        }
    }
}

/// Stops a client agent that an operator has removed. It would accept registrations that never reach the catalog, and
/// give outdated answers for ever.
async fn stop_agent_once_removed(client: Client, process: Arc<Process>) {
    client.removed().await;
    error!(remedy = REMEDY, "{REMOVED}, so the agent stops");

    let _ = timeout(LEAVE_LIMIT, client.membership().leave()).await;
    process.leave();
}

/// Stops a server that an operator has removed, so that laptops and other datacenters turn to the other servers.
async fn stop_server_once_removed(id: Uuid, role: Role, process: Arc<Process>) {
    let reader = Arc::clone(&role.access().reader);
    let changes = reader.subscribe(&[Watch::Acl(Tenant::DEFAULT)]);

    // A new server with a fixed node ID may pass the removal of its predecessor while it catches up.
    if !reader.is_complete() {
        role.ready().await;
    }
    while !reader.view().acl(Tenant::DEFAULT).is_barred(id) {
        changes.changed().await;
    }

    error!(remedy = REMEDY, "{REMOVED}, so the server stops");
    let membership = role.membership();
    let _ = timeout(LEAVE_LIMIT, membership.leave()).await;

    // One of two servers must stay until it has lost its vote, because the leader cannot take that vote alone. A server
    // that an operator has recovered alone stays too.
    let own = id.to_string();
    loop {
        sleep(LAST_RESPONSE_TIME).await;

        let voters =
            Vec::from_iter(membership.servers().into_iter().filter(|server| server.has_vote));
        if voters.len() > 2 || voters.iter().all(|voter| voter.id != own) {
            return process.leave();
        }
    }
}

/// What a node learns of its record.
#[derive(Default)]
struct OwnRecord {
    services_token: Option<Secret>,
    /// The accessor IDs of the tokens that the node's grants reach.
    grantees: Vec<Uuid>,
}

/// Applies each change of this node's record.
struct Follower {
    node: String,
    reader: Arc<dyn CatalogReader>,
    /// `None` on a server, which has the record itself.
    server: Option<Arc<dyn ServerApi>>,
    process: Arc<Process>,
    cache: Cache,
}

impl Follower {
    async fn run(self) {
        let changes = self.reader.subscribe(&[Watch::Acl(Tenant::DEFAULT)]);
        let mut applied = None;
        let mut retries = RETRIES;

        loop {
            let version = self.version_of_record();
            if version.is_none() || version == applied {
                changes.changed().await;
                continue;
            }

            match self.apply_record(applied.is_some()).await {
                Ok(()) => {
                    applied = version;
                    retries.reset();
                }
                Err(error) => {
                    debug!(error = format!("{error:#}"), "this node's record is not applied");
                    let _ = timeout(retries.next_wait(), changes.changed()).await;
                }
            }
        }
    }

    /// An index that rises with each grant and revocation; `None` if this node has no record, as far as it can tell.
    fn version_of_record(&self) -> Option<Index> {
        let view = self.reader.view();
        let objects = view.acl(Tenant::DEFAULT);
        if self.server.is_none() {
            return objects
                .get(model::acl::Admission::key_of_node(&self.node))
                .map(|row| row.modified);
        }

        // Each such change also writes the agent's token.
        let token = self.process.tokens().get(TokenUse::Agent);
        if token.is_anonymous() {
            return None;
        }
        objects.presented(&token).map(|row| row.modified)
    }

    async fn apply_record(&self, is_change: bool) -> anyhow::Result<()> {
        let record = self.fetch_record().await?;
        self.process.tokens().set_grantees(record.grantees);

        let token = match record.services_token {
            Some(secret) => Some(self.in_place_of_configured(secret).await),
            None => None,
        };

        self.process.use_services_token(token.clone());
        if is_change {
            // Registrations that were refused must not wait for their next retry.
            self.process.tokens().announce_new_permissions();
        }

        block_in_place(|| self.cache.store_services_token(token.as_ref()))
            .context("cannot store the token of this node's services")
    }

    async fn fetch_record(&self) -> anyhow::Result<OwnRecord> {
        let Some(server) = &self.server else {
            let view = self.reader.view();
            let Some(machine) = Machine::node(&view, &self.node) else {
                return Ok(OwnRecord::default());
            };

            return Ok(OwnRecord {
                services_token: machine.secret(TokenPurpose::Services).cloned(),
                grantees: machine.grantees().collect(),
            });
        };

        let body = api::AdmissionRequest {
            version: self.process.version.clone(),
            node: self.node.clone(),
        };
        let token = self.process.tokens().get(TokenUse::Agent);
        let request = ApiRequest::of_agent(
            "PUT",
            "/v1/rutter/admission",
            &token,
            serde_json::to_vec(&body)?.into(),
        );

        let response = server.send(request).await?;
        if response.status != 200 {
            bail!("status {}: {}", response.status, String::from_utf8_lossy(&response.body));
        }

        // The parser's error may quote a secret.
        let admission: api::Admission =
            serde_json::from_slice(&response.body).ok().context("invalid response")?;
        Ok(OwnRecord {
            services_token: admission.services_token.map(|secret| Secret(secret.into())),
            grantees: admission.grantees.iter().filter_map(|id| id.parse().ok()).collect(),
        })
    }

    /// The record's token stands in for a configured token that was deleted, but never for one that works.
    async fn in_place_of_configured(&self, secret: Secret) -> ServicesToken {
        let configured = Token::new(&self.process.configured_services_token().0);
        rutter_core::introduce(&*self.reader, &configured).await;

        let is_deleted = self.reader.contact().has_leader
            && self.reader.view().authorizer(&configured).is_unknown();
        ServicesToken::new(secret, is_deleted.then(|| configured.secret()))
    }
}
