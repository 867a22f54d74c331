//! `-dry-run` and `-force`, and what the commands say about the effect of a change on other names.

use super::warn;
use crate::output;
use crate::wording::abridged;
use api::{Effect, RouteOutcome};
use clap::Args;
use client::{Client, Query};
use std::time::Duration;
use tokio::time::timeout;

/// How long a command that withdraws instances waits to learn which routes need them.
const LOOKUP_LIMIT: Duration = Duration::from_secs(2);

/// The most consequences or routes that a command prints after a change; JSON and a dry run have more.
const MAX_PRINTED: usize = 10;

/// The flags.
#[derive(Args, Clone, Copy, Default)]
pub struct ModeFlags {
    /// Make the change even if it takes a name down, exposes it or removes its protection as a side effect
    #[arg(long)]
    pub force: bool,
    /// Show what the change would do, and change nothing
    #[arg(long)]
    pub dry_run: bool,
}

impl ModeFlags {
    /// Adds the parameters for these flags.
    ///
    /// A server of 0.3 would ignore `dry-run` and make the change. Only newer servers know the endpoint that is tried first.
    pub async fn add_to(self, query: Query, client: &Client) -> Result<Query, String> {
        if self.dry_run {
            let probe = Query::new().with("service", "rutter");
            client.get_typed::<Effect>("/v1/rutter/route-effect", &probe).await.map_err(
                |error| {
                    format!(
                        "cannot make a dry run, for which the servers need version 0.4: {error}"
                    )
                },
            )?;
        }

        Ok(query.with_flag("force", self.force).with_flag("dry-run", self.dry_run))
    }

    /// The text that a command prints: its summary, and what happens to the names other than `named`.
    pub fn text(self, summary: String, effect: &Effect, named: &str) -> String {
        let limit = if self.dry_run { usize::MAX } else { MAX_PRINTED };
        let is_news =
            |it: &&api::Consequence| self.dry_run || it.is_side_effect || it.name != named;
        let news = Vec::from_iter(effect.consequences.iter().filter(is_news));

        let mut lines = vec![summary];
        lines.extend(news.iter().take(limit).map(|it| format!("  {}", output::escaped(&it.text))));

        let omitted = effect.omitted + news.len().saturating_sub(limit);
        if omitted > 0 {
            lines.push(format!("  and {omitted} more"));
        }
        if self.dry_run {
            lines.insert(0, "Dry run; nothing changed. The result would be:".to_owned());
        }
        lines.join("\n")
    }
}

/// Warns of the routes that still need the version which a switch has left.
pub(super) fn warn_of_routes_left_behind(outcome: &RouteOutcome) {
    let routes = &outcome.effect.left_behind;
    let Some(before) = &outcome.before else { return };
    if routes.is_empty() {
        return;
    }

    let (verb, them) = if routes.len() == 1 { ("leads", "it") } else { ("lead", "them") };
    warn(&[format!(
        "{} still {verb} to the tag {}; switch {them} too before you stop that version",
        abridged(routes, MAX_PRINTED),
        before.tag
    )]);
}

/// The routes that depend on some instances.
#[derive(Default)]
pub struct Dependents(Effect);

impl Dependents {
    /// Asks before the instances go. `selection` has the parameters of `route-effect`.
    ///
    /// Withdrawing an instance must work without the servers, so any failure only costs the warning.
    pub async fn of(client: &Client, selection: Query) -> Dependents {
        let asked = timeout(
            LOOKUP_LIMIT,
            client.get_typed::<Effect>("/v1/rutter/route-effect", &selection),
        );

        match asked.await {
            Ok(Ok(response)) => Dependents(response.body),
            Ok(Err(_)) | Err(_) => Dependents::default(),
        }
    }

    /// Those of an instance of the local agent, or without an id those of all its instances.
    pub async fn of_own(client: &Client, id: Option<&str>) -> Dependents {
        let Ok([node, _]) = client.identity().await else { return Dependents::default() };

        Dependents::of(client, Query::new().with("node", node).with_some("id", id)).await
    }

    /// Names the routes that have lost their last healthy instance.
    pub fn warn(&self) {
        let names = Vec::from_iter(self.0.consequences.iter().map(|it| it.name.clone()));

        match names.as_slice() {
            [] => {}
            [name] => {
                warn(&[format!("the route {name} has no other healthy instance, and is down")])
            }
            _ => warn(&[format!(
                "the routes {} have no other healthy instance, and are down",
                abridged(&names, MAX_PRINTED)
            )]),
        }
    }
}
