//! Creates a secured cluster in a data directory, for `rutter init` and for the founder of a further datacenter.
//!
//! The log and the catalog run without any socket, so nobody can reach the cluster before it is secured. The directory
//! ends up as `operator secure` would have left it. Every step can be repeated after an interruption.
//!
//! Decision 0069.

use super::role;
use crate::extensions::Extensions;
use crate::secure::Switches;
use crate::sockets::Sockets;
use crate::tls::issued;
use crate::{identity, keyring};
use anyhow::{Context, bail};
use bytes::Bytes;
use catalog::acl::Change;
use catalog::acl::machines::Machine;
use catalog::{Command, Outcome, View};
use cluster::Cluster;
use config::steps::{Step, Steps};
use config::{Config, Loaded};
use model::acl::{
    Admission, AgentRules, GLOBAL_MANAGEMENT, Grant, InvitedRole, IssuedToken, Kind, Links, Object,
    Secret, Templated, Token, TokenPurpose,
};
use model::authority::PeerAuthority;
use model::{Author, Origin, Owner, Tenant, Timestamp};
use rutter_core::{Consistency, Credential, Proposal, RestoreRequest};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use uuid::Uuid;

/// How long the server may take to elect itself and to write its own rows, after it has loaded its data.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// What the new cluster begins with.
pub struct Founding {
    /// The secret of the operator's token.
    pub management_token: Secret,
    /// The secret of the token with which nodes answer DNS queries.
    pub dns_token: Secret,
    /// The gossip key, unless the node or the backup already has keys.
    pub gossip_key: gossip::Key,
    /// The backup of the lost cluster that the new cluster replaces.
    pub backup: Option<Backup>,
    /// The CAs of the datacenters that the new cluster joins.
    pub peers: Vec<PeerAuthority>,
}

/// A verified backup.
pub struct Backup {
    /// The contents of its file.
    pub archive: Bytes,
    /// The secret that decrypts its keys.
    pub secret: Secret,
    /// The settings that the secret has decrypted.
    pub recovery: cluster::Recovery,
}

/// Fails if an agent with this configuration could not bind its ports now. No connection is accepted.
pub fn check_ports(loaded: &Loaded) -> anyhow::Result<()> {
    let mut handover = net::Handover::default();
    let _sockets = Sockets::bind(&loaded.config, None, &mut handover)?;

    Extensions::new(loaded.own.setup(&loaded.config))
        .bind(&loaded.config.tls.dialects, &mut handover)?;
    Ok(())
}

/// Secures the catalog in the configuration's data directory, and creates that catalog if there is none.
pub fn found(loaded: &Loaded, founding: &Founding) -> anyhow::Result<()> {
    let mut config = loaded.config.clone();
    let data = config.data.clone().context("the configuration has no data_dir")?;
    config.node_id = identity::node_id(&config)?;
    config.node.id = Some(config.node_id);
    let switches = Switches { authority: Arc::new(AtomicBool::new(true)), ..Switches::default() };

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let cluster = cluster::start(role::server_options(&config, &loaded.own, switches)).await?;

        let secured = tokio::select! {
            secured = secure(&cluster, &config, &data, founding) => secured,
            error = cluster.fatal() => Err(error.into()),
        };

        cluster.shutdown().await;
        secured
    })
}

async fn secure(
    cluster: &Cluster,
    config: &Config,
    data: &Path,
    founding: &Founding,
) -> anyhow::Result<()> {
    let ready = tokio::time::timeout(LEADER_TIMEOUT, cluster.ready()).await;
    ready.ok().with_context(|| {
        format!("the log in {} accepts no writes; check the free space on its disk", data.display())
    })?;

    let keyring_file = data.join(config::KEYRING_FILE);
    if let Some(backup) = &founding.backup {
        restore(cluster, backup).await?;
        keyring::write(&keyring_file, &backup.recovery.keyring)?;
    } else if !keyring_file.exists() {
        let key = config.members.key.as_ref().unwrap_or(&founding.gossip_key);
        keyring::write(&keyring_file, &gossip::Keyring { keys: vec![key.clone()], version: 0 })?;
    }

    cluster.trust(&founding.peers).await?;
    write_access_rules(cluster, config.node.name.as_str(), founding).await?;

    let names = config.tls.auto.dns_names.clone();
    let certificate = cluster.certificates().node(names, vec![config.advertise]).await?;
    os::files::replace(&data.join(issued::FILE), issued::Own::from(&certificate).text())?;

    // The data of a version without clusters admits no other node until an operator asks for that, as `init` does.
    os::files::replace(&data.join("joinable"), "")?;

    Ok(Steps { done: Step::all().collect() }.store(data)?)
}

