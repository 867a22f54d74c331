//! An agent that shares no topic with a change gets nothing for it, for random logs, interests and permissions.

use crate::acl::policy;
use crate::logs::Dice;
use crate::replicas::interest;
use crate::visibility::{protected, rules, visibility};
use catalog::acl::Change;
use catalog::{Command, Exposure, Interest, Interests, Token, Topic, View, Visibility};
use model::Tenant;
use std::collections::BTreeSet;
use testkit::scheduled;

/// The topics of an agent that a change has.
pub fn changed_topics(
    then: &View,
    now: &View,
    interests: &Interests,
    permissions: &Visibility,
) -> Vec<Topic> {
    let mut own: BTreeSet<Topic> = interests.iter().flat_map(Interest::topics).collect();
    own.extend(then.near_prefixes(interests).into_iter().map(|it| Topic::Rows(Interest::Kv(it))));
    own.insert(Topic::Everybody);
    permissions.topics_since(&Visibility::default(), |topic, _| _ = own.insert(topic));

    let mut changed = BTreeSet::new();
    now.topics_since(then, |topic| _ = changed.insert(topic));

    let has_changed = |own: &Topic| {
        changed.iter().any(|changed| match (own, changed) {
            (Topic::Rows(Interest::Kv(prefix)), Topic::Rows(Interest::Key(key))) => {
                key.key.starts_with(prefix.key.as_bytes())
            }
            _ => own == changed,
        })
    };
    own.into_iter().filter(has_changed).collect()
}

/// Returns how often an agent was not concerned.
fn check(seed: u64) -> usize {
    let mut dice = Dice::new(seed);
    let mut writer = protected(seed, &mut dice);
    let mut unconcerned = 0;
    let mut then = writer.view.with_service_names(&View::default());
    for step in 0..200 {
        match dice.below(10) {
            0 => {
                let changed = policy([0, 1, 2, 200][dice.below(4)], &rules(&mut dice));
                writer.write(vec![Command::Acl(Change::Update(changed).into())]);
            }
            more => (0..=more / 4).for_each(|_| drop(writer.step())),
        }
        let now = writer.view.with_service_names(&then);
        assert_eq!(
            now.service_names(Tenant::DEFAULT),
            writer.view.service_names(Tenant::DEFAULT),
            "seed {seed}, step {step}"
        );
        for _ in 0..12 {
            let tokens = [Token::new(&format!("s{}", dice.below(3)))];
            let kind = dice.below(3);
            let query = (kind == 0).then(|| Interest::Query(Tenant::DEFAULT, "q".into()));
            let interests =
                Interests::from_iter(query.into_iter().chain([interest(&mut dice, &then)]));
            let [before, after] = [&then, &now].map(|view| match kind {
                0 | 1 => visibility(view, &tokens, kind == 0),
                _ => Visibility::new(view, Exposure::All, None),
            });
            if changed_topics(&then, &now, &interests, &before).is_empty() {
                let changes = now.visible_changes(
                    then.position(),
                    Some(&then),
                    &interests,
                    &[],
                    Some(&before),
                    &after,
                );
                assert!(changes.is_empty(), "seed {seed}, step {step}: {interests:?} {changes:?}");
                assert_eq!(before.fingerprint(), after.fingerprint(), "seed {seed}, step {step}");
                unconcerned += 1;
            }
        }
        then = now;
    }
    unconcerned
}

#[test]
fn a_change_without_a_topic_of_an_agent_has_nothing_for_it() {
    assert!((0..3).map(check).sum::<usize>() > 2000);
}

#[test]
fn that_holds_for_an_entry_that_changes_an_owner_and_ends_a_session() {
    assert!(check(3_312_367_324) > 0);
}

#[test]
#[ignore = "full tier: slow"]
fn that_holds_for_many_seeds() {
    assert!(scheduled::seeds(3..6, 50).map(check).sum::<usize>() > scheduled::size(2000, 20_000));
}

#[test]
fn the_size_of_an_interest_counts_only_what_an_agent_may_read_and_ends_at_the_limit() {
    let mut writer = protected(1, &mut Dice::new(1));
    (0..100).for_each(|_| drop(writer.step()));
    let view = &writer.view;
    let all = Interest::Registry(Tenant::DEFAULT);
    let whole = view.size_of(&all, None, u64::MAX);
    assert!((1..whole).contains(&view.size_of(&all, None, 0)));
    assert!(view.size_of(&all, Some(&visibility(view, &[], false)), u64::MAX) < whole);
}
