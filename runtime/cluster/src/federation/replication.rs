//! Copies the policies, roles and global tokens of the primary datacenter into this one's log, while this server leads.
//!
//! Local tokens, auth methods and the tokens of their logins belong to each datacenter. While the primary is away, the
//! copies stay as they are.

use super::Datacenters;
use algorithms::sync::lock;
use catalog::acl::Change;
use catalog::{Command, IfCached, Outcome, Reply, View, Watch};
use model::acl::{Kind, Object, Token};
use model::{Author, Index, Origin, Owner, Tenant, Text, Timestamp};
use rutter_core::{CatalogAccess, FindingKind, Replication, Reporter};
use rutter_core::{Consistency, Proposal, RemoteDatacenter};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

const TENANT: Tenant = Tenant::DEFAULT;

/// An entry of the log is full when it contains this many changes, or this many bytes of policy
/// rules.
const AT_ONCE: usize = 256;
const AT_ONCE_BYTES: usize = 128 << 10;

/// The pause after a failure, and between two checks whether this server leads.
const RETRY: Duration = Duration::from_millis(500);

/// The pause after a round, in which further changes gather.
const GATHERING: Duration = Duration::from_millis(20);

/// The longest time between two rounds, so that a primary that is away is noticed.
const PERIOD: Duration = Duration::from_secs(10);

/// The time to fetch the secrets.
const FETCH_LIMIT: Duration = Duration::from_secs(30);

/// Replicates for ever.
pub(super) async fn run(
    access: &CatalogAccess,
    datacenters: &Datacenters,
    state: &std::sync::Mutex<Replication>,
    primary: String,
) {
    let here = &access.reader;
    let mut failure = None;
    let reporter = Reporter::new();
    let own_changes = here.subscribe(&[Watch::Acl(TENANT)]);

    loop {
        if !here.leadership().is_leader || here.view().acl_settings().is_none() {
            sleep(RETRY).await;
            continue;
        }

        let datacenter = datacenters.get(&primary).map(|followed| Arc::clone(&followed.remote));
        // Subscribing before the round ensures that no change during the round is missed.
        let changes = datacenter
            .as_ref()
            .map(|datacenter| datacenter.access.reader.subscribe(&[Watch::Acl(TENANT)]));
        let result = match datacenter.as_ref().zip(changes.as_ref()) {
            Some((datacenter, changes)) => {
                round(access, datacenter).await.map(|index| (index, changes))
            }
            None => Err("no server of it is known; run `rutter join -wan`".to_owned()),
        };

        reporter.set(result.as_ref().err().map(|error| {
            let detail = format!("ACLs are not replicated from the datacenter {primary}: {error}");
            FindingKind::Datacenter.finding(detail)
        }));

        match result {
            Ok((index, changes)) => {
                lock(state).success = Some((index, SystemTime::now()));
                if failure.take().is_some() {
                    info!(primary, "ACLs are replicated again");
                }

                sleep(GATHERING).await;
                let either = async {
                    tokio::select! { () = changes.changed() => {}, () = own_changes.changed() => {} }
                };
                let _either = timeout(PERIOD, either).await;
            }
            Err(error) => {
                if failure.as_ref() != Some(&error) {
                    failure = Some(error.clone());
                    warn!(
                        primary,
                        error,
                        "ACLs are not replicated from the primary datacenter; the last copy applies"
                    );
                }

                lock(state).error = Some((error, SystemTime::now()));
                sleep(RETRY).await;
            }
        }
    }
}

