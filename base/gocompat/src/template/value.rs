//! The values of templates. They keep of Go's types what changes the text: the zero value of a map's elements, and
//! whether a list or map is `nil`.

use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use super::Function;

/// The deepest nesting of lists and maps.
pub(super) const MAX_DEPTH: usize = 64;

/// About the bytes that an element of a list or map needs.
pub(super) const ELEMENT_BYTES: usize = 48;

/// A value. Cloning is cheap.
#[derive(Clone, Default)]
pub enum Value {
    /// No value.
    #[default]
    Nil,
    /// `true` or `false`.
    Bool(bool),
    /// Any of Go's integers.
    Int(i64),
    /// A `float64`.
    Float(f64),
    /// A string.
    Text(Arc<str>),
    /// A string that is not UTF-8. It can be written, compared, encoded and hashed.
    Bytes(Arc<[u8]>),
    /// A slice.
    List(Rc<List>),
    /// A map.
    Map(Rc<Map>),
    /// A struct, with those of its lists and maps that were read.
    Record(Rc<(Record, KnownFields)>),
}

type KnownFields = RefCell<Vec<(&'static str, Value)>>;

/// The elements of a slice.
pub struct List {
    /// The elements.
    pub items: Vec<Value>,
    /// Whether it is `null` in JSON.
    pub is_nil: bool,
    depth: usize,
}

/// The entries of a map. Some functions change them, which all holders of the map see.
pub struct Map {
    pub(super) entries: RefCell<BTreeMap<Key, Value>>,
    /// The result for a missing key.
    pub(super) zero: Value,
    pub(super) is_nil: bool,
    depth: usize,
}

/// A key of a map.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// A number.
    Int(i64),
    /// A string.
    Text(Arc<str>),
}

/// A type of struct.
pub struct Shape {
    /// The name, for errors.
    pub name: &'static str,
    /// The fields in their order. A struct with the field `String` is printed as that.
    pub fields: &'static [&'static str],
    /// The fields that have another name in JSON; an empty name omits the field.
    pub renamed: &'static [(&'static str, &'static str)],
    /// Fields that the imitated program lacks. A template can name them, but they are never listed or printed.
    pub extensions: &'static [&'static str],
    /// The methods, whose first argument is the struct.
    pub methods: &'static [Function],
}

/// A struct, whose fields are computed when they are read: most templates read few of them.
#[derive(Clone)]
pub struct Record {
    /// Its type.
    pub shape: &'static Shape,
    read: Arc<dyn Fn(&str) -> Value + Send + Sync>,
}

impl Shape {
    /// A type without methods.
    pub const fn new(name: &'static str, fields: &'static [&'static str]) -> Shape {
        Shape { name, fields, renamed: &[], extensions: &[], methods: &[] }
    }

    /// The same type with [`Shape::extensions`].
    pub const fn extended_by(self, extensions: &'static [&'static str]) -> Shape {
        Shape { extensions, ..self }
    }
}

impl Record {
    /// The value of a field; `None` if the type has no such field.
    pub fn field(&self, name: &str) -> Option<Value> {
        let exists = self.shape.fields.contains(&name) || self.shape.extensions.contains(&name);
        exists.then(|| (self.read)(name))
    }

    /// The fields with their values.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&'static str, Value)> {
        self.shape.fields.iter().map(|name| (*name, (self.read)(name)))
    }
}

impl Map {
    /// The entries in the order of their keys.
    pub fn entries(&self) -> Ref<'_, BTreeMap<Key, Value>> {
        self.entries.borrow()
    }

    /// The value of a key.
    pub fn get(&self, key: &Key) -> Option<Value> {
        self.entries().get(key).cloned()
    }
}

impl Value {
    /// A slice.
    pub fn list<T: Into<Value>>(items: impl IntoIterator<Item = T>) -> Value {
        let items: Vec<Value> = items.into_iter().map(Into::into).collect();
        let depth = 1 + items.iter().map(Value::depth).max().unwrap_or(0);
        Value::List(Rc::new(List { items, is_nil: false, depth }))
    }

    /// A slice that is `nil` if it is empty, as one that a program of Go appends to.
    pub fn appended<T: Into<Value>>(items: impl IntoIterator<Item = T>) -> Value {
        match Value::list(items) {
            Value::List(list) if list.items.is_empty() => {
                Value::List(Rc::new(List { items: Vec::new(), is_nil: true, depth: 1 }))
            }
            list => list,
        }
    }

