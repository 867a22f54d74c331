//! The data types of the registry: names, rows, statuses, authors, indexes.
//!
//! Plain values without IO, clock or wire format. Only [`Text`] implements serde's traits: a module
//! that reads or writes a format defines the types of that format and converts them (`catalog::format`,
//! `rutter_http::consul`).
//!
//! All that Consul accepts is accepted here too, also unchecked names and unknown statuses. A type
//! guarantees only what the rest of the program relies on.
//!
//! Decision 0000.

pub mod acl;
mod author;
pub mod authority;
mod autopilot;
mod availability_zone;
mod character;
mod check;
pub mod cloud_map;
mod config_entry;
mod coordinate;
pub mod damping;
mod fact;
mod in_path;
mod instance;
mod kv;
mod label;
mod mesos;
mod name;
mod node;
mod port;
mod query;
mod rare;
mod registration;
pub mod route;
mod row;
mod session;
mod shared_text;
mod sink_labels;
pub mod site;
mod text;
mod text_map;
mod text_pool;
mod time;
pub mod vip;

pub use author::{Author, Origin, Owner, RequestKey, SourceScope};
pub use autopilot::Autopilot;
pub use character::{escaped, escaped_json, escaped_lines, is_printable, is_terminal_control};
pub use check::{Check, CheckDefinition, CheckDetails, Status};
pub use config_entry::ConfigEntry;
pub use coordinate::{Coordinate, NodeCoordinate};
pub use fact::{Ending, EndingKind, Fact};
pub use in_path::{MAX_IN_PATH, PathError, check_in_path};
pub use instance::{
    Instance, InstanceDetails, Locality, Opaque, Phase, ServiceAddress, Steered, Weights,
    empty_tags,
};
pub use kv::{KvEntry, KvKey};
pub use label::LabelRules;
pub use mesos::{
    ALSO_DEFINED, AddressSource, App, AppCheck, DefinedApp, Mesos, MesosAgent, MesosFramework,
    MesosMaster, MesosTask, NO_RESULT, PortPlace, PortScope, TaskAddress, TaskPort,
};
pub use name::{CheckId, Folded, InstanceId, NodeName, ServiceName};
pub use node::{Node, NodeId};
pub use port::{NAMED_PORTS_MAX, NamedPort, PortsError};
pub use query::{Failover, FailoverTarget, PreparedQuery, QueryId, QueryTemplate, ServiceQuery};
pub use rare::{Fields, Rare};
pub use registration::Registration;
pub use row::{Index, Row, Tenant};
pub use session::{Behavior, ServiceCheck, Session, SessionId};
pub use sink_labels::{HAPROXY_PREFIX, is_haproxy_label, is_sink_label};
pub use text::Text;
pub use text_map::TextMap;
pub use time::{Nanos, Timestamp};
