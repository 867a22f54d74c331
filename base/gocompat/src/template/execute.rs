//! Executes the tree of a template, within limits for its steps, its memory and its depth.

use super::functions::{Arguments, Body};
use super::parse::{Arm, Node, Operand, Pipeline, Term};
use super::print::{self, Buffer};
use super::value::{ELEMENT_BYTES, MAX_DEPTH, Map};
use super::{CallError, Dialect, Function, Key, Template, TemplateError, Value};
use crate::filter::Groups;
use algorithms::spelling;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// The deepest nesting of blocks, parentheses and calls of templates together. It fits a stack of 2 MiB.
const MAX_NESTING: usize = 200;

/// The most regular expressions that stay compiled.
const MAX_PATTERNS: usize = 32;

/// The bytes of arguments that count as one step.
const BYTES_OF_A_STEP: usize = 256;

/// What a template reads from outside.
pub trait Host {
    /// Executes a function or method that was defined by [`Function::of_host`].
    fn call(&mut self, name: &'static str, arguments: Arguments<'_>) -> Result<Value, CallError>;

    /// The time, in nanoseconds since 1970.
    fn now(&mut self) -> i64;
}

/// The limits of an execution, which fails at them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The most steps: one for each action, operand and iteration, and more for large arguments.
    pub steps: usize,
    /// The most bytes of the result and of any one value.
    pub text_bytes: usize,
    /// The most bytes of all values that functions make, including those that are dropped again.
    pub made_bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { steps: 100_000_000, text_bytes: 64 << 20, made_bytes: 1 << 30 }
    }
}

/// A running template, as its functions see it.
pub struct Execution<'e> {
    template: &'e Template,
    pub(super) host: &'e mut dyn Host,
    limits: Limits,
    steps: usize,
    made_bytes: usize,
    nesting: usize,
    line: u32,
    out: Buffer,
    /// The variables of the template that runs now.
    variables: Vec<Value>,
    /// The values of consul-template's `scratch`.
    pub(super) scratch: BTreeMap<Key, Value>,
    /// The maps that were changed. They can form cycles and chains of any length, so they are emptied at the end.
    changed: BTreeMap<*const Map, Rc<Map>>,
    patterns: BTreeMap<String, Rc<Groups>>,
}

#[derive(PartialEq)]
enum Flow {
    Next,
    Break,
    Continue,
}

type Done<T> = Result<T, String>;

impl Template {
    /// The text for this value of the dot.
    pub fn render(
        &self,
        dot: &Value,
        host: &mut dyn Host,
        limits: Limits,
    ) -> Result<Vec<u8>, TemplateError> {
        let mut execution = Execution {
            template: self,
            host,
            limits,
            steps: 0,
            made_bytes: 0,
            nesting: 0,
            line: 1,
            out: Buffer::new(limits.text_bytes),
            variables: vec![dot.clone()],
            scratch: BTreeMap::new(),
            changed: BTreeMap::new(),
            patterns: BTreeMap::new(),
        };
        let done = execution.nodes(&self.body, dot);
        execution.changed.values().for_each(|map| drop(map.entries.take()));
        let line = execution.line;
        done.map(|_| execution.out.bytes).map_err(|what| TemplateError { line, what })
    }
}

