//! Texts with expressions in `${…}`, as in the templates of Consul's prepared queries.
//!
//! | expression | example |
//! |---|---|
//! | a variable, a call | `name.full`, `match(1)` |
//! | a text, which may contain `${…}`; an integer; a boolean | `"v-${name.suffix}"`, `2`, `true` |
//! | `!`, `==`, `!=`, `&&`, `\|\|`, parentheses, a condition | `match(1) == "" ? "any" : match(1)` |
//!
//! `$${` stands for `${`. Both branches of a condition are evaluated, so one evaluation finds all errors.
//!
//! Source: HashiCorp's interpolation language (HIL), without arithmetic, lists and maps.

use crate::quote;

/// The deepest nesting of expressions.
const MAX_DEPTH: usize = 32;

/// The most bytes that interpolation may make of a text.
pub const MAX_BYTES: usize = 64 << 10;

/// The variables and functions of a text.
pub trait Scope {
    /// The value of a variable; `None` if it does not exist.
    fn variable(&self, name: &str) -> Option<&str>;

    /// The result of a function of an integer; `None` if it does not exist.
    fn call(&self, name: &str, argument: i64) -> Option<&str>;
}

/// Why a text cannot be interpolated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InterpolationError {
    /// The syntax is invalid at this character, counted from 1.
    #[error("parse error at 1:{0}: {1}")]
    Syntax(usize, String),
    /// The expression at this character has no value.
    #[error("1:{0}: {1}")]
    Evaluation(usize, String),
}

type Parsed<T> = Result<T, InterpolationError>;

/// Replaces the expressions in a text with their values.
pub fn interpolate(text: &str, scope: &dyn Scope) -> Result<String, InterpolationError> {
    Reader { all: text, rest: text, scope, depth: 0 }.text(false)
}

/// Evaluates while it parses. All values are texts, which are converted where they are used.
struct Reader<'t> {
    all: &'t str,
    rest: &'t str,
    scope: &'t dyn Scope,
    depth: usize,
}

impl<'t> Reader<'t> {
    /// Reads up to the end, or if `is_quoted` up to and including the closing quote.
    fn text(&mut self, is_quoted: bool) -> Parsed<String> {
        let mut out = String::new();
        loop {
            let start = self.rest;
            if self.skips("$${") {
                out.push_str("${");
            } else if self.skips("${") {
                out.push_str(&self.expression()?);
                self.expect("}")?;
                if out.len() > MAX_BYTES {
                    let why = format!("the result is longer than {MAX_BYTES} bytes");
                    return Err(self.failure(start, why));
                }
            } else {
                match (self.next(), is_quoted) {
                    (None, false) | (Some('"'), true) => return Ok(out),
                    (None, true) => return Err(self.expected("closing quote")),
                    (Some('\\'), true) => match self.next() {
                        Some('n') => out.push('\n'),
                        Some(c @ ('"' | '\\')) => out.push(c),
                        _ => return Err(self.expected("an escape sequence")),
                    },
                    (Some(c), _) => out.push(c),
                }
            }
        }
    }

    fn expression(&mut self) -> Parsed<String> {
        let start = self.rest;
        let value = self.nested(|reader| reader.any_of("||"))?;
        if !self.takes("?") {
            return Ok(value);
        }
        let holds = self.boolean(start, &value)?;
        let then = self.nested(Reader::expression)?;
        self.expect(":")?;
        let otherwise = self.nested(Reader::expression)?;
        Ok(if holds { then } else { otherwise })
    }

    /// Operands joined by `||`, or by `&&`, which binds more tightly.
    fn any_of(&mut self, operator: &str) -> Parsed<String> {
        let is_or = operator == "||";
        let operand = |it: &mut Self| if is_or { it.any_of("&&") } else { it.comparison() };
        let start = self.rest;
        let mut value = operand(self)?;
        while self.takes(operator) {
            let other = operand(self)?;
            let one = self.boolean(start, &value)?;
            let other = self.boolean(start, &other)?;
            value = (if is_or { one || other } else { one && other }).to_string();
        }
        Ok(value)
    }

    fn comparison(&mut self) -> Parsed<String> {
        let mut value = self.term()?;
        loop {
            let wants_equal = self.takes("==");
            if !wants_equal && !self.takes("!=") {
                return Ok(value);
            }
            value = ((value == self.term()?) == wants_equal).to_string();
        }
    }

