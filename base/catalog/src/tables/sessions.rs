//! Sessions and their locks.
//!
//! A session ends when it is destroyed, when it expires (the leader has the timer and writes an entry),
//! when its node is removed, and when one of its checks becomes critical or is removed. Its keys are
//! then released or deleted, and cannot be acquired during the lock-delay, which is measured in log
//! time. The prepared queries that are bound to it are removed, and the checks that follow it become critical.

use super::checks::followed_session;
use super::kv::LockDelays;
use super::rows::{Name, Needed, Rows, Visible, replace, stored_in};
use crate::keys::{CheckKey, KvRowKey, NodeKey};
use crate::state::{State, Tx};
use crate::{Interest, Rejection, Watch};
use model::{Behavior, KvKey, Nanos, Row, Session, SessionId, Status, Tenant};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum lock-delay; longer ones are stored, but have the same effect.
///
/// Source: Consul, "Sessions", lock-delay between 0 and 60 seconds.
pub const MAX_LOCK_DELAY: Nanos = Nanos::seconds(60);

/// Sessions by id; maintains the indexes by node and by check.
pub(crate) struct Sessions;

impl Rows for Sessions {
    stored_in!(sessions: (Tenant, SessionId) => Arc<Row<Session>>);
    const COUNTED: Option<&'static str> = Some("sessions");
    const INTEREST: fn(Tenant) -> Interest = Interest::Sessions;
    const NEEDED: Needed<Self> = |needs, key, _, _| needs.has(Interest::Session(key.0, key.1));
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Sessions);
    const VISIBLE: Visible<Self> =
        |by, _, row| row.is_some_and(|row| by.any(|it| it.session_read(row.node.as_str())));
    const REPORTS_HIDDEN: bool = true;
    const NAME: Name<Self> = |(_, id)| Some(format!("session/{id}"));

    fn put(state: &mut State, key: &(Tenant, SessionId), row: Option<Arc<Row<Session>>>) {
        let (tenant, id) = *key;
        if let Some(old) = replace(&mut state.sessions, key, row.clone()) {
            state.node_sessions.remove(&(NodeKey::new(tenant, &old.node), id));
            for check in watched_checks(tenant, &old) {
                state.check_sessions.remove(&(check, id));
            }
        }
        if let Some(row) = row {
            state.node_sessions.insert((NodeKey::new(tenant, &row.node), id));
            for check in watched_checks(tenant, &row) {
                state.check_sessions.insert((check, id));
            }
        }
    }

    fn weight(_: &(Tenant, SessionId), row: Option<&Arc<Row<Session>>>) -> u64 {
        row.map_or(0, |_| 256)
    }
}

/// The checks on which a session depends.
fn watched_checks(tenant: Tenant, session: &Session) -> Vec<CheckKey> {
    let node = NodeKey::new(tenant, &session.node);
    let of_services = session.service_checks.iter().flatten().map(|check| &check.id);
    session.node_checks.iter().chain(of_services).map(|id| node.check(id)).collect()
}

impl State {
    /// The keys that a session has locked, as far as this node holds them.
    pub fn keys_locked_by(&self, tenant: Tenant, id: SessionId) -> impl Iterator<Item = &KvKey> {
        self.session_keys
            .range((tenant, id, KvKey::default())..)
            .take_while(move |(of, session, _)| *of == tenant && *session == id)
            .map(|(_, _, key)| key)
    }
}

