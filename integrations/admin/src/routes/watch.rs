//! Watches a switch, and goes back if the new target fails clearly more often than the former (decision 0106).
//!
//! The request stores the watch in the route's row. From there on only the leader acts, so neither the end of the command
//! nor that of a leader ends the watch. `verdict` decides.

mod verdict;

use super::Describer;
use crate::route_traffic::survey;
use api::{RouteWatch, WatchState};
use catalog::routes::{Change, StoredRoute};
use catalog::{Authorizer, Token, View, Watch};
use model::route::{Route, Sample, SwitchWatch, Target, Verdict, WATCH_TIMES};
use model::{Author, Index, Nanos, Origin, Owner, Tenant};
use rutter_core::Proposal;
use rutter_core::traffic::{RouteTraffic, Selection};
use rutter_http::Context;
use rutter_http::call::Call;
use rutter_http::effect::conflict;
use rutter_http::problem::Problem;
use rutter_http::read::time_text;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{debug, info, warn};

/// How often the leader asks the load balancers while a watch runs.
const PERIOD: Duration = Duration::from_millis(400);

/// Reads the time of a watch. Zero ends one.
pub(super) fn parse_time(given: &str) -> Result<Duration, Problem> {
    let nanos = gocompat::duration::parse(given).ok().and_then(|nanos| u64::try_from(nanos).ok());

    match nanos.map(Duration::from_nanos) {
        Some(time) if time.is_zero() || WATCH_TIMES.contains(&time) => Ok(time),
        _ => Err(Problem::Bad(format!(
            "the time to watch {given:?} is not a duration from 1s to 24h, such as 2m"
        ))),
    }
}

/// The watch that a change from `before` to `route` stores. A change that is no switch has none.
pub(super) async fn for_change(
    call: &Call,
    view: &View,
    before: &StoredRoute,
    route: &Route,
    time: Duration,
) -> Result<Option<Box<SwitchWatch>>, Problem> {
    let name = &route.name;
    let from = before.route.target();
    let to = route.target();

    if time.is_zero() {
        let running =
            before.watch.clone().filter(|watch| watch.verdict.is_none() && before.route == *route);
        return Ok(running
            .map(|watch| Box::new(SwitchWatch { verdict: Some(Verdict::Cancelled), ..*watch })));
    }
    if !route.carries_http() {
        return Err(Problem::Bad(format!(
            "{name} carries TCP, and only requests can be watched; omit -watch"
        )));
    }
    // The change of an alias is refused later, with the name of its host.
    if from == to || before.route.alias_of.is_some() {
        return Ok(None);
    }

    // The former target may not work with the new options, or may be exposed by them.
    if route.switched_to(&from) != before.route {
        return Err(conflict(format!(
            "a watch can take back only the service, the tag and the port of {name}; nothing changed. Change its other \
             options in a command of their own"
        )));
    }

    let traffic = survey(&call.context, Selection::Named(vec![name.clone()])).await.summed();
    let former = traffic.iter().find(|it| it.service == from.service.fold());

    Ok(Some(Box::new(SwitchWatch {
        id: view.index(),
        until: call.here().reader.now().after(Nanos(time.as_nanos() as i64)),
        baseline: former.map(|it| verdict::sample(it.present.recent())).unwrap_or_default(),
        seen: Sample::default(),
        verdict: None,
        from,
        to,
    })))
}

/// On a server, for ever: ends the watches that are decided, while this is the leader.
pub(crate) async fn judge_for_ever(context: &Context) {
    if !context.identity.server {
        return;
    }

    let reader = &context.datacenters.here().reader;
    let changes = reader.subscribe(&[Watch::Services(Tenant::DEFAULT)]);
    let mut watched = Vec::new();
    let mut read_at = Index(0);

    loop {
        let view = reader.view();
        if view.tables().routes != read_at {
            read_at = view.tables().routes;
            watched = view.watched_routes(Tenant::DEFAULT).unwrap_or_default();
        }
        drop(view);

        if watched.is_empty() {
            changes.changed().await;
        } else if reader.leadership().is_leader {
            judge(context, &watched).await;
        }
        sleep(PERIOD).await;
    }
}

