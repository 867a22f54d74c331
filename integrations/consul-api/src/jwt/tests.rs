//! Verifies JWTs that are signed here. The black-box tests have those of another library, and keys in PEM.

use super::*;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

const NOW: i64 = 1_000_000;

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

/// A configuration with the key of the seed 1.
fn config(mut more: Value) -> Result<Config, String> {
    const ED25519_INFO: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
    let key = STANDARD.encode([ED25519_INFO, pair(1).public_key().as_ref()].concat());
    let pem = format!("-----BEGIN PUBLIC KEY-----\n{key}\n-----END PUBLIC KEY-----\n");
    more["JWTValidationPubKeys"] = json!([pem]);
    Config::parse(&more.to_string())
}

fn signed(seed: u8, header: &Value, claims: &Value) -> String {
    let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    let signature = pair(seed).sign(format!("{header}.{claims}").as_bytes());
    format!("{header}.{claims}.{}", URL_SAFE_NO_PAD.encode(signature))
}

fn verified(settings: Value, jwt: &str) -> Result<Claims, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(verify(&config(settings)?, &KeySets::default(), jwt, NOW))
}

/// `error` is a part of the message, or empty for success.
#[track_caller]
fn check_text(settings: Value, jwt: &str, error: &str) {
    let got = verified(settings, jwt).err().unwrap_or_default();
    assert!(got.contains(error) && got.is_empty() == error.is_empty(), "{got:?}");
}

#[track_caller]
fn check(settings: Value, claims: Value, error: &str) {
    check_text(settings, &signed(1, &json!({"alg": "EdDSA"}), &claims), error);
}

#[test]
fn only_a_signature_of_a_configured_key_is_accepted() {
    let with = |seed, header: Value| signed(seed, &header, &json!({"iat": NOW}));
    let good = with(1, json!({"alg": "EdDSA", "kid": "any"}));
    check_text(json!({}), &good, "");
    check_text(json!({"JWTSupportedAlgs": "RS256"}), &good, "EdDSA is not in JWTSupportedAlgs");
    check_text(json!({}), &with(2, json!({"alg": "EdDSA"})), "no known key");
    check_text(json!({}), &with(1, json!({"alg": "RS256"})), "no known key");
    check_text(json!({}), &with(1, json!({"alg": "none"})), "\"none\" is not supported");
    check_text(json!({}), &with(1, json!({"alg": "HS256"})), "\"HS256\" is not supported");
    check_text(json!({}), &with(1, json!({"alg": "EdDSA", "crit": ["b64"]})), "critical");
    check_text(json!({}), &format!("{}.", good.rsplit_once('.').unwrap().0), "no known key");
    check_text(json!({}), &format!("{good}.x"), "three parts");
    check_text(json!({}), "a.b.c", "its header");
    check_text(json!({}), "", "missing jwt");
    check_text(json!({}), &"a".repeat(MAX_JWT_BYTES + 1), "longer than");
}

#[test]
fn times_have_leeways() {
    check(json!({}), json!({}), "no issue time");
    check(json!({}), json!({"exp": "tomorrow"}), "exp is not a number");
    check(json!({}), json!({"iat": NOW - 900, "exp": NOW - 60}), "");
    check(json!({}), json!({"iat": NOW - 900, "exp": NOW - 61}), "expired");
    check(json!({}), json!({"iat": NOW, "exp": 0}), "expired");
    check(json!({"ClockSkewLeeway": -1}), json!({"iat": NOW - 9, "exp": NOW - 1}), "expired");
    check(json!({}), json!({"nbf": NOW + 60}), "");
    check(json!({}), json!({"nbf": NOW + 61}), "not valid yet");
    check(json!({}), json!({"iat": NOW - 210}), "");
    check(json!({}), json!({"iat": NOW - 211}), "expired");
    check(json!({"ExpirationLeeway": "1h"}), json!({"iat": NOW - 3600}), "");
    check(json!({}), json!({"exp": NOW + 211}), "not valid yet");
    check(json!({"NotBeforeLeeway": 3_600_000_000_000_i64}), json!({"exp": NOW + 3600}), "");
    check(json!({}), json!({"iat": -1e300, "exp": 1e300}), "");
}

