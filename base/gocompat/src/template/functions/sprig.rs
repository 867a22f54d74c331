//! The common functions of the library sprig for defaults, numbers, lists and maps.
//!
//! Source: sprig 3, "Sprig Function Documentation".

use super::builtin::{equal, slice};
use super::consul::{by_zero, merged};
use super::text::json;
use super::{ANY, Arguments, Function, Made};
use crate::template::lexer::integer;
use crate::template::{Execution, Key, Value, print};
use std::collections::BTreeSet;

pub static FUNCTIONS: &[Function] = &[
    Function::lookup("default", 1, 2, |_, given| {
        Ok(given.0.get(1).filter(|value| value.is_true()).unwrap_or(&given.0[0]).clone())
    }),
    Function::lookup("empty", 1, 1, |_, given| Ok((!given.0[0].is_true()).into())),
    Function::lookup("coalesce", 0, ANY, |_, given| {
        Ok(given.0.iter().find(|value| value.is_true()).cloned().unwrap_or_default())
    }),
    Function::lookup("all", 0, ANY, |_, given| Ok(given.0.iter().all(Value::is_true).into())),
    Function::lookup("any", 0, ANY, |_, given| Ok(given.0.iter().any(Value::is_true).into())),
    Function::lookup("ternary", 3, 3, |_, given| {
        Ok(given.0[usize::from(!given.0[2].is_true())].clone())
    }),
    Function::lookup("fail", 1, 1, |_, given| Err(given.text(0)?.to_owned())),
    Function::lookup("kindOf", 1, 1, |_, given| Ok(kind(&given.0[0]).into())),
    Function::lookup("kindIs", 2, 2, |_, given| Ok((given.text(0)? == kind(&given.0[1])).into())),
    Function::new("deepEqual", 2, 2, |run, given| {
        Ok((identity(run, &given.0[0])? == identity(run, &given.0[1])?).into())
    }),
    Function::new("atoi", 1, 1, |_, given| Ok(Value::Int(given.text(0)?.parse().unwrap_or(0)))),
    Function::new("int", 1, 1, |_, given| Ok(int(&given.0[0]).into())),
    Function::new("int64", 1, 1, |_, given| Ok(int(&given.0[0]).into())),
    Function::new("float64", 1, 1, |_, given| Ok(float(&given.0[0]).into())),
    Function::new("add", 1, ANY, |_, given| ints(given, |a, b| Some(a.wrapping_add(b)))),
    Function::new("add1", 1, 1, |_, given| Ok(int(&given.0[0]).wrapping_add(1).into())),
    Function::new("sub", 2, 2, |_, given| ints(given, |a, b| Some(a.wrapping_sub(b)))),
    Function::new("mul", 1, ANY, |_, given| ints(given, |a, b| Some(a.wrapping_mul(b)))),
    Function::new("div", 2, 2, |_, given| ints(given, i64::checked_div)),
    Function::new("mod", 2, 2, |_, given| ints(given, i64::checked_rem)),
    Function::new("max", 1, ANY, |_, given| ints(given, |a, b| Some(a.max(b)))),
    Function::new("min", 1, ANY, |_, given| ints(given, |a, b| Some(a.min(b)))),
    Function::new("ceil", 1, 1, |_, given| Ok(float(&given.0[0]).ceil().into())),
    Function::new("floor", 1, 1, |_, given| Ok(float(&given.0[0]).floor().into())),
    Function::new("round", 2, 2, |_, given| {
        let scale = 10_f64.powf(given.int(1)? as f64);
        Ok(((float(&given.0[0]) * scale).round() / scale).into())
    }),
    Function::new("until", 1, 1, |run, given| steps(run, 0, given.int(0)?, given.int(0)?.signum())),
    Function::new("untilStep", 3, 3, |run, given| {
        steps(run, given.int(0)?, given.int(1)?, given.int(2)?)
    }),
    Function::new("list", 0, ANY, |_, given| Ok(list(given.0))),
    Function::new("tuple", 0, ANY, |_, given| Ok(list(given.0))),
    Function::lookup("first", 1, 1, |_, given| {
        Ok(given.list(0)?.first().cloned().unwrap_or_default())
    }),
    Function::lookup("last", 1, 1, |_, given| {
        Ok(given.list(0)?.last().cloned().unwrap_or_default())
    }),
    Function::new("rest", 1, 1, |_, given| Ok(list(given.list(0)?.iter().skip(1)))),
    Function::new("initial", 1, 1, |_, given| Ok(list(given.list(0)?.iter().rev().skip(1).rev()))),
    Function::new("append", 2, 2, |_, given| Ok(list(given.list(0)?.iter().chain(&given.0[1..])))),
    Function::new("push", 2, 2, |_, given| Ok(list(given.list(0)?.iter().chain(&given.0[1..])))),
    Function::new("prepend", 2, 2, |_, given| Ok(list(given.0[1..].iter().chain(given.list(0)?)))),
    Function::new("concat", 0, ANY, |_, given| {
        let lists: Result<Vec<_>, _> = (0..given.0.len()).map(|at| given.list(at)).collect();
        Ok(list(lists?.into_iter().flatten()))
    }),
    Function::new("reverse", 1, 1, |_, given| Ok(list(given.list(0)?.iter().rev()))),
    Function::new("compact", 1, 1, |_, given| {
        Ok(list(given.list(0)?.iter().filter(|one| one.is_true())))
    }),
    Function::new("slice", 1, 3, |_, given| slice(given)),
    Function::new("uniq", 1, 1, |run, given| without(run, given.list(0)?, &[], true)),
    Function::new("without", 1, ANY, |run, given| {
        without(run, given.list(0)?, &given.0[1..], false)
    }),
    Function::new("has", 2, 2, |run, given| match &given.0[0] {
        Value::List(_) | Value::Map(_) | Value::Record(_) => {
            let others = without(run, given.list(1)?, &given.0[..1], false)?;
            Ok((others.length() != Some(given.list(1)?.len())).into())
        }
        one => Ok(given.list(1)?.iter().any(|item| equal(item, one) == Ok(true)).into()),
    }),
    Function::new("sortAlpha", 1, 1, |run, given| {
        let mut texts = texts(run, given.list(0)?)?;
        texts.sort_by(|one, other| one.as_bytes().cmp(&other.as_bytes()));
        Ok(Value::list(texts))
    }),
    Function::new("toStrings", 1, 1, |run, given| Ok(Value::list(texts(run, given.list(0)?)?))),
    Function::new("dict", 0, ANY, |_, given| {
        let entry = |at: usize| {
            Ok((given.key(at)?.to_string(), given.0.get(at + 1).cloned().unwrap_or("".into())))
        };
        let entries: Result<Vec<_>, String> = (0..given.0.len()).step_by(2).map(entry).collect();
        Ok(Value::map(Value::Nil, entries?))
    }),
    Function::lookup("get", 2, 2, |_, given| {
        Ok(given.map(0)?.get(&given.key(1)?).unwrap_or("".into()))
    }),
    Function::lookup("set", 3, 3, |run, given| {
        run.change(given.map(0)?, given.key(1)?, Some(given.0[2].clone()))
            .map(|()| given.0[0].clone())
    }),
    Function::lookup("unset", 2, 2, |run, given| {
        run.change(given.map(0)?, given.key(1)?, None).map(|()| given.0[0].clone())
    }),
    Function::lookup("hasKey", 2, 2, |_, given| {
        Ok(given.map(0)?.get(&given.key(1)?).is_some().into())
    }),
    Function::new("keys", 0, ANY, |_, given| {
        let mut keys = Vec::new();
        for at in 0..given.0.len() {
            keys.extend(given.map(at)?.entries().keys().cloned());
        }
        Ok(Value::list(keys))
    }),
    Function::new("values", 1, 1, |_, given| Ok(list(given.map(0)?.entries().values()))),
    Function::new("pluck", 1, ANY, |_, given| {
        let found = (1..given.0.len()).map(|at| Ok(given.map(at)?.get(&given.key(0)?)));
        Ok(Value::list(found.collect::<Result<Vec<_>, String>>()?.into_iter().flatten()))
    }),
    Function::new("pick", 1, ANY, |_, given| picked(given, true)),
    Function::new("omit", 1, ANY, |_, given| picked(given, false)),
    Function::lookup("dig", 3, ANY, |_, given| {
        let last = given.0.len() - 1;
        let mut value = Some(given.0[last].clone());
        for at in 0..last - 1 {
            value = if let Some(Value::Map(map)) = value { map.get(&given.key(at)?) } else { None };
        }
        Ok(value.unwrap_or_else(|| given.0[last - 1].clone()))
    }),
    Function::new("merge", 1, ANY, |run, given| merged(run, given, false)),
    Function::new("mergeOverwrite", 1, ANY, |run, given| merged(run, given, true)),
];

