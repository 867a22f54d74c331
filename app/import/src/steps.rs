//! The steps of a move, each a use of the command: copy, follow, compare, switch, back, forget.

use super::compare::Comparison;
use super::dns::Resolvers;
use super::follow::{Replicator, TICK};
use super::inventory::{Direction, items};
use super::protection::Protection;
use super::record::Phase;
use super::report::{Report, Topic};
use super::round::{Import, Progress};
use super::row::{Id, Part, text};
use super::system::Error;
use client::failure::{Failure, Outcome};
use client::output::{self, Format};
use client::signals::Stop;
use client::status::HAS_COMPLAINTS;
use futures_util::future::join_all;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often a part is copied and compared while the source keeps changing.
const ATTEMPTS: usize = 5;

/// The pause before a comparison is repeated, in which a follower can catch up.
const SETTLING: Duration = Duration::from_millis(300);

/// The lists of what ends with its system.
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
    /// Whether differences do not prevent a switch, and a switch does not prevent an import.
    pub force: bool,
    /// The form of the output.
    pub format: Format,
}

/// The failure of a step that has changed nothing.
pub fn unchanged(error: impl std::fmt::Display) -> Failure {
    format!("Error: {error}. Nothing was changed.").into()
}

fn interrupted(error: Error) -> Failure {
    format!("Error: {error}. What was copied so far stays; repeat the command to continue.").into()
}

impl Steps {
    fn phase(&self) -> Phase {
        self.import.direction.order(Phase::Importing, Phase::Returning).0
    }

    /// Checks that both systems are the right ones. Returns Consul's datacenter, and notes if rutter's is another one.
    async fn connect(&self, report: &mut Report) -> Result<String, Error> {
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
        self.check_protection(report).await?;
        Ok(theirs)
    }

    /// Leaves out the part `acl` unless both systems have ACLs, and warns at once if rutter protects less than Consul.
    async fn check_protection(&self, report: &mut Report) -> Result<(), Error> {
        let Import { consul, rutter, direction, .. } = &self.import;
        let theirs = match &consul.snapshot {
            Some(snapshot) => snapshot.has_acls.then_some(false),
            None => Protection::of(&consul.system).await?.map(|it| it.default_allows),
        };
        let ours = Protection::of(&rutter.system).await?.map(|it| it.default_allows);
        if theirs.and(ours).is_none() {
            if *self.parts.borrow() == [Part::Acl] {
                let name = if ours.is_none() { "rutter" } else { "Consul" };
                return Err(Error::Rejected(format!("{name} has no ACLs")));
            }
            self.parts.borrow_mut().retain(|part| *part != Part::Acl);
        }
        let (from, to) = direction.names();
        let lack = match direction.order(theirs, ours) {
            (Some(_), None) => "has none, and gets no tokens or policies",
            (Some(false), Some(true)) => "allows by default",
            _ => return Ok(()),
        };
        let text = format!(
            "{from} has ACLs and {to} {lack}: its clients can read what is copied, keys and tokens of queries too"
        );
        output::eprint(&format!("Warning: {text}"));
        report.remark(Topic::Warning, text);
        Ok(())
    }

    /// Counts what the source has besides the parts.
    async fn count_left_out(&self, report: &mut Report) -> Result<(), Error> {
        let source = self.import.sides(self.import.direction).0;
        let acl =
            super::acl::KINDS.into_iter().filter(|_| !self.parts.borrow().contains(&Part::Acl));
        let acl: Vec<_> = acl.map(|kind| (kind.table, kind.list)).collect();
        let mut counts = source.snapshot.as_ref().map(|it| it.left_out.clone()).unwrap_or_default();
        if let Some(snapshot) = source.snapshot.as_ref().filter(|_| !acl.is_empty()) {
            for id in snapshot.read(Part::Acl, &[]).rows.keys() {
                *counts.entry(id.table().to_owned()).or_default() += 1;
            }
        }
        for (name, path) in
            NEVER_COPIED.into_iter().chain(acl).filter(|_| source.snapshot.is_none())
        {
            let list = source.system.find(path).await?;
            counts.extend(list.and_then(|it| Some((name.to_owned(), it.as_array()?.len()))));
        }
        for (kind, path) in TENANTS.into_iter().filter(|_| source.snapshot.is_none()) {
            for tenant in items(source.system.find(path).await?.unwrap_or_default()) {
                let name = text(&tenant["Name"]);
                let why = "all data of other namespaces and partitions";
                report.note_if(name != "default", Topic::LeftOut, why, &format!("{kind} {name}"));
            }
        }
        report
            .remark(Topic::LeftOut, "sessions, events, coordinates and the certificate authority");
        for (name, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            report.remark(Topic::LeftOut, format!("{name}: {count}"));
        }
        Ok(())
    }

    /// The selected parts whose phase is as wanted.
    async fn parts_in(&self, is_wanted: impl Fn(Option<Phase>) -> bool) -> Vec<Part> {
        let store = self.import.store.lock().await;
        self.parts
            .borrow()
            .iter()
            .copied()
            .filter(|part| is_wanted(store.record.phase(*part)))
            .collect()
    }

