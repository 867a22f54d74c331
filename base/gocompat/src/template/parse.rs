//! Builds the tree of a template. As in Go, unknown functions and variables are errors here, and wrong arguments only
//! when the call is executed.

use super::lexer::{self, Located, Token};
use super::{Dialect, Function, Options, TemplateError};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The longest template, in bytes.
pub const MAX_SOURCE_BYTES: usize = 4 << 20;

/// The deepest nesting of blocks and parentheses.
const MAX_NESTING: usize = 64;

/// The most variables in scope.
const MAX_VARIABLES: usize = 4096;

/// A parsed template.
pub struct Template {
    pub(super) body: Vec<Node>,
    pub(super) defined: BTreeMap<String, Vec<Node>>,
    pub(super) dialect: Dialect,
    pub(super) is_strict: bool,
}

pub(super) enum Node {
    Text(u32, Box<str>),
    Action(Pipeline),
    /// `if` or `with`, each `else if` or `else with`, and the last `else`.
    Branch(Vec<Arm>, Vec<Node>),
    /// `range` with its `else`.
    Range(Box<Arm>, Vec<Node>),
    /// `template`; a pipeline without commands passes no value.
    Call(String, Pipeline),
    Break,
    Continue,
}

pub(super) struct Arm {
    pub sets_dot: bool,
    pub pipeline: Pipeline,
    pub body: Vec<Node>,
}

pub(super) struct Pipeline {
    pub line: u32,
    /// The positions of the variables that get the result, among those of the template.
    pub variables: Vec<usize>,
    /// The first operand of each is called with the others.
    pub commands: Vec<Vec<Operand>>,
}

pub(super) struct Operand {
    pub term: Term,
    pub fields: Vec<Arc<str>>,
}

pub(super) enum Term {
    Dot,
    Nil,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(Arc<str>),
    Bytes(Arc<[u8]>),
    Variable(usize),
    Function(&'static Function),
    Group(Pipeline),
}

/// What ended a list of nodes.
#[derive(PartialEq)]
enum Ending {
    End,
    Else,
    Nothing,
}

struct Parser<'s> {
    tokens: std::iter::Peekable<std::vec::IntoIter<Located<'s>>>,
    line: u32,
    dialect: Dialect,
    defined: BTreeMap<String, Vec<Node>>,
    variables: Vec<&'s str>,
    nesting: usize,
    is_in_range: bool,
}

type Parsed<T> = Result<T, TemplateError>;

impl Template {
    /// Parses a template. The error is the first one.
    pub fn parse(source: &str, options: &Options<'_>) -> Parsed<Template> {
        if source.len() > MAX_SOURCE_BYTES {
            let what = format!("the template is longer than {} MiB", MAX_SOURCE_BYTES >> 20);
            return Err(TemplateError { line: 1, what });
        }
        let mut parser = Parser {
            tokens: lexer::tokens(source, options)?.into_iter().peekable(),
            line: 1,
            dialect: options.dialect,
            defined: BTreeMap::new(),
            variables: vec!["$"],
            nesting: 0,
            is_in_range: false,
        };
        match parser.nodes()? {
            (body, Ending::Nothing) => {
                let dialect = options.dialect;
                let is_strict = options.is_strict;
                Ok(Template { body, defined: parser.defined, dialect, is_strict })
            }
            (_, Ending::End) => parser.error("unexpected `end`: no block is open"),
            (_, Ending::Else) => parser.error("unexpected `else`: no block is open"),
        }
    }
}

impl<'s> Parser<'s> {
    fn error<T>(&self, what: impl Into<String>) -> Parsed<T> {
        Err(TemplateError { line: self.line, what: what.into() })
    }

