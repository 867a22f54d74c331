//! The bodies of requests and responses below `/v1/rutter/`, which the agent and the command line share.
//!
//! The OpenAPI schemas and the web UI's types are generated from these types, so the doc comments are written for users
//! of the API. After a change, run `cargo xtask golden --update api`, and then `cargo xtask fix`. Decision 0060.
//!
//! A command may talk to an agent of the previous release or of a newer one, so responses keep these rules:
//!
//! - A struct has `#[serde(default)]` and ignores unknown fields. It goes without defaults only if it is useless
//!   without its fields.
//! - A field that you add to an existing response has `skip_serializing_if`, which makes it optional in the schema.
//!   Make it an `Option` if the default value would say something untrue about an agent of the previous release.
//! - A set of fixed words is declared with `words!`, which keeps the words of newer agents.
//! - A type's name is the name of its schema, so it must differ from the names of Consul's schemas.
//!
//! [`Explanation`] and [`Instances`] are generic over their items. The agent limits these lists in bytes, so it fills
//! them with items that it has already encoded.

mod deployments;
mod drains;
mod entry_points;
mod findings;
mod history;
mod import;
mod instances;
mod integrations;
mod invitations;
mod nodes;
mod operator;
mod overview;
mod route_states;
mod route_traffic;
mod routes;
#[cfg(test)]
mod schemas;
mod sink_pages;
mod sites;
mod status;
mod stream;
#[cfg(test)]
mod tests;
mod vips;
mod why;
mod words;

pub use deployments::*;
pub use drains::*;
pub use entry_points::*;
pub use findings::*;
pub use history::*;
pub use import::*;
pub use instances::*;
pub use integrations::*;
pub use invitations::*;
pub use nodes::*;
pub use operator::*;
pub use overview::*;
pub use route_states::*;
pub use route_traffic::*;
pub use routes::*;
pub use sink_pages::*;
pub use sites::*;
pub use status::*;
pub use stream::*;
pub use vips::*;
pub use why::*;

/// For `skip_serializing_if`: whether a value is zero, false or empty.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
