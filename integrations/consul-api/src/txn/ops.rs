//! Parses the body of a transaction: a list of operations, each on a key, a node, a service or a check.
//!
//! Only the JSON is validated here. An unknown verb is an error of its operation.

use super::check;
use crate::json::{self, FieldPath, each_member, members};
use crate::services::{locality, node_service};
use gocompat::json::Json;
use model::{Check, CheckId, Instance, Node, NodeName, Text};
use rutter_http::problem::Problem;

/// An operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Op {
    /// The verb.
    pub verb: Text,
    /// The object.
    pub subject: Subject,
    /// The index in its condition.
    pub index: u64,
}

/// The object of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// A key.
    Kv(Kv),
    /// A node.
    Node {
        /// The id, as text.
        id: Text,
        /// The node, without its id.
        node: Node,
    },
    /// An instance of a service.
    Service(Box<Instance>),
    /// A check.
    Check(Box<Check>),
}

/// The object of an operation on a key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Kv {
    /// The key.
    pub key: Text,
    /// The value to write.
    pub value: Vec<u8>,
    /// The client's flags.
    pub flags: u64,
    /// The session that locks, unlocks or is compared, as text.
    pub session: Text,
}

const WRITES: [&str; 7] = ["set", "cas", "lock", "unlock", "delete", "delete-tree", "delete-cas"];

impl Op {
    /// Whether the operation makes its transaction a write. An unknown verb on a key does not.
    pub fn writes(&self) -> bool {
        match &self.subject {
            Subject::Kv(_) => WRITES.contains(&self.verb.as_str()),
            _ => self.verb != "get",
        }
    }
}

/// Parses the list. Operations without an object are ignored.
///
/// Also returns the number of list items, including ignored ones.
pub fn read(body: &[u8]) -> Result<(Vec<Op>, usize), Problem> {
    parse(body).map_err(|problem| match problem {
        Problem::Decode(why) => Problem::Bad(format!("Failed to parse body: {why}")),
        other => other,
    })
}

fn parse(body: &[u8]) -> Result<(Vec<Op>, usize), Problem> {
    let json = json::parse(body)?;
    let items = match &json {
        Json::Array(items) => items.as_slice(),
        Json::Null => &[],
        other => return Err(json::wrong_type(other, "api.TxnOps")),
    };
    let ops = items.iter().map(op).collect::<Result<Vec<_>, _>>()?;
    Ok((ops.into_iter().flatten().collect(), items.len()))
}

