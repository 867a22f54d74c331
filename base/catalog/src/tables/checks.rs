//! Checks: their definitions and statuses. No check is run here.
//!
//! When a check becomes critical or is removed, the sessions that depend on it end.

use super::rows::{Name, Needed, Rows, Touch, Visible};
use crate::keys::{CheckKey, NodeKey};
use crate::state::{State, Tx};
use crate::{Interest, Rejection, ServiceKey, Watch};
use model::{Check, CheckId, NodeName, Row, Session, Status, Tenant, Text, empty_tags};
use std::sync::Arc;

/// Checks by node and id; maintains the index by instance, and the index of failing checks.
pub(crate) struct Checks;

impl Rows for Checks {
    type Key = CheckKey;
    type Row = Arc<Row<Check>>;
    const COUNTED: Option<&'static str> = Some("checks");
    const INTEREST: fn(Tenant) -> Interest = Interest::Checks;
    const NEEDED: Needed<Self> = |needs, key, row, gets| needs.check(&key.node_key(), row, gets);
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Checks);
    const TOUCH: Touch<Self> = |to, key, old, new| {
        let node = key.node_key();
        for row in old.iter().chain(new) {
            match to.state.instance(&node.instance(&row.instance)).cloned() {
                Some(instance) => to.touch_instance(key.tenant, &instance),
                None if row.instance.is_empty() => to.touch_whole_node(node.clone()),
                None => {}
            }
        }
        to.touch(Watch::Node(node));
    };
    const VISIBLE: Visible<Self> = |by, key, row| {
        by.whole_node(&key.node) || row.is_some_and(|row| by.check(&key.node_key(), row))
    };
    const NAME: Name<Self> = |key| Some(format!("check/{}/{}", key.node, key.id));

    #[inline]
    fn get(state: &State, key: &CheckKey) -> Option<Arc<Row<Check>>> {
        state.check(key).cloned()
    }

    fn put(state: &mut State, key: &CheckKey, row: Option<Arc<Row<Check>>>) {
        let old = state.checks.put(key.tenant, key.sort_key(), row.clone());
        let old_owner = old.as_ref().map(|row| &row.owner);
        let new_owner = row.as_ref().map(|row| &row.owner);
        state
            .by_source
            .count(key.tenant, &key.node, old_owner, new_owner, |owned| &mut owned.checks);

        let is_failing = |row: &&Arc<Row<Check>>| row.status != Status::Passing;
        let was_failing = old.as_ref().filter(is_failing).cloned();
        let failing = row.as_ref().filter(is_failing).cloned();
        state.failing_checks.replace(key.tenant, was_failing, failing);
        state.instance_checks.replace(key.tenant, old, row);
    }

    fn all(state: &State) -> impl Iterator<Item = (CheckKey, Arc<Row<Check>>)> {
        let key = |tenant, row: &Check| NodeKey::new(tenant, &row.node).check(&row.id);
        state.checks.iter().map(move |(tenant, row)| (key(tenant, row), Arc::clone(row)))
    }

    fn count(state: &State) -> usize {
        state.checks.len()
    }

    fn weight(_: &CheckKey, row: Option<&Arc<Row<Check>>>) -> u64 {
        let Some(check) = row else { return 0 };
        let body = check.definition.as_ref().map_or(0, |d| d.http.len() + d.body.len() + 512);

        448 + (crate::format::weight_of_output(check) + check.notes.len() + body) as u64
    }
}

/// The name of the sessions that set the status of a check of the type `session`.
///
/// A check without that name follows no session. Older versions have stored such checks, and their logs must keep their
/// meaning.
pub(super) fn followed_session(check: &Check) -> Option<&Text> {
    let name = &check.definition.as_ref()?.session_name;
    (check.kind == "session" && !name.is_empty()).then_some(name)
}