    /// The parts that may be copied in the chosen direction, which are put into its phase.
    async fn begin(&self, datacenter: &str, report: &mut Report) -> Result<Vec<Part>, Failure> {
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

    /// Copies and compares each part, and repeats that while it has differences that a round changes.
    async fn copy_parts(
        &self,
        parts: &[Part],
        mut comparison: Comparison<'_>,
        report: &mut Report,
    ) -> Result<(), Error> {
        for part in parts {
            let mut progress = Progress::new(*part, self.phase(), self.allow_removals);
            let mut copied = self.import.round(&mut progress).await?;
            for attempt in (1..=ATTEMPTS).filter(|_| !self.import.is_dry_run) {
                let compared = comparison.run(*part, self.import.direction).await?;
                if compared.differences.is_empty() || attempt == ATTEMPTS {
                    report.add(compared);
                    break;
                }
                let mut next = self.import.round(&mut progress).await?;
                let is_stable = next.total().written + next.total().removed == 0;
                next.continue_from(&copied);
                copied = next;
                if is_stable && attempt > 1 {
                    report.add(compared);
                    break;
                }
            }
            report.add(copied);
        }
        let is_missing = |(topic, _): &(Topic, String)| *topic == Topic::Missing;
        match report.compared == Some(0) && report.notes.keys().any(is_missing) {
            true => Err(Error::Rejected(format!(
                "{} has none of the endpoints; check the URL",
                self.import.consul.system.title()
            ))),
            false => Ok(()),
        }
    }

    /// Copies once, in either direction, and compares.
    pub async fn copy(&self) -> Outcome {
        let mut report = Report::default();
        let datacenter = self.connect(&mut report).await.map_err(unchanged)?;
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
        self.connect(&mut report).await.map_err(unchanged)?;
        let returning = self.parts_in(|phase| phase == Some(Phase::Returning)).await;
        for part in &self.parts_in(|_| true).await {
            let direction =
                if returning.contains(part) { Direction::Back } else { self.import.direction };
            let mut compared = comparison.run(*part, direction).await.map_err(unchanged)?;
            for _ in 1..ATTEMPTS {
                if compared.differences.is_empty() {
                    break;
                }
                tokio::time::sleep(SETTLING).await;
                let last = std::mem::replace(
                    &mut compared,
                    comparison.run(*part, direction).await.map_err(unchanged)?,
                );
                if last.differences == compared.differences {
                    break;
                }
            }
            report.add(compared);
        }
        if report.compared == Some(0) {
            return Err(unchanged(format!(
                "{} has none of the endpoints; check the URL",
                self.import.consul.system.title()
            )));
        }
        self.finish(&report, "", report.is_clean())
    }

    /// Copies and compares; if that is clean, ends the import.
    pub async fn switch(&self) -> Outcome {
        let mut report = Report::default();
        let rutter = &self.import.rutter.system;
        self.import.store.lock().await.load(rutter).await.map_err(unchanged)?;
        let is_open = |phase| phase != Some(Phase::Switched);
        // Without ACLs, their part was never begun. Consul may be gone by now.
        let open = self.parts_in(is_open).await;
        let unbegun = self.parts_in(|it| it.is_none()).await;
        if open.is_empty()
            || open == [Part::Acl]
                && unbegun == open
                && self.parts.borrow().len() > 1
                && self
                    .connect(&mut Report::default())
                    .await
                    .map_or(true, |_| !self.parts.borrow().contains(&Part::Acl))
        {
            return self.finish(&report, "Switched already: the data is rutter's own", true);
        }
        let datacenter = self.connect(&mut report).await.map_err(unchanged)?;
        let open = self.parts_in(is_open).await;
        self.count_left_out(&mut report).await.map_err(unchanged)?;
        self.import.enter(&open, Phase::Importing, &datacenter).await.map_err(unchanged)?;
        let comparison = Comparison { is_for_switch: true, ..self.comparison() };
        self.copy_parts(&open, comparison, &mut report).await.map_err(interrupted)?;
        if !report.is_clean() && !self.force {
            return self.finish(
                &report,
                "Not switched: resolve the above, or accept it with -force",
                false,
            );
        }
        self.import.enter(&open, Phase::Switched, &datacenter).await.map_err(interrupted)?;
        if let Err(error) = self.after_switch(&open, &mut report).await {
            report.remark(
                Topic::Warning,
                format!("changes of Consul since the comparison may be missing: {error}"),
            );
        }
        let names = open.iter().map(|part| part.name()).collect::<Vec<_>>().join(", ");
        self.finish(
            &report,
            &format!("Switched: {names}. The data is rutter's own, and following ends"),
            true,
        )
    }

    /// Copies what has changed during the comparison, with the time limits of checks. Notes checks that no agent runs.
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

    async fn follow_parts(&self) -> Outcome {
        let mut report = Report::default();
        let mut last = None;
        let datacenter = loop {
            match self.connect(&mut report).await {
                Ok(datacenter) => break datacenter,
                Err(Error::Unavailable(why)) if last.as_ref() == Some(&why) => {}
                Err(Error::Unavailable(why)) => {
                    output::eprint(&format!("{}; trying again", last.insert(why)))
                }
                Err(error) => return Err(unchanged(error)),
            }
            tokio::time::sleep(TICK).await;
        };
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
        if is_success { Ok(()) } else { Err(Failure::silent(HAS_COMPLAINTS)) }
    }
}
