//! Formats values as Go's `fmt` does.

use super::Value;
use super::value::MAX_DEPTH;

/// The largest width and precision, as in Go.
const MAX_WIDTH: usize = 1_000_000;

/// The largest precision of a float: Rust formats no more digits.
const MAX_DIGITS: usize = 1_000;

/// Text of a limited length.
pub(super) struct Buffer {
    pub bytes: Vec<u8>,
    most: usize,
}

type Done = Result<(), String>;

impl Buffer {
    pub fn new(most: usize) -> Buffer {
        Buffer { bytes: Vec::new(), most }
    }

    pub fn push(&mut self, text: &str) -> Done {
        self.push_bytes(text.as_bytes())
    }

    pub fn push_bytes(&mut self, bytes: &[u8]) -> Done {
        self.make_room(bytes.len())?;
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    pub fn repeat(&mut self, byte: u8, count: usize) -> Done {
        self.make_room(count)?;
        self.bytes.resize(self.bytes.len() + count, byte);
        Ok(())
    }

    fn make_room(&self, count: usize) -> Done {
        match count <= self.most - self.bytes.len() {
            true => Ok(()),
            false => Err(format!("the text is longer than {} bytes", self.most)),
        }
    }
}

/// The error for a value whose nesting has no end, or is too deep.
pub(super) fn too_deep() -> String {
    format!("a value has more than {MAX_DEPTH} levels, or contains itself")
}

/// A verb with its flags: `%-8.2f`.
#[derive(Clone, Copy, Default)]
struct Verb {
    letter: char,
    is_left: bool,
    has_zeros: bool,
    has_plus: bool,
    has_space: bool,
    has_sharp: bool,
    width: usize,
    precision: Option<usize>,
}

/// Writes a value as `%v` does.
pub(super) fn plain(out: &mut Buffer, value: &Value) -> Done {
    match value.as_bytes() {
        Some(bytes) => out.push_bytes(bytes),
        None => formatted(out, value, Verb { letter: 'v', ..Verb::default() }, 0),
    }
}

/// `fmt.Sprint`: a space is between two values if neither is a string.
pub(super) fn all(out: &mut Buffer, values: &[Value]) -> Done {
    for (at, value) in values.iter().enumerate() {
        if at > 0 && value.as_bytes().is_none() && values[at - 1].as_bytes().is_none() {
            out.push(" ")?;
        }
        plain(out, value)?;
    }
    Ok(())
}

/// The values with a separator between them.
pub(super) fn joined<'v>(
    out: &mut Buffer,
    values: impl IntoIterator<Item = &'v Value>,
    separator: &str,
) -> Done {
    values.into_iter().enumerate().try_for_each(|(at, value)| {
        out.push(if at > 0 { separator } else { "" })?;
        plain(out, value)
    })
}

/// `fmt.Sprintf`. As there, a wrong verb or number of values is noted in the text.
pub(super) fn printf(out: &mut Buffer, format: &str, values: &[Value]) -> Done {
    let mut reader = Reader { rest: format, values, next: 0, has_index: false };
    while let Some((text, rest)) = reader.rest.split_once('%') {
        out.push(text)?;
        reader.rest = rest;
        match reader.verb() {
            None => out.push("%!(NOVERB)")?,
            Some(Verb { letter: '%', .. }) => out.push("%")?,
            Some(verb) => match reader.value() {
                Some(value) => formatted(out, value, verb, 0)?,
                None if reader.has_index => out.push(&format!("%!{}(BADINDEX)", verb.letter))?,
                None => out.push(&format!("%!{}(MISSING)", verb.letter))?,
            },
        }
    }
    out.push(reader.rest)?;
    let extra = values.get(reader.next..).filter(|extra| !extra.is_empty() && !reader.has_index);
    for (at, value) in extra.into_iter().flatten().enumerate() {
        out.push(if at == 0 { "%!(EXTRA " } else { ", " })?;
        typed(out, value)?;
    }
    out.push(if extra.is_some() { ")" } else { "" })
}

struct Reader<'r> {
    rest: &'r str,
    values: &'r [Value],
    next: usize,
    has_index: bool,
}

impl<'r> Reader<'r> {
    fn skip_if(&mut self, sign: char) -> bool {
        self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some()
    }

