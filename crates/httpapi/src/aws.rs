//! What the dialects of AWS share: their settings, and the verification of signatures.

mod settings;
mod signature;

pub use settings::{AccessKey, Settings, SharedSettings, Signatures};
pub use signature::{SignatureError, token_of, verify};

use http::HeaderValue;
use http::header::HeaderName;

/// The header in which SDKs expect the id of the request.
pub const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");

/// The largest body of a request, in bytes.
pub const BODY_MAX: usize = 1 << 20;

/// The id of a request as AWS writes it. The server's own ids become UUIDs with the same digits.
pub fn request_id(id: &HeaderValue) -> HeaderValue {
    let uuid = uuid::Uuid::try_parse_ascii(id.as_bytes()).ok();
    let text = uuid.map(|uuid| HeaderValue::from_str(uuid.hyphenated().encode_lower(&mut [0; 36])));
    text.and_then(Result::ok).unwrap_or_else(|| id.clone())
}
