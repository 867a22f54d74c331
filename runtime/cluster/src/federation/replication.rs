//! Copies the policies, roles and global tokens of the primary datacenter into this one's log, while this server leads.
//!
//! Local tokens, auth methods and the tokens of their logins belong to each datacenter. While the primary is away, the
//! copies stay as they are. They also stay while a rebuilt primary waits for its restore (decision 0076).

use super::Datacenters;
use algorithms::sync::lock;
use catalog::acl::Change;
use catalog::{Command, IfCached, Outcome, Reply, View, Watch};
use model::acl::{Kind, Object, Token};
use model::{Author, Index, Origin, Owner, Tenant, Text, Timestamp};
use rutter_core::{CatalogAccess, FindingKind, Replication, Reporter};
use rutter_core::{Consistency, Proposal, ReadError, RemoteDatacenter, TokenUse};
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

/// Why a round has failed. In the texts, "it" is the primary datacenter.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("no server of it is known")]
    NotJoined,
    #[error("it does not respond, or has no leader")]
    Unreachable,
    #[error("it has no ACLs yet")]
    NotBootstrapped,
    #[error(
        "it shares no token with the last copy, as after the loss of its disks; the last copy applies"
    )]
    Unrelated,
    #[error("a local token has the id or the secret of a global one")]
    Collision,
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("{0}")]
    Write(String),
}