    fn value(&mut self) -> Option<&'r Value> {
        self.values.get(self.next).inspect(|_| self.next += 1)
    }

    /// `[2]` selects the next value.
    fn index(&mut self) {
        let Some(inside) = self.rest.strip_prefix('[') else { return };
        let rest = inside.trim_start_matches(|letter: char| letter.is_ascii_digit());
        if let (Ok(index), Some(rest)) =
            (inside[..inside.len() - rest.len()].parse::<usize>(), rest.strip_prefix(']'))
        {
            self.rest = rest;
            self.next = index.wrapping_sub(1);
            self.has_index = true;
        }
    }

    fn number(&mut self) -> i64 {
        self.index();
        if self.skip_if('*') {
            return if let Some(Value::Int(number)) = self.value() { *number } else { 0 };
        }
        let rest = self.rest.trim_start_matches(|letter: char| letter.is_ascii_digit());
        let digits = &self.rest[..self.rest.len() - rest.len()];
        self.rest = rest;
        digits.parse().unwrap_or(0)
    }

    fn verb(&mut self) -> Option<Verb> {
        let rest = self.rest.trim_start_matches(['-', '0', '+', ' ', '#']);
        let flags = &self.rest[..self.rest.len() - rest.len()];
        self.rest = rest;
        let bounded = |number: i64| (number.unsigned_abs() as usize).min(MAX_WIDTH);
        let width = self.number();
        let precision = self.skip_if('.').then(|| bounded(self.number()));
        self.index();
        let letter = self.rest.chars().next()?;
        self.rest = &self.rest[letter.len_utf8()..];
        let is_left = flags.contains('-') || width < 0;
        Some(Verb {
            letter,
            is_left,
            has_zeros: flags.contains('0') && !is_left,
            has_plus: flags.contains('+'),
            has_space: flags.contains(' '),
            has_sharp: flags.contains('#'),
            width: bounded(width),
            precision,
        })
    }
}

/// `int=5`.
fn typed(out: &mut Buffer, value: &Value) -> Done {
    if !matches!(value, Value::Nil) {
        out.push(&format!("{}=", value.kind()))?;
    }
    plain(out, value)
}

fn formatted(out: &mut Buffer, value: &Value, verb: Verb, depth: usize) -> Done {
    if depth > MAX_DEPTH {
        return Err(too_deep());
    }
    match (value, verb.letter) {
        (Value::Nil, 'v' | 'T') => padded(out, "", "<nil>", verb),
        (Value::Nil, _) if depth > 0 => out.push("<nil>"),
        (_, 'T') => padded(out, "", value.kind(), verb),
        (Value::Bool(is), 'v' | 't') => padded(out, "", &is.to_string(), verb),
        (Value::Int(number), 'v' | 'd' | 'b' | 'o' | 'x' | 'X') => integer(out, *number, verb),
        (Value::Int(number), 'c' | 'q') => {
            let letter = u32::try_from(*number).ok().and_then(char::from_u32).unwrap_or('\u{fffd}');
            let text = if verb.letter == 'c' { letter.into() } else { crate::quote_char(letter) };
            padded(out, "", &text, verb)
        }
        (Value::Float(number), 'v' | 'e' | 'E' | 'f' | 'F' | 'g' | 'G') => {
            let sign = sign(number.is_sign_negative() && !number.is_nan(), verb);
            let precision = verb.precision.map(|digits| digits.min(MAX_DIGITS));
            padded(out, sign, &float(number.abs(), verb.letter, precision), verb)
        }
        (Value::Text(_) | Value::Bytes(_), 'v' | 's' | 'q' | 'x' | 'X') => {
            string(out, value.as_bytes().unwrap_or_default(), verb)
        }
        (Value::List(_) | Value::Map(_) | Value::Record(_), _) => {
            nested(out, value, verb, depth + 1)
        }
        _ => {
            out.push(&format!("%!{}(", verb.letter))?;
            typed(out, value)?;
            out.push(")")
        }
    }
}

fn nested(out: &mut Buffer, value: &Value, verb: Verb, depth: usize) -> Done {
    let name = |name: &str| (verb.has_plus && verb.letter == 'v').then(|| Value::from(name));
    let (open, close, entries): (_, _, Vec<(Option<Value>, Value)>) = match value {
        Value::List(list) => ("[", "]", list.items.iter().map(|one| (None, one.clone())).collect()),
        Value::Map(map) => {
            let entry = |(key, one): (&super::Key, &Value)| (Some(key.clone().into()), one.clone());
            ("map[", "]", map.entries().iter().map(entry).collect())
        }
        Value::Record(shared) => match value.field("String") {
            Some(text) => return formatted(out, &text, verb, depth),
            None => ("{", "}", shared.0.fields().map(|(field, one)| (name(field), one)).collect()),
        },
        _ => unreachable!("only lists, maps and structs have elements"),
    };
    out.push(open)?;
    for (at, (key, value)) in entries.iter().enumerate() {
        out.push(if at > 0 { " " } else { "" })?;
        if let Some(key) = key {
            formatted(out, key, verb, depth)?;
            out.push(":")?;
        }
        formatted(out, value, verb, depth)?;
    }
    out.push(close)
}

