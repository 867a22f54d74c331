//! Takes the steps of a story, one after another.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use regex::Regex;
use serde_json::Value;

use super::compare::Comparison;
use super::indexes::{Indexes, Pair};
use super::node::Node;
use super::placeholders::Bindings;
use super::{Replay, dns, http, items, text};
use crate::wait::{SOON, let_pass, until_true};

/// The time that a blocking query gets to reach the server, or to return although it must not.
const SETTLE: Duration = Duration::from_millis(300);

/// A query that returns immediately takes no longer.
const IMMEDIATE: Duration = Duration::from_secs(2);

/// The parameters that do not make a URL another one.
static BLOCKING: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("[?&](index|wait|hash)=[^&]*").expect("it is valid"));

struct Player<'s> {
    node: Node,
    bindings: Bindings,
    indexes: Indexes,
    /// The blocking queries that were not joined yet, by name.
    blocked: BTreeMap<&'s str, Blocked<'s>>,
    /// The number of the current step.
    current: Arc<Mutex<u32>>,
}

struct Blocked<'s> {
    request: &'s Value,
    /// When it must return, such as `after step 7`.
    expected: &'s str,
    /// Returns the response, and when it came in the same words.
    thread: JoinHandle<(Value, String)>,
}

/// Adds the result of each step to `replay`. An error means that the story cannot go on.
pub fn play(story: &Value, node: Node, replay: &mut Replay) -> Result<()> {
    let indexes = Indexes::after(Pair {
        recorded: story["start_index"].as_u64().context("no start_index")?,
        received: node.server.client().get("/v1/catalog/nodes")?.index()?,
    });
    let (bindings, blocked, current) = Default::default();
    let mut player = Player { node, bindings, indexes, blocked, current };
    let steps = items(&story["steps"]);
    let start = Instant::now();
    for (at, step) in steps.iter().enumerate() {
        let number = step["n"].as_u64().context("a step has a number")? as u32;
        *player.current.lock().expect("no query panics") = number;
        let began = start.elapsed().as_secs_f64();
        let differences =
            player.play_step(step, &steps[at..]).with_context(|| format!("step {number}"))?;
        replay.times.insert(number, (began, start.elapsed().as_secs_f64()));
        replay
            .differences
            .extend(differences.iter().map(|it| (number, format!("{}: {it}", label(step)))));
        if step["join"].is_null() && step["response"].is_object() {
            player.let_queries_return(&format!("after step {number}"));
        }
    }
    Ok(())
}

impl<'s> Player<'s> {
    /// Takes a step, and returns its differences.
    fn play_step(&mut self, step: &'s Value, rest: &'s [Value]) -> Result<Vec<String>> {
        if let Some(seconds) = step["sleep"].as_f64() {
            let_pass(Duration::from_secs_f64(seconds));
        } else if step["restart"] == true {
            self.node.restart()?;
        } else if let Some(name) = step["background"].as_str() {
            let join = rest.iter().find(|later| later["join"] == name);
            self.block(name, &step["request"], join.unwrap_or(&Value::Null))?;
        } else if let Some(name) = step["join"].as_str() {
            return self.join(name, step);
        } else {
            return self.exchange(step);
        }
        Ok(Vec::new())
    }

    /// Sends the request or query of a step, again and again for the time of its `within`.
    fn exchange(&mut self, step: &Value) -> Result<Vec<String>> {
        let end = Instant::now() + Duration::from_secs_f64(step["within"].as_f64().unwrap_or(0.0));
        loop {
            let comparison = match step.get("request") {
                Some(request) => {
                    let server = self.node.server.http;
                    let response = http::send(server, &self.encode(request, &step["response"])?);
                    self.compare(step, request, response)
                }
                None => dns::query_and_compare(self.node.server.dns, step, &self.bindings)?,
            };
            if comparison.differences.is_empty() || Instant::now() > end {
                self.bindings = comparison.bindings;
                return Ok(comparison.differences);
            }
            let_pass(Duration::from_millis(50));
        }
    }