/// An operation. If it has several objects, the first in this order counts.
fn op(json: &Json) -> Result<Option<Op>, Problem> {
    let path = FieldPath::root("TxnOp");
    let mut on_key = None;
    let mut on_node = None;
    let mut on_service = None;
    let mut on_check = None;
    members(json, "api.TxnOp", true, &mut |key, value| {
        match key {
            "kv" => on_key = kv(&path, value)?,
            "node" => on_node = node(&path, value)?,
            "service" => on_service = service(&path, value)?,
            "check" => on_check = check_op(&path, value)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(on_key.or(on_node).or(on_service).or(on_check))
}

fn kv(path: &FieldPath, json: &Json) -> Result<Option<Op>, Problem> {
    let Some(given) = path.object("KV", json, "api.KVTxnOp")? else { return Ok(None) };
    let path = path.inside("KV", "KVTxnOp");
    let mut verb = Text::default();
    let mut index = 0;
    let mut kv = Kv::default();
    each_member(given, true, &mut |key, value| {
        match key {
            "verb" => path.word("Verb", value, "api.KVOp", &mut verb)?,
            "key" => path.text("Key", value, &mut kv.key)?,
            "value" => path.bytes("Value", value, &mut kv.value)?,
            "flags" => path.unsigned("Flags", value, &mut kv.flags)?,
            "index" => path.unsigned("Index", value, &mut index)?,
            "session" => path.text("Session", value, &mut kv.session)?,
            "namespace" => path.text("Namespace", value, &mut Text::default())?,
            "partition" => path.text("Partition", value, &mut Text::default())?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(Some(Op { verb, subject: Subject::Kv(kv), index }))
}

fn node(path: &FieldPath, json: &Json) -> Result<Option<Op>, Problem> {
    let Some(given) = path.object("Node", json, "api.NodeTxnOp")? else { return Ok(None) };
    let path = path.inside("Node", "NodeTxnOp");
    let mut verb = Text::default();
    let mut id = Text::default();
    let mut index = 0;
    let mut node = Node::default();
    each_member(given, true, &mut |key, value| {
        match key {
            "verb" => path.word("Verb", value, "api.NodeOp", &mut verb)?,
            "node" => {
                let given = path.object("Node", value, "api.Node")?.unwrap_or_default();
                node_row(&path.inside("Node", "Node"), given, &mut node, &mut id, &mut index)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(Some(Op { verb, subject: Subject::Node { id, node }, index }))
}

fn node_row(
    path: &FieldPath,
    given: &[(String, Json)],
    node: &mut Node,
    id: &mut Text,
    index: &mut u64,
) -> Result<(), Problem> {
    each_member(given, true, &mut |key, value| {
        match key {
            "id" => path.text("ID", value, id)?,
            "node" => node.name = NodeName::new(path.string("Node", value)?),
            "address" => path.text("Address", value, &mut node.address)?,
            "taggedaddresses" => {
                path.map("TaggedAddresses", value, &mut node.tagged_addresses)?;
            }
            "meta" => path.map("Meta", value, &mut node.meta)?,
            "locality" => node.locality = locality(path, value)?,
            "modifyindex" => path.unsigned("ModifyIndex", value, index)?,
            "datacenter" | "partition" | "peername" | "createindex" => {}
            _ => return Ok(false),
        }
        Ok(true)
    })
}

/// The members that the agent's endpoints return in addition. They have no meaning here.
const AGENT_ONLY: [&str; 4] = ["contenthash", "datacenter", "namespace", "partition"];

fn service(path: &FieldPath, json: &Json) -> Result<Option<Op>, Problem> {
    let Some(given) = path.object("Service", json, "api.ServiceTxnOp")? else { return Ok(None) };
    let path = path.inside("Service", "ServiceTxnOp");
    let mut verb = Text::default();
    let mut node = Text::default();
    let mut index = 0;
    let mut instance = Instance::default();
    each_member(given, true, &mut |key, value| {
        match key {
            "verb" => path.word("Verb", value, "api.ServiceOp", &mut verb)?,
            "node" => path.text("Node", value, &mut node)?,
            "service" => {
                let given = path.object("Service", value, "api.AgentService")?;
                let inside = path.inside("Service", "AgentService");
                (instance, index) = node_service(&inside, given.unwrap_or_default(), &AGENT_ONLY)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    instance.node = NodeName::new(node);
    Ok(Some(Op { verb, subject: Subject::Service(Box::new(instance)), index }))
}

fn check_op(path: &FieldPath, json: &Json) -> Result<Option<Op>, Problem> {
    let Some(given) = path.object("Check", json, "api.CheckTxnOp")? else { return Ok(None) };
    let path = path.inside("Check", "CheckTxnOp");
    let mut verb = Text::default();
    let (mut check, mut index) = check::read(&path, &[])?;
    each_member(given, true, &mut |key, value| {
        match key {
            "verb" => path.word("Verb", value, "api.CheckOp", &mut verb)?,
            "check" => {
                let given = path.object("Check", value, "api.HealthCheck")?.unwrap_or_default();
                (check, index) = check::read(&path.inside("Check", "HealthCheck"), given)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    if verb != "get" && check.id.is_empty() {
        // Only for writes, the id defaults to the name.
        check.id = CheckId::new(check.name.clone());
    }
    Ok(Some(Op { verb, subject: Subject::Check(Box::new(check)), index }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check_refused(body: &str, text: &str) {
        let refused = read(body.as_bytes()).expect_err("refused");
        assert_eq!(refused, Problem::Bad(format!("Failed to parse body: {text}")), "{body}");
    }

    #[test]
    fn an_invalid_body_is_rejected_with_gos_error() {
        check_refused("", "EOF");
        check_refused("{}", "json: cannot unmarshal object into Go value of type api.TxnOps");
        check_refused("[1]", "json: cannot unmarshal number into Go value of type api.TxnOp");
        check_refused("[{\"Session\":{}}]", "json: unknown field \"Session\"");
        check_refused(
            r#"[{"KV":{"Verb":1}}]"#,
            "json: cannot unmarshal number into Go struct field KVTxnOp.KV.Verb of type api.KVOp",
        );
        check_refused(
            r#"[{"KV":{"Index":-1}}]"#,
            "json: cannot unmarshal number -1 into Go struct field KVTxnOp.KV.Index of type uint64",
        );
        check_refused(r#"[{"KV":{"Value":"x"}}]"#, "illegal base64 data at input byte 0");
        check_refused(
            r#"[{"KV":1}]"#,
            "json: cannot unmarshal number into Go struct field TxnOp.KV of type api.KVTxnOp",
        );
        for inner in [
            r#"{"Node":{"Odd":1}}"#,
            r#"{"Node":{"Node":{"Odd":1}}}"#,
            r#"{"Service":{"Odd":1}}"#,
            r#"{"Service":{"Service":{"Odd":1}}}"#,
            r#"{"Check":{"Odd":1}}"#,
            r#"{"Check":{"Check":{"Odd":1}}}"#,
            r#"{"Check":{"Check":{"Definition":{"Odd":1},"Odd":1}}}"#,
        ] {
            check_refused(&format!("[{inner}]"), "json: unknown field \"Odd\"");
        }
        check_refused(
            r#"[{"Check":{"Check":{"Interval":"10s"}}}]"#,
            "json: unknown field \"Interval\"",
        );
        check_refused(
            r#"[{"Check":{"Check":1}}]"#,
            "json: cannot unmarshal number into Go struct field CheckTxnOp.Check.Check of type \
             api.HealthCheck",
        );
    }

    #[test]
    fn operations_without_an_object_are_ignored() {
        for body in ["null", "[]", "[{}]", "[null,{\"KV\":null}]"] {
            assert_eq!(read(body.as_bytes()).expect("read").0, Vec::new(), "{body}");
        }
        let (ops, given) = read(br#"[{},{"Node":{},"KV":{"verb":"get"}}]"#).expect("read");
        assert_eq!(given, 2);
        assert!(matches!(ops.as_slice(), [Op { subject: Subject::Kv(_), .. }]), "{ops:?}");
    }
}