/// Brings this datacenter's copies into line with the primary. Returns the index of the primary's ACLs.
async fn round(access: &CatalogAccess, primary: &RemoteDatacenter) -> Result<Index, String> {
    let there = &*primary.access.reader;
    let view = there
        .current(Consistency::Default)
        .await
        .map_err(|_| "it does not respond, or has no leader")?;
    let own =
        access.reader.current(Consistency::Default).await.map_err(|error| error.to_string())?;

    // Without this, a primary that is being set up would take all tokens away.
    if view.acl(TENANT).bootstrapped() == Index(0) {
        return Err(
            "it has no ACLs yet; enable them there, and run `rutter acl bootstrap`".to_owned()
        );
    }

    let now = own.time().max(access.reader.now());
    let compare = |view: &View| Ok((differences(view, &own, now)?, view.acl(TENANT).index()));
    let (changes, index) = rutter_core::evaluate(there, view, FETCH_LIMIT, compare)
        .await
        .map_err(|error| error.to_string())?;
    drop(own);

    let mut changes = changes.into_iter().peekable();
    let mut is_all_written = true;
    while changes.peek().is_some() {
        is_all_written &= write(access, next_batch(&mut changes)).await?;
    }

    if is_all_written {
        Ok(index)
    } else {
        Err("a local token has the id or the secret of a global one; delete it".to_owned())
    }
}

/// Takes as many changes as fit into one entry of the log.
fn next_batch(changes: &mut impl Iterator<Item = Change>) -> Vec<Command> {
    let mut commands = Vec::new();
    let mut bytes = 0;

    while commands.len() < AT_ONCE
        && bytes < AT_ONCE_BYTES
        && let Some(change) = changes.next()
    {
        if let Change::Create(Object::Policy(policy), _) | Change::Update(Object::Policy(policy)) =
            &change
        {
            bytes += policy.rules.len();
        }
        commands.push(Command::Acl(Box::new(change)));
    }

    commands
}

/// Writes one batch. Returns false if a change was skipped because its condition failed.
async fn write(access: &CatalogAccess, commands: Vec<Command>) -> Result<bool, String> {
    let author =
        Author { actor: "replication".into(), origin: Origin::Leader, ..Author::default() };
    let proposal = Proposal::reconcile(author, Owner::leader(), commands);

    match access.writer.propose(proposal).await.map_err(|error| error.to_string())?.outcome {
        Outcome::Done(replies) => Ok(!replies.contains(&Reply::ConditionFailed)),
        Outcome::Refused(refusal) => Err(refusal.to_string()),
    }
}

/// This datacenter's copy of an object of the primary; `None` if the object is not replicated.
fn copy(object: &Object, now: Timestamp) -> Option<Object> {
    match object {
        // Expiry is judged by this datacenter's clock. Otherwise a token would be created and removed in turns.
        Object::Token(token) if token.is_local || token.expires.is_some_and(|end| end <= now) => {
            None
        }
        // `datacenter_trust` copies such a token from its home.
        Object::Token(token) if !token.home.is_empty() => None,
        // Auth methods are not replicated, so the copy must not refer to one.
        Object::Token(token) => {
            Some(Object::Token(Token { auth_method: Text::EMPTY, ..token.clone() }))
        }
        other => Some(other.clone()),
    }
}

fn name(object: &Object) -> &str {
    match object {
        Object::Policy(policy) => &policy.name,
        Object::Role(role) => &role.name,
        _ => "",
    }
}