    /// The bytes of a request. With ACLs, it has a token that suffices for the recorded response.
    fn encode(&mut self, request: &Value, response: &Value) -> Result<Vec<u8>> {
        let mut request = request.clone();
        if let Some(tokens) = &mut self.node.tokens {
            tokens.add_to(&mut request, response, &self.bindings)?;
        }

        http::encode(self.node.server.http, &request, &self.bindings)
    }

    fn compare(&mut self, step: &Value, request: &Value, mut response: Value) -> Comparison {
        if self.node.tokens.is_some() {
            http::undo_signs_of_acls(&mut response);
        }

        let mut comparison = Comparison::new(step, self.bindings.clone());
        http::compare(&mut comparison, &step["response"], &response);
        http::bind(&mut comparison.bindings, step, &response);
        if comparison.differences.is_empty() {
            let path = BLOCKING.replace_all(text(&request["path"]), "");
            let url = [text(&request["method"]), &path].concat();
            let found = std::mem::take(&mut comparison.indexes);
            comparison.differences =
                self.indexes.compare(&url, found, step["opaque_index"] == true);
        }
        comparison
    }

    fn block(&mut self, name: &'s str, request: &'s Value, join: &'s Value) -> Result<()> {
        let expected = text(&join["returned"]);
        let server = self.node.server.http;
        let current = self.current.clone();
        let current = move || *current.lock().expect("no query panics");
        let bytes = self.encode(request, &join["response"])?;
        let first = current();
        let wait = wait_seconds(text(&request["path"])).unwrap_or(300.0);
        let thread = std::thread::spawn(move || {
            let began = Instant::now();
            let response = http::send(server, &bytes);
            let returned = match (began.elapsed(), current()) {
                (took, _) if took.as_secs_f64() >= wait * 0.98 => format!("timeout ~{wait}s"),
                (_, step) if step != first => format!("after step {step}"),
                (took, _) if took <= IMMEDIATE => "immediate".to_owned(),
                (took, _) => format!("after {took:?}"),
            };
            (response, returned)
        });
        self.blocked.insert(name, Blocked { request, expected, thread });
        self.let_queries_return("immediate");
        Ok(())
    }

    /// Waits for the queries that must return now. One that does not is reported when it is joined.
    fn let_queries_return(&self, now: &str) {
        for query in self.blocked.values().filter(|query| query.expected == now) {
            let _late = until_true(now, SOON, || query.thread.is_finished());
        }
        if self.blocked.values().any(|query| !query.thread.is_finished()) {
            let_pass(SETTLE);
        }
    }

    fn join(&mut self, name: &str, step: &Value) -> Result<Vec<String>> {
        let Blocked { request, expected, thread } =
            self.blocked.remove(name).context("no such query")?;
        let (response, returned) = thread.join().expect("no query panics");
        let Comparison { bindings, mut differences, .. } = self.compare(step, request, response);
        self.bindings = bindings;
        if returned != expected {
            differences.push(format!("returned {returned} instead of {expected}"));
        }
        Ok(differences)
    }
}

fn wait_seconds(path: &str) -> Option<f64> {
    let wait = path.split(['?', '&']).find_map(|parameter| parameter.strip_prefix("wait="))?;
    match wait.strip_suffix("ms") {
        Some(milliseconds) => Some(milliseconds.parse::<f64>().ok()? / 1000.0),
        None => wait.strip_suffix('s')?.parse().ok(),
    }
}

fn label(step: &Value) -> String {
    match (step.get("request"), step.get("query")) {
        (Some(request), _) => {
            format!("{} {:.120}", text(&request["method"]), text(&request["path"]))
        }
        (_, Some(query)) => query.to_string(),
        _ => format!("join {}", step["join"]),
    }
}
