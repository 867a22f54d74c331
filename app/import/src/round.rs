//! One round for one part: read both systems, plan, record the intention, write, record the result.

use super::inventory::{Direction, Inventory, LeftOut};
use super::moved::{self, Machines};
use super::plan::{Hold, Kept, Plan, Planner, Rules};
use super::read::InventoryReader;
use super::record::{Head, Mark, Phase, Update};
use super::report::{Report, Topic};
use super::row::{Id, Part};
use super::store::Store;
use super::system::Error;
use super::unknown::UnknownFields;
use super::write::{Refusal, RowFailure, RowFailures, Writer};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// How long many rows must stay missing in the source before their copies are removed, as in decision 0015.
const CONFIRMED_AFTER: Duration = Duration::from_secs(30);

/// The time between two lines of progress.
const PROGRESS_PERIOD: Duration = Duration::from_secs(2);

/// Both systems, and what the user has chosen.
pub struct Import {
    pub consul: InventoryReader,
    pub rutter: InventoryReader,
    /// The record of what both systems had when they last agreed.
    pub store: Mutex<Store>,
    /// The fields of Consul's rows that rutter has refused.
    pub unknown_fields: RefCell<UnknownFields>,
    /// Which system is copied to the other.
    pub direction: Direction,
    /// The prefixes of the keys to copy. The empty prefix selects all keys.
    pub prefixes: Vec<String>,
    /// Whether the source wins conflicts.
    pub overwrite: bool,
    /// Whether nothing is written.
    pub is_dry_run: bool,
}

/// The state that is carried from one round of a part to the next.
pub struct Progress {
    pub part: Part,
    /// The phase that the part must be in. A round fails if another command has changed it.
    pub phase: Phase,
    /// Whether the next round removes rows that would be held.
    pub allow_removals: bool,
    /// Whether the last round left something that another one can complete.
    pub is_unfinished: bool,
    /// Rows that the target has refused. They are not sent again until they change.
    pub refused: BTreeMap<Id, RefusedRow>,
    /// The last index of each list of the source. The record may have older ones, because idle rounds do not write it.
    indexes: BTreeMap<String, u64>,
    /// Since when so many rows have been missing in the source that their removal is held back.
    mass_loss_since: Option<Instant>,
}

/// A write that the target has refused.
pub struct RefusedRow {
    /// The digest of the content that was sent.
    digest: u64,
    refusal: Refusal,
}

impl Progress {
    /// The state before the first round.
    pub fn new(part: Part, phase: Phase, allow_removals: bool) -> Progress {
        Progress {
            part,
            phase,
            allow_removals,
            is_unfinished: false,
            refused: BTreeMap::new(),
            indexes: BTreeMap::new(),
            mass_loss_since: None,
        }
    }
}

/// The rows of a round, and its plan.
struct Round {
    source: Inventory,
    target: Inventory,
    plan: Plan,
    /// The marks of the written rows before the round.
    before: BTreeMap<Id, Option<Mark>>,
}

impl Import {
    /// The source and the target.
    pub fn sides(&self, direction: Direction) -> (&InventoryReader, &InventoryReader) {
        direction.order(&self.consul, &self.rutter)
    }

    /// The system that is copied, in the direction that the user has chosen.
    pub fn source(&self) -> &InventoryReader {
        let (source, _) = self.sides(self.direction);
        source
    }

    /// The system that is written to.
    fn target(&self) -> &InventoryReader {
        let (_, target) = self.sides(self.direction);
        target
    }

    /// Reads the inventories of the source and the target.
    pub async fn read(
        &self,
        part: Part,
        direction: Direction,
    ) -> Result<(Inventory, Inventory), Error> {
        let mut consul = self.consul.read(part, &self.prefixes).await?;
        let mut rutter = self.rutter.read(part, &self.prefixes).await?;
        self.unknown_fields.borrow().remove_from(&mut consul);

        if part == Part::Catalog {
            // This is last, so that an agent has the least time to take over a row before it is written.
            self.rutter.add_managed_by_rutter(&mut rutter).await?;
            consul.add_managed_by_consul();
            super::kubernetes::exclude_synced(&mut consul);

            if direction == Direction::In {
                let running = self.running_agents(&consul, &rutter);
                moved::exclude_unclaimed(&mut consul, &rutter, &running);
            }
        }

        if part == Part::Acl {
            super::acl::drop_unknown_fields(&mut consul);
            super::acl::align(&mut consul, &rutter, self.store.lock().await.record.marks(part));
            if self.rutter.system.is_secondary().await? {
                super::acl::drop_global_objects(&mut consul);
                super::acl::drop_global_objects(&mut rutter);
            }
        }

        Ok(direction.order(consul, rutter))
    }

