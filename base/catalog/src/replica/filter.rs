//! On a server: leaves out of an agent's changes what it may not receive.
//!
//! | the agent may have a row | and may receive it now | it gets |
//! |---|---|---|
//! | yes | yes | the row, if it has changed |
//! | no | yes | the row |
//! | yes | no | its removal |
//! | no | no | nothing, not even the key |

use super::collect::rows_of;
use super::needs::Needs;
use super::readable::Readable;
use super::{Changes, Omitted, Position, Visibility};
use crate::state::State;
use crate::tables::history::{HistoryEntry, PastRow};
use crate::tables::{Before, Listed, RowKey, cloud_map, nodes, services, vips};
use crate::{Interest, Interests, KvRowKey, ServiceKey, View};
use imbl::ordmap::DiffItem;
use model::{Author, Index, Tenant};
use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl View {
    /// [`View::changes`] for an agent that got its rows with the visibility `before`, if that is known.
    pub fn visible_changes(
        &self,
        from: Position,
        sent: Option<&View>,
        held: &Interests,
        added: &[Interest],
        before: Option<&Visibility>,
        now: &Visibility,
    ) -> Changes {
        let before = before.filter(|before| self.continues(from) && now.continues(before));
        let from = before.map_or(Position::default(), |_| from);
        let mut changes = self.collect(from, sent, held, added, !now.is_filtered());

        let mut all = held.clone();
        added.iter().for_each(|interest| _ = all.insert(interest.clone()));
        let readable = Readable { to: now, state: self.state(), interests: &all };
        if now.is_filtered() {
            let mut concerned = match before {
                Some(to) => filter_changed(
                    &mut changes,
                    readable,
                    Readable { to, interests: held, ..readable },
                    from.index,
                    sent,
                ),
                None => {
                    let sent = readable.sent_among(&changes.rows);
                    changes.rows = changes.rows.iter().filter_map(sent).collect();
                    held.iter().cloned().collect()
                }
            };
            concerned.extend(self.filter_names(&mut changes, readable, before));
            let (incomplete, complete): (Vec<_>, _) = concerned
                .into_iter()
                .chain(added.iter().cloned())
                .partition(|it| lacks_rows(readable, it));
            changes.omitted = Some(Omitted {
                hides_unlisted_keys: now.hides_unlisted_keys(),
                incomplete: incomplete.into_iter().collect(),
                complete,
            });
        } else {
            changes.rows.retain(|row| readable.row(row));
        }

        filter_history(&mut changes.history, readable);
        if before.is_none_or(|before| before.fingerprint() != now.fingerprint()) {
            let had = before.map(|before| before.objects.clone()).unwrap_or_default();
            changes.rows.extend(had.diff(&now.objects).map(|difference| match difference {
                DiffItem::Add(key, row) | DiffItem::Update { new: (key, row), .. } => {
                    Before::Acl(key.clone(), Some(Arc::clone(row)))
                }
                DiffItem::Remove(key, _) => Before::Acl(key.clone(), None),
            }));
        }
        Changes { visibility: now.fingerprint(), ..changes }
    }

    /// Leaves out the names that the agent may not receive. Returns the interests that may lack other names now.
    fn filter_names(
        &self,
        changes: &mut Changes,
        now: Readable,
        before: Option<&Visibility>,
    ) -> Vec<Interest> {
        let mut interests = now.interests.service_names().map(Interest::ServiceNames).peekable();
        if let Some((names, before)) = interests.peek().zip(before)
            && !now.to.shows_as(before)
            && !(now.to.reads_all_of(names) && before.reads_all_of(names))
        {
            changes.names = self.all_names(now.interests);
            changes.has_all_names = true;
        }
        let has_changed = changes.has_all_names || !changes.names.is_empty();
        changes.names.retain(|(key, _)| now.service(key));
        if has_changed { interests.collect() } else { Vec::new() }
    }
}

impl Visibility {
    /// Whether the difference to the rows of another visibility can be computed.
    fn continues(&self, before: &Visibility) -> bool {
        let is_other_node =
            self.node.as_ref().zip(before.node.as_ref()).is_some_and(|(new, old)| new != old);
        (self.exposure, self.hides_unlisted_keys())
            == (before.exposure, before.hides_unlisted_keys())
            && !is_other_node
    }

    /// Whether it shows the same rows as another, apart from the objects of access control.
    pub fn shows_as(&self, other: &Visibility) -> bool {
        self.continues(other) && self.difference(other).is_none()
    }
}

