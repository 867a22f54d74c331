//! Clients that use keys, transactions and locks at all nodes, and record what they see.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::history::{Histories, Op, Response};
use crate::http::Http;
use crate::rng::Rng;
use crate::wait::let_pass;

/// The operations on one key. The search for their order takes exponential time.
const OPERATIONS_PER_KEY: u32 = 9;

/// After this time, the outcome of a request counts as unknown.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// What a read sees if the two keys of a transaction differ. No client writes it.
const TORN: u32 = u32::MAX;

/// What a group of clients shares.
#[derive(Debug)]
pub struct Workload<'w> {
    /// The parameter of their reads, which is also the prefix of their keys.
    consistency: &'w str,
    /// The session of each client.
    sessions: &'w [String],
    histories: Histories,
    begun: AtomicU32,
    /// The responses by [`Usage`].
    answered: [AtomicU32; 3],
}

/// What is done with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Usage {
    Value,
    /// It is a pair of keys, which transactions write and read together.
    Transaction,
    Lock,
}

fn usage(key: u32) -> Usage {
    [Usage::Value, Usage::Transaction, Usage::Lock][key as usize % 3]
}

impl<'w> Workload<'w> {
    /// No client runs yet.
    pub fn new(consistency: &'w str, sessions: &'w [String]) -> Workload<'w> {
        Workload {
            consistency,
            sessions,
            histories: Histories::default(),
            begun: AtomicU32::new(0),
            answered: Default::default(),
        }
    }

    /// Runs the client with this number at a node until `stop`.
    pub fn run(&self, number: u32, node: SocketAddr, mut rng: Rng, stop: &AtomicBool) {
        let mut http = Http::new(node).timeout(TIMEOUT);
        let mut client = self.histories.new_client();
        let mut seen = (0, None, 0);
        while !stop.load(SeqCst) {
            let value = self.begun.fetch_add(1, SeqCst);
            let key = value / OPERATIONS_PER_KEY;
            let (_, old, index) = if seen.0 == key { seen } else { (key, None, 0) };
            let op = match (usage(key), rng.below(4)) {
                (Usage::Lock, 0) => Op::Acquire(number),
                (Usage::Lock, 1) => Op::Release(number),
                (Usage::Lock, _) => Op::ReadHolder,
                (_, 0) => Op::Write(value),
                (_, 1) => Op::Swap(old, value),
                _ => Op::Read,
            };
            match self.record(&mut http, &mut client, key, &op, index) {
                Ok((Response::Saw(value), index)) => seen = (key, value, index),
                Ok(_) => {}
                Err(_) => {
                    http = Http::new(node).timeout(TIMEOUT);
                    let_pass(Duration::from_millis(200));
                }
            }
            let_pass(Duration::from_millis(rng.below(100)));
        }
    }

    /// Reads each key once more, so that a lost write shows. Returns the numbers of answered operations on values, in
    /// transactions and on locks.
    pub fn read_all(&self, http: &mut Http) -> Result<[u32; 3]> {
        let answered = self.answered.each_ref().map(|count| count.load(SeqCst));
        let mut client = self.histories.new_client();
        for key in 0..=self.begun.load(SeqCst) / OPERATIONS_PER_KEY {
            let op = if usage(key) == Usage::Lock { Op::ReadHolder } else { Op::Read };
            self.record(http, &mut client, key, &op, 0)?;
        }
        Ok(answered)
    }

    /// Checks that the history of each key is linearizable.
    pub fn check(&self) -> Result<usize> {
        self.histories.check()
    }

    fn record(
        &self,
        http: &mut Http,
        client: &mut u32,
        key: u32,
        op: &Op,
        index: u64,
    ) -> Result<(Response, u64)> {
        let name = format!("{}/{key}", self.consistency);
        self.histories.record(client, &name, op.clone(), || {
            let done = match usage(key) {
                Usage::Transaction => self.transact(http, &name, op, index)?,
                _ => self.send(http, &name, op, index)?,
            };
            self.answered[usage(key) as usize].fetch_add(1, SeqCst);
            Ok((done.0.clone(), done))
        })
    }

    /// Returns the response, and the index that a read has seen.
    fn send(&self, http: &mut Http, key: &str, op: &Op, index: u64) -> Result<(Response, u64)> {
        let (query, value) = match *op {
            Op::Write(new) => (String::new(), new),
            Op::Swap(_, new) => (format!("cas={index}"), new),
            Op::Acquire(by) => (format!("acquire={}", self.sessions[by as usize]), 0),
            Op::Release(by) => (format!("release={}", self.sessions[by as usize]), 0),
            Op::Read | Op::ReadHolder => {
                let response = http.get(&format!("/v1/kv/{key}?{}", self.consistency))?;
                let row = if response.status == 404 {
                    Value::Null
                } else {
                    response.expect_status(200)?.json()?[0].take()
                };
                let holder = (0..).zip(self.sessions).find(|(_, id)| row["Session"] == **id);
                let saw = if *op == Op::Read { value_of(&row)? } else { holder.map(|it| it.0) };
                return Ok((Response::Saw(saw), row["ModifyIndex"].as_u64().unwrap_or(0)));
            }
        };
        let response = http.put_ok(&format!("/v1/kv/{key}?{query}"), value.to_string())?;
        Ok((Response::Did(response.json()? == true), 0))
    }

    fn transact(&self, http: &mut Http, key: &str, op: &Op, index: u64) -> Result<(Response, u64)> {
        let write = |verb, part, value: u32| {
            let key = format!("{key}/{part}");
            let value = BASE64_STANDARD.encode(value.to_string());
            json!({ "KV": { "Verb": verb, "Key": key, "Value": value, "Index": index } })
        };
        let body = match *op {
            Op::Write(new) => json!([write("set", "a", new), write("set", "b", new)]),
            // If the condition fails, the first write must be undone.
            Op::Swap(_, new) => json!([write("set", "a", new), write("cas", "b", new)]),
            _ => {
                let body = json!([{ "KV": { "Verb": "get-tree", "Key": format!("{key}/") } }]);
                let read = http
                    .put_ok(&format!("/v1/txn?{}", self.consistency), body.to_string())?
                    .json()?;
                let [a, b] = [0, 1].map(|nth| &read["Results"][nth]["KV"]);
                let saw = if a["Value"] == b["Value"] { value_of(b)? } else { Some(TORN) };
                return Ok((Response::Saw(saw), b["ModifyIndex"].as_u64().unwrap_or(0)));
            }
        };
        match http.put("/v1/txn", body.to_string())? {
            response if response.status == 409 => Ok((Response::Did(false), 0)),
            response => response.expect_status(200).map(|_| (Response::Did(true), 0)),
        }
    }
}

fn value_of(row: &Value) -> Result<Option<u32>> {
    let decode =
        |text| String::from_utf8(BASE64_STANDARD.decode(text)?)?.parse().context("no number");
    row["Value"].as_str().map(decode).transpose()
}
