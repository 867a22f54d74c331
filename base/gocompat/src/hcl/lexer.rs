//! Splits HCL and JSON into tokens.
//!
//! A string keeps `${…}` unchanged, including quotes in it, because Consul does not interpolate
//! values in its files.

use super::Notation;
use crate::tree::{Place, SyntaxError};
use std::fmt;

/// A token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Token {
    /// An unquoted word.
    Word(String),
    /// A quoted string or a heredoc.
    Text(String),
    /// A decimal number.
    Number(String),
    /// `{` or `[`.
    Open(char),
    /// `}` or `]`.
    Close(char),
    /// `=`.
    Equals,
    /// `:`, in JSON.
    Colon,
    /// `,`.
    Comma,
    /// The end of the file.
    End,
}

/// Describes a token for an error, without its text, which may be a secret.
impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Token::Word(_) => f.write_str("a word"),
            Token::Text(_) => f.write_str("a string"),
            Token::Number(_) => f.write_str("a number"),
            Token::Open(c) | Token::Close(c) => write!(f, "`{c}`"),
            Token::Equals => f.write_str("`=`"),
            Token::Colon => f.write_str("`:`"),
            Token::Comma => f.write_str("`,`"),
            Token::End => f.write_str("the end of the file"),
        }
    }
}

/// The state of reading a file.
pub struct Lexer<'t> {
    rest: &'t str,
    place: Place,
    json: bool,
    /// What was noticed up to the current position.
    pub notation: Notation,
}

/// The characters besides the line feed at which an editor may begin a new line.
const OTHER_LINE_ENDS: [char; 6] = ['\r', '\u{b}', '\u{c}', '\u{85}', '\u{2028}', '\u{2029}'];

fn begins_comment(text: &str) -> bool {
    text.starts_with('#') || text.starts_with("//")
}

fn is_octal(digits: &str) -> bool {
    digits.len() > 1 && digits.starts_with('0') && digits.bytes().all(|b| b.is_ascii_digit())
}

fn begins_word(c: char) -> bool {
    c.is_alphabetic() || c == '_'
}

fn in_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.')
}

impl<'t> Lexer<'t> {
    /// Starts at the beginning of a text. Skips a byte order mark.
    pub fn new(text: &'t str, json: bool) -> Lexer<'t> {
        let rest = text.strip_prefix('\u{feff}').unwrap_or(text);
        Lexer { rest, place: Place { line: 1, column: 1 }, json, notation: Notation::default() }
    }

    /// The next token with its position.
    pub fn next(&mut self) -> Result<(Token, Place), SyntaxError> {
        self.skip_blanks()?;
        let place = self.place;
        let Some(c) = self.peek() else { return Ok((Token::End, place)) };
        let token = match c {
            '{' | '[' => self.single(Token::Open(c)),
            '}' | ']' => self.single(Token::Close(c)),
            ',' => self.single(Token::Comma),
            ':' if self.json => self.single(Token::Colon),
            '=' if !self.json => self.single(Token::Equals),
            '"' => Token::Text(self.quoted()?),
            '<' if !self.json && self.rest.starts_with("<<") => Token::Text(self.heredoc()?),
            '-' | '+' | '.' | '0'..='9' => Token::Number(self.number()?),
            c if begins_word(c) => Token::Word(self.while_it_is(in_word).to_owned()),
            c => return Err(self.error(self.unexpected(c))),
        };
        Ok((token, place))
    }

    /// The error for an unexpected character, with a hint for common mistakes.
    fn unexpected(&self, c: char) -> String {
        match c {
            '/' | '#' if self.json => "JSON has no comments; remove it".to_owned(),
            '\'' | '‘' | '’' | '“' | '”' | '„' | '«' | '»' => {
                format!("unexpected {c:?}; write strings in straight double quotes")
            }
            c if c.is_control() => format!("unexpected control character {c:?}; remove it"),
            c if c.is_whitespace() => format!("unexpected {c:?}; write an ordinary space"),
            c => format!("unexpected {c:?}"),
        }
    }

    fn error(&self, why: impl Into<String>) -> SyntaxError {
        SyntaxError { place: self.place, why: why.into() }
    }

    fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    fn single(&mut self, token: Token) -> Token {
        self.advance();
        token
    }

    fn advance(&mut self) -> Option<char> {
        let c = self.peek()?;
        self.rest = &self.rest[c.len_utf8()..];
        if c == '\n' {
            self.place = Place { line: self.place.line + 1, column: 1 };
        } else {
            self.place.column += 1;
        }
        Some(c)
    }

    fn skip(&mut self, count: usize) {
        for _ in 0..count {
            self.advance();
        }
    }

    fn while_it_is(&mut self, is: fn(char) -> bool) -> &'t str {
        let begin = self.rest;
        while self.peek().is_some_and(is) {
            self.advance();
        }
        &begin[..begin.len() - self.rest.len()]
    }

