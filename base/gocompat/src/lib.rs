//! Parsers for small languages, compatible with Go and Consul: durations, booleans, numbers, JSON,
//! HCL, XML, filter expressions, text templates and the templates of prepared queries.
//!
//! Clients match on Consul's error texts, which are those of Go's standard library. So these
//! parsers accept the same input and return the same errors. They contain no code of Go.
//!
//! `settings` reads configuration blocks, whose keys define their own defaults and limits. `filter` is the `?filter=`
//! parameter: an expression is parsed, compiled for the fields of a type of row, and evaluated for each row;
//! `http/src/consul/filter.rs` has the tables of fields.

pub mod api_errors;
pub mod base64;
pub mod duration;
pub mod filter;
pub mod hcl;
pub mod interpolation;
pub mod json;
pub mod number;
mod quote;
pub mod settings;
pub mod template;
pub mod tree;
pub mod url;
pub mod xml;

pub use quote::{quote, quote_char};
