//! The rules for two datacenters.

use super::*;
use crate::cast::Datacenter::{Primary, Secondary};
use crate::chronicle::Question::{Failover, GlobalToken, LocalName, RemoteName};
use crate::chronicle::Trouble::{DatacentersCut, DnsTokenDeleted, Down, Rebuilding, Restore};
use crate::chronicle::{Edition, Probe, Question, Sighting, Signal};

/// A day on which a client at b1 gets the newest edition each second, except for `signal` during the seconds `odd`.
/// The trouble lasts from 10 s to 40 s.
fn day(question: Question, trouble: Trouble, odd: &Range<u64>, signal: &Signal) -> Chronicle {
    let probe = Probe { node: Node::B1, question };
    let troubles = vec![TroubleSpan { trouble, span: span(10..40) }];
    let mut chronicle = Chronicle { watched: span(0..END), troubles, ..Chronicle::default() };

    for second in 0..END {
        let number = second as u16;
        let span = span(second..second);
        let signal = if odd.contains(&second) { signal.clone() } else { Signal::Edition(number) };

        chronicle.beacons.editions.push(Edition { beacon: probe.beacon(), number, span });
        chronicle.beacons.sightings.push(Sighting { probe, span, signal });
    }
    chronicle
}

fn breaks(chronicle: &Chronicle, rule: Rule) -> bool {
    judge(chronicle).iter().any(|finding| finding.rule == rule)
}

fn check_rows(rule: Rule, signal: &Signal, rows: &[(Question, Trouble, Range<u64>, bool)]) {
    for row @ (question, trouble, odd, is_broken) in rows {
        assert_eq!(breaks(&day(*question, *trouble, odd, signal), rule), *is_broken, "{row:?}");
    }
}

#[test]
#[ignore = "full tier: bad days"]
fn only_an_empty_datacenter_may_deny_a_beacon() {
    check_rows(
        Rule::BeaconsExist,
        &Signal::Denied,
        &[
            (Failover, DatacentersCut, 20..21, true),
            (Failover, Down(Node::T1), 20..21, true),
            (RemoteName, DnsTokenDeleted, 20..21, true),
            (RemoteName, Rebuilding(Primary), 20..65, false),
            (RemoteName, Rebuilding(Primary), 20..75, true),
            (RemoteName, Rebuilding(Primary), 60..61, true),
            (GlobalToken, Rebuilding(Primary), 20..21, true),
            (LocalName, Rebuilding(Primary), 20..21, true),
            (GlobalToken, Rebuilding(Secondary), 20..40, false),
        ],
    );
}

#[test]
#[ignore = "full tier: bad days"]
fn a_running_node_keeps_its_last_known_answers() {
    check_rows(
        Rule::BeaconsAreAnswered,
        &Signal::Failed("SERVFAIL".into()),
        &[
            (RemoteName, DatacentersCut, 20..21, true),
            (Failover, Down(Node::T1), 20..21, true),
            (RemoteName, Down(Node::B1), 10..65, false),
            (RemoteName, Down(Node::B1), 10..75, true),
            (LocalName, Down(Node::B1), 10..45, false),
            (LocalName, Down(Node::B1), 10..65, true),
            (LocalName, DnsTokenDeleted, 10..65, false),
            (GlobalToken, DnsTokenDeleted, 20..21, true),
        ],
    );
}

#[test]
#[ignore = "full tier: bad days"]
fn a_node_that_restarts_during_a_cut_is_excused_until_the_link_is_back() {
    let mut chronicle =
        day(RemoteName, Down(Node::B1), &(10..END), &Signal::Failed("SERVFAIL".into()));
    chronicle.troubles.push(TroubleSpan { trouble: DatacentersCut, span: span(30..80) });

    assert!(!breaks(&chronicle, Rule::BeaconsAreAnswered));
}

#[test]
#[ignore = "full tier: bad days"]
fn changes_cross_a_working_link() {
    check_rows(
        Rule::BeaconsAreCurrent,
        &Signal::Edition(10),
        &[
            (GlobalToken, DatacentersCut, 10..65, false),
            (GlobalToken, DatacentersCut, 10..75, true),
            (RemoteName, Restore, 10..65, false),
            (RemoteName, Down(Node::S1), 10..25, false),
            (RemoteName, Down(Node::S1), 10..35, true),
            (LocalName, DatacentersCut, 10..35, true),
            (LocalName, Down(Node::T1), 10..65, false),
        ],
    );
}

#[test]
#[ignore = "full tier: bad days"]
fn the_clients_of_a_rebuilt_primary_are_judged_again_after_its_restore() {
    for (rebuilt, empty, is_broken) in
        [(Primary, 20..55, false), (Primary, 20..65, true), (Secondary, 20..25, true)]
    {
        let mut chronicle = Day::of(Service::Billing).serving(empty.clone(), &[]).0;
        chronicle.troubles.push(TroubleSpan { trouble: Rebuilding(rebuilt), span: span(20..40) });

        assert_eq!(breaks(&chronicle, Rule::NeverEmpty), is_broken, "{rebuilt:?} {empty:?}");
    }
}

#[test]
#[ignore = "full tier: bad days"]
fn the_second_datacenter_is_silent_in_the_evening() {
    for (alarmed_until, is_broken) in [(95, false), (END, true)] {
        let mut chronicle = Chronicle { watched: span(0..END), ..Chronicle::default() };
        for second in 0..END {
            let entries = Vec::from_iter((second < alarmed_until).then(ReportEntry::default));
            chronicle.beacons.reports.push(HealthReport {
                server: Node::T1,
                span: span(second..second),
                entries,
            });
        }

        assert_eq!(breaks(&chronicle, Rule::CalmIsSilent), is_broken);
    }
}