impl Tx<'_> {
    /// Creates a session. Its node and checks must exist, and none of the checks may be critical.
    pub fn create_session(&mut self, session: Session) -> Result<(), Rejection> {
        let node = NodeKey::new(self.tenant, &session.node);
        if !self.state.nodes.contains_key(&node) {
            return Err(Rejection::SessionWithoutNode);
        }
        for key in watched_checks(self.tenant, &session) {
            let spelled = session
                .node_checks
                .iter()
                .chain(session.service_checks.iter().flatten().map(|check| &check.id))
                .find(|id| id.fold() == key.id)
                .cloned()
                .unwrap_or_default();
            match self.state.check(&key) {
                None => return Err(Rejection::SessionWithoutCheck(spelled)),
                // Such a check is critical until its session exists.
                Some(check) if followed_session(check).is_some() => {}
                Some(check) if check.status == Status::Critical => {
                    return Err(Rejection::SessionCheckCritical(spelled));
                }
                Some(_) => {}
            }
        }

        self.set_checks_of_session(&session, &Status::Passing);

        let id = session.id;
        let row = self.row(session, None);
        self.write::<Sessions>(&(self.tenant, id), Some(Arc::new(row)));
        self.sessions_changed();
        Ok(())
    }

    /// Ends a session, if it exists.
    pub fn end_session(&mut self, id: SessionId) {
        self.end_all(vec![id]);
    }

    /// Removes a session with its locks and its queries.
    fn remove_session(&mut self, session: &Session) {
        let id = session.id;
        self.reap_lock_delays();
        let delay = session.lock_delay.min(MAX_LOCK_DELAY);
        let until = delay.positive().map(|_| self.time.after(delay));
        for key in self.keys_held(id) {
            match session.behavior {
                Behavior::Release => self.kv_unlock_at(&key),
                Behavior::Delete => self.kv_delete_at(&key),
            }
            if until.is_some() {
                self.mark::<LockDelays>(&key, until);
            }
        }
        self.remove_queries_of(id);
        self.write::<Sessions>(&(self.tenant, id), None);
        self.sessions_changed();
    }

    /// Ends the sessions bound to a node.
    pub(super) fn end_sessions_of(&mut self, node: &NodeKey) {
        let first = (node.clone(), SessionId::nil());
        let ended: Vec<SessionId> = self
            .state
            .node_sessions
            .range(first..)
            .take_while(|(key, _)| key == node)
            .map(|(_, id)| *id)
            .collect();
        self.end_all(ended);
    }

    /// Ends the sessions that depend on a check.
    pub(super) fn end_sessions_on(&mut self, check: &CheckKey) {
        self.end_all(self.sessions_on(check));
    }

    fn sessions_on(&self, check: &CheckKey) -> Vec<SessionId> {
        let first = (check.clone(), SessionId::nil());
        let following = self.state.check_sessions.range(first..);
        following.take_while(|(key, _)| key == check).map(|(_, id)| *id).collect()
    }

    /// The end of a session can fail a check on which further sessions depend. Clients decide how long that chain is, so
    /// this is a loop and not a recursion.
    fn end_all(&mut self, sessions: Vec<SessionId>) {
        let mut ending = BTreeSet::from_iter(sessions);
        let mut failed_checks = BTreeSet::new();

        while let Some(id) = ending.pop_first() {
            let Some(session) = self.state.sessions.get(&(self.tenant, id)).cloned() else {
                continue;
            };
            self.remove_session(&session);

            for check in self.set_checks_of_session(&session, &Status::Critical) {
                if failed_checks.insert(check.clone()) {
                    ending.extend(self.sessions_on(&check));
                }
            }
        }
    }

    fn keys_held(&self, id: SessionId) -> Vec<KvRowKey> {
        let tenant = self.tenant;
        self.state
            .keys_locked_by(tenant, id)
            .map(|key| KvRowKey { tenant, key: key.clone() })
            .collect()
    }

    fn sessions_changed(&mut self) {
        self.state.tables.sessions = self.index;
        self.touched.touch(Watch::Sessions(self.tenant));
    }
}

#[cfg(test)]
mod tests {
    use crate::Rejection;
    use crate::entry::{Command, KvCondition};
    use crate::tables::rig::{Rig, put_check, put_instance, put_kv, put_node, session_id};
    use model::{Behavior, Check, CheckDefinition, CheckId, ServiceCheck, Session, Status, Text};

