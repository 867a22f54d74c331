//! Tests with servers on loopback.

use super::*;
use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
use aws_lc_rs::rsa::{KeyPair, KeySize};
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use std::fs;
use std::sync::Mutex;
use testkit::stand_in::StandIn;

/// The settings of a block with these lines.
fn settings(lines: &str) -> Settings {
    let tree = gocompat::hcl::parse(lines).expect(lines);
    Settings::read("b", tree, &KEYS).expect(lines)
}

#[test]
fn the_url_of_a_server_has_no_password_and_no_query() {
    for (text, expected) in [
        ("http://10.0.0.1:8080", Ok("http://10.0.0.1:8080/v2/apps?embed=apps.tasks")),
        (
            "https://dcos/service/marathon/",
            Ok("https://dcos/service/marathon/v2/apps?embed=apps.tasks"),
        ),
        (
            "10.0.0.1:8080",
            Err("\"10.0.0.1:8080\" is no URL; write it like \"http://10.0.0.1:8080\""),
        ),
        ("m1:5050", Err("\"m1:5050\" is no URL; write it like \"http://m1:5050\"")),
        ("marathon", Err("\"marathon\" is no URL; write it like \"http://HOST:PORT\"")),
        (
            "user:secret@10.0.0.1:8080",
            Err("a URL begins with http:// or https:// and has no password"),
        ),
        (
            "zk://10.0.0.1:2181",
            Err("\"zk://10.0.0.1:2181\" is no URL; write it like \"http://HOST:PORT\""),
        ),
        ("http://u:p@x", Err("a URL must not have a password; use user and password_file")),
        ("http://x/?a", Err("\"http://x/?***\" must not have a query")),
    ] {
        let url = server(text)
            .map_err(|error| error.to_string())
            .map(|url| at(&url, "/v2/apps?embed=apps.tasks").unwrap().to_string());
        assert_eq!(url.as_deref().map_err(String::as_str), expected, "{text}");
    }
}

#[test]
fn keys_that_contradict_each_other_are_reported() {
    for (lines, expected) in [
        ("", ""),
        ("user = \"u\" password_file = \"f\" insecure = true", ""),
        ("user = \"u\"", "user and password_file must be given together"),
        ("password_file = \"f\"", "user and password_file must be given together"),
        (
            "user = \"u\" password_file = \"f\" dcos_credentials_file = \"g\"",
            "user and dcos_credentials_file exclude each other",
        ),
        ("ca_file = \"f\" insecure = true", "ca_file has no effect if insecure is true"),
    ] {
        let errors: Vec<_> = check(&settings(lines)).iter().map(ToString::to_string).collect();
        assert_eq!(errors.join(", "), expected, "{lines}");
    }
}

#[tokio::test]
async fn servers_are_tried_in_order_and_the_one_that_answered_is_preferred() {
    let files = tempfile::tempdir().unwrap();
    let password = files.path().join("password");
    fs::write(&password, "pass word\n").unwrap();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let start = |name: &'static str, status: &'static str| {
        let seen = Arc::clone(&seen);
        StandIn::start(move |exchange| {
            let credentials = exchange.header("authorization").to_owned();
            seen.lock().unwrap().push((name, credentials));
            exchange.respond(status, "", "{\"message\": \"no\n leader\"}")
        })
    };
    let electing = start("electing", "503 Service Unavailable").await;
    let leader = start("leader", "200 OK").await;
    let denying = start("denying", "404 Not Found").await;
    let block = format!("user = \"me\" password_file = {password:?}");
    let servers = [electing.url.clone(), leader.url.clone(), denying.url.clone()];
    let upstream = Upstream::new(&settings(&block), &servers);
    for _ in 0..2 {
        let mut response = upstream.send("/ping", Request::get).await.unwrap();
        assert_eq!(response.body.read(100).await.unwrap(), b"{\"message\": \"no\n leader\"}");
    }
    let basic = "Basic bWU6cGFzcyB3b3Jk".to_owned();
    let expected = ["electing", "leader", "leader"].map(|name| (name, basic.clone()));
    assert_eq!(*seen.lock().unwrap(), expected);

    let error =
        upstream.with_servers(&servers[..1]).send("/ping", Request::get).await.err().unwrap();
    let url = &electing.url;
    assert_eq!(
        error.to_string(),
        format!("{url}ping: 503 Service Unavailable: {{\"message\": \"no leader\"}}")
    );
    assert_eq!(Finding::from(error).cause, "server returns an error");

    let starting = start("starting", "502 Bad Gateway").await;
    let both = [electing.url.clone(), starting.url.clone(), electing.url.clone()];
    let error =
        upstream.with_servers(&both).send("/ping", Request::get).await.err().unwrap().to_string();
    let named = [format!("{url}ping: 503"), format!("; {}ping: 502", starting.url)];
    assert!(named.iter().all(|server| error.matches(server).count() == 1), "{error}");

    let missing =
        upstream.with_servers(&servers[2..]).send("/ping", Request::get).await.err().unwrap();
    assert!(missing.is_not_found());
}

