//! Divides a template into text and the tokens of its actions, and applies the trim markers (`{{- `, ` -}}`).

use super::{Options, TemplateError};
use std::sync::Arc;

/// A token with its position.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Located<'s> {
    pub token: Token<'s>,
    pub line: u32,
    /// Whether white space is before it: `$a .B` has two operands, and `$a.B` one.
    pub is_spaced: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token<'s> {
    /// Text outside of actions. Any other token is in an action.
    Text(&'s str),
    /// The end of an action.
    Close,
    /// A keyword or the name of a function.
    Word(&'s str),
    /// `.Name`, without the dot.
    Field(&'s str),
    /// `$name`, with the dollar sign.
    Variable(&'s str),
    Dot,
    Int(i64),
    Float(f64),
    Quoted(Arc<[u8]>),
    /// `:=`.
    Declare,
    /// One of `=|(),`.
    Sign(char),
}

const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

struct Lexer<'s> {
    rest: &'s str,
    line: u32,
    right: &'s str,
    tokens: Vec<Located<'s>>,
}

/// The tokens of a template.
pub(super) fn tokens<'s>(
    source: &'s str,
    options: &Options<'s>,
) -> Result<Vec<Located<'s>>, TemplateError> {
    let left = if options.left.is_empty() { "{{" } else { options.left };
    let right = if options.right.is_empty() { "}}" } else { options.right };
    let mut lexer = Lexer { rest: source, line: 1, right, tokens: Vec::new() };
    while !lexer.rest.is_empty() {
        let length = lexer.rest.find(left).unwrap_or(lexer.rest.len());
        let line = lexer.line;
        let text = lexer.take(length);
        let action = lexer.rest.strip_prefix(left);
        let trims = action.and_then(|rest| rest.strip_prefix('-'));
        let trims = trims.is_some_and(|rest| rest.starts_with(SPACE));
        let text = if trims { text.trim_end_matches(SPACE) } else { text };
        if !text.is_empty() {
            lexer.tokens.push(Located { token: Token::Text(text), line, is_spaced: false });
        }
        if action.is_some() {
            lexer.take(left.len() + if trims { 2 } else { 0 });
            lexer.action()?;
        }
    }
    Ok(lexer.tokens)
}

