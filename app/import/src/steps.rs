//! The steps of a move, each a use of the command: copy, follow, compare, switch, back, forget.

use super::compare::Comparison;
use super::dns::Resolvers;
use super::follow::{Replicator, TICK};
use super::inventory::{Direction, items};
use super::protection::Protection;
use super::read::InventoryReader;
use super::record::Phase;
use super::report::{Report, Topic};
use super::round::{Import, Progress};
use super::row::{Id, Part, text};
use super::system::{Error, System};
use client::failure::{CommandFailure, Outcome};
use client::output::{self, Format};
use client::signals::Stop;
use client::status::HAS_DIAGNOSTICS;
use futures_util::future::join_all;
use serde_json::Value;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often a part is copied and compared while the source keeps changing.
const ATTEMPTS: usize = 5;

/// The pause before a comparison is repeated, in which a running `-follow` can catch up.
const SETTLING: Duration = Duration::from_millis(300);

/// The name and path of each list whose data is never copied, and only counted for the report.
const NEVER_COPIED: [(&str, &str); 4] = [
    ("sessions", "/v1/session/list"),
    ("events", "/v1/event/list"),
    ("coordinates", "/v1/coordinate/nodes"),
    ("peerings", "/v1/peerings"),
];

/// The lists of Consul Enterprise of which only `default` is read.
const TENANTS: [(&str, &str); 2] =
    [("namespace", "/v1/namespaces"), ("partition", "/v1/partitions")];

/// The systems, and how the steps treat them.
pub struct Steps {
    /// The systems.
    pub import: Import,
    /// The selected parts.
    pub parts: RefCell<Vec<Part>>,
    /// The DNS servers, if names are compared.
    pub resolvers: Option<Resolvers>,
    /// Whether rows that would be held are removed.
    pub allow_removals: bool,
    /// Whether differences do not prevent a switch, and neither a switch nor an open target prevents an import.
    pub force: bool,
    /// The form of the output.
    pub format: Format,
}

/// Why a step connects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// It copies data that the target may not have yet.
    Copy,
    /// It only reads, or completes a copy that the user has already accepted.
    Review,
}

/// What a system allows a client for which it has no rule.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AclMode {
    Disabled,
    DefaultAllow,
    DefaultDeny,
}

impl AclMode {
    async fn of(reader: &InventoryReader) -> Result<AclMode, Error> {
        // A snapshot does not have the default policy, so the stricter one is assumed.
        if let Some(snapshot) = &reader.snapshot {
            return Ok(if snapshot.has_acls { AclMode::DefaultDeny } else { AclMode::Disabled });
        }

        Ok(match Protection::of(&reader.system).await? {
            None => AclMode::Disabled,
            Some(protection) if protection.default_allows => AclMode::DefaultAllow,
            Some(_) => AclMode::DefaultDeny,
        })
    }
}

/// The failure of a step that has changed nothing.
pub fn unchanged(error: impl std::fmt::Display) -> CommandFailure {
    format!("{error}. Nothing was changed.").into()
}

/// The failure of a step that may have copied some rows.
fn interrupted(error: Error) -> CommandFailure {
    format!("{error}. What was copied so far stays; rerun the command to continue.").into()
}

impl Steps {
    /// The phase of the parts while they are copied.
    fn phase(&self) -> Phase {
        match self.import.direction {
            Direction::In => Phase::Importing,
            Direction::Back => Phase::Returning,
        }
    }

