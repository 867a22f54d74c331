//! Evaluates a compiled expression for a row.
//!
//! A comparison with a list of rows is true if it is true for any of them, whatever the operator.
//! For a missing key of a map, `==`, `in` and `is not empty` are false, and their negations and
//! `matches` are true, as in Consul.

use super::ast::Operator;
use super::automaton::{MAX_PATTERNS, Pattern, States};
use super::schema::{Fitting, Kind, Schema};
use super::work::{Halt, Supervisor, Work};
use super::{FilterError, parse};
use crate::json::Json;
use std::borrow::{Borrow, Cow};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An expression that was compiled for rows with a certain schema.
#[derive(Debug, Clone)]
pub struct Filter {
    root: Node,
    schema: &'static Schema,
    patterns: Vec<Pattern>,
}

impl Filter {
    /// Parses and compiles an expression for rows with this schema.
    pub fn compile(text: &str, schema: &'static Schema) -> Result<Filter, FilterError> {
        let expression = parse(text)?;
        let count = expression.patterns();
        if count > MAX_PATTERNS {
            return Err(FilterError::TooManyPatterns);
        }
        let mut fitting = Fitting { schema, count, patterns: Vec::new() };
        let root = fitting.fit(expression)?;
        Ok(Filter { root, schema, patterns: fitting.patterns })
    }

    /// Starts a search through rows, which the supervisor may stop.
    pub fn search<'f>(&'f self, supervisor: &'f dyn Supervisor) -> Search<'f> {
        self.search_within(Work::new(supervisor))
    }

    pub(super) fn search_within<'f>(&'f self, work: Work<'f>) -> Search<'f> {
        let states = self.patterns.iter().map(|_| States::default()).collect();
        Search { filter: self, states, work }
    }
}

/// A search through rows, with a limit on the total work.
///
/// After an error, the result is incomplete: rows that were not checked may match.
pub struct Search<'f> {
    filter: &'f Filter,
    /// The states for each pattern.
    states: Vec<States>,
    work: Work<'f>,
}

