//! The two languages of configuration files, which are parsed into the same tree.

use gocompat::tree::{Member, SyntaxError, Tree, Value};

/// The language of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// HCL, version 1.
    Hcl,
    /// JSON.
    Json,
}

impl Format {
    /// Parses the name of a language.
    pub fn named(name: &str) -> Result<Format, UnknownFormat> {
        match name {
            "hcl" => Ok(Format::Hcl),
            "json" => Ok(Format::Json),
            _ => Err(UnknownFormat),
        }
    }

    /// The parser of this language.
    pub(super) fn parser(self) -> fn(&str) -> Result<Tree, SyntaxError> {
        match self {
            Format::Hcl => gocompat::hcl::parse,
            Format::Json => |text| gocompat::hcl::parse_json(text).map(with_last_lists),
        }
    }
}

/// A name that is neither `hcl` nor `json`.
#[derive(Debug, thiserror::Error)]
#[error("-config-format must be either 'hcl' or 'json'")]
pub struct UnknownFormat;

/// Of a list that an object has twice, keeps the last one, as Consul does in JSON.
fn with_last_lists(tree: Tree) -> Tree {
    let value = match tree.value {
        Value::List(items) => Value::List(items.into_iter().map(with_last_lists).collect()),
        Value::Object(members) => {
            let mut seen = std::collections::BTreeSet::new();
            let kept = members.into_iter().rev().filter(|it| {
                !matches!(it.tree.value, Value::List(_)) || seen.insert(it.key.clone())
            });
            let mut kept: Vec<_> =
                kept.map(|it| Member { tree: with_last_lists(it.tree), ..it }).collect();
            kept.reverse();
            Value::Object(kept)
        }
        other => other,
    };
    Tree { value, ..tree }
}
