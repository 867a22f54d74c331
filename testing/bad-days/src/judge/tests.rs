//! Each rule on small chronicles: one that breaks it, and the neighbouring ones that do not.

mod datacenters;
mod deadlines;
mod errors;
mod known;
mod routes;
mod sites;
mod store;

use std::net::SocketAddr;
use std::ops::Range;

use super::*;
use crate::cast::{Node, Orchestrator};
use crate::chronicle::{
    Answer, Episode, HealthReport, Instruction, NEVER, Order, Refusal, ReportEntry, TroubleSpan,
    Way, WeightReading,
};

/// The length of these days, in seconds.
const END: u64 = 100;

/// The ports of the two instances.
const STEADY: u16 = 1;
const ENDING: u16 = 2;

/// When the second instance ends.
const ENDED: u64 = 10;

fn span(seconds: Range<u64>) -> Span {
    Span { from: Duration::from_secs(seconds.start), to: Duration::from_secs(seconds.end) }
}

fn endpoint(port: u16) -> SocketAddr {
    (Node::A1.address(), port).into()
}

/// A day with one service on the worker a1, and one client at the edge that asks each second.
struct Day(Chronicle);

impl Day {
    /// The client gets the truth at once, and the monitoring reports nothing.
    fn of(service: Service) -> Day {
        let instance = |port, ended: Option<u64>| Instance {
            ready: Some(Duration::ZERO),
            ended: ended.map(Duration::from_secs),
            ..Instance::new(service, endpoint(port), Some(Node::A1))
        };
        let observation = |second| Observation {
            observer: Observer { way: Way::ConsulDns, node: Some(Node::Edge) },
            service,
            span: span(second..second),
            answer: Answer::Endpoints([endpoint(STEADY)].into()),
        };
        let report =
            |second| HealthReport { server: Node::S1, span: span(second..second), entries: vec![] };

        let chronicle = Chronicle {
            watched: span(0..END),
            instances: vec![instance(STEADY, None), instance(ENDING, Some(ENDED))],
            observations: (0..END).map(observation).collect(),
            health_reports: (0..END).map(report).collect(),
            ..Chronicle::default()
        };
        Day(chronicle).serving(0..ENDED, &[STEADY, ENDING])
    }

    fn by(mut self, way: Way) -> Day {
        self.0.observations.iter_mut().for_each(|observation| observation.observer.way = way);
        self
    }

    fn serving(self, seconds: Range<u64>, ports: &[u16]) -> Day {
        self.answering(seconds, &Answer::Endpoints(ports.iter().copied().map(endpoint).collect()))
    }

    fn failing(self, seconds: Range<u64>) -> Day {
        self.answering(seconds, &Answer::Failed("SERVFAIL".to_owned()))
    }

    fn answering(mut self, seconds: Range<u64>, answer: &Answer) -> Day {
        for second in seconds {
            self.0.observations[second as usize].answer = answer.clone();
        }
        self
    }

    fn at(mut self, node: Node) -> Day {
        self.0
            .observations
            .iter_mut()
            .for_each(|observation| observation.observer.node = Some(node));
        self
    }

    /// `subject` is both the node and the text of the entry.
    fn reporting(mut self, seconds: Range<u64>, kind: &str, subject: &str) -> Day {
        let entry = ReportEntry {
            kind: kind.to_owned(),
            nodes: vec![subject.to_owned()],
            text: subject.to_owned(),
        };

        for second in seconds {
            self.0.health_reports[second as usize].entries.push(entry.clone());
        }
        self
    }

    /// A mishap that excuses nothing.
    fn with_mishap(mut self, seconds: Range<u64>) -> Day {
        let episode = Episode { mishap: "some".to_owned(), span: span(seconds), is_complete: true };
        self.0.mishaps.push(episode);
        self
    }

    fn with_unreported(mut self, trouble: Trouble, seconds: Range<u64>) -> Day {
        self.0.troubles.push(TroubleSpan { trouble, span: span(seconds.clone()) });
        self.with_mishap(seconds)
    }

