//! Verifies the signature of a request: signs it again with the headers that it names, and compares.
//!
//! Source: AWS IAM User Guide, "AWS Signature Version 4 for API requests".

use super::{AccessKey, Settings, Signatures};
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use http::header::AUTHORIZATION;
use http::request::Parts;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use subtle::ConstantTimeEq;

/// How far the time of a signature may be from the server's.
const SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);

/// The format of `X-Amz-Date`.
const DATE: &str = "%Y%m%dT%H%M%SZ";

/// The maximum length of a region, which the catalog stores.
const REGION_MAX: usize = 64;

/// Why a request is not accepted. The texts are AWS's, by which SDKs recognise a wrong clock.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// It has no signature.
    #[error("Missing Authentication Token")]
    Missing,
    /// Its signature cannot be parsed.
    #[error("{0}")]
    Incomplete(&'static str),
    /// The access key is not configured, or the session token is not that of the key.
    #[error("The security token included in the request is invalid.")]
    UnknownKey,
    /// The id is that of a key from `rutter access-key`, but the cluster has no such key.
    #[error(
        "The security token included in the request is invalid. The access key was deleted, has expired or belongs to \
         another cluster; see `rutter access-key list`."
    )]
    DeletedKey,
    /// A client agent was asked to verify a key from `rutter access-key`.
    #[error(
        "Only servers can verify a key from `rutter access-key`, and this is a client agent. Use the endpoint that \
         the command has printed."
    )]
    KeyOfServers,
    /// The access key has expired.
    #[error("The security token included in the request is expired")]
    Expired,
    /// The signature is wrong, or for another time or service.
    #[error("{0}")]
    Invalid(String),
}

/// The parts of the header `Authorization`.
struct Authorization<'h> {
    key: &'h str,
    day: &'h str,
    region: &'h str,
    service: &'h str,
    /// The names of the signed headers, separated by `;`.
    headers: &'h str,
    signature: &'h str,
}

/// The id of the access key that a request names, which is not verified yet.
pub fn key_of(head: &Parts) -> Option<&str> {
    Some(Authorization::of(head).ok()?.key)
}

/// Whether a text can be the region of a signature.
pub fn is_region(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);

    (1..=REGION_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// The ACL token of the access key that signed a request. Call it only after [`verify`] has accepted the request.
pub fn token_of<'s>(settings: &'s Settings, head: &Parts) -> Option<&'s catalog::Token> {
    // In the other modes the signature is not verified, so anybody could name the key.
    if settings.signatures != Signatures::Strict {
        return None;
    }

    let given = Authorization::of(head).ok()?;
    settings.access_keys.get(given.key)?.acl_token.as_ref()
}

/// Checks a request to a service, such as `route53`, as the settings demand. Returns the region of its signature.
pub fn verify<'h>(
    settings: &Settings,
    service: &str,
    head: &'h Parts,
    body: &[u8],
    now: Timestamp,
) -> Result<Option<&'h str>, SignatureError> {
    let given = match settings.signatures {
        Signatures::Off => return Ok(None),
        Signatures::Lenient => return Ok(Authorization::of(head).ok().map(|given| given.region)),
        Signatures::Strict => Authorization::of(head)?,
    };

    let key = settings.access_keys.get(given.key).ok_or(SignatureError::UnknownKey)?;
    verify_with(key, service, head, body, now).map(Some)
}

/// Checks that a request was signed with this key, whatever the settings say. Returns the region of its signature.
pub fn verify_with<'h>(
    key: &AccessKey,
    service: &str,
    head: &'h Parts,
    body: &[u8],
    now: Timestamp,
) -> Result<&'h str, SignatureError> {
    let given = Authorization::of(head)?;

    let token = header(head, "x-amz-security-token").unwrap_or_default();
    if key.token.as_ref().is_some_and(|known| !equal_in_constant_time(known, token)) {
        return Err(SignatureError::UnknownKey);
    }
    if key.expires.is_some_and(|expires| expires <= now) {
        return Err(SignatureError::Expired);
    }

    let signed_at = given.time(head, now)?;
    if given.service != service {
        let text = format!("Credential should be scoped to correct service: '{service}'.");
        return Err(SignatureError::Invalid(text));
    }

    match given.expected(key, head, body, signed_at) {
        Some(expected) if equal_in_constant_time(&expected, given.signature) => Ok(given.region),
        _ => Err(SignatureError::Invalid(
            "The request signature we calculated does not match the signature you provided. Check your AWS Secret \
             Access Key and signing method."
                .to_owned(),
        )),
    }
}

