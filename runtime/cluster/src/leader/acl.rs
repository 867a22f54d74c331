//! Publishes the leader's settings of access control, creates the built-in objects, and removes expired tokens.

use super::{RETRY, Runner};
use catalog::acl::{Change, TRANSITION_POLICY, templates};
use catalog::{Acl, Command, View, Watch};
use model::acl::{
    ANONYMOUS, ANONYMOUS_SECRET, Enabled, GLOBAL_MANAGEMENT, Kind, Links, Object, Secret, Token,
};
use model::{Tenant, Text, Timestamp};
use rutter_core::{Finding, FindingKind};
use std::time::Duration;
use tracing::{info, warn};
use uuid::Uuid;

/// The most tokens that one entry removes.
const EXPIRED_AT_ONCE: usize = 256;

/// The most policies about which a new leader warns.
const MAX_POLICY_WARNINGS: usize = 100;

/// The longest wait for the next expiry. The leader's clock is adjusted gradually, so a long wait must be computed again.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// What a leader with ACLs needs besides their settings.
#[derive(Debug, Clone, Default)]
pub struct AclSetup {
    /// This datacenter.
    pub datacenter: Text,
    /// The secret of a management token that each new leader creates if it does not exist.
    pub initial_management: Option<Secret>,
    /// Settings that replace the configured ones while the server runs.
    pub later: tokio::sync::watch::Sender<Option<model::acl::Settings>>,
}

impl Runner {
    /// Brings the stored ACL objects into line with this leader's configuration and clock. Returns whether that succeeded.
    pub(super) async fn correct_acl(&self, is_new_leader: bool) -> bool {
        let view = self.access.reader.view();
        let changes = due(&view, &self.member_sync.acl, self.clock.now(), is_new_leader);
        drop(view);

        let commands: Vec<_> = changes.into_iter().map(|one| Command::Acl(Box::new(one))).collect();
        commands.is_empty() || self.write(commands).await.is_ok()
    }

    /// Corrects the ACLs after each change and whenever a token expires. Never returns.
    pub(super) async fn follow_acl(&self, mut is_new_leader: bool) {
        let changes = self.access.reader.subscribe(&[Watch::Acl(Tenant::DEFAULT)]);
        let mut new_settings = self.member_sync.acl.later.subscribe();
        warn_of_stored_policies(&self.access.reader.view());

        loop {
            if !self.correct_acl(is_new_leader).await {
                tokio::time::sleep(RETRY).await;
                continue;
            }
            is_new_leader = false;

            let wait = {
                let view = self.access.reader.view();
                let next = view.acl(Tenant::DEFAULT).expiries().next();
                let now = self.clock.now();
                next.map(|(end, _)| Duration::from_millis(end.0.saturating_sub(now.0)))
            };
            tokio::select! {
                () = changes.changed() => {}
                _ = new_settings.changed() => {}
                () = tokio::time::sleep(wait.unwrap_or_default().min(MAX_WAIT)), if wait.is_some() => {}
            }
        }
    }
}

/// The names of the policies that have a near miss, each with its warning.
fn near_misses(view: &View) -> Vec<(String, String)> {
    let known = view.acl(Tenant::DEFAULT);
    let warnings = known.all(Kind::Policy).filter_map(|row| {
        let Object::Policy(policy) = &row.claim else { return None };
        let warning = known.rules(policy.id)?.warning()?;
        Some((policy.name.to_string(), warning.to_string()))
    });

    warnings.take(MAX_POLICY_WARNINGS).collect()
}

/// Logs the near misses in policies, which an earlier version may have stored without a warning.
fn warn_of_stored_policies(view: &View) {
    for (policy, warning) in near_misses(view) {
        warn!(policy, warning, "policy may not work as intended");
    }
}

/// The finding about near misses in policies. It names no policy, because that needs `acl:read`.
pub(crate) fn of_policies(view: &View) -> Option<Finding> {
    if near_misses(view).is_empty() {
        return None;
    }

    let detail = "the rules of at least one ACL policy may not work as they are intended";
    let remedy =
        "search the logs for `policy may not work as intended`, and correct those policies";
    Some(FindingKind::BadInput.finding(detail).with_remedy(remedy))
}

/// The finding about a cluster that `operator secure` has left open to requests without a token.
pub(crate) fn of_transition(view: &View) -> Option<Finding> {
    if !view.acl(Tenant::DEFAULT).is_in_transition() {
        return None;
    }

    let detail = "the transition of operator secure has not ended, so requests without a token may still read and \
                  write services, nodes and keys";
    let remedy = format!(
        "give tokens to your programs and to the services in your agents' files, then run \
         `rutter acl policy delete -name={TRANSITION_POLICY}` with the management token"
    );
    Some(FindingKind::AnonymousWrites.finding(detail).with_remedy(remedy).into_problem())
}

/// The changes that bring a view into line with this leader's configuration and clock.
fn due(view: &View, setup: &AclSetup, now: Timestamp, is_new_leader: bool) -> Vec<Change> {
    let known = view.acl(Tenant::DEFAULT);
    let expired = known.expiries().take_while(|(end, _)| *end <= now).take(EXPIRED_AT_ONCE);
    let mut changes: Vec<Change> =
        expired.map(|(_, id)| Change::Remove(Kind::Token.key(id))).collect();

    let acl = match *setup.later.borrow() {
        Some(settings) => Acl::On(settings),
        None => view.configured_acl(),
    };
    let Acl::On(settings) = acl else {
        if known.enabled().is_some() {
            info!("the leader has ACLs disabled; they end on all nodes that do not enable them");
            changes.push(Change::Remove(Kind::Enabled.key("")));
        }
        return changes;
    };

    let enabled = Enabled { settings, datacenter: setup.datacenter.clone() };
    match known.enabled() {
        Some(same) if *same == enabled => {}
        Some(_) => changes.push(Change::Update(Object::Enabled(enabled))),
        None => changes.push(Change::Create(Object::Enabled(enabled), None)),
    }

    let token = |accessor, description: &str| Token {
        accessor,
        description: description.into(),
        created: now,
        ..Token::default()
    };
    // Create the built-in objects that are missing. Each is paired with its secret, which only a token has.
    let anonymous =
        (Object::Token(token(ANONYMOUS, "Anonymous Token")), Some(Secret(ANONYMOUS_SECRET.into())));
    let policies = templates::built_in_policies().map(|policy| (Object::Policy(policy), None));
    let missing =
        policies.into_iter().chain([anonymous]).filter(|(it, _)| known.get(it.key()).is_none());
    changes.extend(missing.map(|(object, secret)| Change::Create(object, secret)));

    // The initial token is also missing after a snapshot from the time before ACLs was restored.
    // `bootstrapped` is the index of the last bootstrap, or 0 if there was none.
    let may_lack_initial =
        is_new_leader || known.enabled().is_none() || known.bootstrapped().0 == 0;
    if may_lack_initial
        && let Some(secret) = setup.initial_management.clone()
        && known.presented(&catalog::Token::new(&secret.0)).is_none()
    {
        let links = Links { policies: vec![GLOBAL_MANAGEMENT], ..Links::default() };
        let token = Token { links, ..token(Uuid::new_v4(), "Initial Management Token") };
        changes.push(Change::Bootstrap { token, secret, reset: known.bootstrapped() });
    }

    changes
}