    fn rig() -> Rig {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, ""));
        rig.does(put_instance("n1", "web-1", "web"));
        rig.does(put_check("n1", "alive", "", "passing"));
        rig.does(put_check("n1", "http", "web-1", "warning"));
        rig.does(put_check("n1", "down", "", "critical"));
        rig
    }

    fn session(
        node: &str,
        checks: &[&str],
        service_checks: &[&str],
        behavior: Behavior,
    ) -> Command {
        let of_service = |id: &&str| ServiceCheck { id: (*id).into(), namespace: Text::default() };
        Command::CreateSession(Box::new(Session {
            id: session_id(1),
            node: node.into(),
            node_checks: checks.iter().map(|id| CheckId::from(*id)).collect(),
            service_checks: Some(service_checks.iter().map(of_service).collect()),
            behavior,
            ..Session::default()
        }))
    }

    /// Story 11.
    #[test]
    fn a_session_needs_its_node_and_checks_that_are_not_critical() {
        let refuse = |node, checks: &[&str], services: &[&str]| {
            rig().refuses(session(node, checks, services, Behavior::Release))
        };
        assert_eq!(refuse("nope", &[], &[]), Rejection::SessionWithoutNode);
        let missing = |id: &str| Rejection::SessionWithoutCheck(id.into());
        assert_eq!(refuse("n1", &["Nope"], &[]), missing("Nope"));
        assert_eq!(refuse("n1", &["alive"], &["nope"]), missing("nope"));
        let critical = Rejection::SessionCheckCritical("Down".into());
        assert_eq!(refuse("n1", &["Down"], &[]), critical);
        rig().does(session("N1", &["Alive"], &["http"], Behavior::Release));
    }

    /// Which commands end a session on `n1` with the checks `alive` and `http`.
    #[test]
    fn a_session_ends_with_its_node_and_its_checks() {
        let remove_check = |id: &str| Command::RemoveCheck("n1".into(), id.into());
        for (command, ends) in [
            (Command::DestroySession(session_id(1)), true),
            (Command::ExpireSession(session_id(1)), true),
            (Command::DestroySession(session_id(9)), false),
            (put_check("n1", "alive", "", "critical"), true),
            (put_check("n1", "http", "web-1", "critical"), true),
            (put_check("n1", "alive", "", "warning"), false),
            (put_check("n1", "other", "", "critical"), false),
            (remove_check("ALIVE"), true),
            (remove_check("down"), false),
            (Command::RemoveInstance("n1".into(), "web-1".into()), true),
            (Command::RemoveNode("n1".into()), true),
        ] {
            for behavior in [Behavior::Release, Behavior::Delete] {
                let mut rig = rig();
                rig.does(session("n1", &["alive"], &["http"], behavior));
                rig.does(put_kv("k", "v", KvCondition::Acquire(session_id(1))));
                let before = rig.view.tables().sessions;
                let at = rig.does(command.clone());
                assert_eq!(rig.session(1).is_none(), ends, "{command:?}");
                assert_eq!(rig.view.tables().sessions, if ends { at } else { before });
                let held = rig.kv("k").map(|row| row.session.is_some());
                let expected = match (ends, behavior) {
                    (false, _) => Some(true),
                    (true, Behavior::Release) => Some(false),
                    (true, Behavior::Delete) => None,
                };
                assert_eq!(held, expected, "{command:?}");
            }
        }
    }

    /// The critical check `leader`, which follows the sessions with this name.
    fn put_session_check(name: &str) -> Command {
        let definition =
            CheckDefinition { session_name: name.into(), ..CheckDefinition::default() };
        let mut check = Check {
            node: "n1".into(),
            id: "leader".into(),
            status: Status::Critical,
            definition: Some(Box::new(definition)),
            ..Check::default()
        };
        check.kind = "session".into();

        Command::PutCheck(Box::new(check))
    }

    /// A session that depends on the check `leader`.
    fn named_session(number: u128, name: &str) -> Command {
        Command::CreateSession(Box::new(Session {
            id: session_id(number),
            name: name.into(),
            node: "n1".into(),
            node_checks: ["leader".into()].into(),
            ..Session::default()
        }))
    }

    #[test]
    fn a_check_of_the_type_session_passes_while_its_session_exists() {
        let status = |rig: &Rig| rig.check("n1", "leader").unwrap().status.clone();
        let mut rig = rig();
        rig.does(put_session_check("db"));

        rig.does(named_session(1, "another"));
        assert_eq!(status(&rig), Status::Critical);

        let created = rig.does(named_session(2, "db"));
        assert_eq!(status(&rig), Status::Passing);
        assert_eq!(rig.view.tables().checks, created);

        rig.does(Command::ExpireSession(session_id(2)));
        assert_eq!(status(&rig), Status::Critical);
        assert!(rig.session(1).is_none(), "it depends on the check");
    }

    #[test]
    fn the_end_of_its_session_does_not_bring_back_a_removed_check() {
        let mut rig = rig();
        rig.does(put_session_check("db"));
        rig.does(named_session(1, "db"));

        rig.does(Command::RemoveNode("n1".into()));

        assert!(rig.session(1).is_none());
        assert!(rig.check("n1", "leader").is_none());
    }

    #[test]
    fn a_check_without_the_name_of_a_session_keeps_its_earlier_meaning() {
        let mut rig = rig();
        rig.does(put_session_check(""));

        assert_eq!(
            rig.refuses(named_session(1, "")),
            Rejection::SessionCheckCritical("leader".into())
        );
    }
}