fn sign(is_negative: bool, verb: Verb) -> &'static str {
    match (is_negative, verb.has_plus && verb.letter != 'v', verb.has_space) {
        (true, ..) => "-",
        (_, true, _) => "+",
        (.., true) => " ",
        _ => "",
    }
}

fn integer(out: &mut Buffer, number: i64, mut verb: Verb) -> Done {
    let size = number.unsigned_abs();
    let (base, digits) = match verb.letter {
        'b' => ("0b", format!("{size:b}")),
        'o' => ("0", format!("{size:o}")),
        'x' => ("0x", format!("{size:x}")),
        'X' => ("0X", format!("{size:X}")),
        _ => ("", size.to_string()),
    };
    let zeros = "0".repeat(verb.precision.unwrap_or(0).saturating_sub(digits.len()));
    verb.has_zeros &= verb.precision.is_none();
    let prefix = [sign(number < 0, verb), if verb.has_sharp { base } else { "" }].concat();
    padded(out, &prefix, &(zeros + &digits), verb)
}

fn string(out: &mut Buffer, bytes: &[u8], verb: Verb) -> Done {
    if verb.width == 0 && verb.precision.is_none() && !verb.has_sharp && "vs".contains(verb.letter)
    {
        return out.push_bytes(bytes);
    }
    let text = String::from_utf8_lossy(bytes);
    let end = verb.precision.and_then(|count| text.char_indices().nth(count));
    let text = &text[..end.map_or(text.len(), |(at, _)| at)];
    let hexadecimal =
        || hex::encode(&bytes[..bytes.len().min(verb.precision.unwrap_or(usize::MAX))]);
    match verb.letter {
        'x' => padded(out, "", &hexadecimal(), verb),
        'X' => padded(out, "", &hexadecimal().to_uppercase(), verb),
        'q' => padded(out, "", &crate::quote(text), verb),
        'v' if verb.has_sharp => padded(out, "", &crate::quote(text), verb),
        _ => padded(out, "", text, verb),
    }
}

fn padded(out: &mut Buffer, prefix: &str, text: &str, verb: Verb) -> Done {
    let missing = verb.width.saturating_sub(prefix.len() + text.chars().count());
    let count = |is_here: bool| if is_here { missing } else { 0 };
    out.repeat(b' ', count(!verb.is_left && !verb.has_zeros))?;
    out.push(prefix)?;
    out.repeat(b'0', count(verb.has_zeros))?;
    out.push(text)?;
    out.repeat(b' ', count(verb.is_left))
}

/// A number that is not negative.
fn float(number: f64, letter: char, precision: Option<usize>) -> String {
    if !number.is_finite() {
        return if number.is_nan() { "NaN" } else { "+Inf" }.to_owned();
    }
    let exponential = |text: &str| {
        let (digits, exponent) = text.split_once('e').expect("it was formatted with an exponent");
        (digits.to_owned(), exponent.parse::<i64>().expect("an exponent is a number"))
    };
    let mark = if letter.is_ascii_uppercase() { 'E' } else { 'e' };
    match letter {
        'f' | 'F' => format!("{number:.*}", precision.unwrap_or(6)),
        'e' | 'E' => {
            let (digits, exponent) = exponential(&format!("{number:.*e}", precision.unwrap_or(6)));
            format!("{digits}{mark}{exponent:+03}")
        }
        _ => {
            let digits = precision.map(|digits| digits.max(1));
            let rounded =
                digits.and_then(|digits| format!("{number:.*e}", digits - 1).parse().ok());
            let rounded: f64 = rounded.filter(|one: &f64| one.is_finite()).unwrap_or(number);
            let (shortest, exponent) = exponential(&format!("{rounded:e}"));
            match (-4..digits.unwrap_or(6) as i64).contains(&exponent) {
                true => rounded.to_string(),
                false => format!("{shortest}{mark}{exponent:+03}"),
            }
        }
    }
}
