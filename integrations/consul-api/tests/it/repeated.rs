//! A finished response is sent again only while a server without a cache would send the same.

use crate::support::{Reply, TestServer, start_with, until};
use catalog::acl::Change;
use catalog::{Acl, Command, Token};
use doubles::rig::plain_instance;
use model::Timestamp;
use model::acl::{self, Kind, Links, Object, Policy, Secret};
use prometheus_client::registry::Registry;
use rutter_core::{CatalogReader, Leadership, TokenUse};
use rutter_http::rates::{Mode, RateLimits};
use rutter_http::{AuditLog, DownPolicy, Settings};
use serde_json::Value;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use uuid::Uuid;

const WEB: &str = "/v1/health/service/web";
const STALE: &str = "/v1/health/service/web?stale";
const READER: &str = "X-Consul-Token: reader\r\n";
const READ_ALL: &str =
    r#"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#;

#[derive(Debug, Default)]
struct AuditLines(Mutex<Vec<Value>>);

impl AuditLog for AuditLines {
    fn append(&self, line: &[u8]) {
        self.0.lock().unwrap().push(serde_json::from_slice(line).unwrap());
    }
}

/// Two servers with the same catalog and the same tokens of the agent.
struct Pair {
    cached: TestServer,
    uncached: TestServer,
    settings: Settings,
    metrics: Registry,
    audit: Arc<AuditLines>,
    /// The id of the token `reader` and of its policy.
    reader: Uuid,
}

impl Pair {
    fn start(acl: Acl, down_policy: DownPolicy) -> Pair {
        let mut settings = Settings::default();
        settings.access.down_policy = down_policy;
        let mut metrics = Registry::default();
        let audit = Arc::<AuditLines>::default();

        let cached = start_with(acl, |context| {
            context.metrics.register(&mut metrics);
            context.settings = settings.clone();
            context.settings.access.audit = Some(audit.clone());
        });
        let uncached = start_with(acl, |context| {
            context.datacenters = cached.catalog.datacenters();
            context.settings.access = settings.access.clone();
            context.settings.cache_bytes = 0;
        });

        let reader = cached.catalog.add_token("reader", READ_ALL);
        cached.catalog.add_token("nobody", "");
        let pair = Pair { cached, uncached, settings, metrics, audit, reader };
        // With this many instances, the response is large enough for gzip.
        for id in ["1", "2", "3", "4", "5"] {
            pair.register("web", id);
        }
        pair
    }

    fn secured() -> Pair {
        Pair::start(Acl::DENY, DownPolicy::Deny)
    }

    fn register(&self, service: &str, id: &str) {
        let instance = plain_instance("n1", id, service);
        self.cached.catalog.write(vec![Command::PutInstance(Box::new(instance))]);
    }

    fn change_acl(&self, change: Change) {
        self.cached.catalog.write(vec![Command::Acl(Box::new(change))]);
    }

    fn set_agent_token(&self, token_use: TokenUse, secret: &str) {
        self.settings.access.tokens.set(token_use, Token::new(secret));
    }

    fn set_contact(&self, leader: Option<&str>, milliseconds: u64) {
        self.cached.catalog.set_leadership(Leadership {
            leader: leader.map(str::to_owned),
            is_leader: false,
            last_contact: Duration::from_millis(milliseconds),
        });
    }

    fn metric(&self, name: &str) -> u64 {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.metrics).unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(name));
        value.unwrap_or_else(|| panic!("no {name} in {text}")).trim().parse().unwrap()
    }

    fn repeated(&self) -> u64 {
        self.metric("http_kept_repeated_total")
    }

    /// Sends a request to both servers, whose responses must be equal.
    async fn compare(&self, path: &str, headers: &str) -> Reply {
        let found = comparable(self.cached.ask("GET", path, headers, "").await);
        let expected = comparable(self.uncached.ask("GET", path, headers, "").await);
        assert_eq!(found, expected, "{path} with {headers}");
        found
    }

    /// Sends a request three times: to render its body, to keep its response, and to see that repeated.
    async fn warm_up(&self, path: &str, headers: &str) -> Reply {
        self.compare(path, headers).await;
        self.compare(path, headers).await;

        let before = self.repeated();
        let reply = self.compare(path, headers).await;
        assert_eq!(self.repeated(), before + 1, "{path} with {headers} is not repeated");
        reply
    }
}

