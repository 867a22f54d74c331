//! Speaks the agents' protocol to a running server, with random requests and tokens.
//!
//! Each of three teams has a node, a service, keys, a session, a query and a config entry, and a token for them. What a
//! response shows and a request changes is judged by the teams' names alone, not by the code under test.

mod requests;
mod server;
mod transfers;

use crate::protocol::agents::{Operation, Statement, Tokens};
use catalog::{KvRowKey, View};
use model::Tenant;
use model::acl::{AgentRules, Kind, Object};
use server::{OWN_NODE, Server, TEAMS, secret};
use std::collections::BTreeSet;

/// Each row as a text, with the teams that may change it.
fn rows(view: &View) -> BTreeSet<(String, Vec<String>)> {
    let tenant = Tenant::DEFAULT;
    let mut all = BTreeSet::new();
    let mut add = |row: &dyn std::fmt::Debug, of: &[&str]| {
        _ = all.insert((format!("{row:?}"), of.iter().map(|it| it.to_string()).collect()))
    };
    view.nodes(tenant).unwrap().value.iter().for_each(|it| add(&it.claim, &[it.name.as_str()]));
    view.coordinates(tenant).unwrap().value.iter().for_each(|it| add(it, &[it.node.as_str()]));
    view.services(tenant)
        .unwrap()
        .value
        .iter()
        .for_each(|it| add(&it.claim, &[it.service.as_str(), it.node.as_str()]));
    for it in view.checks(tenant).unwrap().value {
        add(
            &it.claim,
            &[
                if it.service.is_empty() { it.node.as_str() } else { it.service.as_str() },
                it.node.as_str(),
            ],
        );
    }
    view.kv_list(&KvRowKey::new(tenant, b""))
        .unwrap()
        .value
        .iter()
        .for_each(|(key, it)| add(it, &[&key.to_string()]));
    view.sessions(tenant).unwrap().value.iter().for_each(|it| add(it, &[it.node.as_str()]));
    view.queries(tenant).unwrap().value.iter().for_each(|it| add(it, &[&it.name]));
    view.config_entries(tenant, "").unwrap().value.iter().for_each(|it| add(it, &[&it.name]));
    [Kind::Token, Kind::Policy, Kind::Enabled, Kind::AgentRules]
        .into_iter()
        .flat_map(|it| view.acl(tenant).all(it))
        .for_each(|it| add(it, &[]));
    add(
        &(
            view.history_limits(),
            view.vip_ranges(tenant).count(),
            view.lease(tenant, &model::Owner::source("k", "n")),
        ),
        &[],
    );
    all
}

/// Returns how many requests changed rows, and how many responses showed rows of a team.
async fn check(seed: u64, need_tokens: bool) -> (usize, usize) {
    let server = Server::start().await;
    let mut dice = fastrand::Rng::with_seed(seed);
    let mut counts = (0, 0);
    server.put(Object::AgentRules(AgentRules { need_tokens })).await;
    for step in 0..600 {
        let teams: Vec<_> = TEAMS.into_iter().filter(|_| dice.u8(..3) == 0).collect();
        let tokens = Tokens {
            secrets: teams
                .iter()
                .map(|it| secret(it))
                .chain(dice.bool().then(|| "wrong".to_owned()))
                .collect(),
        };
        let node = dice.choice([OWN_NODE, OWN_NODE, OWN_NODE, "red", "server"]).unwrap().to_owned();
        let own = dice.choice([None, Some(""), Some(""), Some("wrong")]).unwrap();
        let writes_node = node == OWN_NODE && own == Some("") && !need_tokens;
        let own = own.map(|it| Tokens { secrets: vec![it.to_owned()] });
        let stated = Statement { node, is_server: false, tokens: Some(tokens.clone()), own };
        let (operation, is_for_operators) = requests::random(&mut dice, step, tokens);
        let case = format!("seed {seed}, step {step}, {teams:?}, {stated:?}: {operation:?}");

        let before = server.view();
        let response = server.send(operation.clone(), stated).await;
        let text = String::from_utf8_lossy(&response.bytes);
        let after = server.view();
        assert!(!text.contains("secret-of") && !text.contains("method-settings"), "{case}");
        for team in TEAMS.into_iter().filter(|it| text.contains(&format!("private-{it}"))) {
            assert!(teams.contains(&team), "{team} is shown: {case}");
            counts.1 += 1;
        }
        assert!(
            !is_for_operators || response.failure.as_ref().is_some_and(|it| it.denied().is_some()),
            "{case}"
        );
        if let (Operation::Renew(id), 1..) = (&operation, response.index) {
            assert!(teams.iter().any(|it| server::id(it).as_bytes() == &id[..]), "{case}");
        }

        let old = rows(&before);
        let new = rows(&after);
        let has = |name: &String| teams.contains(&name.as_str());
        // Who writes a node may remove what is on it, but adds only instances of its own services.
        for ((row, of), deciding) in
            old.difference(&new).map(|it| (it, 2)).chain(new.difference(&old).map(|it| (it, 1)))
        {
            let is_own = writes_node
                && of.last().is_some_and(|it| it == OWN_NODE)
                && !row.contains("Session");
            assert!(of.iter().take(deciding).any(has) || is_own, "{row} is changed: {case}");
        }
        assert!(after.history().all(|(_, it)| it.author.actor != *"forged"), "{case}");
        assert!(after.time().0 < server.now().0 + 10_000, "{case}");
        if after.index() != before.index() {
            counts.0 += usize::from(old != new);
            server.reset().await;
        }
    }
    server.stop().await;
    counts
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier: slow"]
async fn an_agent_reads_and_changes_only_what_its_tokens_allow_and_its_own_node() {
    for seed in 0..testkit::scheduled::size(2, 4) {
        let (changes, shown) = check(seed, seed % 2 == 1).await;
        assert!(changes > 10 && shown > 30, "{changes} changes, {shown} responses with rows");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_that_states_nothing_has_the_rights_of_the_anonymous_token() {
    let server = Server::start().await;

    let follow = requests::follow(1, &[catalog::Interest::Everything], Tokens::default());
    let response = server.send(follow, Statement::default()).await;
    assert_eq!(response.failure, None);
    assert!(!String::from_utf8_lossy(&response.bytes).contains("private-"));

    let response = server.send(Operation::Save(Default::default()), Statement::default()).await;
    assert!(response.failure.is_some_and(|failure| failure.denied().is_some()));
    assert!(server.findings().await.contains("gets no snapshot"));

    server.stop().await;
}