    fn skip_blanks(&mut self) -> Result<(), SyntaxError> {
        loop {
            self.while_it_is(|c| matches!(c, ' ' | '\t' | '\r' | '\n'));
            if self.json {
                return Ok(());
            }
            if begins_comment(self.rest) {
                self.line_comment();
            } else if self.rest.starts_with("/*") {
                self.block_comment()?;
            } else {
                return Ok(());
            }
        }
    }

    /// Skips a comment up to the next line feed. As in Consul, no other line end counts.
    fn line_comment(&mut self) {
        let place = self.place;
        let comment = self.while_it_is(|c| c != '\n');

        let mut further_lines = comment.split(OTHER_LINE_ENDS).skip(1).map(str::trim);
        if further_lines.any(|line| !line.is_empty() && !begins_comment(line)) {
            self.notation.overlong_comment.get_or_insert(place);
        }
    }

    fn block_comment(&mut self) -> Result<(), SyntaxError> {
        let begin = self.error("unterminated comment");
        let mut before = ' ';
        self.skip(2);
        while let Some(c) = self.advance() {
            if before == '*' && c == '/' {
                return Ok(());
            }
            before = c;
        }
        Err(begin)
    }

    /// Reads a quoted string. Within `${…}`, quotes and newlines are part of it.
    fn quoted(&mut self) -> Result<String, SyntaxError> {
        let begin = self.error("unterminated string");
        self.advance();
        let mut text = String::new();
        let mut braces = 0_usize;
        loop {
            // Most characters need no special handling.
            text += self.while_it_is(|c| !matches!(c, '"' | '\n' | '\\' | '$' | '{' | '}'));
            let place = self.place;
            let c = self.advance().ok_or_else(|| begin.clone())?;
            match c {
                '"' if braces == 0 => return Ok(text),
                '\n' if braces == 0 => {
                    let why = "unterminated string: it must end on the same line".to_owned();
                    return Err(SyntaxError { place, why });
                }
                '\\' if braces == 0 => self.escape(&mut text)?,
                '$' if !self.json && self.peek() == Some('{') => {
                    self.advance();
                    braces = braces.saturating_add(1);
                    text.push_str("${");
                }
                '{' if braces > 0 => {
                    braces = braces.saturating_add(1);
                    text.push(c);
                }
                '}' if braces > 0 => {
                    braces -= 1;
                    text.push(c);
                }
                c => text.push(c),
            }
        }
    }

    fn escape(&mut self, text: &mut String) -> Result<(), SyntaxError> {
        let wrong = self.error("invalid escape sequence");
        let c = self.advance().ok_or_else(|| wrong.clone())?;
        let plain = match c {
            'n' => '\n',
            't' => '\t',
            'r' => '\r',
            'b' => '\u{8}',
            'f' => '\u{c}',
            '"' | '\\' | '/' => c,
            'a' if !self.json => '\u{7}',
            'v' if !self.json => '\u{b}',
            'x' if !self.json => self.code(2, 16).ok_or(wrong)?,
            'U' if !self.json => self.code(8, 16).ok_or(wrong)?,
            'u' => self.code_unit().ok_or(wrong)?,
            '0'..='7' if !self.json => {
                let more = self.code(2, 8).ok_or_else(|| wrong.clone())? as u32;
                let code = (c as u32 - '0' as u32) * 64 + more;
                char::from_u32(code).ok_or(wrong)?
            }
            _ => return Err(wrong),
        };
        text.push(plain);
        Ok(())
    }

    /// Reads a character code with this many digits.
    fn code(&mut self, digits: usize, base: u32) -> Option<char> {
        let given = self.rest.get(..digits)?;
        // `from_str_radix` would accept a sign.
        if given.starts_with('+') {
            return None;
        }

        let code = u32::from_str_radix(given, base).ok()?;
        self.skip(digits);
        char::from_u32(code)
    }