    /// The nodes on which Consul's agent still runs its checks. A snapshot shows only the past, so there an agent
    /// counts as running until rutter replaces it.
    pub fn running_agents(&self, consul: &Inventory, rutter: &Inventory) -> BTreeSet<Id> {
        match self.consul.snapshot {
            Some(_) => moved::unreplaced_agents(consul, rutter),
            None => moved::live_agents(consul),
        }
    }

    /// Records the services of machines on which Consul's agent has stopped, and warns if their new agents lack some of
    /// them. This must happen before the round removes those rows.
    async fn record_moves(
        &self,
        consul: &Inventory,
        rutter: &Inventory,
        report: &mut Report,
    ) -> Result<(), Error> {
        let mut running = self.running_agents(consul, rutter);

        // Checks are read before instances. If an agent leaves in between, it seems to be alive and to have
        // deregistered its instances. Reading the checks again tells the two cases apart.
        let has_vanished = |id: &Id| {
            !consul.rows.contains_key(id)
                && !rutter.managed.contains(id)
                && id.host().is_some_and(|node| running.contains(&node))
        };
        if self.consul.snapshot.is_none() && rutter.instances().any(|(id, ..)| has_vanished(id)) {
            running = &running & &moved::live_agents(&self.consul.checks().await?);
        }

        let mut store = self.store.lock().await;
        store.load(&self.rutter.system).await?;

        let machines = Machines::new(consul, rutter);
        let awaited =
            machines.awaited(store.record.awaited(), store.record.marks(Part::Catalog), &running);
        for loss in machines.losses(&awaited) {
            report.note(Topic::Warning, moved::REMEDY, &loss.row);
        }

        if self.is_dry_run || awaited == store.record.awaited() {
            return Ok(());
        }

        let head = Head { awaited: Some(awaited), ..Head::default() };
        let guard = Some((Part::Catalog, Phase::Importing));
        store.save(&self.rutter.system, &Update { head, marks: Vec::new() }, guard).await
    }

    /// Does some work, and reports on standard error how far it is while it takes long.
    pub async fn with_progress<T>(
        &self,
        part: Part,
        doing: &str,
        work: impl Future<Output = T>,
    ) -> T {
        let responses = || self.consul.system.responses.get() + self.rutter.system.responses.get();
        let mut work = Box::pin(work);
        let began = Instant::now();
        let before = responses();

        loop {
            if let Ok(done) = tokio::time::timeout(PROGRESS_PERIOD, &mut work).await {
                return done;
            }

            let part = part.name();
            let seconds = began.elapsed().as_secs();
            let count = responses() - before;
            let left = match self.target().system.unwritten.get() {
                0 => String::new(),
                rows => format!(", {rows} rows left to write"),
            };
            client::output::eprint(&format!(
                "{part}: {doing} for {seconds}s, {count} requests{left}"
            ));
        }
    }

    /// Puts parts into a phase.
    pub async fn enter(&self, parts: &[Part], phase: Phase, datacenter: &str) -> Result<(), Error> {
        let phases = parts.iter().map(|part| (*part, phase)).collect();
        let head = Head { datacenter: datacenter.to_owned(), phases, ..Head::default() };
        let update = Update { head, marks: Vec::new() };
        self.store.lock().await.save(&self.rutter.system, &update, None).await
    }

    /// Makes the target follow the source once, and reports what was done.
    pub async fn round(&self, progress: &mut Progress) -> Result<Report, Error> {
        let mut earlier = Report::default();
        loop {
            let mut report =
                self.with_progress(progress.part, "copying", self.copy(progress)).await?;
            report.continue_from(&earlier);
            if !self.learn_unknown_fields(progress) {
                return Ok(report);
            }

            // The refused rows are sent again, now without the fields that rutter does not know.
            progress.refused.clear();
            earlier = report;
        }
    }