impl<'h> Authorization<'h> {
    /// Parses `AWS4-HMAC-SHA256 Credential=…, SignedHeaders=…, Signature=…`.
    fn of(head: &'h Parts) -> Result<Authorization<'h>, SignatureError> {
        use SignatureError::Incomplete;
        let value = head.headers.get(AUTHORIZATION).ok_or(SignatureError::Missing)?;
        let parts = value.to_str().ok().and_then(|text| text.strip_prefix("AWS4-HMAC-SHA256 "));
        let parts = parts
            .ok_or(Incomplete("Authorization header requires the algorithm AWS4-HMAC-SHA256."))?;

        let part = |name, missing| {
            let mut all = parts.split(',').map(str::trim);
            all.find_map(|part| part.strip_prefix(name)).ok_or(Incomplete(missing))
        };
        let credential =
            part("Credential=", "Authorization header requires 'Credential' parameter.")?;
        let headers =
            part("SignedHeaders=", "Authorization header requires 'SignedHeaders' parameter.")?;
        let signature = part("Signature=", "Authorization header requires 'Signature' parameter.")?;

        // Split from the right, so that the key may contain slashes.
        let mut segments = credential.rsplitn(5, '/');
        let scope: [&str; 5] = std::array::from_fn(|_| segments.next().unwrap_or_default());
        match scope {
            ["aws4_request", service, region, day, key] if is_region(region) => {
                Ok(Authorization { key, day, region, service, headers, signature })
            }
            _ => Err(Incomplete(
                "Credential must have the form KEY/DATE/REGION/SERVICE/aws4_request.",
            )),
        }
    }

    /// The time of the signature, if it is close enough to `now`.
    fn time(&self, head: &Parts, now: Timestamp) -> Result<Timestamp, SignatureError> {
        let date = header(head, "x-amz-date").unwrap_or_default();
        let time = DateTime::strptime(DATE, date).and_then(|time| Offset::UTC.to_timestamp(time));
        let time = time.map_err(|_| {
            SignatureError::Incomplete(
                "Authorization header requires an 'X-Amz-Date' header in ISO 8601 basic format.",
            )
        })?;

        let show = |time: Timestamp| time.strftime(DATE).to_string();
        let message = match now.duration_since(time) {
            age if age > SKEW_MAX => format!(
                "Signature expired: {date} is now earlier than {} ({} - 5 min.)",
                show(now - SKEW_MAX),
                show(now)
            ),
            age if age < -SKEW_MAX => format!(
                "Signature not yet current: {date} is still later than {} ({} + 5 min.)",
                show(now + SKEW_MAX),
                show(now)
            ),
            _ if date.get(..8) != Some(self.day) => {
                "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP.".to_owned()
            }
            _ => return Ok(time),
        };
        Err(SignatureError::Invalid(message))
    }

    /// The signature that the request should have; `None` if none can be made for it.
    ///
    /// The hash of the body is always computed, so `X-Amz-Content-Sha256` cannot make another body pass.
    fn expected(
        &self,
        key: &AccessKey,
        head: &Parts,
        body: &[u8],
        at: Timestamp,
    ) -> Option<String> {
        let mut headers = Vec::new();
        for name in self.headers.split(';') {
            for value in head.headers.get_all(name) {
                headers.push((name, str::from_utf8(value.as_bytes()).ok()?));
            }
        }

        // With HTTP/2 the host is in the target, where the signer finds it.
        let has_host = headers.iter().any(|(name, _)| *name == "host");
        if !has_host && head.uri.authority().is_none() {
            return None;
        }

        let mut settings = SigningSettings::default();
        // By default the signer skips headers such as `User-Agent`, but the client may have signed them.
        settings.excluded_headers = None;
        let identity = Credentials::new(self.key, &key.secret, None, None, "configuration").into();
        let time = at.try_into().ok()?;
        let params = SigningParams::builder().identity(&identity).settings(settings);
        let params = params.region(self.region).name(self.service).time(time).build().ok()?;

        let method = head.method.as_str();
        let body = SignableBody::Bytes(body);
        let request = SignableRequest::new(method, head.uri.to_string(), headers.into_iter(), body);
        let (_instructions, signature) = sign(request.ok()?, &params.into()).ok()?.into_parts();
        Some(signature)
    }
}

fn header<'h>(head: &'h Parts, name: &str) -> Option<&'h str> {
    head.headers.get(name)?.to_str().ok()
}