    /// Reads a UTF-16 code unit with four digits, or a surrogate pair. An unpaired surrogate
    /// becomes U+FFFD.
    fn code_unit(&mut self) -> Option<char> {
        let unit = |rest: &str| {
            let given = rest.get(..4)?;
            if given.starts_with('+') { None } else { u16::from_str_radix(given, 16).ok() }
        };
        let first = unit(self.rest)?;
        let second = self.rest.get(4..).and_then(|rest| rest.strip_prefix("\\u")).and_then(unit);
        let pair = second.and_then(|second| {
            char::decode_utf16([first, second])
                .next()
                .and_then(Result::ok)
                .filter(|c| *c > '\u{ffff}')
        });
        let (taken, c) = match pair {
            Some(c) => (10, c),
            None => (4, char::from_u32(u32::from(first)).unwrap_or('\u{fffd}')),
        };
        self.skip(taken);
        Some(c)
    }

    /// Reads `<<END` or `<<-END`: the lines up to one that contains only the word. With `-`, the
    /// indentation of that last line is removed from all lines, if all of them have it. Without
    /// `-`, that indentation is at the end of the text.
    ///
    /// Source: observed in HCL 1.0.0, which Consul uses.
    fn heredoc(&mut self) -> Result<String, SyntaxError> {
        let begin = self.error("unterminated heredoc");
        self.skip(2);
        let indented = self.rest.starts_with('-');
        if indented {
            self.advance();
        }
        let word = self.while_it_is(|c| c.is_alphanumeric() || c == '_');
        self.while_it_is(|c| matches!(c, ' ' | '\t' | '\r'));
        if word.is_empty() || self.advance() != Some('\n') {
            return Err(self.error("a heredoc must start with `<<WORD` at the end of a line"));
        }
        let mut lines: Vec<&str> = Vec::new();
        while !self.rest.is_empty() {
            let line = self.while_it_is(|c| c != '\n');
            if line.trim() == word {
                let indent = &line[..line.len() - line.trim_start().len()];
                return Ok(match indented {
                    true => joined(&lines, indent),
                    false => joined(&lines, "") + indent,
                });
            }
            lines.push(line.strip_suffix('\r').unwrap_or(line));
            self.advance();
        }
        Err(begin)
    }

    /// Reads a number and returns it in JSON's decimal format. HCL also allows hexadecimal and
    /// octal numbers, and a leading dot or sign.
    fn number(&mut self) -> Result<String, SyntaxError> {
        let begin = self.place;
        let given =
            self.while_it_is(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.' | '_'));
        if is_octal(given) {
            self.notation.octal_numbers.push(begin);
        }

        let read = if self.json { json_number(given) } else { hcl_number(given) };
        read.ok_or_else(|| SyntaxError {
            place: begin,
            why: "not a number (strings need double quotes)".to_owned(),
        })
    }
}

/// The lines of a heredoc with their line breaks, without `indent` if all of them have it.
fn joined(lines: &[&str], indent: &str) -> String {
    let shared = lines.iter().all(|line| line.starts_with(indent));
    let cut = if shared { indent.len() } else { 0 };
    lines.iter().flat_map(|line| [&line[cut..], "\n"]).collect()
}

fn json_number(given: &str) -> Option<String> {
    match crate::json::parse(given.as_bytes()) {
        Ok(crate::json::Json::Number(text)) if text == given => Some(text),
        _ => None,
    }
}

fn hcl_number(given: &str) -> Option<String> {
    let (sign, digits) = match given.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", given.strip_prefix('+').unwrap_or(given)),
    };
    let lower = digits.to_ascii_lowercase();
    let based = |digits: &str, base| {
        if digits.starts_with(['+', '-']) {
            return None;
        }
        u64::from_str_radix(digits, base).ok().map(|n| format!("{sign}{n}"))
    };
    if let Some(hex) = lower.strip_prefix("0x") {
        return based(hex, 16);
    }
    if is_octal(&lower) {
        return based(&lower[1..], 8);
    }
    let whole = if lower.starts_with('.') { format!("0{lower}") } else { lower };
    json_number(&format!("{sign}{whole}"))
}
