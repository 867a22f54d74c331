//! A route leads only where the operator has led it, is never lost, and each switch arrives at the proxies.
//!
//! At any time a route has a few possible targets: that of the last command that must have arrived, and those of the
//! commands since. A command that has failed counts too, because it may have taken effect.

use std::collections::BTreeSet;
use std::time::Duration;

use super::reach::{self, Situation};
use super::sites::may_be_forgotten;
use super::{Finding, Rule, TROUBLED_BOUND};
use crate::cast::Node;
use crate::chronicle::{Chronicle, Entrance, FAILING_HOST, NEVER, Span, Target, Trouble, Visit};

/// The most requests that one failing instance may cost, with its first trials.
const MAX_FAILED_REQUESTS: usize = 20;

/// A command for one route, with the times at which one reader can and must see it.
struct Step {
    /// `None` while the route does not exist.
    target: Option<Target>,
    began: Duration,
    /// From when the reader no longer sees it, because a later command must have arrived.
    replaced: Duration,
}

/// For each route, the first wrong listing, and for each of its proxies the first request that breaks each rule.
pub(super) fn findings(chronicle: &Chronicle) -> Vec<Finding> {
    let routes = &chronicle.routes;
    let entrances = BTreeSet::from_iter(routes.commands.iter().map(|command| &command.entrance));
    let proxies = BTreeSet::from_iter(routes.visits.iter().map(|seen| seen.proxy));

    let mut findings = Vec::from_iter(missing_ejection(chronicle));
    for entrance in entrances {
        findings.extend(wrong_listing(chronicle, entrance));

        for proxy in &proxies {
            findings.extend(wrong_visits(chronicle, entrance, *proxy));
        }
    }
    findings
}

/// Whether the load balancer could have had the route of the failing instance throughout this period.
pub(super) fn can_eject(chronicle: &Chronicle, span: Span) -> bool {
    // It also gets the route late, or loses it, if it cannot reload or hears no server.
    let since = span.preceded(TROUBLED_BOUND);
    let is_obstacle = |trouble| match trouble {
        Trouble::BadTemplate(_) | Trouble::GossipClosed(_) => true,
        Trouble::CutOff(node) | Trouble::CutFromServers(node) => {
            node == Node::Edge || node.is_server()
        }
        _ => trouble.stops(Node::Edge),
    };

    !may_be_forgotten(chronicle, span.to)
        && !reach::is_felt(chronicle, since, is_obstacle, |it| can_hear(it, Node::Edge))
}

fn missing_ejection(chronicle: &Chronicle) -> Option<Finding> {
    let span =
        chronicle.troubles.iter().find(|entry| entry.trouble == Trouble::InstanceFails)?.span;
    let entrance = Entrance::Host(FAILING_HOST.to_owned());

    let visits = chronicle.routes.visits.iter().map(|seen| &seen.visit);
    let failed = visits
        .filter(|it| it.entrance == entrance && it.span.overlaps(span) && it.page.is_err())
        .count();

    (failed > MAX_FAILED_REQUESTS && can_eject(chronicle, span)).then(|| {
        Finding::of_cluster(
            Rule::RoutesKeepWorking,
            span.to,
            format!("{failed} requests for {entrance} failed"),
        )
    })
}

fn wrong_listing(chronicle: &Chronicle, entrance: &Entrance) -> Option<Finding> {
    let steps = steps(chronicle, entrance, |confirmed| confirmed);

    for listing in &chronicle.routes.listings {
        if may_be_forgotten(chronicle, listing.span.to) {
            return None;
        }

        let listed = listing.targets.get(&entrance.route_name()).copied();
        let expected = Vec::from_iter(possible(&steps, listing.span).map(|step| step.target));
        if !expected.contains(&listed) {
            let detail = format!("{entrance} was listed with {listed:?} instead of {expected:?}");
            return Some(Finding::of_cluster(Rule::RoutesLast, listing.span.to, detail));
        }
    }
    None
}

