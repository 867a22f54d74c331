//! Shared changes leave an agent with the same rows as changes of its own, for random logs, interests and permissions.

use crate::logs::Dice;
use crate::replicas::{interest, view_of};
use crate::topics::changed_topics;
use crate::visibility::{protected, rows, visibility};
use catalog::format::{decode_changes, encode_items};
use catalog::{Changes, Exposure, Interest, Replica, Token, View, Visibility};
use model::Tenant;
use testkit::scheduled;

/// How often agents were admitted to shared rows, and how often not.
#[derive(Debug, Default)]
struct Counts {
    admitted: usize,
    refused: usize,
}

/// The shared changes as an agent receives them, if it does.
fn shared(
    then: &View,
    now: &View,
    agent: &Replica,
    to: &Visibility,
    counts: &mut Counts,
) -> Option<Changes> {
    let held = agent.interests();
    let concerned = held.concerned_by(&changed_topics(then, now, held, to))?;
    if !concerned.iter().all(|interest| to.may_share(interest)) {
        return None;
    }

    let shared = now.shared_changes(then, &concerned)?;
    let Some(head) = shared.admit(then, now, held, to) else {
        counts.refused += 1;
        return None;
    };

    if shared.unfiltered().rows() > 0 {
        counts.admitted += 1;
    }
    Some(decode_changes(&encode_items(shared.unfiltered(), head)).expect("it is read"))
}

/// All that readers can tell of an agent's rows.
fn content(agent: &Replica) -> String {
    let view = view_of(agent);
    let names = view.service_names(Tenant::DEFAULT);
    let queries = view.queries(Tenant::DEFAULT);
    let counts = Vec::from_iter(view.counts());
    let permissions = (agent.visibility(), view.is_filtered(), view.hides_unlisted_keys());

    format!("{:?}", (rows(&view, &[]), names, queries, counts, permissions, agent.position()))
}

fn check(seed: u64, counts: &mut Counts) {
    let mut dice = Dice::new(seed);
    let mut writer = protected(seed, &mut dice);
    let mut then = writer.view.with_service_names(&View::default());

    for step in 0..120 {
        (0..=dice.below(3)).for_each(|_| drop(writer.step()));
        let now = writer.view.with_service_names(&then);

        for kind in 0..4 {
            let executes = dice.one_in(4);
            let [before, to] = [&then, &now].map(|view| match kind {
                3 => Visibility::new(view, Exposure::All, None),
                _ => visibility(view, &[Token::new(&format!("s{kind}"))], executes),
            });
            if before.fingerprint() != to.fingerprint() {
                continue;
            }

            let held: Vec<Interest> =
                (0..=dice.below(4)).map(|_| interest(&mut dice, &then)).collect();
            let mut agent = Replica::default();
            let all =
                then.visible_changes(agent.position(), None, agent.interests(), &held, None, &to);
            agent.apply(all, &held);
            let Some(changes) = shared(&then, &now, &agent, &to, counts) else { continue };

            let mut expected = agent.clone();
            let own = now.visible_changes(
                agent.position(),
                Some(&then),
                agent.interests(),
                &[],
                Some(&to),
                &to,
            );
            expected.apply(own, &[]);

            agent.apply(changes, &[]);
            assert_eq!(
                content(&agent),
                content(&expected),
                "seed {seed}, step {step}, agent {kind}: {held:?}"
            );
        }
        then = now;
    }
}

#[test]
#[ignore = "full tier: slow"]
fn an_agent_gets_shared_changes_only_if_they_are_as_good_as_its_own() {
    let mut counts = Counts::default();
    for seed in scheduled::seeds(0..3, 40) {
        check(seed, &mut counts);
    }

    assert!(counts.admitted > 100 && counts.refused > 0, "{counts:?}");
}
