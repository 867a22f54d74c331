//! `route set -watch`: waits for the servers' verdict on a switch. They go back by themselves, so this only reports.

use super::wait::WaitFlag;
use super::{ROUTES, traffic, warn};
use crate::failure::{CommandFailure, Outcome};
use crate::local_time;
use crate::output::{Format, escaped};
use crate::status::HAS_DIAGNOSTICS;
use api::{Route, RouteOutcome, RouteWatch, WatchState};
use client::{Client, Query};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the route is read.
const PERIOD: Duration = Duration::from_millis(250);

/// For so long the servers may be out of reach, as during an election or a restart of this agent.
const OUTAGE_LIMIT: Duration = Duration::from_secs(60);

/// Without `-wait`: how long the load balancers get to go back.
const WAY_BACK_LIMIT: Duration = Duration::from_secs(5);

/// Follows the watch that a change has begun, or that still runs from an earlier attempt of the same command.
pub(super) async fn follow(
    client: &Client,
    format: Format,
    outcome: &RouteOutcome,
    wait: &WaitFlag,
) -> Outcome {
    let Some(route) = &outcome.after else { return Ok(()) };
    let Some(watch) = route.watch.as_ref().filter(|watch| watch.state == WatchState::Running)
    else {
        if !outcome
            .before
            .as_ref()
            .and_then(|it| it.watch.as_ref())
            .is_some_and(|it| it.state == WatchState::Running)
        {
            warn(&[format!(
                "nothing is watched, because this has not switched {} to another target",
                route.route
            )]);
        }
        return Ok(());
    };

    // In JSON, the outcome is the only document.
    let say = |text: &str| match format {
        Format::Pretty => {
            format.print(&serde_json::Value::Null, || local_time::sentence(&escaped(text)))
        }
        Format::Json => Ok(()),
    };
    say(&format!("Watching: {}", watch.text))?;

    let failure = |text: String| Err(CommandFailure { text, code: HAS_DIAGNOSTICS });
    let Some((now, RouteWatch { state, text, .. })) =
        until_ended(client, &route.route, watch.id).await?
    else {
        return failure(format!(
            "Another change of {} has ended the watch; see `rutter route list`",
            route.route
        ));
    };

    match state {
        WatchState::Running | WatchState::Passed => say(&text),
        WatchState::Unjudged => {
            warn(&[text]);
            Ok(())
        }
        WatchState::Cancelled => {
            failure(format!("The switch of {} is not judged: {}", route.route, escaped(&text)))
        }
        WatchState::Undone | WatchState::Stranded => {
            // Whoever stops the failed version next must not cut off its last requests.
            let ending = RouteOutcome {
                index: now.modify_index,
                after: Some(now),
                ..RouteOutcome::default()
            };
            if let Err(late) =
                wait.or(WAY_BACK_LIMIT).until_applied(client, &route.route, &ending).await
            {
                warn(&[late.text]);
            }

            if format == Format::Pretty
                && let Some(figures) = traffic::fetch(client, Some(&route.route)).await
            {
                format.print(&serde_json::Value::Null, || traffic::text(&figures))?;
            }
            failure(format!("The switch of {} has failed: {}", route.route, escaped(&text)))
        }
    }
}

/// The route with its ended watch; `None` if another change has replaced that.
async fn until_ended(
    client: &Client,
    name: &str,
    id: u64,
) -> Result<Option<(Route, RouteWatch)>, CommandFailure> {
    let query = Query::new().with("route", name);
    let mut answered_at = Instant::now();

    loop {
        sleep(PERIOD).await;

        let routes = match client.get_typed::<Vec<Route>>(ROUTES, &query).await {
            Ok(routes) => routes.body,
            Err(error) if error.is_transient() && answered_at.elapsed() < OUTAGE_LIMIT => continue,
            Err(error) => {
                return Err(format!(
                    "The servers go on watching, but their verdict cannot be read: {error}"
                )
                .into());
            }
        };
        answered_at = Instant::now();

        let Some(route) = routes.into_iter().find(|route| route.route == name) else {
            return Ok(None);
        };
        match route.watch.clone() {
            Some(watch) if watch.id == id && watch.state == WatchState::Running => {}
            Some(watch) if watch.id == id => return Ok(Some((route, watch))),
            _ => return Ok(None),
        }
    }
}