    fn term(&mut self) -> Parsed<String> {
        self.rest = self.rest.trim_start();
        let start = self.rest;
        if self.takes("!") {
            let value = self.nested(Reader::term)?;
            return Ok((!self.boolean(start, &value)?).to_string());
        }
        if self.takes("(") {
            let value = self.expression()?;
            return self.expect(")").map(|()| value);
        }
        if self.takes("\"") {
            return self.text(true);
        }
        let is_word = |c: char| c.is_alphanumeric() || "_-.".contains(c);
        let (word, rest) = start.split_at(start.find(|c| !is_word(c)).unwrap_or(start.len()));
        if word.is_empty() {
            return Err(self.expected("expression"));
        }
        self.rest = rest;
        if word.parse::<i64>().is_ok() || word == "true" || word == "false" {
            return Ok(word.to_owned());
        }
        if self.takes("(") {
            return self.call(start, word);
        }
        let unknown = || self.failure(start, format!("unknown variable accessed: {word}"));
        self.scope.variable(word).map(str::to_owned).ok_or_else(unknown)
    }

    fn call(&mut self, start: &str, name: &str) -> Parsed<String> {
        let argument = self.expression()?;
        self.expect(")")?;
        let Ok(number) = argument.parse() else {
            return Err(self.failure(start, format!("{name}: {} is no integer", quote(&argument))));
        };
        let unknown = || self.failure(start, format!("unknown function called: {name}"));
        self.scope.call(name, number).map(str::to_owned).ok_or_else(unknown)
    }

    fn nested(&mut self, read: impl FnOnce(&mut Self) -> Parsed<String>) -> Parsed<String> {
        if self.depth == MAX_DEPTH {
            let why = format!("expressions are nested deeper than {MAX_DEPTH}");
            return Err(InterpolationError::Syntax(self.column(self.rest), why));
        }
        self.depth += 1;
        let value = read(self);
        self.depth -= 1;
        value
    }

    fn boolean(&self, start: &str, value: &str) -> Parsed<bool> {
        let wrong = |_| self.failure(start, format!("{} is no boolean", quote(value)));
        crate::number::parse_bool(value).map_err(wrong)
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn skips(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn takes(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.skips(token)
    }

    fn expect(&mut self, token: &str) -> Parsed<()> {
        if self.takes(token) { Ok(()) } else { Err(self.expected(&quote(token))) }
    }

    fn expected(&self, what: &str) -> InterpolationError {
        let next = self.rest.chars().next();
        let found = next.map_or("end of string".to_owned(), |c| quote(&c.to_string()));
        let why = format!("expected {what} but found {found}");
        InterpolationError::Syntax(self.column(self.rest), why)
    }

    fn failure(&self, start: &str, why: String) -> InterpolationError {
        InterpolationError::Evaluation(self.column(start), why)
    }

    fn column(&self, rest: &str) -> usize {
        self.all[..self.all.len() - rest.len()].chars().count() + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Names;

    impl Scope for Names {
        fn variable(&self, name: &str) -> Option<&str> {
            (name == "name.full").then_some("geo-db")
        }

        fn call(&self, name: &str, argument: i64) -> Option<&str> {
            (name == "match").then_some(if argument == 1 { "db" } else { "" })
        }
    }

    #[track_caller]
    fn check(text: &str, expected: Result<&str, &str>) {
        let result = interpolate(text, &Names).map_err(|error| error.to_string());
        assert_eq!(result.as_deref().map_err(String::as_str), expected, "{text}");
    }

    #[test]
    fn expressions_are_replaced_with_their_values() {
        check("", Ok(""));
        check(r#"a$b "\ }"#, Ok(r#"a$b "\ }"#));
        check("ä-${ name.full }-${match(1)}${match(-1)}", Ok("ä-geo-db-db"));
        check("$${name.full}", Ok("${name.full}"));
        check(r#"${match(2) == "" ? "x-${match("1")}\"" : match(2)}"#, Ok("x-db\""));
        check(r#"${!(match(1) != "db") && false || 1 == 2 ? 1 : true ? 2 : 3}"#, Ok("2"));
    }

    #[test]
    fn errors_name_their_position() {
        check("${name.full", Err(r#"parse error at 1:12: expected "}" but found end of string"#));
        check("${}", Err(r#"parse error at 1:3: expected expression but found "}""#));
        check("${\"a", Err("parse error at 1:5: expected closing quote but found end of string"));
        check("ä${nope}", Err("1:4: unknown variable accessed: nope"));
        check("${true ? 1 : lower(1)}", Err("1:14: unknown function called: lower"));
        check("${match(name.full)}", Err(r#"1:3: match: "geo-db" is no integer"#));
        check("${name.full ? 1 : 2}", Err(r#"1:3: "geo-db" is no boolean"#));
    }

    #[test]
    fn depth_and_length_are_limited() {
        for opening in ["(", "!", "\"${", "true?", "match("] {
            let error = interpolate(&format!("${{{}", opening.repeat(100_000)), &Names);
            assert!(error.expect_err("too deep").to_string().contains("nested deeper"));
        }
        let error = interpolate(&"${name.full}".repeat(20_000), &Names).expect_err("too long");
        assert!(error.to_string().contains("longer than"));
    }
}
