//! The plan of a day, and the choice of days that cover as many pairs of mishaps as possible.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use crate::cast::{Node, Protection};
use crate::chronicle::{Chronicle, Episode};
use crate::dice::Dice;
use crate::mishaps::{self, Mishap};
use crate::operator::ADVICE;

/// With more, the cluster would be without a majority for most of a day, and could not be blamed for anything.
const MISHAPS_IN_A_DAY: usize = 4;

/// A mishap that begins this soon after the end of another still meets a cluster that is recovering.
const AFTERMATH: Duration = Duration::from_secs(10);

/// Everything that is needed to replay a day.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Decides the protection, the churn, and the target and the times of each mishap.
    pub seed: u64,
    /// What goes wrong.
    pub mishaps: Vec<&'static Mishap>,
}

impl Plan {
    pub(crate) fn protection(&self) -> Protection {
        use Protection::{AutoEncrypt, Init, OperatorSecure};
        let weighted = [Protection::None, AutoEncrypt, Init, OperatorSecure, OperatorSecure];

        Dice::new(self.seed, "protection").pick(&weighted)
    }

    /// The API server costs as much as the rest of a day, so few days have it.
    pub(crate) fn has_kubernetes(&self) -> bool {
        Dice::new(self.seed, "kubernetes").one_in(8)
    }

    /// The day's nodes. Some days have a second datacenter although no mishap needs it.
    pub(crate) fn nodes(&self) -> Vec<Node> {
        let mut nodes = Node::ALL.to_vec();

        let is_needed = self.mishaps.iter().any(|mishap| mishap.needs_secondary);
        if is_needed || Dice::new(self.seed, "datacenters").one_in(8) {
            nodes.extend(Node::SECONDARY);
        }
        nodes
    }

    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.mishaps.iter().map(|mishap| mishap.name).collect()
    }

    /// The same day with each choice of so many of its mishaps.
    pub(crate) fn parts(&self, size: usize) -> Vec<Plan> {
        let choices =
            (0..1usize << self.mishaps.len()).filter(|bits| bits.count_ones() as usize == size);

        let part = |bits: usize| {
            let chosen = self.mishaps.iter().enumerate().filter(|(nth, _)| bits & (1 << nth) != 0);
            Plan { seed: self.seed, mishaps: chosen.map(|(_, mishap)| *mishap).collect() }
        };
        choices.map(part).collect()
    }
}

/// The arguments that replay the day.
impl fmt::Display for Plan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "--seed {} --mishaps={}", self.seed, self.names().join(","))
    }
}

/// Unordered pairs of mishaps.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Pairs(BTreeSet<[String; 2]>);

impl Pairs {
    /// How many pairs there are in all.
    pub fn possible() -> usize {
        let ordered = mishaps::ALL
            .iter()
            .flat_map(|one| mishaps::ALL.iter().filter(|other| one.can_meet(other)));
        ordered.count() / 2
    }

    /// The pairs that really met on a day. A mishap that had to be given up does not count.
    pub fn of_day(chronicle: &Chronicle) -> Pairs {
        let counts = |episode: &&Episode| episode.is_complete && episode.mishap != ADVICE;
        let episodes: Vec<&Episode> = chronicle.mishaps.iter().filter(counts).collect();
        let mut pairs = Pairs::default();

        for (nth, one) in episodes.iter().enumerate() {
            for other in &episodes[..nth] {
                if one.span.extended(AFTERMATH).overlaps(other.span.extended(AFTERMATH)) {
                    pairs.0.insert(pair(&one.mishap, &other.mishap));
                }
            }
        }

        pairs
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn add(&mut self, more: &Pairs) {
        self.0.extend(more.0.iter().cloned());
    }

    fn lacks(&self, one: &Mishap, other: &Mishap) -> bool {
        one.can_meet(other) && !self.0.contains(&pair(one.name, other.name))
    }
}

fn pair(one: &str, other: &str) -> [String; 2] {
    [one.min(other).to_owned(), one.max(other).to_owned()]
}

/// An endless series of days. Each is chosen to have many pairs that no earlier day had.
pub struct Planner {
    dice: Dice,
    planned: Pairs,
}

impl Planner {
    /// `covered` has the pairs of earlier runs.
    pub fn new(seed: u64, covered: Pairs) -> Planner {
        Planner { dice: Dice::new(seed, "planner"), planned: covered }
    }

    /// The mishap that adds the most new pairs to a day; among equals, that with the most pairs left.
    fn best_addition(&mut self, plan: &Plan) -> &'static Mishap {
        let is_possible = |mishap: &&&Mishap| {
            mishap.can_befall(plan.protection())
                && plan.mishaps.iter().all(|other| mishap.can_meet(other))
        };

        let best = mishaps::ALL.iter().filter(is_possible).max_by_key(|mishap| {
            let lacking = |others: &[&Mishap]| {
                others.iter().filter(|other| self.planned.lacks(mishap, other)).count()
            };
            (lacking(&plan.mishaps), lacking(mishaps::ALL), self.dice.below(u64::from(u32::MAX)))
        });

        best.expect("there are more mishaps than a day has")
    }
}

impl Iterator for Planner {
    type Item = Plan;

    fn next(&mut self) -> Option<Plan> {
        if self.planned.count() >= Pairs::possible() {
            self.planned = Pairs::default();
        }

        let mut plan = Plan { seed: self.dice.below(1_000_000), mishaps: Vec::new() };

        while plan.mishaps.len() < MISHAPS_IN_A_DAY {
            let addition = self.best_addition(&plan);
            self.planned.0.extend(plan.names().into_iter().map(|name| pair(name, addition.name)));
            plan.mishaps.push(addition);
        }

        Some(plan)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chronicle::Span;

    fn pairs_of(plans: impl Iterator<Item = Plan>) -> Pairs {
        let pairs = plans.flat_map(|plan| plan.parts(2));
        Pairs(pairs.map(|part| pair(part.names()[0], part.names()[1])).collect())
    }

    #[test]
    #[ignore = "full tier: bad days"]
    fn sixty_days_have_three_hundred_pairs_and_a_longer_run_has_the_rest() {
        let mut covered = pairs_of(Planner::new(0, Pairs::default()).take(60));
        assert!(covered.count() >= 300, "{}", covered.count());

        covered.add(&pairs_of(Planner::new(10, covered.clone()).take(Pairs::possible() / 6)));
        assert_eq!(covered.count(), Pairs::possible());
    }

    #[test]
    #[ignore = "full tier: bad days"]
    fn a_cluster_without_protection_loses_no_token() {
        let plans = Planner::new(1, Pairs::default()).take(100);
        let open: Vec<Plan> = plans.filter(|plan| plan.protection() == Protection::None).collect();

        assert!(!open.is_empty());
        assert!(open.iter().all(|plan| !plan.names().contains(&"delete-dns-token")));
    }

    #[test]
    #[ignore = "full tier: bad days"]
    fn only_complete_mishaps_that_met_are_a_pair() {
        let episode = |mishap: &str, from, to, is_complete| Episode {
            mishap: mishap.to_owned(),
            span: Span { from: Duration::from_secs(from), to: Duration::from_secs(to) },
            is_complete,
        };
        let mishaps = vec![
            episode("cut", 0, 5, true),
            episode("pause", 12, 20, true),
            episode("restore", 0, 60, false),
            episode("stop", 40, 50, true),
        ];

        let pairs = Pairs::of_day(&Chronicle { mishaps, ..Chronicle::default() });

        assert_eq!(pairs.0, BTreeSet::from([pair("pause", "cut")]));
    }
}
