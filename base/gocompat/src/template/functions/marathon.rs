//! The functions of nixy and bamboo, most of which are those of Go's `strings`, with the text first.

use super::text::{join, lower, replace, split, trim, upper};
use super::{Arguments, Function, Made};
use crate::template::{Execution, Value, time};

pub static NIXY: &[Function] = &[
    Function::new("hasPrefix", 2, 2, has_prefix),
    // nixy tests the prefix here too, and its users' files depend on what it does.
    Function::new("hasSuffix", 2, 2, has_prefix),
    Function::new("contains", 2, 2, contains),
    Function::new("split", 2, 2, parts),
    Function::new("join", 2, 2, joined),
    Function::new("trim", 2, 2, |run, given| trim(run, given.text(0)?, given.text(1)?)),
    Function::new("replace", 4, 4, replaced),
    Function::of_host("getenv", 1, 1),
    Function::new("datetime", 0, 0, |run, _| Ok(time::value(run.host.now()))),
];

pub static BAMBOO: &[Function] = &[
    Function::lookup("hasKey", 2, 2, |_, given| {
        Ok(given.map(0)?.get(&given.key(1)?).is_some().into())
    }),
    Function::lookup("getService", 2, 2, |_, given| {
        let services = given.map(0)?;
        Ok(services.get(&given.key(1)?).unwrap_or_else(|| services.zero.clone()))
    }),
    Function::new("Split", 2, 2, parts),
    Function::new("Contains", 2, 2, contains),
    Function::new("Join", 2, 2, joined),
    Function::new("Replace", 4, 4, replaced),
    Function::new("ToUpper", 1, 1, upper),
    Function::new("ToLower", 1, 1, lower),
    Function::new("ToInt", 1, 1, |_, given| {
        crate::number::parse_int(given.text(0)?).map(Value::Int).map_err(|error| error.to_string())
    }),
];

fn has_prefix(_: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    Ok(given.text(0)?.starts_with(given.text(1)?).into())
}

fn contains(_: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    Ok(given.text(0)?.contains(given.text(1)?).into())
}

fn parts(run: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    Ok(Value::list(split(run, given.text(0)?, given.text(1)?)?))
}

fn joined(run: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    join(run, given.list(0)?, given.text(1)?)
}

fn replaced(run: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    replace(run, given.text(0)?, given.text(1)?, given.text(2)?, given.int(3)?)
}