    /// Loads the record, and checks that it belongs to this Consul. Returns Consul's datacenter, and warns if rutter's
    /// datacenter has a different name.
    async fn connect(&self, report: &mut Report, purpose: Purpose) -> Result<String, Error> {
        let Import { consul, rutter, store, .. } = &self.import;
        let mut store = store.lock().await;
        store.load(&rutter.system).await?;

        let theirs = match &consul.snapshot {
            Some(snapshot) => snapshot.datacenter.clone(),
            None => consul.system.datacenter().await?,
        };
        let ours = rutter.system.datacenter().await?;

        let recorded = &store.record.head.datacenter;
        if !theirs.is_empty() && !recorded.is_empty() && theirs != *recorded {
            return Err(Error::Rejected(format!(
                "this rutter has an import of datacenter {recorded}, and this Consul is {theirs}; -forget ends the first import"
            )));
        }

        if !theirs.is_empty() && theirs != ours {
            let text = format!(
                "Consul's datacenter is {theirs} and rutter's is {ours}; clients that name it will notice"
            );
            report.remark(Topic::Warning, text);
        }

        self.check_protection(report, purpose).await?;
        Ok(theirs)
    }

    /// Leaves out the part `acl` unless both systems have ACLs, and refuses to copy into a system that protects less.
    async fn check_protection(&self, report: &mut Report, purpose: Purpose) -> Result<(), Error> {
        let Import { consul, rutter, direction, .. } = &self.import;
        let theirs = AclMode::of(consul).await?;
        let ours = AclMode::of(rutter).await?;

        if theirs == AclMode::Disabled || ours == AclMode::Disabled {
            if *self.parts.borrow() == [Part::Acl] {
                let name = if ours == AclMode::Disabled { "rutter" } else { "Consul" };
                return Err(Error::Rejected(format!("{name} has no ACLs")));
            }
            self.parts.borrow_mut().retain(|part| *part != Part::Acl);
        }

        let (from, to) = direction.names();
        let lack = match direction.order(theirs, ours) {
            (AclMode::DefaultAllow | AclMode::DefaultDeny, AclMode::Disabled) => {
                "has none, and gets no tokens or policies"
            }
            (AclMode::DefaultDeny, AclMode::DefaultAllow) => "allows by default",
            (AclMode::DefaultDeny, AclMode::DefaultDeny) if self.opens_keys().await? => {
                "lets requests without a token read all keys"
            }
            _ => return Ok(()),
        };

        let text = format!(
            "{from} has ACLs and {to} {lack}: its clients can read what is copied, keys and tokens of queries too"
        );
        if purpose == Purpose::Copy && !self.import.is_dry_run && !self.force {
            return Err(Error::Rejected(format!(
                "{text}; secure {to} first, or accept that with -force"
            )));
        }

        output::eprint(&format!("Warning: {text}"));
        report.remark(Topic::Warning, text);
        Ok(())
    }

    /// Whether only the target shows its keys to the anonymous token, as during the transition of `operator secure`.
    async fn opens_keys(&self) -> Result<bool, Error> {
        let (source, target) = self.import.sides(self.import.direction);

        Ok(target.system.shows_keys_to_anyone().await?
            && !source.system.shows_keys_to_anyone().await?)
    }

    /// Reports how much data of the source is not copied, such as sessions and events.
    async fn count_left_out(&self, report: &mut Report) -> Result<(), Error> {
        let source = self.import.source();
        let skips_acls = !self.parts.borrow().contains(&Part::Acl);

        let mut counts = BTreeMap::new();
        if let Some(snapshot) = &source.snapshot {
            counts.clone_from(&snapshot.left_out);
            if skips_acls {
                for id in snapshot.read(Part::Acl, &[]).rows.keys() {
                    *counts.entry(id.table().to_owned()).or_default() += 1;
                }
            }
        } else {
            let mut lists = NEVER_COPIED.to_vec();
            if skips_acls {
                lists.extend(super::acl::KINDS.map(|kind| (kind.table, kind.list)));
            }
            for (name, path) in lists {
                if let Some(Value::Array(list)) = source.system.find(path).await? {
                    counts.insert(name.to_owned(), list.len());
                }
            }
            note_other_tenants(&source.system, report).await?;
        }

        report
            .remark(Topic::LeftOut, "sessions, events, coordinates and the certificate authority");
        for (name, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            report.remark(Topic::LeftOut, format!("{name}: {count}"));
        }
        Ok(())
    }

