//! consul-template's functions for the catalog, lists, maps and numbers. The piped value is the last argument, so
//! `subtract 2 5` is 3.
//!
//! Source: consul-template 0.41, "Templating language".

use super::builtin::equal;
use super::text::empty_map;
use super::{ANY, Arguments, Function, Made};
use crate::template::print::too_deep;
use crate::template::value::{MAX_DEPTH, Map};
use crate::template::{Execution, Key, Shape, Value};
use std::collections::BTreeMap;
use std::rc::Rc;

pub static FUNCTIONS: &[Function] = &[
    Function::of_host("caLeaf", 0, 1),
    Function::of_host("caRoots", 0, ANY),
    Function::of_host("connect", 0, ANY),
    Function::of_host("datacenters", 0, 1),
    Function::of_host("env", 1, 1),
    Function::of_host("envOrDefault", 2, 2),
    Function::of_host("file", 1, 1),
    Function::of_host("key", 1, 1),
    Function::of_host("keyExists", 1, 1),
    Function::of_host("keyOrDefault", 2, 2),
    Function::of_host("ls", 1, 1),
    Function::of_host("mustEnv", 1, 1),
    Function::of_host("node", 0, ANY),
    Function::of_host("nodes", 0, ANY),
    Function::of_host("safeLs", 1, 1),
    Function::of_host("safeTree", 1, 1),
    Function::of_host("service", 0, ANY),
    Function::of_host("services", 0, ANY),
    Function::of_host("tree", 1, 1),
    Function::new("byKey", 1, 1, by_key),
    Function::new("byMeta", 2, 2, |run, given| {
        let names = given.text(0)?;
        run.spend(names.len().saturating_mul(given.list(1)?.len()))?;
        grouped(run, given.list(1)?, |one| Ok(vec![meta_key(one, names)?.into()]))
    }),
    Function::new("byPort", 1, 1, |run, given| {
        grouped(run, given.list(0)?, |one| Ok(vec![Arguments(&[field(one, "Port")?]).key(0)?]))
    }),
    Function::new("byTag", 1, 1, |run, given| {
        grouped(run, given.list(0)?, |one| {
            let tags = [field(one, "Tags")?];
            let tags = Arguments(Arguments(&tags).list(0)?);
            (0..tags.0.len()).map(|at| tags.key(at)).collect()
        })
    }),
    Function::new("contains", 2, 2, |_, given| Ok(is_in(&given.0[1], &given.0[0]).into())),
    Function::new("containsAll", 2, 2, |run, given| Ok((!has(run, given, false)?).into())),
    Function::new("containsAny", 2, 2, |run, given| Ok(has(run, given, true)?.into())),
    Function::new("containsNone", 2, 2, |run, given| Ok((!has(run, given, true)?).into())),
    Function::new("containsNotAll", 2, 2, |run, given| Ok(has(run, given, false)?.into())),
    Function::new("in", 2, 2, |_, given| Ok(is_in(&given.0[0], &given.0[1]).into())),
    Function::new("executeTemplate", 1, 2, |run, given| {
        run.text_of(given.text(0)?, given.0.get(1).cloned().unwrap_or_default())
    }),
    Function::new("explode", 1, 1, |run, given| {
        let pair = |one| Ok((Arguments(&[field(one, "Key")?]).key(0)?, field(one, "Value")?));
        explode(run, given.list(0)?.iter().map(pair).collect::<Result<_, String>>()?)
    }),
    Function::new("explodeMap", 1, 1, |run, given| {
        let pairs = given.map(0)?.entries().clone();
        explode(run, pairs.into_iter().collect())
    }),
    Function::new("loop", 1, 2, |run, given| {
        let number = |at: usize| match given.0[at] {
            Value::Text(ref text) if text.is_empty() => Ok(0),
            Value::Text(ref text) => {
                crate::number::parse_int(text).map_err(|error| error.to_string())
            }
            _ => given.int(at),
        };
        let (start, end) =
            if given.0.len() == 1 { (0, number(0)?) } else { (number(0)?, number(1)?) };
        run.reserve_elements(end.saturating_sub(start).max(0) as usize)?;
        Ok(Value::list(start..end))
    }),
    Function::new("mergeMap", 2, 2, |run, given| merged(run, given, false)),
    Function::new("mergeMapWithOverride", 2, 2, |run, given| merged(run, given, true)),
    Function::lookup("scratch", 0, 0, |_, _| Ok(Value::record(&SCRATCH, |_| Value::Nil))),
    Function::new("add", 2, 2, |_, given| {
        calculate(given, |a, b| Some(a.wrapping_add(b)), |a, b| a + b)
    }),
    Function::new("subtract", 2, 2, |_, given| {
        calculate(given, |a, b| Some(a.wrapping_sub(b)), |a, b| a - b)
    }),
    Function::new("multiply", 2, 2, |_, given| {
        calculate(given, |a, b| Some(a.wrapping_mul(b)), |a, b| a * b)
    }),
    Function::new("divide", 2, 2, |_, given| calculate(given, i64::checked_div, |a, b| a / b)),
    Function::new("modulo", 2, 2, |_, given| {
        given.int(1)?.checked_rem(given.int(0)?).map(Value::Int).ok_or_else(by_zero)
    }),
    Function::new("minimum", 2, 2, |_, given| calculate(given, |a, b| Some(a.min(b)), f64::min)),
    Function::new("maximum", 2, 2, |_, given| calculate(given, |a, b| Some(a.max(b)), f64::max)),
];