    /// Remembers the unknown fields for which rutter has refused rows. Returns whether any field is new, so that a
    /// retry may succeed. ACL objects are skipped, because `acl::drop_unknown_fields` has already cleaned them.
    fn learn_unknown_fields(&self, progress: &Progress) -> bool {
        if self.direction == Direction::Back || progress.part == Part::Acl {
            return false;
        }

        let mut has_learned = false;
        for (id, row) in &progress.refused {
            if let Some(field) = &row.refusal.unknown_field {
                has_learned |= self.unknown_fields.borrow_mut().learn(id, field);
            }
        }
        has_learned
    }

    /// Reads, plans and writes once.
    async fn copy(&self, progress: &mut Progress) -> Result<Report, Error> {
        let mut report = Report::default();
        if progress.part == Part::Acl && self.direction == Direction::Back {
            report.remark(Topic::LeftOut, "changes of ACL objects, which are not copied to Consul");
            return Ok(report);
        }

        let (mut source, target) = self.read(progress.part, self.direction).await?;
        let (from, to) = self.direction.names();
        if let Some(list) = target.filtered.first() {
            return Err(Error::Rejected(format!(
                "the token for {to} may not read all of {list}; use one that may"
            )));
        }

        if progress.part == Part::Catalog {
            match progress.phase {
                Phase::Importing if source.is_complete() => {
                    self.record_moves(&source, &target, &mut report).await?
                }
                // From now on, the results of Consul's agents no longer arrive.
                Phase::Switched => moved::exclude_unclaimed(&mut source, &target, &BTreeSet::new()),
                Phase::Importing | Phase::Returning => {}
            }
        }

        let left_out = source.left_out();
        note_gaps(&source, &left_out, from, &mut report);
        let newest = |side: &Inventory| side.indexes.values().max().copied();
        if self.direction == Direction::Back && newest(&source) > newest(&target) {
            let text = "rutter's indexes are higher than Consul's; restart clients that wait for changes when you \
                        move them, or they may be blocked for their whole wait time";
            report.remark(Topic::Warning, text);
        }

        source.rows.retain(|id, _| !left_out.contains_key(id));
        source.adapt(self.direction, &target);
        if progress.phase == Phase::Importing {
            source.drop_limits_of_critical_checks();
        }

        let round = self.plan(progress, source, &left_out, target).await?;
        let failures = match self.is_dry_run {
            true => RowFailures::new(),
            false => self.execute(progress, &round).await?,
        };
        self.note_results(progress, &round, failures, &mut report);
        progress.allow_removals = false;
        Ok(report)
    }