impl Search<'_> {
    /// Whether a row matches.
    pub fn matches(&self, row: &dyn Fields) -> Result<bool, Halt> {
        self.holds(&self.filter.root, row)
    }

    /// The number of steps so far.
    pub fn steps(&self) -> u64 {
        self.work.done()
    }

    fn holds(&self, node: &Node, row: &dyn Fields) -> Result<bool, Halt> {
        match node {
            Node::Any(parts) => self.any_is(true, parts, row),
            Node::All(parts) => Ok(!self.any_is(false, parts, row)?),
            Node::Not(part) => Ok(!self.holds(part, row)?),
            Node::Test(test) => {
                let value = Value::One(row);
                let kind = Kind::One(self.filter.schema);
                Comparison { test, search: self }.holds(&test.path, value, kind)
            }
        }
    }

    fn any_is(&self, expected: bool, parts: &[Node], row: &dyn Fields) -> Result<bool, Halt> {
        for part in parts {
            if self.holds(part, row)? == expected {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// A row whose fields can be read by their names in the schema.
pub trait Fields {
    /// The value of a field. Must have the type from the schema.
    fn field(&self, name: &str) -> Value<'_>;

    /// The number of bytes that must be parsed to read the field.
    fn unparsed(&self, _name: &str) -> usize {
        0
    }
}

/// The value of a field.
pub enum Value<'r> {
    /// A string.
    Text(Cow<'r, str>),
    /// An integer of any size.
    Int(i64),
    /// A boolean.
    Bool(bool),
    /// A list of strings.
    Texts(&'r dyn Texts),
    /// A list of bytes.
    Bytes(Cow<'r, [u8]>),
    /// A map.
    Map(&'r dyn Map),
    /// A list of rows.
    List(&'r dyn List),
    /// A nested row.
    One(&'r dyn Fields),
    /// A nested row that was created for this call.
    Made(Box<dyn Fields + 'r>),
    /// Stored JSON, which is interpreted according to the schema. A missing member is empty, 0 or
    /// false.
    Json(Option<&'r Json>),
}

impl<'r> From<&'r str> for Value<'r> {
    fn from(text: &'r str) -> Value<'r> {
        Value::Text(Cow::Borrowed(text))
    }
}

/// A list of strings.
pub trait Texts {
    /// The number of strings.
    fn count(&self) -> usize;
    /// Whether the list contains a string.
    fn has(&self, text: &str) -> bool;
}

/// A map.
pub trait Map {
    /// The number of keys.
    fn count(&self) -> usize;
    /// The value of a key.
    fn value(&self, key: &str) -> Option<Value<'_>>;
}

/// A list of rows.
pub trait List {
    /// Whether the list is empty.
    fn is_empty(&self) -> bool;
    /// Whether `holds` returns true for one of the rows.
    fn any(&self, holds: &mut dyn FnMut(&dyn Fields) -> bool) -> bool;
}

impl<T: AsRef<str>> Texts for Arc<[T]> {
    fn count(&self) -> usize {
        self.len()
    }

    fn has(&self, text: &str) -> bool {
        self.iter().any(|item| item.as_ref() == text)
    }
}

impl<K: Borrow<str> + Ord, V: AsRef<str>> Map for BTreeMap<K, V> {
    fn count(&self) -> usize {
        self.len()
    }

    fn value(&self, key: &str) -> Option<Value<'_>> {
        let value: &str = self.get(key)?.as_ref();
        Some(Value::from(value))
    }
}

/// A map as pairs that are sorted by key.
impl<K: AsRef<str>, V: AsRef<str>> Map for Arc<[(K, V)]> {
    fn count(&self) -> usize {
        self.len()
    }

    fn value(&self, key: &str) -> Option<Value<'_>> {
        let at = self.binary_search_by(|(held, _)| held.as_ref().cmp(key)).ok()?;
        Some(Value::from(self[at].1.as_ref()))
    }
}

/// `None` is an empty map.
impl<M: Map> Map for Option<M> {
    fn count(&self) -> usize {
        self.as_ref().map_or(0, Map::count)
    }

    fn value(&self, key: &str) -> Option<Value<'_>> {
        self.as_ref()?.value(key)
    }
}

/// A compiled expression.
#[derive(Debug, Clone)]
pub(super) enum Node {
    Any(Vec<Node>),
    All(Vec<Node>),
    Not(Box<Node>),
    Test(Test),
}

/// A compiled comparison.
#[derive(Debug, Clone)]
pub(super) struct Test {
    pub(super) path: Vec<String>,
    pub(super) operator: Operator,
    pub(super) operand: Operand,
}

/// The value to compare with, converted to the field's type.
#[derive(Debug, Clone)]
pub(super) enum Operand {
    None,
    Text(String),
    Int(i64),
    Bool(bool),
    /// The index in the filter's patterns.
    Pattern(usize),
}

/// The steps of a comparison in addition to reading the value, and of each name in a field's path.
const STEPS_OF_A_COMPARISON: u64 = 8;

/// The number of bytes per step when searching for a substring.
const BYTES_SEARCHED: usize = 4;

/// The number of bytes per step when comparing strings.
const BYTES_COMPARED: usize = 64;

/// The steps for parsing a byte.
const STEPS_OF_PARSING: usize = 2;

/// The evaluation of a comparison for one row.
#[derive(Clone, Copy)]
struct Comparison<'c, 'f> {
    test: &'c Test,
    search: &'c Search<'f>,
}

impl Comparison<'_, '_> {
    fn holds(self, path: &[String], value: Value<'_>, kind: Kind) -> Result<bool, Halt> {
        self.count(0)?;
        let Some((name, rest)) = path.split_first() else { return self.compare(&value, kind) };
        let Some(below) = kind.below(name) else { return Ok(false) };
        let of_row = |row: &dyn Fields| {
            self.count(row.unparsed(name) * STEPS_OF_PARSING)?;
            self.holds(rest, row.field(name), below)
        };
        match value {
            Value::One(row) => of_row(row),
            Value::Made(row) => of_row(&*row),
            Value::List(rows) => {
                let mut found = Ok(false);
                rows.any(&mut |row| {
                    found = of_row(row);
                    found != Ok(false)
                });
                found
            }
            Value::Map(map) => match map.value(name) {
                Some(value) => self.holds(rest, value, below),
                None => Ok(self.holds_for_nothing()),
            },
            Value::Json(json) => self.holds_below(json, path, kind, below),
            _ => Ok(false),
        }
    }

    /// Evaluates the rest of the path within JSON. The path must have at least one name.
    fn holds_below(
        self,
        json: Option<&Json>,
        path: &[String],
        kind: Kind,
        below: Kind,
    ) -> Result<bool, Halt> {
        let name = &path[0];
        let rest = &path[1..];
        match (kind, json) {
            (Kind::List(_), Some(Json::Array(items))) => {
                for item in items {
                    if self.holds(rest, Value::Json(self.member(Some(item), name)?), below)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            (Kind::List(_), _) => Ok(false),
            (Kind::Map(_), json) => match self.member(json, name)? {
                Some(value) => self.holds(rest, Value::Json(Some(value)), below),
                None => Ok(self.holds_for_nothing()),
            },
            _ => self.holds(rest, Value::Json(self.member(json, name)?), below),
        }
    }

    /// The result for a missing key of a map.
    fn holds_for_nothing(self) -> bool {
        !matches!(self.test.operator, Operator::Equal | Operator::IsNotEmpty | Operator::In)
    }

    fn count(self, steps: usize) -> Result<(), Halt> {
        self.search.work.count(STEPS_OF_A_COMPARISON + steps as u64)
    }

    fn compare(self, value: &Value<'_>, kind: Kind) -> Result<bool, Halt> {
        match self.test.operator {
            Operator::Equal => self.equals(value, kind),
            Operator::NotEqual => Ok(!self.equals(value, kind)?),
            Operator::In => self.is_in(value),
            Operator::NotIn => Ok(!self.is_in(value)?),
            Operator::IsEmpty => Ok(is_empty(value)),
            Operator::IsNotEmpty => Ok(!is_empty(value)),
            Operator::Matches => self.is_matched(value),
            Operator::NotMatches => Ok(!self.is_matched(value)?),
        }
    }

    fn equals(self, value: &Value<'_>, kind: Kind) -> Result<bool, Halt> {
        Ok(match (value, &self.test.operand) {
            (Value::Text(is), Operand::Text(expected)) => self.is_text(is, expected)?,
            (Value::Int(is), Operand::Int(expected)) => is == expected,
            (Value::Bool(is), Operand::Bool(expected)) => is == expected,
            (Value::Json(json), Operand::Text(expected)) => self.is_text(text(*json), expected)?,
            (Value::Json(json), Operand::Int(expected)) => match json {
                Some(Json::Number(digits)) => digits.parse() == Ok(*expected),
                _ => *expected == 0,
            },
            (Value::Json(json), Operand::Bool(expected)) => {
                debug_assert!(matches!(kind, Kind::Bool));
                matches!(json, Some(Json::Bool(true))) == *expected
            }
            _ => false,
        })
    }

    fn is_text(self, is: &str, expected: &str) -> Result<bool, Halt> {
        if is.len() != expected.len() {
            return Ok(false);
        }
        self.count(is.len() / BYTES_COMPARED)?;
        Ok(is == expected)
    }

    fn is_in(self, value: &Value<'_>) -> Result<bool, Halt> {
        let has_part = |is: &str, expected: &str| {
            self.count(is.len() / BYTES_SEARCHED)?;
            Ok(is.contains(expected))
        };
        Ok(match (value, &self.test.operand) {
            (Value::Text(is), Operand::Text(expected)) => has_part(is, expected)?,
            (Value::Texts(texts), Operand::Text(expected)) => {
                self.count(texts.count())?;
                texts.has(expected)
            }
            (Value::Map(map), Operand::Text(expected)) => map.value(expected).is_some(),
            (Value::Bytes(bytes), Operand::Int(expected)) => {
                self.count(bytes.len())?;
                bytes.iter().any(|byte| i64::from(*byte) == *expected)
            }
            (Value::Json(Some(Json::Array(items))), Operand::Text(expected)) => {
                self.count(items.len())?;
                items.iter().any(|item| matches!(item, Json::String(is) if is == expected))
            }
            (Value::Json(json @ Some(Json::Object(_))), Operand::Text(expected)) => {
                self.member(*json, expected)?.is_some()
            }
            (Value::Json(json), Operand::Text(expected)) => has_part(text(*json), expected)?,
            _ => false,
        })
    }

    fn is_matched(self, value: &Value<'_>) -> Result<bool, Halt> {
        let Operand::Pattern(number) = self.test.operand else { return Ok(false) };
        let Search { filter, states, work } = self.search;
        let is_match = |text: &str| filter.patterns[number].is_match(text, &states[number], work);
        match value {
            Value::Text(is) => is_match(is),
            Value::Json(json) => is_match(text(*json)),
            _ => Ok(false),
        }
    }

    fn member<'j>(self, json: Option<&'j Json>, name: &str) -> Result<Option<&'j Json>, Halt> {
        let Some(Json::Object(members)) = json else { return Ok(None) };
        self.count(members.len())?;
        Ok(members.iter().find(|(key, _)| key == name).map(|(_, value)| value))
    }
}

fn is_empty(value: &Value<'_>) -> bool {
    match value {
        Value::Texts(texts) => texts.count() == 0,
        Value::Map(map) => map.count() == 0,
        Value::List(rows) => rows.is_empty(),
        Value::Bytes(bytes) => bytes.is_empty(),
        Value::Json(Some(Json::Array(items))) => items.is_empty(),
        Value::Json(Some(Json::Object(members))) => members.is_empty(),
        Value::Json(_) => true,
        Value::Text(_) | Value::Int(_) | Value::Bool(_) => false,
        Value::One(_) | Value::Made(_) => false,
    }
}

fn text(json: Option<&Json>) -> &str {
    match json {
        Some(Json::String(text)) => text,
        _ => "",
    }
}
