//! Parses configuration files in HCL version 1 and in JSON, with the position of each value.
//!
//! Version 1 differs from version 2: newlines are whitespace, keys may be quoted, blocks may be in
//! objects, commas between members are optional, and there is no interpolation. The labels of a
//! block become nested objects: `service "web" {…}` is `service = { web = {…} }`.
//!
//! Source: the grammar in HCL's own documentation of version 1 ("HCL syntax", "JSON syntax") and
//! the configuration files in Consul's documentation.

use crate::tree::{DEPTH, Member, Place, SyntaxError, Tree, VALUES, Value};

mod lexer;

use lexer::{Lexer, Token};

/// Parses an HCL file. If it starts with `{`, it is parsed as JSON, as HCL does.
pub fn parse(text: &str) -> Result<Tree, SyntaxError> {
    if text.trim_start().starts_with('{') {
        return parse_json(text);
    }
    let mut parser = Parser::new(text, Language::Hcl)?;
    let place = parser.place;
    let members = parser.members(0)?;
    match parser.token {
        Token::End => Ok(Tree { place, value: Value::Object(members) }),
        _ => parser.fail_expecting("a key"),
    }
}

/// Parses a JSON file.
pub fn parse_json(text: &str) -> Result<Tree, SyntaxError> {
    let mut parser = Parser::new(text, Language::Json)?;
    if parser.token == Token::End {
        return parser.fail_expecting("a value");
    }
    let tree = parser.value(0)?;
    match parser.token {
        Token::End => Ok(tree),
        _ => parser.fail_expecting("the end of the file"),
    }
}

/// How a file is written, where its tree does not show that and its author may have meant something else.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notation {
    /// The first comment that hides what an editor shows as further lines. [`OVERLONG_COMMENT`] explains it to the user.
    pub overlong_comment: Option<Place>,
    /// The numbers that are written like `0660`. The tree holds them in decimal.
    pub octal_numbers: Vec<Place>,
}

/// The warning about [`Notation::overlong_comment`].
pub const OVERLONG_COMMENT: &str = "this comment hides the lines after it, because it ends with a carriage return (CR) \
                                    or a similar character; save the text with LF or CRLF line ends";

/// The notation of a text that [`parse`] accepts. JSON has neither comments nor octal numbers.
pub fn notation(text: &str) -> Notation {
    let mut lexer = Lexer::new(text, false);
    while lexer.next().is_ok_and(|(token, _)| token != Token::End) {}
    lexer.notation
}

/// Whether an error may quote a word. Anything but a plain name at the start of a line may be a misplaced secret.
fn is_evidently_a_key(word: &str, place: Place) -> bool {
    place.column == 1 && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}

/// The text as a string of an HCL file, in double quotes.
pub fn quote(text: &str) -> String {
    // Quotes after `${` would not end the string.
    crate::quote::quote(text).replace("${", "\\x24{")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Language {
    Hcl,
    Json,
}

/// A parser with one token of lookahead.
struct Parser<'t> {
    lexer: Lexer<'t>,
    language: Language,
    token: Token,
    place: Place,
    values: usize,
}

