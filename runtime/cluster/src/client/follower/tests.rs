//! Stories of one agent with two servers, as inputs and the steps that follow them.

use super::*;
use crate::client::bare::server;
use std::net::SocketAddr;

const IDLE_TIME: Duration = Duration::from_secs(60);

const QUIET: Input =
    Input::RoundBegun(Demand { is_requested: false, has_transfer: false, may_rest: false });
const REQUESTED: Input =
    Input::RoundBegun(Demand { is_requested: true, has_transfer: false, may_rest: false });
const UNUSED: Input =
    Input::RoundBegun(Demand { is_requested: false, has_transfer: false, may_rest: true });
const APPLIED: Input =
    Input::Exchanged(Exchange::Applied { has_leader: true, is_confirmed: false });
const LEADERLESS: Input =
    Input::Exchanged(Exchange::Applied { has_leader: false, is_confirmed: false });
const FAILED: Input = Input::Exchanged(Exchange::Failed(String::new()));
const FORGOTTEN: Input = Input::Exchanged(Exchange::Resend(Resend::Forgotten));

/// Gives each input at its second, and compares the step. Server A is the one that the agent prefers.
#[track_caller]
fn check(story: &[(u64, Input, &str)]) {
    let members = [1, 2].map(|port| server(port.into(), SocketAddr::from(([10, 0, 0, 1], port))));
    let known = Known { members: &members, cluster: None };
    let preferred = servers::choose(&members, None, &[], 7).unwrap();

    let start = Instant::now();
    let mut follower = Follower::new(7, IDLE_TIME, start);
    for (number, (second, input, expected)) in story.iter().enumerate() {
        let step = follower.step(input.clone(), known, start + Duration::from_secs(*second));
        assert_eq!(described(&step, &preferred), *expected, "step {number}");
    }
}

fn described(step: &Step, preferred: &Target) -> String {
    let effects = step.effects.iter().map(|effect| match effect {
        Effect::LoseServer => "lose".to_owned(),
        Effect::ReportOutage(_) => "outage".to_owned(),
        Effect::EndRound(reached) => format!("{reached:?}"),
    });
    let action = match &step.action {
        Action::BeginRound => "round".to_owned(),
        Action::AwaitTurn(_) => "turn".to_owned(),
        Action::Pause { .. } => "pause".to_owned(),
        Action::Rest => "rest".to_owned(),
        Action::Send(attempt) => {
            let name = if attempt.server == *preferred { "A" } else { "B" };
            format!("{} {name}", if attempt.is_first { "first" } else { "next" })
        }
    };

    let mut words: Vec<String> = effects.collect();
    words.dedup();
    words.push(action);
    words.join(", ")
}

#[test]
fn an_agent_waits_for_its_turn_after_a_failure_and_returns_to_its_preferred_server() {
    check(&[
        (0, Input::Started, "turn"),
        (0, Input::Waited, "round"),
        (0, QUIET, "first A"),
        (0, APPLIED, "Server, round"),
        (0, QUIET, "next A"),
        (1, FAILED, "lose, turn"),
        (1, Input::Waited, "first B"),
        (1, APPLIED, "Server, round"),
        (10, QUIET, "next B"),
        (10, APPLIED, "Server, round"),
        (40, QUIET, "first A"),
    ]);
}

#[test]
fn a_client_that_waits_gets_the_next_server_at_once_and_learns_when_all_have_failed() {
    check(&[
        (0, REQUESTED, "first A"),
        (0, APPLIED, "Server, round"),
        (0, REQUESTED, "next A"),
        (0, FAILED, "lose, first B"),
        (0, FAILED, "lose, outage, Nobody, pause"),
        (1, Input::ServersChanged, "turn"),
        (1, Input::ClientWaits, "round"),
        (1, REQUESTED, "first A"),
    ]);
}

#[test]
fn an_agent_stays_during_an_election_and_then_tries_another_server() {
    check(&[
        (0, QUIET, "first A"),
        (0, LEADERLESS, "Server, round"),
        (0, QUIET, "next A"),
        (4, LEADERLESS, "Server, round"),
        (4, QUIET, "first B"),
        (4, LEADERLESS, "Server, round"),
        (8, QUIET, "next B"),
    ]);
}

#[test]
fn a_server_that_never_accepts_a_first_request_counts_as_failed() {
    let mut story =
        vec![(0, QUIET, "first A"), (0, APPLIED, "Server, round"), (0, QUIET, "next A")];
    story.extend(std::iter::repeat_n((0, FORGOTTEN, "first A"), 5));
    story.push((0, FORGOTTEN, "lose, turn"));
    story.push((0, Input::Waited, "first B"));
    check(&story);
}

#[test]
fn another_datacenter_is_followed_only_while_clients_need_it() {
    check(&[
        (0, UNUSED, "lose, rest"),
        (5, Input::Waited, "round"),
        (5, REQUESTED, "first A"),
        (5, APPLIED, "Server, round"),
        (6, UNUSED, "next A"),
        (6, APPLIED, "Server, round"),
        (65, UNUSED, "lose, rest"),
    ]);
}