    /// Makes the plan, and saves the intended writes in the record so that they are recognised after a crash.
    async fn plan(
        &self,
        progress: &mut Progress,
        source: Inventory,
        left_out: &BTreeMap<Id, LeftOut>,
        target: Inventory,
    ) -> Result<Round, Error> {
        let part = progress.part;
        let (from, _) = self.direction.names();
        let indexes = source.indexes.iter().map(|(list, index)| (format!("{from} {list}"), *index));
        let indexes: BTreeMap<String, u64> = indexes.collect();

        let mut store = self.store.lock().await;
        store.load(&self.rutter.system).await?;

        let last = |list| progress.indexes.get(list).or(store.record.head.indexes.get(list));
        let rules = Rules {
            direction: self.direction,
            overwrite: self.overwrite,
            allow_removals: progress.allow_removals,
            // A snapshot may be older than what was copied before.
            has_index_fallen: self.consul.snapshot.is_some()
                || indexes.iter().any(|(list, now)| last(list).is_some_and(|it| now < it)),
            is_mass_loss_confirmed: progress
                .mass_loss_since
                .is_some_and(|it| it.elapsed() >= CONFIRMED_AFTER),
            is_whole: part != Part::Keys || self.prefixes == [""],
        };

        let marks = store.record.marks(part);
        let mut plan = Planner { source: &source, left_out, target: &target, marks, rules }.plan();
        // A refused row is not sent again until its content changes.
        progress
            .refused
            .retain(|id, row| plan.writes.get(id).is_some_and(|it| it.pending == row.digest));
        plan.writes.retain(|id, _| !progress.refused.contains_key(id));
        let before =
            plan.writes.keys().map(|id| (id.clone(), marks.get(&id.digest()).copied())).collect();

        if !self.is_dry_run {
            let pending = plan.writes.iter().map(|(id, mark)| (id.digest(), Some(*mark)));
            let marks = plan.marks.iter().copied().chain(pending);
            let marks = marks.map(|(number, mark)| (part, number, mark));
            let mut update = Update { marks: marks.collect(), ..Update::default() };
            // A round that changes nothing writes nothing.
            if rules.has_index_fallen || !update.marks.is_empty() || !plan.removals.is_empty() {
                update.head.indexes = indexes.clone();
            }
            store.save(&self.rutter.system, &update, Some((part, progress.phase))).await?;
        }

        progress.indexes.extend(indexes);
        let is_mass_loss = plan.kept.values().any(|why| *why == Kept::Held(Hold::MassLoss));
        if is_mass_loss {
            progress.mass_loss_since.get_or_insert_with(Instant::now);
        } else {
            progress.mass_loss_since = None;
        }

        Ok(Round { source, target, plan, before })
    }

    /// Writes, and records what the target has afterwards.
    async fn execute(&self, progress: &Progress, round: &Round) -> Result<RowFailures, Error> {
        let part = progress.part;
        let reader = self.target();
        let Round { source, target, plan, before } = round;

        let failures = Writer { system: &reader.system, source, target, plan }.write(part).await;
        reader.system.unwritten.set(0);
        let failures = failures?;

        // Keys are stored as they are written. Other rows may get defaults, or lose fields in an older Consul.
        let stored = match part == Part::Keys || plan.writes.is_empty() {
            true => Inventory::default(),
            false => reader.read(part, &[]).await?,
        };

        let mut marks = Vec::new();
        for (id, mark) in &plan.writes {
            let mark = if failures.contains_key(id) {
                before.get(id).copied().flatten()
            } else {
                let stored = stored.rows.get(id).map_or(mark.pending, |row| row.digest);
                let (consul, rutter) = self.direction.order(mark.pending, stored);
                Some(Mark { consul, rutter, pending: 0, ..*mark })
            };
            marks.push((part, id.digest(), mark));
        }
        for id in plan.removals.iter().filter(|id| !failures.contains_key(id)) {
            marks.push((part, id.digest(), None));
        }

        // There is no guard: the writes have happened, whatever the phase has become.
        let update = Update { marks, ..Update::default() };
        self.store.lock().await.save(&self.rutter.system, &update, None).await?;
        Ok(failures)
    }

    /// Adds the outcome of a round to the report, and notes in `progress` what the next round must know.
    fn note_results(
        &self,
        progress: &mut Progress,
        round: &Round,
        failures: RowFailures,
        report: &mut Report,
    ) {
        let plan = &round.plan;
        let (from, to) = self.direction.names();

        for (table, count) in &plan.unchanged {
            report.counts(table).unchanged += count;
        }
        for id in plan.writes.keys().filter(|id| !failures.contains_key(id)) {
            report.counts(id.table()).written += 1;
            if self.is_dry_run {
                report.note(Topic::Planned, "write", id);
            }
        }
        for id in plan.removals.iter().filter(|id| !failures.contains_key(id)) {
            report.counts(id.table()).removed += 1;
            if self.is_dry_run {
                report.note(Topic::Planned, "remove", id);
            }
        }
        for (id, why) in &plan.kept {
            let (topic, reason) = reason_for(*why, from, to);
            report.note(topic, reason, id);
        }

        // The change of an existing node needs another round. Its id may have become free, or its liveness check may have
        // been removed for a new id.
        let is_node = |id: &Id| matches!(id, Id::Node(_)) && round.target.rows.contains_key(id);
        let mut changed = plan.writes.keys().chain(&plan.removals);
        progress.is_unfinished = changed.any(|id| is_node(id) && !failures.contains_key(id));

        for (id, failure) in failures {
            match (failure, plan.writes.get(&id)) {
                (RowFailure::Raced, _) => progress.is_unfinished = true,
                (RowFailure::Refused(refusal), Some(mark)) => {
                    progress.refused.insert(id, RefusedRow { digest: mark.pending, refusal });
                }
                (RowFailure::Refused(refusal), None) => {
                    report.note(Topic::Refused, refusal.reason, &id)
                }
            }
        }
        for (id, row) in &progress.refused {
            report.note(Topic::Refused, &row.refusal.reason, id);
        }
    }
}

