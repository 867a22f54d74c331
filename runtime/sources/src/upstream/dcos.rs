//! The login of a DC/OS service account: a signed statement of who it is, exchanged for a token.
//!
//! Source: DC/OS, "Service Accounts" and "IAM API", `POST /acs/api/v1/auth/login`.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::{CONTENT_TYPE, HeaderValue};
use net::client::{Client, Request};
use net::secret::SecretUrl;
use rustls::SignatureScheme;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use serde::Deserialize;
use serde_json::json;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use url::Url;

/// How long the statement is valid, and a token that does not say how long it is.
const VALIDITY: Duration = Duration::from_secs(3600);
/// How long before its end a token is renewed.
const MARGIN: Duration = Duration::from_secs(10);
/// A token is kept at least so long, even if this machine's clock says that it has expired.
const LEAST: Duration = Duration::from_secs(60);
/// The most bytes of a login's response.
const MAX_RESPONSE: usize = 1 << 20;

/// A token and how long to use it.
pub struct Token {
    pub text: String,
    pub valid_for: Duration,
}

#[derive(Deserialize)]
struct Account {
    uid: String,
    private_key: String,
    login_endpoint: String,
    #[serde(default)]
    scheme: Option<String>,
}

#[derive(Deserialize)]
struct LoginResponse {
    token: String,
}

/// The part of a token's payload that says when it expires.
#[derive(Deserialize)]
struct Expiry {
    exp: u64,
}

/// Logs in with the account in this file. Errors name the file or server, but contain nothing secret.
pub async fn log_in(client: &Client, file: &Path) -> Result<Token, String> {
    let shown = file.display();
    let read = std::fs::File::open(file).and_then(algorithms::text::read);
    let json = read.map_err(|error| format!("{shown}: {error}"))?;
    log_in_as(client, json.as_bytes(), &shown.to_string()).await
}

/// Logs in with the account in this JSON, which errors call `shown`.
pub async fn log_in_as(client: &Client, json: &[u8], shown: &str) -> Result<Token, String> {
    // The parser's message is not shown, because it may quote the private key.
    let account: Account = serde_json::from_slice(json).map_err(|error| {
        let fields = "uid, private_key and login_endpoint";
        format!("{shown}:{}: this is no JSON object with {fields}", error.line())
    })?;
    if account.scheme.as_ref().is_some_and(|scheme| scheme != "RS256") {
        return Err(format!("{shown}: the scheme must be RS256"));
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let statement = sign(&account, now + VALIDITY).map_err(|why| format!("{shown}: {why}"))?;
    let body = json!({ "uid": account.uid, "token": statement }).to_string().into_bytes();
    let url = Url::parse(&account.login_endpoint)
        .map(SecretUrl::from)
        .map_err(|error| format!("{shown}: login_endpoint: {error}"))?;
    let mut request = Request::post(url.expose().clone(), body);
    request.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    let sent = client.for_servers(std::slice::from_ref(url.expose())).send(request).await;
    let mut response = sent.map_err(|error| error.to_string())?;
    if !response.status.is_success() {
        return Err(format!("{url}: login rejected with {}", response.status));
    }
    let body = response.body.read(MAX_RESPONSE).await.map_err(|error| error.to_string())?;
    let LoginResponse { token } = serde_json::from_slice(&body)
        .map_err(|_| format!("{url}: the response to the login has no token"))?;
    let valid_for = validity(&token, now);
    Ok(Token { text: token, valid_for })
}

/// The account's statement as a JSON Web Token (RFC 7519), signed with its key.
fn sign(account: &Account, expires: Duration) -> Result<String, &'static str> {
    let wrong = "private_key is no RSA key in PEM format";
    let key = pki::pem::private_key(account.private_key.as_bytes()).map_err(|_| wrong)?;
    let key = any_supported_type(&key).map_err(|_| wrong)?;
    let signer = key.choose_scheme(&[SignatureScheme::RSA_PKCS1_SHA256]).ok_or(wrong)?;
    // `exp` is the end of its validity in seconds since 1970.
    let claims = json!({ "uid": account.uid, "exp": expires.as_secs() }).to_string();
    let header = URL_SAFE_NO_PAD.encode(br#"{"alg":"RS256","typ":"JWT"}"#);
    let text = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims));
    let signature = signer.sign(text.as_bytes()).map_err(|_| "private_key cannot sign")?;
    Ok(format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

/// How long a token is used, from the time in its payload.
fn validity(token: &str, now: Duration) -> Duration {
    let payload = token.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
    let expires = payload.and_then(|payload| {
        let Expiry { exp } = serde_json::from_slice(&payload).ok()?;
        Some(Duration::from_secs(exp))
    });
    let left = expires.map_or(VALIDITY, |expires| expires.saturating_sub(now));
    left.saturating_sub(MARGIN).max(LEAST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_renewed_before_it_expires() {
        let now = Duration::from_secs(1_000_000);
        let token = |payload: &str| format!("e30.{}.x", URL_SAFE_NO_PAD.encode(payload));
        for (token, expected) in [
            (token(r#"{"uid":"a","exp":1000500}"#), 490),
            (token(r#"{"exp":999000}"#), 60),
            (token("{}"), 3590),
            ("opaque".to_owned(), 3590),
        ] {
            assert_eq!(validity(&token, now).as_secs(), expected, "{token}");
        }
    }
}