    fn peek(&mut self) -> Option<&Token<'s>> {
        self.tokens.peek().map(|next| &next.token)
    }

    fn next(&mut self) -> Option<Token<'s>> {
        let next = self.tokens.next()?;
        self.line = next.line;
        Some(next.token)
    }

    fn skip_if(&mut self, token: &Token<'_>) -> bool {
        self.peek() == Some(token) && self.next().is_some()
    }

    fn close(&mut self, of: &str) -> Parsed<()> {
        match self.skip_if(&Token::Close) {
            true => Ok(()),
            false => self.error(format!("unexpected text after `{of}`")),
        }
    }

    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.nesting == MAX_NESTING {
            return self.error(format!("more than {MAX_NESTING} levels of nesting"));
        }
        self.nesting += 1;
        let parsed = parse(self);
        self.nesting -= 1;
        parsed
    }

    /// Parses up to an `end`, the word `else`, or the end of the template.
    fn nodes(&mut self) -> Parsed<(Vec<Node>, Ending)> {
        let mut nodes = Vec::new();
        loop {
            let word = match self.peek() {
                None => return Ok((nodes, Ending::Nothing)),
                Some(&Token::Text(text)) => {
                    self.next();
                    nodes.push(Node::Text(self.line, text.into()));
                    continue;
                }
                Some(&Token::Word(
                    word @ ("end" | "else" | "if" | "with" | "range" | "define" | "block"
                    | "template" | "break" | "continue"),
                )) => word,
                Some(_) => {
                    nodes.push(Node::Action(self.pipeline(1, &Token::Close)?));
                    continue;
                }
            };
            self.next();
            match word {
                "end" => return self.close(word).map(|()| (nodes, Ending::End)),
                "else" => return Ok((nodes, Ending::Else)),
                _ => nodes.extend(self.control(word)?),
            }
        }
    }

    fn control(&mut self, word: &'s str) -> Parsed<Option<Node>> {
        let scope = self.variables.len();
        let node = match word {
            "if" | "with" => self.nested(|parser| parser.branch(word))?,
            "range" => self.nested(Self::range)?,
            "break" | "continue" if !self.is_in_range => {
                return self.error(format!("`{word}` outside of `range`"));
            }
            "break" => self.close(word).map(|()| Node::Break)?,
            "continue" => self.close(word).map(|()| Node::Continue)?,
            _ => return self.named(word),
        };
        self.variables.truncate(scope);
        Ok(Some(node))
    }

    /// The body of a block that began in this line, and whether `else` follows.
    fn body(&mut self, word: &str, line: u32) -> Parsed<(Vec<Node>, bool)> {
        match self.nodes()? {
            (_, Ending::Nothing) => {
                Err(TemplateError { line, what: format!("this `{word}` has no `end`") })
            }
            (nodes, ending) => Ok((nodes, ending == Ending::Else)),
        }
    }

    /// The last body of a block.
    fn last_body(&mut self, word: &str, line: u32) -> Parsed<Vec<Node>> {
        match self.body(word, line)? {
            (nodes, false) => Ok(nodes),
            _ => self
                .error(format!("unexpected `else`: the `{word}` of line {line} needs its `end`")),
        }
    }

    fn branch(&mut self, word: &'s str) -> Parsed<Node> {
        let line = self.line;
        let mut arms = Vec::new();
        loop {
            let pipeline = self.pipeline(1, &Token::Close)?;
            let scope = self.variables.len();
            let (body, has_else) = self.body(word, line)?;
            self.variables.truncate(scope);
            arms.push(Arm { sets_dot: word == "with", pipeline, body });
            if !has_else {
                return Ok(Node::Branch(arms, Vec::new()));
            }
            if !self.skip_if(&Token::Word(word)) {
                self.close("else")?;
                return Ok(Node::Branch(arms, self.last_body(word, line)?));
            }
        }
    }

    fn range(&mut self) -> Parsed<Node> {
        let line = self.line;
        let pipeline = self.pipeline(2, &Token::Close)?;
        let scope = self.variables.len();
        let was_in_range = std::mem::replace(&mut self.is_in_range, true);
        let (body, has_else) = self.body("range", line)?;
        self.is_in_range = was_in_range;
        self.variables.truncate(scope);
        let otherwise = match has_else {
            true => self.close("else").and_then(|()| self.last_body("range", line))?,
            false => Vec::new(),
        };
        Ok(Node::Range(Box::new(Arm { sets_dot: true, pipeline, body }), otherwise))
    }

    /// `define`, `block` or `template`.
    fn named(&mut self, word: &str) -> Parsed<Option<Node>> {
        let Some(Token::Quoted(name)) = self.next() else {
            return self.error(format!("`{word}` needs a name in double quotes"));
        };
        let name = String::from_utf8_lossy(&name).into_owned();
        let line = self.line;
        if word == "define" && self.nesting > 0 {
            return self.error("`define` is only allowed outside of all blocks");
        }
        let pipeline = match word == "define" || self.peek() == Some(&Token::Close) {
            true => {
                self.close(word)?;
                Pipeline { line, variables: Vec::new(), commands: Vec::new() }
            }
            false => self.pipeline(1, &Token::Close)?,
        };
        if word != "template" {
            let variables = std::mem::replace(&mut self.variables, vec!["$"]);
            let was_in_range = std::mem::take(&mut self.is_in_range);
            let body = self.nested(|parser| parser.last_body(word, line))?;
            self.variables = variables;
            self.is_in_range = was_in_range;
            match self.defined.get(&name) {
                Some(known) if !is_blank(known) && !is_blank(&body) => {
                    let what = format!("multiple definition of template {name:?}");
                    return Err(TemplateError { line, what });
                }
                Some(known) if !is_blank(known) => {}
                _ => drop(self.defined.insert(name.clone(), body)),
            }
        }
        Ok((word != "define").then_some(Node::Call(name, pipeline)))
    }

    /// Parses a pipeline that sets at most this many variables, and the token that ends it.
    fn pipeline(&mut self, most: usize, end: &Token<'_>) -> Parsed<Pipeline> {
        let line = self.tokens.peek().map_or(self.line, |next| next.line);
        let mut names = Vec::new();
        let mut first = None;
        let mut declares = false;
        while let Some(&Token::Variable(name)) = self.peek() {
            self.next();
            declares = self.skip_if(&Token::Declare);
            if declares || self.skip_if(&Token::Sign('=')) {
                names.push(name);
                break;
            } else if names.len() + 1 < most && self.skip_if(&Token::Sign(',')) {
                names.push(name);
            } else if names.is_empty() {
                first = Some(Token::Variable(name));
                break;
            } else {
                return self.error("the variables need `:=` after them");
            }
        }
        let mut commands = vec![self.command(first)?];
        while self.skip_if(&Token::Sign('|')) && self.peek() != Some(end) {
            commands.push(self.command(None)?);
        }
        if !self.skip_if(end) {
            return self.error("the parentheses do not match");
        }
        // They are visible only now, so that `$a := add $a 1` reads the earlier one.
        if declares {
            self.variables.extend(&names);
        }
        if self.variables.len() > MAX_VARIABLES {
            return self.error(format!("more than {MAX_VARIABLES} variables"));
        }
        let variables = names.iter().map(|name| self.variable(name)).collect::<Parsed<_>>()?;
        Ok(Pipeline { line, variables, commands })
    }

    fn variable(&self, name: &str) -> Parsed<usize> {
        match self.variables.iter().rposition(|known| *known == name) {
            Some(position) => Ok(position),
            None => self.error(format!("undefined variable {name:?}; declare it with `:=`")),
        }
    }

    fn command(&mut self, first: Option<Token<'s>>) -> Parsed<Vec<Operand>> {
        let mut operands = Vec::new();
        if let Some(token) = first {
            operands.push(self.operand(token)?);
        }
        let is_operand =
            |next: &Located<'_>| !matches!(next.token, Token::Close | Token::Sign('|' | ')'));
        while let Some(next) = self.tokens.next_if(is_operand) {
            self.line = next.line;
            let is_sign = matches!(next.token, Token::Sign(',' | '=') | Token::Declare);
            if !operands.is_empty() && !next.is_spaced && !is_sign {
                return self.error(match next.token {
                    Token::Sign('(') => "unexpected `(`; arguments follow after a space, as in `key \"a\"`",
                    _ => "two operands need a space between them; a key with `-` needs `index . \"a-b\"`",
                });
            }
            operands.push(self.operand(next.token)?);
        }
        if operands.is_empty() { self.error("missing value for command") } else { Ok(operands) }
    }

    fn operand(&mut self, token: Token<'s>) -> Parsed<Operand> {
        let mut fields = Vec::new();
        let term = match token {
            Token::Dot => Term::Dot,
            Token::Field(name) => {
                fields.push(name.into());
                Term::Dot
            }
            Token::Variable(name) => Term::Variable(self.variable(name)?),
            Token::Int(number) => Term::Int(number),
            Token::Float(number) => Term::Float(number),
            Token::Quoted(bytes) => match std::str::from_utf8(&bytes) {
                Ok(text) => Term::Text(text.into()),
                Err(_) => Term::Bytes(bytes),
            },
            Token::Word("nil") => Term::Nil,
            Token::Word(word @ ("true" | "false")) => Term::Bool(word == "true"),
            Token::Word(name) => {
                Term::Function(self.dialect.function(name).or_else(|why| self.error(why))?)
            }
            Token::Sign('(') => {
                Term::Group(self.nested(|parser| parser.pipeline(1, &Token::Sign(')')))?)
            }
            Token::Sign(sign) => return self.error(format!("unexpected `{sign}` in an action")),
            Token::Declare | Token::Text(_) | Token::Close => return self.error("unexpected `:=`"),
        };
        while let Some(&Located { token: Token::Field(name), is_spaced: false, .. }) =
            self.tokens.peek()
        {
            self.next();
            fields.push(name.into());
        }
        Ok(Operand { term, fields })
    }
}

fn is_blank(nodes: &[Node]) -> bool {
    nodes.iter().all(|node| matches!(node, Node::Text(_, text) if text.trim().is_empty()))
}