fn comparable(mut reply: Reply) -> Reply {
    reply.headers.retain(|(name, _)| name != "Date" && name != "X-Rutter-Request-Id");
    reply.headers.sort();
    reply
}

#[tokio::test]
async fn a_token_loses_its_response_with_its_permissions() {
    type Revocation = fn(&Pair);
    let revocations: [(&str, Revocation); 6] = [
        ("token deleted", |pair| pair.change_acl(Change::Remove(Kind::Token.key(pair.reader)))),
        ("policy deleted", |pair| pair.change_acl(Change::Remove(Kind::Policy.key(pair.reader)))),
        ("policy emptied", |pair| {
            let policy = Policy { id: pair.reader, name: "reader".into(), ..Policy::default() };
            pair.change_acl(Change::Update(Object::Policy(policy)));
        }),
        ("policy unlinked", |pair| {
            let digest = catalog::acl::digest("reader");
            let token = acl::Token { accessor: pair.reader, digest, ..acl::Token::default() };
            pair.change_acl(Change::Update(Object::Token(token)));
        }),
        ("made the recovery token", |pair| pair.set_agent_token(TokenUse::Recovery, "reader")),
        ("down policy applies", |pair| pair.set_contact(None, 60_000)),
    ];

    for (name, revoke) in revocations {
        for headers in [READER, "Authorization: Bearer reader\r\n", ""] {
            let pair = Pair::secured();
            pair.set_agent_token(TokenUse::Default, "reader");
            assert!(pair.warm_up(STALE, headers).await.body.contains("n1"));

            revoke(&pair);

            assert!(!pair.compare(STALE, headers).await.body.contains("n1"), "{name}");
        }
    }
}

#[tokio::test]
async fn a_reloaded_default_token_applies_at_once() {
    let pair = Pair::secured();

    for (secret, may_read) in [("reader", true), ("nobody", false), ("reader", true), ("", false)] {
        pair.set_agent_token(TokenUse::Default, secret);
        assert_eq!(pair.warm_up(WEB, "").await.body != "[]", may_read, "{secret}");
    }
}

#[tokio::test]
async fn acls_that_the_leader_enables_apply_at_once() {
    let pair = Pair::start(Acl::Off, DownPolicy::Deny);
    assert_ne!(pair.warm_up(WEB, "").await.body, "[]");

    pair.change_acl(Change::Create(Object::Enabled(acl::Enabled::default()), None));

    assert_eq!(pair.compare(WEB, "").await.body, "[]");
}

#[tokio::test]
async fn a_token_expires_without_any_write() {
    let pair = Pair::secured();
    let catalog = &pair.cached.catalog;

    // On a busy machine, a short-lived token may expire before its response was repeated.
    for lifetime_ms in [100, 1000, 8000] {
        let expires = Timestamp(catalog.now().0 + lifetime_ms);
        let secret = format!("for-{lifetime_ms}");
        let token = acl::Token {
            accessor: Uuid::from_u128(lifetime_ms.into()),
            links: Links { policies: vec![pair.reader], ..Links::default() },
            expires: Some(expires),
            ..acl::Token::default()
        };
        pair.change_acl(Change::Create(Object::Token(token), Some(Secret(secret.as_str().into()))));

        let path = format!("{WEB}?token={secret}");
        for _ in 0..3 {
            pair.cached.get(&path).await;
        }
        until("the token has expired", || catalog.now() >= expires).await;

        assert_eq!(pair.compare(&path, "").await.status, 403);
        if pair.repeated() > 0 {
            return;
        }
    }
    panic!("no response was repeated");
}