#[test]
fn issuer_and_audience_must_be_the_bound_ones() {
    check(json!({"BoundIssuer": "ci"}), json!({"iat": NOW, "iss": "ci"}), "");
    check(json!({"BoundIssuer": "ci"}), json!({"iat": NOW, "iss": "CI"}), "invalid issuer");
    check(json!({"BoundIssuer": "ci"}), json!({"iat": NOW}), "invalid issuer");
    check(json!({"BoundAudiences": ["a", "b"]}), json!({"iat": NOW, "aud": "b"}), "");
    check(json!({"BoundAudiences": ["a"]}), json!({"iat": NOW, "aud": ["c", "a"]}), "");
    check(json!({"BoundAudiences": ["a"]}), json!({"iat": NOW, "aud": "c"}), "does not match");
    check(json!({"BoundAudiences": ["a"]}), json!({"iat": NOW}), "does not match");
    check(json!({}), json!({"iat": NOW, "aud": "a"}), "no audiences are bound");
}

#[test]
fn a_provider_without_bound_audiences_logs_nobody_in() {
    const PROVIDER: &str = "https://id.example";

    for (bound, audience, error) in [
        (json!(null), json!("other"), "set its BoundAudiences"),
        (json!([]), json!(["other"]), "set its BoundAudiences"),
        (json!(null), json!(null), "set its BoundAudiences"),
        (json!(["rutter"]), json!("other"), "does not match"),
        (json!(["rutter"]), json!("rutter"), ""),
    ] {
        let settings = json!({"OIDCDiscoveryURL": PROVIDER, "BoundAudiences": bound});
        let config = Config::parse(&settings.to_string()).unwrap();
        let claims = json!({"iss": PROVIDER, "exp": NOW, "aud": audience});

        let got = claims::validate(&config, &claims, NOW).err().unwrap_or_default();
        assert!(got.contains(error) && got.is_empty() == error.is_empty(), "{claims}: {got:?}");
    }
}

#[test]
fn claims_are_mapped_by_name_or_pointer() {
    let mappings = json!({"ClaimMappings": {"sub": "who", "/job/id": "job", "absent": "none"}});
    let claims = json!({"iat": NOW, "sub": "Ann", "job": {"id": 17}});
    let got = verified(mappings, &signed(1, &json!({"alg": "EdDSA"}), &claims)).unwrap();
    assert_eq!(json!(got.values), json!({"job": "17", "who": "Ann"}));
    check(json!({"ClaimMappings": {"job": "job"}}), claims.clone(), "a list or an object");
    check(json!({"ListClaimMappings": {"job": "job"}}), claims, "to string list");
}

#[test]
fn a_wrong_configuration_is_rejected() {
    for (settings, error) in [
        (json!({"BoundAudience": "a"}), "invalid keys: BoundAudience"),
        (json!({"JWKSURL": "https://a.example"}), "exactly one of"),
        (json!({"JWKSCACert": "x"}), "should not be set unless 'JWKSURL'"),
        (json!({"JWTSupportedAlgs": ["HS256"]}), "Invalid supported algorithm: HS256"),
        (json!({"ClaimMappings": {"a": "x", "b": "x"}}), "multiple mappings for key \"x\""),
        (json!({"BoundIssuer": {}}), "'BoundIssuer' expected a string"),
        (json!({"ClockSkewLeeway": "soon"}), "expected a duration"),
    ] {
        check_text(settings, "", error);
    }
    let error = Config::parse(r#"{"JWTValidationPubKeys": ["x"]}"#).err().unwrap();
    assert!(error.contains("JWTValidationPubKeys[0]"), "{error}");
}
