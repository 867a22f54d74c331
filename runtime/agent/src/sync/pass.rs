//! A single pass: reads a view, computes the changes and proposes them.

use super::plan::{CatalogTags, plan};
use super::tokens::{Frozen, LeftOut, Tokens};
use super::{FRESH_RETRY, MAX_RETRY, Pass, Scope, findings};
use crate::local::Local;
use catalog::{Command, NodeKey, View};
use model::{Author, Folded, Index, Origin, Owner, Tenant};
use reconcile::Conflict;
use rutter_core::{
    AgentTokens, CatalogAccess, CatalogReader, Consistency, Finding, ReadError, Reconciled,
    Reconciler, TokenUse, WriteError, evaluate,
};
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, error, info, warn};

/// How many times a pass computes the changes again because others wrote at the same time.
const ATTEMPTS: usize = 4;
/// How long a pass waits for rows that this node does not hold.
const HOLD_LIMIT: Duration = Duration::from_secs(5);

/// The result of a pass.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    /// Whether all registrations were compared.
    pub everything: bool,
    /// Number of applied commands.
    pub commands: usize,
    /// Number of log entries with them.
    pub entries: usize,
    /// Number of commands that were still rejected in the last attempt.
    pub refused: usize,
    /// Rows that another reconciler owns.
    pub conflicts: Vec<Conflict>,
    /// Why registrations are not in the catalog.
    pub findings: Vec<Finding>,
    /// Tags to copy from the catalog.
    pub tags: Vec<CatalogTags>,
    /// The recorded failure of this node after which all its rows are correct now.
    pub vouched: Option<Index>,
}