    /// A map that returns `zero` for a missing key.
    pub fn map<K: Into<Key>, V: Into<Value>>(
        zero: Value,
        entries: impl IntoIterator<Item = (K, V)>,
    ) -> Value {
        let entries: BTreeMap<Key, Value> =
            entries.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        let depth = 1 + entries.values().map(Value::depth).max().unwrap_or(0);
        Value::Map(Rc::new(Map { entries: entries.into(), zero, is_nil: false, depth }))
    }

    /// A map that is `nil`.
    pub fn nil_map(zero: Value) -> Value {
        Value::Map(Rc::new(Map { entries: RefCell::default(), zero, is_nil: true, depth: 1 }))
    }

    /// A struct. `read` is only called with the fields of the shape.
    pub fn record(
        shape: &'static Shape,
        read: impl Fn(&str) -> Value + Send + Sync + 'static,
    ) -> Value {
        Value::Record(Rc::new((Record { shape, read: Arc::new(read) }, RefCell::default())))
    }

    /// A string of any bytes.
    pub fn bytes(bytes: &[u8]) -> Value {
        std::str::from_utf8(bytes).map_or_else(|_| Value::Bytes(bytes.into()), Value::from)
    }

    /// The field of a struct; `None` if this is no struct, or has no such field.
    pub fn field(&self, name: &str) -> Option<Value> {
        let Value::Record(shared) = self else { return None };
        let (record, known) = &**shared;
        if let Some((_, value)) = known.borrow().iter().find(|(field, _)| *field == name) {
            return Some(value.clone());
        }
        let name = record.shape.fields.iter().find(|field| **field == name)?;
        let value = (record.read)(name);
        if matches!(value, Value::List(_) | Value::Map(_)) {
            known.borrow_mut().push((name, value.clone()));
        }
        Some(value)
    }

    /// Whether `if` takes its first branch.
    pub fn is_true(&self) -> bool {
        match self {
            Value::Nil => false,
            Value::Bool(is) => *is,
            Value::Int(number) => *number != 0,
            Value::Float(number) => *number != 0.0,
            Value::Record(_) => true,
            _ => self.length() != Some(0),
        }
    }

    /// The bytes of a string.
    pub(super) fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Value::Text(text) => Some(text.as_bytes()),
            Value::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// The number of bytes or elements.
    pub(super) fn length(&self) -> Option<usize> {
        match self {
            Value::List(list) => Some(list.items.len()),
            Value::Map(map) => Some(map.entries().len()),
            other => other.as_bytes().map(<[u8]>::len),
        }
    }

    /// About the bytes that it needs, without those of its elements.
    pub(super) fn size(&self) -> usize {
        let each = if self.as_bytes().is_some() { 1 } else { ELEMENT_BYTES };
        self.length().map_or(0, |length| length * each + ELEMENT_BYTES)
    }

    /// The nesting of lists and maps when they were made.
    pub(super) fn depth(&self) -> usize {
        match self {
            Value::List(list) => list.depth,
            Value::Map(map) => map.depth,
            _ => 0,
        }
    }

    /// The name of its type.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Bool(_) => "bool",
            Value::Int(_) => "int",
            Value::Float(_) => "float64",
            Value::Text(_) | Value::Bytes(_) => "string",
            Value::List(_) => "slice",
            Value::Map(_) => "map",
            Value::Record(shared) => shared.0.shape.name,
        }
    }
}

macro_rules! conversions {
    ($($to:ty: $from:ty => $convert:expr;)*) => {$(
        impl From<$from> for $to {
            fn from(from: $from) -> $to {
                $convert(from)
            }
        }
    )*};
}

conversions! {
    Value: bool => Value::Bool;
    Value: i64 => Value::Int;
    Value: u16 => |number: u16| Value::Int(number.into());
    Value: u64 => |number: u64| number.try_into().map_or_else(|_| number.to_string().into(), Value::Int);
    Value: usize => |number: usize| Value::from(number as u64);
    Value: f64 => Value::Float;
    Value: &str => |text: &str| Value::Text(text.into());
    Value: String => |text: String| Value::Text(text.into());
    Value: Key => |key| match key {
        Key::Int(number) => Value::Int(number),
        Key::Text(text) => Value::Text(text),
    };
    Key: &str => |text: &str| Key::Text(text.into());
    Key: String => |text: String| Key::Text(text.into());
}

impl std::fmt::Display for Key {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Key::Int(number) => number.fmt(out),
            Key::Text(text) => text.fmt(out),
        }
    }
}
