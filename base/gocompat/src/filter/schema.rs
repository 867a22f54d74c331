//! The fields of rows, and the compilation of expressions for them.

use super::FilterError;
use super::ast::{Expression, Match, Operator};
use super::automaton::Pattern;
use super::coerce;
use super::evaluate::{Node, Operand, Test};
use crate::number::parse_bool;

/// The fields of a type of row, by name.
#[derive(Debug)]
pub struct Schema(pub &'static [(&'static str, Kind)]);

/// The type of a field, which determines the supported operators.
///
/// | type | operators |
/// |---|---|
/// | string | `==` `!=` `in` `matches`; `in` searches for a substring |
/// | numbers, boolean | `==` `!=` |
/// | lists of strings or bytes | `in` `is empty` |
/// | maps | `in`, which searches for a key; `is empty`; those of the values |
/// | lists of rows | `is empty`; those of the rows' fields |
/// | a nested row | those of its fields |
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// A string.
    Text,
    /// A signed integer.
    Int,
    /// An unsigned integer with this many bits.
    Uint(u32),
    /// A boolean.
    Bool,
    /// A list of strings.
    Texts,
    /// A list of bytes.
    Bytes,
    /// A map from strings to values of one type.
    Map(&'static Kind),
    /// A list of rows.
    List(&'static Schema),
    /// A nested row.
    One(&'static Schema),
}

impl Kind {
    fn allows(self, operator: Operator) -> bool {
        use Operator::{Equal, In, IsEmpty, IsNotEmpty, Matches, NotEqual, NotIn, NotMatches};
        match operator {
            Equal | NotEqual => {
                matches!(self, Kind::Text | Kind::Int | Kind::Uint(_) | Kind::Bool)
            }
            In | NotIn => {
                matches!(self, Kind::Text | Kind::Texts | Kind::Bytes | Kind::Map(_))
            }
            IsEmpty | IsNotEmpty => {
                matches!(self, Kind::Texts | Kind::Bytes | Kind::Map(_) | Kind::List(_))
            }
            Matches | NotMatches => matches!(self, Kind::Text),
        }
    }

    /// The type of a nested field or of a map's value.
    pub(super) fn below(self, name: &str) -> Option<Kind> {
        match self {
            Kind::Map(kind) => Some(*kind),
            Kind::One(schema) | Kind::List(schema) => schema.field(name),
            _ => None,
        }
    }
}

impl Schema {
    /// The type of a field.
    pub fn field(&self, name: &str) -> Option<Kind> {
        self.0.iter().find(|(field, _)| *field == name).map(|(_, kind)| *kind)
    }
}

/// The state of compiling an expression.
pub(super) struct Fitting {
    pub(super) schema: &'static Schema,
    /// The number of regular expressions in the expression.
    pub(super) count: usize,
    /// The compiled regular expressions.
    pub(super) patterns: Vec<Pattern>,
}

impl Fitting {
    pub(super) fn fit(&mut self, expression: Expression) -> Result<Node, FilterError> {
        match expression {
            Expression::Or(parts) => Ok(Node::Any(self.fit_all(parts)?)),
            Expression::And(parts) => Ok(Node::All(self.fit_all(parts)?)),
            Expression::Not(part) => Ok(Node::Not(Box::new(self.fit(*part)?))),
            Expression::Match(is) => Ok(Node::Test(self.fit_match(is)?)),
        }
    }

    fn fit_all(&mut self, parts: Vec<Expression>) -> Result<Vec<Node>, FilterError> {
        parts.into_iter().map(|part| self.fit(part)).collect()
    }

    fn fit_match(&mut self, is: Match) -> Result<Test, FilterError> {
        let names = &is.selector.0;
        let mut kind = Kind::One(self.schema);
        for (n, name) in names.iter().enumerate() {
            let below = kind.below(name);
            kind = below.ok_or_else(|| FilterError::NoSuchField(names[..=n].join(".")))?;
        }
        let selector = is.selector.to_string();
        if !kind.allows(is.operator) {
            return Err(FilterError::Operator { operator: is.operator, selector });
        }
        let operand = match (is.operator, is.value) {
            (_, None) => Operand::None,
            (Operator::Matches | Operator::NotMatches, Some(pattern)) => {
                let compiled = Pattern::compile_one_of(self.count, &pattern);
                let compiled = compiled
                    .map_err(|error| FilterError::Pattern { pattern, reason: error.to_string() })?;
                self.patterns.push(compiled);
                Operand::Pattern(self.patterns.len() - 1)
            }
            (_, Some(value)) => {
                let read = operand(kind, &value);
                read.map_err(|reason| FilterError::Value { value, selector, reason })?
            }
        };
        Ok(Test { path: is.selector.0, operator: is.operator, operand })
    }
}

fn operand(kind: Kind, value: &str) -> Result<Operand, crate::number::NumberError> {
    // No field has a number that exceeds a signed 64-bit integer.
    let int = |n: u64| Operand::Int(i64::try_from(n).unwrap_or(i64::MAX));
    Ok(match kind {
        Kind::Int => Operand::Int(coerce::signed(value)?),
        Kind::Uint(bits) => int(coerce::unsigned(value, bits)?),
        Kind::Bytes => int(coerce::unsigned(value, 8)?),
        Kind::Bool => Operand::Bool(parse_bool(value)?),
        _ => Operand::Text(value.to_owned()),
    })
}
