//! No connection through HAProxy hangs on a machine that has died.

use std::time::Duration;

use super::{Finding, Rule, TROUBLED_BOUND, reach};
use crate::cast::Node;
use crate::chronicle::{Chronicle, HeldConnection, Observer, Span, Trouble, Way};

/// The news must reach the load balancer, whose own attempt to connect must then time out.
const BOUND: Duration = TROUBLED_BOUND.saturating_add(Duration::from_secs(5));

pub(super) fn finding(chronicle: &Chronicle) -> Option<Finding> {
    let HeldConnection { worker, closed } = chronicle.held_connection?;
    let loss = chronicle.troubles.iter().find(|it| it.trouble == Trouble::Lost(worker))?.span.from;

    // Nobody registers the database again.
    let is_forgotten = |trouble: Trouble| {
        trouble.is_rewind()
            || matches!(trouble, Trouble::Rebuilding(_))
            || [Trouble::Wiped(worker), Trouble::RolledBack(worker)].contains(&trouble)
    };
    if chronicle.troubles.iter().any(|entry| is_forgotten(entry.trouble)) {
        return None;
    }

    let open_until = closed.unwrap_or(chronicle.watched.to);
    let observer = Observer { way: Way::HaProxy, node: Some(Node::Edge) };
    let has_hung =
        reach::knows_of_silence(chronicle, worker, observer, Span::before(open_until, BOUND));

    has_hung.then(|| {
        let detail = format!("{worker} had died {:.0?} earlier", open_until - loss);
        Finding::of_cluster(Rule::NothingHangs, open_until, detail)
    })
}
