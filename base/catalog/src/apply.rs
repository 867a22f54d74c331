//! Applies log entries: a pure function from a view and a batch of entries to the next view.

use crate::entry::{Claim, Command, Entry, Outcome, Reply};
use crate::state::{State, Tx};
use crate::tables::Before;
use crate::tables::config_entries::ConfigEntries;
use crate::tables::history::{HistoryEntry, past_rows};
use crate::tables::minimums::Minimums;
use crate::tables::silences::Silences;
use crate::watch::{EntryChanges, Touched};
use crate::{ConfigEntryKey, Rejection, ServiceKey, View, restore};
use model::{Index, Timestamp};

/// The result of applying a batch of entries.
#[derive(Debug)]
pub struct Applied {
    /// The state after the last entry.
    pub view: View,
    /// The keys and rows that were changed.
    pub touched: Touched,
    /// The outcome of each entry, in order.
    pub outcomes: Vec<Outcome>,
}

/// Applies entries in order, each with its position in the log. How they are grouped into batches has no influence on the state.
pub fn apply(view: &View, entries: impl IntoIterator<Item = (Index, Entry)>) -> Applied {
    let mut state = view.state().clone();
    let mut touched = Touched::default();
    let outcomes = entries
        .into_iter()
        .map(|(index, entry)| apply_one(&mut state, index, entry, &mut touched))
        .collect();
    Applied { view: view.replaced_by(state), touched, outcomes }
}

/// Applies entries like [`apply`], but changes the state in place.
///
/// This is for replaying the log at startup. No reader holds a view yet, so nothing needs to be copied.
pub fn replay(
    state: &mut State,
    entries: impl IntoIterator<Item = (Index, Entry)>,
) -> Vec<Outcome> {
    let mut touched = Touched::default();
    entries.into_iter().map(|(index, entry)| apply_one(state, index, entry, &mut touched)).collect()
}

/// Applies one entry, unless it repeats a request that was, or may have been, applied before.
fn apply_one(state: &mut State, position: Index, entry: Entry, touched: &mut Touched) -> Outcome {
    // After a restore, the catalog's index can be ahead of the position in the log.
    let index = Index(position.0 + state.restores.offset);
    assert!(index > state.index, "entry {index} applied after {}", state.index);

    // A leader whose clock is behind must not move the log's time back.
    let first_tried = entry.first_tried.unwrap_or(entry.time);
    let time = state.time.max(entry.time).max(first_tried);
    state.index = index;
    state.time = time;
    state.requests.forget(time);
    state.restores.forget(time);

    // A retry gets the outcome of the first attempt. `tables::requests` explains why it is never applied twice.
    if let Some(outcome) = entry.request.and_then(|request| state.requests.outcome(&request)) {
        return outcome.clone();
    }
    if entry.request.is_some() && state.requests.may_have_forgotten(first_tried) {
        state.history.trim(time);
        return Outcome::Refused(Rejection::TooLateToKnow);
    }

    let request = entry.request;
    let new_time = entry.new_time();
    let outcome = match execute(state, index, time, entry, touched) {
        Ok(replies) => Outcome::Done(replies),
        Err(refusal) => Outcome::Refused(refusal.shortened()),
    };
    if let Some(request) = request {
        state.requests.remember(request, time, &outcome);
    }
    state.history.trim(time);

    // `SetTime` may move the log's time back. That affects the whole state, so all waiters are woken.
    if let Some(new_time) = new_time
        && matches!(outcome, Outcome::Done(_))
    {
        state.set_time(new_time);
        *touched = Touched::everything();
    }
    outcome
}

/// Applies all commands of an entry; if one is refused, those before it are rolled back.
///
/// Changes the state in place, so that each node of the persistent maps is copied once for a batch and
/// not for each entry.
fn execute(
    state: &mut State,
    index: Index,
    time: Timestamp,
    entry: Entry,
    touched: &mut Touched,
) -> Result<Vec<Reply>, Rejection> {
    // A source that has lost its lease must not overwrite what its successor writes.
    state.check_fence(&entry)?;

    // A restore can replace the whole state, so it is not part of a transaction that records single rows.
    if let [Command::Restore(restore)] = &entry.commands[..] {
        if state.apply_restore(restore)? {
            *touched = Touched::everything();
        }
        return Ok(vec![Reply::Done]);
    }

    // These two are not rows, so a rollback cannot find their old values in `Tx::before`.
    let tables = state.tables;
    let limits = state.history.limits;
    let lone_tasks = state.lone_tasks.checks();
    let mut tx = Tx {
        state,
        index,
        time,
        tenant: entry.tenant,
        owner: &entry.owner,
        reconciles: entry.claim == Claim::Reconcile,
        touched: EntryChanges::default(),
        before: Vec::new(),
    };

    let replies: Result<Vec<Reply>, Rejection> =
        entry.commands.into_iter().map(|command| tx.execute(command)).collect();
    if replies.is_err() {
        tx.roll_back(0, tables);
        tx.state.history.limits = limits;
    }

    let Tx { state, touched: mut changed, mut before, .. } = tx;
    let replies = replies?;
    lone_tasks.touch_changed(state, &mut changed);
    touched.add(changed);

    // The old rows that were kept for a rollback become the entry's history.
    before.retain(Before::is_in_history);
    if !before.is_empty() {
        let (rows, bytes) = past_rows(before);
        state.history.add(index, HistoryEntry { time, author: entry.author, tables, rows, bytes });
    }
    Ok(replies)
}

