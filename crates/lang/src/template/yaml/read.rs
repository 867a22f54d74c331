//! Reads the YAML of settings: nested maps and lists in block or flow style, and scalars with the types of YAML 1.1.
//! Anchors, tags, several documents and plain or quoted scalars of several lines are errors.

use crate::template::Value;
use crate::template::lexer::integer;
use crate::template::print::too_deep;
use crate::template::value::MAX_DEPTH;

type Read<T> = Result<T, String>;

struct Reader<'t> {
    /// Each line with its indentation, and without it.
    lines: Vec<(usize, &'t str)>,
    next: usize,
}

/// The value of a document.
pub(in crate::template) fn parse(text: &str) -> Read<Value> {
    let lines = text.lines().map(|line| {
        let rest = line.trim_start_matches(' ');
        (line.len() - rest.len(), rest)
    });
    let mut reader = Reader { lines: lines.collect(), next: 0 };
    if reader.peek().is_some_and(|(_, line)| line.trim_end() == "---") {
        reader.next += 1;
    }
    let read = reader.block(0, 0).and_then(|value| match reader.peek() {
        None => Ok(value),
        Some(_) => Err("unexpected text; write a long string after `|`".to_owned()),
    });
    read.map_err(|what| format!("line {} of the YAML: {what}", reader.next + 1))
}

impl<'t> Reader<'t> {
    /// The next line that is neither empty nor a comment.
    fn peek(&mut self) -> Option<(usize, &'t str)> {
        let is_blank = |(_, line): &&(usize, &str)| is_end(line);
        self.next += self.lines[self.next..].iter().take_while(is_blank).count();
        self.lines.get(self.next).copied()
    }

    /// The value in the next lines that are indented at least this far.
    fn block(&mut self, least: usize, depth: usize) -> Read<Value> {
        let Some((indent, first)) = self.peek().filter(|(indent, _)| *indent >= least) else {
            return Ok(Value::Nil);
        };
        if depth > MAX_DEPTH {
            return Err(too_deep());
        }
        let (mut items, mut entries) = (Vec::new(), Vec::new());
        while let Some((_, line)) = self.peek().filter(|(next, _)| *next == indent) {
            if is_item(first) && is_item(line) {
                let rest = line[1..].trim_start();
                self.lines[self.next] = (indent + line.len() - rest.len(), rest);
                items.push(match rest.starts_with(['|', '>']) {
                    true => self.scalar(rest, indent, depth)?,
                    false => self.block(indent + 1, depth + 1)?,
                });
            } else if let Some((key, rest)) = entry(line).filter(|_| !is_item(first)) {
                entries.push((key, self.member(rest, indent, depth)?));
            } else if items.is_empty() && entries.is_empty() {
                return self.scalar(line, indent, depth);
            } else {
                break;
            }
        }
        Ok(if is_item(first) { Value::list(items) } else { Value::map(Value::Nil, entries) })
    }

    /// The value after the key of this line.
    fn member(&mut self, rest: &str, indent: usize, depth: usize) -> Read<Value> {
        if !is_end(rest) {
            return self.scalar(rest, indent, depth);
        }
        self.next += 1;
        let is_list = self.peek().is_some_and(|(_, line)| is_item(line));
        self.block(if is_list { indent } else { indent + 1 }, depth + 1)
    }

    /// The value that begins in this line.
    fn scalar(&mut self, mut text: &str, indent: usize, depth: usize) -> Read<Value> {
        let header = text.split_whitespace().next().unwrap_or_default();
        if !matches!(header, "|" | "|-" | ">" | ">-") {
            let value = flow(&mut text, "", depth)?;
            if !is_end(text) {
                return Err(format!("unexpected {:?}", text.trim()));
            }
            self.next += 1;
            return Ok(value);
        }
        let rest = &self.lines[self.next + 1..];
        let count = rest.iter().take_while(|(own, line)| *own > indent || line.is_empty()).count();
        let margin =
            rest[..count].iter().find(|(_, line)| !line.is_empty()).map_or(0, |first| first.0);
        let mut whole = String::new();
        for (at, (own, line)) in rest[..count].iter().enumerate() {
            let is_folded = header.starts_with('>') && at > 0 && !rest[at - 1].1.is_empty();
            if is_folded && *own <= margin && rest[at - 1].0 <= margin {
                whole.pop();
                whole.push_str(if line.is_empty() { "" } else { " " });
            }
            whole.extend([&" ".repeat(own.saturating_sub(margin)), *line, "\n"]);
        }
        self.next += count + 1;
        let end = if header.ends_with('-') || count == 0 { "" } else { "\n" };
        Ok([whole.trim_end_matches('\n'), end].concat().into())
    }
}

