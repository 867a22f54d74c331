//! Compares a large set with the catalog in small steps, in place of a full pass. That would delay changes by seconds,
//! and need memory for a second copy of the set.
//!
//! A review writes nothing. At the first difference it ends, and a full pass follows.
//!
//! Running every recipe would cost more than all changes between two reviews. So a review skips the recipes whose
//! service has not changed in the catalog since the [`Baseline`].

use super::{Comparison, FULL_PASS, Matched, SetWriter, diagnostics};
use crate::place::Places;
use catalog::{Holdings, ServiceKey, View};
use model::{Index, Tenant, Text};
use reconcile::{Desired, doctor};
use rutter_core::{Item, Set};
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The fewest instances of a set that is reviewed.
pub(super) const LARGE: usize = 2000;

/// The instances after which a step ends, and the pause between two steps.
const STEP: usize = 200;
const PAUSE: Duration = Duration::from_millis(20);

/// The most items of a step, including those that it skips.
const STEP_ITEMS: usize = 2000;

/// How long reviews may skip items. After that, one compares all of them, because a service's index does not show every
/// difference: for example, a new owner of its node leaves it as it is.
const SKIP_PERIOD: Duration = Duration::from_secs(600);

/// The source's rows are known to be right in every service that has not changed after this index.
#[derive(Clone, Copy)]
pub(super) struct Baseline {
    index: Index,
    expires: Instant,
}

impl Baseline {
    /// The baseline that a comparison of all items gives.
    pub(super) fn new(view: &View) -> Baseline {
        Baseline { index: view.index(), expires: Instant::now() + SKIP_PERIOD }
    }
}

/// A review in progress.
pub(super) struct Review {
    /// The set and the catalog at its start.
    began: Matched,
    /// The next baseline, if it finds no difference.
    baseline: Baseline,
    /// The key of the next item.
    next: Text,
    /// When the next step is due.
    pub due: Instant,
}

impl SetWriter {
    /// Whether a review of the set that the catalog has would find all that a full pass would.
    pub(super) fn can_review(&self, view: &View) -> bool {
        let has_same_nodes =
            |places: &Places| Places::new(&self.this, view).is_ok_and(|now| now.serves_as(places));
        self.is_simple && self.ids.len() >= LARGE && self.places.as_ref().is_none_or(has_same_nodes)
    }

    /// Begins a review, unless one is in progress or nothing has changed since the last comparison.
    pub(super) fn begin_review(&mut self, view: &View, set: &Arc<Set>, reads: u64) {
        let now = Instant::now();
        self.last_comparison = Comparison { reads, rest_until: now + FULL_PASS };
        self.due = now + FULL_PASS;
        if self.review.is_some() || self.is_matched(view, set) {
            return;
        }

        self.baseline = self.baseline.filter(|it| now < it.expires);
        let baseline = match self.baseline {
            Some(last) => Baseline { index: view.index(), ..last },
            None => Baseline::new(view),
        };

        let began = Matched { set: Arc::clone(set), tables: view.tables() };
        self.review = Some(Review { began, baseline, next: Text::EMPTY, due: now });
    }

    /// Takes the next step, if one is due. Returns false if a full pass must follow.
    pub(super) fn continue_review(&mut self, set: &Set) -> bool {
        let Some(review) = self.review.take_if(|it| it.due <= Instant::now()) else {
            return true;
        };
        let mut rest = set.items_from(review.next.clone());
        let view = self.access.reader.view();
        let candidates = rest.by_ref().take(STEP_ITEMS).map(|(_, item)| item);
        let items = next_items(&mut candidates.filter(|item| !self.can_skip(&view, item)), STEP);

        let compared = self.compare_items(&view, set, &[], &items, &[]);
        let Ok(Some((desired, commands))) = compared else { return false };
        if !commands.is_empty() || !is_unremarkable(&desired) {
            return false;
        }
        match rest.next() {
            Some((next, _)) => {
                self.review =
                    Some(Review { next: next.clone(), due: Instant::now() + PAUSE, ..review });
            }
            None => {
                self.matched = Some(review.began);
                self.baseline = Some(review.baseline);
            }
        }
        true
    }

    /// Whether an item has a recipe whose service is unchanged since the baseline, and is still permitted.
    fn can_skip(&self, view: &View, item: &Item) -> bool {
        let (Some(baseline), Some(recipe)) = (self.baseline, &item.recipe) else { return false };

        // Only a server is sure to have the index of every service.
        if !matches!(view.holdings(), Holdings::Everything) {
            return false;
        }

        let service = ServiceKey::new(Tenant::DEFAULT, recipe.service());
        let Ok(mark) = view.service_mark(&service) else { return false };
        mark.count > 0
            && mark.health <= baseline.index
            && self.limit.permits(view, recipe.service())
    }
}

/// Takes items until they have so many instances, and makes them whole.
pub(super) fn next_items<'s>(
    rest: &mut impl Iterator<Item = &'s Item>,
    most: usize,
) -> Vec<Cow<'s, Item>> {
    let mut items = Vec::new();
    let mut count = 0;
    while count < most
        && let Some(item) = rest.next()
    {
        count += item.count().max(1);
        items.push(item.whole());
    }
    items
}

/// Whether a full pass would have no diagnostic about these rows, whatever the others are.
pub(super) fn is_unremarkable(desired: &Desired) -> bool {
    let rows = desired.nodes.iter().flat_map(|node| &node.instances);
    !rows.clone().any(doctor::can_merge) && diagnostics::of_rows(rows).is_empty()
}