impl<'t> Parser<'t> {
    fn new(text: &'t str, language: Language) -> Result<Parser<'t>, SyntaxError> {
        let mut lexer = Lexer::new(text, language == Language::Json);
        let (token, place) = lexer.next()?;
        Ok(Parser { lexer, language, token, place, values: 0 })
    }

    /// Returns the current token and reads the next one.
    fn advance(&mut self) -> Result<Token, SyntaxError> {
        let (next, place) = self.lexer.next()?;
        self.place = place;
        Ok(std::mem::replace(&mut self.token, next))
    }

    fn fail_expecting<T>(&self, expected: &str) -> Result<T, SyntaxError> {
        let found = match &self.token {
            Token::Word(word) if is_evidently_a_key(word, self.place) => format!("`{word}`"),
            other => other.to_string(),
        };
        Err(self.error(format!("expected {expected}, found {found}")))
    }

    fn error(&self, why: String) -> SyntaxError {
        SyntaxError { place: self.place, why }
    }

    fn expect(&mut self, token: &Token, expected: &str) -> Result<(), SyntaxError> {
        if self.token == *token {
            return self.advance().map(|_| ());
        }
        self.fail_expecting(expected)
    }

    fn value(&mut self, depth: usize) -> Result<Tree, SyntaxError> {
        self.values += 1;
        if depth > DEPTH {
            return Err(self.error(format!("nested deeper than {DEPTH} levels")));
        }
        if self.values > VALUES {
            return Err(self.error(format!("more than {VALUES} values")));
        }
        let place = self.place;
        let value = match &self.token {
            Token::Open('{') => self.object(depth)?,
            Token::Open(_) => self.list(depth)?,
            Token::Text(_) | Token::Number(_) => match self.advance()? {
                Token::Text(text) => Value::Text(text),
                Token::Number(text) => Value::Number(text),
                _ => unreachable!("the current token was matched above"),
            },
            Token::Word(word) => match (word.as_str(), self.language) {
                ("true", _) => self.word(Value::Bool(true))?,
                ("false", _) => self.word(Value::Bool(false))?,
                ("null", Language::Json) => self.word(Value::Null)?,
                _ => return self.fail_expecting("a value (strings need double quotes)"),
            },
            _ => return self.fail_expecting("a value"),
        };
        Ok(Tree { place, value })
    }

    fn word(&mut self, value: Value) -> Result<Value, SyntaxError> {
        self.advance()?;
        Ok(value)
    }

    fn list(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        self.advance()?;
        let mut items = Vec::new();
        while self.token != Token::Close(']') {
            items.push(self.value(depth + 1)?);
            match self.token {
                Token::Comma => self.comma(']')?,
                Token::Close(']') => {}
                _ => return self.fail_expecting("`,` or `]`"),
            }
        }
        self.advance()?;
        Ok(Value::List(items))
    }

    /// Reads a comma. In JSON, another element must follow before `end`.
    fn comma(&mut self, end: char) -> Result<(), SyntaxError> {
        let place = self.place;
        self.advance()?;
        let why = match self.token {
            _ if self.language == Language::Hcl => return Ok(()),
            Token::Close(c) if c == end => format!("trailing comma before `{end}`; remove it"),
            Token::Comma => "two commas in a row; remove one".to_owned(),
            _ => return Ok(()),
        };
        Err(SyntaxError { place, why })
    }

    fn object(&mut self, depth: usize) -> Result<Value, SyntaxError> {
        self.advance()?;
        let members = match self.language {
            Language::Hcl => self.members(depth)?,
            Language::Json => self.json_members(depth)?,
        };
        self.expect(&Token::Close('}'), "a key or `}`")?;
        Ok(Value::Object(members))
    }

    /// Parses `key = value`, `key {…}` and `key "label" {…}`, each optionally followed by a comma.
    fn members(&mut self, depth: usize) -> Result<Vec<Member>, SyntaxError> {
        let mut members = Vec::new();
        while matches!(self.token, Token::Word(_) | Token::Text(_)) {
            members.push(self.member(depth)?);
            if self.token == Token::Comma {
                self.advance()?;
            }
        }
        Ok(members)
    }

    fn member(&mut self, depth: usize) -> Result<Member, SyntaxError> {
        let place = self.place;
        let key = self.key()?;
        if depth + 1 > DEPTH {
            return Err(self.error(format!("nested deeper than {DEPTH} levels")));
        }
        let tree = match self.token {
            Token::Equals => {
                self.advance()?;
                self.value(depth + 1)?
            }
            Token::Open('{') => self.value(depth + 1)?,
            Token::Word(_) | Token::Text(_) => {
                let labelled = self.member(depth + 1)?;
                Tree { place: labelled.place, value: Value::Object(vec![labelled]) }
            }
            _ if is_evidently_a_key(&key, place) => {
                return self.fail_expecting(&format!("`=` or `{{` after {key:?}"));
            }
            _ => return self.fail_expecting(&format!("`=` or `{{` after the key at {place}")),
        };
        Ok(Member { key, place, tree })
    }

    fn key(&mut self) -> Result<String, SyntaxError> {
        match self.advance()? {
            Token::Word(key) | Token::Text(key) => Ok(key),
            _ => unreachable!("a member begins with a key"),
        }
    }

    fn json_members(&mut self, depth: usize) -> Result<Vec<Member>, SyntaxError> {
        let mut members = Vec::new();
        while self.token != Token::Close('}') {
            let place = self.place;
            let Token::Text(_) = self.token else {
                return self.fail_expecting("a key in double quotes");
            };
            let key = self.key()?;
            self.expect(&Token::Colon, "`:` after a key")?;
            let tree = self.value(depth + 1)?;
            members.push(Member { key, place, tree });
            match self.token {
                Token::Comma => self.comma('}')?,
                Token::Close('}') => {}
                _ => return self.fail_expecting("`,` or `}`"),
            }
        }
        Ok(members)
    }
}

#[cfg(test)]
mod tests;
