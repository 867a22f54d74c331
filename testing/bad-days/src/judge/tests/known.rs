//! A known failure explains its own findings, and not the neighbouring ones: a wide entry would hide the next fault.

use super::*;

impl Day {
    /// For each finding of this rule, the name of the known failure that explains it.
    fn explanations(&self, rule: Rule) -> Vec<Option<&'static str>> {
        let findings = judge(&self.0).into_iter().filter(|finding| finding.rule == rule);
        let explained = findings.map(|finding| crate::known::explanation(&self.0, &finding));

        explained.map(|known| known.map(|known| known.name)).collect()
    }
}

#[test]
#[ignore = "full tier: bad days"]
fn older_rows_are_known_only_at_a_restarted_server_with_a_slow_disk() {
    let restart = Trouble::Down(Node::S2);
    let slow_disk = Trouble::SlowDisk(Node::S2);

    let rows = [
        (Way::ConsulDns, restart, slow_disk, Some("unsynced-rows")),
        (Way::ConsulDns, Trouble::Down(Node::S3), slow_disk, None),
        (Way::ConsulDns, restart, Trouble::SlowDisk(Node::S3), None),
        (Way::Xds, restart, slow_disk, None),
    ];

    for (way, down, slow, expected) in rows {
        let day = Day::of(Service::Billing).at(Node::S2).by(way);
        let day = day.with(down, 40..45).with(slow, 5..80).serving(50..51, &[STEADY, ENDING]);

        assert_eq!(day.explanations(Rule::NothingReturns), [expected], "{way:?} {down:?} {slow:?}");
    }
}
