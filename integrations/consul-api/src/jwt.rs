//! Auth methods of the type `jwt`: verifies a JSON Web Token, and returns the claims that the method maps.
//!
//! Only signatures with public keys are accepted, and the keys come from the method alone: the members `jku`, `jwk`
//! and `x5c` of a token's header are ignored.
//!
//! Source: RFC 7515, 7517, 7518, 7519 and 8037; Consul, "JWT auth method".

mod claims;
mod config;
mod keys;
mod remote;

pub use claims::Claims;
pub use config::Config;
pub use remote::KeySets;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use config::KeySource;
use keys::{Algorithm, Key};
use serde_json::{Map, Value};

/// The longest JWT, in bytes.
const MAX_JWT_BYTES: usize = 64 << 10;

/// Verifies a JWT at the time `now_s`. The error is for the client that sent it.
pub async fn verify(
    config: &Config,
    sets: &KeySets,
    text: &str,
    now_s: i64,
) -> Result<Claims, String> {
    if text.is_empty() {
        return Err("missing jwt".to_owned());
    }
    let jwt = Jwt::parse(text).map_err(|why| format!("error parsing token: {why}"))?;
    let name = jwt.algorithm.name;
    if !config.algorithms.is_empty() && !config.algorithms.iter().any(|allowed| allowed == name) {
        return Err(format!("error verifying token: {name} is not in JWTSupportedAlgs"));
    }
    let is_signed = match &config.keys {
        KeySource::Static(keys) => jwt.is_signed_by(keys),
        KeySource::Remote(remote) => {
            let found = sets.any(remote, |keys| jwt.is_signed_by(keys)).await;
            found.map_err(|why| format!("error verifying token: fetching keys: {why}"))?
        }
    };
    if !is_signed {
        return Err("no known key successfully validated the token signature".to_owned());
    }
    claims::validate(config, &jwt.claims, now_s)
        .map_err(|why| format!("error validating claims: {why}"))?;
    Claims::mapped(config, &jwt.claims)
}

/// Parses bytes as each of the things that a login reads from outside. The fuzzer calls it.
pub fn parse_all(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = (keys::parse_set(bytes), Key::from_pem(&text));
    let claims = Jwt::parse(&text).map(|jwt| jwt.claims).ok();
    let claims = claims.or_else(|| serde_json::from_slice(bytes).ok()).unwrap_or_default();
    let config = Config::parse(&text).or_else(|_| Config::parse(r#"{"JWKSURL": "unused"}"#));
    let config = config.expect("the second one is valid");
    let _ = (claims::validate(&config, &claims, 0), Claims::mapped(&config, &claims));
}

/// A JWT whose signature is not verified yet.
struct Jwt<'t> {
    algorithm: &'static Algorithm,
    key_id: Option<String>,
    /// Always an object.
    claims: Value,
    signed: &'t str,
    signature: Vec<u8>,
}

impl Jwt<'_> {
    fn parse(text: &str) -> Result<Jwt<'_>, String> {
        if text.len() > MAX_JWT_BYTES {
            return Err(format!("it is longer than {MAX_JWT_BYTES} bytes"));
        }
        let [header, claims, signature] = text.splitn(4, '.').collect::<Vec<_>>()[..] else {
            return Err("compact JWS format must have three parts".to_owned());
        };
        let signed = &text[..header.len() + 1 + claims.len()];
        let header = object(header).ok_or("its header is not a JSON object in base64url")?;
        if header.contains_key("crit") {
            return Err("its header has critical extensions, of which none is supported".to_owned());
        }
        let text_of = |member: &str| header.get(member).and_then(Value::as_str);
        let name = text_of("alg").unwrap_or_default();
        let unsupported = || format!("the algorithm {} is not supported", gocompat::quote(name));
        Ok(Jwt {
            algorithm: Algorithm::named(name).ok_or_else(unsupported)?,
            key_id: text_of("kid").filter(|id| !id.is_empty()).map(str::to_owned),
            claims: object(claims).ok_or("its claims are not a JSON object in base64url")?.into(),
            signed,
            signature: decode(signature).ok_or("its signature is not in base64url")?,
        })
    }

    fn is_signed_by(&self, keys: &[Key]) -> bool {
        let mut candidates = keys.iter().filter(|key| key.may_have_id(self.key_id.as_deref()));
        candidates.any(|key| key.verifies(self.algorithm, self.signed.as_bytes(), &self.signature))
    }
}

fn object(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&decode(part)?).ok()
}

/// Decodes base64url. Some issuers add padding, which the RFCs omit.
fn decode(part: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok()
}

#[cfg(test)]
mod tests;
