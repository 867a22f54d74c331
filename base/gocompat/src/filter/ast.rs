//! The syntax tree of an expression, before it is checked against the fields of the rows.

use std::fmt;

/// An expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expression {
    /// At least one of two or more parts is true.
    Or(Vec<Expression>),
    /// All of two or more parts are true.
    And(Vec<Expression>),
    /// The part is false. Never contains another `Not` directly.
    Not(Box<Expression>),
    /// A comparison of a field.
    Match(Match),
}

impl Expression {
    /// The number of regular expressions.
    pub fn patterns(&self) -> usize {
        match self {
            Expression::Or(parts) | Expression::And(parts) => {
                parts.iter().map(Expression::patterns).sum()
            }
            Expression::Not(part) => part.patterns(),
            Expression::Match(is) => {
                usize::from(matches!(is.operator, Operator::Matches | Operator::NotMatches))
            }
        }
    }
}

/// A comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Match {
    /// The field.
    pub selector: Selector,
    /// The operator.
    pub operator: Operator,
    /// The value to compare with; `None` for `is empty` and `is not empty`.
    pub value: Option<String>,
}

/// The path of a field: at least one name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selector(pub Vec<String>);

/// A comparison operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    /// `==`
    Equal,
    /// `!=`
    NotEqual,
    /// `in` and `contains`
    In,
    /// `not in` and `not contains`
    NotIn,
    /// `is empty`
    IsEmpty,
    /// `is not empty`
    IsNotEmpty,
    /// `matches`
    Matches,
    /// `not matches`
    NotMatches,
}

impl Operator {
    /// Consul's name for the operator in error texts.
    pub fn name(self) -> &'static str {
        match self {
            Operator::Equal => "Equal",
            Operator::NotEqual => "Not Equal",
            Operator::In => "In",
            Operator::NotIn => "Not In",
            Operator::IsEmpty => "Is Empty",
            Operator::IsNotEmpty => "Is Not Empty",
            Operator::Matches => "Matches",
            Operator::NotMatches => "Not Matches",
        }
    }
}

impl fmt::Display for Selector {
    /// The names separated by dots, as in error texts and in unquoted values.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, name) in self.0.iter().enumerate() {
            let point = if n == 0 { "" } else { "." };
            write!(f, "{point}{name}")?;
        }
        Ok(())
    }
}

/// Formats the expression so that parsing the text results in the same one.
impl fmt::Display for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = |f: &mut fmt::Formatter<'_>, parts: &[Expression], word: &str| {
            for (n, part) in parts.iter().enumerate() {
                let word = if n == 0 { "" } else { word };
                match part {
                    Expression::Or(_) | Expression::And(_) => write!(f, "{word}({part})")?,
                    Expression::Not(_) | Expression::Match(_) => write!(f, "{word}{part}")?,
                }
            }
            Ok(())
        };
        match self {
            Expression::Or(parts) => joined(f, parts, " or "),
            Expression::And(parts) => joined(f, parts, " and "),
            Expression::Not(part) => match **part {
                Expression::Match(_) => write!(f, "not {part}"),
                _ => write!(f, "not ({part})"),
            },
            Expression::Match(is) => write!(f, "{is}"),
        }
    }
}

impl fmt::Display for Match {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = Path(&self.selector);
        let value = literal(self.value.as_deref().unwrap_or_default());
        match self.operator {
            Operator::Equal => write!(f, "{path} == {value}"),
            Operator::NotEqual => write!(f, "{path} != {value}"),
            Operator::In => write!(f, "{value} in {path}"),
            Operator::NotIn => write!(f, "{value} not in {path}"),
            Operator::IsEmpty => write!(f, "{path} is empty"),
            Operator::IsNotEmpty => write!(f, "{path} is not empty"),
            Operator::Matches => write!(f, "{path} matches {value}"),
            Operator::NotMatches => write!(f, "{path} not matches {value}"),
        }
    }
}

/// Formats a selector with brackets around names that contain special characters.
struct Path<'s>(&'s Selector);

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, name) in self.0.0.iter().enumerate() {
            match (n, is_name(name)) {
                (0, _) => write!(f, "{name}")?,
                (_, true) => write!(f, ".{name}")?,
                (_, false) => write!(f, "[{}]", literal(name))?,
            }
        }
        Ok(())
    }
}

/// Quotes a text. A quote within it is written as a numeric escape, because the parser ends the
/// text at the first quote.
fn literal(text: &str) -> String {
    let parts = text.split('"').map(|part| {
        let quoted = crate::quote(part);
        quoted[1..quoted.len() - 1].to_owned()
    });
    format!("\"{}\"", parts.collect::<Vec<_>>().join(r"\x22"))
}

/// Whether a name can be written without brackets.
fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
