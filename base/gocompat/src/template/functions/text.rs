//! consul-template's functions for strings and formats, and what those of the other programs share with them.
//!
//! Source: consul-template 0.41, "Templating language".

use super::{Arguments, Function, Made};
use crate::template::encode::{self, JsonStyle};
use crate::template::{Execution, Key, Value, print, time, yaml};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use md5::{Digest, Md5};

pub static FUNCTIONS: &[Function] = &[
    Function::new("base64Decode", 1, 1, |_, given| from_base64(given.text(0)?)),
    Function::new("base64Encode", 1, 1, |_, given| Ok(STANDARD.encode(given.bytes(0)?).into())),
    Function::new("base64URLDecode", 1, 1, |_, given| {
        from_base64(&given.text(0)?.replace('-', "+").replace('_', "/"))
    }),
    Function::new("base64URLEncode", 1, 1, |_, given| Ok(URL_SAFE.encode(given.bytes(0)?).into())),
    Function::of_host("hmacSHA256Hex", 2, 2),
    Function::new("indent", 2, 2, |run, given| {
        let spaces = given.count(0)?;
        let text = given.text(1)?;
        run.written(|out| {
            text.split_inclusive('\n').try_for_each(|line| {
                out.repeat(b' ', if line == "\n" { 0 } else { spaces })?;
                out.push(line)
            })
        })
    }),
    Function::new("join", 2, 2, |run, given| join(run, given.list(1)?, given.text(0)?)),
    Function::new("md5sum", 1, 1, |_, given| Ok(hex::encode(Md5::digest(given.bytes(0)?)).into())),
    Function::new("parseBool", 1, 1, |_, given| parsed(given, crate::number::parse_bool)),
    Function::new("parseFloat", 1, 1, |_, given| {
        parsed(given, |text| text.parse::<f64>().map_err(|_| format!("{text:?} is no number")))
    }),
    Function::new("parseInt", 1, 1, |_, given| parsed(given, crate::number::parse_int)),
    Function::new("parseUint", 1, 1, |_, given| parsed(given, crate::number::parse_uint)),
    Function::new("parseJSON", 1, 1, from_json),
    Function::new("parseYAML", 1, 1, |run, given| document(run, given, yaml::parse)),
    Function::new("regexMatch", 2, 2, |run, given| {
        Ok((!matches(run, given.text(0)?, given.text(1)?, 1)?.is_empty()).into())
    }),
    Function::new("regexReplaceAll", 3, 3, |run, given| {
        replace_matches(run, given.text(0)?, given.text(2)?, given.text(1)?)
    }),
    Function::new("replaceAll", 3, 3, |run, given| {
        replace(run, given.text(2)?, given.text(0)?, given.text(1)?, -1)
    }),
    Function::of_host("sha256Hex", 1, 1),
    Function::new("split", 2, 2, |run, given| match given.text(1)?.trim() {
        "" => Ok(Value::list([""; 0])),
        text => Ok(Value::list(split(run, text, given.text(0)?)?)),
    }),
    Function::new("splitToMap", 3, 3, |run, given| {
        let parts = split(run, given.text(2)?.trim(), given.text(0)?)?;
        let between = given.text(1)?;
        Ok(Value::map("".into(), parts.into_iter().filter_map(|part| part.split_once(between))))
    }),
    Function::new("timestamp", 0, 1, |run, given| match &*given.joined("")? {
        "unix" => Ok((run.host.now() / 1_000_000_000).to_string().into()),
        "" => Ok(time::format(run.host.now(), time::RFC_3339).into()),
        layout => Ok(time::format(run.host.now(), layout).into()),
    }),
    Function::new("toJSON", 1, 1, |run, given| json(run, &given.0[0], false, true)),
    Function::new("toJSONPretty", 1, 1, |run, given| json(run, &given.0[0], true, true)),
    Function::new("toUnescapedJSON", 1, 1, |run, given| json(run, &given.0[0], false, false)),
    Function::new("toUnescapedJSONPretty", 1, 1, |run, given| json(run, &given.0[0], true, false)),
    Function::new("toLower", 1, 1, lower),
    Function::new("toTitle", 1, 1, |_, given| Ok(title(given.text(0)?, "'.:").into())),
    Function::new("toTOML", 1, 1, |run, given| {
        let text = run.written(|out| encode::write_toml(out, &given.0[0], &[]))?;
        Ok(Value::bytes(text.as_bytes().unwrap_or_default().trim_ascii()))
    }),
    Function::new("toUpper", 1, 1, upper),
    Function::new("toYAML", 1, 1, |run, given| {
        run.written(|out| yaml::write(out, &given.0[0], 0, 0))
    }),
    Function::new("trim", 2, 2, |run, given| trim(run, given.text(1)?, given.text(0)?)),
    Function::new("trimPrefix", 2, 2, trim_prefix),
    Function::new("trimSpace", 1, 1, |_, given| Ok(given.text(0)?.trim().into())),
    Function::new("trimSuffix", 2, 2, trim_suffix),
];

/// An empty string is the zero value.
fn parsed<T: Default + Into<Value>, E: ToString>(
    given: Arguments<'_>,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Made {
    match given.text(0)? {
        "" => Ok(T::default().into()),
        text => parse(text).map(Into::into).map_err(|error| error.to_string()),
    }
}

