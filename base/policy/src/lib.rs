//! The language of Consul's ACL policies. It knows neither tokens nor the catalog.
//!
//! | to find | look in |
//! |---|---|
//! | how rules are written | `parse` |
//! | the warnings about rules that miss their aim | `near_misses` |
//! | the rule that applies to a name | `rules` |
//! | the built-in policies and identities | `templates` |
//!
//! Decision 0028.

mod near_misses;
mod parse;
mod rules;
pub mod templates;

pub use parse::RulesError;
pub use rules::{Access, Quota, Resource, Rule, Rules};
