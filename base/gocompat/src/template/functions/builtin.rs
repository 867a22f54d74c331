//! The functions that all of Go's templates have.

use super::{ANY, Arguments, Body, Function, Made};
use crate::template::print::{self, Buffer};
use crate::template::{Execution, Value};
use std::cmp::Ordering;
use std::rc::Rc;

pub static FUNCTIONS: &[Function] = &[
    Function { name: "and", counts: (1, ANY), body: Body::Until(false) },
    Function { name: "or", counts: (1, ANY), body: Body::Until(true) },
    Function::lookup("not", 1, 1, |_, given| Ok((!given.0[0].is_true()).into())),
    Function::lookup("len", 1, 1, |_, given| match given.0[0].length() {
        Some(length) => Ok(length.into()),
        None => given.wrong(0, "a string, a list or a map"),
    }),
    Function::lookup("index", 1, ANY, index),
    Function::new("slice", 1, 4, |_, given| slice(given)),
    Function::new("eq", 2, ANY, |_, given| {
        let mut others = given.0[1..].iter();
        others.try_fold(false, |is, other| Ok(is || equal(&given.0[0], other)?)).map(Value::Bool)
    }),
    Function::new("ne", 2, 2, |_, given| Ok((!equal(&given.0[0], &given.0[1])?).into())),
    Function::new("lt", 2, 2, |_, given| Ok(order(given)?.is_lt().into())),
    Function::new("le", 2, 2, |_, given| Ok(order(given)?.is_le().into())),
    Function::new("gt", 2, 2, |_, given| Ok(order(given)?.is_gt().into())),
    Function::new("ge", 2, 2, |_, given| Ok(order(given)?.is_ge().into())),
    Function::new("print", 0, ANY, |run, given| run.written(|out| print::all(out, given.0))),
    Function::new("println", 0, ANY, |run, given| {
        run.written(|out| print::joined(out, given.0, " ").and_then(|()| out.push("\n")))
    }),
    Function::new("printf", 1, ANY, |run, given| {
        run.written(|out| print::printf(out, given.text(0)?, &given.0[1..]))
    }),
    Function::new("html", 0, ANY, |run, given| escaped(run, given, html)),
    Function::new("js", 0, ANY, |run, given| escaped(run, given, javascript)),
    Function::new("urlquery", 0, ANY, |run, given| {
        escaped(run, given, |out, letter| out.push(&crate::url::query_escape(&letter.to_string())))
    }),
];

fn index(_: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    let mut value = given.0[0].clone();
    for at in 1..given.0.len() {
        let within = |length: usize| {
            let index = given.int(at)?;
            let found = usize::try_from(index).ok().filter(|index| *index < length);
            found.ok_or_else(|| format!("index out of range: {index}, the length is {length}"))
        };
        value = match (&value, value.as_bytes()) {
            (Value::List(list), _) => list.items[within(list.items.len())?].clone(),
            (Value::Map(map), _) => map.get(&given.key(at)?).unwrap_or_else(|| map.zero.clone()),
            (_, Some(bytes)) => Value::Int(bytes[within(bytes.len())?].into()),
            (other, _) => return Err(format!("cannot index a value of type {}", other.kind())),
        };
    }
    Ok(value)
}

pub fn slice(given: Arguments<'_>) -> Made {
    let bytes = given.0[0].as_bytes();
    let length = if let Some(bytes) = bytes { bytes.len() } else { given.list(0)?.len() };
    let start = if given.0.len() > 1 { given.count(1)? } else { 0 };
    let end = if given.0.len() > 2 { given.count(2)? } else { length };
    match bytes {
        _ if start > end || end > length => {
            Err(format!("index out of range: {start} to {end}, the length is {length}"))
        }
        Some(bytes) => Ok(Value::bytes(&bytes[start..end])),
        None => Ok(Value::list(given.list(0)?[start..end].iter().cloned())),
    }
}

/// `==` of Go: values of different types are an error, unless one is missing.
pub fn equal(one: &Value, other: &Value) -> Result<bool, String> {
    match (one, other) {
        (Value::Nil, Value::List(list)) | (Value::List(list), Value::Nil) => Ok(list.is_nil),
        (Value::Nil, value) | (value, Value::Nil) => Ok(matches!(value, Value::Nil)),
        (Value::Bool(one), Value::Bool(other)) => Ok(one == other),
        (Value::Record(one), Value::Record(other)) => Ok(Rc::ptr_eq(one, other)),
        _ => compare(one, other).map(Ordering::is_eq),
    }
}

fn order(given: Arguments<'_>) -> Result<Ordering, String> {
    compare(&given.0[0], &given.0[1])
}

fn compare(one: &Value, other: &Value) -> Result<Ordering, String> {
    match (one, other, one.as_bytes().zip(other.as_bytes())) {
        (Value::Int(one), Value::Int(other), _) => Ok(one.cmp(other)),
        (Value::Float(one), Value::Float(other), _) => {
            Ok(one.partial_cmp(other).unwrap_or(Ordering::Greater))
        }
        (.., Some((one, other))) => Ok(one.cmp(other)),
        _ => Err(format!("incompatible types for comparison: {} and {}", one.kind(), other.kind())),
    }
}

fn escaped(
    run: &mut Execution<'_>,
    given: Arguments<'_>,
    escape: fn(&mut Buffer, char) -> Result<(), String>,
) -> Made {
    let text = run.written(|out| print::all(out, given.0))?;
    let text = String::from_utf8_lossy(text.as_bytes().unwrap_or_default());
    run.written(|out| text.chars().try_for_each(|letter| escape(out, letter)))
}

fn html(out: &mut Buffer, letter: char) -> Result<(), String> {
    match "\"'&<>\0".find(letter) {
        Some(at) => out.push(["&#34;", "&#39;", "&amp;", "&lt;", "&gt;", "\u{fffd}"][at]),
        None => out.push(letter.encode_utf8(&mut [0; 4])),
    }
}

fn javascript(out: &mut Buffer, letter: char) -> Result<(), String> {
    match letter {
        '\\' | '\'' | '"' => out.push(&format!("\\{letter}")),
        '<' | '>' | '&' | '=' | '\0'..' ' | '\u{2028}' | '\u{2029}' => {
            out.push(&format!("\\u{:04X}", u32::from(letter)))
        }
        _ => out.push(letter.encode_utf8(&mut [0; 4])),
    }
}
