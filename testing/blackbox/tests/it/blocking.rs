//! Blocking queries: woken by a change of their own result, by nothing else, and never lost.

use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use blackbox::expect::has_length;
use blackbox::http::{Http, Response};
use blackbox::server::Server;
use blackbox::wait::{SOON, until};
use serde_json::json;
use testkit::scheduled;

const BLOCKED: &str = "rutter_http_blocked_queries";

dev_and_durable! {
    a_query_for_a_key_is_woken_by_that_key_only
    a_query_for_a_service_is_woken_by_its_health
    a_query_may_wait_for_something_that_does_not_exist
    a_query_for_an_empty_prefix_is_woken_by_neighbouring_keys
    a_query_that_times_out_returns_the_same_result_and_index
    #[ignore = "full tier: slow"]
    a_repeated_query_sees_the_last_write_and_no_index_decreases
}

/// A blocking query on its own thread.
struct Waiter(Receiver<Result<Response>>);

impl Waiter {
    /// Sends a blocking query for `path` with its present index, which a first request returns.
    fn begin(server: &Server, path: &str) -> Result<(Waiter, u64)> {
        let index = server.client().get(path)?.index()?;
        let joint = if path.contains('?') { '&' } else { '?' };
        let blocking = format!("{path}{joint}index={index}&wait=60s");
        let mut http = Http::new(server.http).timeout(Duration::from_secs(90));
        let (send, receive) = channel();
        let before = server.metric(BLOCKED)?;
        std::thread::spawn(move || send.send(http.get(&blocking)));
        until("the server to block it", SOON, || {
            ensure!(server.metric(BLOCKED)? > before, "still {before} blocked queries");
            Ok(())
        })?;
        Ok((Waiter(receive), index))
    }

    fn still_waits(&self) -> Result<()> {
        match self.0.try_recv() {
            Err(TryRecvError::Empty) => Ok(()),
            Ok(answer) => bail!("it was answered: {:?}", answer?.text()),
            Err(TryRecvError::Disconnected) => bail!("it is gone"),
        }
    }

    fn answer(self) -> Result<Response> {
        self.0.recv_timeout(SOON).context("it was not woken")?
    }
}

/// Writes that concern none of the waiters. There are a hundred, so that a waiter woken by mistake has time to respond.
fn disturb(server: &Server) -> Result<()> {
    let mut http = server.client();
    for n in 0..100 {
        http.put_ok("/v1/kv/elsewhere", n.to_string())?;
        let row = json!({ "Node": "x", "Address": "10.0.0.1", "Service": { "Service": "other", "Port": n } });
        http.register_in_catalog(&row)?;
    }
    Ok(())
}

fn a_query_for_a_key_is_woken_by_that_key_only(server: &Server) -> Result<()> {
    let mut http = server.client();
    http.put_ok("/v1/kv/own", "1")?;
    let (key, index) = Waiter::begin(server, "/v1/kv/own")?;
    let (prefix, _) = Waiter::begin(server, "/v1/kv/ow?recurse")?;
    disturb(server)?;
    key.still_waits()?;
    prefix.still_waits()?;
    http.put_ok("/v1/kv/own", "1")?; // the same value changes nothing
    disturb(server)?;
    key.still_waits()?;
    http.put_ok("/v1/kv/own", "2")?;
    let key = key.answer()?;
    let prefix = prefix.answer()?;
    ensure!(key.json()?[0]["Value"] == "Mg==" && key.index()? > index, "{}", key.text());
    ensure!(prefix.json()?[0]["Value"] == "Mg==", "{}", prefix.text());
    let (gone, index) = Waiter::begin(server, "/v1/kv/own")?;
    http.delete("/v1/kv/own")?;
    let gone = gone.answer()?;
    ensure!(gone.status == 404 && gone.index()? > index, "{gone:?}");
    Ok(())
}

fn a_query_for_a_service_is_woken_by_its_health(server: &Server) -> Result<()> {
    let mut http = server.client();
    let body = json!({ "Name": "web", "Port": 1, "Check": { "CheckID": "beat", "TTL": "1h", "Status": "passing" } });
    http.register_service(&body)?;
    let (health, index) = Waiter::begin(server, "/v1/health/service/web?passing")?;
    disturb(server)?;
    health.still_waits()?;
    http.put_ok("/v1/agent/check/fail/beat", "")?;
    let answer = health.answer()?;
    ensure!(answer.json()? == json!([]) && answer.index()? > index, "{}", answer.text());
    let (catalog, _) = Waiter::begin(server, "/v1/catalog/service/web")?;
    http.deregister_service("web")?;
    ensure!(catalog.answer()?.json()? == json!([]), "deregistered");
    Ok(())
}

fn a_query_may_wait_for_something_that_does_not_exist(server: &Server) -> Result<()> {
    let mut http = server.client();
    http.put_ok("/v1/kv/elsewhere", "0")?;
    let (key, _) = Waiter::begin(server, "/v1/kv/later")?;
    let (service, _) = Waiter::begin(server, "/v1/health/service/later")?;
    disturb(server)?;
    key.still_waits()?;
    service.still_waits()?;
    http.put_ok("/v1/kv/later", "x")?;
    ensure!(key.answer()?.status == 200, "the key appeared");
    let row =
        json!({ "Node": "x", "Address": "10.0.0.1", "Service": { "Service": "later", "Port": 1 } });
    http.register_in_catalog(&row)?;
    has_length(&service.answer()?.json()?, 1)
}

