//! Prepared queries, by id. Names are unique without case, and a query ends with its session.

use super::rows::{Name, Rows, Visible, replace, stored_in};
use crate::entry::Reply;
use crate::replica::Readable;
use crate::state::{State, Tx};
use crate::{IfCached, Indexed, Interest, Rejection, View, Watch};
use model::{Folded, Index, PreparedQuery, QueryId, Row, SessionId, Tenant, Text};
use std::sync::Arc;

type Stored = Arc<Row<PreparedQuery>>;

/// Queries by id; maintains the indexes by name and by session.
pub(crate) struct Queries;

fn reversed(name: &str) -> Vec<u8> {
    Folded::new(name).as_str().bytes().rev().collect()
}

impl View {
    /// Whether any prepared query exists.
    pub fn has_queries(&self, tenant: Tenant) -> IfCached<bool> {
        self.holds(|| Interest::Queries(tenant))?;
        let first = self.state().queries.get_next(&(tenant, QueryId::nil()));
        Ok(first.is_some_and(|((found, _), _)| *found == tenant))
    }

    /// Whether the name of any prepared query ends with this text, in any case.
    pub fn has_query_ending_with(&self, tenant: Tenant, end: &str) -> IfCached<bool> {
        self.holds(|| Interest::Queries(tenant))?;
        let end = reversed(end);
        let first = self.state().query_name_ends.get_next(&(tenant, end.clone(), QueryId::nil()));
        Ok(first.is_some_and(|(found, name, _)| *found == tenant && name.starts_with(&end)))
    }
}

impl Rows for Queries {
    stored_in!(queries: (Tenant, QueryId) => Stored);
    const COUNTED: Option<&'static str> = Some("prepared_queries");
    const INTEREST: fn(Tenant) -> Interest = Interest::Queries;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Queries);
    const VISIBLE: Visible<Self> = |by, (_, id), row| {
        by.to.queries.contains(id)
            || row.is_some_and(|row| row.is_named() && by.any(|it| it.query_read(&row.name)))
    };
    const REDACT: fn(Readable, &mut Self::Row) = |_, row| {
        if !crate::Token::new(&row.token).is_anonymous() {
            Arc::make_mut(row).claim.token = crate::Token::alias(&row.token).secret().0.clone();
        }
    };
    const NAME: Name<Self> = |(_, id)| Some(format!("query/{id}"));

    fn put(state: &mut State, key: &(Tenant, QueryId), row: Option<Stored>) {
        let (tenant, id) = *key;
        if let Some(old) = replace(&mut state.queries, key, row.clone()) {
            let name = (tenant, Folded::new(&old.name));
            // When rows are restored in another order, another query may have the name already.
            if state.query_names.get(&name) == Some(&id) {
                state.query_names.remove(&name);
            }
            state.query_name_ends.remove(&(tenant, reversed(&old.name), id));
            if let Some(session) = old.session {
                state.session_queries.remove(&(tenant, session, id));
            }
        }
        let Some(row) = row else { return };
        if row.is_named() {
            state.query_names.insert((tenant, Folded::new(&row.name)), id);
            state.query_name_ends.insert((tenant, reversed(&row.name), id));
        }
        if let Some(session) = row.session {
            state.session_queries.insert((tenant, session, id));
        }
    }

    fn weight(_: &(Tenant, QueryId), row: Option<&Stored>) -> u64 {
        let Some(query) = row else { return 0 };
        let of = &query.service;
        let lists = [&of.tags, &of.ignored_checks, &of.failover.datacenters];
        let pairs = of.node_meta.iter().chain(&of.service_meta).flatten();
        let texts = [&query.name, &query.token, &query.template.regexp, &of.service, &of.near]
            .into_iter()
            .chain(lists.into_iter().flatten().flatten())
            .chain(pairs.flat_map(|(key, value)| [key, value]))
            .chain(of.failover.targets.iter().flatten().flat_map(|to| [&to.peer, &to.datacenter]));
        256 + texts.map(|text| (Text::INLINE + text.len()) as u64).sum::<u64>()
    }
}

impl View {
    /// All prepared queries, by id.
    pub fn queries(&self, tenant: Tenant) -> IfCached<Indexed<Vec<&Stored>>> {
        self.holds(|| Interest::Queries(tenant))?;
        let rows = self.state().queries.range((tenant, QueryId::nil())..);
        let value = rows.take_while(|((of, _), _)| *of == tenant).map(|(_, row)| row).collect();
        Ok(Indexed { value, index: self.tables().queries.max(Index(1)) })
    }

    /// A prepared query. The index is that of the table.
    pub fn query(&self, tenant: Tenant, id: QueryId) -> IfCached<Indexed<Option<&Stored>>> {
        self.holds(|| Interest::Queries(tenant))?;
        let value = self.state().queries.get(&(tenant, id));
        Ok(Indexed { value, index: self.tables().queries.max(Index(1)) })
    }
}