async fn judge(context: &Context, watched: &[StoredRoute]) {
    let access = context.datacenters.here();
    let names = watched.iter().map(|stored| stored.route.name.clone()).collect();
    let traffic = survey(context, Selection::Named(names)).await.summed();

    for stored in watched {
        let Some(route) = after_verdict(context, stored, &traffic) else { continue };
        let name = &stored.route.name;
        let ending = route.watch.clone().expect("it has the verdict");

        // The condition fails if someone has changed the route meanwhile, which has ended the watch.
        let command = Change::Set(route, Some(stored.modified)).by_operator();
        let author = Author { actor: "leader".into(), origin: Origin::Leader, ..Author::default() };

        match access
            .writer
            .propose(Proposal::reconcile(author, Owner::leader(), vec![command]))
            .await
        {
            Err(error) => debug!(%error, route = %name, "the end of a watch is not recorded"),
            Ok(_) if matches!(ending.verdict, Some(Verdict::Undone | Verdict::Stranded)) => {
                warn!(route = %name, outcome = outcome(&ending), "the target of a switch has failed");
            }
            Ok(_) => {
                info!(route = %name, outcome = outcome(&ending), "the watch of a switch has ended")
            }
        }
    }
}

/// The route with its ended watch; `None` while that goes on.
fn after_verdict(
    context: &Context,
    stored: &StoredRoute,
    traffic: &[RouteTraffic],
) -> Option<Route> {
    let reader = &context.datacenters.here().reader;
    let watch = stored.watch.as_deref()?;
    let own = traffic.iter().find(|it| {
        it.route == stored.route.name
            && it.service == watch.to.service.fold()
            && it.watch == Some(watch.id)
    });

    let (mut verdict, seen) = verdict::decide(watch.baseline, own, reader.now() >= watch.until)?;
    let mut route = stored.route.clone();

    if verdict == Verdict::Undone {
        let back = route.switched_to(&watch.from);
        if has_healthy_instance(&reader.view(), &back) {
            route = back;
        } else {
            verdict = Verdict::Stranded;
        }
    }

    route.watch = Some(Box::new(SwitchWatch { verdict: Some(verdict), seen, ..watch.clone() }));
    Some(route)
}

fn has_healthy_instance(view: &View, route: &Route) -> bool {
    let mut token = Token::default();
    token.leave_unchecked();

    Describer::new(view, &view.authorizer(&token)).tally(route).is_ok_and(|tally| tally.healthy > 0)
}

pub(super) fn describe(watch: &SwitchWatch, permissions: &Authorizer) -> RouteWatch {
    let shown = |target: &Target| match permissions.service_read(target.service.as_str()) {
        true => target.to_string(),
        false => "a service that the token may not read".to_owned(),
    };
    let from = shown(&watch.from);
    let to = shown(&watch.to);
    let until = time_text(watch.until);
    let figures = figures(watch);

    let (state, text) = match watch.verdict {
        None => (
            WatchState::Running,
            format!("until {until}, the route goes back to {from} if {to} fails"),
        ),
        Some(Verdict::Passed) => (WatchState::Passed, format!("{to} stays: {figures}")),
        Some(Verdict::Unjudged) => (
            WatchState::Unjudged,
            format!(
                "{to} stays unjudged, because its watch has seen too few requests ({})",
                watch.seen.requests
            ),
        ),
        Some(Verdict::Undone) => (
            WatchState::Undone,
            format!("the route has gone back from {to} to {from}, because {figures}"),
        ),
        Some(Verdict::Stranded) => (
            WatchState::Stranded,
            format!("{to} stays only because {from} has no healthy instance: {figures}"),
        ),
        Some(Verdict::Cancelled) => {
            (WatchState::Cancelled, format!("{to} stays, because its watch was ended early"))
        }
    };
    RouteWatch { id: watch.id.0, state, until, text }
}

/// A watch for the history and the log. It names no service.
pub(crate) fn outcome(watch: &SwitchWatch) -> String {
    match watch.verdict {
        None => format!("until {}", time_text(watch.until)),
        Some(Verdict::Passed) => format!("passed: {}", figures(watch)),
        Some(Verdict::Unjudged) => "unjudged".to_owned(),
        Some(Verdict::Cancelled) => "cancelled".to_owned(),
        Some(Verdict::Undone) => format!("undone: {}", figures(watch)),
        Some(Verdict::Stranded) => format!("failed without a way back: {}", figures(watch)),
    }
}

fn figures(SwitchWatch { baseline, seen, .. }: &SwitchWatch) -> String {
    format!(
        "{} of {} requests have failed, against {} of {} before the switch",
        seen.failures, seen.requests, baseline.failures, baseline.requests
    )
}