/// Applies the table above, for an agent that had `before` at an index. Returns the interests that may lack other rows now.
fn filter_changed(
    changes: &mut Changes,
    now: Readable,
    before: Readable,
    index: Index,
    sent: Option<&View>,
) -> BTreeSet<Interest> {
    let state = now.state;
    let held = before.interests;
    let past = LazyCell::new(|| match sent.filter(|view| view.index() == index) {
        Some(view) => Cow::Borrowed(view.state()),
        None => Cow::Owned(state.as_of(index).expect("the history continues there").state),
    });
    let then = || Readable { state: &past, ..before };

    let mut rows = BTreeMap::<RowKey, Before>::new();
    let mut concerned = Concerned::default();
    let mut unchanged = dependent_rows(&changes.rows, now, then);
    // The agent may need checks without their instances.
    if held.cover(&Interest::Checks(Tenant::DEFAULT))
        && !held.cover(&Interest::Services(Tenant::DEFAULT))
    {
        unchanged.extend(dependent_rows(&instances_since(state, index), now, then));
    }

    let sent_now = now.sent_among(&changes.rows);
    for row in std::mem::take(&mut changes.rows) {
        let shown = sent_now(&row).or_else(|| {
            let old = past.row_now(&row);
            let had = then().sent(&old).is_some()
                || matches!(old, Before::Coordinate(..)) && then().row(&old);
            if row.exists() || !had {
                [&row, &old].into_iter().for_each(|it| concerned.add(it));
            }
            had.then(|| row.without_row())
        });
        rows.extend(shown.map(|row| (row.key(), row)));
    }

    if let Some(to) = &now.to.difference(before.to) {
        // Each new token of a client comes here, and must not cost a pass over rows that the agent has anyway.
        let may_differ = |it: &&Interest| !(now.to.reads_all_of(it) && before.to.reads_all_of(it));
        let all = rows_of(state, held, held.iter().filter(may_differ));
        unchanged.extend(all.filter(|row| Readable { to, ..now }.row(row)));
        if held.cover(&Interest::History) {
            changes.history =
                state.history.entries.iter().map(|(at, it)| (*at, Arc::clone(it))).collect();
        }
    }

    for row in unchanged {
        let shown = now.sent(&row);
        // A new row is among the changed ones.
        if shown != then().sent(&row) && past.row_now(&row).exists() {
            concerned.add(&row);
            rows.entry(row.key()).or_insert(shown.unwrap_or_else(|| row.without_row()));
        }
    }

    changes.rows = rows.into_values().collect();
    concerned.among(held)
}

/// The instances that have changed after an index, as they are now.
fn instances_since(state: &State, index: Index) -> Vec<Before> {
    let past = state.entries_after(index).flat_map(|(_, entry)| &entry.rows);
    past.filter_map(|past| match past {
        PastRow::Row(row @ Before::Instance(..)) => Some(state.row_now(row)),
        _ => None,
    })
    .collect()
}

/// The needed rows whose visibility may depend on changed ones.
fn dependent_rows<'r>(
    changed: &[Before],
    now: Readable,
    then: impl Fn() -> Readable<'r>,
) -> Vec<Before> {
    let Readable { state, interests, .. } = now;
    let mut nodes = BTreeSet::new();
    let mut has_instances = false;
    let mut has_services = false;
    for row in changed {
        has_services |= matches!(row, Before::CloudMapService(_, None));
        let Before::Instance(key, new) = row else { continue };
        if now.to.reads_registry() && then().to.reads_registry() {
            continue;
        }

        // The rows of a new interest are listed too, although they have not changed.
        let old = then().state.instance(key);
        if old.is_some() && old == new.as_ref() {
            continue;
        }

        has_instances = true;
        let is_renamed = old.zip(new.as_ref()).is_some_and(|(old, new)| old.service != new.service);
        let executes = !now.to.executions.is_empty() || !then().to.executions.is_empty();
        if executes || is_renamed || old.into_iter().chain(new).any(|it| it.is_task()) {
            nodes.insert(key.node_key());
        }
    }
    let on_nodes: Vec<_> = nodes.iter().cloned().map(Interest::Node).collect();
    let mut rows: Vec<_> = rows_of(state, interests, on_nodes.iter()).collect();
    for node in nodes {
        let from = state.coordinates.range((node.clone(), Default::default())..);
        rows.extend(
            from.take_while(|(key, _)| key.0 == node)
                .map(|(key, _)| state.row_now(&Before::Coordinate(key.clone(), None))),
        );
    }
    if has_instances && interests.cover(&Interest::Services(Tenant::DEFAULT)) {
        rows.extend(table::<vips::Addresses>(state));
    }
    rows.extend(table::<cloud_map::Operations>(state).take_while(|_| has_services));
    rows.retain(|row| Needs { interests, state }.row(row));
    rows
}

