//! The functions that a template can call, by the program that it was written for.

mod builtin;
pub(super) mod consul;
mod marathon;
mod sprig;
mod sprig_text;
mod text;

use super::value::Map;
use super::{CallError, Execution, Key, Value};
use algorithms::spelling;
use std::rc::Rc;

/// The program that a template was written for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// consul-template.
    ConsulTemplate,
    /// nixy.
    Nixy,
    /// bamboo.
    Bamboo,
    /// go-sockaddr, for addresses in the configuration. It is no syntax of a sink.
    Sockaddr,
}

/// A function or method.
pub struct Function {
    /// Its name in templates.
    pub name: &'static str,
    /// The least and the most arguments, without the struct of a method.
    counts: (usize, usize),
    pub(super) body: Body,
}

type Made = Result<Value, String>;

pub(super) type Run = fn(&mut Execution<'_>, Arguments<'_>) -> Made;

#[derive(Clone, Copy)]
pub(super) enum Body {
    /// It reads its arguments and makes a new value; both are counted against the limits.
    Compute(Run),
    /// It returns an existing or small value in about constant time.
    Lookup(Run),
    /// The host executes it.
    Host,
    /// It returns the first argument with this truth without evaluating the others, or else the last one.
    Until(bool),
}

/// The arguments of a call; there are as many as the function accepts.
#[derive(Clone, Copy)]
pub struct Arguments<'a>(pub &'a [Value]);

/// In place of the most arguments.
const ANY: usize = usize::MAX;

/// Functions of consul-template that need what rutter does not have, with the alternative.
const ABSENT: &[(&[&str], &str)] = &[
    (
        &["secret", "secrets", "pkiCert"],
        "it needs Vault; let Vault Agent write a file, and read that with `file`",
    ),
    (
        &[
            "nomadService",
            "nomadServices",
            "nomadVar",
            "nomadVarExists",
            "nomadVarList",
            "nomadVarListSafe",
        ],
        "it needs Nomad; use `service`, `services` or `key`",
    ),
    (&["peerings", "partitions", "exportedServices"], "there are no peerings and no partitions"),
    (
        &["plugin"],
        "templates run no programs; let the program write a key or a file, and read that",
    ),
    (&["writeToFile"], "a template writes one file; add a sink for the other one"),
    (&["sockaddr"], "use `(node).Node.Address` for the address of this node"),
    (
        &["spew_dump", "spew_printf", "spew_sdump", "spew_sprintf"],
        "use `toJSONPretty` to see a value",
    ),
];

const SOCKADDR: &[Function] = &[
    Function::of_host("GetAllInterfaces", 0, 0),
    Function::of_host("GetDefaultInterfaces", 0, 0),
    Function::of_host("GetPrivateInterfaces", 0, 0),
    Function::of_host("GetPublicInterfaces", 0, 0),
    Function::of_host("GetPrivateIP", 0, 0),
    Function::of_host("GetPrivateIPs", 0, 0),
    Function::of_host("GetPublicIP", 0, 0),
    Function::of_host("GetPublicIPs", 0, 0),
    Function::of_host("GetInterfaceIP", 1, 1),
    Function::of_host("GetInterfaceIPs", 1, 1),
    Function::of_host("trimSpace", 1, 1),
    Function::of_host("attr", 2, 2),
    Function::of_host("limit", 2, 2),
    Function::of_host("offset", 2, 2),
    Function::of_host("sort", 2, 2),
    Function::of_host("unique", 2, 2),
    Function::of_host("exclude", 3, 3),
    Function::of_host("include", 3, 3),
    Function::of_host("join", 3, 3),
    Function::of_host("math", 3, 3),
];

impl Dialect {
    /// All of them.
    pub const ALL: [Dialect; 3] = [Dialect::ConsulTemplate, Dialect::Nixy, Dialect::Bamboo];