/// Why a pass failed. It is retried.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PassFailure {
    /// The catalog cannot be read.
    #[error("the catalog cannot be read")]
    Read(#[from] ReadError),
    /// The catalog cannot be written.
    #[error("the catalog cannot be written")]
    Write(#[from] WriteError),
}

impl PassFailure {
    /// The longest delay until the pass is retried.
    ///
    /// Without a leader a pass sends nothing and only waits for one, so it may be repeated soon: then the
    /// registrations are in the catalog shortly after an election.
    pub fn longest_retry(&self) -> Duration {
        match self {
            PassFailure::Read(ReadError::NoLeader | ReadError::NotCached(_))
            | PassFailure::Write(WriteError::NoLeader) => FRESH_RETRY,
            _ => MAX_RETRY,
        }
    }
}

/// Runs a pass. Of the agent's tokens, it uses the token for definitions that name none.
pub async fn run(
    access: CatalogAccess,
    mut local: Local,
    mut pass: Pass,
    agent_tokens: AgentTokens,
) -> Result<Report, PassFailure> {
    let of_files = agent_tokens.get(TokenUse::Registration);
    let owner = Owner::agent(&local.node().fold());
    let author = pass.author.clone().unwrap_or_else(|| Author {
        actor: owner.as_str().into(),
        origin: Origin::Agent,
        ..Author::default()
    });
    let mut reconciler = Reconciler { owner, author, fence: None, tokens: Vec::new() };
    let mut view = if pass.scope.everything {
        access.reader.current(Consistency::Default).await?
    } else {
        access.reader.view()
    };
    let mut report = Report { everything: pass.scope.everything, ..Report::default() };
    let mut frozen = Frozen::default();
    if view.acl_settings().is_some() {
        let tokens = Tokens { local: &local, of_files: of_files.secret() };
        view = with_tokens(&*access.reader, view, tokens, &pass.scope).await?;

        let judge = |view: &View| judge_tokens(view, tokens, &reconciler.owner, &pass.scope);
        let refused = evaluate(&*access.reader, Arc::clone(&view), HOLD_LIMIT, judge).await?;
        frozen = refused.frozen;

        // A token can come back, as by a restore, so the comparison is repeated soon.
        report.refused += refused.left_out.len() + usize::from(!frozen.is_empty());
        for left_out in refused.left_out {
            let accessor = view.authorizer(&left_out.token).accessor();
            let uses_grants = accessor.is_some_and(|id| agent_tokens.is_grantee(id));
            report.findings.extend(findings::of_left_out(&local, &left_out, uses_grants));
            leave_out(&mut local, &mut pass.scope, left_out);
        }
    }

    for attempt in 1..=ATTEMPTS {
        let planned = evaluate(&*access.reader, view, HOLD_LIMIT, |view| {
            let mut planned = plan(view, &local, &reconciler.owner, &pass.scope)?;
            planned.commands = frozen.restrict(view, planned.commands)?;
            Ok(planned)
        })
        .await?;
        report.conflicts = planned.conflicts;
        report.tags = planned.tags;
        let is_last = attempt == ATTEMPTS;
        if access.reader.view().is_filtered() {
            reconciler.tokens = Tokens { local: &local, of_files: of_files.secret() }
                .of_commands(&planned.commands);
        }
        let proposed =
            reconciler.propose(&*access.writer, planned.commands, is_last, log_applied).await?;
        report.commands += proposed.commands;
        report.entries += proposed.entries;
        report.refused += proposed.refused.len() + proposed.denied.len();
        log_refusals(&proposed);
        report.findings.extend(findings::of_rejections(&local, &proposed));

        // A row that is rejected in the end must not keep all other instances of the node out of use.
        if pass.scope.everything {
            report.vouched = planned.failed_at;
        }
        if !proposed.is_stale {
            break;
        }
        // Others changed the rows between the view and the entry, so try again. On a server that does
        // not lead, the view may still be the old one.
        view = access.reader.current(Consistency::Default).await?;
    }

    report
        .findings
        .extend(report.conflicts.iter().filter_map(|it| findings::of_conflict(&local, it)));
    Ok(report)
}

/// The registrations that their tokens keep out of the catalog, and those that stay there without their token.
fn judge_tokens(
    view: &View,
    tokens: Tokens<'_>,
    owner: &Owner,
    scope: &Scope,
) -> catalog::IfCached<Refused> {
    let node = NodeKey::new(Tenant::DEFAULT, tokens.local.node());
    let mut frozen = Frozen::default();
    let mut left_out = Vec::new();

    for candidate in tokens.left_out(view, owner, scope)? {
        if !frozen.adopt(view, &node, owner, &candidate)? {
            left_out.push(candidate);
        }
    }

    Ok(Refused { left_out, frozen })
}

/// The registrations that their tokens do not allow.
struct Refused {
    /// These are not written at all.
    left_out: Vec<LeftOut>,
    /// These were registered validly, so they stay and their health is still reported.
    frozen: Frozen,
}

fn log_refusals(proposed: &Reconciled) {
    if let Some((_, error)) = proposed.denied.first() {
        let remedy = "grant the service to a joined machine; on another agent, give the definition a `token`, or set \
                      acl.tokens.config_file_service_registration";
        warn!(%error, rows = proposed.denied.len(), remedy, "server refuses registrations");
    }
    for (_, refusal) in &proposed.refused {
        warn!(error = %refusal, "catalog rejected a row, retrying later");
    }
    for (_, error) in &proposed.too_large {
        error!(%error, "registration is too large for the log");
    }
}

/// A view that has the tokens of the definitions, if they exist. Alias checks read with those of all registrations.
async fn with_tokens(
    reader: &dyn CatalogReader,
    view: Arc<View>,
    tokens: Tokens<'_>,
    scope: &Scope,
) -> Result<Arc<View>, ReadError> {
    // Servers report the tokens that end. The results of checks change none, and are by far the most passes.
    if scope.everything || !scope.instances.is_empty() {
        reader.configure_tokens("registrations", tokens.in_use());
    }

    rutter_core::with_tokens(reader, view, &tokens.of_files_in(scope)).await
}

/// Makes this pass treat a registration as removed.
fn leave_out(local: &mut Local, scope: &mut Scope, left_out: LeftOut) {
    // A check is gone already if its instance was left out.
    let Ok(touched) = local.apply(left_out.removal) else { return };

    let service = touched.instances.first().map(Folded::as_str);
    let check = touched.checks.first().map(Folded::as_str);
    warn!(service, check, error = %left_out.why, "not registered because of its token, retrying later");

    scope.instances.extend(touched.instances);
    scope.checks.extend(touched.checks);
}

fn log_applied(command: &Command) {
    match command {
        Command::PutInstance(instance) => info!(service = %instance.id, "service synced"),
        Command::RemoveInstance(_, service) => info!(%service, "service deregistered"),
        Command::PutCheck(check) => debug!(check = %check.id, "check synced"),
        Command::RemoveCheck(_, check) => debug!(%check, "check deregistered"),
        _ => {}
    }
}
