//! The author of a log entry, and the owner of a row.

use crate::{Folded, Text};
use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, LazyLock};
use uuid::Uuid;

/// The author of a log entry; stored with the entry and never changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Author {
    /// The accessor id of the token, or the component that writes by itself (`agent/n1`, `leader`).
    pub actor: Text,
    /// Through which interface it was written.
    pub origin: Origin,
    /// The client's address as `host:port`; empty without a client.
    pub remote: Text,
    /// The request id that the logs show; empty without a request.
    pub request: Text,
}

/// The interface through which an entry was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Origin {
    /// Consul's HTTP API.
    #[default]
    Http,
    /// Anti-entropy of an agent, or a source.
    Agent,
    /// A periodic duty of the leader (expiry, reaping, membership).
    Leader,
}

/// The component that registered a row and alone reconciles it (invariant 1), as one text:
///
/// | owner | text |
/// |---|---|
/// | Consul's HTTP API | `http` |
/// | the API of AWS Cloud Map | `cloud_map/NAMESPACE` |
/// | an agent | `agent/NODE` |
/// | a source that is read once for the whole cluster | `source/KIND/NAME` |
/// | a source that each node reads on its own | `source/KIND/NAME/NODE` |
///
/// A node's name is folded. A source's name is case-sensitive. `/` and `%` in either are escaped as `%2F`
/// and `%25`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner(Arc<Text>);

/// A source, as parsed from the text of an [`Owner`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceScope {
    /// Its kind, such as `file` or `marathon`.
    pub kind: Text,
    /// Its name in the configuration.
    pub name: Text,
    /// The node that reads it on its own; `None` if it is read once for the whole cluster.
    pub node: Option<Folded>,
}

impl Owner {
    /// The owner of rows written through Consul's HTTP API.
    pub fn http() -> Owner {
        Owner::new("http")
    }

    /// The owner of rows written through the API of AWS Cloud Map, in the namespace of this name.
    pub fn cloud_map(namespace: &str) -> Owner {
        Owner::new(&format!("cloud_map/{}", escape(namespace)))
    }

    /// The owner of the rows that the leader maintains: those of the servers themselves.
    pub fn leader() -> Owner {
        Owner::new("leader")
    }

    /// The owner of the ACL objects that were copied from this primary datacenter.
    pub fn replication(primary: &str) -> Owner {
        Owner::new(&format!("replication/{primary}"))
    }

    /// Whether the owner's rows were copied from a primary datacenter.
    pub fn is_replication(&self) -> bool {
        self.0.starts_with("replication/")
    }

    /// The owner of rows that exist only because others need them; any writer may take them over.
    pub fn nobody() -> Owner {
        Owner::new("nobody")
    }

    /// The owner of rows registered with the agent on `node`.
    pub fn agent(node: &Folded) -> Owner {
        Owner::new(&format!("agent/{node}"))
    }

    /// The owner of rows from a source that is read once for the whole cluster.
    pub fn source(kind: &str, name: &str) -> Owner {
        Owner::new(&format!("source/{}/{}", escape(kind), escape(name)))
    }

    /// The owner of rows from a source that each node reads on its own.
    pub fn source_on(kind: &str, name: &str, node: &Folded) -> Owner {
        Owner::new(&format!("source/{}/{}/{}", escape(kind), escape(name), escape(node.as_str())))
    }

    /// The owner with this text; any text is valid. All rows of `http`, `leader` and `nobody` share one
    /// allocation each.
    pub fn new(owner: &str) -> Owner {
        static KNOWN: LazyLock<[Owner; 3]> =
            LazyLock::new(|| ["http", "nobody", "leader"].map(|own| Owner(Arc::new(own.into()))));
        match KNOWN.iter().find(|known| known.as_str() == owner) {
            Some(known) => known.clone(),
            None => Owner(Arc::new(Text::new(owner))),
        }
    }

    /// The owner's text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The same as a text that shares its bytes.
    pub fn text(&self) -> &Text {
        &self.0
    }

    /// Whether the owner is a reconciler, so that no other reconciler may change its rows.
    pub fn reconciles(&self) -> bool {
        self.as_str() == "leader" || self.0.starts_with("agent/") || self.is_source()
    }

    /// Whether the owner is a source.
    pub fn is_source(&self) -> bool {
        self.0.starts_with("source/")
    }

    /// Whether the owner is a source that is read once for the whole cluster.
    pub fn is_source_of_cluster(&self) -> bool {
        self.as_source().is_some_and(|scope| scope.node.is_none())
    }

    /// The source, if the owner is one.
    pub fn as_source(&self) -> Option<SourceScope> {
        let mut parts = self.0.strip_prefix("source/")?.split('/').map(unescape);
        let kind = parts.next()?;
        let name = parts.next()?;
        let node = parts.next().map(|node| Folded::new(&node));
        parts.next().is_none().then(|| SourceScope { kind: kind.into(), name: name.into(), node })
    }

    /// The agent's node, if the owner is an agent.
    pub fn as_agent(&self) -> Option<Folded> {
        self.0.strip_prefix("agent/").map(Folded::new)
    }
}

fn escape(part: &str) -> Cow<'_, str> {
    if part.contains(['/', '%']) {
        return part.replace('%', "%25").replace('/', "%2F").into();
    }
    part.into()
}

fn unescape(part: &str) -> Cow<'_, str> {
    if part.contains('%') {
        return part.replace("%2F", "/").replace("%25", "%").into();
    }
    part.into()
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Identifies a proposal, so that a retry of it is recognised (invariant 6).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestKey {
    /// The client session that proposes.
    pub client: Uuid,
    /// The number of the proposal within that session.
    pub sequence: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(owner: Owner, text: &str, kind: &str, name: &str, node: Option<&str>) {
        assert_eq!(owner.as_str(), text);
        assert!(owner.is_source() && owner.reconciles());
        let kind = kind.into();
        let name = name.into();
        let node = node.map(Folded::new);
        assert_eq!(owner.as_source(), Some(SourceScope { kind, name, node }));
    }

    #[test]
    fn the_owner_text_of_a_source_contains_kind_name_and_node() {
        let on = |name, node| Owner::source_on("file", name, &Folded::new(node));
        check(Owner::source("file", "main"), "source/file/main", "file", "main", None);
        check(Owner::source("file", "Main"), "source/file/Main", "file", "Main", None);
        check(on("main", "N1"), "source/file/main/n1", "file", "main", Some("n1"));
        check(Owner::source("file", "a/b"), "source/file/a%2Fb", "file", "a/b", None);
        check(Owner::source("file", "a%2Fb"), "source/file/a%252Fb", "file", "a%2Fb", None);
        check(on("a", "b/c%"), "source/file/a/b%2Fc%25", "file", "a", Some("b/c%"));
    }

    #[test]
    fn other_owners_are_parsed_as_neither_source_nor_agent() {
        for other in ["http", "leader", "nobody", "agent/n1", "source/file", "source/a/b/c/d"] {
            assert_eq!(Owner::new(other).as_source(), None, "{other}");
        }
        assert_eq!(Owner::agent(&Folded::new("N1")).as_agent(), Some(Folded::new("n1")));
        assert_eq!(Owner::source("agent", "n1").as_agent(), None);
    }
}
