//! The table of the policies in the manual.

use anyhow::Result;
use catalog::assessment::{Policy, Reason, Treatment, Workload, policy};

fn word(treatment: Treatment) -> &'static str {
    match treatment {
        Treatment::Serve => "serve",
        Treatment::LastResort => "last resort",
        Treatment::Drain => "drain",
        Treatment::Omit => "omit",
    }
}

fn cell(policy: Policy, reason: Reason) -> String {
    let [other, mesos, marathon] = [Workload::Other, Workload::MesosTask, Workload::MarathonTask]
        .map(|workload| word((policy.rule)(reason, workload)));

    if mesos == other && marathon == other {
        other.to_owned()
    } else if mesos == marathon {
        format!("{other}; tasks: {mesos}")
    } else {
        format!("{other}; Marathon's tasks: {marathon}; other tasks: {mesos}")
    }
}

#[test]
#[ignore = "full tier: the traffic matrix"]
fn the_manual_shows_every_policy() -> Result<()> {
    let titles = policy::DEFAULTS.map(|policy| policy.title);
    let mut table =
        format!("| if | {} |\n|---|{}\n", titles.join(" | "), "---|".repeat(titles.len()));

    for &reason in Reason::ALL {
        let cells = policy::DEFAULTS.map(|policy| cell(policy, reason));
        table += &format!("| {} | {} |\n", reason.text(), cells.join(" | "));
    }

    blackbox::golden::table_of("traffic-matrix", "traffic.md", &table)
}