impl Tx<'_> {
    /// Writes a check. Writing the same check again changes nothing.
    pub fn put_check(&mut self, mut check: Check) -> Result<(), Rejection> {
        let (node, node_row) = self.need_node(&check.node)?;
        let key = node.check(&check.id);
        check.details.shrink();
        check.node.share_with(&node_row.name);
        self.fill_in_service(&node, &mut check)?;
        let old = self.state.check(&key).cloned();
        if let Some(old) = &old {
            self.may_write(&old.owner, || format!("check {} on {}", check.id, check.node))?;
            if old.claim == check {
                if self.reconciles && old.owner != *self.owner {
                    let row = Row { owner: self.owner.clone(), ..(**old).clone() };
                    self.write_check(&key, Some(row));
                }
                return Ok(());
            }
            if old.instance != check.instance {
                self.check_changed(&key, old);
            }
        }
        if let Some(similar) = old.as_ref().or_else(|| self.state.check_of_sibling(&key, &check)) {
            check.share(similar);
        }
        let row = self.row(check, old.as_deref());
        self.check_changed(&key, &row);
        let critical = row.status == Status::Critical;
        self.write_check(&key, Some(row));
        if critical {
            self.end_sessions_on(&key);
        }
        Ok(())
    }

    /// Sets the status of the checks that follow a session, and returns them. They keep their owner.
    ///
    /// Source: Consul, `updateSessionCheck` in `agent/consul/state/session.go`.
    pub(super) fn set_checks_of_session(
        &mut self,
        session: &Session,
        status: &Status,
    ) -> Vec<CheckKey> {
        let node = NodeKey::new(self.tenant, &session.node);
        let on_node = self.state.checks_of(&node);
        let following: Vec<_> =
            on_node.filter(|row| followed_session(row) == Some(&session.name)).cloned().collect();
        let verdict = if *status == Status::Passing { "in force" } else { "is invalid" };

        let mut keys = Vec::new();
        for old in following {
            let mut row = Row { modified: self.index, ..Row::clone(&old) };
            row.claim.status = status.clone();
            row.claim.output = format!("Session '{}' {verdict}", session.id).into();

            let key = node.check(&row.id);
            self.check_changed(&key, &row);
            self.write_check(&key, Some(row));
            keys.push(key);
        }
        keys
    }

    /// Removes a check, if it exists.
    pub fn remove_check(&mut self, node: &NodeName, id: &CheckId) {
        let key = NodeKey::new(self.tenant, node).check(id);
        let Some(row) = self.state.check(&key).cloned() else { return };
        if !self.may_remove(&row.owner) {
            return;
        }

        self.remove_check_at(&key);
        if crate::drain::ends_kept_drain(&row) {
            self.forget_drain(&row);
        }
    }

    /// Adds a check in the name of the HTTP API, so that the reconciler that has written this entry leaves it alone.
    pub(super) fn add_check_for_operator(&mut self, mut check: Check) {
        let node = NodeKey::new(self.tenant, &check.node);
        let key = node.check(&check.id);
        if self.state.check(&key).is_some() || self.fill_in_service(&node, &mut check).is_err() {
            return;
        }

        let row = Row { owner: model::Owner::http(), ..self.row(check, None) };
        self.check_changed(&key, &row);
        self.write_check(&key, Some(row));
    }

    fn write_check(&mut self, key: &CheckKey, row: Option<Row<Check>>) {
        let old = Checks::get(self.state, key);
        self.touch_health(key, old.as_deref(), row.as_ref());
        self.replace::<Checks>(key, old, row.map(Arc::new));
    }

    /// Records the instances whose health may change with a check. A new output alone changes none.
    fn touch_health(&mut self, key: &CheckKey, old: Option<&Row<Check>>, new: Option<&Row<Check>>) {
        let decides = |row: &Row<Check>| (row.status.clone(), row.instance.fold());
        if old.map(decides) == new.map(decides) {
            return;
        }
        let node = key.node_key();
        for row in old.into_iter().chain(new) {
            if row.instance.is_empty() {
                self.touched.touch_whole_node(node.clone());
            } else {
                let instance = node.instance(&row.instance);
                let before = self.state.instance(&instance).cloned();
                self.touched.touch_instance(&instance, before);
            }
        }
    }

    pub(super) fn remove_check_at(&mut self, key: &CheckKey) {
        let Some(row) = self.state.check(key).cloned() else { return };
        self.check_changed(key, &row);
        self.write_check(key, None);
        self.end_sessions_on(key);
    }

    fn fill_in_service(&self, node: &NodeKey, check: &mut Check) -> Result<(), Rejection> {
        if check.instance.is_empty() {
            check.service = Default::default();
            check.service_tags = empty_tags();
            return Ok(());
        }
        let Some(instance) = self.state.instance(&node.instance(&check.instance)) else {
            return Err(Rejection::MissingInstance {
                instance: check.instance.clone(),
                check: check.id.clone(),
            });
        };
        check.instance.share(instance.id.text());
        check.service = instance.service.clone();
        check.service_tags = instance.tags.clone();
        Ok(())
    }

    /// Updates the index of the check's service, or for a check of a node, those of all its services.
    ///
    /// The service is that of the instance now. It may differ from the one stored in the check.
    fn check_changed(&mut self, key: &CheckKey, check: &Check) {
        let node = key.node_key();
        self.state.tables.checks = self.index;
        if check.instance.is_empty() {
            for service in self.services_on(&node) {
                self.service_changed(&service, false, 0);
            }
        } else {
            if let Some(instance) = self.state.instance(&node.instance(&check.instance)) {
                let service = ServiceKey::new(self.tenant, &instance.service);
                let served = self.state.served_instead(self.tenant, instance).cloned();
                self.service_changed(&service, false, 0);
                if let Some(served) = served {
                    self.touch_row(served, false);
                }
            }
        }
        self.touched.touch(Watch::Checks(self.tenant));
        self.touched.touch(Watch::Node(node));
    }
}