impl Tx<'_> {
    /// Applies one command. After a rejection, the caller must roll back what the command has already written.
    pub(crate) fn execute(&mut self, command: Command) -> Result<Reply, Rejection> {
        match command {
            Command::PutNode(node) => self.put_node(node)?,
            Command::EnsureNode(name) => self.ensure_node(name),
            Command::PutInstance(instance) => self.put_instance(*instance)?,
            Command::PutCheck(check) => self.put_check(*check)?,
            Command::RemoveNode(node) => self.remove_node(&node),
            Command::RemoveInstance(node, id) => self.remove_instance(&node, &id),
            Command::RemoveCheck(node, id) => self.remove_check(&node, &id),
            Command::KvPut(write) => return self.kv_put(write),
            Command::KvDelete(key, unchanged) => return Ok(self.kv_delete(key, unchanged)),
            Command::KvDeleteTree(prefix) => self.kv_delete_tree(prefix),
            Command::CreateSession(session) => self.create_session(*session)?,
            Command::DestroySession(id) | Command::ExpireSession(id) => self.end_session(id),
            Command::ReapTombstones(index) => self.reap_tombstones(index),
            Command::SetHistoryLimits(limits) => self.state.history.limits = limits,
            Command::Transact(operations) => return self.transact(operations),
            Command::HoldInstance(node, id) => self.hold_instance(&node, &id),
            Command::EndHolds(since) => self.end_holds(since),
            Command::SetTime(time) => self.move_rows_back(time),
            Command::TakeLease(take) => return Ok(self.take_lease(take)),
            Command::PutApp(app) => self.put_app(*app),
            Command::RemoveApp(id) => self.remove_app(id),
            Command::EndTask(node, id) => self.end_task(&node, &id),
            Command::Steer(steer) => return Ok(self.steer(*steer)),
            Command::Route(request) => return Ok(self.change_routes(*request)),
            Command::Site(change) => return Ok(self.change_sites(*change)),
            Command::Guest(host, id, change) => return Ok(self.change_guest(&host, &id, change)),
            Command::CloudMap(request) => return self.change_cloud_map(*request),
            Command::Acl(change) => return Ok(self.change_acl(*change)),
            Command::CreateQuery(query) => self.put_query(*query)?,
            Command::UpdateQuery(query) => return self.update_query(*query),
            Command::RemoveQuery(id) => return Ok(self.remove_query(id)),
            Command::PutConfigEntry(entry, unchanged) => {
                let key = ConfigEntryKey::new(self.tenant, &entry.kind, &entry.name);
                return Ok(self.set_setting::<ConfigEntries, _>(&key, Some(*entry), unchanged));
            }
            Command::RemoveConfigEntry { kind, name, unchanged } => {
                let key = ConfigEntryKey::new(self.tenant, &kind, &name);
                return Ok(self.set_setting::<ConfigEntries, _>(&key, None, unchanged));
            }
            Command::SetMinimum(set) => {
                let key = ServiceKey { tenant: self.tenant, service: set.service };
                return Ok(self.set_setting::<Minimums, _>(&key, set.minimum, set.unchanged));
            }
            Command::PutSilence(silence) => {
                let key = silence.key(self.tenant);
                return Ok(self.set_setting::<Silences, _>(&key, Some(*silence), None));
            }
            Command::RemoveSilence(silence) => {
                return Ok(self.set_setting::<Silences, _>(&silence.key(self.tenant), None, None));
            }
            Command::PutCoordinates(coordinates) => self.put_coordinates(coordinates),
            Command::PutVipRange(range, hold) => return Ok(self.put_vip_range(range, hold)),
            Command::PutAuthority(authority, unchanged) => {
                return Ok(self.put_authority(*authority, unchanged));
            }
            Command::PutAutopilot(settings, unchanged) => {
                return Ok(self.put_autopilot(*settings, unchanged));
            }
            Command::Restore(_) => return Err(restore::refusal("its entry has other commands")),
        }
        Ok(Reply::Done)
    }
}