impl Execution<'_> {
    /// Counts steps.
    pub(super) fn spend(&mut self, steps: usize) -> Done<()> {
        self.steps = self.steps.saturating_add(steps);
        match self.steps <= self.limits.steps {
            true => Ok(()),
            false => Err(format!("more than {} steps; does a loop not end?", self.limits.steps)),
        }
    }

    /// Counts the bytes of a value before it is made.
    pub(super) fn reserve(&mut self, bytes: usize) -> Done<()> {
        self.made_bytes = self.made_bytes.saturating_add(bytes);
        if bytes > self.limits.text_bytes {
            return Err(format!("a value needs more than {} bytes", self.limits.text_bytes));
        }
        match self.made_bytes <= self.limits.made_bytes {
            true => Ok(()),
            false => Err(format!("all values need more than {} bytes", self.limits.made_bytes)),
        }
    }

    /// The same for this many elements of lists or maps.
    pub(super) fn reserve_elements(&mut self, count: usize) -> Done<()> {
        self.reserve(count.saturating_mul(ELEMENT_BYTES))
    }

    /// The string that a function writes.
    pub(super) fn written(&mut self, write: impl FnOnce(&mut Buffer) -> Done<()>) -> Done<Value> {
        let mut buffer = Buffer::new(self.limits.text_bytes);
        write(&mut buffer)?;
        self.spend(buffer.bytes.len() / 16)?;
        Ok(Value::bytes(&buffer.bytes))
    }

    /// Sets or removes a key of a map.
    pub(super) fn change(&mut self, map: &Rc<Map>, key: Key, value: Option<Value>) -> Done<()> {
        self.reserve_elements(2)?;
        self.changed.entry(Rc::as_ptr(map)).or_insert_with(|| Rc::clone(map));
        let mut entries = map.entries.borrow_mut();
        match value {
            Some(value) => entries.insert(key, value),
            None => entries.remove(&key),
        };
        Ok(())
    }

    /// A compiled regular expression.
    pub(super) fn pattern(&mut self, pattern: &str) -> Done<Rc<Groups>> {
        if let Some(known) = self.patterns.get(pattern) {
            return Ok(Rc::clone(known));
        }
        let compiled = Rc::new(Groups::compile(pattern).map_err(|error| error.to_string())?);
        self.spend(100 + compiled.states() * 4)?;
        self.reserve_elements(compiled.states())?;
        if self.patterns.len() == MAX_PATTERNS {
            self.patterns.clear();
        }
        self.patterns.insert(pattern.to_owned(), Rc::clone(&compiled));
        Ok(compiled)
    }

    /// The text of a defined template.
    pub(super) fn text_of(&mut self, name: &str, dot: Value) -> Done<Value> {
        let before = self.out.bytes.len();
        self.include(name, dot)?;
        Ok(Value::bytes(&self.out.bytes.split_off(before)))
    }

    fn include(&mut self, name: &str, dot: Value) -> Done<()> {
        let body = self.template.defined.get(name);
        let body = body.ok_or_else(|| format!("template {name:?} is not defined"))?;
        let variables = std::mem::replace(&mut self.variables, vec![dot.clone()]);
        self.nodes(body, &dot)?;
        self.variables = variables;
        Ok(())
    }

    fn enter(&mut self) -> Done<()> {
        self.nesting += 1;
        if self.nesting > MAX_NESTING {
            return Err(format!("more than {MAX_NESTING} levels; does a template call itself?"));
        }
        self.spend(1)
    }

    fn nodes(&mut self, nodes: &[Node], dot: &Value) -> Done<Flow> {
        self.enter()?;
        let mut flow = Flow::Next;
        for node in nodes {
            flow = self.node(node, dot)?;
            if flow != Flow::Next {
                break;
            }
        }
        self.nesting -= 1;
        Ok(flow)
    }

    fn node(&mut self, node: &Node, dot: &Value) -> Done<Flow> {
        match node {
            Node::Text(line, text) => {
                self.line = *line;
                self.out.push(text)?;
            }
            Node::Action(pipeline) => match self.pipeline(pipeline, dot)? {
                _ if !pipeline.variables.is_empty() => {}
                Value::Nil => self.out.push("<no value>")?,
                value => print::plain(&mut self.out, &value)?,
            },
            Node::Branch(arms, otherwise) => {
                for Arm { sets_dot, pipeline, body } in arms {
                    let value = self.pipeline(pipeline, dot)?;
                    if value.is_true() {
                        return self.nodes(body, if *sets_dot { &value } else { dot });
                    }
                }
                return self.nodes(otherwise, dot);
            }
            Node::Range(arm, otherwise) => return self.range(arm, otherwise, dot),
            Node::Call(name, pipeline) => {
                let value = self.pipeline(pipeline, dot)?;
                self.include(name, value)?;
            }
            Node::Break => return Ok(Flow::Break),
            Node::Continue => return Ok(Flow::Continue),
        }
        Ok(Flow::Next)
    }

    fn range(&mut self, arm: &Arm, otherwise: &[Node], dot: &Value) -> Done<Flow> {
        let value = self.pipeline(&arm.pipeline, dot)?;
        let elements: Box<dyn Iterator<Item = (Value, Value)>> = match &value {
            Value::List(list) => Box::new((0..).map(Value::Int).zip(list.items.iter().cloned())),
            Value::Map(map) => {
                // The body may change the map.
                self.spend(map.entries().len())?;
                let entries = map.entries().clone();
                Box::new(entries.into_iter().map(|(key, value)| (key.into(), value)))
            }
            Value::Int(count) => Box::new((0..*count).map(|at| (at.into(), at.into()))),
            Value::Nil => Box::new(std::iter::empty()),
            other => return Err(format!("range cannot iterate over a {}", other.kind())),
        };
        let mut is_empty = true;
        for (key, element) in elements {
            is_empty = false;
            for (position, value) in arm.pipeline.variables.iter().rev().zip([&element, &key]) {
                self.variables[*position] = value.clone();
            }
            if self.nodes(&arm.body, &element)? == Flow::Break {
                break;
            }
        }
        if is_empty { self.nodes(otherwise, dot) } else { Ok(Flow::Next) }
    }

    fn pipeline(&mut self, pipeline: &Pipeline, dot: &Value) -> Done<Value> {
        self.enter()?;
        let mut value = None;
        for command in &pipeline.commands {
            self.line = pipeline.line;
            value = Some(self.operand(&command[0], &command[1..], value, dot)?);
        }
        let value = value.unwrap_or_default();
        for position in &pipeline.variables {
            if self.variables.len() <= *position {
                self.spend(position - self.variables.len())?;
                self.variables.resize(position + 1, Value::Nil);
            }
            self.variables[*position] = value.clone();
        }
        self.nesting -= 1;
        Ok(value)
    }

    /// Evaluates an operand with its arguments, of which the last may come from a pipe.
    fn operand(
        &mut self,
        operand: &Operand,
        given: &[Operand],
        piped: Option<Value>,
        dot: &Value,
    ) -> Done<Value> {
        self.spend(1 + operand.fields.len())?;
        let mut value = match &operand.term {
            Term::Function(function) if operand.fields.is_empty() => {
                return self.call(function, None, given, piped, dot);
            }
            Term::Function(function) => self.call(function, None, &[], None, dot)?,
            Term::Dot => dot.clone(),
            Term::Nil => Value::Nil,
            Term::Bool(is) => Value::Bool(*is),
            Term::Int(number) => Value::Int(*number),
            Term::Float(number) => Value::Float(*number),
            Term::Text(text) => Value::Text(Arc::clone(text)),
            Term::Bytes(bytes) => Value::Bytes(Arc::clone(bytes)),
            Term::Variable(position) => self.variables.get(*position).cloned().unwrap_or_default(),
            Term::Group(pipeline) => self.pipeline(pipeline, dot)?,
        };
        for (at, name) in operand.fields.iter().enumerate() {
            let next = operand.fields.get(at + 1);
            let method = match &value {
                Value::Record(shared) => {
                    shared.0.shape.methods.iter().find(|one| one.name == &**name)
                }
                _ => None,
            };
            value = match (method, next) {
                (Some(method), None) => return self.call(method, Some(value), given, piped, dot),
                (Some(method), _) => self.call(method, Some(value), &[], None, dot)?,
                (None, _) => self.field(&value, name)?,
            };
            if let (Value::Nil, Some(next), Dialect::ConsulTemplate) =
                (&value, next, self.template.dialect)
            {
                return Err(format!(
                    ".{name} has no value, so it has no .{next}; test it with `with`"
                ));
            }
        }
        match given.is_empty() && piped.is_none() {
            true => Ok(value),
            false => Err(format!("a {} is no function, so it takes no arguments", value.kind())),
        }
    }

    fn field(&self, of: &Value, name: &Arc<str>) -> Done<Value> {
        let missing = || format!("map has no entry for key {name:?}");
        match of {
            Value::Nil if self.template.is_strict => Err(missing()),
            Value::Nil => Ok(Value::Nil),
            Value::Map(map) => match map.get(&Key::Text(Arc::clone(name))) {
                Some(value) => Ok(value),
                None if self.template.is_strict => Err(missing()),
                None if self.template.dialect == Dialect::ConsulTemplate => Ok(map.zero.clone()),
                None => Ok(Value::Nil),
            },
            Value::Record(shared) => of.field(name).ok_or_else(|| {
                let shape = shared.0.shape;
                let names =
                    shape.fields.iter().copied().chain(shape.methods.iter().map(|one| one.name));
                let hint = match spelling::nearest(name, names.clone()) {
                    Some(nearest) => format!("did you mean {nearest}?"),
                    None => format!("it has {}", names.collect::<Vec<_>>().join(", ")),
                };
                format!("a {} has no field {name}; {hint}", shape.name)
            }),
            Value::List(list) if &**name == "AggregatedStatus" => {
                super::functions::consul::aggregated_status(&list.items)
                    .ok_or_else(|| format!("only checks have {name}"))
            }
            other => Err(format!("a {} has no field {name}", other.kind())),
        }
    }

    fn call(
        &mut self,
        function: &'static Function,
        receiver: Option<Value>,
        given: &[Operand],
        piped: Option<Value>,
        dot: &Value,
    ) -> Done<Value> {
        let name = function.name;
        let mut values = Vec::from_iter(receiver);
        function.check_count(given.len() + usize::from(piped.is_some()))?;
        for operand in given {
            let value = self.operand(operand, &[], None, dot)?;
            if matches!(function.body, Body::Until(is) if value.is_true() == is) {
                return Ok(value);
            }
            values.push(value);
        }
        values.extend(piped);
        let arguments = Arguments(&values);
        let result = match function.body {
            Body::Until(_) => return Ok(values.pop().unwrap_or_default()),
            Body::Lookup(run) => run(self, arguments),
            Body::Host => self.host.call(name, arguments).map_err(String::from),
            Body::Compute(run) => self.compute(run, arguments),
        };
        match result {
            Ok(value) if value.depth() > MAX_DEPTH => Err(print::too_deep()),
            Ok(value) => Ok(value),
            // The error of an inner template has its own function.
            Err(what) if name == "executeTemplate" => Err(what),
            Err(what) => Err(format!("{name}: {what}")),
        }
    }

    /// Calls a function whose work is proportional to its arguments, and whose result is new.
    fn compute(&mut self, run: super::functions::Run, arguments: Arguments<'_>) -> Done<Value> {
        let size: usize = arguments.0.iter().map(Value::size).sum();
        if size > 2 * self.limits.text_bytes {
            return Err(format!(
                "the arguments have more than {} bytes",
                2 * self.limits.text_bytes
            ));
        }
        self.spend(size / BYTES_OF_A_STEP)?;
        let value = run(self, arguments)?;
        self.reserve(value.size())?;
        Ok(value)
    }
}