static SCRATCH: Shape = Shape {
    methods: &[
        Function::lookup("Key", 1, 1, |run, given| {
            Ok(run.scratch.contains_key(&given.key(1)?).into())
        }),
        Function::lookup("Get", 1, 1, |run, given| {
            Ok(run.scratch.get(&given.key(1)?).cloned().unwrap_or_default())
        }),
        Function::lookup("Set", 2, 2, |run, given| {
            run.reserve_elements(1)?;
            run.scratch.insert(given.key(1)?, given.0[2].clone());
            Ok("".into())
        }),
        Function::lookup("SetX", 2, 2, |run, given| {
            run.reserve_elements(1)?;
            run.scratch.entry(given.key(1)?).or_insert_with(|| given.0[2].clone());
            Ok("".into())
        }),
        Function::lookup("MapSet", 3, 3, |run, given| set_in_scratch(run, given, true)),
        Function::lookup("MapSetX", 3, 3, |run, given| set_in_scratch(run, given, false)),
        Function::new("MapValues", 1, 1, |run, given| match run.scratch.get(&given.key(1)?) {
            Some(Value::Map(map)) => Ok(Value::list(map.entries().values().cloned())),
            _ => Ok(Value::appended([""; 0])),
        }),
    ],
    ..Shape::new("Scratch", &[])
};

fn set_in_scratch(run: &mut Execution<'_>, given: Arguments<'_>, replaces: bool) -> Made {
    let name = given.key(1)?;
    let key = given.key(2)?;
    let Value::Map(map) = run.scratch.entry(name.clone()).or_insert_with(empty_map).clone() else {
        return Err(format!("\"{name}\" is not a map"));
    };
    if replaces || map.get(&key).is_none() {
        run.change(&map, key, Some(given.0[3].clone()))?;
    }
    Ok("".into())
}

pub fn by_zero() -> String {
    "division by zero".to_owned()
}

fn calculate(
    given: Arguments<'_>,
    whole: fn(i64, i64) -> Option<i64>,
    float: fn(f64, f64) -> f64,
) -> Made {
    let number = |at: usize| match given.0[at] {
        Value::Int(number) => Ok(number as f64),
        Value::Float(number) => Ok(number),
        _ => given.wrong::<f64, String>(at, "a number (see `parseInt`)"),
    };
    match given.0 {
        [Value::Int(second), Value::Int(first)] => {
            whole(*first, *second).map(Value::Int).ok_or_else(by_zero)
        }
        _ => Ok(float(number(1)?, number(0)?).into()),
    }
}

fn field(of: &Value, name: &str) -> Made {
    of.field(name).ok_or_else(|| format!("wrong argument: a {} has no {name}", of.kind()))
}

/// Whether a list has this number or string, or a string has this part.
fn is_in(all: &Value, one: &Value) -> bool {
    match (all, one) {
        (Value::Text(text), Value::Text(part)) => text.contains(&**part),
        (Value::List(list), Value::Int(_) | Value::Float(_) | Value::Text(_)) => {
            list.items.iter().any(|item| equal(item, one) == Ok(true))
        }
        _ => false,
    }
}

/// Whether any element of the first argument is in the second one, or any is not.
fn has(run: &mut Execution<'_>, given: Arguments<'_>, is_inside: bool) -> Result<bool, String> {
    run.spend(given.list(0)?.len().saturating_mul(given.0[1].size()) / 256)?;
    Ok(given.list(0)?.iter().any(|one| is_in(&given.0[1], one) == is_inside))
}

fn grouped(
    run: &mut Execution<'_>,
    all: &[Value],
    keys: impl Fn(&Value) -> Result<Vec<Key>, String>,
) -> Made {
    let mut groups: BTreeMap<Key, Vec<Value>> = BTreeMap::new();
    for one in all {
        let keys = keys(one)?;
        run.reserve_elements(keys.len())?;
        keys.into_iter().for_each(|key| groups.entry(key).or_default().push(one.clone()));
    }
    Ok(Value::map(
        Value::appended([""; 0]),
        groups.into_iter().map(|(key, group)| (key, Value::list(group))),
    ))
}

