//! The common functions of the library sprig for strings and formats.
//!
//! Source: sprig 3, "Sprig Function Documentation".

use super::sprig::texts;
use super::text::{self, from_json, join, json, matches, replace, replace_matches, split};
use super::{ANY, Arguments, Function, Made};
use crate::template::{Execution, Value, print};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

pub static FUNCTIONS: &[Function] = &[
    Function::new("upper", 1, 1, text::upper),
    Function::new("lower", 1, 1, text::lower),
    Function::new("title", 1, 1, |_, given| Ok(text::title(given.text(0)?, "").into())),
    Function::new("trim", 1, 1, |_, given| Ok(given.text(0)?.trim().into())),
    Function::new("trimAll", 2, 2, |run, given| text::trim(run, given.text(1)?, given.text(0)?)),
    Function::new("trimPrefix", 2, 2, text::trim_prefix),
    Function::new("trimSuffix", 2, 2, text::trim_suffix),
    Function::new("nospace", 1, 1, |_, given| {
        Ok(given.text(0)?.replace(char::is_whitespace, "").into())
    }),
    Function::new("contains", 2, 2, |_, given| Ok(given.text(1)?.contains(given.text(0)?).into())),
    Function::new("hasPrefix", 2, 2, |_, given| {
        Ok(given.text(1)?.starts_with(given.text(0)?).into())
    }),
    Function::new("hasSuffix", 2, 2, |_, given| {
        Ok(given.text(1)?.ends_with(given.text(0)?).into())
    }),
    Function::new("repeat", 2, 2, |run, given| {
        run.reserve(given.text(1)?.len().saturating_mul(given.count(0)?))?;
        Ok(given.text(1)?.repeat(given.count(0)?).into())
    }),
    Function::new("substr", 3, 3, |_, given| {
        let bytes = given.bytes(2)?;
        let end = given.int(1)?.try_into().unwrap_or(usize::MAX).min(bytes.len());
        let part = bytes.get(given.int(0)?.try_into().unwrap_or(0)..end);
        part.map(Value::bytes).ok_or_else(|| "the start is after the end".to_owned())
    }),
    Function::new("trunc", 2, 2, |_, given| {
        let count = given.int(0)?;
        let bytes = given.bytes(1)?;
        let kept = bytes.len().min(count.unsigned_abs() as usize);
        Ok(Value::bytes(if count < 0 { &bytes[bytes.len() - kept..] } else { &bytes[..kept] }))
    }),
    Function::new("replace", 3, 3, |run, given| {
        replace(run, given.text(2)?, given.text(0)?, given.text(1)?, -1)
    }),
    Function::new("quote", 0, ANY, |run, given| each(run, given, crate::quote)),
    Function::new("squote", 0, ANY, |run, given| each(run, given, |text| format!("'{text}'"))),
    Function::new("cat", 0, ANY, |run, given| each(run, given, str::to_owned)),
    Function::new("indent", 2, 2, |run, given| indent(run, given, "")),
    Function::new("nindent", 2, 2, |run, given| indent(run, given, "\n")),
    Function::new("toString", 1, 1, |run, given| run.written(|out| print::plain(out, &given.0[0]))),
    Function::new("join", 2, 2, |run, given| {
        let items = texts(run, given.list(1).unwrap_or(&given.0[1..]))?;
        join(run, &items, given.text(0)?)
    }),
    Function::new("splitList", 2, 2, |run, given| {
        Ok(Value::list(split(run, given.text(1)?, given.text(0)?)?))
    }),
    Function::new("split", 2, 2, |run, given| {
        let parts = split(run, given.text(1)?, given.text(0)?)?.into_iter().enumerate();
        Ok(Value::map("".into(), parts.map(|(at, part)| (format!("_{at}"), part))))
    }),
    Function::new("base", 1, 1, |_, given| {
        let path = given.text(0)?;
        let last = path.rsplit('/').find(|part| !part.is_empty());
        Ok(last.unwrap_or(if path.is_empty() { "." } else { "/" }).into())
    }),
    Function::new("dir", 1, 1, |_, given| {
        let above = given.text(0)?.rsplit_once('/').map(|(above, _)| above.trim_end_matches('/'));
        Ok(above.map_or(".", |above| if above.is_empty() { "/" } else { above }).into())
    }),
    Function::new("ext", 1, 1, |_, given| {
        let path = given.text(0)?;
        let last = &path[path.rfind(['.', '/']).unwrap_or(path.len())..];
        Ok(if last.starts_with('.') { last } else { "" }.into())
    }),
    Function::new("b64enc", 1, 1, |_, given| Ok(STANDARD.encode(given.bytes(0)?).into())),
    Function::new("b64dec", 1, 1, |_, given| text::from_base64(given.text(0)?)),
    Function::of_host("sha1sum", 1, 1),
    Function::of_host("sha256sum", 1, 1),
    Function::new("toJson", 1, 1, |run, given| json(run, &given.0[0], false, true)),
    Function::new("toPrettyJson", 1, 1, |run, given| json(run, &given.0[0], true, true)),
    Function::new("toRawJson", 1, 1, |run, given| json(run, &given.0[0], false, false)),
    Function::new("fromJson", 1, 1, from_json),
    Function::new("regexMatch", 2, 2, |run, given| Ok((!found(run, given, 1)?.is_empty()).into())),
    Function::new("regexFind", 2, 2, |run, given| {
        Ok(found(run, given, 1)?.pop().unwrap_or("".into()))
    }),
    Function::new("regexFindAll", 3, 3, |run, given| {
        Ok(Value::appended(found(run, given, given.int(2)?.try_into().unwrap_or(usize::MAX))?))
    }),
    Function::new("regexReplaceAll", 3, 3, |run, given| {
        replace_matches(run, given.text(0)?, given.text(1)?, given.text(2)?)
    }),
    Function::new("regexReplaceAllLiteral", 3, 3, |run, given| {
        replace_matches(run, given.text(0)?, given.text(1)?, &given.text(2)?.replace('$', "$$"))
    }),
    Function::new("regexSplit", 3, 3, |run, given| {
        let text = given.bytes(1)?;
        let most = given.int(2)?.try_into().unwrap_or(usize::MAX);
        let found = matches(run, given.text(0)?, given.text(1)?, most.saturating_sub(1))?;
        let cuts = found.iter().filter_map(|groups| groups[0].clone());
        let mut parts = Vec::new();
        let mut start = 0;
        for cut in cuts.filter(|cut| cut.end > 0 && cut.start < text.len()) {
            parts.push(Value::bytes(&text[start..cut.start]));
            start = cut.end;
        }
        Ok(Value::list(parts.into_iter().chain([Value::bytes(&text[start..])]).take(most)))
    }),
];

/// The arguments as changed strings, with spaces between them.
fn each(run: &mut Execution<'_>, given: Arguments<'_>, change: fn(&str) -> String) -> Made {
    let texts = texts(run, given.0)?;
    let changed =
        |text: &Value| change(&String::from_utf8_lossy(text.as_bytes().unwrap_or_default()));
    Ok(texts.iter().map(changed).collect::<Vec<_>>().join(" ").into())
}

fn indent(run: &mut Execution<'_>, given: Arguments<'_>, first: &str) -> Made {
    let spaces = given.count(0)?;
    let text = given.text(1)?;
    run.written(|out| {
        text.split('\n').enumerate().try_for_each(|(at, line)| {
            out.push(if at == 0 { first } else { "\n" })?;
            out.repeat(b' ', spaces)?;
            out.push(line)
        })
    })
}

/// The texts of the first matches of the first argument in the second one.
fn found(run: &mut Execution<'_>, given: Arguments<'_>, most: usize) -> Result<Vec<Value>, String> {
    let text = given.text(1)?;
    let ranges = matches(run, given.text(0)?, text, most)?
        .into_iter()
        .filter_map(|groups| groups[0].clone());
    Ok(ranges.map(|range| Value::bytes(&text.as_bytes()[range])).collect())
}
