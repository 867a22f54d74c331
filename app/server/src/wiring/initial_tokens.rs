//! Creates the tokens of `acl.initial_token` with their policies: when this server starts, and after a restore.
//!
//! Every server does this, not only the leader. During a rolling restart, a new token must work on the first server
//! that has the new configuration, while the leader still has the old one.

use algorithms::Backoff;
use anyhow::{bail, ensure};
use catalog::acl::Change;
use catalog::{Acl, Command, Outcome, View};
use config::{Config, InitialToken};
use model::acl::{Kind, Links, Object, Policy, Token};
use model::{Author, Index, Origin, Owner, Tenant, Timestamp};
use rutter_core::{CatalogAccess, Consistency, FindingKind, Proposal, Reporter};
use std::time::Duration;
use supervisor::Task;
use tracing::{debug, info, warn};
use uuid::Uuid;

/// How often the server checks whether a snapshot was restored.
const PERIOD: Duration = Duration::from_millis(500);

/// The first and the longest pause after a failure.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), MAX_PAUSE);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Starts the task, if this node has tokens to create.
pub(super) fn start(config: &Config, access: &CatalogAccess) {
    let tokens = config.access.initial_tokens.clone();
    if tokens.is_empty() || config.access.acl == Acl::Off {
        return;
    }

    // In another datacenter, replication would remove the policies again.
    if !config.server || !config.primary_datacenter.eq_ignore_ascii_case(&config.datacenter) {
        warn!("acl.initial_token has an effect only on servers of the primary datacenter");
        return;
    }

    Task::reported("initial-tokens").spawn(follow_restores(tokens, access.clone()));
}

async fn follow_restores(tokens: Vec<InitialToken>, access: CatalogAccess) {
    let mut done_after: Option<Index> = None;
    let mut pauses = PAUSES;
    let failure = Reporter::immediate();

    loop {
        let last_restore = access.reader.view().tables().restored;
        if done_after == Some(last_restore) || access.reader.leadership().leader.is_none() {
            tokio::time::sleep(PERIOD).await;
            continue;
        }

        let Err(error) = create_missing(&tokens, &access).await else {
            done_after = Some(last_restore);
            pauses.reset();
            failure.clear();
            continue;
        };

        // The first failures are usual: servers that start together race to create the same objects.
        let pause = pauses.next_wait();
        if pause < MAX_PAUSE {
            debug!(%error, "acl.initial_token is tried again");
        } else {
            warn!(%error, "cannot create the tokens of acl.initial_token; trying again");

            let detail = format!("the tokens of acl.initial_token cannot be created: {error}");
            let remedy = "enable ACLs on all servers, or correct that block and restart the server";
            failure.set([FindingKind::ConfigNotApplied.finding(detail).with_remedy(remedy)]);
        }
        tokio::time::sleep(pause).await;
    }
}

async fn create_missing(tokens: &[InitialToken], access: &CatalogAccess) -> anyhow::Result<()> {
    let view = access.reader.current(Consistency::Default).await?;
    ensure!(view.acl(Tenant::DEFAULT).enabled().is_some(), "the leader has not enabled ACLs");

    let now = access.reader.now();
    let changes = tokens.iter().flat_map(|token| changes_for(token, &view, now));
    let commands = Vec::from_iter(changes.map(|change| Command::Acl(Box::new(change))));
    if commands.is_empty() {
        return Ok(());
    }

    let author = Author { actor: "leader".into(), origin: Origin::Leader, ..Author::default() };
    let proposal = Proposal::reconcile(author, Owner::leader(), commands);
    if let Outcome::Refused(refusal) = access.writer.propose(proposal).await?.outcome {
        bail!("{refusal}");
    }

    info!("the tokens and policies of acl.initial_token are written");
    Ok(())
}

/// What the catalog lacks of one token and its policy.
fn changes_for(initial: &InitialToken, view: &View, now: Timestamp) -> Vec<Change> {
    let known = view.acl(Tenant::DEFAULT);
    let name = format!("initial-{}", initial.name);
    let description = format!("From acl.initial_token {:?}", initial.name);
    let mut changes = Vec::new();

    let mut policy = match known.named(Kind::Policy, &name).map(|row| &row.claim) {
        Some(Object::Policy(existing)) => existing.clone(),
        _ => Policy {
            id: Uuid::new_v4(),
            name: name.into(),
            description: description.as_str().into(),
            ..Policy::default()
        },
    };
    let links = Links { policies: vec![policy.id], ..Links::default() };

    if policy.rules.as_str() != initial.rules {
        policy.rules = initial.rules.as_str().into();
        changes.push(known.put(Object::Policy(policy)));
    }

    if known.presented(&catalog::Token::new(&initial.secret.0)).is_none() {
        let token = Token {
            accessor: Uuid::new_v4(),
            description: description.into(),
            links,
            created: now,
            ..Token::default()
        };
        changes.push(Change::Create(Object::Token(token), Some(initial.secret.clone())));
    }

    changes
}
