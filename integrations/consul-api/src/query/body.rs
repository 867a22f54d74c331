//! Parses and validates the definition of a prepared query, with Consul's errors in Consul's order.

use super::shape::HIDDEN;
use crate::json::{FieldPath, each_member, members};
use crate::services::node_meta_error;
use catalog::query::check_template;
use gocompat::json::Json;
use gocompat::{duration, quote};
use model::{FailoverTarget, PreparedQuery, QueryId, Text};
use rutter_http::problem::Problem;

/// The beginning of errors that Consul finds when it applies the write.
pub const APPLY_FAILED: &str = "raft apply failed: ";

/// A query as it was sent.
#[derive(Default)]
pub struct Given {
    /// The id in the body.
    pub id: Text,
    /// The query, without id, session and `NearestN`.
    pub query: PreparedQuery,
    session: Text,
    nearest: i64,
}

type Known = Result<bool, Problem>;

/// Parses a body.
pub fn read(body: &Json) -> Result<Given, Problem> {
    let path = FieldPath::root("PreparedQuery");
    let mut given = Given::default();
    members(body, "structs.PreparedQuery", true, &mut |key, value| {
        let query = &mut given.query;
        match key {
            "id" => path.text("ID", value, &mut given.id)?,
            "name" => path.text("Name", value, &mut query.name)?,
            "session" => path.text("Session", value, &mut given.session)?,
            "token" => path.text("Token", value, &mut query.token)?,
            "createindex" => path.unsigned("CreateIndex", value, &mut 0)?,
            "modifyindex" => path.unsigned("ModifyIndex", value, &mut 0)?,
            "template" => {
                given.inside(&path, "Template", "QueryTemplateOptions", value, template)?
            }
            "service" => given.inside(&path, "Service", "ServiceQuery", value, service)?,
            "dns" => given.inside(&path, "DNS", "QueryDNSOptions", value, dns)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(given)
}

fn template(given: &mut Given, path: &FieldPath, key: &str, value: &Json) -> Known {
    let template = &mut given.query.template;
    match key {
        "type" => path.text("Type", value, &mut template.kind)?,
        "regexp" => path.text("Regexp", value, &mut template.regexp)?,
        "removeemptytags" => {
            path.boolean("RemoveEmptyTags", value, &mut template.removes_empty_tags)?;
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn dns(given: &mut Given, path: &FieldPath, key: &str, value: &Json) -> Known {
    match key {
        "ttl" => path.text("TTL", value, &mut given.query.dns_ttl).map(|()| true),
        _ => Ok(false),
    }
}

fn service(given: &mut Given, path: &FieldPath, key: &str, value: &Json) -> Known {
    let of = &mut given.query.service;
    match key {
        "service" => path.text("Service", value, &mut of.service)?,
        "samenessgroup" => path.text("SamenessGroup", value, &mut of.sameness_group)?,
        "failover" => given.inside(path, "Failover", "QueryFailoverOptions", value, failover)?,
        "onlypassing" => path.boolean("OnlyPassing", value, &mut of.only_passing)?,
        "ignorecheckids" => {
            let items = path.items("IgnoreCheckIDs", value, "[]types.CheckID")?;
            let id = |item| {
                let mut id = Text::default();
                path.word("IgnoreCheckIDs", item, "types.CheckID", &mut id).map(|()| id)
            };
            of.ignored_checks = items.map(|items| items.iter().map(id).collect()).transpose()?;
        }
        "near" => path.text("Near", value, &mut of.near)?,
        "tags" => of.tags = texts(path, "Tags", value)?,
        "nodemeta" => path.map("NodeMeta", value, &mut of.node_meta)?,
        "servicemeta" => path.map("ServiceMeta", value, &mut of.service_meta)?,
        "connect" => path.boolean("Connect", value, &mut of.connect)?,
        "peer" => path.text("Peer", value, &mut of.peer)?,
        _ => return Ok(false),
    }
    Ok(true)
}

fn failover(given: &mut Given, path: &FieldPath, key: &str, value: &Json) -> Known {
    let failover = &mut given.query.service.failover;
    match key {
        "nearestn" => path.number("NearestN", value, &mut given.nearest)?,
        "datacenters" => failover.datacenters = texts(path, "Datacenters", value)?,
        "targets" => {
            let items = path.items("Targets", value, "[]structs.QueryFailoverTarget")?;
            let targets = items.map(|items| items.iter().map(|item| target(path, item)).collect());
            failover.targets = targets.transpose()?;
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn target(path: &FieldPath, value: &Json) -> Result<FailoverTarget, Problem> {
    let members = path.object("Targets", value, "structs.QueryFailoverTarget")?.unwrap_or_default();
    let path = path.inside("Targets", "QueryFailoverTarget");
    let mut to = FailoverTarget::default();
    each_member(members, true, &mut |key, value| match key {
        "peer" => path.text("Peer", value, &mut to.peer).map(|()| true),
        "datacenter" => path.text("Datacenter", value, &mut to.datacenter).map(|()| true),
        _ => Ok(false),
    })?;
    Ok(to)
}

fn texts(path: &FieldPath, name: &str, value: &Json) -> Result<Option<Vec<Text>>, Problem> {
    let mut texts = Vec::new();
    path.texts(name, value, &mut texts)?;
    Ok((*value != Json::Null).then_some(texts))
}

impl Given {
    /// Reads the members of the object in the field `name`, whose type in Go is `object`.
    fn inside(
        &mut self,
        path: &FieldPath,
        name: &str,
        object: &'static str,
        value: &Json,
        read: fn(&mut Given, &FieldPath, &str, &Json) -> Known,
    ) -> Result<(), Problem> {
        let members = path.object(name, value, &format!("structs.{object}"))?.unwrap_or_default();
        let path = path.inside(name, object);
        each_member(members, true, &mut |key, value| read(self, &path, key, value))
    }

    /// The query with this id, if it is valid. The catalog checks its name and its session.
    pub fn validated(self, id: QueryId) -> Result<Box<PreparedQuery>, Problem> {
        self.check().map_err(|why| Problem::Invalid(format!("Invalid prepared query: {why}")))?;
        let Given { mut query, session, nearest, .. } = self;
        let failed = |why: String| Problem::Invalid(format!("{APPLY_FAILED}{why}"));
        query.id = id;
        query.session = PreparedQuery::parse_id(&session);
        if query.session.is_none() && !session.is_empty() {
            return Err(failed(format!("invalid session {}", quote(&session))));
        }
        query.service.failover.nearest = nearest.unsigned_abs();
        check_template(&query)
            .map_err(|why| failed(format!("failed compiling template: {why}")))?;
        Ok(Box::new(query))
    }

    fn check(&self) -> Result<(), String> {
        let Given { query, session, nearest, .. } = self;
        let service = &query.service;
        let ttl = &query.dns_ttl;
        if !query.is_named() && session.is_empty() {
            return Err("Must be bound to a session".to_owned());
        }
        if query.token == HIDDEN {
            return Err(format!(
                "Bad Token '{HIDDEN}', it looks like a query definition with a redacted token was \
                 submitted"
            ));
        }
        if service.service.is_empty() {
            return Err("Must provide a Service name to query".to_owned());
        }
        if *nearest < 0 {
            return Err(format!("Bad NearestN '{nearest}', must be >= 0"));
        }
        let has_datacenters = service.failover.datacenters.iter().flatten().next().is_some();
        let has_targets = service.failover.targets.iter().flatten().next().is_some();
        if has_targets && (*nearest != 0 || has_datacenters) {
            return Err("Targets cannot be populated with NearestN or Datacenters".to_owned());
        }
        if let Some(why) = service.node_meta.as_ref().and_then(node_meta_error) {
            return Err(why);
        }
        if !service.sameness_group.is_empty() {
            return Err("sameness-groups are an enterprise-only feature".to_owned());
        }
        match duration::parse(ttl) {
            Err(error) if !ttl.is_empty() => Err(format!("Bad DNS TTL '{ttl}': {error}")),
            Ok(nanos) if nanos < 0 => Err(format!("DNS TTL '{nanos}', must be >=0")),
            _ => Ok(()),
        }
    }
}
