//! `/v1/rutter/overview`: all services or nodes. A row is an array on the wire, because there may be 100,000 of them.

use serde::Serializer;
use serde::ser::SerializeSeq;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A list of services or nodes, or its changes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, rename_all = "PascalCase")]
pub struct Overview {
    /// The index of the list.
    pub index: u64,
    /// Whether the agent knows a leader.
    pub known_leader: bool,
    /// How old the list is while there is no leader.
    pub age_seconds: u64,
    /// Whether these are all rows, or only the changed rows.
    pub is_whole: bool,
    /// A service is `[name, passing, warning, critical]`, and a node is `[name, address, instances, health]`. The name
    /// is in lower case, and a different spelling follows at the end. A removed row has only its name.
    #[cfg_attr(test, schemars(with = "Vec<Vec<Value>>"))]
    pub rows: Vec<OverviewRow>,
}

/// A service or a node in an [`Overview`].
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(from = "Vec<Value>")]
pub struct OverviewRow {
    /// The name in lower case.
    pub key: String,
    /// `None` if the service or node was removed.
    pub summary: Option<RowSummary>,
    /// The name as it is registered, if that differs from the key.
    pub spelling: Option<String>,
}

/// What an overview says about a name.
#[derive(Debug, Clone, PartialEq)]
pub enum RowSummary {
    /// The numbers of a service's passing, warning and critical instances.
    Service([u64; 3]),
    /// A row in the list of nodes.
    Node {
        /// The address with which the node is registered.
        address: String,
        /// The number of instances on it that the token may read.
        instances: u64,
        /// The worst status of its own checks, from 0 for passing to 2 for critical.
        health: u64,
    },
}

impl Serialize for OverviewRow {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut cells = serializer.serialize_seq(None)?;
        cells.serialize_element(&self.key)?;

        match &self.summary {
            Some(RowSummary::Service(counts)) => {
                for count in counts {
                    cells.serialize_element(count)?;
                }
            }
            Some(RowSummary::Node { address, instances, health }) => {
                cells.serialize_element(address)?;
                cells.serialize_element(instances)?;
                cells.serialize_element(health)?;
            }
            None => {}
        }

        if let Some(spelling) = &self.spelling {
            cells.serialize_element(spelling)?;
        }
        cells.end()
    }
}

impl From<Vec<Value>> for OverviewRow {
    /// Ignores further cells, which a newer agent may append.
    fn from(cells: Vec<Value>) -> OverviewRow {
        let text = |at: usize| cells.get(at).and_then(Value::as_str).map(str::to_owned);
        let number = |at: usize| cells.get(at).and_then(Value::as_u64).unwrap_or_default();

        let summary = match text(1) {
            Some(address) => {
                Some(RowSummary::Node { address, instances: number(2), health: number(3) })
            }
            None if cells.len() > 1 => Some(RowSummary::Service([1, 2, 3].map(number))),
            None => None,
        };

        OverviewRow { key: text(0).unwrap_or_default(), summary, spelling: text(4) }
    }
}