/// The values of these keys of an instance's metadata; `|int` after a key sorts it as a number.
fn meta_key(instance: &Value, names: &str) -> Result<String, String> {
    let meta = [field(instance, "ServiceMeta")?];
    let meta = Arguments(&meta).map(0)?;
    let part = |name: &str| {
        let bare = name.strip_suffix("|int");
        let value = [meta.get(&bare.unwrap_or(name).into()).unwrap_or_else(|| "".into())];
        let part = match (Arguments(&value).text(0)?, bare) {
            ("", None) => format!("_no_{name}_"),
            (text, None) => text.to_owned(),
            ("", _) => "00000".to_owned(),
            (text, _) => format!(
                "{:05}",
                text.parse::<i64>().map_err(|_| format!("{text:?} is no integer"))?
            ),
        };
        Ok(part.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-', "_"))
    };
    Ok(names.split(',').map(part).collect::<Result<Vec<_>, String>>()?.join("_"))
}

/// The pairs by the first part of their key, and then by the rest, which becomes their key.
fn by_key(run: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    run.reserve_elements(3 * given.list(0)?.len())?;
    let mut groups: BTreeMap<String, Vec<(String, Value)>> = BTreeMap::new();
    for pair in given.list(0)? {
        let key = [field(pair, "Key")?];
        let parts = Arguments(&key).text(0)?.split_once('/').filter(|(_, rest)| !rest.is_empty());
        let (Some((top, rest)), Value::Record(shared)) = (parts, pair) else { continue };
        let record = shared.0.clone();
        let key = rest.to_owned();
        let renamed = Value::record(record.shape, move |name| match name {
            "Key" => key.as_str().into(),
            _ => record.field(name).unwrap_or_default(),
        });
        groups.entry(top.to_owned()).or_default().push((rest.to_owned(), renamed));
    }
    let groups = groups.into_iter().map(|(top, pairs)| (top, Value::map(Value::Nil, pairs)));
    Ok(Value::map(Value::nil_map(Value::Nil), groups))
}

/// Nested maps from keys with slashes.
fn explode(run: &mut Execution<'_>, pairs: Vec<(Key, Value)>) -> Made {
    let root = empty_map();
    for (key, value) in pairs {
        let key = key.to_string();
        let mut parts: Vec<&str> = key.split('/').take(MAX_DEPTH + 1).collect();
        if parts.len() > MAX_DEPTH {
            return Err(too_deep());
        }
        let last = parts.pop().unwrap_or_default();
        let mut map = Rc::clone(Arguments(std::slice::from_ref(&root)).map(0)?);
        for part in parts {
            let inner = map.get(&part.into()).unwrap_or_else(empty_map);
            run.change(&map, part.into(), Some(inner.clone()))?;
            let Value::Map(inner) = inner else {
                return Err(format!("not a map: {key:?}: {part:?} already has a value"));
            };
            map = inner;
        }
        if !last.is_empty() {
            run.change(&map, last.into(), Some(value))?;
        }
    }
    Ok(root)
}

/// Adds the other arguments to the first one, and returns that.
pub fn merged(run: &mut Execution<'_>, given: Arguments<'_>, replaces: bool) -> Made {
    (1..given.0.len()).try_for_each(|at| merge(run, given.map(0)?, given.map(at)?, replaces, 0))?;
    Ok(given.0[0].clone())
}

fn merge(
    run: &mut Execution<'_>,
    into: &Rc<Map>,
    from: &Map,
    replaces: bool,
    depth: usize,
) -> Result<(), String> {
    if depth > MAX_DEPTH {
        return Err(too_deep());
    }
    let entries = from.entries().clone();
    run.spend(entries.len())?;
    for (key, new) in entries {
        match (into.get(&key), new) {
            (Some(Value::Map(old)), Value::Map(new)) => {
                merge(run, &old, &new, replaces, depth + 1)?
            }
            (Some(old), _) if old.is_true() && !replaces => {}
            (_, new) => run.change(into, key, Some(new))?,
        }
    }
    Ok(())
}

/// The method `AggregatedStatus` of a list of checks; `None` for another list.
///
/// Source: Consul's Go client, `HealthChecks.AggregatedStatus`.
pub fn aggregated_status(checks: &[Value]) -> Option<Value> {
    const RANKS: [&str; 5] = ["passing", "warning", "critical", "maintenance", ""];
    let rank = |check: &Value| {
        let (Value::Text(id), Value::Text(status)) =
            (check.field("CheckID")?, check.field("Status")?)
        else {
            return None;
        };
        let is_maintenance = &*id == "_node_maintenance" || id.starts_with("_service_maintenance:");
        Some(if is_maintenance {
            3
        } else {
            RANKS[..3].iter().position(|it| **it == *status).unwrap_or(4)
        })
    };
    Some(RANKS[checks.iter().try_fold(0, |worst, check| Some(rank(check)?.max(worst)))?].into())
}
