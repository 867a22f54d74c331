//! The catalog's rows in wire form. They are encoded when they are first queried, and then updated when they change.
//!
//! ```text
//! EncodedView ── zones                          the zones and their naming schemes
//!        ├── nodes ────► NodeFacts                target labels, addresses, TXT records
//!        ├── rows ─────► SchemeRows               the rows of one scheme, by key
//!        │               └─ ServiceRow ─► Chunk   ≤ 64 instances: SRV data, addresses, tag masks
//!        │                  └─ ports ───► ServiceRow   the instances that have a named port
//!        ├── queries ──► ServiceRow               the results of prepared queries
//!        └── addresses ► Pointer                  the names of an address
//! ```
//!
//! A [`Part`] is what one query adds.
//!
//! A change rebuilds the chunk that it is in: if ten instances of a service of 5,000 change each second, ten
//! chunks and the list of chunks are rebuilt. A chunk has at most 64 rows, so that a subset of them is one
//! machine word: tags and address families are masks, and random selection is arithmetic on masks.

mod chunk;
mod encoder;
mod key;
pub mod node;
mod parents;
mod part;
mod ports;
mod service;
mod tags;
mod view;

pub(crate) use chunk::{Chunk, Draft, RecordKinds, Row, Target};
pub(crate) use encoder::{Encoder, QUERY_KEY, QueryFacts, QueryRequest, QueryResult};
pub(crate) use node::{Addresses, NodeFacts, labels};
pub(crate) use part::{Part, QuerySelection};
pub(crate) use ports::{port_drafts, port_of};
pub(crate) use service::ServiceRow;
pub(crate) use tags::{above, tag_hashes};
pub(crate) use view::{CONSUL, EncodedView, Pointer};