/// The narrowest interests of the rows that are or were left out.
#[derive(Default)]
struct Concerned(BTreeSet<Interest>);

impl Concerned {
    fn add(&mut self, row: &Before) {
        match row {
            Before::Node(key, _) => self.0.extend([
                Interest::Node(key.clone()),
                Interest::Nodes(key.tenant),
                Interest::Checks(key.tenant),
            ]),
            Before::Instance(key, Some(row)) => self.0.extend([
                Interest::Node(key.node_key()),
                Interest::Service(ServiceKey::new(key.tenant, &row.service)),
                Interest::Services(key.tenant),
                Interest::Checks(key.tenant),
            ]),
            Before::Kv(key, _) => _ = self.0.insert(Interest::Key(key.clone())),
            _ => self.0.extend(row.reported_in()),
        }
    }

    /// The held interests that include one of them.
    fn among(mut self, held: &Interests) -> BTreeSet<Interest> {
        let includes = |wide: &&Interest| {
            let wide = Interests::from_iter([(*wide).clone()]);
            self.0.iter().any(|it| wide.cover(it))
        };
        let wide = held.iter().take_while(|_| !self.0.is_empty()).filter(|it| !it.has_one_key());
        let wide: Vec<_> = wide.filter(includes).cloned().collect();
        self.0.retain(|it| held.contains(it) && !matches!(it, Interest::Key(_)));
        self.0.extend(wide);
        self.0
    }
}

/// Whether an interest has a row that is left out, and that a list would have.
fn lacks_rows(readable: Readable, interest: &Interest) -> bool {
    fn in_table<T: Listed>(readable: Readable) -> bool {
        table::<T>(readable.state).any(|row| !readable.row(&row))
    }

    if readable.to.reads_all_of(interest) {
        return false;
    }

    let state = readable.state;
    let tenant = Tenant::DEFAULT;
    match interest {
        Interest::Nodes(_) => in_table::<nodes::Nodes>(readable),
        Interest::Node(key) => {
            let node = state.row_now(&Before::Node(key.clone(), None));
            node.exists() && !readable.row(&node)
                || state.instances_of(key).any(|row| !readable.instance(key.tenant, row))
        }
        Interest::Service(key) => {
            state.instances_of_service(key).any(|row| !readable.instance(key.tenant, row))
        }
        Interest::Services(_)
        | Interest::Checks(_)
        | Interest::Registry(_)
        | Interest::CloudMap(_) => {
            !readable.to.reads_registry()
                && (in_table::<nodes::Nodes>(readable) || in_table::<services::Instances>(readable))
        }
        Interest::ServiceNames(_) => state.services.keys().any(|key| !readable.service(key)),
        Interest::Kv(prefix) => {
            let mut below =
                state.kv.range(prefix.clone()..).take_while(|(key, _)| key.is_below(prefix));
            below.any(|(key, _)| !readable.key(key))
        }
        Interest::Everything => {
            let parts = [
                Interest::Registry(tenant),
                Interest::Kv(KvRowKey::new(tenant, b"")),
                Interest::Sessions(tenant),
            ];
            parts.iter().any(|part| lacks_rows(readable, part))
        }
        Interest::Key(_) | Interest::Session(..) => false,
        _ => interest
            .tables()
            .any(|it| it.reports_hidden && (it.rows)(state).any(|row| !readable.row(&row))),
    }
}

/// Leaves out the versions of rows that the agent may not receive, and the authors of entries that have no others.
fn filter_history(entries: &mut [(Index, Arc<HistoryEntry>)], readable: Readable) {
    // For each key, whether its next version is shown.
    let mut later = BTreeMap::<RowKey, bool>::new();
    let mut shown = |past: &PastRow| match past {
        PastRow::Kv(key, _) => readable.key(key).then(|| past.clone()),
        PastRow::Row(row) => {
            let shown = readable.shown(row);
            let is_next_shown = later
                .insert(row.key(), shown.is_some())
                .unwrap_or_else(|| readable.row(&readable.state.row_now(row)));
            shown
                .or_else(|| (is_next_shown || readable.row(row)).then(|| row.without_row()))
                .map(PastRow::Row)
        }
    };
    for (_, entry) in entries.iter_mut().rev() {
        let mut rows: Vec<_> = entry.rows.iter().rev().filter_map(&mut shown).collect();
        rows.reverse();
        if rows != entry.rows {
            let author = if rows.is_empty() { Author::default() } else { entry.author.clone() };
            *entry = Arc::new(HistoryEntry { author, rows, bytes: 0, ..**entry });
        }
    }
}

fn table<T: Listed>(state: &State) -> impl Iterator<Item = Before> {
    T::all(state).map(|(key, row)| T::before(key, Some(row)))
}