fn wrong_visits(chronicle: &Chronicle, entrance: &Entrance, proxy: Node) -> Vec<Finding> {
    let steps = steps(chronicle, entrance, |confirmed| {
        reach::settled(chronicle, confirmed, TROUBLED_BOUND, |situation| can_hear(situation, proxy))
    });
    let own = chronicle.routes.visits.iter().filter(|seen| seen.proxy == proxy);
    let visits = own.map(|seen| &seen.visit).filter(|visit| visit.entrance == *entrance);

    let mut findings: Vec<Finding> = Vec::new();
    let mut has_worked = false;

    for visit in visits.take_while(|visit| !may_be_forgotten(chronicle, visit.span.to)) {
        let broken = match &visit.page {
            Ok(page) => rule_against_page(&steps, visit, page),
            Err(_) => rule_against_error(&steps, visit, has_worked),
        };
        has_worked |= visit.page.is_ok();

        // No trouble excuses a request that has reached another service.
        if let Some(rule) = broken
            && findings.iter().all(|earlier| earlier.rule != rule)
            && (rule == Rule::RoutesKeepTheirService || !is_disturbed(chronicle, proxy, visit.span))
        {
            let expected = Vec::from_iter(possible(&steps, visit.span).map(|step| step.target));
            let detail =
                format!("{entrance} at {proxy} gave {:?} instead of {expected:?}", visit.page);
            findings.push(Finding::of_cluster(rule, visit.span.to, detail));
        }
    }
    findings
}

fn rule_against_page(steps: &[Step], visit: &Visit, page: &str) -> Option<Rule> {
    let leads_there = |step: &Step| step.target.and_then(Target::instance) == Some(page);

    if possible(steps, visit.span).any(leads_there) {
        None
    } else if steps.iter().any(|step| step.began <= visit.span.to && leads_there(step)) {
        Some(Rule::SwitchesArrive)
    } else {
        Some(Rule::RoutesKeepTheirService)
    }
}

fn rule_against_error(steps: &[Step], visit: &Visit, has_worked: bool) -> Option<Rule> {
    // A proxy that has served the route has left the time before the first command behind.
    let steps = if has_worked { &steps[1..] } else { steps };

    if possible(steps, visit.span).any(|step| step.target.and_then(Target::instance).is_none()) {
        None
    } else if has_worked {
        Some(Rule::RoutesKeepWorking)
    } else {
        Some(Rule::SwitchesArrive)
    }
}

fn possible(steps: &[Step], span: Span) -> impl Iterator<Item = &Step> {
    steps.iter().filter(move |step| step.began <= span.to && span.from <= step.replaced)
}

/// The time without a route, and then each command. `arrival` says by when the reader must see a confirmed command.
fn steps(
    chronicle: &Chronicle,
    entrance: &Entrance,
    arrival: impl Fn(Duration) -> Duration,
) -> Vec<Step> {
    let commands = || chronicle.routes.commands.iter().filter(|it| it.entrance == *entrance);
    let replaced_after = |written: Duration| {
        let mut later = commands().filter(|command| command.began >= written);
        later.find_map(|command| command.confirmed).map_or(NEVER, &arrival)
    };

    let mut steps = vec![Step {
        target: None,
        began: Duration::ZERO,
        replaced: replaced_after(Duration::ZERO),
    }];

    for command in commands() {
        // A paused server still has the request when it continues, and may write it after a later command.
        let written = command.confirmed.unwrap_or_else(|| {
            let can_write = |situation: &Situation| can_hear(situation, command.server);
            reach::settled(chronicle, command.began, TROUBLED_BOUND, can_write)
        });

        // The command must not count as its own successor, even if it took no time.
        let replaced = replaced_after(written + Duration::from_nanos(1));
        steps.push(Step { target: command.target, began: command.began, replaced });
    }
    steps
}

fn can_hear(situation: &Situation, node: Node) -> bool {
    situation.can_commit() && situation.is_connected(node)
}

/// Whether a proxy could not reach the instances, or did not run. HAProxy outlives its agent, but the TCP proxy is a part of it.
fn is_disturbed(chronicle: &Chronicle, proxy: Node, request: Span) -> bool {
    let is_cause = |trouble| match trouble {
        Trouble::CutOff(node) | Trouble::Lost(node) => node == proxy,
        _ => proxy != Node::Edge && trouble.stops(proxy),
    };

    reach::is_felt(chronicle, request, is_cause, |it| proxy == Node::Edge || can_hear(it, proxy))
}