/// Compares in a time that does not depend on where the texts differ.
fn equal_in_constant_time(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &str = r#"{"Name": "Phoenix-Test-Public-Service-Discovery.com", "CreatorRequestId": "e23d031e-8a78-464c-902c-0093db605450"}"#;
    const SIGNED: &str = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20261120/us-east-1/servicediscovery/aws4_request, \
        SignedHeaders=content-type;host;x-amz-date;x-amz-target, \
        Signature=f0669c02dacba23fe39269a02724a93c8625251595ed6b0c9602b8662e3f92b4";

    /// A request as the AWS CLI signed it, and the server's state when it arrives.
    struct Case {
        settings: Settings,
        head: Parts,
        body: &'static str,
        now: &'static str,
    }

    impl Case {
        fn set(&mut self, name: &'static str, value: &str) {
            self.head.headers.insert(name, value.parse().expect("a header"));
        }

        fn key(&mut self) -> &mut AccessKey {
            self.settings.access_keys.get_mut("AKIDEXAMPLE").expect("it is known")
        }
    }

    /// `expected` is the region, or the beginning of the error.
    #[track_caller]
    fn check(change: impl FnOnce(&mut Case), expected: &str) {
        let key =
            AccessKey { acl_token: None, secret: "secret".to_owned(), token: None, expires: None };
        let access_keys = [("AKIDEXAMPLE".to_owned(), key)].into();
        let settings =
            Settings { signatures: Signatures::Strict, access_keys, ..Settings::default() };
        let head = http::Request::post("/").body(()).expect("a request").into_parts().0;
        let mut case = Case { settings, head, body: BODY, now: "2026-11-20T16:06:38Z" };
        case.set("host", "127.0.0.1:5056");
        case.set("x-amz-target", "Route53AutoNaming_v20170314.CreatePublicDnsNamespace");
        case.set("content-type", "application/x-amz-json-1.1");
        case.set("x-amz-date", "20261120T160638Z");
        case.set("authorization", SIGNED);
        change(&mut case);
        let service = if case.body.is_empty() { "route53" } else { "servicediscovery" };
        let now = case.now.parse().expect("a time");
        let found = match verify(&case.settings, service, &case.head, case.body.as_bytes(), now) {
            Ok(region) => region.unwrap_or("none").to_owned(),
            Err(error) => error.to_string(),
        };
        assert!(found.starts_with(expected), "{found}");
    }

    #[test]
    fn signatures_of_the_aws_command_are_accepted() {
        check(|_| {}, "us-east-1");
        check(|case| case.set("user-agent", "not signed"), "us-east-1");
        check(|case| case.now = "2026-11-20T16:11:38Z", "us-east-1");
        let route53 = |case: &mut Case| {
            case.body = "";
            case.now = "2026-11-20T16:21:23Z";
            case.head.method = http::Method::GET;
            case.head.uri =
                "/2013-04-01/hostedzonesbyname?dnsname=tutorial".parse().expect("a target");
            case.set("x-amz-date", "20261120T162123Z");
            case.set(
                "authorization",
                "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20261120/us-east-1/route53/aws4_request, \
                 SignedHeaders=host;x-amz-date, \
                 Signature=00725d9ef0cdb62c8d1c5f8a75d0d9ed5f2f742634aa579ebd60e9ab10b520e0",
            );
        };
        check(route53, "us-east-1");
    }

    #[test]
    fn any_change_of_a_signed_request_is_refused() {
        let wrong = "The request signature we calculated does not match";
        let with =
            |from, to| move |case: &mut Case| case.set("authorization", &SIGNED.replace(from, to));
        check(|case| case.body = "{}", wrong);
        check(|case| case.set("x-amz-target", "Route53AutoNaming_v20170314.DeleteService"), wrong);
        check(|case| case.set("host", "data-127.0.0.1:5056"), wrong);
        check(|case| case.key().secret.push('!'), wrong);
        check(with("us-east-1", "eu-west-1"), wrong);
        check(with(";host", ""), wrong);
        check(with(";host", ";host;no name"), "us-east-1");
        check(with("servicediscovery", "ecs"), "Credential should be scoped to correct service");
        check(with("20261120", "20261121"), "Date in Credential scope");
        check(
            with("AKIDEXAMPLE", "OTHER"),
            "The security token included in the request is invalid",
        );
        check(with("/aws4_request", ""), "Credential must have the form");
        check(with("Signature=", "X="), "Authorization header requires 'Signature'");
        check(
            |case| case.set("authorization", "Bearer x"),
            "Authorization header requires the algorithm",
        );
        check(
            |case| case.set("x-amz-date", "today"),
            "Authorization header requires an 'X-Amz-Date'",
        );
        check(
            |case| drop(case.head.headers.remove("authorization")),
            "Missing Authentication Token",
        );
    }

    #[test]
    fn a_wrong_clock_and_an_expired_token_are_refused_with_the_texts_of_aws() {
        check(
            |case| case.now = "2026-11-20T16:11:39Z",
            "Signature expired: 20261120T160638Z is now earlier than 20261120T160639Z (20261120T161139Z - 5 min.)",
        );
        check(
            |case| case.now = "2026-11-20T16:01:37Z",
            "Signature not yet current: 20261120T160638Z",
        );
        let temporary = |token: &'static str, expires: &'static str| {
            move |case: &mut Case| {
                case.key().token = Some("t".to_owned());
                case.key().expires = expires.parse().ok();
                case.set("x-amz-security-token", token);
            }
        };
        check(temporary("t", "2026-11-20T17:00:00Z"), "us-east-1");
        check(
            temporary("t", "2026-11-20T16:00:00Z"),
            "The security token included in the request is expired",
        );
        check(
            temporary("u", "2026-11-20T17:00:00Z"),
            "The security token included in the request is invalid",
        );
    }

    #[test]
    fn without_verification_any_signature_is_accepted() {
        for (signatures, header, expected) in [
            (Signatures::Lenient, SIGNED.replace("us-east-1", "eu-west-1"), "eu-west-1"),
            (Signatures::Lenient, "nonsense".to_owned(), "none"),
            (Signatures::Off, SIGNED.to_owned(), "none"),
        ] {
            let change = |case: &mut Case| {
                case.settings.signatures = signatures;
                case.set("authorization", &header);
            };
            check(change, expected);
        }
    }
}
