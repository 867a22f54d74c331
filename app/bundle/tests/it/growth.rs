//! The cost of a request may grow only with the size of its response.
//!
//! Every route that can be read and every kind of DNS name is measured in a small catalog and in one that is ten times as
//! large: once as a read, and once as a waiter during changes that do not concern it. The routes come from the server's own
//! table, so a new route is measured without being named here. Callgrind counts the instructions, so they do not depend
//! on the speed of the machine.
//!
//! The same requests are also made at a client agent, and `agents` measures what they cost its server.

mod agents;
mod callgrind;
mod catalog;
mod exceptions;
mod names;
mod routes;

use callgrind::{Counter, Measurement};
use std::collections::BTreeMap;

/// The rows of each table in the small catalog, and in the large one.
///
/// Larger catalogs take too long under callgrind. With these, a scan of less than about 1,000 instructions a row stays
/// below the limits: `catalog/nodes?node-meta` is such a scan.
const SIZES: [usize; 2] = [30, 300];

/// Trees get deeper, so a lookup may cost this much more.
const MAX_FACTOR: f64 = 1.4;

/// The instructions by which two equal requests may differ, because of the allocator and of random hashes.
const NOISE: f64 = 80_000.0;

/// Whether the cost has grown faster than the response.
fn grows(small: &Measurement, large: &Measurement) -> bool {
    let response = (large.bytes as f64 / small.bytes.max(1) as f64).max(1.0);
    large.instructions as f64 > small.instructions as f64 * response * MAX_FACTOR + NOISE
}

/// Compares the two measurements of each case, and checks that exactly the listed exceptions grow.
fn judge(measurements: Vec<Measurement>, exceptions: &[exceptions::Exception]) {
    let mut by_case: BTreeMap<String, Vec<Measurement>> = BTreeMap::new();
    for measurement in measurements {
        by_case.entry(measurement.case.clone()).or_default().push(measurement);
    }

    let mut problems = Vec::new();
    for (case, both) in &by_case {
        let [small, large] = &both[..] else { panic!("{case} was not measured in both catalogs") };
        let exception =
            exceptions.iter().find(|exception| exception.cases.contains(&case.as_str()));
        let figures = format!(
            "{case}: {} and {} instructions for {} and {} bytes",
            small.instructions, large.instructions, small.bytes, large.bytes
        );
        println!("{figures}");

        match exception {
            None if grows(small, large) => problems.push(format!("grows: {figures}")),
            Some(exception) if !grows(small, large) => {
                problems.push(format!("no longer grows because {}: {figures}", exception.reason));
            }
            _ => {}
        }
    }

    let listed = exceptions.iter().flat_map(|exception| exception.cases);
    problems.extend(
        listed.filter(|case| !by_case.contains_key(**case)).map(|case| format!("unknown: {case}")),
    );
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// Measures all cases in both catalogs, and judges them. `input` prepares what need not run under callgrind.
fn check(
    input: fn() -> String,
    measure: fn(usize, &mut Counter),
    exceptions: &[exceptions::Exception],
) {
    let in_both = |counter: &mut Counter| SIZES.iter().for_each(|size| measure(*size, counter));
    if let Some(measurements) = callgrind::run(input, in_both) {
        judge(measurements, exceptions);
    }
}

#[test]
#[ignore = "takes minutes; `make growth` runs it"]
fn the_cost_of_each_route_grows_only_with_its_response() {
    check(String::new, routes::measure, exceptions::ROUTES);
}

#[test]
#[ignore = "takes minutes; `make growth` runs it"]
fn the_cost_of_each_kind_of_name_grows_only_with_its_response() {
    check(String::new, names::measure, &[]);
}

#[test]
#[ignore = "takes minutes; `make growth` runs it"]
fn the_cost_of_a_request_at_an_agent_for_its_server_grows_only_with_its_response() {
    check(agents::list_requests, agents::measure, exceptions::AT_AGENTS);
}

#[test]
fn a_scan_is_noticed_and_a_longer_response_is_not() {
    let of = |instructions, bytes| Measurement { case: String::new(), instructions, bytes };

    assert!(grows(&of(400_000, 500), &of(900_000, 500)));
    assert!(!grows(&of(400_000, 500), &of(440_000, 500)));
    assert!(!grows(&of(400_000, 500), &of(4_000_000, 5_000)));
    assert!(grows(&of(400_000, 500), &of(40_000_000, 5_000)));
}