impl Failure {
    fn remedy(&self) -> &'static str {
        match self {
            Failure::NotJoined => "run `rutter join -wan ADDRESS` on a server",
            Failure::Unreachable => {
                "check the link to the primary's port 8300, and run `rutter operator health` there"
            }
            Failure::NotBootstrapped => {
                "enable ACLs in the primary and run `rutter acl bootstrap`; if it has lost its data, then restore its snapshot"
            }
            Failure::Unrelated => {
                "restore the primary's snapshot; or, to replace all policies, roles and global tokens here, give each server of \
                 this datacenter a new management token of the primary with `rutter acl set-agent-token replication SECRET`"
            }
            Failure::Collision => "delete that local token",
            Failure::Read(_) | Failure::Write(_) => {
                "remove the cause; replication then continues by itself"
            }
        }
    }
}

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
            reporter.clear();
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
                let consent = datacenters.options.tokens.get(TokenUse::Replication);
                round(access, datacenter, &consent).await.map(|index| (index, changes))
            }
            None => Err(Failure::NotJoined),
        };

        reporter.set(result.as_ref().err().map(|error| {
            let detail = format!("ACLs are not replicated from the datacenter {primary}: {error}");
            FindingKind::Datacenter.finding(detail).with_remedy(error.remedy())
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
                let error = format!("{error}; {}", error.remedy());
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
async fn round(
    access: &CatalogAccess,
    primary: &RemoteDatacenter,
    consent: &catalog::Token,
) -> Result<Index, Failure> {
    let there = &*primary.access.reader;
    let view = there.current(Consistency::Default).await.map_err(|_| Failure::Unreachable)?;
    let own = access.reader.current(Consistency::Default).await?;

    let owner = Owner::replication(&primary.name);
    let now = own.time().max(access.reader.now());
    // Fetching secrets yields a later view, which may be of another cluster. So each view is checked.
    let compare = |view: &View| match check_source(view, &own, &owner, consent) {
        Ok(()) => Ok(Ok((differences(view, &own, &owner, now)?, view.acl(TENANT).index()))),
        Err(failure) => Ok(Err(failure)),
    };
    let (changes, index) = rutter_core::evaluate(there, view, FETCH_LIMIT, compare).await??;
    drop(own);

    let mut changes = changes.into_iter().peekable();
    let mut is_all_written = true;
    while changes.peek().is_some() {
        is_all_written &= write(access, &owner, next_batch(&mut changes)).await?;
    }

    if is_all_written { Ok(index) } else { Err(Failure::Collision) }
}

/// Refuses a primary whose ACLs do not continue those that were copied before, because it would take all tokens away.
///
/// A cluster's ID cannot tell, since a restore or a recovery puts the same data into another cluster. The tokens can: even
/// the anonymous token, which cannot be deleted, has a time of creation. `owner` marks the copies from this primary.
fn check_source(
    primary: &View,
    own: &View,
    owner: &Owner,
    consent: &catalog::Token,
) -> Result<(), Failure> {
    let there = primary.acl(TENANT);
    let here = own.acl(TENANT);
    if there.bootstrapped() == Index(0) {
        return Err(Failure::NotBootstrapped);
    }

    let mut copies = here.all(Kind::Token).filter(|row| row.owner == *owner).peekable();
    let is_first_copy = copies.peek().is_none();
    let is_related = copies.any(|copy| {
        let original = there.get(copy.key()).and_then(|row| row.token());
        original.map(|it| it.created) == copy.token().map(|it| it.created)
    });

    // The token must be new, because a rebuilt primary creates its `initial_management` token again by itself.
    let is_accepted = !consent.is_anonymous()
        && here.presented(consent).is_none()
        && there.presented(consent).is_some()
        && primary.authorizer(consent).acl_write();

    if is_first_copy || is_related || is_accepted { Ok(()) } else { Err(Failure::Unrelated) }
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
async fn write(
    access: &CatalogAccess,
    owner: &Owner,
    commands: Vec<Command>,
) -> Result<bool, Failure> {
    let author =
        Author { actor: "replication".into(), origin: Origin::Leader, ..Author::default() };
    let proposal = Proposal::reconcile(author, owner.clone(), commands);

    let committed = access.writer.propose(proposal).await;
    match committed.map_err(|error| Failure::Write(error.to_string()))?.outcome {
        Outcome::Done(replies) => Ok(!replies.contains(&Reply::ConditionFailed)),
        Outcome::Refused(refusal) => Err(Failure::Write(refusal.to_string())),
    }
}

/// This datacenter's copy of an object of the primary; `None` if the object is not replicated.
fn copy(object: &Object, now: Timestamp) -> Option<Object> {
    match object {
        // Expiry is judged by this datacenter's clock. Otherwise a token would be created and removed in turns.
        Object::Token(token) if token.is_local || token.expires.is_some_and(|end| end <= now) => {
            None
        }
        // `federation/trust` copies such a token from its home.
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
fn differences(primary: &View, own: &View, owner: &Owner, now: Timestamp) -> IfCached<Vec<Change>> {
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
                Some(old) if old.claim == desired && old.owner == *owner => {}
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
    use model::acl::{GLOBAL_MANAGEMENT, Links, Policy, Secret};
    use std::assert_matches;
    use uuid::Uuid;

    async fn apply(catalog: &Arc<FakeCatalog>, changes: Vec<Change>) {
        let commands = changes.into_iter().map(|it| Command::Acl(Box::new(it))).collect();
        let proposal = Proposal::reconcile(Author::default(), Owner::leader(), commands);
        let outcome = catalog.access().writer.propose(proposal).await.unwrap().outcome;
        assert_matches!(outcome, Outcome::Done(replies) if !replies.contains(&Reply::ConditionFailed));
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

    /// A bootstrapped catalog whose only token is a management token.
    async fn bootstrapped(id: u128, created: u64, secret: &str) -> Arc<View> {
        let links = Links { policies: vec![GLOBAL_MANAGEMENT], ..Links::default() };
        let management = Token { links, created: Timestamp(created), ..Token::default() };

        let mut changes =
            vec![token(id, secret, management), Change::Create(Object::Bootstrapped, None)];
        let policies = catalog::acl::templates::built_in_policies();
        changes.extend(policies.map(|it| Change::Create(Object::Policy(it), None)));

        let catalog = FakeCatalog::new(Acl::DENY);
        apply(&catalog, changes).await;
        catalog.access().reader.view()
    }

    #[tokio::test]
    async fn copies_are_replaced_only_by_related_or_accepted_acls() {
        let own = bootstrapped(11, 1, "old").await;

        for (id, created, secret, consent, is_followed) in [
            (11, 1, "old", "", true),
            (11, 2, "old", "", false),
            (12, 2, "old", "old", false),
            (12, 2, "new", "old", false),
            (12, 2, "new", "typo", false),
            (12, 2, "new", "new", true),
        ] {
            let primary = bootstrapped(id, created, secret).await;
            let token = catalog::Token::new(consent);

            // `apply` writes as the leader, so only that owner finds copies.
            let checked = check_source(&primary, &own, &Owner::leader(), &token);
            assert_eq!(checked.is_ok(), is_followed, "{id} {created} {secret} {consent}");
            assert!(check_source(&primary, &own, &Owner::replication("dc9"), &token).is_ok());
        }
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
        let left =
            || differences(&view(&primary), &view(&own), &Owner::leader(), Timestamp(9)).unwrap();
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