    /// A trouble that the monitoring names.
    fn with(self, trouble: Trouble, seconds: Range<u64>) -> Day {
        let day = self.with_unreported(trouble, seconds.clone());
        let Some(expected) = attention::Expected::of(trouble) else { return day };

        let subject = match expected.subject {
            attention::Named::Node(node) => node.name(),
            attention::Named::Word(text) | attention::Named::Phrase(text) => text,
        };
        day.reporting(seconds.start..seconds.end + 1, expected.kinds[0], subject)
    }

    /// A client agent's machine dies for good, and the monitoring names it.
    fn losing(mut self, node: Node, second: u64) -> Day {
        let from = Duration::from_secs(second);
        self.0
            .troubles
            .push(TroubleSpan { trouble: Trouble::Lost(node), span: Span { from, to: NEVER } });

        for instance in self.0.instances.iter_mut().filter(|it| it.host == Some(node)) {
            instance.ended.get_or_insert(from);
        }
        self.with_mishap(second..second).reporting(second..END, "members-failed", node.name())
    }

    fn with_order(mut self, instruction: Instruction, seconds: Range<u64>) -> Day {
        let in_force = span(seconds.clone());
        self.0.orders.push(Order {
            instruction,
            first_try: in_force.from,
            in_force: Some(in_force),
            revoked: Some(in_force.to),
        });
        self.with_mishap(seconds)
    }

    fn weighing(mut self, second: u64, weights: &[u16]) -> Day {
        let Observation { observer, service, span, .. } = self.0.observations[second as usize];
        let weights = weights.iter().copied().collect();

        self.0.weight_readings.push(WeightReading { observer, service, span, weights });
        self
    }

    #[track_caller]
    fn breaks(self, expected: &[Rule]) {
        let mut broken: Vec<Rule> = judge(&self.0).iter().map(|finding| finding.rule).collect();
        broken.sort();
        assert_eq!(broken, expected);
    }
}