    /// The selected parts for whose phase `accepts` holds. A part that was never imported has no phase.
    async fn parts_in(&self, accepts: impl Fn(Option<Phase>) -> bool) -> Vec<Part> {
        let store = self.import.store.lock().await;
        self.parts
            .borrow()
            .iter()
            .copied()
            .filter(|part| accepts(store.record.phase(*part)))
            .collect()
    }

    /// Returns the selected parts that may be copied in the chosen direction. Unless this is a dry run, it also records
    /// that they are now being copied.
    async fn begin(
        &self,
        datacenter: &str,
        report: &mut Report,
    ) -> Result<Vec<Part>, CommandFailure> {
        let (parts, why) = match self.import.direction {
            Direction::In => (
                self.parts_in(|phase| self.force || phase != Some(Phase::Switched)).await,
                "it was switched and is rutter's own; -back copies it to Consul, -force imports it again",
            ),
            Direction::Back => {
                (self.parts_in(|phase| phase.is_some()).await, "it was never imported")
            }
        };
        if parts.is_empty() {
            return Err(unchanged(format!("the data is not copied, because {why}")));
        }

        for part in self.parts.borrow().iter().filter(|part| !parts.contains(part)) {
            report.note(Topic::LeftOut, why, &part.name());
        }
        self.count_left_out(report).await.map_err(unchanged)?;

        if !self.import.is_dry_run {
            self.import.enter(&parts, self.phase(), datacenter).await.map_err(unchanged)?;
        }
        Ok(parts)
    }

