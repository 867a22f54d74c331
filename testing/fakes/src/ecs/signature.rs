//! Verifies Signature Version 4, for requests without a query string.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign};

use super::{Account, REGION, Refusal};
use crate::http::Request;

/// The id of the user's access key.
pub const ACCESS_KEY_ID: &str = "AKIDEXAMPLE";
/// The secret of that key, and of the role's.
pub const SECRET_ACCESS_KEY: &str = "the-secret-of-the-fake";
/// The id of the key that `AssumeRole` returns.
pub(super) const ROLE_KEY_ID: &str = "ASIDEXAMPLE";
pub(super) const ROLE_TOKEN: &str = "the-token-of-the-role";

/// Checks that a request to this service is signed with a key that may make it.
pub(super) fn verify(account: &Account, request: &Request, service: &str) -> Result<(), Refusal> {
    let Some(authorization) = request.header("authorization") else {
        let missing =
            ("MissingAuthenticationTokenException", "Missing Authentication Token".to_owned());
        return if account.is_public { Ok(()) } else { Err(missing) };
    };
    let part = |name| {
        authorization.split([' ', ',']).find_map(|part| part.strip_prefix(name)).unwrap_or_default()
    };
    let (key_id, _) = part("Credential=").split_once('/').unwrap_or_default();
    let is_role =
        key_id == ROLE_KEY_ID && request.header("x-amz-security-token") == Some(ROLE_TOKEN);
    if key_id != ACCESS_KEY_ID && !is_role {
        return Err((
            "UnrecognizedClientException",
            "The security token included in the request is invalid.".to_owned(),
        ));
    }
    let secret = account.secret.unwrap_or(SECRET_ACCESS_KEY);
    if part("Signature=") != signature(request, part("SignedHeaders="), service, secret) {
        return Err((
            "InvalidSignatureException",
            "The request signature we calculated does not match.".to_owned(),
        ));
    }
    match account.role.is_none() || is_role || service == "sts" {
        true => Ok(()),
        false => {
            Err(("AccessDeniedException", format!("The user is not authorized to call {service}.")))
        }
    }
}

fn signature(request: &Request, signed: &str, service: &str, secret: &str) -> String {
    let hash = |bytes: &[u8]| hex(digest(&SHA256, bytes).as_ref());
    let line = |name| format!("{name}:{}\n", request.header(name).unwrap_or_default().trim());
    let headers: String = signed.split(';').map(line).collect();
    let canonical =
        format!("POST\n{}\n\n{headers}\n{signed}\n{}", request.path, hash(&request.body));
    let time = request.header("x-amz-date").unwrap_or_default();
    let scope = [time.get(..8).unwrap_or_default(), REGION, service, "aws4_request"];
    let text =
        format!("AWS4-HMAC-SHA256\n{time}\n{}\n{}", scope.join("/"), hash(canonical.as_bytes()));
    let step = |key: Vec<u8>, part: &str| {
        sign(&Key::new(HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
    };
    hex(&scope.into_iter().chain([text.as_str()]).fold(format!("AWS4{secret}").into_bytes(), step))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
