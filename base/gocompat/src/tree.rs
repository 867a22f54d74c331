//! The contents of a configuration file with the position of each value, independent of the file's
//! language.
//!
//! Members are kept in order, including duplicate keys. What these mean (the last one counts, or
//! blocks are appended) depends on the key.

use crate::json::Json;
use std::fmt;

/// The deepest nesting of values in a file.
pub const DEPTH: usize = 100;

/// The most values in a file.
pub const VALUES: usize = 200_000;

/// A position in a file, counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Place {
    /// The line.
    pub line: u32,
    /// The character within the line.
    pub column: u32,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}", self.line, self.column)
    }
}

/// A value with its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tree {
    /// The start position.
    pub place: Place,
    /// The value.
    pub value: Value,
}

/// A value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// `null`, in JSON only.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A decimal number in JSON's format.
    Number(String),
    /// A string.
    Text(String),
    /// A list.
    List(Vec<Tree>),
    /// Members in the order of the file, including duplicate keys.
    Object(Vec<Member>),
}

/// A member of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its key.
    pub key: String,
    /// The position of the key.
    pub place: Place,
    /// Its value.
    pub tree: Tree,
}

/// A syntax error with its position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {why}")]
pub struct SyntaxError {
    /// The position.
    pub place: Place,
    /// The problem.
    pub why: String,
}

impl Tree {
    /// The name of the value's type.
    pub fn kind(&self) -> &'static str {
        match self.value {
            Value::Null => "null",
            Value::Bool(_) => "bool",
            Value::Number(_) => "number",
            Value::Text(_) => "string",
            Value::List(_) => "list",
            Value::Object(_) => "object",
        }
    }

    /// The value without positions.
    pub fn json(self) -> Json {
        match self.value {
            Value::Null => Json::Null,
            Value::Bool(is) => Json::Bool(is),
            Value::Number(text) => Json::Number(text),
            Value::Text(text) => Json::String(text),
            Value::List(items) => Json::Array(items.into_iter().map(Tree::json).collect()),
            Value::Object(members) => Json::Object(
                members.into_iter().map(|member| (member.key, member.tree.json())).collect(),
            ),
        }
    }
}
