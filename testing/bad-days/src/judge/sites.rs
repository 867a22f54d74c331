//! A site that works loses no request, and HAProxy follows the instances of every site.
//!
//! Neither a bad template nor the labels of another instance excuse anything here.

use std::collections::BTreeSet;
use std::time::Duration;

use super::reach;
use super::{Finding, Rule, TROUBLED_BOUND};
use crate::cast::{Datacenter, Node};
use crate::chronicle::{Chronicle, Entrance, Origin, Span, Trouble, Visit};

/// For each entrance, the first request that was lost or reached the wrong instance.
pub(super) fn findings(chronicle: &Chronicle) -> Vec<Finding> {
    let entrances = BTreeSet::from_iter(chronicle.sites.visits.iter().map(|visit| &visit.entrance));

    entrances.into_iter().filter_map(|entrance| of_entrance(chronicle, entrance)).collect()
}

fn of_entrance(chronicle: &Chronicle, entrance: &Entrance) -> Option<Finding> {
    let visits = chronicle.sites.visits.iter().filter(|visit| visit.entrance == *entrance);
    let mut last_success = None;

    for visit in visits {
        if may_be_forgotten(chronicle, visit.span.to) {
            return None;
        }

        let finding = match author_of(chronicle, visit) {
            Some(author) => {
                last_success = Some(visit.span.from);
                lingering(chronicle, visit, author)
            }
            None => lost_request(chronicle, visit, last_success),
        };

        if finding.is_some() {
            return finding;
        }
    }

    None
}

/// The instance that has responded, if it belongs to the site of the entrance. It need not declare the entrance itself.
fn author_of<'c>(chronicle: &'c Chronicle, visit: &Visit) -> Option<&'c Origin> {
    let origins = &chronicle.sites.origins;
    let owner = origins.iter().find(|origin| origin.entrances.contains(&visit.entrance))?;
    let page = visit.page.as_ref().ok()?;

    origins.iter().find(|origin| origin.id == *page && origin.website == owner.website)
}

fn lingering(chronicle: &Chronicle, visit: &Visit, author: &Origin) -> Option<Finding> {
    let deregistered = author.deregistered?;
    if visit.span.from <= deadline(chronicle, deregistered) {
        return None;
    }

    let detail = format!(
        "{} still led to {}, which was deregistered at {deregistered:.1?}",
        visit.entrance, author.id
    );
    Some(Finding::of_cluster(Rule::SitesAreFollowed, visit.span.to, detail))
}

fn lost_request(
    chronicle: &Chronicle,
    visit: &Visit,
    last_success: Option<Duration>,
) -> Option<Finding> {
    if is_edge_cut_off(chronicle, visit.span) {
        return None;
    }

    let declares_it = |origin: &&Origin| {
        origin.entrances.contains(&visit.entrance)
            && origin.leaving.is_none_or(|leaving| leaving > visit.span.to)
    };
    let earliest = chronicle.sites.origins.iter().find(declares_it)?;

    let has_worked = last_success.is_some_and(|time| time >= earliest.registration.from);
    let rule = if has_worked {
        Rule::SitesKeepWorking
    } else if visit.span.from > deadline(chronicle, earliest.registration.to) {
        Rule::SitesAreFollowed
    } else {
        return None;
    };

    let outcome = match &visit.page {
        Ok(page) => format!("reached another site: {page:?}"),
        Err(error) => format!("failed: {error}"),
    };
    let detail = format!("{} declares {}, but a request {outcome}", earliest.id, visit.entrance);
    Some(Finding::of_cluster(rule, visit.span.to, detail))
}

/// The time by which HAProxy must follow a change that the servers have confirmed.
fn deadline(chronicle: &Chronicle, confirmed: Duration) -> Duration {
    reach::settled(chronicle, confirmed, TROUBLED_BOUND, |situation| {
        situation.can_commit() && situation.is_connected(Node::Edge)
    })
}

/// HAProxy then reaches no instance, and afterwards its own checks must pass again.
fn is_edge_cut_off(chronicle: &Chronicle, request: Span) -> bool {
    let is_cause =
        |trouble| trouble == Trouble::CutOff(Node::Edge) || trouble == Trouble::Lost(Node::Edge);

    reach::is_felt(chronicle, request, is_cause, |_| true)
}

/// Whether a copy of the catalog may have gone back by this time. Nobody registers the instances of a site again.
pub(super) fn may_be_forgotten(chronicle: &Chronicle, time: Duration) -> bool {
    let so_far = Span { from: Duration::ZERO, to: time };

    chronicle.troubles_during(so_far).any(|trouble| match trouble {
        Trouble::Rebuilding(datacenter) => datacenter == Datacenter::Primary,
        Trouble::RolledBack(node) => node.is_server() || node == Node::Edge,
        _ => trouble.is_rewind(),
    })
}