fn is_end(text: &str) -> bool {
    text.trim_start().chars().next().is_none_or(|first| first == '#')
}

fn is_item(line: &str) -> bool {
    line.trim_end() == "-" || line.starts_with("- ")
}

/// The key of a line, and what follows it.
fn entry(mut line: &str) -> Option<(String, &str)> {
    let key = (!line.starts_with(['[', '{'])).then(|| word(&mut line, ""))?.ok()?.0;
    Some((key, line.trim_start().strip_prefix(':')?.trim_start()))
}

/// Takes a value in one line; a plain one ends at one of the `ends`.
fn flow(text: &mut &str, ends: &str, depth: usize) -> Read<Value> {
    let take = |text: &mut &str, sign| {
        text.trim_start().strip_prefix(sign).map(|rest| *text = rest).is_some()
    };
    let close = match (take(text, '['), depth > MAX_DEPTH) {
        (_, true) => return Err(too_deep()),
        (true, _) => ']',
        _ if take(text, '{') => '}',
        _ => {
            let (word, is_quoted) = word(text, ends)?;
            return Ok(if is_quoted { word.into() } else { plain(&word) });
        }
    };
    let (mut items, mut entries) = (Vec::new(), Vec::new());
    while !take(text, close) {
        if close == ']' {
            items.push(flow(text, ",]}", depth + 1)?);
        } else {
            let key = word(text, ",]}")?.0;
            take(text, ':');
            entries.push((key, flow(text, ",]}", depth + 1)?));
        }
        if !take(text, ',') && !text.trim_start().starts_with(close) {
            return Err(format!("`{close}` is missing in this line"));
        }
    }
    Ok(if close == ']' { Value::list(items) } else { Value::map(Value::Nil, entries) })
}

/// Takes a scalar; returns it and whether it was quoted.
fn word(text: &mut &str, ends: &str) -> Read<(String, bool)> {
    let all = text.trim_start();
    let bytes = all.as_bytes();
    let Some(quote) = bytes.first().filter(|first| b"\"'".contains(first)) else {
        if all.starts_with(['&', '*', '!', '|', '>']) {
            return Err("anchors, tags and such blocks are not supported; store JSON".to_owned());
        }
        let is_end = |at: &usize| match bytes[*at..] {
            [b':'] | [b':', b' ', ..] | [b' ', b'#', ..] => true,
            _ => ends.as_bytes().contains(&bytes[*at]),
        };
        let end = (0..bytes.len()).find(is_end).unwrap_or(bytes.len());
        *text = &all[end..];
        return Ok((all[..end].trim_end().to_owned(), false));
    };
    let mut end = 1;
    loop {
        match (quote, bytes.get(end..).unwrap_or_default()) {
            (_, []) => return Err("the string does not end in this line".to_owned()),
            (b'"', [b'\\', ..]) | (b'\'', [b'\'', b'\'', ..]) => end += 2,
            (_, [next, ..]) if next == quote => break,
            _ => end += 1,
        }
    }
    *text = &all[end + 1..];
    match (quote, crate::json::parse(&bytes[..=end])) {
        (b'\'', _) => Ok((all[1..end].replace("''", "'"), true)),
        (_, Ok(crate::json::Json::String(text))) => Ok((text, true)),
        _ => Err("the string has an escape that JSON does not have".to_owned()),
    }
}

/// The value of a scalar without quotes.
pub(super) fn plain(text: &str) -> Value {
    let digits = text.replace('_', "");
    let is_numeric =
        text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first));
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Nil,
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            true.into()
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            false.into()
        }
        _ => match (integer(&digits), digits.parse::<f64>()) {
            (Some(number), _) if is_numeric => number.into(),
            (_, Ok(number)) if is_numeric && number.is_finite() => number.into(),
            _ => text.into(),
        },
    }
}