impl Tx<'_> {
    /// Writes a query. Its name must be free, and its session must exist.
    pub fn put_query(&mut self, query: PreparedQuery) -> Result<(), Rejection> {
        let state = &*self.state;
        let tenant = self.tenant;
        let holder = state.query_names.get(&(tenant, Folded::new(&query.name)));
        if query.is_named() && holder.is_some_and(|holder| *holder != query.id) {
            return Err(Rejection::QueryNameTaken(query.name));
        }
        let as_id = PreparedQuery::parse_id(&query.name);
        if as_id.is_some_and(|id| state.queries.contains_key(&(tenant, id))) {
            return Err(Rejection::QueryNameIsId(query.name));
        }
        if let Some(id) = query.session.filter(|id| !state.sessions.contains_key(&(tenant, *id))) {
            return Err(Rejection::InvalidSession(id));
        }
        let id = query.id;
        let row = self.row(query, state.queries.get(&(tenant, id)).map(|old| &**old));
        self.write_query(id, Some(Arc::new(row)));
        Ok(())
    }

    /// Replaces a query, if it exists.
    pub fn update_query(&mut self, query: PreparedQuery) -> Result<Reply, Rejection> {
        if !self.state.queries.contains_key(&(self.tenant, query.id)) {
            return Ok(Reply::ConditionFailed);
        }
        self.put_query(query).map(|()| Reply::Done)
    }

    /// Removes a query, if it exists.
    pub fn remove_query(&mut self, id: QueryId) -> Reply {
        if !self.state.queries.contains_key(&(self.tenant, id)) {
            return Reply::ConditionFailed;
        }
        self.write_query(id, None);
        Reply::Done
    }

    /// Removes the queries that are bound to a session.
    pub(super) fn remove_queries_of(&mut self, session: SessionId) {
        let tenant = self.tenant;
        let bound = self.state.session_queries.range((tenant, session, QueryId::nil())..);
        let bound = bound.take_while(|(of, to, _)| *of == tenant && *to == session);
        for id in bound.map(|(_, _, id)| *id).collect::<Vec<_>>() {
            self.write_query(id, None);
        }
    }

    fn write_query(&mut self, id: QueryId, row: Option<Stored>) {
        self.write::<Queries>(&(self.tenant, id), row);
        self.state.tables.queries = self.index;
        self.touched.touch(Watch::Queries(self.tenant));
    }
}

#[cfg(test)]
mod tests {
    use super::super::rig::{HELD, Rig, put_node, session_id};
    use super::*;
    use crate::Command;
    use model::{QueryTemplate, Session};

    fn query(id: u128, name: &str) -> Box<PreparedQuery> {
        let id = QueryId::from_u128(id);
        Box::new(PreparedQuery { id, name: name.into(), ..PreparedQuery::default() })
    }

    fn names(rig: &Rig) -> Vec<&str> {
        let rows = rig.view.queries(Tenant::DEFAULT).expect(HELD).value;
        rows.into_iter().map(|row| row.name.as_str()).collect()
    }

    #[test]
    fn a_name_belongs_to_one_query_until_that_is_renamed_or_removed() {
        let mut rig = Rig::new();
        rig.does(Command::CreateQuery(query(1, "web")));
        let refusal = rig.refuses(Command::CreateQuery(query(2, "WEB")));
        assert_eq!(refusal, Rejection::QueryNameTaken("WEB".into()));
        let id = QueryId::from_u128(1).to_string();
        let refusal = rig.refuses(Command::CreateQuery(query(2, &id)));
        assert_eq!(refusal, Rejection::QueryNameIsId(id.into()));
        rig.does(Command::UpdateQuery(query(1, "Web")));
        rig.does(Command::UpdateQuery(query(1, "db")));
        rig.does(Command::CreateQuery(query(2, "web")));
        rig.does(Command::RemoveQuery(QueryId::from_u128(1)));
        rig.fails(Command::RemoveQuery(QueryId::from_u128(1)));
        rig.fails(Command::UpdateQuery(query(1, "other")));
        rig.does(Command::CreateQuery(query(3, "db")));
        assert_eq!(names(&rig), ["web", "db"]);
    }

    #[test]
    fn many_queries_but_only_one_template_may_have_no_name() {
        let template = |id| {
            let template = QueryTemplate { kind: "name_prefix_match".into(), ..Default::default() };
            Command::CreateQuery(Box::new(PreparedQuery { template, ..*query(id, "") }))
        };
        let mut rig = Rig::new();
        rig.does(template(1));
        rig.does(Command::CreateQuery(query(2, "")));
        rig.does(Command::CreateQuery(query(3, "")));
        rig.does(Command::RemoveQuery(QueryId::from_u128(2)));
        assert_eq!(rig.refuses(template(4)), Rejection::QueryNameTaken(Text::EMPTY));
    }

    #[test]
    fn a_query_ends_with_its_session() {
        let id = session_id(7);
        let bound = |n, name| Box::new(PreparedQuery { session: Some(id), ..*query(n, name) });
        let mut rig = Rig::new();
        assert_eq!(rig.refuses(Command::CreateQuery(bound(1, "a"))), Rejection::InvalidSession(id));
        rig.does(put_node("n1", 1, "10.0.0.1"));
        let session = Session { id, node: "n1".into(), ..Session::default() };
        rig.does(Command::CreateSession(Box::new(session)));
        rig.does(Command::CreateQuery(bound(1, "a")));
        rig.does(Command::CreateQuery(bound(2, "b")));
        rig.does(Command::UpdateQuery(query(2, "b")));
        let ended = rig.does(Command::RemoveNode("n1".into()));
        assert_eq!((names(&rig), rig.view.tables().queries), (vec!["b"], ended));
    }
}