fn list<'v>(items: impl IntoIterator<Item = &'v Value>) -> Value {
    Value::list(items.into_iter().cloned())
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Nil => "invalid",
        Value::Record(_) => "ptr",
        other => other.kind(),
    }
}

/// What is no number is 0.
fn int(value: &Value) -> i64 {
    match value {
        Value::Int(number) => *number,
        Value::Float(number) => *number as i64,
        Value::Bool(is) => i64::from(*is),
        Value::Text(text) => match text.split_once('.') {
            Some((whole, zeros)) if zeros.bytes().all(|digit| digit == b'0') => {
                integer(whole).unwrap_or(0)
            }
            _ => integer(text).unwrap_or(0),
        },
        _ => 0,
    }
}

fn float(value: &Value) -> f64 {
    match value {
        Value::Float(number) => *number,
        Value::Text(text) => text.parse().unwrap_or(0.0),
        other => int(other) as f64,
    }
}

fn ints(given: Arguments<'_>, combine: fn(i64, i64) -> Option<i64>) -> Made {
    given.0[1..]
        .iter()
        .map(int)
        .try_fold(int(&given.0[0]), combine)
        .map(Value::Int)
        .ok_or_else(by_zero)
}

fn steps(run: &mut Execution<'_>, start: i64, end: i64, step: i64) -> Made {
    let count = match step != 0 && (start < end) == (step > 0) {
        true => start.abs_diff(end).div_ceil(step.unsigned_abs()),
        false => 0,
    };
    run.reserve_elements(count as usize)?;
    Ok(Value::list((0..count as i64).map(|at| start.wrapping_add(at.wrapping_mul(step)))))
}