#[cfg(test)]
mod tests {
    use crate::entry::Command;
    use crate::tables::rig::{
        HELD, Rig, instance_key, node_key, put_check, put_instance, put_node,
    };
    use crate::{Health, Rejection};
    use model::Tenant;

    fn rig() -> Rig {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        rig.does(put_instance("n1", "web-1", "web"));
        rig
    }

    #[test]
    fn a_check_needs_its_node_and_its_instance() {
        let refusal = rig().refuses(put_check("n2", "c", "", "passing"));
        assert_eq!(refusal, Rejection::MissingNode("n2".into()));
        let refusal = rig().refuses(put_check("n1", "c", "none", "passing"));
        let instance = "none".into();
        let check = "c".into();
        assert_eq!(refusal, Rejection::MissingInstance { instance, check });
    }

    #[test]
    fn a_check_of_an_instance_has_its_service_and_tags() {
        let mut rig = rig();
        rig.does(put_check("n1", "c", "WEB-1", "passing"));
        let check = rig.check("N1", "C").expect("written");
        assert_eq!((check.service.as_str(), &*check.service_tags), ("web", &["web".into()][..]));
        rig.does(put_check("n1", "c", "", "passing"));
        let check = rig.check("n1", "c").expect("written");
        assert_eq!((check.service.as_str(), check.service_tags.len()), ("", 0));
    }

    #[test]
    fn the_health_of_an_instance_is_its_worst_check_or_that_of_its_node() {
        for (node, own, expected) in [
            ("passing", "passing", Health::Passing),
            ("passing", "warning", Health::Warning),
            ("odd", "passing", Health::Warning),
            ("passing", "critical", Health::Critical),
            ("critical", "passing", Health::Critical),
        ] {
            let mut rig = rig();
            rig.does(put_check("n1", "node", "", node));
            rig.does(put_check("n1", "own", "web-1", own));
            let instance = rig.instance("n1", "web-1").expect("written");
            assert_eq!(rig.view.health(Tenant::DEFAULT, instance), expected, "{node} {own}");
        }
    }

    #[test]
    fn a_check_is_listed_with_its_present_node_or_instance() {
        let mut rig = rig();
        let count = |rig: &Rig| {
            let own = rig.view.instance_checks(&instance_key("n1", "web-1")).count();
            (rig.view.node_checks(&node_key("n1")).count(), own)
        };
        rig.does(put_check("n1", "c", "", "passing"));
        assert_eq!(count(&rig), (1, 0));
        rig.does(put_check("n1", "c", "web-1", "passing"));
        assert_eq!(count(&rig), (0, 1));
        let gone = rig.does(Command::RemoveCheck("N1".into(), "C".into()));
        assert_eq!(count(&rig), (0, 0));
        rig.does(Command::RemoveCheck("n1".into(), "c".into()));
        assert_eq!(rig.view.checks_on(&node_key("n1")).expect(HELD).index, gone);
    }
}
