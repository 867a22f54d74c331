//! Go's text templates, with the functions of consul-template, nixy and bamboo.
//!
//! A template is parsed once and executed for each rendering. Whatever it reads from outside, such as the catalog, the
//! environment and the clock, comes from a [`Host`]. Time and memory of an execution are bounded by [`Limits`].
//!
//! | step | module |
//! |---|---|
//! | text → tokens → tree | `lexer`, `parse` |
//! | tree and data → text | `execute` |
//! | what templates compute with | `value` |
//! | values → text | `print`, `encode`, `time` |
//! | the functions of each program | `functions` |
//!
//! Source: Go, `text/template`. Decision 0025.

mod encode;
mod execute;
mod functions;
mod lexer;
mod parse;
mod print;
#[cfg(test)]
mod tests;
pub mod time;
mod value;
mod yaml;

pub use encode::{JsonStyle, json, parse_json};
pub use execute::{Execution, Host, Limits};
pub use functions::{Arguments, Dialect, Function};
pub use parse::{MAX_SOURCE_BYTES, Template};
pub use value::{Key, Record, Shape, Value};

/// How a template is parsed and executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options<'o> {
    /// The program that it was written for.
    pub dialect: Dialect,
    /// What an action begins with; empty for `{{`.
    pub left: &'o str,
    /// What it ends with; empty for `}}`.
    pub right: &'o str,
    /// Whether `.Key` is an error for a map without this key.
    pub is_strict: bool,
}

impl Options<'_> {
    /// The defaults of a program.
    pub fn of(dialect: Dialect) -> Options<'static> {
        Options { dialect, left: "", right: "", is_strict: false }
    }
}

/// Why a template cannot be parsed or executed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {what}")]
pub struct TemplateError {
    /// The line, counted from 1.
    pub line: u32,
    /// The problem, and its solution if one is known.
    pub what: String,
}

/// Why the call of a function fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The function does not accept this many arguments.
    #[error("wrong number of arguments for {function}: want {expected}, got {given}")]
    Count {
        /// The name of the function.
        function: &'static str,
        /// How many it accepts, such as `1 to 3`.
        expected: String,
        /// How many it has got.
        given: usize,
    },
    /// An argument has the wrong type.
    #[error("argument {position} must be {expected}, but {found}")]
    Argument {
        /// Which argument, counted from 1.
        position: usize,
        /// The required type, such as `a string`.
        expected: &'static str,
        /// What it is instead, such as `it has no value`.
        found: String,
    },
    /// The function has run and failed, for this reason.
    #[error("{0}")]
    Failed(String),
}

// An execution treats all errors alike: they become the text of a `TemplateError`.
impl From<CallError> for String {
    fn from(error: CallError) -> String {
        error.to_string()
    }
}