#[test]
#[ignore = "full tier: bad days"]
fn a_day_with_true_answers_breaks_no_rule() {
    Day::of(Service::Billing).breaks(&[]);
    Day::of(Service::Shop).with(Trouble::Down(Node::S2), 5..40).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_healthy_service_must_not_be_empty() {
    let day = || Day::of(Service::Billing).with_mishap(5..40);

    day().serving(20..21, &[]).breaks(&[Rule::NeverEmpty]);
    day().serving(20..30, &[999]).breaks(&[Rule::NeverEmpty]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_proxy_returns_to_the_task_of_a_dead_agent_once_it_has_heard_that_no_other_is_left() {
    let empty_during = |seconds| {
        let mut day = Day::of(Service::Shop).by(Way::HaProxy).with(Trouble::Down(Node::A1), 5..50);
        day.0.instances[1].host = Some(Node::A2);
        day.serving(seconds, &[])
    };

    empty_during(ENDED..ENDED + 5).breaks(&[]);
    empty_during(ENDED..ENDED + 25).breaks(&[Rule::NeverEmpty]);
    empty_during(6..8).breaks(&[Rule::NeverEmpty]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_proxy_that_is_cut_off_may_prefer_a_lost_task_only_if_it_could_not_hear_of_the_loss() {
    let cut_during = |seconds| {
        let mut day = Day::of(Service::Shop).by(Way::HaProxy).with(Trouble::Down(Node::A1), 5..60);
        day.0.instances[1].host = Some(Node::A2);
        day.with(Trouble::CutFromServers(Node::Edge), seconds).serving(45..50, &[])
    };

    cut_during(ENDED..60).breaks(&[]);
    cut_during(ENDED + 25..60).breaks(&[Rule::NeverEmpty]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_proxy_may_use_a_dead_instance_of_the_backup_shortly_after_a_restore() {
    let empty_at = |second, steady_since| {
        let mut day = Day::of(Service::Shop).with(Trouble::Restore, 20..21);
        day.0.instances[0].ready = Some(Duration::from_secs(steady_since));
        day.serving(second..second + 1, &[])
    };

    empty_at(22, 1).by(Way::VirtualIp).breaks(&[]);

    // The source has had time to register its instances again.
    empty_at(32, 1).by(Way::VirtualIp).breaks(&[Rule::NeverEmpty]);
    // The backup contains the healthy instance too.
    empty_at(22, 0).by(Way::VirtualIp).breaks(&[Rule::NeverEmpty]);
    // DNS would name the dead instance.
    empty_at(22, 1).by(Way::ConsulDns).breaks(&[Rule::NeverEmpty]);

    // It would not, if that instance's machine had died.
    let mut on_a_lost_machine = empty_at(22, 1);
    on_a_lost_machine.0.instances[1].host = Some(Node::A2);
    on_a_lost_machine.losing(Node::A2, ENDED).breaks(&[]);

    // A recovery does not use the backup.
    let mut recovered = empty_at(22, 1).by(Way::VirtualIp);
    recovered.0.troubles[0].trouble = Trouble::Recovery;
    recovered.breaks(&[Rule::NeverEmpty]);

    // The instance of the backup would have responded.
    let mut responding = empty_at(22, 1).by(Way::VirtualIp);
    responding.0.instances[1].responds_after_its_end = true;
    responding.breaks(&[Rule::NeverEmpty]);
}

#[test]
#[ignore = "full tier: bad days"]
fn an_instance_may_be_withheld_while_nobody_can_vouch_for_it() {
    let empty = |service, trouble| Day::of(service).with(trouble, 15..25).serving(20..30, &[]);

    empty(Service::Billing, Trouble::Down(Node::A1)).breaks(&[]);
    empty(Service::Billing, Trouble::Down(Node::A2)).breaks(&[Rule::NeverEmpty]);

    // Marathon checks a task without the agent on its machine, but not without the network.
    empty(Service::Shop, Trouble::Down(Node::A1)).by(Way::MesosDns).breaks(&[Rule::NeverEmpty]);
    empty(Service::Shop, Trouble::CutOff(Node::A1)).by(Way::MesosDns).breaks(&[]);

    // Consul's names withhold everything on a node whose agent has died.
    empty(Service::Shop, Trouble::Down(Node::A1)).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_task_that_failed_during_a_cut_may_be_withheld_until_marathon_checks_it_again() {
    let withheld = || Day::of(Service::Shop).serving(17..55, &[]);
    let cut = Trouble::CutOff(Node::A1);
    let no_results = Trouble::NoCheckResults(Orchestrator::Marathon);

    withheld().with(cut, 15..20).with(no_results, 19..50).breaks(&[]);
    withheld().with(cut, 15..20).with_mishap(19..50).breaks(&[Rule::NeverEmpty]);

    // A task that has not failed keeps its last result.
    withheld().with(no_results, 15..50).breaks(&[Rule::NeverEmpty]);
}

#[test]
#[ignore = "full tier: bad days"]
fn an_ended_instance_must_leave_within_its_bound() {
    let served_until = |second| Day::of(Service::Shop).serving(0..second, &[STEADY, ENDING]);

    served_until(ENDED + 11).breaks(&[]);
    served_until(ENDED + 12).breaks(&[Rule::EndedInstancesLeave]);

    served_until(ENDED + 21).with_mishap(5..40).breaks(&[]);
    served_until(ENDED + 22).with_mishap(5..40).breaks(&[Rule::EndedInstancesLeave]);
}

#[test]
#[ignore = "full tier: bad days"]
fn an_ended_instance_may_stay_while_the_news_has_no_way() {
    let check = |troubles: &[Trouble], expected: &[Rule]| {
        let day = Day::of(Service::Shop).serving(0..45, &[STEADY, ENDING]);
        troubles.iter().fold(day, |day, trouble| day.with(*trouble, 5..40)).breaks(expected);
    };
    let marathon_down = Trouble::Unreachable(Orchestrator::Marathon);
    let mesos_down = Trouble::Unreachable(Orchestrator::Mesos);

    check(&[Trouble::Down(Node::S2), Trouble::CutOff(Node::S3)], &[]);
    check(&[Trouble::CutFromServers(Node::Edge)], &[]);
    check(&[marathon_down, mesos_down], &[]);

    check(&[marathon_down], &[Rule::EndedInstancesLeave]);
    check(&[Trouble::Down(Node::S2)], &[Rule::EndedInstancesLeave]);
    check(&[Trouble::CutFromOrchestrators(Node::S2)], &[Rule::EndedInstancesLeave]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_withdrawn_instance_comes_back_only_after_a_restore() {
    let day = || Day::of(Service::Shop).with_mishap(5..40).serving(15..16, &[STEADY, ENDING]);

    day().breaks(&[Rule::NothingReturns]);
    day().with(Trouble::Restore, 13..14).breaks(&[]);
    day().with(Trouble::Recovery, 13..14).breaks(&[]);

    // An error is no sign that the instance has gone.
    day().failing(ENDED..15).breaks(&[Rule::RunningNodesAnswer]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_recovery_reaches_an_agent_without_gossip_late() {
    let day = |closed| {
        let day = Day::of(Service::Shop).with_mishap(5..80).with(Trouble::Recovery, 13..14);
        day.with(Trouble::GossipClosed(Node::Edge), closed).serving(60..61, &[STEADY, ENDING])
    };
    let returns = |day: Day| judge(&day.0).iter().any(|it| it.rule == Rule::NothingReturns);

    assert!(!returns(day(12..58)));

    // The agent had found the recovered cluster long before.
    assert!(returns(day(12..20)));
    assert!(returns(day(50..58)));

    // The closed port of a server matters only if that server is the one that is left.
    let at_a_server = || day(0..1).with(Trouble::GossipClosed(Node::S2), 12..58);
    let others_down =
        |day: Day| day.with(Trouble::Down(Node::S1), 12..59).with(Trouble::Down(Node::S3), 12..59);
    assert!(returns(at_a_server()));
    assert!(!returns(others_down(at_a_server())));
}

#[test]
#[ignore = "full tier: bad days"]
fn the_first_result_of_a_task_may_arrive_just_before_the_news_of_its_end() {
    let day = |service, ready, back| {
        let mut day = Day::of(service).with_mishap(5..40);
        day.0.instances[1].ready = Some(Duration::from_secs(ready));
        day.0.instances[1].ended = Some(Duration::from_millis(ENDED * 1000 - 500));
        day.serving(back..back + 1, &[STEADY, ENDING])
    };

    day(Service::Shop, ENDED - 1, ENDED + 1).breaks(&[]);

    day(Service::Shop, ENDED - 1, ENDED + 2).breaks(&[Rule::NothingReturns]);
    day(Service::Shop, ENDED - 4, ENDED + 1).breaks(&[Rule::NothingReturns]);
    day(Service::Cart, ENDED - 1, ENDED + 1).breaks(&[Rule::NothingReturns]);
}

#[test]
#[ignore = "full tier: bad days"]
fn an_instance_is_withdrawn_only_when_its_agent_can_be_told() {
    let back_at = |second| {
        let mut day =
            Day::of(Service::Search).with(Trouble::Down(Node::A1), 5..30).serving(15..31, &[]);
        day.0.instances[1].end_announced = Some(Duration::from_secs(30));
        day.serving(second..second + 1, &[STEADY, ENDING])
    };

    back_at(31).breaks(&[]);
    back_at(32).breaks(&[Rule::NothingReturns]);
}

#[test]
#[ignore = "full tier: bad days"]
fn the_first_answer_after_a_restart_may_lack_an_instance_whose_node_counts_as_failed() {
    let back_at = |second, trouble| {
        let mut day = Day::of(Service::Search).with(trouble, 5..30);
        day.0.instances[1].end_announced = Some(Duration::from_secs(30));
        day.with(Trouble::DnsTokenDeleted, 5..30)
            .failing(5..31)
            .serving(30..31, &[])
            .serving(second..second + 1, &[STEADY, ENDING])
    };

    back_at(31, Trouble::Down(Node::A1)).breaks(&[]);
    back_at(32, Trouble::Down(Node::A1)).breaks(&[Rule::NothingReturns]);
    back_at(31, Trouble::Down(Node::A2)).breaks(&[
        Rule::NeverEmpty,
        Rule::EndedInstancesLeave,
        Rule::NothingReturns,
    ]);

    // The node was in doubt, but its agent has not restarted.
    back_at(31, Trouble::CutOff(Node::A1)).breaks(&[Rule::NothingReturns]);
}

#[test]
#[ignore = "full tier: bad days"]
fn all_clients_get_the_truth_after_the_time_for_recovery() {
    let day = || Day::of(Service::Cart).with_mishap(5..40);

    day().failing(20..72).breaks(&[Rule::RunningNodesAnswer]);
    day()
        .failing(20..80)
        .reporting(20..80, "no-leader", "")
        .breaks(&[Rule::RunningNodesAnswer, Rule::AllAgree]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_client_may_hear_of_an_end_just_before_the_chronicle_does() {
    let differs_at = |second: u64| {
        let day = Day::of(Service::Shop).serving(0..END, &[STEADY]);
        disagreement(&day.0, &day.0.observations[second as usize]).is_some()
    };

    assert!(differs_at(ENDED - 2));
    assert!(!differs_at(ENDED - 1));
}

#[test]
#[ignore = "full tier: bad days"]
fn a_client_that_gets_no_answer_any_more_is_noticed() {
    let mut day = Day::of(Service::Cart).reporting(0..END, "no-leader", "");
    day.0.observations.truncate(50);

    day.breaks(&[Rule::AllAgree]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_lasting_trouble_must_be_named() {
    let down = |seconds| Day::of(Service::Cart).with_unreported(Trouble::Down(Node::A2), seconds);

    down(5..40).breaks(&[Rule::TroubleIsReported]);
    down(5..40).reporting(5..41, "server-down", "s3").breaks(&[Rule::TroubleIsReported]);
    down(5..40).reporting(24..41, "members-failed", "a2").breaks(&[]);
    down(5..40).reporting(5..41, "members-failed", "a1").breaks(&[Rule::TroubleIsReported]);
    down(5..40).reporting(5..41, "clock", "a2").breaks(&[Rule::TroubleIsReported]);
    down(5..20).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_deleted_token_must_be_named_only_if_a_connected_agent_uses_it() {
    let deleted = Trouble::ServiceTokenDeleted(Service::Billing);
    let day = || Day::of(Service::Billing).with_unreported(deleted, 5..40);

    day().breaks(&[Rule::TroubleIsReported]);
    day().with(Trouble::CutFromServers(Node::A1), 5..40).breaks(&[]);

    day().reporting(5..41, "token-gone", "the service billing-7").breaks(&[]);
    day().reporting(5..41, "token-gone", "acl.tokens.dns").breaks(&[Rule::TroubleIsReported]);

    let mut with_another_token = day();
    with_another_token.0.instances[0].is_wrapped = true;
    with_another_token.breaks(&[]);

    let mut never_registered = day();
    never_registered.0.instances[0].ready = Some(Duration::from_secs(6));
    never_registered.breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn lasting_wrong_answers_must_be_reported() {
    Day::of(Service::Cart).failing(20..80).breaks(&[
        Rule::RunningNodesAnswer,
        Rule::AllAgree,
        Rule::TroubleIsReported,
    ]);
}

#[test]
#[ignore = "full tier: bad days"]
fn the_report_is_silent_when_all_is_well() {
    let day = || Day::of(Service::Cart).with_mishap(5..40);

    day().reporting(20..70, "server-down", "s3").breaks(&[]);
    day().reporting(20..72, "server-down", "s3").breaks(&[Rule::CalmIsSilent]);

    day().reporting(80..90, "token-gone", "a1").breaks(&[]);
    day().reporting(80..92, "token-gone", "a1").breaks(&[Rule::CalmIsSilent]);
}

#[test]
#[ignore = "full tier: bad days"]
fn the_time_to_report_a_trouble_begins_when_the_majority_is_back() {
    let unreported_until = |end| {
        Day::of(Service::Billing)
            .with(Trouble::Down(Node::S2), 5..20)
            .with(Trouble::Down(Node::S3), 5..20)
            .with_unreported(Trouble::Unreachable(Orchestrator::Mesos), 5..end)
    };

    unreported_until(40).breaks(&[]);
    unreported_until(50).breaks(&[Rule::TroubleIsReported]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_withdrawn_instance_leaves_within_the_bound_and_returns_afterwards() {
    for instruction in [Instruction::Drain(endpoint(STEADY)), Instruction::Maintenance(Node::A1)] {
        let day = || Day::of(Service::Shop).with_order(instruction, 15..45);

        day().serving(30..50, &[]).breaks(&[]);
        day().breaks(&[Rule::OrdersApply]);
        day().serving(16..40, &[]).breaks(&[Rule::OrdersApply]);
        day().serving(16..END, &[]).breaks(&[
            Rule::NeverEmpty,
            Rule::AllAgree,
            Rule::TroubleIsReported,
        ]);

        day().with(Trouble::Restore, 16..17).breaks(&[]);
        day().with(Trouble::CutFromServers(Node::Edge), 14..30).breaks(&[]);
        day().with(Trouble::Down(Node::A1), 16..17).breaks(&[Rule::OrdersApply]);
    }

    let elsewhere = Day::of(Service::Shop).with_order(Instruction::Maintenance(Node::A2), 15..45);
    elsewhere.serving(30..50, &[]).breaks(&[Rule::NeverEmpty]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_weight_applies_to_all_instances_until_it_is_reset() {
    let instruction = Instruction::Weight { service: Service::Shop, weight: 9 };
    let day = || Day::of(Service::Shop).with_order(instruction, 15..45);

    day().weighing(20, &[1]).weighing(40, &[9]).weighing(50, &[9]).weighing(90, &[1]).breaks(&[]);
    day().weighing(40, &[1, 9]).breaks(&[Rule::OrdersApply]);
    day().weighing(90, &[9]).breaks(&[Rule::OrdersApply]);
    day().with(Trouble::Restore, 16..17).weighing(40, &[1]).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_lost_machine_is_reported_all_day_and_excuses_no_other_report() {
    let day = || Day::of(Service::Cart).losing(Node::A2, 5);

    day().breaks(&[]);
    day().reporting(5..END, "members-failed", "a1").breaks(&[Rule::CalmIsSilent]);
    day().reporting(5..END, "no-tolerance", "").breaks(&[Rule::CalmIsSilent]);

    let mut forgotten = day();
    forgotten.0.health_reports[90].entries.clear();
    forgotten.breaks(&[Rule::TroubleIsReported]);
}

#[test]
#[ignore = "full tier: bad days"]
fn an_operation_must_succeed_once_the_other_mishaps_are_over() {
    let given_up_at = |second, is_final| {
        let mut day = Day::of(Service::Cart).with_mishap(5..40);
        let at = Duration::from_secs(second);
        day.0.refusals.push(Refusal {
            mishap: "restore".into(),
            at,
            error: "500".into(),
            is_final,
        });
        day
    };

    given_up_at(59, false).breaks(&[]);
    given_up_at(61, false).breaks(&[Rule::OperationsSucceed]);
    given_up_at(59, true).breaks(&[Rule::OperationsSucceed]);
}