/// Reports what is not copied, what will work differently in the target, and which lists of the source are incomplete.
fn note_gaps(
    source: &Inventory,
    left_out: &BTreeMap<Id, LeftOut>,
    from: &str,
    report: &mut Report,
) {
    for (id, why) in left_out {
        let topic = if *why == LeftOut::LegacyToken { Topic::Refused } else { Topic::LeftOut };
        report.note(topic, why.reason(), id);
    }
    for (field, ids) in &source.unknown_fields {
        let text = format!("the field {field:?}, which rutter does not have; the rest is copied");
        for id in ids {
            report.note(Topic::LeftOut, &text, id);
        }
    }
    if source.lacks_global_objects {
        let text =
            "policies, roles and global tokens; the import of the primary datacenter copies them";
        report.remark(Topic::LeftOut, text);
    }

    for id in &source.renamed {
        report.note(
            Topic::Kept,
            "the id, because rutter has an object with this name or secret",
            id,
        );
    }

    for (id, row) in source.rows.iter().filter(|(id, _)| id.table() == super::acl::METHOD.table) {
        let text = "logins need the type jwt; the tokens of these methods work, but no new ones are issued";
        if row.text("Type") != "jwt" {
            report.note(Topic::Warning, text, id);
        }
    }
    for (id, row) in source.rows.iter().filter(|(id, _)| id.table() == super::acl::POLICY.table) {
        for key in super::acl::ignored_keys(row) {
            let text =
                format!("rules in `{}` neither allow nor deny in rutter", key.escape_debug());
            report.note(Topic::Warning, text, &format!("{id} ({})", row.text("Name")));
        }
    }

    for id in source.managed.iter().filter(|id| matches!(id, Id::Key(_))) {
        report.note(Topic::LeftOut, "the lock, whose session is not copied; the value is", id);
    }
    report.note_incomplete(source, from);
}

/// The topic and text under which the report lists a row that stays different. `from` and `to` name the systems.
fn reason_for(kept: Kept, from: &str, to: &str) -> (Topic, String) {
    let allow = "-allow-removals removes them";
    match kept {
        Kept::Managed => (Topic::Kept, format!("an agent, a source or a lock of {to} has it")),
        Kept::Conflict => (Topic::Kept, format!("it was changed in {to}; -overwrite replaces it")),
        Kept::InUse => {
            (Topic::Kept, format!("gone in {from}, but other rows of {to} depend on it"))
        }
        Kept::Held(Hold::Incomplete) => {
            (Topic::Held, format!("the lists of {from} are incomplete"))
        }
        Kept::Held(Hold::DataLost) => (
            Topic::Held,
            format!("{from} was empty or its index fell, so it may have lost them; {allow}"),
        ),
        Kept::Held(Hold::MassLoss) => (
            Topic::Held,
            format!("many are missing in {from} at once; {allow}, and -follow does after 30s"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl;

    #[test]
    fn rules_of_consul_enterprise_are_named() {
        let rules = r#"acl = "read" namespace "default" { key "a" { policy = "deny" } }"#;
        let policy = serde_json::json!({ "ID": "1", "Name": "team", "Rules": rules });
        let rows = acl::row(acl::POLICY, policy).into_iter().collect();
        let mut report = Report::default();
        note_gaps(
            &Inventory { rows, ..Inventory::default() },
            &BTreeMap::new(),
            "Consul",
            &mut report,
        );
        assert_eq!(
            report.note_lines(),
            ["Warning: rules in `namespace` neither allow nor deny in rutter", "  policy 1 (team)"]
        );
    }
}
