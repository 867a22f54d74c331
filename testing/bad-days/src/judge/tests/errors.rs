//! Which errors the manual promises.

use super::*;

const REFUSED: &[Rule] = &[Rule::RunningNodesAnswer];

#[test]
#[ignore = "full tier: bad days"]
fn an_error_needs_a_cause_and_ends_with_it() {
    use Node::{A2, Edge, S2, S3};
    use Trouble::{CutFromServers, CutOff, DnsTokenDeleted, Down, GossipClosed, Restore, Wiped};
    use Way::{BlockingQuery, ConsulDns, HaProxy, HealthRead};

    // The troubles last from second 15 to second 40.
    #[track_caller]
    fn check(way: Way, troubles: &[Trouble], second: u64, expected: &[Rule]) {
        let day = Day::of(Service::Billing).by(way).failing(second..second + 1);
        troubles.iter().fold(day, |day, trouble| day.with(*trouble, 15..40)).breaks(expected);
    }

    check(ConsulDns, &[], 20, REFUSED);
    check(ConsulDns, &[Down(S2), Down(S3)], 20, REFUSED);
    check(ConsulDns, &[CutOff(Edge)], 20, REFUSED);
    check(ConsulDns, &[Restore], 20, REFUSED);
    check(ConsulDns, &[Down(Edge)], 45, &[]);
    check(ConsulDns, &[Down(Edge)], 46, REFUSED);
    check(ConsulDns, &[Wiped(Edge)], 60, &[]);
    check(ConsulDns, &[Wiped(Edge)], 61, REFUSED);
    check(ConsulDns, &[DnsTokenDeleted], 60, &[]);
    check(ConsulDns, &[DnsTokenDeleted], 61, REFUSED);

    check(BlockingQuery, &[DnsTokenDeleted], 20, REFUSED);
    check(BlockingQuery, &[CutFromServers(Edge)], 20, REFUSED);

    check(HealthRead, &[CutFromServers(Edge)], 20, &[]);
    check(HealthRead, &[GossipClosed(Edge)], 20, REFUSED);
    check(HealthRead, &[Down(S2)], 26, &[]);
    check(HealthRead, &[Down(S2)], 27, REFUSED);
    check(HealthRead, &[Down(S2), Down(S3)], 60, &[]);
    check(HealthRead, &[Down(S2), Down(S3)], 61, REFUSED);

    check(HaProxy, &[CutOff(Edge)], 20, &[]);
    check(HaProxy, &[CutOff(A2)], 20, REFUSED);
    check(HaProxy, &[Down(Edge)], 20, REFUSED);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_restarted_server_has_time_to_catch_up() {
    let day = || Day::of(Service::Billing).at(Node::S2).with(Trouble::Down(Node::S2), 15..40);

    day().failing(15..51).breaks(&[]);
    day().failing(15..52).breaks(REFUSED);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_wrong_clock_keeps_out_only_a_node_that_starts_with_tls() {
    let day = |has_tls| {
        let mut day = Day::of(Service::Billing).by(Way::HealthRead).failing(45..46);
        day.0.has_tls = has_tls;
        day.with(Trouble::WrongClock(Node::Edge), 15..50)
    };

    day(true).with(Trouble::Down(Node::Edge), 16..17).breaks(&[]);
    day(false).with(Trouble::Down(Node::Edge), 16..17).breaks(REFUSED);
    day(true).breaks(REFUSED);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_client_dies_with_its_machine() {
    Day::of(Service::Billing).losing(Node::Edge, 20).failing(20..END).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn an_election_without_a_mishap_excuses_errors_only_on_a_stalling_machine() {
    let day = |way, stalls: &[u64]| {
        let mut day = Day::of(Service::Billing).by(way).failing(45..46);
        day.0.store.terms.insert(2, Duration::from_secs(47));
        day.0.stalls.extend(stalls.iter().copied().map(Duration::from_secs));
        day
    };

    day(Way::HealthRead, &[44]).breaks(&[]);
    day(Way::HealthRead, &[20]).breaks(REFUSED);
    day(Way::ConsulDns, &[44]).breaks(REFUSED);
}

#[test]
#[ignore = "full tier: bad days"]
fn haproxy_may_time_out_until_it_hears_that_its_last_instance_has_ended() {
    let failing_at = |second| {
        let mut day = Day::of(Service::Shop).by(Way::HaProxy).serving(20..END, &[]);
        day.0.instances[0].ended = Some(Duration::from_secs(20));
        day.failing(second..second + 1)
    };

    failing_at(15).breaks(REFUSED);
    failing_at(40).breaks(&[]);
    failing_at(41).breaks(REFUSED);
    failing_at(41).with(Trouble::CutFromServers(Node::Edge), 15..45).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_virtual_ip_may_use_the_task_of_a_lost_machine_until_it_can_have_heard_of_its_end() {
    let failing_at = |second| {
        let day = Day::of(Service::Wiki).by(Way::VirtualIp).losing(Node::A1, 20);
        day.serving(20..END, &[]).failing(second..second + 1)
    };
    let without_orchestrators = |second| failing_at(second).with(Trouble::SiteDnsDown, 21..45);

    failing_at(40).breaks(&[]);
    failing_at(41).breaks(REFUSED);
    without_orchestrators(65).breaks(&[]);
    without_orchestrators(66).breaks(REFUSED);
}

#[test]
#[ignore = "full tier: bad days"]
fn an_instance_that_is_withdrawn_cannot_replace_one_that_has_ended() {
    let failing = || Day::of(Service::Shop).by(Way::HaProxy).failing(ENDED + 1..ENDED + 2);
    let drain = Instruction::Drain(endpoint(STEADY));

    failing().breaks(REFUSED);
    failing().with_order(drain, ENDED..ENDED + 5).breaks(&[]);
}