/// Prefixes without keys, each with writes that must not wake a query for it and one that must. The existing keys are
/// `config/shore/a` and `zoo`.
const BESIDE: [(&str, &[&str], &str); 6] = [
    ("config/application,default/?recurse", &["zoo", "c"], "config/shore/a"),
    ("config/application,default/?keys", &["zoo", "conf"], "config/zzz"),
    ("config/shore,default/?recurse", &["zoo", "config/zzz"], "config/shore/a"),
    ("config/shore,default/?keys&separator=/", &["config/", "other"], "DELETE config/shore/a"),
    ("other/?recurse", &[], "zoo"),
    ("zoo/?recurse", &["config/zzz", "z"], "DELETE zoo"),
];

fn a_query_for_an_empty_prefix_is_woken_by_neighbouring_keys(server: &Server) -> Result<()> {
    let mut http = server.client();
    for (number, (prefix, asleep, awake)) in BESIDE.into_iter().enumerate() {
        http.delete("/v1/kv/?recurse")?;

        // That has woken the last round's second query. If it ended later, its end would hide the start of a new one.
        until("the earlier queries to end", SOON, || {
            ensure!(server.metric(BLOCKED)? == 0, "one still waits");
            Ok(())
        })?;

        for key in ["config/shore/a", "zoo"] {
            http.put_ok(&format!("/v1/kv/{key}"), "old")?;
        }
        let (waiter, index) = Waiter::begin(server, &format!("/v1/kv/{prefix}"))?;
        let (full, _) = Waiter::begin(server, "/v1/kv/config/shore/?recurse")?;
        for (n, key) in (0..20).flat_map(|n| asleep.iter().map(move |key| (n, key))) {
            http.put_ok(&format!("/v1/kv/{key}"), format!("{number} {n}"))?;
        }
        waiter.still_waits().with_context(|| format!("{prefix}: {asleep:?}"))?;
        match awake.strip_prefix("DELETE ") {
            Some(key) => http.delete(&format!("/v1/kv/{key}"))?,
            None => http.put_ok(&format!("/v1/kv/{awake}"), "new")?,
        };
        let answer = waiter.answer().with_context(|| format!("{prefix}: {awake}"))?;
        let next = answer.index()?;
        ensure!(answer.status == 404 && next > index, "{prefix}: {} {next}", answer.status);
        if !awake.contains("config/shore/") {
            full.still_waits().context("a prefix with a key is woken only by its own keys")?;
        }
    }
    Ok(())
}

fn a_query_that_times_out_returns_the_same_result_and_index(server: &Server) -> Result<()> {
    let mut http = server.client();
    http.put_ok("/v1/kv/own", "1")?;
    for path in [
        "/v1/kv/own",
        "/v1/kv/nope",
        "/v1/health/service/consul",
        "/v1/catalog/services",
        "/v1/session/list",
    ] {
        let before = http.get(path)?;
        let began = Instant::now();
        let after = http.get(&format!("{path}?index={}&wait=300ms", before.index()?))?;
        let took = began.elapsed();
        ensure!(took >= Duration::from_millis(300) && took < SOON, "{path}: {took:?}");
        ensure!(
            after.status == before.status && after.body == before.body,
            "{path}: {} {}",
            after.status,
            after.text()
        );
        ensure!(after.index()? == before.index()? && after.index()? > 0, "{path}: index");
    }
    for (query, status, text) in
        [("index=x", 400, "Invalid index"), ("index=1&wait=x", 400, "Invalid wait time")]
    {
        let answer = http.get(&format!("/v1/kv/own?{query}"))?;
        ensure!(
            answer.status == status && answer.text().contains(text),
            "{query}: {} {}",
            answer.status,
            answer.text()
        );
    }
    Ok(())
}

/// Repeats a blocking query with its last index until `done`; each index must be higher than the one before.
fn follow(server: &Server, path: &str, done: impl Fn(&Response) -> bool) -> Result<usize> {
    let mut http = server.client().timeout(Duration::from_secs(90));
    let mut index = 0;
    let mut answers = 0;
    loop {
        let joint = if path.contains('?') { '&' } else { '?' };
        let answer = http.get(&format!("{path}{joint}index={index}&wait=60s"))?;
        let next = answer.index()?;
        ensure!(next > index, "{path}: index {index}, then {next}: {}", answer.text());
        index = next;
        answers += 1;
        if done(&answer) {
            return Ok(answers);
        }
    }
}

/// A client that queries again after each response must not miss the last write, nor get a response without a change.
fn a_repeated_query_sees_the_last_write_and_no_index_decreases(server: &Server) -> Result<()> {
    let last: usize = scheduled::size(60, 500);
    let value = |answer: &Response| answer.text() == last.to_string();
    let port = |answer: &Response| {
        let rows = answer.json().unwrap_or_default();
        rows[0]["Service"]["Port"] == last
    };
    server.client().put_ok("/v1/kv/followed", "0")?;
    std::thread::scope(|scope| {
        let keys: Vec<_> =
            (0..10).map(|_| scope.spawn(|| follow(server, "/v1/kv/followed?raw", value))).collect();
        let services: Vec<_> = (0..10)
            .map(|_| scope.spawn(|| follow(server, "/v1/health/service/followed", port)))
            .collect();
        let mut http = server.client();
        for n in 1..=last {
            http.put_ok("/v1/kv/followed", n.to_string())?;
            let row = json!({ "Node": "x", "Address": "10.0.0.1", "Service": { "Service": "followed", "Port": n } });
            http.register_in_catalog(&row)?;
        }
        for follower in keys.into_iter().chain(services) {
            let answers = follower.join().expect("a follower does not panic")?;
            ensure!(answers > 1, "it was never woken");
        }
        Ok(())
    })
}