    fn comparison(&self) -> Comparison<'_> {
        Comparison {
            import: &self.import,
            resolvers: self.resolvers.as_ref(),
            passed: BTreeSet::new(),
            is_for_switch: false,
        }
    }

    /// Copies and compares each part. A dry run only plans.
    async fn copy_parts(
        &self,
        parts: &[Part],
        mut comparison: Comparison<'_>,
        report: &mut Report,
    ) -> Result<(), Error> {
        for part in parts {
            let mut progress = Progress::new(*part, self.phase(), self.allow_removals);
            let mut copied = self.import.round(&mut progress).await?;
            if !self.import.is_dry_run {
                let compared = self.converge(&mut progress, &mut comparison, &mut copied).await?;
                report.add(compared);
            }
            report.add(copied);
        }

        let lacks_endpoints = report.notes.keys().any(|(topic, _)| *topic == Topic::Missing);
        if report.compared == Some(0) && lacks_endpoints {
            return Err(self.no_endpoints());
        }
        Ok(())
    }

    /// Compares a part, and copies it again while that may remove differences. Returns the last comparison, and adds the
    /// further rounds to `copied`.
    async fn converge(
        &self,
        progress: &mut Progress,
        comparison: &mut Comparison<'_>,
        copied: &mut Report,
    ) -> Result<Report, Error> {
        let mut attempt = 1;
        loop {
            let compared = comparison.run(progress.part, self.import.direction).await?;
            if compared.differences.is_empty() || attempt == ATTEMPTS {
                return Ok(compared);
            }

            let mut next = self.import.round(progress).await?;
            let is_stable = next.total().written + next.total().removed == 0;
            next.continue_from(copied);
            *copied = next;

            // The first differences are always checked again, because they may have gone without this round's help.
            if is_stable && attempt > 1 {
                return Ok(compared);
            }
            attempt += 1;
        }
    }

    fn no_endpoints(&self) -> Error {
        let consul = self.import.consul.system.title();
        Error::Rejected(format!("{consul} has none of the endpoints; check the URL"))
    }

    /// Copies once, in either direction, and compares.
    pub async fn copy(&self) -> Outcome {
        let mut report = Report::default();
        let datacenter = self.connect(&mut report, Purpose::Copy).await.map_err(unchanged)?;
        let parts = self.begin(&datacenter, &mut report).await?;

        let failed = if self.import.is_dry_run { unchanged } else { interrupted };
        self.copy_parts(&parts, self.comparison(), &mut report).await.map_err(failed)?;

        let end =
            if self.import.is_dry_run { "This was a dry run: nothing was written" } else { "" };
        self.finish(&report, end, report.is_clean())
    }

    /// Compares, and writes nothing.
    pub async fn compare(&self) -> Outcome {
        let mut report = Report::default();
        let mut comparison = self.comparison();
        self.connect(&mut report, Purpose::Review).await.map_err(unchanged)?;

        let returning = self.parts_in(|phase| phase == Some(Phase::Returning)).await;
        for part in &self.parts_in(|_| true).await {
            let direction =
                if returning.contains(part) { Direction::Back } else { self.import.direction };
            let compared = compare_until_settled(&mut comparison, *part, direction).await;
            report.add(compared.map_err(unchanged)?);
        }

        if report.compared == Some(0) {
            return Err(unchanged(self.no_endpoints()));
        }
        self.finish(&report, "", report.is_clean())
    }

    /// Copies and compares; if that is clean, ends the import.
    pub async fn switch(&self) -> Outcome {
        let mut report = Report::default();
        let rutter = &self.import.rutter.system;
        self.import.store.lock().await.load(rutter).await.map_err(unchanged)?;
        if self.is_switched().await {
            return self.finish(&report, "Switched already: the data is rutter's own", true);
        }

        // Here `-force` also accepts differences, so an import that has begun must not need it for its open target. Such a
        // target gets no ACLs.
        let never_imported = self.parts_in(|phase| phase.is_none()).await;
        let has_begun = never_imported.iter().all(|part| *part == Part::Acl);
        let purpose = if has_begun { Purpose::Review } else { Purpose::Copy };

        let datacenter = self.connect(&mut report, purpose).await.map_err(unchanged)?;
        let unswitched = self.unswitched_parts().await;
        self.count_left_out(&mut report).await.map_err(unchanged)?;
        self.import.enter(&unswitched, Phase::Importing, &datacenter).await.map_err(unchanged)?;

        let comparison = Comparison { is_for_switch: true, ..self.comparison() };
        self.copy_parts(&unswitched, comparison, &mut report).await.map_err(interrupted)?;
        if !report.is_clean() && !self.force {
            return self.finish(
                &report,
                "Not switched: resolve the above, or accept it with -force",
                false,
            );
        }

        self.import.enter(&unswitched, Phase::Switched, &datacenter).await.map_err(interrupted)?;
        if let Err(error) = self.after_switch(&unswitched, &mut report).await {
            report.remark(
                Topic::Warning,
                format!("changes of Consul since the comparison may be missing: {error}"),
            );
        }

        let names = unswitched.iter().map(|part| part.name()).collect::<Vec<_>>().join(", ");
        self.finish(
            &report,
            &format!("Switched: {names}. The data is rutter's own, and following ends"),
            true,
        )
    }

    async fn unswitched_parts(&self) -> Vec<Part> {
        self.parts_in(|phase| phase != Some(Phase::Switched)).await
    }

    /// Whether an earlier switch has left nothing to do for the selected parts.
    async fn is_switched(&self) -> bool {
        let unswitched = self.unswitched_parts().await;
        let never_imported = self.parts_in(|phase| phase.is_none()).await;
        if unswitched.is_empty() {
            return true;
        }

        // If a system has no ACLs, the part `acl` is never imported, so it remains after all other parts are switched.
        let lacks_only_acls = unswitched == [Part::Acl]
            && never_imported == unswitched
            && self.parts.borrow().len() > 1;
        if !lacks_only_acls {
            return false;
        }

        match self.connect(&mut Report::default(), Purpose::Review).await {
            // Connecting deselects the part unless both systems have ACLs.
            Ok(_) => !self.parts.borrow().contains(&Part::Acl),
            // Consul may be gone by now.
            Err(_) => true,
        }
    }

    /// Copies what has changed during the comparison, now including `DeregisterCriticalServiceAfter` of critical
    /// checks. Warns about checks that no agent runs.
    async fn after_switch(&self, parts: &[Part], report: &mut Report) -> Result<(), Error> {
        for part in parts {
            let last = self.import.round(&mut Progress::new(*part, Phase::Switched, false)).await?;
            report.add_changes(&last);
        }

        if parts.contains(&Part::Catalog) {
            let (_, rutter) = self.import.read(Part::Catalog, Direction::In).await?;
            let checks = rutter.rows.keys().filter(|id| matches!(id, Id::Check(..)));
            for node in checks.filter(|id| !rutter.managed.contains(id)).filter_map(Id::host) {
                let text = "these nodes have checks that no agent of rutter runs; they keep their last status";
                report.note(Topic::Warning, text, &node);
            }
        }
        Ok(())
    }

    /// Follows until a signal, or until all parts are switched.
    pub async fn follow(&self) -> Outcome {
        let mut stop = Stop::listen().map_err(unchanged)?;
        tokio::select! {
            outcome = self.follow_parts() => outcome,
            _ = stop.next() => Ok(()),
        }
    }

    /// Connects, and waits for a system that is unavailable. A cause is printed only when it changes.
    async fn connect_with_retries(&self, report: &mut Report) -> Result<String, Error> {
        let mut last_cause = None;
        loop {
            let cause = match self.connect(report, Purpose::Copy).await {
                Err(Error::Unavailable(cause)) => cause,
                result => return result,
            };

            if last_cause.as_ref() != Some(&cause) {
                output::eprint(&format!("{cause}; trying again"));
                last_cause = Some(cause);
            }
            tokio::time::sleep(TICK).await;
        }
    }

    async fn follow_parts(&self) -> Outcome {
        let mut report = Report::default();
        let datacenter = self.connect_with_retries(&mut report).await.map_err(unchanged)?;

        let parts = self.begin(&datacenter, &mut report).await?;
        if self.format == Format::Pretty {
            output::print(&format!("Following {}\n{}", self.route(), report.text()));
        }

        let follow = async |part: Part| {
            let progress = Progress::new(part, self.phase(), self.allow_removals);
            Replicator::new(&self.import, part, self.format).run(progress).await;
        };
        join_all(parts.into_iter().map(follow)).await;
        Ok(())
    }

    fn route(&self) -> String {
        let (source, target) = self.import.sides(self.import.direction);
        format!("{} to {}", source.system.title(), target.system.title())
    }

    /// Prints the report, and a last line unless it is empty.
    fn finish(&self, report: &Report, end: &str, is_success: bool) -> Outcome {
        match self.format {
            Format::Json => {
                let mut json = report.json();
                json["Result"] = end.into();
                output::print_json(&json, "  ")?;
            }
            Format::Pretty => {
                let parts = [format!("From {}", self.route()), report.text(), end.to_owned()];
                output::print(
                    &Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join("\n"),
                );
            }
        }
        if is_success { Ok(()) } else { Err(CommandFailure::silent(HAS_DIAGNOSTICS)) }
    }
}

/// Repeats a comparison until it finds no differences, or the same ones twice, but at most [`ATTEMPTS`] times.
async fn compare_until_settled(
    comparison: &mut Comparison<'_>,
    part: Part,
    direction: Direction,
) -> Result<Report, Error> {
    let mut compared = comparison.run(part, direction).await?;

    for _ in 1..ATTEMPTS {
        if compared.differences.is_empty() {
            break;
        }

        tokio::time::sleep(SETTLING).await;
        let next = comparison.run(part, direction).await?;
        if next.differences == compared.differences {
            return Ok(next);
        }
        compared = next;
    }
    Ok(compared)
}

/// Notes the namespaces and partitions of Consul Enterprise that are not copied.
async fn note_other_tenants(source: &System, report: &mut Report) -> Result<(), Error> {
    for (kind, path) in TENANTS {
        for tenant in items(source.find(path).await?.unwrap_or_default()) {
            let name = text(&tenant["Name"]);
            if name != "default" {
                let why = "all data of other namespaces and partitions";
                report.note(Topic::LeftOut, why, &format!("{kind} {name}"));
            }
        }
    }
    Ok(())
}