#[tokio::test]
async fn a_request_that_differs_gets_its_own_response() {
    let pair = Pair::secured();
    pair.set_agent_token(TokenUse::Default, "reader");
    let usual = pair.warm_up(WEB, "").await;

    let long = format!("X-Consul-Other: {}\r\nX-Consul-Token: nobody\r\n", "x".repeat(600));
    for headers in [
        "X-Consul-Token: nobody\r\n",
        "X-Consul-Token: unknown\r\n",
        "Authorization: Bearer nobody\r\n",
        "Accept-Encoding: gzip\r\n",
        "Cache-Control: max-age=soon\r\n",
        "X-Consul-Namespace: other\r\n",
        "X-Consul-Partition: other\r\n",
        &long,
    ] {
        for _ in 0..3 {
            assert_ne!(pair.compare(WEB, headers).await, usual, "{headers}");
        }
    }

    assert_ne!(pair.warm_up(&format!("{WEB}?pretty"), "").await, usual);
    assert_eq!(pair.cached.put(WEB, "").await.status, 405);
}

#[tokio::test]
async fn only_a_change_of_its_rows_or_its_index_ends_a_response() {
    let pair = Pair::secured();
    let web = pair.warm_up(WEB, READER).await;
    let nodes = pair.warm_up("/v1/catalog/nodes", READER).await;
    let repeated = pair.repeated();

    pair.register("db", "db");
    assert_eq!(pair.compare(WEB, &format!("{READER}Traceparent: 1\r\n")).await, web);
    assert!(pair.compare("/v1/catalog/nodes", READER).await.index() > nodes.index());
    assert_eq!(pair.repeated(), repeated + 1);

    pair.register("web", "6");
    assert_ne!(pair.warm_up(WEB, READER).await.body, web.body);
}

#[tokio::test]
async fn the_headers_follow_the_contact_with_the_leader() {
    let leader = Some("127.0.0.1:8300");

    for query in ["", "stale", "cached", "stale&cached", "max_stale=1s"] {
        let pair = Pair::start(Acl::DENY, DownPolicy::ExtendCache);
        let path = format!("{WEB}?{query}");
        // The body is cached already, so the response that is kept says `X-Cache: MISS`.
        pair.compare(WEB, READER).await;
        pair.warm_up(&path, READER).await;

        for (leader, age) in [(leader, 7), (leader, 2500), (None, 9000), (leader, 3), (leader, 0)] {
            pair.set_contact(leader, age);
            pair.compare(&path, READER).await;
        }
    }
}

#[tokio::test]
async fn each_request_is_limited_counted_and_audited_once_under_its_own_id() {
    let pair = Pair::secured();
    // This allows a burst of five, and no further request for two seconds.
    let limits = RateLimits { mode: Mode::Enforcing, reads: Some(0.5), writes: None };
    pair.settings.rates.set(limits);

    let mut replies = Vec::new();
    for id in ["", "X-Request-Id: kept\r\n", "", "", "X-Rutter-Request-Id: sent\r\n"] {
        replies.push(pair.cached.ask("GET", WEB, &format!("{READER}{id}"), "").await);
    }
    pair.settings.rates.set(RateLimits { reads: Some(0.0), ..limits });
    replies.push(pair.cached.ask("GET", WEB, READER, "").await);

    let ids = Vec::from_iter(replies.iter().map(|it| it.header("X-Rutter-Request-Id").unwrap()));
    assert_eq!([ids[1], ids[4]], ["kept", "sent"]);
    assert_eq!(std::collections::BTreeSet::from_iter(&ids).len(), 6, "{ids:?}");

    let lines = pair.audit.0.lock().unwrap();
    assert_eq!(Vec::from_iter(lines.iter().map(|line| line["request_id"].clone())), ids);
    assert_eq!(lines[4]["accessor_id"], pair.reader.to_string());
    assert_eq!(lines[4]["path"], WEB);
    assert_eq!(lines[5]["status"], 429);

    let labels = r#"route="/v1/health/service/",method="GET""#;
    assert_eq!(pair.repeated(), 3);
    assert_eq!(pair.metric(r#"http_kept_looked_total{kind="read",result="hit"}"#), 4);
    assert_eq!(pair.metric(&format!(r#"http_requests_total{{{labels},status="200"}}"#)), 5);
    assert_eq!(pair.metric(&format!(r#"http_requests_total{{{labels},status="429"}}"#)), 1);
    assert_eq!(pair.metric(&format!("http_request_seconds_count{{{labels}}}")), 6);
}
