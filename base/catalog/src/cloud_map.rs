//! AWS Cloud Map in the catalog: the changes of its resources, and the lookups in a view.
//!
//! Rules that depend on the state, such as unique names, idempotency and quotas, are enforced when a [`Request`] is
//! applied, so they hold for concurrent clients of all servers. They are part of the log's format. Rules for the form
//! of a request are enforced by the HTTP API. `tables/cloud_map` has the tables and applies the changes.
//!
//! Decision 0020.

mod directory;
mod ids;
mod namesakes;
mod request;

pub use directory::{Directory, Revision};
pub(crate) use ids::{change_id, change_index, operation_id, operation_prefix};
pub use ids::{id_hash, service_id, variant_id};
pub use namesakes::distinct_name;
pub use request::{
    ATTRIBUTES_MAX, Change, CloudMapError, OPERATION_WINDOW, OPERATIONS_KEPT, Quota, Quotas,
    Request, TAGS_MAX, TOKEN_WINDOW, Tagged,
};
