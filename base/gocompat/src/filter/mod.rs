//! Filter expressions, the language of the `?filter=` parameter.
//!
//! Clients show Consul's error texts and people search for them, so this parser accepts the same
//! expressions and returns the same errors with the same positions (`parse`). An expression is
//! compiled for rows with a certain schema (`schema`), so that invalid fields are detected before
//! rows are read, and then evaluated for each row (`evaluate`). The work is counted and limited
//! (`work`, `automaton`).
//!
//! ```text
//! or      = and { "or" and }            match = selector ( "==" | "!=" ) value
//! and     = not { "and" not }                 | selector [ "not" ] ( "contains" | "matches" ) value
//! not     = "not" not | grouping              | selector "is" [ "not" ] "empty"
//! grouping = "(" or ")" | match               | value [ "not" ] "in" selector
//! selector = name { "." name | "[" text "]" }  value = selector | number | text
//! ```
//!
//! Source: Consul, "API: filtering"; the responses recorded in `testing/fixtures/consul/http/26-filters.json`.

mod ast;
mod automaton;
mod coerce;
mod evaluate;
mod groups;
mod parse;
mod pattern;
mod schema;
#[cfg(test)]
mod tests;
mod work;

pub use ast::{Expression, Match, Operator, Selector};
pub use automaton::{MAX_PATTERN_BYTES, MAX_PATTERNS, MAX_PATTERNS_BYTES, Pattern, States};
pub use coerce::unquote;
pub use evaluate::{Fields, Filter, List, Map, Search, Texts, Value};
pub use groups::{Groups, RegexpError};
pub use parse::{MAX_DEPTH, MAX_LENGTH, parse};
pub use schema::{Kind, Schema};
pub use work::{Halt, MAX_STEPS, STEPS_BETWEEN_QUESTIONS, Supervisor, Unsupervised, Work};

/// Why an expression is invalid. The texts are Consul's, without its prefix.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// The syntax is invalid. Contains a line per error with its position.
    #[error("{0}")]
    Syntax(String),
    /// The expression is longer than [`MAX_LENGTH`].
    #[error("the expression has {0} bytes, more than the limit of {MAX_LENGTH}")]
    TooLong(usize),
    /// Parentheses and `not` are nested deeper than [`MAX_DEPTH`].
    #[error("the expression is nested deeper than {MAX_DEPTH}")]
    TooDeep,
    /// The rows have no such field.
    #[error("Selector {} is not valid", crate::quote(.0))]
    NoSuchField(String),
    /// The field does not support the operator.
    #[error("Invalid match operator {} for selector {}", crate::quote(.operator.name()), crate::quote(.selector))]
    Operator {
        /// The operator.
        operator: Operator,
        /// The field.
        selector: String,
    },
    /// The value cannot be converted to the field's type.
    #[error("Failed to coerce value {} for selector {}: {reason}", crate::quote(.value), crate::quote(.selector))]
    Value {
        /// The value.
        value: String,
        /// The field.
        selector: String,
        /// The reason.
        reason: crate::number::NumberError,
    },
    /// The regular expression is invalid.
    #[error("Failed to compile regular expression {}: {reason}", crate::quote(.pattern))]
    Pattern {
        /// The regular expression.
        pattern: String,
        /// The reason.
        reason: String,
    },
    /// The expression has more regular expressions than [`MAX_PATTERNS`].
    #[error("the expression has more than {MAX_PATTERNS} regular expressions")]
    TooManyPatterns,
}