    /// The name of the program.
    pub fn name(self) -> &'static str {
        match self {
            Dialect::ConsulTemplate => "consul-template",
            Dialect::Nixy => "nixy",
            Dialect::Bamboo => "bamboo",
            Dialect::Sockaddr => "sockaddr",
        }
    }

    /// The functions of the program itself, without those of Go and of sprig.
    pub fn own_functions(self) -> impl Iterator<Item = &'static Function> {
        let tables: [&[Function]; 2] = match self {
            Dialect::ConsulTemplate => [consul::FUNCTIONS, text::FUNCTIONS],
            Dialect::Nixy => [marathon::NIXY, &[]],
            Dialect::Bamboo => [marathon::BAMBOO, &[]],
            Dialect::Sockaddr => [SOCKADDR, &[]],
        };
        tables.into_iter().flatten()
    }

    /// The functions of sprig that templates can use.
    pub fn sprig_functions() -> impl Iterator<Item = &'static Function> {
        sprig::FUNCTIONS.iter().chain(sprig_text::FUNCTIONS)
    }

    /// The function of this name; the error has a hint. The prefix `sprig_` is only needed if the program has a
    /// function with the rest of the name.
    pub(super) fn function(self, name: &str) -> Result<&'static Function, String> {
        let all =
            || self.own_functions().chain(builtin::FUNCTIONS).chain(Dialect::sprig_functions());
        let found = match name.strip_prefix("sprig_") {
            // `mustAppend` differs from `append` only by how it fails.
            Some(bare) => Dialect::sprig_functions().find(|one| {
                one.name == bare
                    || bare
                        .strip_prefix("must")
                        .is_some_and(|rest| one.name.eq_ignore_ascii_case(rest))
            }),
            None => all().find(|one| one.name == name),
        };
        found.ok_or_else(|| {
            if let Some((_, why)) = ABSENT.iter().find(|(names, _)| names.contains(&name)) {
                return format!("function {name:?} is not supported: {why}");
            }
            let has_it = |other: &Dialect| other.own_functions().any(|one| one.name == name);
            let nearest = spelling::nearest(name, all().map(|one| one.name));
            let hint = match (Dialect::ALL.into_iter().find(has_it), nearest) {
                (Some(other), _) => format!("it belongs to the syntax {:?}, and this is {:?}", other.name(), self.name()),
                (_, Some(nearest)) if !name.starts_with("sprig_") => format!("did you mean {nearest:?}?"),
                _ => "the manual lists the functions; a variable begins with `$`, and a field with `.`".to_owned(),
            };
            format!("function {name:?} not defined; {hint}")
        })
    }
}

impl Function {
    /// A function that the [`Host`](super::Host) executes.
    pub const fn of_host(name: &'static str, least: usize, most: usize) -> Function {
        Function { name, counts: (least, most), body: Body::Host }
    }

    pub(super) const fn new(name: &'static str, least: usize, most: usize, run: Run) -> Function {
        Function { name, counts: (least, most), body: Body::Compute(run) }
    }

    const fn lookup(name: &'static str, least: usize, most: usize, run: Run) -> Function {
        Function { name, counts: (least, most), body: Body::Lookup(run) }
    }

    /// Whether the [`Host`](super::Host) executes it.
    pub fn is_of_host(&self) -> bool {
        matches!(self.body, Body::Host)
    }

    /// An error unless it accepts this many arguments.
    pub fn check_count(&self, count: usize) -> Result<(), CallError> {
        let expected = match self.counts {
            (least, most) if (least..=most).contains(&count) => return Ok(()),
            (least, ANY) => format!("at least {least}"),
            (least, most) if least == most => least.to_string(),
            (least, most) => format!("{least} to {most}"),
        };
        Err(CallError::Count { function: self.name, expected, given: count })
    }
}

impl<'a> Arguments<'a> {
    fn wrong<T, E: From<CallError>>(self, at: usize, expected: &'static str) -> Result<T, E> {
        let found = match &self.0[at] {
            Value::Nil => "it has no value".to_owned(),
            Value::Bytes(_) => "it is not UTF-8".to_owned(),
            other => format!("it is of type {}", other.kind()),
        };
        Err(CallError::Argument { position: at + 1, expected, found }.into())
    }

    /// The string at this position.
    pub fn text(self, at: usize) -> Result<&'a str, CallError> {
        if let Value::Text(text) = &self.0[at] { Ok(text) } else { self.wrong(at, "a string") }
    }

    /// The bytes of the string at this position.
    pub fn bytes(self, at: usize) -> Result<&'a [u8], CallError> {
        self.0[at].as_bytes().map_or_else(|| self.wrong(at, "a string"), Ok)
    }

    /// All arguments, which must be strings, with this text between them.
    pub fn joined(self, separator: &str) -> Result<String, CallError> {
        let texts: Result<Vec<&str>, _> = (0..self.0.len()).map(|at| self.text(at)).collect();
        Ok(texts?.join(separator))
    }

    fn int(self, at: usize) -> Result<i64, String> {
        if let Value::Int(number) = self.0[at] { Ok(number) } else { self.wrong(at, "an integer") }
    }

    fn count(self, at: usize) -> Result<usize, String> {
        usize::try_from(self.int(at)?)
            .map_err(|_| format!("argument {} must not be negative", at + 1))
    }

    fn key(self, at: usize) -> Result<Key, String> {
        match &self.0[at] {
            Value::Text(text) => Ok(Key::Text(text.clone())),
            Value::Int(number) => Ok(Key::Int(*number)),
            _ => self.wrong(at, "a key"),
        }
    }

    fn list(self, at: usize) -> Result<&'a [Value], String> {
        match &self.0[at] {
            Value::List(list) => Ok(&list.items),
            Value::Nil => Ok(&[]),
            _ => self.wrong(at, "a list"),
        }
    }

    fn map(self, at: usize) -> Result<&'a Rc<Map>, String> {
        if let Value::Map(map) = &self.0[at] { Ok(map) } else { self.wrong(at, "a map") }
    }
}