#[tokio::test]
async fn a_missing_file_of_authorities_is_no_failed_login() {
    let server = Url::parse("https://127.0.0.1:1").unwrap();
    let upstream = Upstream::new(&settings("ca_file = \"missing.pem\""), &[server]);
    let diagnostic = Finding::from(upstream.send("/ping", Request::get).await.err().unwrap());
    assert_eq!(diagnostic.cause, "authorities cannot be read");
    assert!(diagnostic.detail.starts_with("ca_file: missing.pem: "), "{}", diagnostic.detail);
}

/// Whether a JSON Web Token is signed with the key.
fn is_signed(token: &str, key: &KeyPair) -> bool {
    let (text, signature) = token.rsplit_once('.').unwrap();
    let signature = URL_SAFE_NO_PAD.decode(signature).unwrap();
    let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public_key());
    key.verify(text.as_bytes(), &signature).is_ok()
}

/// The key as DC/OS writes it into the file of an account.
fn pem(key: &KeyPair) -> String {
    let der: Pkcs8V1Der<'_> = key.as_der().unwrap();
    let text = STANDARD.encode(der.as_ref());
    format!("-----BEGIN PRIVATE KEY-----\n{text}\n-----END PRIVATE KEY-----\n")
}

#[tokio::test]
async fn a_rejected_token_of_dcos_is_renewed_once() {
    let key = KeyPair::generate(KeySize::Rsa2048).unwrap();
    let private_key = pem(&key);
    let key = Arc::new(key);
    let logins = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&logins);
    let server = StandIn::start(move |exchange| {
        let counted = Arc::clone(&counted);
        let key = Arc::clone(&key);
        async move {
            if exchange.path == "/login" {
                let sent: serde_json::Value = serde_json::from_slice(&exchange.body).unwrap();
                assert_eq!(sent["uid"], "rutter");
                assert!(is_signed(sent["token"].as_str().unwrap(), &key));
                let login = {
                    let mut logins = counted.lock().unwrap();
                    *logins += 1;
                    *logins
                };
                return exchange
                    .respond("200 OK", "", &format!("{{\"token\":\"t{login}\"}}"))
                    .await;
            }
            let is_new =
                exchange.path == "/v2/info" && exchange.header("authorization") == "token=t2";
            let status = if is_new { "200 OK" } else { "401 Unauthorized" };
            exchange.respond(status, "", "").await;
        }
    })
    .await;
    let files = tempfile::tempdir().unwrap();
    let file = files.path().join("account.json");
    let account = serde_json::json!({
        "uid": "rutter",
        "private_key": private_key,
        "login_endpoint": format!("{}login", server.url),
        "scheme": "RS256",
    });
    fs::write(&file, account.to_string()).unwrap();
    let block = settings(&format!("dcos_credentials_file = {file:?}"));
    let upstream = Upstream::new(&block, std::slice::from_ref(&server.url));
    upstream.send("/v2/info", Request::get).await.unwrap();
    upstream.send("/v2/info", Request::get).await.unwrap();
    assert_eq!(*logins.lock().unwrap(), 2);
    let denied = upstream.send("/v2/apps", Request::get).await.err().unwrap();
    assert_eq!(*logins.lock().unwrap(), 3);
    assert_eq!(Finding::from(denied).cause, "server denies access");

    fs::write(&file, "{\"uid\": \"rutter\",\n\"private_key\": 17}").unwrap();
    let broken = Upstream::new(&block, std::slice::from_ref(&server.url));
    let diagnostic = Finding::from(broken.send("/v2/info", Request::get).await.err().unwrap());
    let expected = format!(
        "{}:2: this is no JSON object with uid, private_key and login_endpoint",
        file.display()
    );
    assert_eq!((diagnostic.cause, diagnostic.detail), ("login failed", expected));
}