fn author() -> Author {
    Author { actor: "rutter init".into(), origin: Origin::Http, ..Author::default() }
}

async fn restore(cluster: &Cluster, backup: &Backup) -> anyhow::Result<()> {
    let (sender, chunks) = tokio::sync::mpsc::channel(1);
    sender.send(backup.archive.clone()).await?;
    drop(sender);

    let request = RestoreRequest {
        chunks,
        author: author(),
        credential: Credential::OWN,
        force: false,
        secret: Some(backup.secret.clone()),
        // ACLs keep denying by default, whatever the backup says.
        check: Box::new(|_| Ok(true)),
    };
    cluster.backups().restore(request).await.context("the backup was not restored")?;
    Ok(())
}

async fn write_access_rules(
    cluster: &Cluster,
    node: &str,
    founding: &Founding,
) -> anyhow::Result<()> {
    let access = cluster.access();
    let view = access.reader.current(Consistency::Default).await?;

    let changes =
        access_rules(&view, node, founding, cluster.home_of_tokens(), access.reader.now());
    let commands = changes.into_iter().map(|change| Command::Acl(Box::new(change))).collect();
    let proposal = Proposal::reconcile(author(), Owner::leader(), commands);

    if let Outcome::Refused(refusal) = access.writer.propose(proposal).await?.outcome {
        bail!("the first tokens were not created: {refusal}");
    }
    Ok(())
}

/// The rule that agents need tokens, and the first server's tokens and record as far as the catalog lacks them.
fn access_rules(
    view: &View,
    node: &str,
    founding: &Founding,
    home: &str,
    now: Timestamp,
) -> Vec<Change> {
    let known = view.acl(Tenant::DEFAULT);
    let rules = AgentRules { need_tokens: true };
    let mut changes = vec![known.put(Object::AgentRules(rules))];
    let mut issued = Vec::new();

    if known.presented(&catalog::Token::new(&founding.management_token.0)).is_none() {
        let links = Links { policies: vec![GLOBAL_MANAGEMENT], ..Links::default() };
        let token = token("Operator", links, home, now);
        let secret = founding.management_token.clone();
        issued.push(IssuedToken { purpose: TokenPurpose::User, accessor: token.accessor });

        if home.is_empty() {
            changes.push(Change::Bootstrap { token, secret, reset: known.bootstrapped() });
        } else {
            // Only the primary datacenter is bootstrapped.
            changes.push(Change::Create(Object::Token(token), Some(secret)));
        }
    }

    if known.presented(&catalog::Token::new(&founding.dns_token.0)).is_none() {
        let dns = Templated { template: "builtin/dns".into(), ..Templated::default() };
        let links = Links { templated: vec![dns], ..Links::default() };
        let token = token("DNS", links, home, now);
        issued.push(IssuedToken { purpose: TokenPurpose::Dns, accessor: token.accessor });
        changes.push(Change::Create(Object::Token(token), Some(founding.dns_token.clone())));
    }

    if !issued.is_empty() {
        changes.push(known.put(Object::Admission(record(view, node, issued, now).into())));
    }
    // The backup may be from a time at which this name was shut out.
    if known.exclusion(node).is_some() {
        changes.push(Change::Remove(Kind::Exclusion.key(node)));
    }
    changes
}

/// The record of the first server.
///
/// A rebuilt cluster has all tokens of its backup. Those of a former node with this name end with this server.
fn record(view: &View, node: &str, mut tokens: Vec<IssuedToken>, now: Timestamp) -> Admission {
    let former = view.acl(Tenant::DEFAULT).admission(node).cloned().unwrap_or_default();
    tokens.extend(
        Machine::new(view, &former)
            .tokens()
            .map(|held| IssuedToken { purpose: held.purpose, accessor: held.token.accessor }),
    );

    Admission {
        name: node.into(),
        grant: Grant { role: InvitedRole::Server, ..former.grant },
        created: now,
        tokens,
        policy: former.policy,
        revocations: former.revocations,
        ..Admission::default()
    }
}

fn token(holder: &str, links: Links, home: &str, created: Timestamp) -> Token {
    let description = if home.is_empty() {
        format!("{holder}, from rutter init")
    } else {
        format!("{holder} on the first server of {home}")
    };

    Token {
        accessor: Uuid::new_v4(),
        description: description.into(),
        links,
        home: home.into(),
        created,
        ..Token::default()
    }
}