impl<'s> Lexer<'s> {
    fn take(&mut self, length: usize) -> &'s str {
        let (taken, rest) = self.rest.split_at(length);
        self.line += taken.bytes().filter(|byte| *byte == b'\n').count() as u32;
        self.rest = rest;
        taken
    }

    fn take_space(&mut self) -> bool {
        !self.take(self.rest.len() - self.rest.trim_start_matches(SPACE).len()).is_empty()
    }

    /// Takes the end of an action, if it is next.
    fn take_close(&mut self, is_spaced: bool) -> bool {
        let trimmed = self.rest.strip_prefix('-');
        if is_spaced && trimmed.is_some_and(|rest| rest.starts_with(self.right)) {
            self.take(1 + self.right.len());
            self.take_space();
        } else if self.rest.starts_with(self.right) {
            self.take(self.right.len());
        } else {
            return false;
        }
        true
    }

    fn action(&mut self) -> Result<(), TemplateError> {
        let began = self.line;
        let before = self.tokens.len();
        let error = |line, what: &str| Err(TemplateError { line, what: what.to_owned() });
        if let Some(comment) = self.rest.strip_prefix("/*") {
            let Some(length) = comment.find("*/") else { return error(began, "unclosed comment") };
            self.take(length + 4);
            let is_spaced = self.take_space();
            return match self.take_close(is_spaced) {
                true => Ok(()),
                false => error(self.line, "comment ends before closing delimiter"),
            };
        }
        loop {
            let is_spaced = self.take_space() || self.tokens.len() == before;
            let line = self.line;
            if self.take_close(is_spaced) {
                self.tokens.push(Located { token: Token::Close, line, is_spaced });
                return Ok(());
            }
            if self.rest.is_empty() {
                return error(began, &format!("unclosed action; add {}", self.right));
            }
            let token = self.token().map_err(|what| TemplateError { line, what })?;
            self.tokens.push(Located { token, line, is_spaced });
        }
    }

    fn token(&mut self) -> Result<Token<'s>, String> {
        let mut letters = self.rest.chars();
        let first = letters.next().unwrap_or_default();
        let second = letters.next();
        Ok(match first {
            ':' if second == Some('=') => {
                self.take(2);
                Token::Declare
            }
            '=' | '|' | '(' | ')' | ',' => {
                self.take(1);
                Token::Sign(first)
            }
            '`' => {
                let length = self.rest[1..].find('`').ok_or("unterminated raw quoted string")?;
                Token::Quoted(self.take(length + 2)[1..=length].replace('\r', "").as_bytes().into())
            }
            '"' => Token::Quoted(self.quoted('"')?.into()),
            '\'' => match std::str::from_utf8(&self.quoted('\'')?).map(|text| text.parse::<char>())
            {
                Ok(Ok(letter)) => Token::Int(u32::from(letter).into()),
                _ => return Err("malformed character constant; strings need double quotes".into()),
            },
            '$' => Token::Variable(self.word(1)),
            '.' if !second.is_some_and(|next| next.is_ascii_digit()) => match self.word(1) {
                "." => Token::Dot,
                field => Token::Field(&field[1..]),
            },
            '.' | '+' | '-' | '0'..='9' => self.number()?,
            _ if is_in_word(first) => Token::Word(self.word(0)),
            _ => return Err(format!("unexpected {} in an action", crate::quote_char(first))),
        })
    }

    fn word(&mut self, skipped: usize) -> &'s str {
        let rest = self.rest[skipped..].trim_start_matches(is_in_word);
        self.take(self.rest.len() - rest.len())
    }

    fn number(&mut self) -> Result<Token<'s>, String> {
        let bytes = self.rest.as_bytes();
        let goes_on = |at: &usize| match bytes[*at] {
            b'+' | b'-' => matches!(bytes[at - 1], b'e' | b'E'),
            byte => byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_'),
        };
        let text = self.take(1 + (1..bytes.len()).take_while(goes_on).count());
        let plain = text.replace('_', "");
        let is_float = plain.contains(['.', 'e', 'E']) && !plain.contains(['x', 'X']);
        let read = match is_float {
            true => plain.parse().ok().filter(|float: &f64| float.is_finite()).map(Token::Float),
            false => integer(&plain).map(Token::Int),
        };
        read.ok_or_else(|| match text.starts_with('-') && !text.contains(char::is_numeric) {
            true => format!(
                "bad number syntax: {text:?}; a trim marker needs a space beside it, and a key with `-` needs \
                 `index . \"a-b\"`"
            ),
            false => format!("bad number syntax: {text:?}"),
        })
    }

    /// Takes a string with Go's escapes.
    fn quoted(&mut self, quote: char) -> Result<Vec<u8>, String> {
        let mut letters = self.rest[1..].chars();
        let mut bytes = Vec::new();
        loop {
            match letters.next() {
                None | Some('\n') => return Err("unterminated quoted string".to_owned()),
                Some('\\') => escape(&mut letters, quote, &mut bytes)
                    .ok_or("invalid escape in a string; write `\\\\` for a backslash")?,
                Some(letter) if letter == quote => break,
                Some(letter) => bytes.extend(letter.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        self.take(self.rest.len() - letters.as_str().len());
        Ok(bytes)
    }
}

fn is_in_word(letter: char) -> bool {
    letter == '_' || letter.is_alphanumeric()
}

/// An integer with Go's prefixes for the base.
pub(super) fn integer(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (base, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, digits),
        _ => (10, digits),
    };
    let number = i128::from(u64::from_str_radix(digits, base).ok()?);
    (if text.starts_with('-') { -number } else { number }).try_into().ok()
}

/// Appends what follows a backslash.
fn escape(letters: &mut std::str::Chars<'_>, quote: char, bytes: &mut Vec<u8>) -> Option<()> {
    let first = letters.next()?;
    let mut digits = |start: u32, count: usize, base: u32| {
        (0..count).try_fold(start, |sum, _| Some(sum * base + letters.next()?.to_digit(base)?))
    };
    match first {
        'x' => bytes.push(digits(0, 2, 16)?.try_into().ok()?),
        '0'..='7' => bytes.push(digits(first.to_digit(8)?, 2, 8)?.try_into().ok()?),
        'u' | 'U' => {
            let letter = char::from_u32(digits(0, if first == 'u' { 4 } else { 8 }, 16)?)?;
            bytes.extend(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        _ if first == quote => bytes.push(quote as u8),
        _ => bytes.push(b"\x07\x08\x0c\n\r\t\x0b\\"["abfnrtv\\".find(first)?]),
    }
    Some(())
}
