//! Whether a response has all additional records for its SRV records, which may share some.

use super::{records, targets};
use serde_json::Value;
use std::collections::BTreeSet;

/// The most additional records that a response may have.
#[derive(Clone, Copy)]
pub(super) struct AdditionalLimits {
    pub per_owner: usize,
    /// The most addresses to which a target leads. The CNAMEs on the way do not count.
    pub per_target: usize,
}

/// Whether an address of a target, or a CNAME that leads to one, is missing. A target that several SRV records
/// have may have all its addresses by chance, although each time only some of them were written.
pub(super) fn lacks_addresses(answer: &Value, all: &Value, limits: AdditionalLimits) -> bool {
    let beside = records(answer, "additional");
    let there = records(all, "additional");
    targets(answer, "answer").into_iter().any(|target| {
        let mut seen = BTreeSet::new();
        let mut ends = vec![target];
        let mut needed = Vec::new();
        while let Some(end) = ends.pop() {
            let of_it: Vec<_> = there.iter().filter(|(owner, ..)| *owner == end).collect();
            if of_it.iter().filter(|(_, rtype, _)| rtype != "txt").count() > limits.per_owner {
                return true;
            }
            if seen.insert(end) {
                ends.extend(of_it.iter().map(|(_, _, data)| data.clone()));
                needed.extend(of_it);
            }
        }

        let addresses = needed.iter().filter(|(_, rtype, _)| rtype != "cname").count();
        addresses > limits.per_target || needed.into_iter().any(|record| !beside.contains(record))
    })
}

/// Whether a TXT record of a node is missing, where the target is the instance's own address. Only the order of
/// the records shows which node a target is on: addresses and TXT records are in the order of the targets.
pub(super) fn lacks_texts(answer: &Value, all: &Value) -> bool {
    let text = |record: &Value, key: &str| record[key].as_str().expect("text").to_lowercase();
    let beside = records(answer, "additional");
    let returned = records(answer, "answer");
    let targets = all["answer"].as_array().expect("records").iter();
    let mut targets = targets.map(|it| text(it, "rdata")).filter(|it| it.contains(".addr."));
    let mut of = None;
    all["additional"].as_array().expect("records").iter().any(|record| {
        let owner = text(record, "name");
        let rtype = text(record, "type");
        let data = text(record, "rdata");
        if rtype != "txt" {
            of = owner.contains(".addr.").then(|| targets.next().expect("a target"));
            return false;
        }
        let is_returned =
            of.as_ref().is_some_and(|of| returned.iter().any(|(.., target)| target == of));
        is_returned && !beside.contains(&(owner, rtype, data))
    })
}

/// Whether several names lead to the same addresses: then a record that did not fit for one of them may have
/// been written for another.
pub(super) fn share_addresses(all: &Value) -> bool {
    let returned = records(all, "answer").into_iter().chain(records(all, "additional"));
    let leading = returned.filter(|(_, rtype, _)| ["srv", "cname"].contains(&rtype.as_str()));
    let ends = leading.map(|(owner, rtype, data)| {
        let end = data.rsplit(' ').next().expect("a target").to_owned();
        (end, if rtype == "srv" { String::new() } else { owner })
    });
    let ends: BTreeSet<(String, String)> = ends.collect();
    let names: BTreeSet<&String> = ends.iter().map(|(end, _)| end).collect();
    names.len() < ends.len()
}