/// An empty string is an empty map.
fn document(
    run: &mut Execution<'_>,
    given: Arguments<'_>,
    parse: fn(&mut Execution<'_>, &str) -> Made,
) -> Made {
    let text = given.text(0)?;
    let elements = text.bytes().filter(|byte| b",:[{-\n".contains(byte)).count();
    run.spend(elements)?;
    run.reserve_elements(elements)?;
    run.reserve(text.len())?;
    if text.is_empty() { Ok(empty_map()) } else { parse(run, text) }
}

pub fn from_json(run: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    document(run, given, |_, text| Ok(encode::parse_json(text)?))
}

pub fn empty_map() -> Value {
    Value::map(Value::Nil, Vec::<(Key, Value)>::new())
}

pub fn json(run: &mut Execution<'_>, value: &Value, is_pretty: bool, escapes_html: bool) -> Made {
    run.written(|out| encode::write_json(out, value, JsonStyle { is_pretty, escapes_html }, 0))
}

pub fn from_base64(text: &str) -> Made {
    crate::base64::decode(text).map(|bytes| Value::bytes(&bytes)).map_err(|error| error.to_string())
}

pub fn join(run: &mut Execution<'_>, items: &[Value], separator: &str) -> Made {
    run.written(|out| print::joined(out, items, separator))
}

/// `strings.Split`.
pub fn split<'t>(
    run: &mut Execution<'_>,
    text: &'t str,
    separator: &str,
) -> Result<Vec<&'t str>, String> {
    run.reserve_elements(text.matches(separator).count())?;
    run.reserve(text.len())?;
    Ok(text.split(separator).filter(|part| !separator.is_empty() || !part.is_empty()).collect())
}

/// `strings.Replace`; a negative count replaces all.
pub fn replace(run: &mut Execution<'_>, text: &str, old: &str, new: &str, count: i64) -> Made {
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    run.reserve(text.matches(old).take(count).count().saturating_mul(new.len()))?;
    Ok(text.replacen(old, new, count).into())
}

/// `strings.Trim`.
pub fn trim(run: &mut Execution<'_>, text: &str, letters: &str) -> Made {
    run.spend(text.len().saturating_mul(letters.len()) / 256)?;
    Ok(text.trim_matches(|letter| letters.contains(letter)).into())
}

pub fn trim_prefix(_: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    Ok(given.text(1)?.strip_prefix(given.text(0)?).map_or_else(|| given.0[1].clone(), Value::from))
}

pub fn trim_suffix(_: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    Ok(given.text(1)?.strip_suffix(given.text(0)?).map_or_else(|| given.0[1].clone(), Value::from))
}

pub fn lower(_: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    let lower = |letter: char| letter.to_lowercase().next().unwrap_or(letter);
    Ok(given.text(0)?.chars().map(lower).collect::<String>().into())
}

pub fn upper(_: &mut Execution<'_>, given: Arguments<'_>) -> Made {
    Ok(given.text(0)?.chars().map(capital).collect::<String>().into())
}

/// Go changes no letter into several: `ß` stays.
fn capital(letter: char) -> char {
    let mut upper = letter.to_uppercase();
    if upper.len() == 1 { upper.next().unwrap_or(letter) } else { letter }
}

/// The text with a capital at the start of each word. These signs do not end a word.
pub fn title(text: &str, inner: &str) -> String {
    let mut is_in_word = false;
    let titled = text.chars().map(|letter| {
        let shown = if is_in_word { letter } else { capital(letter) };
        is_in_word =
            letter.is_alphanumeric() || letter == '_' || is_in_word && inner.contains(letter);
        shown
    });
    titled.collect()
}

/// A match: the range of the whole and of each group.
pub type Match = Vec<Option<std::ops::Range<usize>>>;

/// The first matches of a regular expression.
pub fn matches(
    run: &mut Execution<'_>,
    pattern: &str,
    text: &str,
    most: usize,
) -> Result<Vec<Match>, String> {
    let pattern = run.pattern(pattern)?;
    run.spend(pattern.states().saturating_mul(text.len() + 8) / 8)?;
    let mut found = Vec::new();
    for one in pattern.find_all(text).take(most) {
        run.reserve_elements(one.len())?;
        // A search may read the rest of the text for each match.
        run.spend(text.len() / 256)?;
        found.push(one);
    }
    Ok(found)
}

/// `Regexp.ReplaceAllString`: `$1`, `${1}` and `$name` in the replacement are groups.
pub fn replace_matches(run: &mut Execution<'_>, pattern: &str, text: &str, new: &str) -> Made {
    let found = matches(run, pattern, text, usize::MAX)?;
    run.spend(found.len().saturating_mul(new.len()) / 16)?;
    let pattern = run.pattern(pattern)?;
    run.written(|out| {
        let mut end = 0;
        for groups in &found {
            let whole = groups[0].clone().unwrap_or_default();
            out.push_bytes(&text.as_bytes()[end..whole.start])?;
            end = whole.end;
            let mut rest = new;
            while let Some((before, after)) = rest.split_once('$') {
                out.push(before)?;
                let Some((name, after)) = group_name(after) else {
                    out.push("$")?;
                    rest = after.strip_prefix('$').unwrap_or(after);
                    continue;
                };
                let index = name.parse().ok().or_else(|| pattern.index_of(name));
                let range = index.and_then(|index: usize| groups.get(index)?.clone());
                out.push_bytes(&text.as_bytes()[range.unwrap_or_default()])?;
                rest = after;
            }
            out.push(rest)?;
        }
        out.push_bytes(&text.as_bytes()[end..])
    })
}

/// The name after a dollar sign, and what follows it.
fn group_name(text: &str) -> Option<(&str, &str)> {
    let inside = text.strip_prefix('{').unwrap_or(text);
    let rest = inside.trim_start_matches(|letter: char| letter.is_alphanumeric() || letter == '_');
    let name = Some(&inside[..inside.len() - rest.len()]).filter(|name| !name.is_empty())?;
    Some((name, if text.starts_with('{') { rest.strip_prefix('}')? } else { rest }))
}