/// Each value that is not missing, as a string.
pub fn texts(run: &mut Execution<'_>, values: &[Value]) -> Result<Vec<Value>, String> {
    let values = values.iter().filter(|value| !matches!(value, Value::Nil));
    let text = |value| {
        let text = run.written(|out| print::plain(out, value))?;
        run.reserve(text.size()).map(|()| text)
    };
    values.map(text).collect()
}

/// What is equal for values that are deeply equal.
fn identity(run: &mut Execution<'_>, value: &Value) -> Result<(&'static str, Vec<u8>), String> {
    let text = json(run, value, false, false)?;
    run.reserve(text.size())?;
    Ok((value.kind(), text.as_bytes().unwrap_or_default().to_vec()))
}

/// The items that are none of the others, and if they must be unique, none of the earlier ones.
fn without(run: &mut Execution<'_>, items: &[Value], others: &[Value], is_unique: bool) -> Made {
    let known = others.iter().map(|other| identity(run, other));
    let mut known = known.collect::<Result<BTreeSet<_>, _>>()?;
    let mut kept = Vec::new();
    for item in items {
        let identity = identity(run, item)?;
        if if is_unique { known.insert(identity) } else { !known.contains(&identity) } {
            kept.push(item.clone());
        }
    }
    Ok(Value::list(kept))
}

fn picked(given: Arguments<'_>, is_listed: bool) -> Made {
    let keys = (1..given.0.len()).map(|at| given.key(at)).collect::<Result<BTreeSet<Key>, _>>()?;
    let entries = given.map(0)?.entries().clone();
    Ok(Value::map(
        Value::Nil,
        entries.into_iter().filter(|(key, _)| keys.contains(key) == is_listed),
    ))
}
