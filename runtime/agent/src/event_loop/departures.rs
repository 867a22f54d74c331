//! Keeps the cause of a program's end until the catalog has it.
//!
//! `rutter run` registers that cause as a check, and then deregisters its instance. If no pass succeeds in between, as
//! without a leader, the catalog would see only the removal. So one more pass writes the check, and the next removes it.

use crate::local::{Local, Operation, Touched};
use catalog::{NodeKey, View};
use model::acl::Secret;
use model::{Check, EndingKind, Fact, Folded, Instance, Registration, Status, Tenant};
use rutter_core::ExistingChecks;
use std::collections::BTreeMap;

/// The most causes that are kept. Further instances are removed without their cause.
const MAX_DEPARTURES: usize = 256;

/// The deregistered instances whose report the catalog lacks, by case-folded ID. They are kept only in memory.
#[derive(Default)]
pub struct Departures(BTreeMap<Folded, Departure>);

struct Departure {
    instance: Instance,
    token: Option<Secret>,
    report: Check,
    kind: EndingKind,
    is_in_pass: bool,
}

impl Departures {
    /// Must be called before the instance with this ID is deregistered.
    pub fn keep(&mut self, id: &Folded, local: &Local, view: &View) {
        let Some(instance) = local.instance(id) else { return };
        let checks = local.checks_of(id).map(|(_, held)| &held.check);
        let reports = checks.filter_map(|check| match check.fact.as_deref()? {
            Fact::Ended(ending) => Some((ending.kind, check)),
            _ => None,
        });
        let Some((kind, report)) = reports.min_by_key(|(kind, _)| *kind) else { return };

        let key = NodeKey::new(Tenant::DEFAULT, local.node()).check(&report.id);
        let is_written = matches!(view.check(&key), Ok(Some(row)) if row.fact == report.fact);
        let hides_crash = !kind.is_crash() && self.0.get(id).is_some_and(|it| it.kind.is_crash());
        if is_written || hides_crash || self.0.len() >= MAX_DEPARTURES {
            return;
        }

        let (_, token) = local.origin(id);
        let departure = Departure {
            instance: Instance::clone(instance),
            token: token.cloned(),
            report: report.clone(),
            kind,
            is_in_pass: false,
        };
        self.0.insert(id.clone(), departure);
    }

    /// The registrations for a pass that begins. Its scope has the reports, because their removal is still pending.
    pub fn added_to(&mut self, local: &Local) -> Local {
        let mut extended = local.clone();

        for (id, departure) in &mut self.0 {
            departure.is_in_pass = true;
            let token = departure.token.clone();
            let report = departure.report.clone();

            let operation = match local.instance(id) {
                None => {
                    let instance = departure.instance.clone();
                    let registration = Registration { instance, checks: vec![report], token };
                    Operation::Register(Box::new(registration), ExistingChecks::Keep)
                }
                // The program runs again, and must not be withheld for its earlier end.
                Some(successor) if successor.service == departure.instance.service => {
                    let report = Check { status: Status::Passing, ..report };
                    Operation::RegisterCheck(Box::new(report), token)
                }
                Some(_) => continue,
            };

            // A refusal costs only the cause.
            let _ = extended.apply(operation);
        }

        extended
    }

    /// Forgets what a successful pass has written, and returns the rows that the next pass must remove.
    pub fn written(&mut self) -> Option<Touched> {
        let mut touched = Touched::default();

        for (id, departure) in self.0.extract_if(.., |_, departure| departure.is_in_pass) {
            touched.instances.push(id);
            touched.checks.push(departure.report.id.fold());
        }

        (!touched.instances.is_empty()).then_some(touched)
    }
}