/// The changes that make this datacenter's copies equal to the primary's objects. Removals come
/// first, so that their names and secrets are free for other objects.
fn differences(primary: &View, own: &View, now: Timestamp) -> IfCached<Vec<Change>> {
    let there = primary.acl(TENANT);
    let here = own.acl(TENANT);
    let mut removals = Vec::new();
    let mut others = Vec::new();

    let is_local_token = |object: &Object| {
        object
            .token()
            .is_some_and(|it| it.is_local || !it.auth_method.is_empty() || !it.home.is_empty())
    };
    let digest = |object: &Object| object.token().map(|token| token.digest);

    // The machines that this datacenter has admitted keep their policies.
    let of_machines: BTreeSet<_> = here
        .all(Kind::Admission)
        .filter_map(|row| Some(Kind::Policy.key(row.admission()?.policy?)))
        .collect();

    for kind in [Kind::Policy, Kind::Role, Kind::Token, Kind::Bootstrapped] {
        let is_gone = |row: &Object| there.get(row.key()).and_then(|it| copy(it, now)).is_none();
        removals.extend(
            here.all(kind)
                .filter(|row| {
                    !is_local_token(row) && is_gone(row) && !of_machines.contains(&row.key())
                })
                .map(|row| Change::Remove(row.key())),
        );

        for desired in there.all(kind).filter_map(|row| copy(row, now)) {
            let is_name_taken =
                || here.named(kind, name(&desired)).is_some_and(|it| it.key() != desired.key());

            match here.get(desired.key()) {
                Some(old) if old.claim == desired => {}
                Some(old)
                    if !is_local_token(old)
                        && digest(old) == digest(&desired)
                        && !is_name_taken() =>
                {
                    others.push(Change::Update(desired));
                }
                // The object is new, or cannot be updated in place.
                old => {
                    if let Some(old) = old
                        && !is_local_token(old)
                    {
                        removals.push(Change::Remove(old.key()));
                    }

                    let secret = match desired.token() {
                        Some(token) => primary.secret_of(TENANT, token.accessor)?.cloned(),
                        None => None,
                    };
                    others.push(Change::Create(desired, secret));
                }
            }
        }
    }

    // Creations come last, because an update may free the name that a new object needs.
    others.sort_by_key(|change| matches!(change, Change::Create(..)));
    removals.append(&mut others);
    Ok(removals)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::Acl;
    use doubles::FakeCatalog;
    use model::acl::{Policy, Secret};
    use uuid::Uuid;

    async fn apply(catalog: &Arc<FakeCatalog>, changes: Vec<Change>) {
        let commands = changes.into_iter().map(|it| Command::Acl(Box::new(it))).collect();
        let proposal = Proposal::reconcile(Author::default(), Owner::leader(), commands);
        let outcome = catalog.access().writer.propose(proposal).await.unwrap().outcome;
        assert!(
            matches!(outcome, Outcome::Done(replies) if !replies.contains(&Reply::ConditionFailed))
        );
    }

    fn policy(id: u128, name: &str) -> Change {
        Change::Create(
            Object::Policy(Policy {
                id: Uuid::from_u128(id),
                name: name.into(),
                ..Policy::default()
            }),
            None,
        )
    }

    fn token(id: u128, secret: &str, token: Token) -> Change {
        Change::Create(
            Object::Token(Token { accessor: Uuid::from_u128(id), ..token }),
            Some(Secret(secret.into())),
        )
    }

    #[tokio::test]
    async fn one_round_makes_the_copies_equal_and_leaves_local_tokens_alone() {
        let primary = FakeCatalog::new(Acl::DENY);
        let own = FakeCatalog::new(Acl::DENY);
        let global = Token::default;
        let local = || Token { is_local: true, ..Token::default() };
        let expired = Token { expires: Some(Timestamp(5)), ..global() };
        let there = [
            policy(11, "a"),
            policy(12, "b"),
            token(13, "new", global()),
            token(14, "theirs", local()),
        ];
        apply(
            &primary,
            there
                .into_iter()
                .chain([token(15, "late", expired), token(16, "same", global())])
                .collect(),
        )
        .await;
        let here =
            [policy(11, "b"), policy(12, "a"), policy(17, "gone"), token(13, "old", global())];
        apply(
            &own,
            here.into_iter()
                .chain([token(18, "ours", local()), token(19, "same", global())])
                .collect(),
        )
        .await;
        let view = |of: &Arc<FakeCatalog>| of.access().reader.view();
        let left = || differences(&view(&primary), &view(&own), Timestamp(9)).unwrap();
        apply(&own, left()).await;
        assert!(left().is_empty());
        let is_known =
            |secret| view(&own).acl(TENANT).presented(&catalog::Token::new(secret)).is_some();
        assert_eq!(
            ["new", "same", "ours", "old", "theirs", "late"].map(is_known),
            [true, true, true, false, false, false]
        );
        assert!(view(&own).acl(TENANT).named(Kind::Policy, "gone").is_none());
    }
}
