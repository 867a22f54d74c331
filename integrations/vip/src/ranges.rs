//! Adds the ranges of this node's sink to the catalog, which then assigns the addresses of names.
//!
//! The servers create a standard range for any agent. Other ranges, and other hold times, need `operator:write`.

use crate::settings::Options;
use catalog::vip::{DEFAULT_HOLD, MAX_RANGES, Range};
use catalog::{Claim, Command, Outcome, Reply, View};
use gocompat::settings::Settings;
use model::{Author, Nanos, Origin, Owner, Tenant};
use rutter_core::{Credential, Denied, Finding, Proposal, WriteError};
use sinks::Tools;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;
use tracing::debug;

/// How long a write of ranges may delay a plan.
const WRITE_LIMIT: Duration = Duration::from_secs(2);

/// The ranges of one sink.
pub struct Ranges {
    own: Vec<Range>,
    hold: Nanos,
    credential: Credential,
    tools: Tools,
    /// Whether the hold time needs no further write. Another node may set its own afterwards.
    is_hold_settled: bool,
}

/// Why ranges were not written.
enum Failure {
    Full,
    Denied(Denied),
    Other(String),
}

impl Ranges {
    pub fn new(options: &Options, tools: &Tools, settings: &Settings) -> Ranges {
        let of_sink = Credential::of(tools.tokens.of_sink(settings).own());

        Ranges {
            own: options.ranges.clone(),
            hold: options.address_hold,
            credential: Credential { is_own: true, ..of_sink },
            tools: tools.clone(),
            is_hold_settled: false,
        }
    }

    /// Adds the ranges that the catalog lacks, and sets their hold time once.
    pub async fn add_missing(&mut self, view: &View) -> Result<(), Finding> {
        let known = BTreeMap::from_iter(view.vip_ranges(Tenant::DEFAULT));

        let missing = Vec::from_iter(self.own.iter().filter(|range| !known.contains_key(range)));
        if !missing.is_empty() && known.len() >= MAX_RANGES {
            return Err(self.finding(Failure::Full));
        }
        self.write(&missing).await.map_err(|failure| self.finding(failure))?;

        if self.is_hold_settled {
            return Ok(());
        }

        let differs = |range: &&Range| known.get(range).is_some_and(|hold| *hold != self.hold);
        match self.write(&Vec::from_iter(self.own.iter().filter(differs))).await {
            Ok(()) => {}
            // This node has not asked for a time of its own, so the operator's time is right for it.
            Err(Failure::Denied(_)) if self.has_default_hold() => {
                debug!("the ranges keep the hold time that another node has set");
            }
            Err(failure) => return Err(self.finding(failure)),
        }

        self.is_hold_settled = true;
        Ok(())
    }

    fn has_default_hold(&self) -> bool {
        u128::try_from(self.hold.0) == Ok(DEFAULT_HOLD.as_nanos())
    }

    async fn write(&self, ranges: &[&Range]) -> Result<(), Failure> {
        let Some(writer) = &self.tools.writer else { return Ok(()) };
        if ranges.is_empty() {
            return Ok(());
        }

        let actor = self.tools.node.text().clone();
        let proposal = Proposal {
            author: Author { actor, origin: Origin::Agent, ..Author::default() },
            owner: Owner::agent(&self.tools.node.fold()),
            claim: Claim::Reconcile,
            credential: self.credential.clone(),
            tenant: Tenant::DEFAULT,
            request: None,
            fence: None,
            commands: ranges.iter().map(|range| Command::PutVipRange(**range, self.hold)).collect(),
        };

        let committed = match timeout(WRITE_LIMIT, writer.propose(proposal)).await {
            Ok(Ok(committed)) => committed,
            Ok(Err(WriteError::Denied(denied))) => return Err(Failure::Denied(*denied)),
            Ok(Err(error)) => return Err(Failure::Other(format!("{error}; it is tried again"))),
            Err(_) => {
                return Err(Failure::Other(
                    "the servers do not respond; it is tried again".to_owned(),
                ));
            }
        };

        match committed.outcome {
            Outcome::Done(replies) if replies.contains(&Reply::ConditionFailed) => {
                Err(Failure::Full)
            }
            Outcome::Done(_) => Ok(()),
            Outcome::Refused(refusal) => Err(Failure::Other(refusal.to_string())),
        }
    }

    fn finding(&self, failure: Failure) -> Finding {
        let detail = match failure {
            Failure::Full => format!(
                "the catalog has {MAX_RANGES} ranges; use one of them, see `rutter vip list -format=json`"
            ),
            // No grant is advised, because `operator:write` also lets a machine remove servers.
            Failure::Denied(denied) => format!(
                "permission denied: {denied}; give a server a sink with the same `range` and `address_hold`"
            ),
            Failure::Other(detail) => detail,
        };

        Finding::failure("range cannot be added to the catalog", detail)
    }
}
